package barnabas.junit;

import java.time.Duration;
import java.util.List;
import java.util.regex.Pattern;

/**
 * A running Kafka cluster. It needs neither JUnit nor Spring.
 *
 * <p>A call that fails, or a wait of over 30 s, throws IllegalStateException.
 */
public final class Barnabas implements AutoCloseable {
    private final Addresses addresses;
    private final ControlApi api;
    /** Null unless this object has started the cluster. */
    private final DevProcess process;
    /** Null unless this object has attached to the cluster of BARNABAS_CONTROL_URL. */
    private final Lease lease;

    Barnabas(Addresses addresses, DevProcess process, Lease lease) {
        this.addresses = addresses;
        this.api = new ControlApi(addresses.controlUrl());
        this.process = process;
        this.lease = lease;
    }

    /** Returns the default settings of a new cluster. */
    public static BarnabasBuilder builder() {
        return new BarnabasBuilder();
    }

    /** Returns the controls of a running cluster. Neither this call nor {@link #close} changes the cluster. */
    public static Barnabas connect(String controlUrl) {
        var api = new ControlApi(controlUrl);
        var lines = Announcement.parse(api.query("GET", "/addresses"));
        return new Barnabas(lines.addresses(api.url()), null, null);
    }

    public String bootstrapServers() {
        return addresses.bootstrapServers();
    }

    public String controlUrl() {
        return addresses.controlUrl();
    }

    /** Empty if the cluster has no schema registry. */
    public String schemaRegistryUrl() {
        return addresses.schemaRegistryUrl();
    }

    /** The log of the brokers so far. It is empty unless this object has started the cluster. */
    public String log() {
        return process == null ? "" : process.log();
    }

    /** Describes the topics, groups, refused requests and faults, or says why there is no report. It never throws. */
    public String report() {
        try {
            return api.query("GET", "/report");
        } catch (IllegalStateException failure) {
            return "Barnabas has no report: " + failure.getMessage();
        }
    }

    /**
     * Waits until no other test uses the cluster, and resets the records unless this is its first test. With
     * {@link Reset#NONE} it does neither. The next test waits until the returned turn has ended.
     */
    public TestTurn beginTest() {
        return beginTest(Lease.Kind.TEST);
    }

    TestTurn beginTest(Lease.Kind kind) {
        Lease turn = Lease.acquire(api, kind, List.of(), lease);
        return new TestTurn(this, log().length(), turn);
    }

    /** Runs a test between {@link #beginTest} and {@link TestTurn#end}. */
    public <E extends Throwable> void runTest(TestBody<E> body) throws E {
        TestTurn turn = beginTest();
        boolean hasFailed = true;
        try {
            body.run();
            hasFailed = false;
        } finally {
            turn.end(hasFailed);
        }
    }

    /** Removes records, lag, open transactions and faults. Running clients and the kept topics survive this. */
    public void resetRecords() {
        api.post("/reset", "{'mode': 'records'}");
    }

    /** Removes everything that the start did not create. Clients must be created again. */
    public void reset() {
        api.post("/reset", "{}");
    }

    /** Waits until the next record will reach the group. */
    public void waitForStable(String group) {
        api.waitFor("{'for': 'stable', 'group': %s}", group);
    }

    /** The same with exactly so many members. */
    public void waitForStable(String group, int members) {
        api.waitFor("{'for': 'stable', 'group': %s, 'members': %s}", group, members);
    }

    /** Waits until the group has committed all records of the topics. */
    public void waitForConsumed(String group, String... topics) {
        api.waitFor("{'for': 'consumed', 'group': %s, 'topics': %s}", group, topics);
    }

    /** Waits until the topic has at least so many committed records. */
    public void waitForRecords(String topic, long count) {
        api.waitFor("{'for': 'records', 'topic': %s, 'count': %s}", topic, count);
    }

    /** Waits until a fault has affected so many requests. */
    public void waitForHits(long fault, long count) {
        api.waitFor("{'for': 'hits', 'fault': %s, 'count': %s}", fault, count);
    }

    /** Injects a fault such as {@code {"match": {"api": "Produce"}, "disconnect": "after"}}, and returns its id. */
    public long addFault(String json) {
        var ids = Pattern.compile("\"id\":(\\d+)").matcher(call("POST", "/faults", json)).results();
        return Long.parseLong(ids.findFirst().orElseThrow().group(1));
    }

    public void clearFaults() {
        call("DELETE", "/faults", "");
    }

    /** The latest requests of clients that match a query such as {@code api=Produce}, as JSON. */
    public String requests(String query) {
        return call("GET", "/requests?" + query, "");
    }

    /** Stops a broker in the mode "orderly", "crash" or "freeze". By default, the first broker has the id 1. */
    public void stopNode(int node, String mode) {
        api.post("/nodes/" + node + "/stop", "{'mode': %s}", mode);
    }

    /** Starts a stopped broker, and waits until it is in sync. */
    public void startNode(int node) {
        api.post("/nodes/" + node + "/start", "{}");
    }

    public void moveLeader(String topic, int partition, int node) {
        api.post("/leaders", "{'topic': %s, 'partition': %s, 'node': %s}", topic, partition, node);
    }

    /** Ages all stored data, and runs retention, compaction and expiry. */
    public void advanceClock(Duration by) {
        api.post("/clock", "{'advance_ms': %s}", by.toMillis());
    }

    /** Removes the members with a client id from the group, or all members for null. */
    public void endSession(String group, String clientId) {
        api.post("/sessions/end", "{'group': %s, 'client': %s}", group, clientId);
    }

    /** Sends any call of the control API, and returns the JSON of the response. Only POST has a body. */
    public String call(String method, String path, String json) {
        return api.call(method, path, json);
    }

    /** Ends the cluster if this object has started it. Any other cluster keeps running. A second call does nothing. */
    @Override
    public void close() {
        if (process != null) {
            process.stop();
        }
        if (lease != null) {
            lease.release();
        }
    }

    /** Prints the log from a position on, and the report. One write keeps them together among parallel tests. */
    void printLogAndReport(int logStart) {
        String report = report();
        String log = log().substring(logStart);
        System.err.println(log.isEmpty() ? report : "Log of Barnabas:\n" + log + "\n" + report);
    }

    /** The code of a test. */
    @FunctionalInterface
    public interface TestBody<E extends Throwable> {
        void run() throws E;
    }
}
