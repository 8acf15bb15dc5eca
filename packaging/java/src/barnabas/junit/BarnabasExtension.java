package barnabas.junit;

import java.util.Objects;
import java.util.Optional;
import java.util.function.Supplier;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * Lets JUnit tests share an existing cluster: they run one at a time, the records are reset between them, and a failure
 * prints the log and the report.
 *
 * <pre>{@code
 * static final Barnabas kafka = Barnabas.builder().topics("orders").start();
 *
 * @RegisterExtension
 * static final BarnabasExtension turns = new BarnabasExtension(kafka);
 * }</pre>
 *
 * <p>It does not close the cluster, which other classes or a cached Spring application may still use.
 */
public final class BarnabasExtension extends TurnCallbacks {
    private final Supplier<Barnabas> cluster;

    /** Takes a running cluster. */
    public BarnabasExtension(Barnabas cluster) {
        Objects.requireNonNull(cluster, "cluster");
        this.cluster = () -> cluster;
    }

    /** Takes a cluster that a framework starts later, but before the first test. */
    public BarnabasExtension(Supplier<Barnabas> cluster) {
        this.cluster = cluster;
    }

    @Override
    Optional<Barnabas> sharedCluster(ExtensionContext test) {
        return Optional.of(Objects.requireNonNull(cluster.get(), "the cluster of BarnabasExtension has not started"));
    }

    @Override
    Optional<Barnabas> runningCluster(ExtensionContext container) {
        return Optional.ofNullable(cluster.get());
    }
}
