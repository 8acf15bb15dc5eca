// The annotation with a mistyped option, and with brokers that are numbered from 0.

import static org.junit.jupiter.api.Assertions.assertEquals;

import barnabas.junit.Barnabas;
import barnabas.junit.BarnabasTest;
import org.apache.kafka.clients.admin.Admin;
import org.junit.jupiter.api.Test;

@BarnabasTest(firstNodeId = 0, options = "auto.create.topic.enable=false")
class SettingsTest {
    @Test
    void theBrokerHasTheId0(Barnabas cluster) throws Exception {
        try (Admin admin = Admin.create(Records.options(cluster))) {
            assertEquals(0, admin.describeCluster().nodes().get().iterator().next().id());
        }
    }
}
