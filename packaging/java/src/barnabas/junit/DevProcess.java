package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * A process of {@code barnabas dev}, and its log.
 *
 * <p>The process ends when its standard input closes. The garbage collector cannot close that pipe, because the thread that
 * reads the log refers to this object until the process has ended.
 */
final class DevProcess {
    static final Duration START_TIMEOUT = Duration.ofSeconds(120);
    private static final List<String> FIXED_ARGUMENTS = List.of("dev", "--port=0", "--http=127.0.0.1:0",
        "--registry=127.0.0.1:0", "--exit-with-stdin", "--new-session", "--ignore-variables", "--print-warnings");

    private final StringBuffer log = new StringBuffer();
    private final Process process;
    private final CompletableFuture<Void> endOfLog;
    private final Addresses addresses;

    /** Returns when the cluster is ready. */
    DevProcess(List<String> settings) {
        List<String> arguments = new ArrayList<>(FIXED_ARGUMENTS);
        arguments.addAll(settings);
        try (Binary binary = Binary.find()) {
            process = binary.start(arguments);
            endOfLog = CompletableFuture.runAsync(this::readLog, DevProcess::startThread);
            Announcement announcement = awaitAnnouncement();
            announcement.printWarnings();
            addresses = announcement.addresses(announcement.required("CONTROL_URL"));
        } catch (IOException cause) {
            throw new UncheckedIOException(cause);
        }
    }

    Addresses addresses() {
        return addresses;
    }

    String log() {
        return log.toString();
    }

    /** Returns when the process has ended. */
    void stop() {
        // Unlike Process.destroy, this leaves the log open.
        process.toHandle().destroy();
        endOfLog.join();
    }

    private Announcement awaitAnnouncement() {
        var announcement = CompletableFuture.supplyAsync(this::readAnnouncement, DevProcess::startThread);
        try {
            return announcement.orTimeout(START_TIMEOUT.toSeconds(), TimeUnit.SECONDS).join();
        } catch (CompletionException failure) {
            stop();
            String limit = failure.getCause() instanceof TimeoutException ? " in " + START_TIMEOUT.toSeconds() + " s" : "";
            throw new IllegalStateException("Barnabas did not start" + limit + ":\n" + log);
        }
    }

    private Announcement readAnnouncement() {
        try {
            return Announcement.read(process.inputReader(UTF_8), "SCHEMA_REGISTRY_URL");
        } catch (IOException cause) {
            throw new UncheckedIOException(cause);
        }
    }

    private void readLog() {
        process.errorReader(UTF_8).lines().forEach(it -> log.append(it + "\n"));
    }

    private static void startThread(Runnable task) {
        Thread.ofPlatform().name("barnabas").daemon().start(task);
    }
}
