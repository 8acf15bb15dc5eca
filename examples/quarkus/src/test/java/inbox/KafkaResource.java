package inbox;

import barnabas.junit.Barnabas;
import io.quarkus.test.common.QuarkusTestResourceLifecycleManager;
import java.util.Map;

public class KafkaResource implements QuarkusTestResourceLifecycleManager {
    static Barnabas cluster;

    @Override
    public Map<String, String> start() {
        cluster = Barnabas.builder().topics("greetings").start();
        return Map.of("kafka.bootstrap.servers", cluster.bootstrapServers());
    }

    @Override
    public void stop() {
        if (cluster != null) {
            cluster.close();
        }
    }
}
