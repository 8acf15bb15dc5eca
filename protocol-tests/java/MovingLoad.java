// The applications of a cluster that moves: MovingLoad BOOTSTRAP CLIENT_PROPERTIES
// A producer writes the numbers from 0 on to the three partitions of "app-input" in turn. A member of a classic group copies
// them to "app-copies" in transactions. Two members of a consumer group read the committed copies. An admin client
// changes an option of "app-input" five times a second. All clients have the default timeouts.
//
//   got PARTITION NUMBER   a reader has received and committed a copy
//   changed MILLISECONDS   a change of the metadata has succeeded, this long after the previous one
//   error TEXT             a client has returned an error to its application
//   sent COUNT             the producer has ended, after a line on standard input

import java.io.FileReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class MovingLoad {
    static final int PARTITIONS = 3;
    static final Properties COMMON = new Properties();

    interface Application {
        void run() throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        try (var file = new FileReader(arguments[1])) {
            COMMON.load(file);
        }
        COMMON.put("bootstrap.servers", arguments[0]);
        List<Application> applications =
            List.of(MovingLoad::write, MovingLoad::copy, MovingLoad::read, MovingLoad::read, MovingLoad::change);
        for (Application application : applications) {
            new Thread(() -> {
                try {
                    application.run();
                } catch (Exception error) {
                    report(error);
                }
            }).start();
        }
    }

    static void report(Exception error) {
        if (error != null) System.out.println("error " + error + ", " + error.getCause());
    }

    static Properties settings(Map<String, Object> own) {
        Properties settings = new Properties();
        settings.putAll(COMMON);
        settings.putAll(own);
        return settings;
    }

    static KafkaProducer<String, String> producer(Map<String, Object> own) {
        return new KafkaProducer<>(settings(own), new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> member(String group, String protocol, String topic) {
        Properties settings = settings(Map.of(
            "group.id", group,
            "group.protocol", protocol,
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false,
            "isolation.level", "read_committed"));
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    static void write() throws Exception {
        int number = 0;
        try (var producer = producer(Map.of())) {
            while (System.in.available() == 0) {
                for (int partition = 0; partition < PARTITIONS; partition++) {
                    var record = new ProducerRecord<String, String>("app-input", partition, null, "" + number++);
                    producer.send(record, (stored, error) -> report(error));
                }
                Thread.sleep(100);
            }
        }
        System.out.println("sent " + number);
    }

    static void copy() throws Exception {
        try (var consumer = member("app-copier", "classic", "app-input");
             var producer = producer(Map.of("transactional.id", "app-copier"))) {
            producer.initTransactions();
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                if (records.isEmpty()) continue;
                producer.beginTransaction();
                Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
                for (var record : records) {
                    producer.send(new ProducerRecord<>("app-copies", record.partition(), null, record.value()));
                    offsets.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
                }
                producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                producer.commitTransaction();
                Thread.sleep(200);
            }
        }
    }

    static void read() {
        try (var consumer = member("app-readers", "consumer", "app-copies")) {
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                if (records.isEmpty()) continue;
                consumer.commitSync();
                for (var record : records) System.out.println("got " + record.partition() + " " + record.value());
            }
        }
    }

    /** A controller that resigns refuses a change, and the admin client does not repeat this kind of request. */
    static void change() throws Exception {
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, "app-input");
        try (var admin = Admin.create(settings(Map.of()))) {
            long previous = 0;
            for (long retention = 86_400_000; ; retention++) {
                var change = new AlterConfigOp(new ConfigEntry("retention.ms", "" + retention), AlterConfigOp.OpType.SET);
                try {
                    admin.incrementalAlterConfigs(Map.of(topic, List.of(change))).all().get();
                    long now = System.nanoTime();
                    System.out.println("changed " + (previous == 0 ? 0 : (now - previous) / 1_000_000));
                    previous = now;
                } catch (ExecutionException error) {
                    System.out.println("refused " + error.getCause());
                }
                Thread.sleep(200);
            }
        }
    }
}
