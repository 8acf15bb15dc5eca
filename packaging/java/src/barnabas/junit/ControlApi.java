package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.joining;

import java.io.IOException;
import java.io.InputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;

/** HTTP calls of a cluster's control API. Each has its own connection. A failure is an IllegalStateException. */
final class ControlApi {
    static final Duration NO_TIMEOUT = Duration.ZERO;
    private static final Duration CONNECT_TIMEOUT = Duration.ofSeconds(10);
    private static final Duration QUERY_TIMEOUT = Duration.ofSeconds(15);

    private final String url;

    ControlApi(String url) {
        this.url = url.replaceFirst("/+$", "");
    }

    String url() {
        return url;
    }

    /** Waits for as long as the cluster takes. */
    String call(String method, String path, String json) {
        return exchange(method, path, json, NO_TIMEOUT);
    }

    /** Sends a call without a body, which a working cluster answers within seconds. */
    String query(String method, String path) {
        return exchange(method, path, "", QUERY_TIMEOUT);
    }

    /** Sends the result of {@link #json}. */
    void post(String path, String format, Object... values) {
        call("POST", path, json(format, values));
    }

    /** Sends a wait from another thread. A read from a socket would ignore the interrupt of a test's time-out. */
    void waitFor(String format, Object... values) {
        var wait = new FutureTask<>(() -> call("POST", "/wait", json(format, values)));
        Thread.ofPlatform().name("barnabas-wait").daemon().start(wait);
        try {
            wait.get();
        } catch (ExecutionException failure) {
            throw new IllegalStateException(failure.getCause().getMessage(), failure.getCause());
        } catch (InterruptedException cause) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("POST /wait: the thread was interrupted", cause);
        }
    }

    /** Returns the connection of a successful call, whose body is not read yet. */
    HttpURLConnection open(String method, String path, String json, Duration readTimeout) throws IOException {
        HttpURLConnection connection = connection(path);
        connection.setConnectTimeout((int) CONNECT_TIMEOUT.toMillis());
        connection.setReadTimeout((int) readTimeout.toMillis());
        connection.setRequestMethod(method);
        connection.setRequestProperty("Content-Type", "application/json");
        connection.setRequestProperty("Connection", "close");
        if (method.equals("POST")) {
            connection.setDoOutput(true);
            connection.getOutputStream().write(json.getBytes(UTF_8));
        }
        int status = connection.getResponseCode();
        if (status >= 400) {
            InputStream body = connection.getErrorStream();
            throw new IllegalStateException(method + " " + path + ": " + (body == null ? "status " + status : text(body)));
        }
        return connection;
    }

    IllegalStateException failure(String method, String path, IOException cause) {
        return new IllegalStateException(method + " " + url + path + ": " + cause, cause);
    }

    /** Fills a format, which has single quotes for double ones, with strings, arrays of strings, numbers or booleans. */
    static String json(String format, Object... values) {
        return format.replace('\'', '"').formatted(Arrays.stream(values).map(ControlApi::toJson).toArray());
    }

    private String exchange(String method, String path, String json, Duration readTimeout) {
        try {
            return text(open(method, path, json, readTimeout).getInputStream());
        } catch (IOException cause) {
            throw failure(method, path, cause);
        }
    }

    private HttpURLConnection connection(String path) throws IOException {
        if (!url.matches("(?i)https?://.+")) {
            throw new IOException("a control URL looks like http://127.0.0.1:9404/test");
        }
        try {
            return (HttpURLConnection) URI.create(url + path).toURL().openConnection(Proxy.NO_PROXY);
        } catch (IllegalArgumentException cause) {
            throw new IOException(cause.getMessage(), cause);
        }
    }

    private static String text(InputStream body) throws IOException {
        try (body) {
            return new String(body.readAllBytes(), UTF_8).strip();
        }
    }

    private static String toJson(Object value) {
        if (value instanceof String[] texts) {
            return Arrays.stream(texts).map(ControlApi::toJson).collect(joining(",", "[", "]"));
        }
        if (value instanceof String text) {
            return text.chars().mapToObj("\\u%04x"::formatted).collect(joining("", "\"", "\""));
        }
        return String.valueOf(value);
    }
}
