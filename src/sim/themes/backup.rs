//! The continuous backup under failovers, moves and faults of the store. Each complete cut is read when it
//! appears, and `restored` compares it with the history at the end.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::task::JoinHandle;

use super::steps::sleep_ms;
use crate::client::Client;
use crate::cluster::{Cluster, REPLICATION_FACTOR};
use crate::keyed_producer::{self, COMPACTED_TOPIC, TIERED_TOPIC};
use crate::placed_topic::PlacedTopic;
use crate::restored::{self, Restored};
use crate::store::Changes;
use crate::store::Health;
use crate::tiered_topic::{self, poll};
use crate::topics::{TOPIC, TRANSACTIONAL_TOPIC};
use crate::world::{PROGRESS_TIMEOUT, World, complete_within};
use crate::{admin, consumer, faults, producer, transactional_producer};
use barnabas_backup::catalog::CutName;
use barnabas_backup::{Archive, Key};
use barnabas_base::logging::info;
use barnabas_config::BrokerConfig;
use barnabas_metadata::names::{
    GROUP_METADATA_TOPIC, REMOTE_LOG_METADATA_TOPIC, TRANSACTION_STATE_TOPIC,
};
use barnabas_os::clock;
use barnabas_os::sim::{self, process};
use barnabas_tiered_storage::objects::Objects;

const LOGGER: &str = "barnabas::sim::themes::backup";

pub(super) const OPTIONS: &str = "
    backup.enable=true
    remote.log.storage.url=s3://simulated/cluster
    remote.log.manager.task.interval.ms=500
    rlmm.config.remote.log.metadata.topic.num.partitions=1
    log.cleaner.backoff.ms=400
";

const FAULTY_TIME: Duration = Duration::from_secs(3);
const FAILOVER_TIME: Duration = Duration::from_secs(2);

/// Gives all nodes the key, and the same random interval and retention.
pub(super) fn prepare(cluster: &Cluster) {
    let key_file = cluster.nodes[0].host.dir().with_file_name("backup.key");
    std::fs::write(&key_file, "dGhlIGtleSBvZiBhIHNpbXVsYXRlZCBjbHVzdGVyISE=").unwrap();
    // With several voters, a round waits about a second for the proof that its metadata is current.
    let interval_ms = if cluster.voters().len() > 1 {
        "1300"
    } else {
        sim::pick(&["300", "500"])
    };
    let retention_ms = sim::pick(&["500", "2000", "86400000"]);
    info!(interval_ms, retention_ms, "chose the options of the backup");
    for node in &cluster.nodes {
        node.set_option("backup.key.file", key_file.to_str().unwrap());
        node.set_option("backup.interval.ms", interval_ms);
        node.set_option("backup.retention.ms", retention_ms);
    }
}

pub(super) async fn run(client: Client) {
    let world = &client.world;
    world.tolerate_everything();
    let watcher = Watcher {
        world,
        config: world.cluster.nodes[0].next_config(),
        cuts: RefCell::default(),
        newest: Cell::default(),
    };
    tokio::select! {
        biased;
        () = Box::pin(watcher.read_cuts()) => {}
        () = watcher.wake_clients_before_cuts() => {}
        () = Box::pin(break_and_repair(world, &watcher)) => {}
    }
    let cuts = watcher.cuts.take();
    restored::check(world, cuts.values());
    world.history.borrow_mut().checked_cuts = cuts.len();
}

async fn break_and_repair(world: &Rc<World>, watcher: &Watcher<'_>) {
    let clients = start_clients(world).await;
    poll("the first cut", || watcher.newest.get().is_some()).await;
    tokio::select! {
    biased;
    () = break_nodes(world) => {}
    () = break_store(world) => {}
    () = move_partitions(world) => {}
    }
    world.store.content().health = Health::Good;
    world.is_repaired.set(true);
    world.fault_is_near.notify_waiters();
    let ended = complete_within(
        PROGRESS_TIMEOUT,
        "the end of the clients",
        try_join_all(clients),
    );
    ended.await.unwrap();
    world.settle().await;
    poll("a backup that catches up", || watcher.has_caught_up()).await;
    complete_within(PROGRESS_TIMEOUT, "an idle backup", watcher.await_idle()).await;
    assert!(
        watcher.has_caught_up(),
        "stale backup: its last cut has fallen behind"
    );
}

/// Each client ends with an acknowledged operation, so the last cut has something of each.
async fn start_clients(world: &Rc<World>) -> [JoinHandle<()>; 4] {
    let (keyed, options) = if sim::one_in(2) {
        let tombstones = ("delete.retention.ms", sim::pick(&["100", "86400000"]));
        (
            COMPACTED_TOPIC,
            vec![
                ("cleanup.policy", "compact"),
                ("min.cleanable.dirty.ratio", "0.01"),
                tombstones,
            ],
        )
    } else {
        let retention = ("retention.bytes", sim::pick(&["-1", "3000"]));
        (
            TIERED_TOPIC,
            [&tiered_topic::random_options()[..], &[retention]].concat(),
        )
    };
    info!(keyed, ?options, "chose a topic");
    let replicas = || sim::shuffled(world.cluster.brokers())[..REPLICATION_FACTOR].to_vec();
    PlacedTopic::create(world, keyed, &replicas(), &options).await;
    PlacedTopic::create(world, TOPIC, &replicas(), &[]).await;
    admin::create_workload_topics(Client::new(world)).await;
    world.settle().await;
    [
        process::spawn(keyed_producer::run(Client::of_topic(world, keyed))),
        process::spawn(producer::run(Client::new(world), 0, -1)),
        process::spawn(consumer::run(Client::new(world), 0)),
        process::spawn(transactional_producer::run(world.clone(), "first")),
    ]
}

/// Few cuts are complete during the faults of `mixed`, so most seeds have short ones within a cut.
async fn break_nodes(world: &World) {
    if sim::one_in(3) {
        // The checks compare the times of cuts with those of clients, so no clock jumps.
        return faults::run_for(world, FAULTY_TIME, &[0]).await;
    }
    let end = clock::now() + FAILOVER_TIME;
    while clock::now() < end {
        world.fault_is_near.notified().await;
        sleep_ms(0..=80).await;
        let topic = sim::pick(&[REMOTE_LOG_METADATA_TOPIC, TRANSACTION_STATE_TOPIC, TOPIC]);
        let leader @ 0.. = world.image().partition(topic, 0).unwrap().leader.0 else {
            continue;
        };
        let node = world.cluster.node(leader);
        if sim::one_in(4) {
            info!("node {leader} is frozen");
            node.process().freeze();
            sleep_ms(sim::pick(&[0..=200, 900..=2800])).await;
            node.process().resume();
        } else {
            node.kill_or_stop().await;
            node.start();
        }
        world.settle().await;
    }
}

/// In half of the seeds, partitions get other replicas and leaders around the time of each cut.
async fn move_partitions(world: &Rc<World>) {
    if sim::one_in(2) {
        return std::future::pending().await;
    }
    let mut client = Client::new(world);
    loop {
        world.fault_is_near.notified().await;
        for _ in 0..3 {
            let topic = sim::pick(&[
                TOPIC,
                TRANSACTIONAL_TOPIC,
                COMPACTED_TOPIC,
                TIERED_TOPIC,
                GROUP_METADATA_TOPIC,
                TRANSACTION_STATE_TOPIC,
            ]);
            let replicas = sim::shuffled(world.cluster.brokers());
            let request = admin::reassignment((topic, 0), Some(&replicas[..REPLICATION_FACTOR]));
            client.call(client.any_broker(), &request).await;
            sleep_ms(0..=30).await;
            admin::elect_preferred_leaders(&mut client).await;
        }
    }
}

async fn break_store(world: &World) {
    use Health::*;
    loop {
        let health = sim::pick(&[Good, Good, Slow, Flaky(3), Flaky(10), Down, Full, Hanging]);
        info!(?health, "the store changes");
        world.store.content().health = health;
        sleep_ms(0..=1500).await;
    }
}

/// Reads the backup from snapshots of the store, which have none of its faults.
struct Watcher<'a> {
    world: &'a World,
    config: BrokerConfig,
    cuts: RefCell<BTreeMap<CutName, Restored>>,
    /// The cut that a restore would take now.
    newest: Cell<Option<CutName>>,
}

impl Watcher<'_> {
    async fn read_cuts(&self) {
        let store = &self.world.store;
        let key = Arc::new(Key::read(&self.config).unwrap());
        let mut checked = Changes::default();
        loop {
            let changes = store.changes();
            if changes != checked {
                let objects = Objects(Arc::new(store.snapshot()));
                self.read_kept_cuts(
                    &Archive {
                        objects,
                        key: key.clone(),
                    },
                    changes.deletions != checked.deletions,
                )
                .await;
                checked = changes;
            }
            sleep_ms(100..=100).await;
        }
    }

    /// Reads the cuts that a restore to any time within the retention would take.
    async fn read_kept_cuts(&self, archive: &Archive, has_deletions: bool) {
        let since_ms = clock::wall_ms() - self.config.backup_retention_ms;
        let catalog = archive.list_all().await.unwrap();
        let choices = catalog.choices(None, false);
        let oldest = choices.iter().find(|it| it.time_ms <= since_ms);
        let is_kept = |name: &&CutName| Some(*name) >= oldest;
        let lost = self
            .cuts
            .borrow()
            .keys()
            .filter(is_kept)
            .find(|it| !choices.contains(it))
            .copied();
        assert_eq!(lost, None, "lost cut: it is deleted before it has expired");
        for name in choices.iter().filter(is_kept) {
            let is_new = !self.cuts.borrow().contains_key(name);
            if is_new {
                // A failed upload can take effect after the whole retention period of a seed.
                let mut later = catalog.cuts.iter().filter(|it| it.id.epoch > name.id.epoch);
                let is_too_late = later.any(|it| it.time_ms <= since_ms);
                match Restored::read(archive, *name).await {
                    Ok(read) => self.cuts.borrow_mut().insert(*name, read),
                    Err(fault) if fault.is_loss() && is_too_late => continue,
                    Err(fault) => panic!("unreadable cut: {name}: {fault}"),
                };
            }
            if is_new || has_deletions {
                self.cuts.borrow()[name].check_objects(&catalog);
            }
        }
        let cuts = self.cuts.borrow();
        self.newest
            .set(choices.into_iter().find(|it| cuts.contains_key(it)));
    }

    /// A cut reads the ends of the logs within milliseconds, which random requests would rarely meet.
    async fn wake_clients_before_cuts(&self) {
        const LEAD_MS: i64 = 40;
        let interval_ms = i64::from(self.config.backup_interval_ms);
        loop {
            let last_ms = self.newest.get().map_or(0, |it| it.time_ms);
            let wait_ms = interval_ms - (clock::wall_ms() + LEAD_MS - last_ms) % interval_ms;
            clock::sleep(Duration::from_millis(wait_ms.unsigned_abs()) + sim::millis(0..=50)).await;
            self.world.fault_is_near.notify_waiters();
        }
    }

    fn has_caught_up(&self) -> bool {
        let newest = &self.cuts.borrow()[&self.newest.get().unwrap()];
        newest
            .first_missing(&self.world.history.borrow(), i64::MAX)
            .is_none()
    }

    /// Waits for some intervals without a write. The longer wait includes a renewal of the copies.
    async fn await_idle(&self) {
        let interval = Duration::from_millis(self.config.backup_interval_ms.try_into().unwrap());
        let intervals = if sim::one_in(10) { 12 } else { 2 };
        let mut quiet = 0;
        let writes = || self.world.store.changes().writes;
        while quiet < intervals {
            let before = writes();
            clock::sleep(interval).await;
            quiet = if writes() == before { quiet + 1 } else { 0 };
        }
    }
}
