// Apache Kafka's admin client with the client id "limited": ThrottledAdmin BOOTSTRAP
// Creates two topics without retries, of which the quota must refuse one, and then two with retries.

import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.errors.ThrottlingQuotaExceededException;

public class ThrottledAdmin {
    static List<NewTopic> topics(String... names) {
        return List.of(names).stream().map(name -> new NewTopic(name, 3, (short) 1)).toList();
    }

    public static void main(String[] arguments) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", arguments[0], "client.id", "limited"))) {
            try {
                admin.createTopics(topics("a", "b"), new CreateTopicsOptions().retryOnQuotaViolation(false)).all().get();
            } catch (ExecutionException failure) {
                ThrottlingQuotaExceededException refusal = (ThrottlingQuotaExceededException) failure.getCause();
                System.out.println("refused with a throttle time: " + (refusal.throttleTimeMs() > 0));
            }
            admin.createTopics(topics("c", "d")).all().get();
            System.out.println("created");
        }
    }
}
