import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The clients of an ordinary application. src/later_tiers/load/orders.rs describes the arguments, input and output. */
public class Orders {
    private static final String TOPIC = "orders";
    private static final int VALUE_BYTES = 1000;
    private static final int RANDOM_BYTES = 470;
    private static final List<Long> DELAYS = Collections.synchronizedList(new ArrayList<>());
    private static volatile boolean hasEnded;

    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> options = new HashMap<>(Map.of("bootstrap.servers", arguments[0]));
        int groups = Integer.parseInt(arguments[1]);
        for (String option : List.of(arguments).subList(2, arguments.length)) {
            String[] parts = option.split("=", 2);
            options.put(parts[0], parts[1]);
        }
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        for (int group = 0; group < groups; group++) {
            var own = new HashMap<>(options);
            own.putAll(Map.of("group.id", "group-" + group, "auto.offset.reset", "earliest"));
            new Thread(() -> consume(own)).start();
        }
        options.putAll(Map.of("acks", "all", "compression.type", "lz4", "batch.size", 65536, "linger.ms", 5));
        var producer = new KafkaProducer<>(options, new ByteArraySerializer(), new ByteArraySerializer());
        for (var input = new Scanner(System.in, StandardCharsets.UTF_8); input.hasNextInt(); DELAYS.clear()) {
            int rate = input.nextInt();
            int count = rate * input.nextInt();
            long longest = produce(producer, rate, count);
            while (DELAYS.size() < groups * count) {
                Thread.sleep(10);
            }
            Collections.sort(DELAYS);
            System.out.println("result " + percentile(50) + " " + percentile(99) + " " + longest);
        }
        hasEnded = true;
    }

    /** Returns the longest time until an acknowledgement. */
    private static long produce(KafkaProducer<byte[], byte[]> producer, int rate, int count) {
        var random = new Random(1);
        var longest = new AtomicLong();
        byte[] noise = new byte[RANDOM_BYTES];
        long start = System.nanoTime();
        for (long number = 0; number < count; number++) {
            long due = start + number * 1000 / rate * 1_000_000;
            LockSupport.parkNanos(due - System.nanoTime());
            random.nextBytes(noise);
            byte[] key = ("order-" + number).getBytes(StandardCharsets.UTF_8);
            byte[] value = ByteBuffer.allocate(VALUE_BYTES).putLong(due).put(noise).array();
            producer.send(new ProducerRecord<>(TOPIC, key, value), (metadata, error) -> {
                if (error != null) {
                    fail(error);
                }
                longest.accumulateAndGet(System.nanoTime() - due, Math::max);
            });
        }
        producer.flush();
        return longest.get();
    }

    private static void consume(Map<String, Object> options) {
        var consumer = new KafkaConsumer<>(options, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(TOPIC));
        while (!hasEnded) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                DELAYS.add(System.nanoTime() - ByteBuffer.wrap(record.value()).getLong());
            }
        }
        consumer.close();
    }

    private static long percentile(int percent) {
        return DELAYS.isEmpty() ? 0 : DELAYS.get(DELAYS.size() / 100 * percent);
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
