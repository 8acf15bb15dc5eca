//! A tiered topic with one partition: its clients, and the checks of its state at the end.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::client::{Client, text};
use super::consumer::{self, Isolation};
use super::placed_topic::PlacedTopic;
use super::tiered_history::TieredHistory;
use super::world::{PROGRESS_TIMEOUT, World, complete_within};
use super::{admin, producer, stored};
use barnabas_client::{EARLIEST, UpToKafka41};
use barnabas_metadata::image::topics::Partition;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_os::{clock, sim};
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_tiered_storage::list::state::ListState;

/// A segment has room for four records.
const VALUE_BYTES: usize = 200;
const BATCH_BYTES_MAX: i64 = 280;
/// What the largest local retention keeps, and the active segment.
const LOCAL_SEGMENTS_MAX: usize = 3;

/// The options that make a topic tiered, with a short local retention and no other.
pub(super) fn random_options() -> [(&'static str, &'static str); 3] {
    let local_retention = sim::pick(&[
        ("local.retention.bytes", "1"),
        ("local.retention.bytes", "1000"),
    ]);
    [
        ("remote.storage.enable", "true"),
        ("retention.ms", "-1"),
        local_retention,
    ]
}

#[derive(Clone)]
pub(super) struct TieredTopic {
    pub(super) world: Rc<World>,
    pub(super) name: &'static str,
    pub(super) history: Rc<RefCell<TieredHistory>>,
}

impl TieredTopic {
    pub(super) async fn create(world: &Rc<World>, name: &'static str, replicas: &[i32]) -> Self {
        PlacedTopic::create(world, name, replicas, &random_options()).await;
        Self {
            world: world.clone(),
            name,
            history: Rc::default(),
        }
    }

    fn client(&self) -> Client {
        Client::of_topic(&self.world, self.name)
    }

    pub(super) fn placed(&self) -> PlacedTopic {
        PlacedTopic {
            client: self.client(),
            dir_name: format!("{}-0", self.name),
        }
    }

    /// The partition in the newest committed metadata.
    pub(super) fn partition(&self) -> Partition {
        Partition::clone(self.world.image().partition(self.name, 0).unwrap())
    }

    /// Writes now and then, until the cluster is repaired.
    pub(super) async fn keep_writing(self) {
        let mut client = self.client();
        while !self.world.is_repaired.get() {
            for _ in 0..=sim::below(5) {
                if self.try_write(&mut client).await.is_none() {
                    client.forget_leader();
                    break;
                }
            }
            self.world.pause(1000).await;
        }
    }

    pub(super) async fn write(&self, count: usize) {
        let mut client = self.client();
        for _ in 0..count {
            client.retry(async |it| self.try_write(it).await).await;
        }
    }

    async fn try_write(&self, client: &mut Client) -> Option<()> {
        client.leader(0).await?;
        let attempt = self.history.borrow_mut().begin_write();
        let mut value = attempt.to_be_bytes().to_vec();
        value.resize(VALUE_BYTES, 0);
        let mut batch = BatchBuilder::new(0);
        batch.append(clock::wall_ms(), None, Some(&value), &[]);
        let request = producer::produce_request(self.name, 0, batch).with_acks(-1);
        let offset = producer::send(client, 0, &request).await?;
        let mut history = self.history.borrow_mut();
        history.saw_record(offset, attempt, "an acknowledgement");
        Some(())
    }

    /// Reads at random offsets from random replicas, until the cluster is repaired.
    pub(super) async fn keep_reading(self) {
        let mut client = self.client();
        while !self.world.is_repaired.get() {
            if let Some(start) = self.log_start(&mut client).await {
                let count = (self.history.borrow().end() - start).max(1);
                let skipped = sim::pick(&[0, sim::below(count.try_into().unwrap())]);
                let offset = start + i64::try_from(skipped).unwrap();
                let replica = sim::pick(&self.partition().replicas).0;
                self.try_read(&mut client, replica, offset).await;
            }
            self.world.pause(600).await;
        }
    }

    /// Returns the offset after the records of one response.
    async fn try_read(&self, client: &mut Client, broker: i32, offset: i64) -> Option<i64> {
        let isolation = Isolation::ReadUncommitted;
        let response = consumer::fetch_from(client, (broker, -1), 0, offset, isolation).await?;
        let records = response.records.filter(|it| !it.is_empty())?;
        let source = format!("a response of node {broker}");
        Some(
            self.history
                .borrow_mut()
                .saw_batches(offset, &records, &source),
        )
    }

    /// Asks the current leader, and checks its response.
    pub(super) async fn log_start(&self, client: &mut Client) -> Option<i64> {
        let deleted = self.world.store.content().ends_of_copies(self.name, true);
        let state = Some(self.partition()).filter(|it| it.leader.0 >= 0)?;
        let epoch = state.leader_epoch.0;
        let partition = ListOffsetsPartition::default()
            .with_current_leader_epoch(epoch)
            .with_timestamp(EARLIEST);
        let topic = ListOffsetsTopic::default()
            .with_name(text(self.name))
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic]);
        let request = UpToKafka41(request);
        let response = client.call(state.leader.0, &request).await?;
        let found = Some(&response.topics[0].partitions[0]).filter(|it| it.error_code == 0)?;
        let deleted_end = deleted.last().copied().unwrap_or(0);
        self.history
            .borrow_mut()
            .saw_start(epoch, found.offset, deleted_end);
        Some(found.offset)
    }

    pub(super) async fn await_log_start(&self) -> i64 {
        let mut client = self.client();
        client.retry(async |it| self.log_start(it).await).await
    }

    /// Asks once for the deletion of up to a third of the records.
    pub(super) async fn delete_some_records(&self) -> Option<()> {
        let mut client = self.client();
        let leader = client.leader(0).await?;
        let offset = {
            let mut history = self.history.borrow_mut();
            let most = usize::try_from(history.end() / 3).unwrap();
            let offset = i64::try_from(sim::below(most + 1)).unwrap();
            history.requested_start = history.requested_start.max(offset);
            offset
        };
        admin::delete_records_before(&mut client, leader, offset).await
    }

    pub(super) async fn lower_retention(&self) {
        let bytes: i64 = sim::pick(&[1500, 5000]);
        {
            let mut history = self.history.borrow_mut();
            let kept = bytes / BATCH_BYTES_MAX;
            history.kept_records = Some(history.kept_records.map_or(kept, |it| it.min(kept)));
            history.unlimited_from = None;
            history.apply_limit();
        }
        let option = ("retention.bytes", &*bytes.to_string());
        self.placed().set_option(option).await;
    }

    pub(super) async fn raise_retention(&self) {
        self.placed().set_option(("retention.bytes", "-1")).await;
        self.history.borrow_mut().unlimited_from = Some(self.partition().leader_epoch.0 + 1);
    }

    /// Waits until no broker applies the lower retention any more.
    pub(super) async fn await_raised_retention(&self) {
        self.world.settle().await;
        // The partitions get their options shortly after the node.
        clock::sleep(Duration::from_millis(100)).await;
        self.history.borrow_mut().kept_records = None;
    }

    /// Reads everything from the log start on at the leader; returns that start.
    pub(super) async fn check_records(&self) -> i64 {
        let mut client = self.client();
        let mut position = 0;
        let read_all = async {
            while position < self.history.borrow().end() {
                let read = async |client: &mut Client| {
                    let offset = position.max(self.log_start(client).await?);
                    if offset >= self.history.borrow().end() {
                        return Some(offset);
                    }
                    let leader = Some(self.partition().leader.0).filter(|it| *it >= 0)?;
                    self.try_read(client, leader, offset).await
                };
                position = client.retry(read).await;
            }
        };
        let what = format!("all records of {}", self.name);
        complete_within(PROGRESS_TIMEOUT, &what, read_all).await;
        self.await_log_start().await
    }

    /// Checks the records with each replica as the leader, and what the disks and the store keep.
    pub(super) async fn check_repaired(&self) {
        self.write(1).await;
        let mut replicas = Vec::from_iter(self.partition().replicas.iter().map(|it| it.0));
        for id in &replicas {
            let node = self.world.cluster.node(*id);
            let dir = self.placed().dir_name;
            let is_small = || stored::segments(node, &dir).len() <= LOCAL_SEGMENTS_MAX;
            poll("the deletion of local segments", is_small).await;
        }
        let mut start = 0;
        for _ in 0..replicas.len() {
            replicas.rotate_left(1);
            self.placed().elect(&replicas).await;
            start = self.check_records().await;
        }
        let store = &self.world.store;
        let has_expired = || {
            let ends = store.content().ends_of_copies(self.name, false);
            ends.first().is_none_or(|end| *end > start)
        };
        poll("the deletion of expired copies", has_expired).await;
        self.check_copies();
        self.check_finished_copies_stay();
    }

    /// Checks that a copy which the list has once called finished went only below an allowed start.
    fn check_finished_copies_stay(&self) {
        let image = self.world.image();
        let leader = image
            .partition(REMOTE_LOG_METADATA_TOPIC, 0)
            .unwrap()
            .leader;
        let dir = format!("{REMOTE_LOG_METADATA_TOPIC}-0");
        let list = stored::stored_log(self.world.cluster.node(leader.0), &dir);
        let key = (image.topics.topic_id(self.name).unwrap(), 0);
        let mut state = ListState::default();
        let mut ends = BTreeMap::new();
        for batch in list.values() {
            state.apply_batches(batch).unwrap();
            let finished = state.partitions.get(&key).map(|it| it.finished.values());
            ends.extend(
                finished
                    .into_iter()
                    .flatten()
                    .map(|it| (it.id, it.offsets.end)),
            );
        }
        let allowed = self.history.borrow().highest_allowed_start();
        for (id, end) in ends {
            assert!(
                end <= allowed || state.partitions[&key].finished.contains_key(&id),
                "lost copy: one up to {end} is given up, but only {allowed} is allowed"
            );
        }
    }

    /// Checks that only committed records were copied.
    pub(super) fn check_copies(&self) {
        let mut history = self.history.borrow_mut();
        if history.had_unclean_election {
            return;
        }
        for (key, bytes) in self.world.store.content().segments_of(self.name) {
            let start = i64::from_be_bytes(*bytes.first_chunk().unwrap());
            history.saw_batches(start, bytes, key);
        }
    }

    /// Waits until the store has no object of this deleted topic.
    pub(super) async fn check_deleted(&self) {
        let is_gone = || self.world.store.content().keys_of(self.name).is_empty();
        poll("the deletion of the objects of a topic", is_gone).await;
    }
}

/// Waits for a condition on the disks or the store.
pub(super) async fn poll(what: &str, condition: impl Fn() -> bool) {
    let met = async {
        while !condition() {
            clock::sleep(Duration::from_millis(100)).await;
        }
    };
    complete_within(PROGRESS_TIMEOUT, what, met).await;
}
