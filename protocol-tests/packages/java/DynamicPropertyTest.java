// A Spring Boot application whose cluster comes from the builder, as it would from Testcontainers.

import static org.junit.jupiter.api.Assertions.assertEquals;

import barnabas.junit.Barnabas;
import barnabas.junit.BarnabasExtension;
import java.util.List;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

@SpringBootTest(classes = DynamicPropertyTest.Application.class, properties = "logging.level.root=warn")
class DynamicPropertyTest {
    static final Barnabas kafka = Barnabas.builder().topics("letters").start();

    @RegisterExtension
    static final BarnabasExtension turns = new BarnabasExtension(kafka);

    @DynamicPropertySource
    static void addresses(DynamicPropertyRegistry properties) {
        properties.add("spring.kafka.bootstrap-servers", kafka::bootstrapServers);
    }

    @RepeatedTest(2)
    void eachTestSeesOnlyItsOwnRecord(@Autowired KafkaTemplate<String, String> template) throws Exception {
        template.send("letters", "a").get();
        assertEquals(List.of("a"), Records.read(kafka, "letters"));
    }

    @EnableAutoConfiguration
    static class Application {}
}
