//! Topics, users, ACLs and quotas from a file or from KAFKA_CREATE_TOPICS, at the start of nodes,
//! while they run, and with `barnabas apply`.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, MetadataRequest};
use protocol_tests::acls::{self, AUTHORIZER, prepare_cluster};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::dev::DevCluster;
use protocol_tests::health::HttpServer;
use protocol_tests::log_dirs::{files_below, utf8, with_suffix};
use protocol_tests::process::{Output, RunningProgram, run};
use protocol_tests::stock::ToolOutput;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{Connection, metadata, str_bytes};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas, topics};

const SHOP: &str = "
topics:
  orders: {partitions: 3, config: {retention.ms: 1000000}}
  audit:
users:
  billing:
    password_env: BILLING_PASSWORD
    acls:
      - {topic: orders, operations: [Read, Write]}
  admin:
    password: 007
quotas:
  - {user: billing, producer_byte_rate: 1048576}
";

/// Writes a file into the directory of a node, and returns its path.
fn write(node: &Broker, name: &str, text: &str) -> String {
    let path = node.directory().join(name);
    fs::write(&path, text).unwrap();
    utf8(&path).to_owned()
}

fn declare(node: &mut Broker, text: &str) {
    let path = write(node, "resources.yaml", text);
    node.set_option("declared.resources.file", &path);
}

/// A node with ACLs whose only listener needs SCRAM, so that its first users must be declared.
fn prepare_secured_node() -> Broker {
    let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
    let mut node = Broker::prepare(&[
        AUTHORIZER,
        ("super.users", "User:admin"),
        ("listener.security.protocol.map", "CLIENT:SASL_PLAINTEXT"),
        ("inter.broker.listener.name", "CLIENT"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512"),
        ("listener.name.client.scram-sha-256.sasl.jaas.config", scram),
        ("listener.name.client.scram-sha-512.sasl.jaas.config", scram),
    ]);
    node.set_option("listeners", &format!("CLIENT://{}", node.bootstrap()));
    node.set_env("BILLING_PASSWORD", "first-secret");
    node
}

/// Writes a record with librdkafka. `login` is the mechanism, the user and the password.
fn produce(node: &Broker, login: [&str; 3], topic: &str) -> Output {
    let mut kcat = Command::new("kcat");
    kcat.args(["-b", &node.bootstrap(), "-P", "-t", topic]);
    kcat.args(["-X", "security.protocol=SASL_PLAINTEXT"]);
    for (name, value) in ["mechanism", "username", "password"].iter().zip(login) {
        kcat.args(["-X", &format!("sasl.{name}={value}")]);
    }
    run("kcat", &mut kcat, b"record\n", LIMIT)
}

/// Runs a built-in tool; on a secured node as the user `admin`.
fn tool(node: &Broker, is_secured: bool, words: &[&str]) -> ToolOutput {
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n\
        sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
        username=\"admin\" password=\"007\";\n";
    let properties = write(
        node,
        "client.properties",
        if is_secured { login } else { "" },
    );
    let bootstrap = node.bootstrap();
    let access = [
        "--bootstrap-server",
        &bootstrap,
        "--command-config",
        &properties,
    ];
    run_built_in_tool(words[0], &[&words[1..], &access].concat(), b"")
}

fn describe(node: &Broker, is_secured: bool, topic: &str) -> String {
    let words = ["topics", "--describe", "--topic", topic];
    tool(node, is_secured, &words).expect_success().stdout
}

/// The number of records about declared resources in the metadata log of a node.
fn resource_records(node: &Broker) -> usize {
    let files = files_below(&node.log_dir().join("__cluster_metadata-0"));
    let logs = with_suffix(files, ".log");
    let arguments = ["--cluster-metadata-decoder", "--files", utf8(&logs[0])];
    let dump = run_built_in_tool("dump-log", &arguments, b"").expect_success();
    let kinds = [
        "TOPIC",
        "PARTITION",
        "CONFIG",
        "USER_SCRAM_CREDENTIAL",
        "CLIENT_QUOTA",
    ];
    let kinds = kinds.iter().chain(&["ACCESS_CONTROL_ENTRY"]);
    kinds
        .map(|kind| dump.stdout.matches(&format!("\"{kind}_RECORD\"")).count())
        .sum()
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "'{part}' is not in:\n{text}");
    }
}

#[test]
fn a_secured_node_starts_with_its_resources_and_later_adjusts_them() {
    skip_unless_barnabas!();
    let mut node = prepare_secured_node();
    declare(&mut node, SHOP);
    node.restart();
    let log = node.output();
    let (before_ready, _) = log.split_once("listening on").unwrap();
    assert_contains(
        before_ready,
        &["created a topic", "Node:declared-resources"],
    );
    assert_contains(before_ready, &["resources.yaml on node 1"]);
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        produce(&node, [mechanism, "billing", "first-secret"], "orders").expect_success();
    }
    let denied = produce(&node, ["SCRAM-SHA-256", "billing", "first-secret"], "audit");
    assert_contains(&denied.stderr, &["Topic authorization failed"]);
    let described = describe(&node, true, "orders");
    assert_contains(&described, &["PartitionCount: 3", "retention.ms=1000000"]);
    let quotas = tool(&node, true, &["configs", "--describe", "--user", "billing"]);
    assert_contains(&quotas.stdout, &["producer_byte_rate=1048576"]);

    node.stop();
    let records = resource_records(&node);
    assert!(records >= 14, "{records}");
    node.restart();
    node.stop();
    assert_eq!(resource_records(&node), records);

    let changed = SHOP.replace(
        "3, config: {retention.ms: 1000000",
        "2, config: {segment.ms: 9000",
    );
    let changed = changed.replace("audit:", "audit: {partitions: 4}");
    declare(&mut node, &changed.replace("[Read, Write]", "[Read]"));
    node.set_env("BILLING_PASSWORD", "second-secret");
    node.restart();
    produce(
        &node,
        ["SCRAM-SHA-512", "billing", "second-secret"],
        "orders",
    )
    .expect_success();
    let described = describe(&node, true, "orders");
    assert_contains(
        &described,
        &[
            "PartitionCount: 3",
            "retention.ms=1000000",
            "segment.ms=9000",
        ],
    );
    assert_contains(&describe(&node, true, "audit"), &["PartitionCount: 4"]);
    node.stop();
    let log = node.output();
    let kept = [
        "3 partitions instead of 2",
        "also has retention.ms",
        "WRITE on TOPIC orders",
    ];
    assert_contains(&log, &kept);
    assert!(!log.contains("-secret"), "{log}");
}

#[test]
fn a_running_broker_revokes_only_what_its_file_has_created() {
    skip_unless_barnabas!();
    const ADMIN: &str = "users:\n  admin: {password: 007}\n";
    let mut node = prepare_secured_node();
    node.set_option("declared.resources.revoke.enable", "true");
    declare(&mut node, ADMIN);
    node.restart();
    let run_tool = |line: &str| {
        let words = Vec::from_iter(line.split(' '));
        tool(&node, true, &words).expect_success().stdout
    };
    run_tool("configs --alter --user ann --add-config SCRAM-SHA-512=[password=of-ann]");
    run_tool("configs --alter --user billing --add-config consumer_byte_rate=5000000");
    for user in ["ann", "billing"] {
        run_tool(&format!(
            "acls --add --allow-principal User:{user} --operation Read --topic orders"
        ));
    }

    // The file repeats one of these ACLs, which thereby does not become its own.
    write(&node, "resources.yaml", SHOP);
    let billing = ["SCRAM-SHA-512", "billing", "first-secret"];
    node.wait_until("the file is applied", || {
        run_tool("acls --list").contains("operation=WRITE")
    });
    produce(&node, billing, "orders").expect_success();
    let options = format!(
        "-b {} -C -t orders -u -E -Xsecurity.protocol=SASL_PLAINTEXT \
         -Xsasl.mechanism=SCRAM-SHA-512 -Xsasl.username=billing -Xsasl.password=first-secret",
        node.bootstrap()
    );
    let reader = RunningProgram::start("kcat", Command::new("kcat").args(options.split(' ')));
    reader.wait_for_line(0, |line| line == "record", LIMIT);

    write(&node, "resources.yaml", ADMIN);
    node.wait_for_log("closed the connections of a revoked user");
    node.wait_for_log("Failed authentication");
    node.wait_for_log("delete ACL ALLOW User:billing READ on TOPIC orders by hand");
    let acls = run_tool("acls --list");
    assert_contains(&acls, &["User:ann", "User:billing, host=*, operation=READ"]);
    assert!(!acls.contains("WRITE"), "{acls}");
    let users = run_tool("configs --describe --entity-type users");
    assert_contains(&users, &["'ann'", "'admin'", "consumer_byte_rate"]);
    assert!(!users.contains("producer_byte_rate"), "{users}");
    assert_eq!(users.matches("'billing'").count(), 1, "{users}");
    assert_eq!(run_tool("topics --list"), "audit\norders\n");
}

#[test]
fn turning_revocation_on_adopts_what_is_declared() {
    skip_unless_barnabas!();
    let mut node = prepare_secured_node();
    declare(&mut node, SHOP);
    node.restart();
    node.stop();
    node.set_option("declared.resources.revoke.enable", "true");
    node.restart();
    node.stop();
    declare(&mut node, "users: {admin: {password: 007}}");
    node.restart();
    let output = tool(
        &node,
        true,
        &["configs", "--describe", "--entity-type", "users"],
    );
    let users = output.expect_success().stdout;
    assert!(!users.contains("billing"), "{users}");
    let acls = tool(&node, true, &["acls", "--list"]).expect_success();
    assert!(!acls.stdout.contains("billing"), "{}", acls.stdout);
}

#[test]
fn a_refused_change_is_tried_again_without_the_rest_of_the_file() {
    skip_unless_barnabas!();
    let mut node = Broker::start();
    let server = HttpServer::enable(&mut node);
    let mut client = Connection::open(&node);
    topics::create_topic(&mut client, "a.b", &[]);
    node.stop();
    declare(
        &mut node,
        "topics: {a_b: , kept: {config: {retention.ms: 1000}}}",
    );
    node.restart();
    server.wait_for("/metrics", "\nbarnabas_declared_resources_unapplied 1");
    let mut client = Connection::open(&node);
    topics::set_option(&mut client, "kept", "retention.ms", "999000");
    topics::delete_topic(&mut client, "a.b");
    server.wait_for("/metrics", "\nbarnabas_declared_resources_unapplied 0");
    assert_contains(&describe(&node, false, "a_b"), &["PartitionCount: 1"]);
    assert_contains(&describe(&node, false, "kept"), &["retention.ms=999000"]);
}

#[test]
fn no_client_can_claim_a_resource_for_the_file() {
    skip_unless_barnabas!();
    let node = Broker::start();
    let claim = AlterableConfig::default()
        .with_name(str_bytes("barnabas.declared password 2 admin"))
        .with_value(Some(str_bytes("")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(str_bytes("__cluster_metadata"))
        .with_configs(vec![claim]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = Connection::open(&node).call(1, &request);
    assert_ne!(response.responses[0].error_code, 0);
}

#[test]
fn a_wrong_file_changes_nothing_and_stops_no_node_that_has_run() {
    skip_unless_barnabas!();
    let mut node = Broker::prepare(&[]);
    let server = HttpServer::enable(&mut node);
    declare(&mut node, "topics: {first: }");
    node.restart();
    let wrong = "topics: {second: , third: {config: {retention.ms: 7d}}}";
    write(&node, "resources.yaml", wrong);
    node.wait_for_log("Invalid value 7d");
    server.wait_for("/metrics", "\nbarnabas_declared_resources_unapplied 1");
    node.stop();
    node.restart();
    node.wait_for_log("the broker starts without the file");
    let topics = || tool(&node, false, &["topics", "--list"]).stdout;
    assert_eq!(topics(), "first\n");

    write(&node, "resources.yaml", &wrong.replace("7d", "604800000"));
    server.wait_for("/metrics", "\nbarnabas_declared_resources_unapplied 0");
    assert_eq!(topics(), "first\nsecond\nthird\n");
}

#[test]
fn mistakes_end_the_start_before_anything_is_written() {
    skip_unless_barnabas!();
    let mut node = Broker::prepare(&[]);
    declare(
        &mut node,
        &SHOP
            .replace("retention.ms", "retention")
            .replace("audit:", "a/b:"),
    );
    node.launch();
    let (status, log) = node.wait_for_exit();
    assert_eq!(status.code(), Some(1));
    let file = node.directory().join("resources.yaml");
    let causes = [
        (3, "Unknown topic config name"),
        (4, "Topic name is invalid"),
        (7, "the variable of password_env is not set"),
        (9, "ACLs would have no effect"),
    ];
    for (line, cause) in causes {
        assert_contains(
            &log,
            &[&format!("line {line} of {}: {cause}", file.display())],
        );
    }
    assert!(!node.log_dir().exists());
}

#[test]
fn a_change_that_the_cluster_refuses_is_named_with_its_line() {
    skip_unless_barnabas!();
    let mut node = Broker::start();
    Connection::open(&node).create_topic("a.b", 1);
    let file = write(&node, "new.yaml", "topics:\n  fine:\n  a_b:\n");
    let cause = [
        "line 3 of",
        "cannot create topic a_b",
        "collides with existing topic: a.b",
    ];
    for words in [&["apply", &file, "--dry-run"][..], &["apply", &file]] {
        let output = tool(&node, false, words);
        assert_eq!(output.status, "1");
        assert_contains(&output.stderr, &cause);
    }
    assert_eq!(tool(&node, false, &["topics", "--list"]).stdout, "a.b\n");

    // What clients have done to topics keeps no broker from starting.
    let mut client = Connection::open(&node);
    topics::create_topic(&mut client, "c", &[("max.compaction.lag.ms", "5")]);
    node.stop();
    let conflict = "  c: {config: {min.compaction.lag.ms: 9}}\n";
    declare(&mut node, &format!("topics:\n  fine:\n  a_b:\n{conflict}"));
    node.restart();
    assert_contains(&node.output(), &cause);
    assert_contains(&node.output(), &["line 4 of", "cannot change topic c"]);
    let listed = tool(&node, false, &["topics", "--list"]);
    assert_eq!(listed.stdout, "a.b\nc\nfine\n");
}

#[test]
fn a_refused_acl_ends_the_start_before_the_broker_is_unfenced() {
    skip_unless_barnabas!();
    let roles = [Roles::Controller, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&roles, &[]);
    let broker = cluster.node_mut(2);
    broker.set_option(AUTHORIZER.0, AUTHORIZER.1);
    let file = "users:\n  ann: {acls: [{topic: a, operations: Read, deny: true}]}";
    declare(broker, file);
    cluster.launch(&[1, 2]);
    let (status, log) = cluster.node_mut(2).wait_for_exit();
    assert_eq!(status.code(), Some(1));
    assert_contains(
        &log,
        &["line 2 of", "cannot create ACL", "SECURITY_DISABLED"],
    );
    assert!(!log.contains("has been unfenced"), "{log}");
}

#[test]
fn apply_shows_the_difference_and_then_closes_it() {
    skip_unless_barnabas!();
    let mut node = prepare_secured_node();
    declare(&mut node, SHOP);
    node.restart();
    let file = "
topics:
  orders: {partitions: 4, replicas: 2, config: {retention.ms: 5000000}}
  refunds: {config: {cleanup.policy: compact}}
users:
  billing:
    password: third-secret
    mechanisms: [SCRAM-SHA-512]
    acls:
      - {topic: orders, operations: [Read, Write]}
      - {topic: audit, operations: [Write]}
quotas:
  - {user: billing, producer_byte_rate: 2000000}
  - {ip: <default>, connection_creation_rate: 1000}
";
    let file = write(&node, "new.yaml", file);
    let apply = |words: &[&str]| tool(&node, true, &[&["apply", &file], words].concat());
    let rewrite = "rewrite password of billing for SCRAM-SHA-512 (it cannot be compared)";
    let kept = "\
keep: topic orders has the replication factor 1 instead of 2, which `barnabas balance` can change
keep: user billing also has a password for SCRAM-SHA-256";
    let plan = format!(
        "\
change topic orders: partitions 3 -> 4
change topic orders: retention.ms 1000000 -> 5000000
create topic refunds cleanup.policy=compact
{rewrite}
change quota of user billing: producer_byte_rate 1048576 -> 2000000
change quota of ip <default>: connection_creation_rate (not set) -> 1000
create ACL ALLOW User:billing WRITE on TOPIC audit
{kept}"
    );
    let counts = "rewritten passwords: 1, kept differences: 2.\n";
    let records = resource_records(&node);
    let shown = apply(&["--dry-run"]).expect_success().stdout;
    assert_eq!(
        shown,
        format!("{plan}\nDry run, nothing was changed. Changes: 6, {counts}")
    );
    assert_eq!(resource_records(&node), records);
    assert_eq!(
        apply(&[]).expect_success().stdout,
        format!("{plan}\nDone. Changes: 6, {counts}")
    );
    let shown = apply(&["--dry-run"]).expect_success().stdout;
    let rest = format!("{rewrite}\n{kept}\nDry run, nothing was changed. Changes: 0, {counts}");
    assert_eq!(shown, rest);
    produce(&node, ["SCRAM-SHA-512", "billing", "third-secret"], "audit").expect_success();
}

/// With Apache Kafka under test, that is the controller, and the broker that `apply` connects to.
#[test]
fn another_node_executes_the_requests_of_a_start_and_of_apply() {
    let nodes = [
        (BrokerKind::from_env(), Roles::Both),
        (BrokerKind::Barnabas, Roles::Broker),
    ];
    let users = ("super.users", "User:ANONYMOUS;Node:declared-resources");
    let mut cluster = Cluster::prepare(&nodes, &[AUTHORIZER, users]);
    let first = SHOP.replace("password_env", "password");
    declare(cluster.node_mut(2), &first);
    cluster.start_all();
    assert_eq!(cluster.partitions_at(2, "orders").unwrap().len(), 3);
    let node = cluster.node(1);
    let apply = |text: &str, words: &[&str]| {
        let file = write(node, "new.yaml", text);
        tool(node, false, &[&["apply", &file], words].concat())
            .expect_success()
            .stdout
    };
    let wait_until_applied = |text: &str| {
        cluster.wait_until("the dry run shows no change", || {
            let shown = apply(text, &["--dry-run"]);
            shown.ends_with("Changes: 0, rewritten passwords: 4, kept differences: 0.\n")
        });
    };
    wait_until_applied(&first);
    let second = first.replace("3, config: {retention.ms: 1", "5, config: {retention.ms: 2");
    let second = second
        .replace("audit:", "refunds:")
        .replace("Write", "Write, Delete");
    let second = second.replace("1048576", "2000000");
    assert_contains(&apply(&second, &[]), &["Done. Changes: 5,"]);
    wait_until_applied(&second);
}

#[test]
fn a_dry_run_fails_without_a_controller() {
    skip_unless_barnabas!();
    let roles = [Roles::Controller, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&roles, &[]);
    cluster.start_all();
    cluster.kill(1);
    let node = cluster.node(2);
    let file = write(node, "new.yaml", "topics: {orders: }");
    let limits = "request.timeout.ms=300\ndefault.api.timeout.ms=300\n";
    let limits = write(node, "limits.properties", limits);
    let bootstrap = node.bootstrap();
    let access = [
        "--bootstrap-server",
        &bootstrap,
        "--command-config",
        &limits,
    ];
    let output = run_built_in_tool(
        "apply",
        &[&[&*file, "--dry-run"][..], &access].concat(),
        b"",
    );
    assert_eq!(output.status, "1", "{}", output.stdout);
}

#[test]
fn the_variable_creates_missing_topics_and_leaves_the_others() {
    skip_unless_barnabas!();
    let mut node = Broker::prepare(&[]);
    node.set_env("KAFKA_CREATE_TOPICS", "a:2:1,wrong,b:1:1:compact");
    node.restart();
    assert_contains(&describe(&node, false, "b"), &["cleanup.policy=compact"]);
    node.stop();
    node.set_env("KAFKA_CREATE_TOPICS", "a:5:1\nc:3:1:compact,delete\n");
    node.set_env("KAFKA_CREATE_TOPICS_SEPARATOR", "\n");
    node.restart();
    assert_contains(&describe(&node, false, "a"), &["PartitionCount: 2"]);
    assert_contains(
        &describe(&node, false, "c"),
        &["PartitionCount: 3", "=compact,delete"],
    );
    let log = node.output();
    assert_contains(
        &log,
        &["the entry 'wrong' of KAFKA_CREATE_TOPICS is ignored"],
    );
    assert!(!log.contains("unknown options"), "{log}");
}

#[test]
fn a_single_broker_starts_although_the_variable_needs_three() {
    skip_unless_barnabas!();
    let roles = [(BrokerKind::Barnabas, Roles::Both)];
    let mut cluster = Cluster::prepare(&roles, &[("declared.resources.wait.ms", "600000")]);
    cluster.node_mut(1).set_env("KAFKA_CREATE_TOPICS", "a:2:3");
    cluster.start_all();
    let request = metadata("a").with_allow_auto_topic_creation(true);
    Connection::open(cluster.node(1)).call(12, &request);
    let partitions = cluster.wait_for_partitions("a", |it| !it.is_empty());
    assert_eq!((partitions.len(), partitions[0].replicas.len()), (1, 1));
}

#[test]
fn a_cluster_for_tests_has_the_resources_on_all_nodes_after_each_reset() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("resources.yaml");
    let text = "
topics: {orders: {partitions: 3, replicas: 1}, audit: {replicas: 3}}
users: {billing: {acls: [{topic: orders, operations: Read}]}}";
    fs::write(&file, text).unwrap();
    let cluster = DevCluster::start_with(3, &["--resources", utf8(&file)]);
    for _ in 0..2 {
        let mut client = cluster.connect(2);
        let orders = client.call(12, &metadata("orders")).topics.remove(0);
        let leaders = BTreeSet::from_iter(orders.partitions.iter().map(|it| it.leader_id.0));
        assert!(leaders.len() > 1, "{orders:?}");
        assert_eq!(acls::count(&mut client), Ok(1));
        topics::delete_topic(&mut client, "orders");
        cluster.post("/reset", "{}");
    }
    let mut alone = DevCluster::command(1);
    let refused = run(
        "barnabas dev",
        alone.arg("--resources").arg(&file),
        b"",
        LIMIT,
    );
    assert_contains(
        &refused.stderr,
        &["line 2 of", "3 replicas need 3 brokers, but --nodes is 1"],
    );
}

/// The controller is in another process, and the brokers' own principal is not passed to it.
#[test]
fn brokers_that_start_together_wait_for_each_other_but_not_at_a_restart() {
    skip_unless_barnabas!();
    let roles = [
        Roles::Controller,
        Roles::Broker,
        Roles::Broker,
        Roles::Broker,
    ];
    let closed = [("allow.everyone.if.no.acl.found", "false")];
    let patient = [("declared.resources.wait.ms", "600000")];
    let options = [QUICK_FAILOVER, &closed, &patient].concat();
    let mut cluster = prepare_cluster(&roles.map(|it| (BrokerKind::Barnabas, it)), &options);
    let file = "
users:
  '*': {acls: [{topic: '*', operations: All}]}
topics:
  orders: {partitions: 6, replicas: 3}
";
    for id in cluster.ids() {
        declare(cluster.node_mut(id), file);
    }
    let http = HttpServer::enable(cluster.node_mut(2));
    cluster.launch(&[1, 2, 3]);
    cluster.node(2).wait_for_log("waiting for the brokers");
    assert_contains(&http.get("/readyz"), &["not ready", "declared resources"]);
    cluster.launch(&[4]);
    for id in [2, 3, 4] {
        cluster.node(id).wait_until_ready();
        let partitions = cluster.partitions_at(id, "orders").unwrap();
        let brokers = BTreeSet::from_iter(partitions.iter().flat_map(|it| &it.replicas));
        assert_eq!((partitions.len(), brokers.len()), (6, 3));
    }
    cluster.wait_until_in_sync("orders");

    cluster.kill(4);
    cluster.kill(3);
    let more = "  refunds: {replicas: 3}\n  later: {replicas: 4}\n";
    declare(cluster.node_mut(3), &format!("{file}{more}"));
    cluster.restart(3);
    assert_eq!(
        cluster.partitions_at(3, "refunds").unwrap()[0]
            .replicas
            .len(),
        3
    );
}

#[test]
fn brokers_that_start_in_turn_create_a_topic_when_they_are_enough() {
    skip_unless_barnabas!();
    let roles = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&roles, &[("declared.resources.wait.ms", "50")]);
    declare(
        cluster.node_mut(1),
        "topics: {orders: {partitions: 2, replicas: 2}}",
    );
    cluster.start_nodes(&[1]);
    cluster
        .node(1)
        .wait_for_log("declared topics will be created when more brokers have joined");
    let request = metadata("orders").with_allow_auto_topic_creation(true);
    let response = Connection::open(cluster.node(1)).call(12, &request);
    assert!(response.topics[0].partitions.is_empty(), "{response:?}");
    cluster.start_nodes(&[2]);
    let partitions = cluster.wait_for_partitions("orders", |it| it.len() == 2);
    assert_eq!(partitions[0].replicas.len(), 2);
}

mod release {
    use super::*;

    #[test]
    fn more_records_than_one_request_may_write_are_applied() {
        skip_unless_barnabas!();
        let options = "{segment.ms: 9000, flush.ms: 9, retention.ms: 9000, retention.bytes: 9000, \
            flush.messages: 9, preallocate: false, compression.type: lz4, max.message.bytes: 9000, \
            segment.jitter.ms: 9}";
        let topics = String::from_iter((0..1000).map(|it| format!("  t{it}: {{config: *all}}\n")));
        let mut node = Broker::prepare(&[]);
        declare(
            &mut node,
            &format!("x-all: &all {options}\ntopics:\n{topics}"),
        );
        node.restart();
        let all = Connection::open(&node).call(12, &MetadataRequest::default().with_topics(None));
        assert_eq!(all.topics.len(), 1000);
        assert_eq!(node.output().matches("summary: created a topic").count(), 2);
    }
}
