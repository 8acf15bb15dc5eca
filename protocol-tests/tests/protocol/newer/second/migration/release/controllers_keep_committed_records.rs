//! Three controllers change their kind while a broker serves clients. Their logs differ in start and
//! end, and every acknowledged topic must remain.

use std::path::Path;

use kafka_protocol::messages::MetadataRequest;
use protocol_tests::BrokerKind::{ApacheKafka, Barnabas};
use protocol_tests::cluster::{Cluster, Discovery, Roles};
use protocol_tests::log_dirs::names_in;
use protocol_tests::random::SeededRandom;
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::wire::create_topics;
use protocol_tests::{KafkaRelease, skip_unless_barnabas};

use crate::newer::second::migration::operator::{
    AWAIT_CONTROLLER, START_CONTROLLER, STOP_CONTROLLER, run_block,
};

const BROKER: i32 = 4;
const TOPIC_ALREADY_EXISTS: i16 = 36;
const FIRST_SEGMENT: &str = "00000000000000000000.log";

#[test]
fn static_voters_of_kafka_4_1_are_replaced_together() {
    skip_unless_barnabas!();
    replace_together(Discovery::StaticVoters);
}

#[test]
fn the_other_kinds_of_quorums_are_replaced_together() {
    skip_unless_barnabas!();
    replace_together(Discovery::InitialControllers);
    KafkaRelease::V4_4.select();
    replace_together(Discovery::StaticVoters);
    replace_together(Discovery::InitialControllers);
}

#[test]
fn killed_controllers_return_as_either_kind() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let mut random = SeededRandom::with_printed_seed("kinds of controllers");
    let mut quorum = Quorum::start(Discovery::StaticVoters);
    for _ in 0..24 {
        let mut killed = vec![quorum.cluster.active_controller()];
        let other = [1, 2, 3][random.number_below(3)];
        if !killed.contains(&other) {
            // Only a bare majority has the next topics.
            quorum.cluster.kill(other);
            quorum.create_topics(2);
            killed.push(other);
        }
        quorum.cluster.kill(killed[0]);
        for id in &killed {
            let kind = [Barnabas, Barnabas, ApacheKafka][random.number_below(3)];
            println!("controller {id} returns as {kind:?}");
            quorum.cluster.node_mut(*id).switch_to(kind);
        }
        quorum.cluster.start_nodes(&killed);
        quorum.create_topics(2);
    }
    quorum.check_topics();
}

fn replace_together(discovery: Discovery) {
    let mut quorum = Quorum::start(discovery);
    let no_client = Path::new("unused");
    // The log of controller 1 lacks the last topics, and that of controller 3 starts at a snapshot.
    run_block(&mut quorum.cluster, 1, no_client, STOP_CONTROLLER);
    quorum.create_topics(5);
    for id in [2, 3] {
        quorum.cluster.kill(id);
    }
    quorum.serve_clients(1);
    run_block(&mut quorum.cluster, 1, no_client, START_CONTROLLER);
    quorum
        .cluster
        .node(1)
        .wait_for_log("the quorum has no leader");
    run_block(&mut quorum.cluster, 3, no_client, START_CONTROLLER);
    assert_eq!(quorum.cluster.active_controller(), 3);
    quorum.create_topics(5);
    run_block(&mut quorum.cluster, 2, no_client, START_CONTROLLER);
    for id in 1..=3 {
        run_block(&mut quorum.cluster, id, no_client, AWAIT_CONTROLLER);
    }
    quorum.cluster.wait_until_voters_have_the_log();
    quorum.cluster.stop(3);
    quorum.check_topics();

    // Now controller 3 lacks the last topics, and controller 2 stays with Barnabas.
    for id in [1, 2] {
        quorum.cluster.stop(id);
    }
    quorum.serve_clients(2);
    for id in [1, 3] {
        quorum.cluster.node_mut(id).switch_to(ApacheKafka);
    }
    quorum.cluster.start_nodes(&[1, 3]);
    quorum.create_topics(1);
    quorum.cluster.restart(2);
    quorum.cluster.node(2).wait_for_log("runs Apache Kafka");
    quorum.cluster.wait_until_voters_have_the_log();
    quorum.check_topics();
}

/// The controllers 1 to 3, a broker of Barnabas, and the number of topics that were acknowledged.
struct Quorum {
    cluster: Cluster,
    topics: usize,
}

impl Quorum {
    /// Starts controllers of Apache Kafka. The third one starts late, and so gets a snapshot.
    fn start(discovery: Discovery) -> Self {
        let mut nodes = vec![(ApacheKafka, Roles::Controller); 3];
        nodes.push((ApacheKafka, Roles::Broker));
        let options = [
            SHORT_SESSION,
            ("metadata.log.max.record.bytes.between.snapshots", "3000"),
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", "1"),
        ];
        let mut cluster = Cluster::prepare(&nodes, &options);
        cluster.set_discovery(discovery);
        // A cluster of Apache Kafka alone is formatted with the levels of its release.
        cluster.start_nodes(&[1, 2]);
        cluster.node_mut(BROKER).switch_to(Barnabas);
        cluster.restart(BROKER);
        let mut quorum = Self { cluster, topics: 0 };
        quorum.cluster.create_topic("orders", 1, 1, &[]);
        quorum.serve_clients(0);
        quorum.create_topics(20);
        let has_snapshot = |id| {
            let mut names = quorum.metadata_files(id).into_iter();
            names.any(|it| it.ends_with(".checkpoint") && !it.starts_with(&FIRST_SEGMENT[..20]))
        };
        quorum
            .cluster
            .wait_until("the controllers have snapshots", || {
                has_snapshot(1) && has_snapshot(2)
            });
        quorum.cluster.restart(3);
        quorum.create_topics(1);
        quorum.cluster.wait_until_voters_have_the_log();
        let starts_at_0 = |id| {
            quorum
                .metadata_files(id)
                .iter()
                .any(|it| it == FIRST_SEGMENT)
        };
        assert_eq!([1, 3].map(starts_at_0), [true, false]);
        quorum
    }

    fn metadata_files(&self, id: i32) -> Vec<String> {
        names_in(&self.cluster.node(id).log_dir().join("__cluster_metadata-0"))
    }

    #[track_caller]
    fn create_topics(&mut self, count: usize) {
        for number in self.topics..self.topics + count {
            let request = create_topics(&format!("topic-{number}"), 1);
            self.cluster.wait_until("a topic is created", || {
                let response = self.cluster.try_call(BROKER, 7, &request);
                response
                    .is_some_and(|it| [0, TOPIC_ALREADY_EXISTS].contains(&it.topics[0].error_code))
            });
        }
        self.topics += count;
    }

    /// Writes, reads and commits the record with this offset.
    #[track_caller]
    fn serve_clients(&self, offset: i64) {
        self.cluster.write("orders", &["order"]);
        assert_eq!(
            self.cluster.connect(BROKER).fetch("orders", offset)[0].0,
            offset
        );
        self.cluster.commit("readers", "orders", offset + 1);
        assert_eq!(self.cluster.committed("readers", "orders"), offset + 1);
    }

    /// Checks the topics with the active controller, and that the broker still follows it.
    #[track_caller]
    fn check_topics(&mut self) {
        self.create_topics(1);
        for number in 0..self.topics {
            let request = create_topics(&format!("topic-{number}"), 1).with_validate_only(true);
            let code = self.cluster.connect(BROKER).call(7, &request).topics[0].error_code;
            assert_eq!(code, TOPIC_ALREADY_EXISTS, "topic-{number}");
        }
        let request = MetadataRequest::default().with_topics(None);
        self.cluster.wait_until("the broker has all topics", || {
            let topics = self.cluster.connect(BROKER).call(12, &request).topics;
            topics.len() == self.topics + ["orders", "__consumer_offsets"].len()
        });
    }
}
