// Runs Apache Kafka's command-line tools one after the other in one virtual machine, until standard input ends.
// Each line of standard input is a step: the tool's class, the bootstrap server, the tool's standard input and its
// arguments. For each step the program writes a line: 0x1c, then the exit status, standard output, standard error and
// log records of the tool. Fields are separated by 0x1f; backslashes and control characters in them are written as \xNN.
//
// In arguments, {id:NAME} stands for the id of a topic. Three steps are no tools: "@partitions NAME COUNT" waits until a
// topic has COUNT partitions, "@gone NAME" until it is deleted, and "@settle" until the broker has applied all committed
// metadata.

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TimeZone;
import java.util.concurrent.Callable;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.common.utils.Exit;
import org.slf4j.LoggerFactory;

public class StockTools {
    static class ToolExited extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }

    static final Pattern ESCAPED = Pattern.compile("\\\\x(..)");
    static final Pattern NEEDS_ESCAPE = Pattern.compile("[\\\\\\p{Cntrl}]");
    /** The log records since the running tool began. */
    static final ByteArrayOutputStream LOG = new ByteArrayOutputStream();
    /** The shutdown hooks of the running tool: the console producer sends its last records in one. */
    static final List<Runnable> shutdownHooks = new ArrayList<>();
    /** The first exit status of the running tool: some tools catch ToolExited and exit again. */
    static Integer exitStatus;
    static final Map<String, Admin> adminsByBootstrap = new HashMap<>();
    static String bootstrap;

    public static void main(String[] arguments) {
        PrintStream stderr = System.err;
        int status = 0;
        try {
            setUp();
            runSteps();
        } catch (Throwable error) {
            error.printStackTrace(stderr);
            status = 1;
        }
        // Threads that a tool left running must not keep this process alive.
        Runtime.getRuntime().halt(status);
    }

    static void setUp() {
        // Output is compared with recordings from other machines.
        Locale.setDefault(Locale.US);
        TimeZone.setDefault(TimeZone.getTimeZone("UTC"));
        // The first logger binds the log to the standard error of that moment.
        System.setErr(new PrintStream(LOG, true, StandardCharsets.UTF_8));
        LoggerFactory.getLogger(StockTools.class);
        Exit.setExitProcedure((code, message) -> endTool(code));
        Exit.setHaltProcedure((code, message) -> endTool(code));
        Exit.setShutdownHookAdder((name, hook) -> shutdownHooks.add(hook));
    }

    static void runSteps() throws Exception {
        BufferedReader steps = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        OutputStream results = new FileOutputStream(FileDescriptor.out);
        for (String line = steps.readLine(); line != null; line = steps.readLine()) {
            String[] step = Stream.of(line.split("\u001f", -1)).map(StockTools::unescape).toArray(String[]::new);
            bootstrap = step[1];
            Stream<String> fields = runStep(step[0], step[2], Arrays.copyOfRange(step, 3, step.length));
            String result = fields.map(StockTools::escape).collect(Collectors.joining("\u001f", "\u001c", "\n"));
            results.write(result.getBytes(StandardCharsets.UTF_8));
        }
    }

    static String escape(String text) {
        return NEEDS_ESCAPE.matcher(text)
            .replaceAll(found -> "\\\\x" + HexFormat.of().toHexDigits((byte) found.group().charAt(0)));
    }

    static String unescape(String text) {
        return ESCAPED.matcher(text)
            .replaceAll(found -> Matcher.quoteReplacement(Character.toString(HexFormat.fromHexDigits(found.group(1)))));
    }

    static Admin admin() {
        return adminsByBootstrap.computeIfAbsent(bootstrap, it -> Admin.create(Map.of("bootstrap.servers", it)));
    }

    static void endTool(int code) {
        if (exitStatus == null) {
            exitStatus = code;
            System.setOut(new PrintStream(OutputStream.nullOutputStream()));
            System.setErr(new PrintStream(OutputStream.nullOutputStream()));
        }
        throw new ToolExited();
    }

    static Stream<String> runStep(String tool, String input, String[] arguments) throws Exception {
        for (int at = 0; at < arguments.length; at++) arguments[at] = fillPlaceholders(arguments[at]);
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        ByteArrayOutputStream err = new ByteArrayOutputStream();
        System.setIn(new ByteArrayInputStream(input.getBytes(StandardCharsets.UTF_8)));
        System.setOut(new PrintStream(out, true, StandardCharsets.UTF_8));
        System.setErr(new PrintStream(err, true, StandardCharsets.UTF_8));
        // Scala's println keeps its own reference to the streams.
        scala.Console$.MODULE$.setOutDirect(System.out);
        scala.Console$.MODULE$.setErrDirect(System.err);
        LOG.reset();
        exitStatus = null;
        try {
            if (tool.equals("@settle")) {
                awaitMetadata();
            } else if (tool.startsWith("@")) {
                awaitTopic(tool, arguments);
            } else {
                Class<?> main = Class.forName(tool);
                resetMessageCount(main);
                main.getMethod("main", String[].class).invoke(null, (Object) arguments);
            }
        } catch (InvocationTargetException thrown) {
            if (exitStatus == null) {
                thrown.getCause().printStackTrace();
                exitStatus = 1;
            }
        }
        shutdownHooks.forEach(Runnable::run);
        shutdownHooks.clear();
        System.out.flush();
        return Stream.of(String.valueOf(exitStatus == null ? 0 : exitStatus), out.toString(StandardCharsets.UTF_8),
            err.toString(StandardCharsets.UTF_8), LOG.toString(StandardCharsets.UTF_8));
    }

    /** Resets the static field in which the console consumer counts its messages. */
    static void resetMessageCount(Class<?> main) throws Exception {
        for (Field field : main.getDeclaredFields()) {
            if (field.getName().equals("messageCount")) {
                field.setAccessible(true);
                field.setInt(null, 0);
            }
        }
    }

    static String fillPlaceholders(String argument) throws Exception {
        Matcher id = Pattern.compile("\\{id:(.*)\\}").matcher(argument);
        return id.replaceAll(found -> describeTopic(found.group(1)).topicId().toString());
    }

    static TopicDescription describeTopic(String topic) {
        try {
            return admin().describeTopics(List.of(topic)).allTopicNames().get().get(topic);
        } catch (Exception error) {
            return null;
        }
    }

    /** Waits until the broker has applied the metadata committed so far, by the offset in its finalized features. */
    static void awaitMetadata() throws Exception {
        long committed = admin().describeMetadataQuorum().quorumInfo().get().highWatermark();
        await("the broker applies offset " + (committed - 1), () -> {
            long applied = admin().describeFeatures().featureMetadata().get().finalizedFeaturesEpoch().orElse(-1L);
            return applied + 1 >= committed;
        });
    }

    static void awaitTopic(String condition, String[] arguments) throws Exception {
        await(condition + " " + String.join(" ", arguments), () -> {
            TopicDescription topic = describeTopic(arguments[0]);
            return condition.equals("@gone")
                ? topic == null
                : topic != null && topic.partitions().size() == Integer.parseInt(arguments[1])
                    && topic.partitions().stream().allMatch(partition -> partition.leader() != null);
        });
    }

    static void await(String description, Callable<Boolean> condition) throws Exception {
        for (int tries = 0; !condition.call(); tries++) {
            if (tries == 6000) throw new IllegalStateException("not within a minute: " + description);
            Thread.sleep(10);
        }
    }
}
