//! The share coordinator of this node (`ShareCoordinatorService`). Each share partition belongs to
//! a partition of `__share_group_state`, whose share partitions are one state machine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::machine::{Prune, Settings, StateMachine};
use super::records::StateRecord;
use super::requests::{DeleteTopics, Event, SharePartitionKey};
use super::wire::StateCall;
use crate::hosted::Hosted;
use crate::journal;
use crate::leaders::ImageSource;
use crate::shards::{ShardOptions, Shards};
use barnabas_base::histogram::Histogram;
use barnabas_base::logging::debug;
use barnabas_base::{LeaderEpoch, NodeId, TopicId};
use barnabas_config::BrokerConfig;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::names::SHARE_GROUP_STATE_TOPIC;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::error::Refusal;
use barnabas_protocol::records::compress::Codec;
use barnabas_replica::manager::ReplicaManager;
use barnabas_state_machine::Now;
use barnabas_state_machine::handle::WeakHandle;

const LOGGER: &str = "barnabas::coordinator::share_state::coordinator";

/// The number of records after which a round of snapshots starts early. A load then replays at most
/// about twice as many, which is about 70 MB.
const RECORDS_PER_ROUND: i64 = 250_000;

/// Serves the share partitions whose partitions of `__share_group_state` this node leads.
pub struct ShareCoordinator {
    pub(super) shards: Shards<StateMachine>,
    /// `None` unless the node serves metrics.
    write_times: Option<Mutex<Histogram>>,
}

/// What the effects of the state machines need.
#[derive(Clone)]
pub struct Pruner {
    replicas: Arc<ReplicaManager>,
    pub(super) image: ImageSource,
    tasks: Tasks,
}

impl ShareCoordinator {
    /// Creates a coordinator without state machines. `image` must not be older than the metadata of
    /// `replicas`, because the states in a topic that it lacks are deleted.
    pub fn new(
        config: &BrokerConfig,
        replicas: Arc<ReplicaManager>,
        image: ImageSource,
        tasks: Tasks,
    ) -> Self {
        let time = |ms: i32| Duration::from_millis(ms.unsigned_abs().into());
        let codec = i16::try_from(config.share_coordinator_state_topic_compression_codec).ok();
        let options = ShardOptions {
            compression: codec
                .and_then(Codec::from_bits)
                .unwrap_or(Codec::None)
                .into(),
            load_buffer_bytes: config.share_coordinator_load_buffer_size.unsigned_abs() as usize,
            commit_timeout: time(config.share_coordinator_write_timeout_ms),
        };
        let updates = config.share_coordinator_snapshot_update_records_per_snapshot;
        let snapshot_interval = time(config.share_coordinator_cold_partition_snapshot_interval_ms);
        let prune_interval = time(config.share_coordinator_state_topic_prune_interval_ms);
        let for_shards = image.clone();
        let for_keys = image.clone();
        let leader_epoch =
            Arc::new(move |key: &SharePartitionKey| key.leader_epoch_in(&for_keys()));

        let shards = Shards {
            node: NodeId(config.node_id),
            options,
            replicas: replicas.clone(),
            image: Box::new(move || for_shards()),
            new_machine: Box::new(move |partition| {
                let log = partition.clone();
                let settings = Settings {
                    updates_per_snapshot: updates.unsigned_abs(),
                    snapshot_interval,
                    prune_interval,
                    records_per_round: RECORDS_PER_ROUND,
                    leader_epoch: leader_epoch.clone(),
                    batch_bytes_max: Box::new(move || journal::batch_bytes_max(&log)),
                };
                StateMachine::new(partition.name.partition, settings)
            }),
            tasks: tasks.clone(),
            effect_context: Pruner {
                replicas,
                image,
                tasks,
            },
            shards: Default::default(),
        };
        Self {
            shards,
            write_times: config.http.is_some().then(Mutex::default),
        }
    }

    /// Sends a request to the state machine of its share partition, and waits for the response.
    pub async fn call<C: StateCall>(&self, call: C) -> Result<C::Output, Refusal> {
        let index = call.key().coordinator_index(&(self.shards.image)());
        self.call_at(index.unwrap_or(-1), call).await
    }

    /// Like [`Self::call`], if the caller already has the partition of `__share_group_state`.
    pub(super) async fn call_at<C: StateCall>(
        &self,
        index: i32,
        call: C,
    ) -> Result<C::Output, Refusal> {
        let times = self.write_times.as_ref().filter(|_| C::IS_WRITE);
        let began = times.map(|times| (times, clock::now()));
        let response = self.shards.send_to_partition(index, call).await;
        if let Some((times, began)) = began {
            let nanos = (clock::now() - began).as_nanos();
            times.lock().record(nanos.try_into().unwrap_or(u64::MAX));
        }
        response.unwrap_or_else(|code| {
            let why = format!("Unable to {}: {}", C::ACTION, code.message());
            Err(Refusal::new(code, why))
        })
    }

    /// The times of all writes so far, if the node serves metrics.
    pub fn write_times(&self) -> Option<Histogram> {
        self.write_times.as_ref().map(|times| times.lock().clone())
    }

    /// The number of partitions that are loading, active, or have failed to load.
    pub fn count_by_state(&self) -> [(&'static str, usize); 3] {
        self.shards.count_by_state()
    }

    /// Whether some share partitions of this node cannot be served yet.
    pub fn is_loading(&self) -> bool {
        self.shards.is_loading()
    }

    /// Loads the partitions with records that this node leads at startup.
    pub fn start(&self, image: &MetadataImage) {
        self.shards.start(image);
    }

    /// Follows the changes of leaders that the replicas have applied.
    pub fn apply_metadata_change(&self, image: &MetadataImage, changes: &Changes) {
        self.shards.apply_metadata_change(image, changes);
    }

    /// Deletes the states in deleted topics. A topic id is never used again, so nothing waits for
    /// that.
    pub fn remove_topics(self: &Arc<Self>, removed: &BTreeMap<TopicId, Arc<str>>) {
        if self.shards.shards.lock().is_empty() {
            return;
        }
        removed.keys().for_each(|id| self.shards.remove_topic(*id));
        let deletion = Event::DeleteTopics(DeleteTopics(removed.keys().copied().collect()));
        let this = self.clone();
        let delete = async move { this.shards.change_all(&deletion).await };
        self.shards
            .tasks
            .spawn_until_stopped("share-state-deletion", delete);
    }
}

impl SharePartitionKey {
    /// The current epoch of the partition; `None` if the cluster lacks it.
    pub(super) fn leader_epoch_in(&self, image: &MetadataImage) -> Option<LeaderEpoch> {
        let partition = image.partition_by_id(self.topic_id, self.partition)?;
        Some(partition.leader_epoch)
    }

    /// The partition of `__share_group_state` with this key, if the topic exists.
    pub(super) fn coordinator_index(&self, image: &MetadataImage) -> Option<i32> {
        crate::shards::partition_in(image, SHARE_GROUP_STATE_TOPIC, &self.to_string())
    }
}

impl Hosted for StateMachine {
    type Stored = StateRecord;
    type EffectContext = Pruner;

    const TOPIC: &'static str = SHARE_GROUP_STATE_TOPIC;
    const CONTENT: &'static str = "share partitions";

    fn begin_loading_batch(&mut self, offset: i64) {
        self.next_offset = offset;
    }

    fn finish_loading(&mut self, now: Now) {
        self.finish_replay(now);
    }

    fn perform(Prune { index, offset }: Prune, _: &WeakHandle<Self>, pruner: &Pruner) {
        let topic = (pruner.image)().topics.topic_id(Self::TOPIC);
        let partition = topic.and_then(|topic| pruner.replicas.partition(topic, index));
        let Some(partition) = partition.filter(|it| it.offsets().log_start_offset < offset) else {
            return;
        };
        pruner.tasks.spawn("share-state-pruning", async move {
            // The partition logs a fault of its disk, and another leader prunes by itself.
            if let Err(fault) = partition.delete_records(offset).await {
                debug!(partition = %partition.name, ?fault, "share state is not pruned");
            }
        });
    }

    fn log_late_change(_: &Event) {
        debug!("the states in deleted topics stay until the next round of snapshots");
    }
}
