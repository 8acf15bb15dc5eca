// Share consumers with Java's client of Kafka 4.1 or 4.4: ShareConsumers BOOTSTRAP
// python/share_consumers.py describes the input and the output.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;

public class ShareConsumers {
    private static final long WORK_MS = 50;
    private static final long IDLE_MS = 50;
    private static final AtomicInteger NUMBERS = new AtomicInteger();

    private final int number = NUMBERS.getAndIncrement();
    private final String group;
    private final boolean isExplicit;
    private final KafkaShareConsumer<String, String> consumer;
    private int renewals;

    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines().forEach(line -> {
            String[] words = line.split(" ");
            Map<String, Object> options = new HashMap<>(Map.of("bootstrap.servers", arguments[0], "group.id", words[0]));
            for (String option : List.of(words).subList(3, words.length)) {
                options.put(option.split("=", 2)[0], option.split("=", 2)[1]);
            }
            for (int count = Integer.parseInt(words[2]); count > 0; count--) {
                ShareConsumers consumer = new ShareConsumers(options);
                new Thread(() -> consumer.consume(words[1])).start();
            }
        });
        Runtime.getRuntime().halt(0);
    }

    ShareConsumers(Map<String, Object> options) {
        group = (String) options.get("group.id");
        isExplicit = "explicit".equals(options.get("share.acknowledgement.mode"));
        consumer = new KafkaShareConsumer<>(options, new StringDeserializer(), new StringDeserializer());
    }

    void consume(String topic) {
        if (!isExplicit) {
            consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                if (error == null) offsets.values().stream().flatMap(Set::stream).forEach(it -> report("accepted " + it));
            });
        }
        consumer.subscribe(List.of(topic));
        while (true) {
            try {
                // A longer poll spins while a heartbeat is due, and twenty of them starve their network threads.
                ConsumerRecords<String, String> records = consumer.poll(Duration.ZERO);
                if (records.isEmpty()) {
                    Thread.sleep(IDLE_MS);
                    continue;
                }
                process(records);
                if (isExplicit) acknowledge(records);
            } catch (KafkaException error) {
                report("error " + error);
            } catch (InterruptedException error) {
                return;
            }
        }
    }

    void process(ConsumerRecords<String, String> records) throws InterruptedException {
        for (ConsumerRecord<String, String> record : records) {
            short deliveries = record.deliveryCount().orElseThrow();
            report("got " + number + " " + record.offset() + " " + deliveries);
            if (record.value().equals("hold") && deliveries == 1) Thread.sleep(Long.MAX_VALUE);
        }
        Thread.sleep(WORK_MS);
    }

    void acknowledge(ConsumerRecords<String, String> records) {
        Map<Long, String> outcomes = new HashMap<>();
        for (ConsumerRecord<String, String> record : records) {
            outcomes.put(record.offset(), outcome(record));
            // The client of Kafka 4.1 has no constant RENEW.
            consumer.acknowledge(record, AcknowledgeType.valueOf(outcomes.get(record.offset())));
        }
        if (List.copyOf(consumer.commitSync(Duration.ofSeconds(5)).values()).equals(List.of(Optional.empty()))) {
            outcomes.forEach((offset, outcome) -> {
                if (outcome.equals("ACCEPT")) report("accepted " + offset);
                if (outcome.equals("RENEW")) report("renewed " + offset);
            });
        }
    }

    String outcome(ConsumerRecord<String, String> record) {
        return switch (record.value()) {
            case "release" -> record.deliveryCount().orElseThrow() == 1 ? "RELEASE" : "ACCEPT";
            case "poison" -> "RELEASE";
            case "reject" -> "REJECT";
            // The next poll returns a renewed record again.
            case "renew" -> renewals++ < 3 ? "RENEW" : "ACCEPT";
            default -> "ACCEPT";
        };
    }

    void report(String text) {
        System.out.println(group + " " + text);
    }
}
