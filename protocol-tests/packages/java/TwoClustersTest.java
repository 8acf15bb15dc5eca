// A test with a source and a target, which must not be the same cluster.

import static org.junit.jupiter.api.Assertions.assertNotEquals;

import barnabas.junit.Barnabas;
import barnabas.junit.BarnabasTest;
import org.junit.jupiter.api.Test;

@BarnabasTest
class TwoClustersTest {
    @Test
    void theClustersDiffer(Barnabas source) {
        try (Barnabas target = Barnabas.builder().start()) {
            assertNotEquals(source.bootstrapServers(), target.bootstrapServers());
        }
    }
}
