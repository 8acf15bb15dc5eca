package barnabas.junit;

import java.util.concurrent.atomic.AtomicBoolean;

/** One test's use of a cluster, from {@link Barnabas#beginTest} on. Any thread may end it. */
public final class TestTurn {
    private final Barnabas cluster;
    private final int logStart;
    /** Null if the test has a cluster of its own. */
    private final Lease lease;
    private final AtomicBoolean isExplained = new AtomicBoolean();

    TestTurn(Barnabas cluster, int logStart, Lease lease) {
        this.cluster = cluster;
        this.logStart = logStart;
        this.lease = lease;
    }

    /** Lets the next test begin. After a failure, it first prints the test's part of the log, and the report. */
    public void end(boolean hasFailed) {
        if (hasFailed) {
            explainFailure(cluster);
        }
        if (lease != null) {
            lease.release();
        }
    }

    Barnabas cluster() {
        return cluster;
    }

    /** Takes the cluster on which the test has run. */
    void explainFailure(Barnabas used) {
        if (!isExplained.getAndSet(true)) {
            used.printLogAndReport(used == cluster ? logStart : 0);
        }
    }
}
