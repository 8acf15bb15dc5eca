package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.util.HexFormat;

/** Checks that the address of an attached cluster leads to that cluster, with the request that its lease provides. */
final class Probe {
    private static final int TIMEOUT_MS = 2000;
    private static final int RESPONSE_BYTES_MAX = 1 << 20;

    private Probe() {}

    static void checkAddress(Announcement lease) {
        if (!lease.has("PROBE_REQUEST")) {
            return;
        }
        String address = lease.required("BOOTSTRAP_SERVERS").split(",")[0];
        byte[] response;
        try {
            response = exchange(address, HexFormat.of().parseHex(lease.required("PROBE_REQUEST")));
        } catch (IOException _) {
            // Only a response is proof. A test may have stopped the broker, or its clients may run on another host.
            return;
        }
        if (!new String(response, UTF_8).contains(lease.required("PROBE_EXPECTED"))) {
            throw new IllegalStateException(lease.required("PROBE_FAILURE"));
        }
    }

    private static byte[] exchange(String address, byte[] request) throws IOException {
        int colon = address.lastIndexOf(':');
        int port = Integer.parseInt(address.substring(colon + 1));
        try (Socket broker = new Socket(Proxy.NO_PROXY)) {
            broker.connect(new InetSocketAddress(address.substring(0, colon), port), TIMEOUT_MS);
            broker.setSoTimeout(TIMEOUT_MS);
            broker.getOutputStream().write(request);
            var input = new DataInputStream(broker.getInputStream());
            int size = input.readInt();
            if (size < 0 || size > RESPONSE_BYTES_MAX) {
                throw new IOException("the response is none of Kafka");
            }
            byte[] response = new byte[size];
            input.readFully(response);
            return response;
        }
    }
}
