// A producer and a group of two consumers with Apache Kafka's Java client: CheckedLoad BOOTSTRAP TOPIC PARTITIONS
// src/checked_load.rs describes the load and its output.

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class CheckedLoad {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> common = Map.of(
            "bootstrap.servers", arguments[0],
            "reconnect.backoff.max.ms", 500,
            "request.timeout.ms", 5000,
            "socket.connection.setup.timeout.ms", 3000,
            "socket.connection.setup.timeout.max.ms", 3000,
            "metadata.max.age.ms", 3000);
        for (int member = 0; member < 2; member++) {
            new Thread(() -> consume(new HashMap<>(common), arguments[1])).start();
        }
        produce(new HashMap<>(common), arguments[1], Integer.parseInt(arguments[2]));
    }

    static void produce(Map<String, Object> settings, String topic, int partitions) throws Exception {
        settings.putAll(Map.of("acks", "all", "enable.idempotence", true));
        int number = 0;
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            while (System.in.available() == 0) {
                for (int end = number + 15; number < end; number++) {
                    String value = String.valueOf(number);
                    producer.send(new ProducerRecord<>(topic, number % partitions, null, value), (stored, error) ->
                        System.out.println(error != null
                            ? "error " + error
                            : "acked " + stored.partition() + " " + stored.offset() + " " + value));
                }
                Thread.sleep(30);
            }
        }
        System.out.println("sent " + number);
    }

    static void consume(Map<String, Object> settings, String topic) {
        settings.putAll(Map.of(
            "group.id", topic,
            "auto.offset.reset", "earliest",
            "auto.commit.interval.ms", 500,
            "session.timeout.ms", 10000,
            "max.poll.interval.ms", 15000,
            "heartbeat.interval.ms", 500));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                try {
                    for (var record : consumer.poll(Duration.ofSeconds(1))) {
                        System.out.println("got " + record.partition() + " " + record.offset() + " " + record.value());
                    }
                } catch (KafkaException error) {
                    System.out.println("error " + error);
                }
            }
        }
    }
}
