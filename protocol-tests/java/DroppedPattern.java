// A static member with a pattern returns with the classic protocol and a topic name: DroppedPattern BOOTSTRAP
// Another member stays meanwhile, so the group remains a consumer group.

import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.common.serialization.StringDeserializer;

public class DroppedPattern {
    static final Duration LIMIT = Duration.ofSeconds(30);

    static KafkaConsumer<String, String> member(String bootstrap, String instance, String protocol) {
        Map<String, Object> settings = new HashMap<>(Map.of(
            "bootstrap.servers", bootstrap,
            "group.id", "g",
            "group.instance.id", instance,
            "group.protocol", protocol,
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false));
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    static void waitForRecord(KafkaConsumer<String, String> consumer, String topic) {
        Instant deadline = Instant.now().plus(LIMIT);
        while (!consumer.poll(Duration.ofMillis(100)).records(topic).iterator().hasNext()) {
            if (Instant.now().isAfter(deadline)) {
                throw new AssertionError("no record of " + topic + "; the member owns " + consumer.assignment());
            }
        }
    }

    public static void main(String[] arguments) {
        String bootstrap = arguments[0];
        try (KafkaConsumer<String, String> staying = member(bootstrap, "staying", "consumer")) {
            staying.subscribe(List.of("other"));
            waitForRecord(staying, "other");
            try (KafkaConsumer<String, String> before = member(bootstrap, "moving", "consumer")) {
                before.subscribe(new SubscriptionPattern("match.*"));
                waitForRecord(before, "matching");
            }
            try (KafkaConsumer<String, String> after = member(bootstrap, "moving", "classic")) {
                after.subscribe(List.of("plain"));
                waitForRecord(after, "plain");
            }
        }
    }
}
