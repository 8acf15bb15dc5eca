// Uses the builder with neither JUnit nor Spring on the class path. It needs `java -ea` and the variable KAFKA_PASSWORD.

import barnabas.junit.Barnabas;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.Node;

final class PlainProgram {
    private PlainProgram() {}

    public static void main(String[] arguments) throws Exception {
        Path resources = Files.writeString(Path.of("resources.yaml"), "users: {billing: {password_env: KAFKA_PASSWORD}}");
        Barnabas cluster = Barnabas.builder()
            .nodes(2)
            .firstNodeId(0)
            .topics("orders", "prices")
            .keepTopics("prices")
            .resources(resources)
            .option("auto.create.topic.enable", false)
            .start();
        checkSettings(cluster);
        checkTurnsOfAWorker(cluster.controlUrl());
        assert cluster.report().startsWith("Report of Barnabas") : cluster.report();
        cluster.close();
        cluster.close();
        assert cluster.report().startsWith("Barnabas has no report") : cluster.report();
        checkUnreferencedCluster();
        System.out.println("all checks passed");
    }

    private static void checkSettings(Barnabas cluster) throws Exception {
        try (Admin admin = Admin.create(Records.options(cluster))) {
            var ids = admin.describeCluster().nodes().get().stream().map(Node::id).sorted().toList();
            assert ids.equals(List.of(0, 1)) : ids;
            var users = admin.describeUserScramCredentials().users().get();
            assert users.equals(List.of("billing")) : users;
        }
    }

    private static void checkTurnsOfAWorker(String controlUrl) throws Exception {
        try (Barnabas worker = Barnabas.connect(controlUrl + "/")) {
            assert worker.log().isEmpty();
            assert worker.schemaRegistryUrl().startsWith("http://");
            worker.runTest(() -> {
                Records.write(worker, "orders", "tea");
                Records.write(worker, "prices", "3");
            });
            worker.runTest(() -> {
                assert Records.read(worker, "orders").isEmpty();
                assert Records.read(worker, "prices").equals(List.of("3"));
            });
        }
    }

    private static void checkUnreferencedCluster() throws InterruptedException {
        String controlUrl = Barnabas.builder().start().controlUrl();
        for (int round = 0; round < 3; round++) {
            System.gc();
            Thread.sleep(100);
        }
        Barnabas.connect(controlUrl).resetRecords();
    }
}
