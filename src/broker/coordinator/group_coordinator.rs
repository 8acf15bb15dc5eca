//! The group coordinator of this node
//! (`org.apache.kafka.coordinator.group.GroupCoordinatorService`). Each group belongs to a
//! partition of `__consumer_offsets`, whose groups are one state machine.
//!
//! The key of a committed offset names its topic. The offsets of a deleted topic are therefore
//! removed before offsets can be committed for a new topic of the same name. A coordinator may miss
//! that, for example in a crash, so each offset also has the id of its topic, and counts only for
//! that one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::entry::StoredRecord;
use super::group::consumer::subscription::resolve_regexes;
use super::group::records::{GroupRecord, KEY_STRING_BYTES_MAX};
use super::group::requests::{
    DeleteTopicOffsets, Event, GroupSummary, HEARTBEAT_WAIT_MAX, Heartbeat, ListGroups,
    ShareHeartbeat, ShareHeartbeatResult, StoreResolvedRegexes, SummarizeGroups,
    UnresolvedPatterns,
};
use super::group::{Effect, GroupMachine, MetadataView, Settings};
use super::hosted::Hosted;
use super::journal;
use super::shards::{ShardOptions, Shards};
use super::share_changes;
use super::share_state::Persister;
use barnabas_base::logging::{error, warn};
use barnabas_base::{NodeId, TopicId};
use barnabas_config::BrokerConfig;
use barnabas_config::options::Options;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::names::GROUP_METADATA_TOPIC;
use barnabas_os::memory;
use barnabas_os::tasks::Tasks;
use barnabas_os::two_queues::{Attempt, TwoQueues};
use barnabas_os::{clock, random};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::records::compress::{Codec, Compression};
use barnabas_replica::manager::ReplicaManager;
use barnabas_replica::partition::Partition;
use barnabas_state_machine::Now;
use barnabas_state_machine::handle::WeakHandle;
use barnabas_state_machine::request::Request;

const LOGGER: &str = "barnabas::coordinator::group_coordinator";

/// Sends requests to the groups whose partitions this node leads.
pub struct GroupCoordinator {
    shards: Shards<GroupMachine>,
    /// Whether the state machines keep their latest rebalances for the console.
    keeps_history: Arc<AtomicBool>,
}

impl GroupCoordinator {
    /// Creates a coordinator without state machines. `view` returns the current cluster metadata.
    pub fn new(
        node: NodeId,
        options: Arc<Options>,
        replicas: Arc<ReplicaManager>,
        view: Arc<dyn Fn() -> MetadataView + Send + Sync>,
        persister: Arc<Persister>,
        tasks: Tasks,
    ) -> Self {
        let effect_context = EffectContext {
            tasks: tasks.clone(),
            persister,
            resolutions: TwoQueues::default(),
        };
        let shard_options = shard_options(options.startup_config());
        let compression = shard_options.compression;
        let machine_view = view.clone();
        let keeps_history = Arc::<AtomicBool>::default();
        let machine_keeps_history = keeps_history.clone();
        let shards = Shards {
            node,
            options: shard_options,
            replicas,
            image: Box::new(move || view().image),
            new_machine: Box::new(move |partition| {
                let settings = group_settings(
                    options.clone(),
                    machine_view.clone(),
                    partition,
                    compression,
                    machine_keeps_history.clone(),
                );
                GroupMachine::new(settings)
            }),
            effect_context,
            tasks,
            shards: Default::default(),
        };
        Self {
            shards,
            keeps_history,
        }
    }

    /// Keeps the rebalances that begin from now on, for `ListRebalances`.
    pub fn keep_history(&self) {
        self.keeps_history.store(true, Ordering::Relaxed);
    }

    /// Sends a request to the state machine of a group and waits for the response.
    pub async fn send<A: Request<GroupMachine>>(
        &self,
        group: &str,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        if group.len() > KEY_STRING_BYTES_MAX {
            // Kafka cannot even decode a request with such a long group id.
            return Err(ErrorCode::InvalidGroupId);
        }
        self.shards.send(group, request).await
    }

    /// Sends a request to the state machine of a partition of `__consumer_offsets`.
    pub async fn send_to_partition<A: Request<GroupMachine>>(
        &self,
        partition: i32,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        self.shards.send_to_partition(partition, request).await
    }

    /// Handles a heartbeat of a classic member. While groups are loading every heartbeat succeeds,
    /// as in Kafka, because some clients end their session on any error.
    pub async fn heartbeat(&self, request: Heartbeat) -> Result<(), ErrorCode> {
        if request.group.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        let group = request.group.clone();
        match self.send(&group, request).await {
            Ok(response) => response,
            Err(ErrorCode::CoordinatorLoadInProgress) => Ok(()),
            Err(code) => Err(code),
        }
    }

    /// Handles a heartbeat of a share group member. The response waits a short time for partitions
    /// that are being initialized, so that the member gets them without a further heartbeat.
    pub async fn share_heartbeat(
        &self,
        mut request: ShareHeartbeat,
    ) -> Result<ShareHeartbeatResult, Refusal> {
        let group = request.group.clone();
        let deadline = clock::now() + HEARTBEAT_WAIT_MAX;
        while request.may_wait {
            let left = deadline.saturating_duration_since(clock::now());
            // The result `None` means that the heartbeat has waited for an initialization, and must
            // be sent again. The last attempt, below the loop, may not wait.
            if let Ok(answer) = clock::timeout(left, self.send(&group, request.clone())).await
                && let Some(result) = answer??
            {
                return Ok(result);
            }
            request.is_repeated = true;
            request.may_wait = clock::now() < deadline;
        }
        let result = self.send(&group, request).await??;
        Ok(result.ok_or(ErrorCode::UnknownServerError)?)
    }

    /// Returns the indexes of `groups`, grouped by their partition of `__consumer_offsets`.
    pub fn group_by_partition(&self, groups: &[Arc<str>]) -> Vec<Vec<usize>> {
        self.shards.group_by_partition(groups)
    }

    /// Sends a request to all active state machines of this node, one after the other. Partitions
    /// that cannot be loaded or move to another node are left out.
    pub async fn send_to_all<A: Request<GroupMachine> + Clone>(
        &self,
        request: &A,
    ) -> Result<Vec<A::Response>, ErrorCode> {
        self.shards.send_to_all(request).await
    }

    /// The groups of all loaded partitions, and the number of partitions whose groups are missing.
    pub async fn summaries(&self) -> (Vec<GroupSummary>, usize) {
        let (by_partition, missing) = self.shards.send_to_running(&SummarizeGroups).await;
        (by_partition.into_iter().flatten().collect(), missing)
    }

    /// Whether a group of this node has members, or is still being loaded.
    pub async fn may_have_members(&self) -> bool {
        let all = ListGroups {
            states: Vec::new(),
            types: Vec::new(),
        };
        let listed = self.send_to_all(&all).await;
        !listed.is_ok_and(|groups| groups.iter().flatten().all(|it| it.state == "Empty"))
    }

    /// Whether some groups of this node cannot be served yet, since their partition is loading.
    pub fn is_loading(&self) -> bool {
        self.shards.is_loading()
    }

    /// Starts the state machines of all partitions that this node leads at startup.
    pub fn start(&self, image: &MetadataImage) {
        self.shards.start(image);
    }

    /// Starts and stops state machines after a metadata change that the replicas have already
    /// applied.
    pub fn apply_metadata_change(&self, image: &MetadataImage, changes: &Changes) {
        self.shards.apply_metadata_change(image, changes);
    }

    /// Removes the offsets of deleted topics. Later commits belong to new topics and are kept. The
    /// removal may take as long as an offset commit.
    pub async fn remove_offsets_of_topics(&self, removed: &BTreeMap<TopicId, Arc<str>>) {
        let mut topics = Vec::with_capacity(removed.len());
        for (id, name) in removed {
            if &**name == GROUP_METADATA_TOPIC {
                self.shards.remove_topic(*id);
            } else {
                topics.push((name.clone(), *id));
            }
        }
        if !topics.is_empty() {
            let removal = DeleteTopicOffsets { topics };
            self.shards
                .change_all(&Event::DeleteTopicOffsets(removal))
                .await;
        }
    }
}

fn shard_options(config: &BrokerConfig) -> ShardOptions {
    let codec = i16::try_from(config.offsets_topic_compression_codec).ok();
    let codec = codec.and_then(Codec::from_bits).unwrap_or(Codec::None);
    let timeout_ms = u64::try_from(config.offsets_commit_timeout_ms).unwrap_or(0);
    ShardOptions {
        compression: codec.into(),
        load_buffer_bytes: usize::try_from(config.offsets_load_buffer_size).unwrap_or(1 << 20),
        commit_timeout: Duration::from_millis(timeout_ms),
    }
}

/// The settings of the state machine of one partition of `__consumer_offsets`.
fn group_settings(
    options: Arc<Options>,
    view: Arc<dyn Fn() -> MetadataView + Send + Sync>,
    partition: &Arc<Partition>,
    compression: Compression,
    keeps_history: Arc<AtomicBool>,
) -> Arc<Settings> {
    let partition = partition.clone();
    let node_bytes = memory::of_node(options.startup_config().node_memory_bytes);
    Arc::new(Settings {
        options,
        view: Box::new(move || view()),
        uuid: Box::new(random::random_uuid),
        record_fits: Box::new(move |record| record_fits(&partition, record, compression)),
        has_memory_for: Box::new(move |records| has_memory_for(records, node_bytes)),
        keeps_history,
    })
}

/// Whether the node has enough memory to apply these records.
///
/// Limiting the size of requests is not enough here: an assignment can be far larger than the
/// request that caused it, and may be computed much later. When memory is scarce, the allowed size
/// shrinks, so the largest changes are refused first.
fn has_memory_for(records: &[GroupRecord], node_bytes: usize) -> bool {
    /// The records may use only this fraction of the available memory. In memory they take several
    /// times their encoded size, and smaller changes must still fit afterwards.
    const FACTOR: usize = 64;
    // Counts a fixed amount for each change, so that the node measures its memory again after a
    // number of them.
    memory::expect_growth(512 << 10);
    if !memory::is_scarce(memory::used(), node_bytes) {
        return true;
    }
    let values = records.iter().filter_map(GroupRecord::value);
    let bytes = values.map(|it| it.len()).sum::<usize>();
    let used = memory::measure();
    let fits = FACTOR * bytes <= memory::share_of_user(used, node_bytes);
    if let Some(record) = records.first().filter(|_| !fits) {
        warn!(
            group = &**record.group(),
            bytes,
            used,
            "refused to store more for a group, since memory is short (node.memory.bytes)"
        );
    }
    fits
}

/// Whether a record fits into a batch of its own after compression, given the current limits of its
/// topic (`CoordinatorRuntime.append`).
fn record_fits(partition: &Partition, record: &GroupRecord, compression: Compression) -> bool {
    let limit = journal::batch_bytes_max(partition);
    let bytes = journal::record_batch_bytes(record, limit, compression);
    if bytes > limit {
        let partition = &partition.name;
        let group = record.group();
        error!(
            %partition, %group, bytes, limit,
            "a group record exceeds max.message.bytes of its topic and is not written"
        );
    }
    bytes <= limit
}

/// What the effects of groups need in order to run.
#[derive(Clone)]
pub struct EffectContext {
    tasks: Tasks,
    /// The client of the share coordinators, for the changes of share groups.
    persister: Arc<Persister>,
    /// Runs the resolutions of regular expressions: first with a short time limit, and those that
    /// exceed it again with a long one.
    resolutions: TwoQueues,
}

impl Hosted for GroupMachine {
    type Stored = GroupRecord;
    type EffectContext = EffectContext;

    const TOPIC: &'static str = GROUP_METADATA_TOPIC;
    const CONTENT: &'static str = "groups";

    fn finish_loading(&mut self, now: Now) {
        self.start_timers(now);
    }

    fn perform(effect: Effect, machine: &WeakHandle<Self>, context: &EffectContext) {
        let tasks = &context.tasks;
        match effect {
            Effect::ResolveRegexes {
                group,
                patterns,
                view,
            } => {
                let resolved = resolve_in_background(
                    group,
                    patterns,
                    view,
                    machine.clone(),
                    context.resolutions.clone(),
                );
                tasks.spawn_until_stopped("topics-of-patterns", resolved);
            }
            Effect::ChangeShareStates { group, change } => {
                let persister = context.persister.clone();
                let sent = share_changes::send(group, change, persister, machine.clone());
                tasks.spawn_until_stopped("share-states-of-group", sent);
            }
        }
    }

    fn log_late_change(change: &Event) {
        error!(
            ?change,
            "the offsets of deleted topics are not removed yet; groups may see them for new topics \
             of the same names"
        );
    }
}

/// Finds the topics of regular expressions on the blocking pool, and sends them to the state
/// machine.
async fn resolve_in_background(
    group: Arc<str>,
    patterns: UnresolvedPatterns,
    view: MetadataView,
    machine: WeakHandle<GroupMachine>,
    queues: TwoQueues,
) {
    let version = view.version;
    let resolved = queues.run(None, move |attempt| {
        let deadline = clock::now()
            + match attempt {
                Attempt::Short => Duration::from_millis(50),
                Attempt::Long => Duration::from_secs(10),
            };
        resolve_regexes(&patterns, &view.image, &|| clock::now() > deadline)
    });
    let resolved = resolved.await;
    if resolved.is_none() {
        warn!(
            group = &*group,
            "the regular expressions of a group take too long to match"
        );
    }
    let Some(handle) = machine.upgrade() else {
        return;
    };
    let request = StoreResolvedRegexes {
        group,
        version,
        // After a failure the result is empty. It changes nothing, and a later heartbeat requests
        // the resolution again.
        resolved: resolved.unwrap_or_default(),
    };
    // If the state machine has stopped, the next coordinator of the group resolves the regular
    // expressions again.
    let _ = handle.send(Event::StoreResolvedRegexes(request)).await;
}

#[cfg(test)]
#[path = "group_coordinator_test.rs"]
mod tests;
