// Apache Kafka's client under the faults of `barnabas dev`: InjectedFaults BOOTSTRAP
// python/injected_faults.py describes the steps.

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class InjectedFaults {
    static String bootstrap;

    static Map<String, Object> options(Object... pairs) {
        Map<String, Object> options = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "client.id", "shop"));
        for (int at = 0; at < pairs.length; at += 2) {
            options.put((String) pairs[at], pairs[at + 1]);
        }
        return options;
    }

    static KafkaProducer<String, String> producer(Object... pairs) {
        return new KafkaProducer<>(options(pairs), new StringSerializer(), new StringSerializer());
    }

    static void step(String name, Callable<Object> work) {
        try {
            work.call();
            System.out.println(name + ": ok");
        } catch (Exception failure) {
            Throwable cause = failure instanceof ExecutionException ? failure.getCause() : failure;
            System.out.println(name + ": " + Errors.forException(cause).code());
        }
    }

    static Object send(KafkaProducer<String, String> producer, String topic) throws Exception {
        return producer.send(new ProducerRecord<>(topic, 0, null, topic)).get();
    }

    public static void main(String[] arguments) {
        bootstrap = arguments[0];
        try (var producer = producer()) {
            for (String topic : List.of("retried", "lost", "unsent", "delayed", "throttled", "refused")) {
                step(topic, () -> send(producer, topic));
            }
            var metrics = producer.metrics().entrySet().stream();
            var longest = metrics.filter(it -> it.getKey().name().equals("produce-throttle-time-max")).findAny();
            System.out.println("throttle: " + Math.round((double) longest.orElseThrow().getValue().metricValue()));
        }
        try (var producer = producer("transactional.id", "payments")) {
            step("transaction", () -> {
                producer.initTransactions();
                producer.beginTransaction();
                send(producer, "committed");
                producer.commitTransaction();
                return null;
            });
        }
        var options = options("group.id", "billing", "enable.auto.commit", false, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(options, new StringDeserializer(), new StringDeserializer())) {
            Callable<Object> read = () -> {
                while (consumer.poll(Duration.ofMillis(100)).isEmpty()) {}
                return null;
            };
            consumer.subscribe(List.of("retried"));
            step("read", read);
            step("commit", () -> {
                consumer.commitSync(Map.of(new TopicPartition("retried", 0), new OffsetAndMetadata(1)));
                return null;
            });
            consumer.unsubscribe();
            consumer.assign(List.of(new TopicPartition("hidden", 0)));
            step("hidden", read);
            consumer.unsubscribe();
        }
        try (Admin admin = Admin.create(options())) {
            var topics = List.of(new NewTopic("allowed", 1, (short) 1), new NewTopic("forbidden", 1, (short) 1));
            var created = admin.createTopics(topics).values();
            step("allowed", () -> created.get("allowed").get());
            step("forbidden", () -> created.get("forbidden").get());
        }
    }
}
