// Transactions with Java's client: Transactions BOOTSTRAP NAME; python/transactions.py describes the steps.
// The patterns of Spring Kafka and Flink, and the calls of operators, follow on partition 1.

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidTxnStateException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Transactions {
    static String bootstrap;
    static String name;
    static int partition;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        name = arguments[1];
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", name,
            "isolation.level", "read_committed", "auto.offset.reset", "earliest", "enable.auto.commit", false);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(name));
            commonSteps(consumer);
            partition = 1;
            fenceAsOperator();
            restartPool(consumer);
            useAnIdForEachCheckpoint(consumer);
        }
    }

    static void commonSteps(Consumer<String, String> consumer) throws Exception {
        var zombie = start(name);
        begin(zombie, "committed").commitTransaction();
        begin(zombie, "aborted").abortTransaction();
        begin(zombie, "fenced");
        var successor = start(name);
        begin(successor, "successor").commitTransaction();
        expectFenced(zombie);

        var slow = begin(start(name + "-slow", 5000), "late");
        begin(successor, "last").commitTransaction();
        expectValues(consumer, List.of("committed", "successor", "last"));
        try {
            expectFenced(slow);
        } catch (InvalidTxnStateException expected) {
            // With transaction version 2, the commit looks like a repeated request with the opposite decision.
        }

        for (int offset = 1; offset <= 2; offset++) {
            successor.beginTransaction();
            var offsets = Map.of(new TopicPartition(name, 0), new OffsetAndMetadata(offset));
            successor.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            if (offset == 1) successor.commitTransaction();
            else successor.abortTransaction();
        }
        successor.close();
    }

    static void fenceAsOperator() throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            var fenced = begin(start(name), "fenced");
            admin.fenceProducers(List.of(name, name + "-unused")).all().get();
            expectFenced(fenced);
            var terminated = begin(start(name), "terminated");
            admin.forceTerminateTransaction(name).result().get();
            expectFenced(terminated);
        }
    }

    /** Spring Kafka numbers the producers of a pool, and a restarted application uses the same numbers. */
    static void restartPool(Consumer<String, String> consumer) throws Exception {
        List<String> ids = ids("pool", 4);
        var crashed = startAtOnce(ids);
        for (var producer : crashed) begin(producer, "lost");
        var restarted = startAtOnce(ids);
        for (int at = 0; at < ids.size(); at++) begin(restarted.get(at), ids.get(at)).commitTransaction();
        crashed.forEach(Transactions::expectFenced);
        restarted.forEach(Producer::close);
        expectValues(consumer, ids);
    }

    /** Flink has an id for each checkpoint. After a failure, it initializes all ids that may have been in use. */
    static void useAnIdForEachCheckpoint(Consumer<String, String> consumer) throws Exception {
        List<String> ids = ids("checkpoint", 20);
        var producers = startAtOnce(ids);
        for (int at = 0; at < ids.size(); at++) begin(producers.get(at), ids.get(at));
        producers.subList(5, 20).forEach(Producer::commitTransaction);
        producers.forEach(producer -> producer.close(Duration.ZERO));
        startAtOnce(ids("checkpoint", 30)).forEach(Producer::close);
        expectValues(consumer, ids.subList(5, 20));
    }

    static List<String> ids(String kind, int count) {
        return IntStream.range(0, count).mapToObj(number -> name + "-" + kind + "-" + number).toList();
    }

    static List<Producer<String, String>> startAtOnce(List<String> ids) {
        var starts = ids.stream()
            .map(id -> CompletableFuture.supplyAsync(() -> start(id), task -> new Thread(task).start()))
            .toList();
        return starts.stream().map(CompletableFuture::join).toList();
    }

    static Producer<String, String> start(String id) {
        return start(id, 900_000);
    }

    static Producer<String, String> start(String id, int timeoutMs) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", id,
            "transaction.timeout.ms", timeoutMs, "retry.backoff.ms", 20);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    static Producer<String, String> begin(Producer<String, String> producer, String value) throws Exception {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(name, partition, null, value)).get();
        return producer;
    }

    static void expectFenced(Producer<String, String> producer) {
        try (producer) {
            producer.commitTransaction();
        } catch (ProducerFencedException expected) {
            return;
        }
        throw new AssertionError("a fenced producer has committed");
    }

    static void expectValues(Consumer<String, String> consumer, List<String> expected) {
        List<String> values = new ArrayList<>();
        while (values.size() < expected.size()) {
            consumer.poll(Duration.ofSeconds(1)).forEach(record -> values.add(record.value()));
        }
        if (!values.equals(expected)) throw new AssertionError(values + " instead of " + expected);
    }
}
