// Loads the classes that the tests need most: it formats a directory, starts a broker on loopback and runs clients and
// tools against it. scripts/install-test-tools stores these classes in a class-data archive.
//
//   LoadClasses DIRECTORY

import java.io.ByteArrayInputStream;
import java.lang.reflect.InvocationTargetException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLContext;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Exit;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;

public class LoadClasses {
    static final String TOOLS = "org.apache.kafka.tools.";

    public static void main(String[] arguments) {
        int status = 0;
        try {
            load(Path.of(arguments[0]));
        } catch (Throwable failure) {
            failure.printStackTrace();
            status = 1;
        }
        // The threads of the broker would keep the process alive.
        Runtime.getRuntime().halt(status);
    }

    static void load(Path directory) throws Exception {
        Exit.setExitProcedure((status, message) -> {
            throw new IllegalStateException("the tool has ended");
        });
        String broker = freeAddress();
        String controller = freeAddress();
        Path config = Files.write(directory.resolve("server.properties"), List.of(
            "process.roles=broker,controller",
            "node.id=1",
            "log.dirs=" + directory.resolve("data"),
            "listeners=PLAINTEXT://" + broker + ",CONTROLLER://" + controller,
            "controller.listener.names=CONTROLLER",
            "controller.quorum.voters=1@" + controller,
            "group.initial.rebalance.delay.ms=0",
            "offsets.topic.num.partitions=1",
            "offsets.topic.replication.factor=1",
            "transaction.state.log.num.partitions=1",
            "transaction.state.log.replication.factor=1",
            "transaction.state.log.min.isr=1"));
        run("kafka.tools.StorageTool", "format -t JcR5cyqYRb6uV7VINHmQ1g -c " + config);
        KafkaRaftServer node = new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(config.toString())), Time.SYSTEM);
        node.startup();

        String server = "--bootstrap-server " + broker;
        run(TOOLS + "TopicCommand", server + " --create --topic t");
        run(TOOLS + "TopicCommand", server + " --describe");
        run("kafka.admin.ConfigCommand", server + " --topic t --alter --add-config retention.ms=100000");
        System.setIn(new ByteArrayInputStream("record\n".getBytes()));
        run(TOOLS + "ConsoleProducer", server + " --topic t --sync");
        Map<String, Object> options = Map.of("bootstrap.servers", broker, "transactional.id", "t");
        try (var producer = new KafkaProducer<>(options, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("t", "record"));
            producer.commitTransaction();
        }
        for (String protocol : List.of("classic", "consumer")) {
            run(TOOLS + "consumer.ConsoleConsumer", server + " --topic t --from-beginning --max-messages 1"
                + " --timeout-ms 60000 --group " + protocol + " --consumer-property group.protocol=" + protocol);
        }
        run(TOOLS + "consumer.group.ConsumerGroupCommand", server + " --describe --all-groups");
        run(TOOLS + "GetOffsetShell", server);
        run(TOOLS + "LogDirsCommand", server + " --describe");
        run(TOOLS + "MetadataQuorumCommand", server + " describe --status");
        run(TOOLS + "TransactionsCommand", server + " list");
        run(TOOLS + "reassign.ReassignPartitionsCommand", server + " --list");
        run("kafka.tools.DumpLogSegments", "--print-data-log --files "
            + directory.resolve("data/t-0/00000000000000000000.log"));
        SSLContext.getDefault().createSSLEngine();
        node.shutdown();
    }

    static void run(String tool, String arguments) throws Exception {
        try {
            Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) arguments.split(" "));
        } catch (InvocationTargetException ended) {
            // Most tools end with a call of Exit. One that has failed has only loaded fewer classes.
        }
    }

    static String freeAddress() throws Exception {
        try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            return "127.0.0.1:" + socket.getLocalPort();
        }
    }
}
