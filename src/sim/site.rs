//! One of two clusters between which topics are mirrored: its applications and its stored logs.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::task::JoinHandle;

use super::client::Client;
use super::node::{BROKER_PORT, SimNode};
use super::site_reader::{Content, Partition, SiteReader};
use super::stored::{StoredLog, find_replica_dir, stored_log, stray_batches};
use super::topics::{TOPIC, TRANSACTIONAL_TOPIC};
use super::world::{PROGRESS_TIMEOUT, World, complete_within};
use super::{consumer, producer, transactional_producer};
use barnabas_client::{ClusterOptions, Security};
use barnabas_os::sim::process;
use barnabas_protocol::records::batch::Batch;

/// The partition that the group reads.
pub(super) const CONSUMED: Partition = (TOPIC, 0);

/// The partitions that get records.
pub(super) const WRITTEN: [Partition; 3] =
    [CONSUMED, (TRANSACTIONAL_TOPIC, 0), (TRANSACTIONAL_TOPIC, 1)];

pub(super) struct Site {
    pub(super) world: Rc<World>,
    /// The group has read the present records of this site below this offset, and none after it.
    pub(super) consumed_end: Cell<i64>,
    applications: RefCell<Vec<JoinHandle<()>>>,
}

impl Site {
    pub(super) fn new(world: &Rc<World>) -> Rc<Self> {
        Rc::new(Self {
            world: world.clone(),
            consumed_end: Cell::new(0),
            applications: RefCell::default(),
        })
    }

    /// How the mirror and its operator reach this site.
    pub(super) fn access(&self) -> ClusterOptions {
        let cluster = &self.world.cluster;
        let address = |id| cluster.node(id).address(BROKER_PORT).to_string();
        let servers = Vec::from_iter(cluster.brokers().into_iter().map(address));
        ClusterOptions {
            bootstrap_servers: servers.join(","),
            security: Security::default(),
            client_id: "mirror".to_owned(),
            request_timeout: Duration::from_secs(2),
            api_timeout: Duration::from_secs(4),
        }
    }

    /// Starts an idempotent producer, a transactional one and the group.
    pub(super) fn start_applications(self: &Rc<Self>) {
        let world = &self.world;
        world.is_repaired.set(false);
        world.history.borrow_mut().forget_records();
        self.applications.replace(vec![
            process::spawn(producer::run(Client::new(world), CONSUMED.1, -1)),
            process::spawn(transactional_producer::run(world.clone(), "first")),
            process::spawn(self.clone().consume()),
        ]);
    }

    /// Lets each producer end with an acknowledged operation.
    pub(super) async fn stop_applications(&self) {
        self.world.is_repaired.set(true);
        self.world.fault_is_near.notify_waiters();
        let ended = try_join_all(self.applications.take());
        let ended = complete_within(PROGRESS_TIMEOUT, "the end of the applications", ended);
        ended.await.unwrap();
    }

    pub(super) fn kill_applications(&self) {
        self.applications.take().iter().for_each(JoinHandle::abort);
    }

    /// Continues at the offset of the group, which a mirror may have brought here.
    async fn consume(self: Rc<Self>) {
        let mut client = Client::new(&self.world);
        let mut reader = SiteReader::new(&self.world, CONSUMED);
        reader.position = self.committed_offset().await.max(0);
        while !self.world.is_repaired.get() {
            reader.read().await;
            let position = reader.position;
            self.consumed_end.update(|it| it.max(position));
            if let Some(coordinator) = consumer::find_coordinator(&mut client).await {
                consumer::commit(&mut client, coordinator, CONSUMED.1, position).await;
            }
            self.world.pause(500).await;
        }
    }

    /// The offset of the group, or -1.
    pub(super) async fn committed_offset(&self) -> i64 {
        let fetch = async |client: &mut Client| {
            let coordinator = consumer::find_coordinator(client).await?;
            let commit = consumer::last_commit(client, coordinator, CONSUMED.1).await?;
            // This group commits no epochs. The coordinator adds one if the offset may be in a tail
            // that was set aside, and no leader responds. Consumers then ask the leader themselves.
            (commit.committed_leader_epoch < 0).then_some(commit.committed_offset)
        };
        Client::new(&self.world).retry(fetch).await
    }

    /// The batches on the disk of the leader. The site must have settled.
    pub(super) fn log(&self, partition: Partition) -> Vec<Content> {
        let image = self.world.image();
        let Some(state) = image.partition(partition.0, partition.1) else {
            return Vec::new();
        };
        let log = log_on(self.world.cluster.node(state.leader.0), partition);
        let mut batches = Vec::from_iter(log.values().map(|it| content(it)));
        batches.dedup();
        batches
    }

    pub(super) fn end(&self, partition: Partition) -> i64 {
        self.log(partition).last().map_or(0, |it| it.next_offset)
    }

    pub(super) fn replicas(&self, (topic, index): Partition) -> Vec<&SimNode> {
        let image = self.world.image();
        let ids = image.partition(topic, index).into_iter();
        let ids = ids.flat_map(|it| it.replicas.iter());
        ids.map(|id| &**self.world.cluster.node(id.0)).collect()
    }

    /// The log on the disk of each replica.
    pub(super) fn replica_logs(&self, partition: Partition) -> Vec<StoredLog> {
        let replicas = self.replicas(partition).into_iter();
        replicas.map(|it| log_on(it, partition)).collect()
    }
}

/// The batches of a partition that a node has set aside.
pub(super) fn set_aside_on(node: &SimNode, (topic, index): Partition) -> Vec<Content> {
    let batches = stray_batches(node, &format!("{topic}-{index}."));
    batches.iter().map(|it| content(it)).collect()
}

/// An empty log may have no directory.
fn log_on(node: &SimNode, (topic, index): Partition) -> StoredLog {
    let name = format!("{topic}-{index}");
    let log = find_replica_dir(node, &name).map(|_| stored_log(node, &name));
    log.unwrap_or_default()
}

fn content(batch: &[u8]) -> Content {
    Content::of(&Batch::parse(batch).unwrap())
}
