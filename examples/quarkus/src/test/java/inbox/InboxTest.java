package inbox;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;

import barnabas.junit.BarnabasExtension;
import io.quarkus.test.common.QuarkusTestResource;
import io.quarkus.test.junit.QuarkusTest;
import jakarta.inject.Inject;
import org.eclipse.microprofile.reactive.messaging.Channel;
import org.eclipse.microprofile.reactive.messaging.Emitter;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

@QuarkusTest
@QuarkusTestResource(KafkaResource.class)
class InboxTest {
    // Resets the records between the tests, and prints a report after a failure.
    @RegisterExtension
    static final BarnabasExtension turns = new BarnabasExtension(() -> KafkaResource.cluster);

    @Inject Inbox inbox;
    @Inject @Channel("outbox") Emitter<String> outbox;

    @ParameterizedTest
    @ValueSource(strings = {"hello", "good morning"})
    void aGreetingArrives(String greeting) throws InterruptedException {
        outbox.send(greeting);
        assertEquals(greeting, inbox.greetings.poll(30, SECONDS));
    }
}
