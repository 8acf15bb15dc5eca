//! One broker runs out of space or descriptors for a while, in the middle of some work. Nothing that
//! was acknowledged may be lost, no directory may go offline, and the work must end by itself.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{join, join_all};

use super::steps::{sleep_ms, stir_clients};
use crate::admin;
use crate::client::Client;
use crate::faults::divert;
use crate::node::{BROKER_PORT, SimNode};
use crate::pipelined_producer::{Library, PipelinedProducer};
use crate::placed_topic::{LARGE_BYTES, PlacedTopic};
use crate::stored::segments;
use crate::world::{PROGRESS_TIMEOUT, World, complete_within};
use barnabas_base::logging::info;
use barnabas_os::disk::Disk;
use barnabas_os::sim;
use barnabas_os::sim::net::{Detour, Link};
use barnabas_os::sim_disk::Lack;
use barnabas_protocol::records::batch::Batches;

const LOGGER: &str = "barnabas::sim::themes::shortages";

/// Background work is frequent, so that it meets a short lack.
pub(super) const OPTIONS: &str = "
    log.initial.task.delay.ms=500
    log.retention.check.interval.ms=500
    log.cleaner.backoff.ms=500
    log.segment.delete.delay.ms=300
    log.flush.offset.checkpoint.interval.ms=3000
    log.flush.start.offset.checkpoint.interval.ms=3000
    replica.fetch.backoff.ms=200
";

/// The most files that can be opened before descriptors run out. A truncation must not pass its own
/// check and fail afterwards, since that takes the directory offline.
const OPENS_MAX: usize = 7;

const SYNC_ALL: (&str, &str) = ("flush.messages", "1");

pub(super) async fn run(client: Client) {
    let world = client.world;
    let brokers = sim::shuffled(world.cluster.brokers());
    let node = world.cluster.node(brokers[0]).clone();
    let victim = Victim {
        world,
        node,
        brokers,
    };
    victim.take_pipelined_batches().await;
    for work in sim::shuffled(0..6).into_iter().take(3) {
        match work {
            0 => victim.delete_expired_records().await,
            1 => victim.compact().await,
            2 => victim.create_deleted_topic_again().await,
            3 => victim.flush_as_follower().await,
            4 => victim.truncate().await,
            _ => victim.restart_on_full_disk().await,
        }
        victim.world.settle().await;
    }
}

struct Victim {
    world: Rc<World>,
    node: Rc<SimNode>,
    /// All brokers, with the victim first.
    brokers: Vec<i32>,
}

impl Victim {
    async fn take_pipelined_batches(&self) {
        const NAME: &str = "pipelined";
        let mut client = Client::new(&self.world);
        let mut producers = Vec::new();
        for library in [Library::Librdkafka, Library::Java] {
            let mut producer = PipelinedProducer::start(&mut client, library, NAME).await;
            producer.large_key_bytes = LARGE_BYTES;
            producers.push(producer);
        }
        let is_lack_first = sim::one_in(2);
        self.set_lack(is_lack_first.then(random_lack));
        let replicas = sim::shuffled(self.brokers[..sim::pick(&[1, 3])].to_vec());
        let mut topic = PlacedTopic::create(&self.world, NAME, &replicas, &[]).await;
        if !is_lack_first {
            topic.write(1, 1).await;
            self.set_lack(Some(random_lack()));
        }
        // A producer sends further batches only while a refusal is on its way.
        self.world.cluster.set_links_to_clients(Link {
            delay_ms_max: 60,
            ..Link::HEALTHY
        });
        let deliveries = join_all(producers.iter_mut().map(|it| it.deliver(8)));
        let deliveries = complete_within(PROGRESS_TIMEOUT, "pipelined batches", deliveries);
        join(deliveries, self.end_lack_after_ms(sim::below(300))).await;
        self.world.cluster.set_links_to_clients(Link::HEALTHY);
        self.world.settle().await;
        let log = topic.stored_on(self.node.id());
        producers.iter().for_each(|producer| producer.check(&log));
    }

    async fn delete_expired_records(&self) {
        let mut topic = self.own_topic("expired").await;
        topic.write(sim::pick(&[1, 4]), LARGE_BYTES).await;
        let lack = random_lack();
        self.set_lack(Some(lack));
        topic.set_option(("retention.ms", "1")).await;
        let is_empty = || topic.stored_on(self.node.id()).is_empty();
        if lack == Lack::Space {
            poll("retention on a full disk", is_empty).await;
        }
        self.end_lack_after_ms(1500).await;
        poll("retention after a lack", is_empty).await;
    }

    async fn compact(&self) {
        let mut topic = self.own_topic("compacted").await;
        topic.write(5, LARGE_BYTES).await;
        self.set_lack(Some(random_lack()));
        topic.set_option(("cleanup.policy", "compact")).await;
        self.end_lack_after_ms(1500).await;
        let is_compacted = || topic.stored_on(self.node.id()).into_keys().eq([3, 4]);
        poll("compaction after a lack", is_compacted).await;
    }

    /// The checkpoints name topics, so the log start offset of one could apply to its successor.
    async fn create_deleted_topic_again(&self) {
        let mut topic = self.own_topic("reused").await;
        let id = self.node.id();
        topic.write(5, 1).await;
        admin::delete_records_before(&mut topic.client, id, 4).await;
        sleep_ms(3000..=4000).await;
        self.set_lack(Some(random_lack()));
        topic.delete().await;
        self.end_lack_after_ms(200).await;
        let mut topic = self.own_topic("reused").await;
        topic.write(2, 1).await;
        let acknowledged = topic.stored_on(id);
        self.world.tolerate(&[], usize::MAX);
        self.node.kill();
        self.node.start();
        self.world.settle().await;
        assert!(
            topic.stored_on(id) == acknowledged,
            "lost record: in a topic with the name of a deleted one"
        );
    }

    /// Each record begins a segment, and descriptors run out at each step from the roll to the flush.
    async fn flush_as_follower(&self) {
        let replicas = [self.brokers[1], self.node.id()];
        let mut topic = PlacedTopic::create(&self.world, "synced", &replicas, &[SYNC_ALL]).await;
        topic.write(1, LARGE_BYTES).await;
        for opens_left in 0..=OPENS_MAX {
            self.set_lack(Some(Lack::Descriptors { opens_left }));
            let write = async {
                let offset = topic.send(topic.request(LARGE_BYTES)).await;
                let segment = &segments(&self.node, &topic.dir_name)[&offset];
                let durable = self.node.host.durable_content(segment);
                assert!(
                    Batches::new(&durable).any(|batch| batch.is_ok()),
                    "a follower has acknowledged offset {offset} before its flush"
                );
            };
            join(write, self.end_lack_after_ms(500)).await;
        }
    }

    /// The victim leads, stores records that no follower gets, and is replaced.
    async fn truncate(&self) {
        let options = Vec::from_iter(sim::one_in(2).then_some(SYNC_ALL));
        let mut topic = PlacedTopic::create(&self.world, "diverged", &self.brokers, &options).await;
        let bytes = sim::pick(&[100, LARGE_BYTES]);
        topic.write(sim::below(5), bytes).await;
        let mut replicas = self.brokers.clone();
        replicas.rotate_left(1);
        let followers = [0, 1].map(|at| self.world.cluster.node(replicas[at]).host.ip());
        let address = [self.node.address(BROKER_PORT)];
        let cut = divert(
            &followers,
            &address,
            Detour::Refused,
            Duration::from_secs(1),
        );
        let diverge = async {
            for _ in 0..2 {
                topic.send(topic.request(bytes).with_acks(1)).await;
            }
            self.set_lack(Some(random_lack()));
            topic.elect(&replicas).await;
        };
        join(cut, diverge).await;
        join(topic.write(1, 1), self.end_lack_after_ms(500)).await;
        let agrees = || topic.stored_on(self.node.id()) == topic.stored_on(replicas[0]);
        poll("a truncation after a lack", agrees).await;
    }

    async fn restart_on_full_disk(&self) {
        let mut kept = self.own_topic("kept").await;
        let mut deleted = self.own_topic("deleted").await;
        kept.write(1 + sim::below(9), 100).await;
        deleted.write(1 + sim::below(9), 100).await;
        let acknowledged = kept.stored_on(self.node.id());
        self.world.tolerate(&[], usize::MAX);
        self.set_lack(Some(Lack::Space));
        stir_clients(&self.world).await;
        self.node.kill_or_stop().await;
        self.node.start();
        sleep_ms(0..=3000).await;
        deleted.delete().await;
        let is_removed = || {
            let dirs = self.node.config.data_dirs();
            let mut entries = dirs
                .iter()
                .flat_map(|dir| Disk.list(Path::new(dir)).unwrap());
            !entries
                .any(|it| it.name.starts_with(&deleted.dir_name) && !it.name.ends_with("-stray"))
        };
        poll("a deletion on a full disk", is_removed).await;
        self.set_lack(None);
        // A log whose recovery needs space is offline until the next start.
        self.node.kill_or_stop().await;
        self.node.start();
        kept.write(1, 1).await;
        let stored = kept.stored_on(self.node.id());
        assert!(
            stored.iter().take(acknowledged.len()).eq(&acknowledged),
            "lost record: after a start on a full disk"
        );
    }

    /// Creates a topic without followers, so that no other replica hides a loss or a stall.
    async fn own_topic(&self, name: &'static str) -> PlacedTopic {
        PlacedTopic::create(&self.world, name, &[self.node.id()], &[]).await
    }

    fn set_lack(&self, lack: Option<Lack>) {
        info!(?lack, "the resources of node {} change", self.node.id());
        self.node.host.set_lack(lack);
    }

    async fn end_lack_after_ms(&self, ms: usize) {
        sleep_ms(ms..=ms + 100).await;
        self.set_lack(None);
    }
}

fn random_lack() -> Lack {
    let opens_left = sim::pick(&[0, sim::below(OPENS_MAX + 1)]);
    sim::pick(&[Lack::Space, Lack::Descriptors { opens_left }])
}

/// Waits for a condition on files.
async fn poll(what: &str, condition: impl Fn() -> bool) {
    let met = async {
        while !condition() {
            sleep_ms(200..=200).await;
        }
    };
    complete_within(PROGRESS_TIMEOUT / 2, what, met).await;
}
