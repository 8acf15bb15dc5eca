// An idempotent producer of Apache Kafka's Java client: Bursts BOOTSTRAP [METADATA_MAX_AGE_MS]
// idempotent_producers_lose_nothing.rs describes its input and output.

import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

public class Bursts {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[0],
            "enable.idempotence", true,
            "linger.ms", 0,
            "metadata.max.age.ms", arguments.length > 1 ? arguments[1] : "300000");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                var input = new Scanner(System.in)) {
            int number = 0;
            while (input.hasNext()) {
                String topic = input.next();
                for (int end = number + input.nextInt(); number < end; number++) {
                    String value = "java " + number;
                    producer.send(new ProducerRecord<>(topic, value), (stored, error) ->
                        System.out.println(error == null ? "acked " + value : "failed " + value + " " + error));
                    Thread.sleep(1);
                }
                System.out.println("sent");
            }
        }
    }
}
