// A Spring Boot application that writes a record as it starts, as sample-08 of Spring for Apache Kafka does. Each of RUNS
// tests has a new application and a new cluster. The address has the name that users of @EmbeddedKafka rely on.

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;

import barnabas.junit.BarnabasTest;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.IntStream;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.test.annotation.DirtiesContext;

@SpringBootTest(classes = AnnouncerTest.Announcer.class, properties = {
    "logging.level.root=warn",
    "spring.kafka.producer.properties.bootstrap.servers=${spring.embedded.kafka.brokers}",
})
@BarnabasTest(topics = "announcements")
@DirtiesContext(classMode = DirtiesContext.ClassMode.AFTER_EACH_TEST_METHOD)
class AnnouncerTest {
    @Autowired Announcer announcer;

    static IntStream runs() {
        return IntStream.range(0, Integer.parseInt(System.getenv("RUNS")));
    }

    @ParameterizedTest
    @MethodSource("runs")
    void theAnnouncementArrives(int run) throws InterruptedException {
        assertEquals("started", announcer.received.poll(30, SECONDS));
    }

    @EnableAutoConfiguration
    static class Announcer {
        final BlockingQueue<String> received = new LinkedBlockingQueue<>();

        @Bean
        ApplicationRunner announce(KafkaTemplate<String, String> template) {
            return arguments -> template.send("announcements", "started").get();
        }

        @KafkaListener(topics = "announcements", groupId = "announcer", properties = "auto.offset.reset=earliest")
        void receive(String announcement) {
            received.add(announcement);
        }
    }
}
