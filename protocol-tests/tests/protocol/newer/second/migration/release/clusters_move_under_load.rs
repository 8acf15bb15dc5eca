//! A cluster of Apache Kafka with SASL and ACLs becomes one of Barnabas and returns, node by node, under
//! the applications of `java/MovingLoad.java`.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use protocol_tests::BrokerKind::ApacheKafka;
use protocol_tests::acls::AUTHORIZER;
use protocol_tests::cluster::{Cluster, Discovery, Roles};
use protocol_tests::log_dirs::utf8;
use protocol_tests::page::Block;
use protocol_tests::process::RunningProgram;
use protocol_tests::timeouts::{SHORT_SESSION, keep_default_timeouts};
use protocol_tests::tools::start_java_source_at;
use protocol_tests::wait::LIMIT;
use protocol_tests::{KafkaRelease, skip_unless_barnabas};

use crate::newer::second::migration::operator::{
    CHECK, REPLACE_NODE, RESTORE_NODE, SHOW_LEVELS, run_block, run_line,
};

const PARTITIONS: usize = 3;
/// The longest pause of metadata changes with Kafka's default timeouts, on a machine without other work.
const PAUSE_MAX: Duration = Duration::from_secs(10);

const MODULES: &str = "org.apache.kafka.common.security";
const OPTIONS: &[(&str, &str)] = &[
    AUTHORIZER,
    ("super.users", "User:node"),
    (
        "listener.security.protocol.map",
        "CLIENTS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    ),
    ("inter.broker.listener.name", "CLIENTS"),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
    ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    ("sasl.mechanism.controller.protocol", "PLAIN"),
    SHORT_SESSION,
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
    ("group.initial.rebalance.delay.ms", "0"),
];

#[test]
fn three_nodes_of_kafka_4_4_move_and_return() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    move_and_return(&[Roles::Both; 3], Discovery::InitialControllers);
}

/// Returns the longest time between two changes of the metadata.
fn move_and_return(roles: &[Roles], discovery: Discovery) -> Duration {
    let mut secured = SecuredCluster::start(roles, discovery);
    let ids = secured.cluster.ids();
    let levels = secured.finalized_levels();
    secured.run(1, CHECK);
    let first_line = secured.load.line_count();
    for id in &ids {
        secured.replace(*id, REPLACE_NODE);
    }
    assert_eq!(secured.finalized_levels(), levels);
    for id in ids.iter().rev() {
        secured.replace(*id, RESTORE_NODE);
    }
    let sent = secured.finish();
    let lines = secured.load.lines_from(first_line);
    let pauses = lines
        .iter()
        .filter_map(|it| it.strip_prefix("changed ")?.parse().ok());
    let pause = Duration::from_millis(pauses.max().unwrap());
    println!("{sent} records were copied and read once; the metadata paused for up to {pause:?}");
    pause
}

struct SecuredCluster {
    cluster: Cluster,
    /// The client properties of the super user, and of the applications.
    admin: PathBuf,
    app: PathBuf,
    load: RunningProgram,
}

impl SecuredCluster {
    fn start(roles: &[Roles], discovery: Discovery) -> Self {
        let nodes = Vec::from_iter(roles.iter().map(|roles| (ApacheKafka, *roles)));
        let mut cluster = Cluster::prepare(&nodes, OPTIONS);
        cluster.set_discovery(discovery);
        let plain = format!(
            "{MODULES}.plain.PlainLoginModule required username=\"node\" password=\"n\" user_node=\"n\";"
        );
        let scram =
            format!("{MODULES}.scram.ScramLoginModule required username=\"app\" password=\"a\";");
        for (id, roles) in (1..).zip(roles) {
            let node = cluster.node_mut(id);
            let clients = format!("CLIENTS://{}", node.bootstrap());
            let controller = format!("CONTROLLER://{}", node.controller_address());
            let listeners = match roles {
                Roles::Broker => clients,
                Roles::Controller => controller,
                Roles::Both => format!("{clients},{controller}"),
            };
            node.set_option("listeners", &listeners);
            for (prefix, entry) in [
                ("clients.plain", &plain),
                ("controller.plain", &plain),
                ("clients.scram-sha-256", &scram),
            ] {
                node.set_option(&format!("listener.name.{prefix}.sasl.jaas.config"), entry);
            }
        }
        let ids = cluster.ids();
        cluster.start_nodes(&ids);
        let [admin, app] = [("PLAIN", plain), ("SCRAM-SHA-256", scram)].map(|(mechanism, entry)| {
            let path = cluster.node(1).directory().join(mechanism);
            let text = format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config={entry}\n"
            );
            fs::write(&path, text).unwrap();
            path
        });
        for (tool, arguments) in [
            (
                "configs",
                "--alter --entity-type users --entity-name app --add-config 'SCRAM-SHA-256=[password=a]'",
            ),
            (
                "acls",
                "--add --allow-principal User:app --operation All --resource-pattern-type prefixed \
                      --topic app- --group app- --transactional-id app-",
            ),
            ("topics", "--create --topic secret"),
            ("topics", "--create --topic app-input --partitions 3"),
            ("topics", "--create --topic app-copies --partitions 3"),
        ] {
            let line = format!(
                "barnabas {tool} --bootstrap-server $BROKERS --command-config $ADMIN {arguments}"
            );
            run_line(&cluster, 1, &admin, &line);
        }
        for id in cluster.brokers() {
            // A broker that has the last topic also has the user and the ACLs.
            let line = format!(
                "until {} | grep app-copies; do sleep 0.1; done",
                list_topics(&cluster, id)
            );
            run_line(&cluster, id, &app, &line);
        }
        let load = start_java_source_at("MovingLoad.java", &cluster.bootstrap(), &[utf8(&app)]);
        let secured = Self {
            cluster,
            admin,
            app,
            load,
        };
        secured.wait_for_progress();
        secured
    }

    #[track_caller]
    fn run(&mut self, id: i32, block: Block) -> String {
        run_block(&mut self.cluster, id, &self.admin, block)
    }

    /// The name and the finalized level of each feature.
    fn finalized_levels(&mut self) -> Vec<String> {
        let level = |line: &str| {
            let words = Vec::from_iter(line.split_whitespace());
            format!("{}={}", words[1], words[7])
        };
        let mut levels = Vec::from_iter(self.run(1, SHOW_LEVELS).lines().map(level));
        levels.retain(|level| !level.ends_with("=0"));
        levels
    }

    #[track_caller]
    fn replace(&mut self, id: i32, block: Block) {
        self.run(id, block);
        self.cluster.node(id).wait_until_ready();
        self.wait_for_progress();
        if self.cluster.brokers().contains(&id) {
            let visible = run_line(
                &self.cluster,
                id,
                &self.app,
                &list_topics(&self.cluster, id),
            );
            assert_eq!(visible, "app-copies\napp-input\n");
        }
    }

    /// Waits for a change of the metadata and for a copy in each partition. Fails after any error.
    #[track_caller]
    fn wait_for_progress(&self) {
        let from = self.load.line_count();
        for event in ["changed ", "got 0 ", "got 1 ", "got 2 "] {
            let is_final = |line: &str| line.starts_with(event) || line.starts_with("error ");
            self.check_no_error();
            self.load.wait_for_line(from, is_final, LIMIT);
        }
        self.check_no_error();
    }

    #[track_caller]
    fn check_no_error(&self) {
        let mut errors = self.load.lines();
        errors.retain(|line| line.starts_with("error "));
        assert_eq!(errors, [""; 0]);
    }

    /// Ends the producer, checks that the readers get each number once and in order, and returns their count.
    fn finish(&mut self) -> usize {
        self.load.write_line("stop");
        let sent = self
            .load
            .wait_for_line(0, |line| line.starts_with("sent "), LIMIT);
        let sent: usize = sent["sent ".len()..].parse().unwrap();
        for partition in 0..PARTITIONS {
            let prefix = format!("got {partition} ");
            let last = format!("{prefix}{}", sent - PARTITIONS + partition);
            self.load
                .wait_for_line(0, |line| line == last || line.starts_with("error "), LIMIT);
            self.check_no_error();
            let mut got = self.load.lines();
            got.retain(|line| line.starts_with(&prefix));
            let expected = (partition..sent)
                .step_by(PARTITIONS)
                .map(|it| format!("{prefix}{it}"));
            assert_eq!(got, Vec::from_iter(expected));
        }
        sent
    }
}

/// The command that lists the topics, starting at one broker.
fn list_topics(cluster: &Cluster, id: i32) -> String {
    let address = cluster.node(id).bootstrap();
    format!("barnabas topics --bootstrap-server {address} --command-config $ADMIN --list")
}

mod release_alone {
    use super::*;

    #[test]
    fn changes_of_the_metadata_pause_briefly_in_each_kind_of_cluster() {
        skip_unless_barnabas!();
        keep_default_timeouts();
        let separate = [[Roles::Broker; 3], [Roles::Controller; 3]].concat();
        for (release, roles, discovery) in [
            (
                KafkaRelease::V4_4,
                &[Roles::Both; 3][..],
                Discovery::InitialControllers,
            ),
            (
                KafkaRelease::V4_1,
                &[Roles::Both; 3][..],
                Discovery::StaticVoters,
            ),
            (KafkaRelease::V4_4, &separate[..], Discovery::StaticVoters),
        ] {
            release.select();
            assert!(move_and_return(roles, discovery) < PAUSE_MAX);
        }
    }
}
