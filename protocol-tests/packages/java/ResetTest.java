// The choices of what is reset between tests that share a cluster.

import static org.junit.jupiter.api.Assertions.assertEquals;

import barnabas.junit.Barnabas;
import barnabas.junit.BarnabasTest;
import barnabas.junit.Reset;
import java.util.List;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.RepetitionInfo;

abstract class ResetTest {
    @BeforeAll
    static void writeRecords(Barnabas cluster) throws Exception {
        Records.write(cluster, "orders", "tea");
        Records.write(cluster, "prices", "3");
    }

    @BarnabasTest(topics = {"orders", "prices"})
    static class ByDefault extends ResetTest {
        @RepeatedTest(2)
        void onlyTheFirstTestHasTheRecords(Barnabas cluster, RepetitionInfo test) {
            assertEquals(test.getCurrentRepetition() == 1 ? List.of("tea") : List.of(), Records.read(cluster, "orders"));
        }
    }

    @BarnabasTest(topics = {"orders", "prices"}, keepTopics = "prices")
    static class KeptTopic extends ResetTest {
        @RepeatedTest(2)
        void onlyTheKeptTopicKeepsItsRecords(Barnabas cluster, RepetitionInfo test) {
            assertEquals(List.of("3"), Records.read(cluster, "prices"));
            assertEquals(test.getCurrentRepetition() == 1 ? List.of("tea") : List.of(), Records.read(cluster, "orders"));
        }
    }

    @BarnabasTest(topics = {"orders", "prices"}, reset = Reset.NONE)
    static class None {
        @RepeatedTest(2)
        void testsShareAClusterWithoutASetUp(Barnabas cluster, RepetitionInfo test) throws Exception {
            if (test.getCurrentRepetition() == 1) {
                Records.write(cluster, "orders", "tea");
            }
            assertEquals(List.of("tea"), Records.read(cluster, "orders"));
        }
    }
}
