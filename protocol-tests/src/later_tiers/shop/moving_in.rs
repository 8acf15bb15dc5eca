//! The shop runs on Apache Kafka, and moves to three Barnabas nodes by `deploy/move.md`. Neither
//! cluster is secured, so the applications change only their addresses.

use std::fs;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::operator::{Operator, wait_until_close_behind};
use super::{Addresses, Opening, Shop, Site, Step, Workload};
use crate::cluster::{Cluster, Roles};
use crate::machines::Machines;
use crate::page::Block;
use crate::process::RunningProgram;
use crate::random::SeededRandom;
use crate::registry::Registry;
use crate::wait::{LIMIT, pause};
use crate::{Broker, BrokerKind, KafkaRelease, mirror};

const MIRROR: Block = ("2. Start the mirror", 0);
const STATUS: Block = ("2. Start the mirror", 1);
const PROMOTION: Block = ("4. Promote the topics", 0);
const QUEUE: Block = ("4. Promote the topics", 1);

const KILLS: usize = 12;

const KAFKA_OPTIONS: &[(&str, &str)] = &[
    ("offsets.topic.replication.factor", "1"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("transaction.state.log.num.partitions", "3"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("share.coordinator.state.topic.num.partitions", "3"),
    ("log.cleaner.backoff.ms", "1000"),
];

/// As `fixtures/shop/topics.yaml`, but without tiered storage.
const KAFKA_TOPICS: [&str; 4] = [
    "orders --partitions 3 --config segment.ms=5000",
    "ledger --partitions 3",
    "stock --partitions 2 --config cleanup.policy=compact --config segment.ms=5000 \
     --config min.cleanable.dirty.ratio=0.1",
    "jobs --partitions 2",
];

pub fn move_from_kafka() {
    KafkaRelease::V4_4.select();
    let Some(new) = Site::found(Opening {
        is_unsecured: true,
        ..Opening::default()
    }) else {
        return;
    };
    let old = HostedKafka::start(&new.machines);
    let mut workload = Workload::start(old.addresses());
    workload.expect_intact("the opening on Apache Kafka");

    let login = "security.protocol=PLAINTEXT\n";
    fs::write(new.machines.home().join("old.properties"), login).unwrap();
    let operator = Operator::of_page("deploy/move.md")
        .with("old:9092", &old.cluster.bootstrap())
        .with("http://old:8081", &old.registry.url())
        .with_site("new", &new.machines);
    let mut random = SeededRandom::with_printed_seed("moving in");
    let mut mirror = operator.start(&new.machines, MIRROR);
    for _ in 0..KILLS {
        pause(Duration::from_millis(random.next_u64() % 3000));
        kill(&mirror);
        mirror = operator.start(&new.machines, MIRROR);
    }
    wait_until_close_behind(&new.machines, &mirror);
    operator.run(&new.machines, STATUS);
    workload.expect_intact("the copying");

    // The last records and commits are missing when the promotion begins.
    kill(&mirror);
    workload.applications.wait_for_progress();
    workload.applications.drain_and_stop();
    let mirror = operator.start(&new.machines, MIRROR);
    operator.run(&new.machines, PROMOTION);
    mirror::stop(&mirror);
    operator.run(&new.machines, QUEUE);
    drop(old);

    let mut shop = Shop::new(workload.applications, new);
    shop.take(&Step::service("the move", |shop| {
        shop.applications.resume(&shop.machines);
    }));
}

fn kill(mirror: &RunningProgram) {
    assert_eq!(mirror.exit(), None, "{}", mirror.output());
    mirror.signal(Signal::SIGKILL);
    mirror.wait_for_exit(LIMIT);
}

/// Apache Kafka has no registry, so a single Barnabas node serves as one.
struct HostedKafka {
    cluster: Cluster,
    _registry_node: Broker,
    registry: Registry,
}

impl HostedKafka {
    /// The commands run on the machines of `tools`.
    fn start(tools: &Machines) -> Self {
        let cluster = Cluster::start(&[(BrokerKind::ApacheKafka, Roles::Both)], KAFKA_OPTIONS);
        let at = format!("--bootstrap-server {}", cluster.bootstrap());
        for topic in KAFKA_TOPICS {
            tools.ask(&format!("barnabas topics {at} --create --topic {topic}"));
        }
        tools.ask(&format!(
            "barnabas configs {at} --alter --group worker --add-config share.auto.offset.reset=earliest"
        ));
        let (registry_node, registry) = Registry::start(&[]);
        Self {
            cluster,
            _registry_node: registry_node,
            registry,
        }
    }

    fn addresses(&self) -> Addresses {
        Addresses {
            brokers: self.cluster.bootstrap(),
            registries: self.registry.url(),
            authority: String::new(),
        }
    }
}
