//! The nodes, disks and topics of the table, and the steps of its events.

use std::fs;

use kafka_protocol::messages::DescribeGroupsRequest;
use protocol_tests::BrokerKind;
use protocol_tests::cluster::{Cluster, Roles, create_request_on};
use protocol_tests::log_dirs::{move_replica, other_dir, utf8};
use protocol_tests::share::STATE_TOPIC;
use protocol_tests::transactions::describe_transaction;
use protocol_tests::wire::{Connection, group_id};

use super::OLD_RECORDS;
use super::patience::is_retriable;

pub(super) const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub(super) const TRANSACTIONS_TOPIC: &str = "__transaction_state";
const INTERNAL_TOPICS: [&str; 3] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, STATE_TOPIC];

/// The topic that goes offline with its broker or its disk. It has one replica.
pub(super) const UNRELATED_TOPIC: &str = "unrelated";

pub(super) const OPTIONS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("auto.leader.rebalance.enable", "false"),
    ("broker.heartbeat.interval.ms", "500"),
];

/// A killed broker of Apache Kafka can register again only after its session has expired.
const KAFKA_SESSION: (&str, &str) = ("broker.session.timeout.ms", "12000");

#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    pub(super) roles: &'static [Roles],
    /// The replicas of the internal topics. The work uses topics with these, and with node 1 only.
    pub(super) replicas: &'static [i32],
    pub(super) unrelated_broker: i32,
    /// Whether node 1 has a second disk, with nothing but the unrelated topic.
    pub(super) has_second_disk: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Stops these nodes in order, one after the other.
    Stop(&'static [i32]),
    Kill(&'static [i32]),
    Start(&'static [i32]),
    /// Makes the second disk of the stopped node 1 unusable for good.
    FailDisk,
}

pub(super) struct Deployment {
    pub(super) cluster: Cluster,
    layout: Layout,
    has_failed_disk: bool,
    row_number: usize,
    /// The topics of the work of the current row.
    topics: Vec<String>,
}

impl Deployment {
    pub(super) fn start(kind: BrokerKind, layout: Layout) -> Self {
        let nodes = Vec::from_iter(layout.roles.iter().map(|roles| (kind, *roles)));
        let mut options = OPTIONS.to_vec();
        if kind == BrokerKind::ApacheKafka {
            options.push(KAFKA_SESSION);
        }
        let mut cluster = Cluster::prepare(&nodes, &options);
        if layout.has_second_disk {
            let node = cluster.node_mut(1);
            let dirs = format!("{},{}", utf8(&node.log_dir()), utf8(&other_dir(node)));
            node.set_option("log.dirs", &dirs);
        }
        cluster.start_all();
        let deployment = Self {
            cluster,
            layout,
            has_failed_disk: false,
            row_number: 0,
            topics: Vec::new(),
        };
        let compacted = [("cleanup.policy", "compact")];
        deployment.create_topic(OFFSETS_TOPIC, layout.replicas, &compacted);
        deployment.create_topic(TRANSACTIONS_TOPIC, layout.replicas, &compacted);
        deployment.create_topic(STATE_TOPIC, layout.replicas, &[("retention.ms", "-1")]);
        deployment.create_topic(UNRELATED_TOPIC, &[layout.unrelated_broker], &[]);
        deployment.cluster.write(UNRELATED_TOPIC, &OLD_RECORDS);
        deployment
    }

    /// Makes node 1 every coordinator again.
    pub(super) fn begin_row(&mut self, number: usize) {
        self.row_number = number;
        self.topics.clear();
        for topic in INTERNAL_TOPICS {
            if self.cluster.leader(topic, 0) != 1 {
                self.cluster.move_partition(topic, self.layout.replicas);
            }
        }
        self.wait_until_loaded();
    }

    /// Returns a name for a topic, group or transactional id that no other row uses.
    pub(super) fn unique_name(&self, name: &str) -> String {
        format!("row-{}-{name}", self.row_number)
    }

    /// Creates a topic with one replica, and one with three if the layout has them.
    pub(super) fn create_topics(&mut self, name: &str) -> Vec<String> {
        let mut assignments = vec![&[1][..], self.layout.replicas];
        assignments.dedup();
        let mut topics = Vec::new();
        for replicas in assignments {
            let topic = self.unique_name(&format!("{name}-rf{}", replicas.len()));
            self.create_topic(&topic, replicas, &[]);
            topics.push(topic);
        }
        self.topics.extend_from_slice(&topics);
        topics
    }

    /// Unlike the methods of the cluster, this allows for a replica on a stopped broker.
    fn create_topic(&self, topic: &str, replicas: &[i32], options: &[(&str, &str)]) {
        let mut options = options.to_vec();
        if replicas.len() > 1 {
            options.push(("min.insync.replicas", "2"));
        }
        if self.layout.has_second_disk && !self.has_failed_disk {
            self.choose_disk(topic);
        }
        let request = create_request_on(topic, &[replicas], &options);
        let response = self.cluster.connect(1).call(7, &request);
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        self.wait_until_served(topic);
    }

    /// A broker refuses to move a replica that it lacks, but later creates it in that directory.
    fn choose_disk(&self, topic: &str) {
        let node = self.cluster.node(1);
        let log_dir = if topic == UNRELATED_TOPIC {
            other_dir(node)
        } else {
            node.log_dir()
        };
        move_replica(&mut self.cluster.connect(1), topic, utf8(&log_dir));
    }

    pub(super) fn take(&mut self, step: Step) {
        match step {
            Step::Stop(ids) => ids.iter().for_each(|id| self.cluster.stop(*id)),
            Step::Kill(ids) => {
                // No node may react to the end of another one that is killed with it.
                ids.iter().for_each(|id| self.cluster.freeze(*id));
                ids.iter().for_each(|id| self.cluster.kill(*id));
            }
            Step::Start(ids) => self.cluster.start_nodes(ids),
            Step::FailDisk => {
                // A file in the place of the directory is unusable even for root.
                let disk = other_dir(self.cluster.node(1));
                fs::remove_dir_all(&disk).unwrap();
                fs::write(&disk, "").unwrap();
                self.has_failed_disk = true;
            }
        }
    }

    /// Waits until the elections are over, and the coordinators of groups and transactions have
    /// loaded their state. It asks them about ids that no work uses.
    pub(super) fn wait_until_loaded(&self) {
        let topics = self.topics.iter().map(String::as_str);
        for topic in topics.chain(INTERNAL_TOPICS) {
            self.wait_until_served(topic);
        }
        let running = self.cluster.running_brokers();
        if self.has_failed_disk || !running.contains(&self.layout.unrelated_broker) {
            self.cluster
                .wait_for_partitions(UNRELATED_TOPIC, |states| states[0].leader == -1);
        } else {
            self.wait_until_served(UNRELATED_TOPIC);
        }
        let request = DescribeGroupsRequest::default().with_groups(vec![group_id("unused")]);
        self.cluster.wait_until("the groups are loaded", || {
            let response = connect_to_leader(&self.cluster, OFFSETS_TOPIC).call(5, &request);
            !is_retriable(response.groups[0].error_code)
        });
        self.cluster.wait_until("the transactions are loaded", || {
            let mut coordinator = connect_to_leader(&self.cluster, TRANSACTIONS_TOPIC);
            !is_retriable(describe_transaction(&mut coordinator, "unused").error_code)
        });
    }

    /// Waits until a topic has a leader, and exactly its running replicas are in sync.
    fn wait_until_served(&self, topic: &str) {
        let running = self.cluster.running_brokers();
        self.cluster.wait_for_partitions(topic, |states| {
            let replicas = states[0].replicas.iter();
            let expected = replicas.filter(|id| running.contains(id));
            expected.eq(&states[0].isr)
        });
        self.cluster.leader(topic, 0);
    }
}

/// Each internal topic has one partition, so its leader is the coordinator of all its ids.
pub(super) fn connect_to_leader(cluster: &Cluster, topic: &str) -> Connection {
    cluster.connect(cluster.leader(topic, 0))
}
