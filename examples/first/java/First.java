import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

void main() throws Exception {
    var options = new Properties();
    options.put("bootstrap.servers", "localhost:9092");
    try (var producer = new KafkaProducer<>(options, new StringSerializer(), new StringSerializer())) {
        producer.send(new ProducerRecord<>("greetings", "hello from Java")).get();
    }

    options.put("group.id", "first");
    options.put("auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(options, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(List.of("greetings"));
        consumer.poll(Duration.ofMinutes(1)).forEach(record -> IO.println(record.value()));
    }
}
