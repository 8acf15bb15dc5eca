package inbox;

import jakarta.inject.Singleton;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.eclipse.microprofile.reactive.messaging.Incoming;

@Singleton
public class Inbox {
    final BlockingQueue<String> greetings = new LinkedBlockingQueue<>();

    @Incoming("greetings")
    void receive(String greeting) {
        greetings.add(greeting);
    }
}
