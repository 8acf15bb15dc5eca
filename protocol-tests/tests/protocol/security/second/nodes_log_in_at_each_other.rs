//! SASL between nodes, also with Apache Kafka, and the way of docs/secure/security.md to a secured cluster.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::Duration;

use protocol_tests::BrokerKind::{self, ApacheKafka, Barnabas};
use protocol_tests::broker::{binary, free_port};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::{Cluster, Discovery, Roles};
use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::run;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::tools::start_python_script_at;
use protocol_tests::wait::{LIMIT, pause};
use protocol_tests::wire::{Connection, create_topics};

const AUTHORIZER: (&str, &str) = (
    "authorizer.class.name",
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
);

/// Sessions that end during a test. A node renews one after 85 %, and the rest must outlast a stall.
const SESSION: Duration = Duration::from_secs(6);

/// Nodes with the super user `node`, which use SCRAM between brokers and this mechanism for
/// controllers. Clients need no login, and may do what no ACL restricts.
fn prepare(nodes: &[(BrokerKind, Roles)], for_controllers: &str) -> Cluster {
    let mut cluster = Cluster::prepare(
        nodes,
        &[
            AUTHORIZER,
            ("super.users", "User:node"),
            ("allow.everyone.if.no.acl.found", "true"),
            ("broker.session.timeout.ms", "600000"),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            ),
            ("inter.broker.listener.name", "INTERNAL"),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
            ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512"),
            (
                "listener.name.controller.sasl.enabled.mechanisms",
                for_controllers,
            ),
            ("sasl.mechanism.controller.protocol", for_controllers),
            (
                "connections.max.reauth.ms",
                &SESSION.as_millis().to_string(),
            ),
        ],
    );
    for id in cluster.ids() {
        set_credentials(&mut cluster, id, "node", "first");
        let is_controller = cluster.controllers().contains(&id);
        let node = cluster.node_mut(id);
        let mut listeners = format!(
            "PLAINTEXT://{},INTERNAL://127.0.0.1:{}",
            node.bootstrap(),
            free_port()
        );
        if is_controller {
            listeners += &format!(",CONTROLLER://{}", node.controller_address());
        }
        node.set_option("listeners", &listeners);
        node.format_with_user("SCRAM-SHA-512=[name=node,password=first]");
    }
    cluster
}

fn set_credentials(cluster: &mut Cluster, id: i32, name: &str, password: &str) {
    for (prefix, module) in [
        ("internal.scram-sha-512", "scram.ScramLoginModule"),
        ("controller.scram-sha-512", "scram.ScramLoginModule"),
        ("controller.plain", "plain.PlainLoginModule"),
    ] {
        let entry = format!(
            "org.apache.kafka.common.security.{module} required username=\"{name}\" \
             password=\"{password}\" user_node=\"first\";"
        );
        let option = format!("listener.name.{prefix}.sasl.jaas.config");
        cluster.node_mut(id).set_option(&option, &entry);
    }
}

fn tool(cluster: &Cluster, id: i32, name: &str, arguments: &str) {
    let line = format!(
        "--bootstrap-server {} {arguments}",
        cluster.node(id).bootstrap()
    );
    run_built_in_tool(name, &line.split(' ').collect::<Vec<_>>(), b"").expect_success();
}

#[test]
fn a_quorum_with_scram_forms_renews_its_sessions_and_restarts_with_a_new_password() {
    skip_unless_barnabas!();
    let mut nodes = vec![(Barnabas, Roles::Both); 3];
    nodes.push((Barnabas, Roles::Broker));
    let mut cluster = prepare(&nodes, "SCRAM-SHA-512");
    cluster.log_requests();
    cluster.start_all();
    cluster.create_topic_on("orders", &[&[4, 1, 2]], &[]);
    cluster.write("orders", &["a"]);
    pause(SESSION + SESSION / 2);
    cluster.write("orders", &["b"]);
    assert_eq!(cluster.equal_replicas("orders").values(), ["a", "b"]);
    for id in cluster.ids() {
        let log = cluster.node(id).output();
        assert!(!log.contains("the session has expired"), "{log}");
    }

    // The session of the broker outlasts the test, so only the controllers' connections can end it.
    cluster.wait_until_watched(4);
    cluster.kill(4);
    cluster.wait_for_isr("orders", &[1, 2]);

    let change = "--alter --entity-type users --entity-name node --add-config SCRAM-SHA-512=[password=second]";
    cluster.stop(3);
    tool(&cluster, 1, "configs", change);
    for id in [1, 2] {
        cluster.kill(id);
    }
    // The log of the third node lacks the change, and a majority needs that node.
    for id in 1..=3 {
        set_credentials(&mut cluster, id, "node", "second");
    }
    cluster.launch(&[1, 3, 4]);
    cluster.wait_until("a controller is active", || {
        let lines = cluster.node(1).process().lines();
        lines
            .iter()
            .any(|it| it.contains("this node is the active controller"))
    });
    cluster.node(4).wait_for_log("due to invalid credentials");
}

#[test]
fn voters_with_scram_need_no_formatted_disks() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[(Barnabas, Roles::Both); 3], "SCRAM-SHA-512");
    for id in cluster.ids() {
        fs::remove_dir_all(cluster.node(id).log_dir()).unwrap();
    }
    cluster.start_all();
    cluster.create_topic("orders", 1, 3, &[]);
    cluster.stop(3);
    fs::remove_dir_all(cluster.node(3).log_dir()).unwrap();
    cluster.restart(3);
    cluster.wait_until_in_sync("orders");
}

fn replicate_and_forward(with_controller: BrokerKind, broker: BrokerKind) {
    let mut cluster = prepare(
        &[(with_controller, Roles::Both), (broker, Roles::Broker)],
        "PLAIN",
    );
    cluster.start_all();
    for (topic, replicas) in [("there", [1, 2]), ("back", [2, 1])] {
        cluster.create_topic_on(topic, &[&replicas], &[("min.insync.replicas", "2")]);
        cluster.write(topic, &["a"]);
    }
    pause(SESSION + SESSION / 2);
    for topic in ["there", "back"] {
        cluster.write(topic, &["b"]);
        assert_eq!(cluster.equal_replicas(topic).values(), ["a", "b"]);
    }

    // The broker is a super user, but the controller decides for its client.
    tool(
        &cluster,
        2,
        "acls",
        "--add --allow-principal User:node --operation All --cluster --topic closed",
    );
    cluster.wait_until("the controller applies the ACLs", || {
        let mut request = create_topics("closed", 1);
        request.validate_only = true;
        Connection::open(cluster.node(2)).call(7, &request).topics[0].error_code == 29
    });
}

/// The text of docs/secure/security.md, with the addresses and files of a cluster on this machine.
struct Manual {
    /// The actual port for a node and a port of the manual.
    ports: BTreeMap<(i32, u16), u16>,
    directory: tempfile::TempDir,
    discovery: Discovery,
}

impl Manual {
    const TEXT: &str = include_str!("../../../../../docs/secure/security.md");

    fn new(cluster: &Cluster, discovery: Discovery) -> Self {
        let mut ports = BTreeMap::new();
        for id in cluster.ids() {
            let node = cluster.node(id);
            ports.extend([
                ((id, 9092), node.port()),
                ((id, 9093), node.controller_port()),
            ]);
            ports.extend((9192..=9194).map(|port| ((id, port), free_port())));
        }
        let directory = tempfile::tempdir().unwrap();
        Self {
            ports,
            directory,
            discovery,
        }
    }

    /// A block of code in a step, for a node.
    fn block(&self, step: u8, language: &str, index: usize, id: i32) -> String {
        let section = Self::TEXT.split(&format!("\n## {step}. ")).nth(1).unwrap();
        let block = section
            .split(&format!("```{language}\n"))
            .nth(index + 1)
            .unwrap();
        let mut text = block
            .split("```")
            .next()
            .unwrap()
            .replace("://:", "://host1:")
            .replace("//host1", &format!("//host{id}"));
        for ((node, port), actual) in &self.ports {
            text = text.replace(
                &format!("host{node}:{port}"),
                &format!("127.0.0.1:{actual}"),
            );
        }
        text.replace("/etc/barnabas", utf8(self.directory.path()))
    }

    /// Runs commands, and returns whether all have succeeded, and their output.
    fn shell(&self, commands: &str) -> (bool, String) {
        let scripts = tests_dir().join("../scripts/");
        let commands = commands.replace("scripts/", utf8(&scripts));
        let commands = commands.replace("barnabas ", &format!("{} ", binary().display()));
        let mut shell = Command::new("bash");
        shell
            .args(["-ec", &commands])
            .current_dir(self.directory.path());
        let output = run("the manual", &mut shell, b"", LIMIT);
        (output.status.success(), output.all_text())
    }

    #[track_caller]
    fn run(&self, commands: &str) -> String {
        let (has_succeeded, output) = self.shell(commands);
        assert!(has_succeeded, "{commands}\n{output}");
        output
    }

    /// Restarts each node with the options of a step, and calls `check` while it is down.
    fn roll(&self, cluster: &mut Cluster, step: u8, check: impl Fn(i32)) {
        let variable = self.block(1, "sh", 1, 1);
        let (name, value) = variable.trim().split_once('=').unwrap();
        for id in cluster.ids() {
            cluster.stop(id);
            check(id);
            cluster.node_mut(id).set_env(name, value);
            for line in self.block(step, "properties", 0, id).lines() {
                let (option, value) = line.split_once('=').unwrap();
                let node = cluster.node_mut(id);
                match (option, self.discovery) {
                    ("controller.quorum.bootstrap.servers", Discovery::StaticVoters) => {
                        let voters = (1..).zip(value.split(','));
                        let voters = Vec::from_iter(voters.map(|(id, at)| format!("{id}@{at}")));
                        node.set_option("controller.quorum.voters", &voters.join(","));
                    }
                    _ => node.set_option(option, value),
                }
            }
            cluster.restart(id);
            let command = format!(
                "barnabas topics --bootstrap-server 127.0.0.1:{} --command-config \
                 secrets/admin.properties --describe --under-replicated-partitions",
                self.ports[&(id, 9192)]
            );
            match step {
                // The other nodes do not have the new listener yet.
                2 => cluster.wait_until_in_sync("orders"),
                _ => {
                    cluster.wait_until("all replicas are in sync", || self.run(&command).is_empty())
                }
            }
        }
    }
}

#[test]
fn the_steps_of_the_manual_secure_a_cluster_without_downtime() {
    secure_by_the_manual(Discovery::InitialControllers);
}

#[test]
fn the_steps_of_the_manual_also_fit_a_fixed_list_of_voters() {
    secure_by_the_manual(Discovery::StaticVoters);
}

fn secure_by_the_manual(discovery: Discovery) {
    skip_unless_barnabas!();
    let options = [
        ("offsets.topic.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
    ];
    let mut cluster = Cluster::prepare(&[(Barnabas, Roles::Both); 3], &options);
    cluster.set_discovery(discovery);
    cluster.start_all();
    for topic in ["orders", "old"] {
        cluster.create_topic(topic, 3, 3, &[("min.insync.replicas", "2")]);
    }
    let mut old = start_python_script_at("checked_load.py", &cluster.bootstrap(), &["old", "3"]);
    let old_client_works = |_| {
        for start in ["acked ", "got "] {
            old.wait_for_line(old.line_count(), |line| line.starts_with(start), LIMIT);
        }
    };
    old_client_works(0);
    let manual = Manual::new(&cluster, discovery);
    manual.run(&manual.block(1, "sh", 0, 1));
    manual.roll(&mut cluster, 2, old_client_works);
    manual.run(&manual.block(3, "sh", 0, 1));
    manual.roll(&mut cluster, 4, old_client_works);
    old.write_line("");
    old.wait_for_line(0, |line| line.starts_with("sent "), LIMIT);
    assert!(
        !old.lines().iter().any(|it| it.starts_with("error ")),
        "{}",
        old.last_output()
    );
    drop(old);

    let kcat = manual.block(3, "sh", 1, 1);
    let (login, group) = kcat.trim().split_once(" -G ").unwrap();
    let all: Vec<_> = (1..=3)
        .map(|id| format!("127.0.0.1:{}", manual.ports[&(id, 9192)]))
        .collect();
    let login = login.replace(&all[0], &all.join(","));
    manual.roll(&mut cluster, 5, |id| {
        drop(manual.run(&format!("echo order-{id} | {login} -P -t orders")))
    });
    let read = manual.run(&format!(
        "{login} -q -c 3 -X auto.offset.reset=earliest -G {group} | sort"
    ));
    assert_eq!(read, "order-1\norder-2\norder-3\n");
    fs::write(
        manual.directory.path().join("shop"),
        manual.block(3, "properties", 0, 1),
    )
    .unwrap();
    let list = format!(
        "barnabas topics --bootstrap-server {} --command-config shop --list",
        all[0]
    );
    assert_eq!(manual.run(&list), "orders\n");
    assert!(!manual.shell(&format!("echo x | {login} -P -t old")).0);
    assert!(Connection::try_open(&cluster.node(1).bootstrap(), LIMIT).is_err());
}

mod release {
    use super::*;

    #[test]
    fn a_kafka_broker_logs_in_at_barnabas() {
        skip_unless_barnabas!();
        replicate_and_forward(Barnabas, ApacheKafka);
    }

    #[test]
    fn a_barnabas_broker_logs_in_at_kafka() {
        skip_unless_barnabas!();
        replicate_and_forward(ApacheKafka, Barnabas);
    }
}
