// Tests of TestNG on a shared cluster. Two of them fail on purpose. TestNG has deprecated its own assertions.

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.fail;

import barnabas.junit.Barnabas;
import barnabas.junit.TestTurn;
import java.util.List;
import org.testng.ITestResult;
import org.testng.annotations.AfterClass;
import org.testng.annotations.AfterMethod;
import org.testng.annotations.BeforeClass;
import org.testng.annotations.BeforeMethod;
import org.testng.annotations.Test;

public class TurnsTest {
    private Barnabas kafka;
    private TestTurn turn;

    @BeforeClass
    void startCluster() throws Exception {
        kafka = Barnabas.builder().topics("of-testng").start();
        Records.write(kafka, "of-testng", "from the set-up");
    }

    @BeforeMethod
    void beginTurn() {
        turn = kafka.beginTest();
    }

    @AfterMethod
    void endTurn(ITestResult result) {
        turn.end(!result.isSuccess());
    }

    @AfterClass
    void closeCluster() {
        kafka.close();
    }

    @Test(priority = 1)
    void hasTheRecordOfTheSetUp() {
        assertEquals(List.of("from the set-up"), Records.read(kafka, "of-testng"));
    }

    @Test(priority = 2)
    void fails() throws Exception {
        Records.write(kafka, "of-testng", "left over");
        fail("on purpose");
    }

    @Test(priority = 3, timeOut = 1000)
    void timesOut() throws InterruptedException {
        Thread.sleep(600_000);
    }

    @Test(priority = 4)
    void hasNoRecords() {
        assertEquals(List.of(), Records.read(kafka, "of-testng"));
    }
}
