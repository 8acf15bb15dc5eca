// Writes and reads the first partition of a topic.

import barnabas.junit.Barnabas;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

final class Records {
    private Records() {}

    static Map<String, Object> options(Barnabas cluster) {
        return Map.of("bootstrap.servers", cluster.bootstrapServers(), "auto.offset.reset", "earliest", "fetch.max.wait.ms", 10);
    }

    static void write(Barnabas cluster, String topic, String value) throws Exception {
        try (var producer = new KafkaProducer<>(options(cluster), new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(topic, 0, null, value)).get();
        }
    }

    static List<String> read(Barnabas cluster, String topic) {
        var partition = new TopicPartition(topic, 0);
        List<String> values = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(options(cluster), new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            while (consumer.position(partition) < end) {
                consumer.poll(Duration.ofMillis(100)).forEach(it -> values.add(it.value()));
            }
        }
        return values;
    }
}
