// The application `billing` of the shop: ShopBilling BOOTSTRAP REGISTRIES AUTHORITY
// It is the counterpart of python/shop/applications.py in Java, because librdkafka can hang when it sends offsets to a
// transaction after their coordinator has restarted. The key of an order is its number.

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.stream.StreamSupport;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class ShopBilling {
    static final long INTERVAL_MS = 400;
    static volatile boolean isStopping;

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[0]));
        if (!arguments[2].isEmpty()) {
            settings.putAll(Map.of(
                "security.protocol", "SASL_SSL",
                "ssl.truststore.type", "PEM",
                "ssl.truststore.location", arguments[2],
                "sasl.mechanism", "SCRAM-SHA-512",
                "sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required "
                    + "username=\"billing\" password=\"password-of-billing\";"));
        }
        settings.putAll(Map.of(
            "transactional.id", "billing",
            "group.id", "billing",
            "session.timeout.ms", System.getenv("SESSION_TIMEOUT_MS"),
            "enable.auto.commit", false,
            "auto.offset.reset", "earliest"));
        new Thread(() -> {
            new Scanner(System.in).hasNextLine();
            isStopping = true;
        }).start();
        // An application that fails starts again, as under a service manager.
        while (!isStopping) {
            try {
                bill(settings);
            } catch (RuntimeException error) {
                report("error " + error + ", caused by " + error.getCause());
                Thread.sleep(1000);
            }
        }
    }

    static void bill(Map<String, Object> settings) throws InterruptedException {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            producer.initTransactions();
            consumer.subscribe(List.of("orders"));
            for (; !isStopping; Thread.sleep(INTERVAL_MS)) {
                var orders = consumer.poll(Duration.ofMillis(INTERVAL_MS));
                if (orders.isEmpty()) continue;
                var numbers = StreamSupport.stream(orders.spliterator(), false).map(ConsumerRecord::key).toList();
                if (numbers.stream().anyMatch(number -> number.endsWith("0"))) cancelTransfer(producer, numbers.get(0));
                producer.beginTransaction();
                for (String number : numbers) {
                    producer.send(new ProducerRecord<>("ledger", "customer " + number, number + " debit"));
                    producer.send(new ProducerRecord<>("ledger", "shop", number + " credit"));
                }
                producer.sendOffsetsToTransaction(orders.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
                numbers.forEach(number -> report("got " + number));
            }
        }
    }

    static void cancelTransfer(KafkaProducer<String, String> producer, String number) {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>("ledger", "shop", number + " aborted"));
        producer.flush();
        producer.abortTransaction();
    }

    static void report(String event) {
        System.out.println(System.currentTimeMillis() + " billing " + event);
    }
}
