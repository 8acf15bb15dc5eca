// Tests that fail on purpose. Each class has a topic of its own, by which its reports can be recognized.

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.fail;
import static org.junit.jupiter.api.Assumptions.abort;

import barnabas.junit.Barnabas;
import barnabas.junit.BarnabasTest;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.Timeout.ThreadMode;

final class FailureTest {
    @BarnabasTest(topics = "of-shared-cluster")
    @TestMethodOrder(MethodOrderer.OrderAnnotation.class)
    static class SharedCluster {
        private final Barnabas cluster;

        SharedCluster(Barnabas cluster) {
            this.cluster = cluster;
        }

        @Test
        @Order(1)
        void fails() throws Exception {
            Records.write(cluster, "of-shared-cluster", "left over");
            fail("on purpose");
        }

        @Test
        @Order(2)
        @Timeout(1)
        void isInterrupted() throws InterruptedException {
            Thread.sleep(600_000);
        }

        @Test
        @Order(3)
        @Timeout(value = 1, threadMode = ThreadMode.SEPARATE_THREAD)
        void neverReturns() {
            new CompletableFuture<>().join();
        }

        @Test
        @Order(4)
        void isAbortedWithoutAReport() {
            abort();
        }

        @Test
        @Order(5)
        void passes() {
            assertEquals(List.of(), Records.read(cluster, "of-shared-cluster"));
        }
    }

    @BarnabasTest(topics = "of-own-cluster")
    static class OwnCluster {
        @Test
        @Timeout(1)
        void isInterrupted(Barnabas cluster) {
            long began = System.nanoTime();
            try {
                cluster.waitForStable("never");
            } finally {
                System.out.println("the wait was interrupted: " + (System.nanoTime() - began < 29e9));
            }
        }

        @TestFactory
        List<DynamicTest> makesTests(Barnabas cluster) {
            return List.of(DynamicTest.dynamicTest("fails", () -> fail("on purpose")));
        }
    }

    @BarnabasTest(topics = "of-before-all")
    static class SetUp {
        @BeforeAll
        static void fails(Barnabas cluster) {
            fail("on purpose");
        }

        @Test
        void neverRuns() {}
    }

    @BarnabasTest(topics = "of-constructor")
    static class Constructor {
        Constructor(Barnabas cluster) {
            fail("on purpose");
        }

        @Test
        void neverRuns() {}
    }
}
