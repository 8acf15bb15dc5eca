package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.HttpURLConnection;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;

/** A claim on a running cluster. It lasts until it is released, or until its connection closes with this process. */
final class Lease {
    enum Kind {
        /** Takes the place of a start. */
        START,
        /** The same for a cluster that each test uses only in its turn. */
        SHARED_START,
        /** One test's turn, for which it may have to wait without a limit. */
        TEST,
        /** The same in a class whose tests all take turns, so that its cluster is not in use after them. */
        TEST_OF_CLASS,
        /** Takes the place of a test's own cluster. */
        START_AND_TEST,
    }

    /** The garbage collector would close the connection of a lease that is no longer referenced. */
    private static final Set<Lease> OPEN = ConcurrentHashMap.newKeySet();

    /** By this name, an attached cluster refuses to be two clusters of one process. */
    private static final String PROCESS = UUID.randomUUID().toString();

    private final ControlApi api;
    private final HttpURLConnection connection;
    private final String id;
    private final Addresses addresses;

    private Lease(ControlApi api, HttpURLConnection connection) throws IOException {
        var body = new BufferedReader(new InputStreamReader(connection.getInputStream(), UTF_8));
        var announcement = Announcement.read(body, "LEASE");
        announcement.printWarnings();
        Probe.checkAddress(announcement);
        this.api = api;
        this.connection = connection;
        this.id = announcement.required("LEASE");
        this.addresses = announcement.addresses(api.url());
    }

    /** The enclosing lease is that with which the caller has attached, or null. */
    static Lease acquire(ControlApi api, Kind kind, List<String> arguments, Lease enclosing) {
        boolean isStart = kind != Kind.TEST && kind != Kind.TEST_OF_CLASS;
        boolean isTest = kind != Kind.START && kind != Kind.SHARED_START;
        boolean takesTurns = kind == Kind.SHARED_START || kind == Kind.TEST_OF_CLASS;
        String process = isStart ? PROCESS : null;
        String[] words = arguments.toArray(String[]::new);
        Long within = enclosing == null ? null : Long.valueOf(enclosing.id);
        String format = "{'start': %s, 'test': %s, 'takes_turns': %s, 'process': %s, 'within': %s, 'arguments': %s}";
        String request = ControlApi.json(format, isStart, isTest, takesTurns, process, within, words);
        Duration timeout = isTest ? ControlApi.NO_TIMEOUT : DevProcess.START_TIMEOUT;
        try {
            HttpURLConnection connection = api.open("POST", "/leases", request, timeout);
            try {
                var lease = new Lease(api, connection);
                OPEN.add(lease);
                return lease;
            } catch (IOException | RuntimeException failure) {
                connection.disconnect();
                throw failure;
            }
        } catch (IOException cause) {
            throw api.failure("POST", "/leases", cause);
        }
    }

    Addresses addresses() {
        return addresses;
    }

    /** A second call does nothing. */
    void release() {
        if (!OPEN.remove(this)) {
            return;
        }
        try {
            api.query("DELETE", "/leases/" + id);
        } catch (IllegalStateException _) {
            // The cluster may be gone. If it is not, closing the connection releases the lease too.
        } finally {
            connection.disconnect();
        }
    }
}
