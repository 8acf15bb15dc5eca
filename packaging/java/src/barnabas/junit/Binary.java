package barnabas.junit;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;

/**
 * The program of BARNABAS_BINARY, of this jar, or of the PATH.
 *
 * <p>That of the jar is a temporary copy. Close it once the process is ready: a running program needs no name, so nothing
 * is left after a kill.
 */
final class Binary implements AutoCloseable {
    /**
     * A process that starts while another thread writes its copy would inherit that file, and keep it from running. A string
     * literal is the same object in all class loaders, of which Quarkus has several.
     */
    private static final Object COPY_LOCK = "barnabas.junit.Binary.COPY_LOCK";

    private final String program;
    private final boolean isCopy;
    /** What to do if the program does not start. */
    private final String advice;

    private Binary(String program, boolean isCopy, String advice) {
        this.program = program;
        this.isCopy = isCopy;
        this.advice = advice;
    }

    static Binary find() throws IOException {
        String given = System.getenv().getOrDefault("BARNABAS_BINARY", "");
        if (!given.isEmpty()) {
            return new Binary(given, false, "BARNABAS_BINARY names no program.");
        }
        String platform = platform();
        try (InputStream bundled = Binary.class.getResourceAsStream("bin/" + platform + "/barnabas")) {
            if (bundled == null) {
                return new Binary("barnabas", false, "This package has no binary for " + platform + ". Run the container"
                    + " image with `dev --http :9404` and set BARNABAS_CONTROL_URL=http://127.0.0.1:9404/test, which is the way"
                    + " on Windows. Or run `cargo install --locked --path .` in a clone of Barnabas, and put `barnabas` in the"
                    + " PATH or its path in BARNABAS_BINARY.");
            }
            return new Binary(copy(bundled).toString(), true, "Set java.io.tmpdir to a directory in which programs may run.");
        }
    }

    Process start(List<String> arguments) {
        List<String> command = new ArrayList<>(arguments);
        command.add(0, program);
        try {
            synchronized (COPY_LOCK) {
                return new ProcessBuilder(command).start();
            }
        } catch (IOException cause) {
            throw new IllegalStateException("Barnabas did not start. " + advice, cause);
        }
    }

    @Override
    public void close() throws IOException {
        if (isCopy) {
            Files.deleteIfExists(Path.of(program));
        }
    }

    /** Returns the system and the processor as {@code uname} names them, such as linux-x86_64 or darwin-arm64. */
    private static String platform() {
        String system = System.getProperty("os.name").toLowerCase(Locale.ROOT);
        String processor = System.getProperty("os.arch").replace("amd64", "x86_64");
        if (system.startsWith("mac")) {
            return "darwin-" + processor.replace("aarch64", "arm64");
        }
        return system + "-" + processor;
    }

    private static Path copy(InputStream bundled) throws IOException {
        Path copy = Files.createTempFile("barnabas-", "");
        synchronized (COPY_LOCK) {
            // After a truncation, ext4 would write the file to the disk. The small buffer of transferTo takes twice as long.
            try (OutputStream file = Files.newOutputStream(copy, StandardOpenOption.WRITE)) {
                byte[] buffer = new byte[128 << 10];
                for (int length = bundled.read(buffer); length >= 0; length = bundled.read(buffer)) {
                    file.write(buffer, 0, length);
                }
            } catch (IOException cause) {
                Files.delete(copy);
                throw cause;
            }
        }
        copy.toFile().setExecutable(true);
        return copy;
    }
}
