package barnabas.junit;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/** The settings of a cluster. The binary checks their values at the start. */
public final class BarnabasBuilder {
    private static final String CONTROL_URL_VARIABLE = "BARNABAS_CONTROL_URL";

    private final List<String> topics = new ArrayList<>();
    private final List<String> options = new ArrayList<>();
    private final List<String> keptTopics = new ArrayList<>();
    private Integer nodes;
    private Integer firstNodeId;
    private String resources = "";
    private Reset reset = Reset.RECORDS;

    BarnabasBuilder() {}

    /** A default of the annotation counts as not set, so that it fits any running cluster. */
    static BarnabasBuilder of(BarnabasTest settings) {
        var builder = new BarnabasBuilder();
        if (settings.nodes() != 1) {
            builder.nodes(settings.nodes());
        }
        if (settings.firstNodeId() != 1) {
            builder.firstNodeId(settings.firstNodeId());
        }
        builder.topics(settings.topics());
        builder.resources(settings.resources());
        builder.options.addAll(List.of(settings.options()));
        builder.reset(settings.reset());
        builder.keepTopics(settings.keepTopics());
        return builder;
    }

    /** Sets the number of brokers, which is 1 by default. */
    public BarnabasBuilder nodes(int count) {
        nodes = count;
        return this;
    }

    /** Sets the id of the first broker, which is 1 by default. */
    public BarnabasBuilder firstNodeId(int id) {
        firstNodeId = id;
        return this;
    }

    /** Adds topics, each as {@code name} or {@code name:partitions}. */
    public BarnabasBuilder topics(String... names) {
        topics.addAll(List.of(names));
        return this;
    }

    /** Sets the path of a YAML file with topics, users and schemas. */
    public BarnabasBuilder resources(String file) {
        resources = Objects.requireNonNull(file, "file");
        return this;
    }

    /** The same for a Path. */
    public BarnabasBuilder resources(Path file) {
        return resources(file.toString());
    }

    /** Adds an option of the brokers. An unknown name causes a warning on standard error. */
    public BarnabasBuilder option(String name, Object value) {
        options.add(name + "=" + Objects.requireNonNull(value, name));
        return this;
    }

    /** Sets what is reset between tests, which is the records by default. */
    public BarnabasBuilder reset(Reset choice) {
        reset = Objects.requireNonNull(choice, "choice");
        return this;
    }

    /** Adds topics that keep their records when the others are reset. */
    public BarnabasBuilder keepTopics(String... names) {
        keptTopics.addAll(List.of(names));
        return this;
    }

    /**
     * Starts a cluster on free ports, which runs until {@link Barnabas#close} or until this virtual machine ends.
     *
     * <p>If the variable BARNABAS_CONTROL_URL is set, this attaches to the cluster at that URL instead. It checks the
     * settings against that cluster, creates the topics, and removes what earlier tests have left.
     */
    public Barnabas start() {
        return startOrAttach(Lease.Kind.START);
    }

    /** The same for a cluster that each test uses only in its turn. */
    Barnabas startShared() {
        return startOrAttach(Lease.Kind.SHARED_START);
    }

    /** The same for a single test. An attached cluster serves no other test until it is closed. */
    Barnabas startForOneTest() {
        return startOrAttach(Lease.Kind.START_AND_TEST);
    }

    private Barnabas startOrAttach(Lease.Kind kind) {
        String url = System.getenv().getOrDefault(CONTROL_URL_VARIABLE, "");
        if (url.isEmpty()) {
            var process = new DevProcess(arguments());
            return new Barnabas(process.addresses(), process, null);
        }
        try {
            Lease lease = Lease.acquire(new ControlApi(url), kind, arguments(), null);
            return new Barnabas(lease.addresses(), null, lease);
        } catch (IllegalStateException cause) {
            String setting = CONTROL_URL_VARIABLE + "=" + url;
            throw new IllegalStateException("Cannot attach to the cluster of " + setting + ". " + cause.getMessage(), cause);
        }
    }

    private List<String> arguments() {
        List<String> arguments = new ArrayList<>();
        if (nodes != null) {
            arguments.add("--nodes=" + nodes);
        }
        if (firstNodeId != null) {
            arguments.add("--first-node-id=" + firstNodeId);
        }
        if (!resources.isEmpty()) {
            arguments.add("--resources=" + resources);
        }
        if (reset == Reset.NONE) {
            arguments.add("--reset=none");
        }
        topics.forEach(it -> arguments.add("--topic=" + it));
        options.forEach(it -> arguments.add("--override=" + it));
        keptTopics.forEach(it -> arguments.add("--keep-topic=" + it));
        return arguments;
    }
}
