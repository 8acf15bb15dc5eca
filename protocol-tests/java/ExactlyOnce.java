// A pipeline of transactions: ExactlyOnce BOOTSTRAP STATE_DIRECTORY
// Three of Kafka's TransactionalMessageCopiers copy "input" to "copies" with random aborts. Kafka Streams repartitions
// the copies, counts them by key and writes each count to "counts". Each partition of the input has one key and the
// values 1, 2, 3 and so on, so all three topics must have the same records.
//
// The program prints "running". A number on standard input extends the input up to that value; the copiers then print
// their progress, and "copied" follows when they have ended.

import java.util.Map;
import java.util.Scanner;
import java.util.stream.IntStream;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Exit;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.tools.TransactionalMessageCopier;

public class ExactlyOnce {
    static final int PARTITIONS = 3;
    /** The copiers share this virtual machine, so their exit only stores its status. */
    static final ThreadLocal<Integer> EXIT_STATUS = new ThreadLocal<>();
    static String bootstrap;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        Exit.setExitProcedure((status, message) -> EXIT_STATUS.set(status));
        Exit.setShutdownHookAdder((name, hook) -> { });
        startStreams(arguments[1]);
        Scanner input = new Scanner(System.in);
        for (int written = 0; input.hasNextInt(); ) {
            int last = input.nextInt();
            writeInput(written + 1, last);
            written = last;
            var copiers = IntStream.range(0, PARTITIONS).mapToObj(number -> new Thread(() -> copy(number))).toList();
            copiers.forEach(Thread::start);
            for (Thread copier : copiers) copier.join();
            System.out.println("copied");
        }
        Runtime.getRuntime().halt(0);
    }

    static void writeInput(int first, int last) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int value = first; value <= last; value++) {
                for (int partition = 0; partition < PARTITIONS; partition++) {
                    producer.send(new ProducerRecord<>("input", partition, "key-" + partition, "" + value));
                }
            }
        }
    }

    /** A copier that fails is started again, as in Kafka's system tests. */
    static void copy(int partition) {
        String[] arguments = {
            "--broker-list", bootstrap, "--input-topic", "input", "--input-partition", "" + partition,
            "--output-topic", "copies", "--transactional-id", "copier-" + partition, "--consumer-group", "copiers",
            "--transaction-size", "50", "--transaction-timeout", "30000",
            "--use-group-metadata", "--enable-random-aborts",
        };
        while (true) {
            TransactionalMessageCopier.main(arguments);
            if (EXIT_STATUS.get() == 0) return;
            System.out.println("restarting a copier");
        }
    }

    static void startStreams(String stateDirectory) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("copies").repartition().groupByKey().count().toStream()
            .mapValues(count -> count.toString()).to("counts");
        KafkaStreams streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
            "application.id", "counter",
            "bootstrap.servers", bootstrap,
            "state.dir", stateDirectory,
            "processing.guarantee", "exactly_once_v2",
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class,
            "consumer.session.timeout.ms", 10_000,
            // Without a cache, every count is written, not only the last one before a commit.
            "statestore.cache.max.bytes", 0)));
        streams.setStateListener((now, before) -> {
            if (now == KafkaStreams.State.RUNNING) System.out.println("running");
        });
        streams.setUncaughtExceptionHandler(error -> {
            System.out.println("restarting a thread of Streams after " + error + ", " + error.getCause());
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        streams.start();
    }
}
