package barnabas.junit;

import java.io.BufferedReader;
import java.io.IOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The lines NAME=VALUE with which the binary announces a cluster or a lease. */
final class Announcement {
    private final Map<String, String> values = new HashMap<>();
    private final List<String> warnings = new ArrayList<>();

    static Announcement parse(String text) {
        var announcement = new Announcement();
        text.lines().forEach(announcement::add);
        return announcement;
    }

    /** Reads no further than the line with the last name, because the stream stays open after it. */
    static Announcement read(BufferedReader reader, String lastName) throws IOException {
        var announcement = new Announcement();
        while (!announcement.values.containsKey(lastName)) {
            String line = reader.readLine();
            if (line == null) {
                throw new IOException("the output ended before " + lastName);
            }
            announcement.add(line);
        }
        return announcement;
    }

    boolean has(String name) {
        return values.containsKey(name);
    }

    String required(String name) {
        String value = values.get(name);
        if (value == null) {
            throw new IllegalStateException("The output of Barnabas lacks " + name + ".");
        }
        return value;
    }

    Addresses addresses(String controlUrl) {
        return new Addresses(required("BOOTSTRAP_SERVERS"), controlUrl, values.getOrDefault("SCHEMA_REGISTRY_URL", ""));
    }

    /** Java's test runners have no warnings of their own, and an application may turn its loggers off. */
    void printWarnings() {
        warnings.forEach(it -> System.err.println("[WARNING] Barnabas: " + it));
    }

    private void add(String line) {
        String[] parts = line.split("=", 2);
        if (parts.length < 2) {
            return;
        }
        if (parts[0].equals("WARNING")) {
            warnings.add(parts[1]);
        } else {
            values.put(parts[0], parts[1]);
        }
    }
}
