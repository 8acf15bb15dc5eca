// Three brokers in one container. `mvn test` runs the image `barnabas`, or the one in -Dimage=NAME.

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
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
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;
import org.testcontainers.utility.MountableFile;

@Testcontainers
class OrdersTest {
    @Container
    static final GenericContainer<?> KAFKA = new GenericContainer<>(System.getProperty("image", "barnabas"))
        .withCopyFileToContainer(MountableFile.forHostPath("resources.yaml", 0644), "/resources.yaml")
        .withCommand("dev", "--nodes", "3", "--http", ":9404", "--resources", "/resources.yaml")
        .withExposedPorts(9092, 9093, 9094, 9404)
        .waitingFor(Wait.forLogMessage("CONTROL_URL=.*\\n", 1));

    static {
        // The control API has no login, so only this machine may reach the ports.
        KAFKA.setPortBindings(KAFKA.getExposedPorts().stream().map(port -> "127.0.0.1::" + port).toList());
    }

    static final HttpClient HTTP = HttpClient.newHttpClient();
    static Map<String, Object> options;
    KafkaProducer<String, String> producer;

    @Test
    void aRecordIsStoredOnceAfterALostResponse() throws Exception {
        post("/faults", "{'match': {'api': 'Produce'}, 'count': 1, 'disconnect': 'after'}");
        send("paid");
        assertTrue(call(request("/faults")).contains("\"hits\":1"));
        assertEquals(List.of("paid"), readAll());
    }

    @Test
    void noRecordIsLostInAFailover() throws Exception {
        post("/leaders", "{'topic': 'orders', 'partition': 0, 'node': 2}");
        send("before");
        post("/nodes/2/stop", "{'mode': 'crash'}");
        send("after");
        assertEquals(List.of("before", "after"), readAll());
    }

    @Test
    void recordsAreKeptForAWeek() throws Exception {
        send("old");
        post("/clock", "{'advance_ms': %d}".formatted(Duration.ofDays(6).toMillis()));
        assertEquals(List.of("old"), readAll());
        post("/clock", "{'advance_ms': %d}".formatted(Duration.ofDays(2).toMillis()));
        send("new");
        assertEquals(List.of("new"), readAll());
    }

    @BeforeAll
    static void advertiseThePublishedPorts() throws Exception {
        var ports = List.of(KAFKA.getMappedPort(9092), KAFKA.getMappedPort(9093), KAFKA.getMappedPort(9094));
        post("/advertised", "{'host': '127.0.0.1', 'ports': %s}".formatted(ports));
        options = Map.of("bootstrap.servers", "127.0.0.1:" + ports.getFirst());
    }

    @BeforeEach
    void reset() throws Exception {
        post("/reset", "{}");
        producer = new KafkaProducer<>(options, new StringSerializer(), new StringSerializer());
    }

    @AfterEach
    void close() {
        producer.close();
    }

    void send(String value) throws Exception {
        producer.send(new ProducerRecord<>("orders", value)).get();
    }

    static List<String> readAll() {
        try (var consumer = new KafkaConsumer<>(options, new StringDeserializer(), new StringDeserializer())) {
            var partition = new TopicPartition("orders", 0);
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            var values = new ArrayList<String>();
            while (consumer.position(partition) < end) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> values.add(record.value()));
            }
            return values;
        }
    }

    static void post(String path, String json) throws Exception {
        var body = HttpRequest.BodyPublishers.ofString(json.replace('\'', '"'));
        call(request(path).header("Content-Type", "application/json").POST(body));
    }

    static HttpRequest.Builder request(String path) {
        return HttpRequest.newBuilder(URI.create("http://127.0.0.1:" + KAFKA.getMappedPort(9404) + "/test" + path));
    }

    static String call(HttpRequest.Builder request) throws Exception {
        var response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
        assertTrue(response.statusCode() < 300, response.body());
        return response.body();
    }
}
