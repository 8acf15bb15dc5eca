//! `metadata-quorum`, `cluster` and `features`, and tools that connect to controllers.

use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::{Cluster, Discovery, QUICK_FAILOVER, Roles};
use protocol_tests::stock::mask_after;
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

use super::session::{compare, write};

const SOURCE: &str = include_str!("quorum.rs");
const QUORUM: &str = "kafka-metadata-quorum --bootstrap-server {bootstrap}";
const FEATURES: &str = "kafka-features --bootstrap-server {bootstrap}";

#[test]
fn wrong_arguments_get_the_messages_of_kafkas_tools() {
    skip_unless_barnabas!();
    compare("built_in_cluster_arguments", SOURCE, |session| {
        let node = Broker::prepare(&[]);
        // The parser of ids has its own words, and both tools know releases after 4.1.
        session.mask = |text| match text.split_once("parse --controller-directory-id: ") {
            Some((before, _)) => format!("{before}\n"),
            None => text
                .replace(", 4.2-IV0, 4.2-IV1, 4.3-IV0, 4.4-IV0, 4.4-IV1, 4.4-IV2", "")
                .replace("4.4-IV2", "4.1-IV1")
                .replace("4.2-IV1", "4.1-IV1"),
        };
        for line in PARSER_ERRORS {
            session.run_alone(line);
        }
        let mut run = |tool, lines: &[&str]| session.run(&[&node], tool, lines);
        run("kafka-cluster", CLUSTER_ARGUMENTS);
        run("kafka-metadata-quorum", &["", "-h", "describe --status"]);
        run(QUORUM, QUORUM_ARGUMENTS);
        run(FEATURES, FEATURE_ARGUMENTS);
        for (name, directory_id) in [("good", "directory.id=directory000000000007A"), ("old", "")] {
            std::fs::create_dir(node.directory().join(name)).unwrap();
            let stored = format!("version=1\ncluster.id=c\nnode.id=7\n{directory_id}\n");
            write(&node, &format!("{name}/meta.properties"), &stored);
        }
        for (name, options) in CONTROLLER_OPTIONS {
            write(&node, name, &options.replace(' ', "\n"));
            let add = format!("--command-config {{directory}}/{name} add-controller --dry-run");
            run(QUORUM, &[&add]);
        }
    });
}

/// The parser of these two tools ends the process at a mistake.
const PARSER_ERRORS: [&str; 4] = [
    "kafka-cluster cluster-id",
    "kafka-cluster unregister -b 127.0.0.1:1",
    "kafka-features --bootstrap-server 127.0.0.1:1 d",
    "kafka-features version-mapping",
];

const CLUSTER_ARGUMENTS: &[&str] = &[
    "cluster-id -b {bootstrap} -c /nonexistent",
    "cluster-id -b no-port",
    "list-endpoints -C {controller} --include-fenced-brokers",
];

const QUORUM_ARGUMENTS: &[&str] = &[
    "",
    "bogus",
    "describe",
    "describe --help",
    "describe --status extra words",
    "--bootstrap x describe",
    "describe --status --replication",
    "describe --status --human-readable",
    "describe --status=yes",
    "describe --status --command-config x",
    "--bootstrap-controller {controller} describe --status",
    "--command-config /nonexistent describe --status",
    "add-controller",
    "remove-controller -i 1",
    "remove-controller -i",
    "remove-controller -i --dry-run",
    "remove-controller -i one",
    "remove-controller -i 4294967296",
    "remove-controller -i -1 -d directory000000000001A",
    "remove-controller -i 1 -d short",
    "remove-controller -i 1 -d directory000000000001A --dry-run",
    "remove-controller -i1 -d=directory000000000001A== --dry-run",
];

const FEATURE_ARGUMENTS: &[&str] = &[
    "--command-config /nonexistent describe",
    "upgrade",
    "disable",
    "upgrade --feature group.version",
    "upgrade --feature group.version=x",
    "upgrade --feature group.version=0",
    "downgrade --feature group.version=-1",
    "upgrade --feature =1",
    "upgrade --feature a=1 --feature a=2",
    "disable --feature a --feature a",
    "upgrade --release-version 4.1 --feature a=1",
    "upgrade --release-version 3.2",
    "upgrade --metadata bogus",
    "upgrade --metadata 4.1 --feature metadata.version=27",
    "version-mapping",
    "version-mapping --release-version 3.9",
    "version-mapping --release-version 2.8",
    "feature-dependencies --feature metadata.version=21 --feature ' group.version = 1'",
    "feature-dependencies --feature eligible.leader.replicas.version=1 --feature bogus=1",
    "feature-dependencies --feature metadata.version=99",
    "feature-dependencies --feature group.version=9",
];

/// Files for `add-controller`, with a space between their lines.
const CONTROLLER_OPTIONS: &[(&str, &str)] = &[
    ("no-id", "process.roles=controller"),
    ("wrong-id", "node.id=x"),
    ("negative-id", "node.id=-1"),
    ("broker", "node.id=7 process.roles=broker"),
    ("no-directory", "node.id=7 process.roles=controller"),
    (
        "unformatted",
        "node.id=7 process.roles=controller log.dirs={directory}",
    ),
    (
        "no-directory-id",
        "node.id=7 process.roles=controller log.dirs={directory}/old",
    ),
    (
        "no-names",
        "node.id=7 process.roles=controller log.dirs={directory}/good,/b",
    ),
    (
        "no-listener",
        "node.id=7 process.roles=controller log.dirs={directory}/good controller.listener.names=c",
    ),
    (
        "complete",
        "node.id=7 process.roles=broker,controller log.dirs=/a metadata.log.dir={directory}/good \
         controller.listener.names=b,A,C listeners=A://:1,B://b:2,C://c:3,D://d:4 \
         advertised.listeners=C://[::1]:5",
    ),
];

#[test]
fn a_cluster_is_described_and_changed_as_with_kafkas_tools() {
    skip_unless_barnabas!();
    compare("built_in_cluster_tools", SOURCE, |session| {
        let nodes = [Roles::Both, Roles::Broker].map(|roles| (BrokerKind::Barnabas, roles));
        let mut cluster = Cluster::prepare(&nodes, &[]);
        cluster.set_discovery(Discovery::InitialControllers);
        cluster.node_mut(2).set_option("broker.rack", "east");
        cluster.start_all();
        // The tool of Kafka 4.1 has no name for the newest supported level.
        session.mask = |text| mask_progress(text).replace("UNKNOWN 33", "4.4-IV2");
        let mut run = |cluster: &Cluster, tool: &str, lines: &[&str]| {
            session.run(&[cluster.node(1), cluster.node(2)], tool, lines);
        };
        let [server, controller] = ["server {bootstrap}", "controller {controller}"];
        for address in [server, controller] {
            let tool = |name: &str| format!("kafka-{name} --bootstrap-{address}");
            let views = [
                "--status",
                "--replication",
                "--replication --human-readable",
            ];
            run(&cluster, &tool("cluster cluster-id"), &[""]);
            run(&cluster, &tool("cluster list-endpoints"), &[""]);
            run(&cluster, &tool("cluster unregister"), &["--id 9"]);
            run(&cluster, &(tool("metadata-quorum") + " describe"), &views);
            run(&cluster, &tool("features"), &["describe"]);
        }
        let wrong_listeners = ["-b {controller}", "-C {bootstrap}"];
        run(&cluster, "kafka-cluster cluster-id", &wrong_listeners);

        // From here on, each tool asks the node that has the latest change.
        cluster.stop(2);
        cluster.wait_until("the second broker is fenced", || {
            let arguments = ["list-endpoints", "-b", &cluster.node(1).bootstrap()];
            !run_built_in_tool("cluster", &arguments, b"")
                .stdout
                .contains("east")
        });
        let lines = [
            "list-endpoints -b {bootstrap} --include-fenced-brokers",
            "unregister -b {bootstrap} -i 2",
            "list-endpoints -b {bootstrap} --include-fenced-brokers",
        ];
        run(&cluster, "kafka-cluster", &lines);
        run(&cluster, FEATURES, FEATURE_CHANGES);
        let features = "kafka-features --bootstrap-controller {controller}";
        run(&cluster, features, &["upgrade --feature group.version=1"]);
        let configs = "kafka-configs --bootstrap-controller {controller}";
        run(&cluster, configs, CONTROLLER_CONFIGS);
    });
}

const FEATURE_CHANGES: &[&str] = &[
    "upgrade --feature share.version=1 --dry-run",
    "upgrade --feature share.version=9 --feature group.version=1",
    "upgrade --feature bogus=1 --dry-run",
    "upgrade --release-version 4.1",
    "upgrade --metadata 4.1-IV1",
    "downgrade --release-version 3.9 --dry-run",
    "downgrade --feature metadata.version=21 --unsafe",
    "downgrade --feature transaction.version=1",
    "disable --feature group.version --dry-run",
    "describe",
    "disable --feature group.version",
    "disable --feature metadata.version",
    "describe",
];

const CONTROLLER_CONFIGS: &[&str] = &[
    "--describe --broker 1 --bootstrap-server {bootstrap}",
    "--alter --broker-defaults --add-config log.retention.ms=1000000",
    "--describe --broker-defaults",
    "--alter --broker-logger 1 --add-config kafka.server.KafkaApis=WARN",
    "--describe --entity-type topics",
];

/// Hides offsets, times and random ids, and keeps the widths of the columns.
fn mask_progress(text: &str) -> String {
    let text = mask_after(text, "HighWatermark:          ");
    let text = mask_after(&text, "2, \"directoryId\": \"");
    let mask_cell = |(column, cell): (usize, &str)| match column {
        1..=5 if cell.contains(" ms ago") => format!("{:1$}", "an age", cell.len()),
        1..=5 => format!("{:1$}", "*", cell.len()),
        _ => cell.to_owned(),
    };
    let lines = text.lines().map(|line| {
        if line.starts_with(['1', '2']) && line.contains('\t') {
            let cells: Vec<String> = line.split('\t').enumerate().map(mask_cell).collect();
            cells.join("\t") + "\n"
        } else if line.starts_with('1') && line.contains(" controller") {
            format!("{}*****{}\n", &line[..21], &line[26..])
        } else {
            format!("{line}\n")
        }
    });
    lines.collect()
}

#[test]
fn tools_find_the_controller_that_has_taken_over() {
    skip_unless_barnabas!();
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let acls = [
        ("authorizer.class.name", authorizer),
        ("super.users", "User:ANONYMOUS"),
    ];
    let mut cluster = Cluster::start_combined(3, &[QUICK_FAILOVER, &acls].concat());
    let brokers = cluster.bootstrap();
    let controllers = cluster.controller_bootstrap();
    let run = |line: &str| {
        let line = line.replace("SERVERS", &format!("--bootstrap-server {brokers}"));
        let line = line.replace("VOTERS", &format!("--bootstrap-controller {controllers}"));
        let words: Vec<&str> = line.split(' ').collect();
        let output = run_built_in_tool(words[0], &words[1..], b"");
        output.expect_success().stdout
    };
    cluster.wait_until("all controllers are registered", || {
        run("cluster list-endpoints VOTERS").lines().count() == 4
    });
    for (address, user) in [("VOTERS", "User:a"), ("SERVERS", "User:b")] {
        let lost = cluster.active_controller();
        cluster.kill(lost);
        let status = run(&format!("metadata-quorum {address} describe --status"));
        let leader = status.lines().find_map(|it| it.strip_prefix("LeaderId:"));
        assert_ne!(leader.unwrap().trim(), lost.to_string());
        run(&format!(
            "features {address} upgrade --feature group.version=1"
        ));
        run(&format!("reassign-partitions {address} --list"));
        run(&format!(
            "acls VOTERS --add --allow-principal {user} --topic t"
        ));
        assert!(run("acls VOTERS --list").contains(user));
        cluster.restart(lost);
    }
}
