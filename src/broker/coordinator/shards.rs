//! The runtime of coordinators (`org.apache.kafka.coordinator.common.runtime.CoordinatorRuntime`).
//! It maps each key to a partition of an internal topic and runs one state machine, called a shard,
//! for each partition that this node leads.
//!
//! A partition with records is loaded as soon as this node becomes its leader, so that timeouts are
//! noticed. A partition without records gets its state machine with the first request. A state
//! machine stops at the end of the leader epoch in which it was loaded.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::hosted::Hosted;
use super::journal::{self, PartitionJournal};
use super::load;
use barnabas_base::logging::{error, info};
use barnabas_base::{LeaderEpoch, NodeId, TopicId};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::image::topics::Topic;
use barnabas_os::clock;
use barnabas_os::disk_watch::DiskWatch;
use barnabas_os::tasks::{self, Tasks};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::compress::Compression;
use barnabas_replica::fault::PartitionFault;
use barnabas_replica::manager::ReplicaManager;
use barnabas_replica::partition::Partition;
use barnabas_state_machine::Machine;
use barnabas_state_machine::driver::{self, Limits};
use barnabas_state_machine::handle::{Handle, SendError};
use barnabas_state_machine::journal::Journal;
use barnabas_state_machine::request::Request;

const LOGGER: &str = "barnabas::coordinator::shards";

/// How long a request waits for its partition to load before the client must retry.
const LOAD_WAIT_MAX: Duration = Duration::from_secs(1);

/// The options of one coordinator.
#[derive(Clone, Copy, Debug)]
pub struct ShardOptions {
    pub compression: Compression,
    /// How many bytes are read at a time while a partition is loaded.
    pub load_buffer_bytes: usize,
    /// How long a request or a change of all state machines waits for followers.
    pub commit_timeout: Duration,
}

/// Creates the state machine of a partition, which has replayed no records yet.
type NewMachine<M> = Box<dyn Fn(&Arc<Partition>) -> M + Send + Sync>;

/// All state machines of one coordinator on this node.
pub struct Shards<M: Hosted> {
    pub node: NodeId,
    pub options: ShardOptions,
    pub replicas: Arc<ReplicaManager>,
    /// Returns the current cluster metadata.
    pub image: Box<dyn Fn() -> Arc<MetadataImage> + Send + Sync>,
    pub new_machine: NewMachine<M>,
    pub tasks: Tasks,
    pub effect_context: M::EffectContext,
    /// The shards by the id of the internal topic and the partition index.
    pub shards: Mutex<BTreeMap<(TopicId, i32), Shard<M>>>,
}

/// A partition with its running or loading state machine.
pub struct Shard<M: Hosted> {
    pub(super) partition: Arc<Partition>,
    /// The leader epoch in which the state machine was loaded.
    pub(super) epoch: LeaderEpoch,
    pub(super) machine: watch::Receiver<ShardState<M>>,
    pub(super) missed_changes: MissedChanges<M>,
}

/// Changes that the next state machine must apply before it accepts requests. A state machine is
/// published under this lock, so each change reaches either the running state machine or its
/// loader.
type MissedChanges<M> = Arc<Mutex<Vec<<M as Machine>::Event>>>;

/// Whether the state machine of a partition accepts requests. A shard moves once, from `Loading` to
/// one of the others, and is replaced for another attempt.
pub(super) enum ShardState<M: Hosted> {
    Loading,
    Running {
        handle: Handle<M>,
        /// Whether changes arrived while the partition was loading.
        has_changed: bool,
    },
    /// The partition could not be loaded. The next request starts another attempt.
    Failed,
}

impl<M: Hosted> Clone for Shard<M> {
    fn clone(&self) -> Self {
        Self {
            partition: self.partition.clone(),
            epoch: self.epoch,
            machine: self.machine.clone(),
            missed_changes: self.missed_changes.clone(),
        }
    }
}

impl<M: Hosted> Shard<M> {
    /// Whether this shard will never accept a request again, and must be replaced by a new one.
    fn must_restart(&self) -> bool {
        match &*self.machine.borrow() {
            // A closed channel means that the loader task ended without a result.
            ShardState::Loading => self.machine.has_changed().is_err(),
            ShardState::Running { handle, .. } => handle.is_stopped(),
            ShardState::Failed => true,
        }
    }

    async fn send<A: Request<M>>(
        mut self,
        request: A,
        commit_timeout: Duration,
    ) -> Result<A::Response, ErrorCode> {
        let handle = self.loaded().await?;
        let response = tokio::select! {
            biased;
            response = handle.send(request.into_event()) => response,
            // The future is boxed inside an async block, so it is allocated only if the response is
            // not ready at the first poll, which most are.
            code = async { Box::pin(self.wait_for_failure(commit_timeout)).await } => return Err(code),
        };
        let response = response.map_err(|error| match error {
            SendError::Stopped => ErrorCode::NotCoordinator,
            SendError::Refused(code) => code,
        })?;
        A::extract_response(response).ok_or(ErrorCode::UnknownServerError)
    }

    /// Completes when a request can no longer succeed: the coordinator has moved, or the followers
    /// have not replicated a record within the timeout. The request itself has no timeout, because
    /// one such as JoinGroup may wait much longer for other reasons.
    async fn wait_for_failure(&self, commit_timeout: Duration) -> ErrorCode {
        let partition = &self.partition;
        loop {
            let end = partition.reader().log_end_offset();
            tokio::select! {
                biased;
                () = partition.wait_for_end_of_epoch(self.epoch) => return ErrorCode::NotCoordinator,
                () = clock::sleep(commit_timeout) => {}
            }
            if partition.high_watermark() < end && !partition.needs_flush_before_response(end) {
                return journal::client_error(&PartitionFault::CommitTimedOut);
            }
        }
    }

    /// Returns the handle of the state machine. Waits up to `LOAD_WAIT_MAX` while it is loading.
    async fn loaded(&mut self) -> Result<Handle<M>, ErrorCode> {
        let is_loaded = |machine: &ShardState<M>| !matches!(machine, ShardState::Loading);
        let had_to_wait = !is_loaded(&self.machine.borrow());
        let waiting = self.machine.wait_for(is_loaded);
        match clock::timeout(LOAD_WAIT_MAX, waiting).await {
            Err(_) => Err(ErrorCode::CoordinatorLoadInProgress),
            Ok(Err(_)) => Err(ErrorCode::NotCoordinator),
            Ok(Ok(machine)) => match &*machine {
                // This request has waited while a later change, such as the deletion of a topic,
                // was applied first. It was checked against the older metadata, and could bring
                // back an offset of that topic. So the client must retry.
                ShardState::Running {
                    has_changed: true, ..
                } if had_to_wait => Err(ErrorCode::CoordinatorLoadInProgress),
                ShardState::Running { handle, .. } => Ok(handle.clone()),
                ShardState::Loading | ShardState::Failed => Err(ErrorCode::NotCoordinator),
            },
        }
    }

    /// Returns the running state machine, which must apply this change now. If none runs, the
    /// change is left to the next one.
    fn running_machine_or_defer(&self, change: &M::Event) -> Option<Handle<M>> {
        let mut missed = self.missed_changes.lock();
        if let ShardState::Running { handle, .. } = &*self.machine.borrow()
            && !handle.is_stopped()
        {
            return Some(handle.clone());
        }
        missed.push(change.clone());
        None
    }
}

/// The partition of a key among `count` partitions (Kafka's `Utils.abs(key.hashCode())`).
pub fn partition_of(key: &str, count: i32) -> i32 {
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    hash.checked_abs().unwrap_or(0) % count.max(1)
}

/// The partition of a key in an internal topic, if that exists.
pub fn partition_in(image: &MetadataImage, topic: &str, key: &str) -> Option<i32> {
    Some(partition_of(
        key,
        partition_count(image.topics.topic_by_name(topic)?),
    ))
}

/// The broker that coordinates a key, if there is one.
pub fn leader_of(image: &MetadataImage, topic: &str, key: &str) -> Option<NodeId> {
    let partition = image.partition(topic, partition_in(image, topic, key)?)?;
    partition.has_leader().then_some(partition.leader)
}

// Requests.
impl<M: Hosted> Shards<M> {
    /// Sends a request to the state machine of a key and waits for the response.
    pub(super) async fn send<A: Request<M>>(
        &self,
        key: &str,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        let image = (self.image)();
        let topic = image.topics.topic_by_name(M::TOPIC);
        let topic = topic.ok_or(ErrorCode::NotCoordinator)?;
        let index = partition_of(key, partition_count(topic));
        self.shard(topic, index)?
            .send(request, self.options.commit_timeout)
            .await
    }

    /// Sends a request to the state machine of a partition and waits for the response.
    pub async fn send_to_partition<A: Request<M>>(
        &self,
        index: i32,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        let image = (self.image)();
        let topic = image.topics.topic_by_name(M::TOPIC);
        let shard = self.shard(topic.ok_or(ErrorCode::NotCoordinator)?, index)?;
        shard.send(request, self.options.commit_timeout).await
    }

    /// Returns the indexes of `keys`, grouped by their partition.
    pub(super) fn group_by_partition(&self, keys: &[Arc<str>]) -> Vec<Vec<usize>> {
        let image = (self.image)();
        let topic = image.topics.topic_by_name(M::TOPIC);
        let count = topic.map_or(1, |topic| partition_count(topic));
        let mut by_partition: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        for (at, key) in keys.iter().enumerate() {
            let partition = partition_of(key, count);
            by_partition.entry(partition).or_default().push(at);
        }
        by_partition.into_values().collect()
    }

    /// Sends a request to all active state machines of this node, one after the other. Partitions
    /// that cannot be loaded or move to another node are left out.
    pub(super) async fn send_to_all<A: Request<M> + Clone>(
        &self,
        request: &A,
    ) -> Result<Vec<A::Response>, ErrorCode> {
        let image = (self.image)();
        let Some(topic) = image.topics.topic_by_name(M::TOPIC) else {
            return Ok(Vec::new());
        };
        let mut replies = Vec::new();
        for index in topic.partitions.keys() {
            if !self.is_in_use(topic.id, *index) {
                continue;
            }
            let Ok(shard) = self.shard(topic, *index) else {
                continue;
            };
            match shard
                .send(request.clone(), self.options.commit_timeout)
                .await
            {
                Ok(reply) => replies.push(reply),
                Err(ErrorCode::NotCoordinator) => {}
                Err(code) => return Err(code),
            }
        }
        Ok(replies)
    }

    /// Returns the responses of the state machines that run and respond in time, and the number of
    /// the others. This starts no state machine.
    pub(super) async fn send_to_running<A: Request<M> + Clone>(
        &self,
        request: &A,
    ) -> (Vec<A::Response>, usize) {
        let running = |shard: &Shard<M>| match &*shard.machine.borrow() {
            ShardState::Running { handle, .. } => Some(handle.clone()),
            ShardState::Loading | ShardState::Failed => None,
        };
        let handles: Vec<_> = self.shards.lock().values().map(running).collect();
        let responses = handles
            .iter()
            .flatten()
            .map(|handle| clock::timeout(LOAD_WAIT_MAX, handle.send(request.clone().into_event())));
        let responses = join_all(responses).await.into_iter().flatten().flatten();
        let responses: Vec<_> = responses.filter_map(A::extract_response).collect();
        let missing = handles.len() - responses.len();
        (responses, missing)
    }

    /// Whether a partition has a shard, or needs one because this node leads it and it has records.
    fn is_in_use(&self, topic: TopicId, index: i32) -> bool {
        if self.shards.lock().contains_key(&(topic, index)) {
            return true;
        }
        let partition = self.replicas.partition(topic, index);
        partition.is_some_and(|it| it.leader_and_isr().leader == self.node && has_records(&it))
    }

    /// Applies a change to all state machines before they handle any later request. As in Kafka,
    /// the caller continues if that takes too long.
    pub(super) async fn change_all(&self, change: &M::Event) {
        let partitions: Vec<_> = self.shards.lock().keys().copied().collect();
        let changes = partitions.iter().map(|it| self.change_shard(*it, change));
        let changed = clock::timeout(self.options.commit_timeout, join_all(changes));
        if changed.await.is_err() {
            M::log_late_change(change);
        }
    }

    /// Applies a change to the state machine of one partition, or leaves it to the next one if none
    /// is running.
    async fn change_shard(&self, of: (TopicId, i32), change: &M::Event) {
        loop {
            // The map stays locked while the change is deferred, so the shard cannot be replaced in
            // between and miss it.
            let machine =
                self.shards.lock().get(&of).and_then(|it| {
                    Some((it.running_machine_or_defer(change)?, it.partition.dir()))
                });
            let Some((handle, dir)) = machine else {
                return;
            };
            // A state machine whose log refuses the change repeats it by itself.
            let changed = tokio::select! {
                biased;
                changed = handle.send(change.clone()) => changed,
                // The disk hangs. The change stays in the queue of the state machine, and the
                // application of later metadata must not wait for it.
                () = dir.watch.wait_until(DiskWatch::is_hanging) => return,
            };
            if !matches!(changed, Err(SendError::Stopped)) {
                return;
            }
        }
    }
}

// Start and end of state machines.
impl<M: Hosted> Shards<M> {
    /// Returns the state machine of a partition and starts it if necessary.
    fn shard(&self, topic: &Topic, index: i32) -> Result<Shard<M>, ErrorCode> {
        let not_here = ErrorCode::NotCoordinator;
        let partition = self.replicas.partition(topic.id, index).ok_or(not_here)?;
        let role = partition.check_leader(-1).map_err(|_| not_here)?;
        let mut shards = self.shards.lock();
        let known = shards.get(&(topic.id, index));
        if let Some(shard) = known.filter(|it| it.epoch == role.leader_epoch && !it.must_restart())
        {
            return Ok(shard.clone());
        }
        // Changes that the previous state machine never applied, because it had stopped or could
        // not be loaded, are passed on to the new one.
        let missed = known.map(|it| it.missed_changes.clone());
        let missed = missed.unwrap_or_default();
        let shard = self.start_shard(partition, role.leader_epoch, missed);
        shards.insert((topic.id, index), shard.clone());
        Ok(shard)
    }

    // This generic function must not be inlined into other crates. They would compile their own
    // copy of the driver, possibly with less optimization, and that copy would run every later
    // request of the partition.
    #[inline(never)]
    fn start_shard(
        &self,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        missed_changes: MissedChanges<M>,
    ) -> Shard<M> {
        let machine = (self.new_machine)(&partition);
        let journal = PartitionJournal::new(partition.clone(), epoch, self.options.compression);
        let context = self.effect_context.clone();
        let (sender, receiver) = watch::channel(ShardState::Loading);
        if has_records(&partition) {
            let tasks = self.tasks.clone();
            let missed = missed_changes.clone();
            let options = self.options;
            let partition = partition.clone();
            self.tasks.spawn("coordinator-loader", async move {
                match load_machine(machine, partition, options.load_buffer_bytes).await {
                    Some(machine) => {
                        let handle = start_machine(&tasks, machine, journal, context);
                        publish(handle, &missed, &sender, options.commit_timeout).await;
                    }
                    None => {
                        sender.send_replace(ShardState::Failed);
                    }
                }
            });
        } else {
            // A partition without records has no state that the deferred changes could apply to.
            missed_changes.lock().clear();
            sender.send_replace(ShardState::Running {
                handle: start_machine(&self.tasks, machine, journal, context),
                has_changed: false,
            });
        }
        Shard {
            partition,
            epoch,
            machine: receiver,
            missed_changes,
        }
    }

    /// Whether a state machine is still replaying its partition.
    pub(super) fn is_loading(&self) -> bool {
        let is_loading = |it: &Shard<M>| matches!(*it.machine.borrow(), ShardState::Loading);
        let shards = self.shards.lock();
        shards
            .values()
            .any(|it| is_loading(it) && !it.must_restart())
    }

    /// The number of state machines in each state, with the names of Kafka's metrics.
    pub(super) fn count_by_state(&self) -> [(&'static str, usize); 3] {
        let mut counts = [("loading", 0), ("active", 0), ("failed", 0)];
        for shard in self.shards.lock().values() {
            let index = match *shard.machine.borrow() {
                ShardState::Loading => 0,
                ShardState::Running { .. } => 1,
                ShardState::Failed => 2,
            };
            counts[index].1 += 1;
        }
        counts
    }

    /// Starts the state machines of all partitions that this node leads at startup.
    pub fn start(&self, image: &MetadataImage) {
        if let Some(topic) = image.topics.topic_by_name(M::TOPIC) {
            self.update_shards(topic, topic.partitions.keys().copied());
        }
    }

    /// Starts and stops state machines after a metadata change that the replicas have already
    /// applied.
    pub fn apply_metadata_change(&self, image: &MetadataImage, changes: &Changes) {
        if let Some(topic) = image.topics.topic_by_name(M::TOPIC)
            && let Some(indexes) = changes.partitions.get(&topic.id)
        {
            self.update_shards(topic, indexes.iter().copied());
        }
    }

    /// Stops the state machines of a deleted topic.
    pub fn remove_topic(&self, id: TopicId) {
        self.shards.lock().retain(|(topic, _), _| *topic != id);
    }

    /// Starts state machines for partitions with records that this node leads, and stops those of
    /// other partitions or old leader epochs.
    fn update_shards(&self, topic: &Topic, indexes: impl Iterator<Item = i32>) {
        for index in indexes {
            let partition = self.replicas.partition(topic.id, index);
            let led = partition.filter(|it| it.check_leader(-1).is_ok());
            if led.as_ref().is_some_and(|it| has_records(it)) {
                // An error here is ignored, because the next request for the partition starts
                // another attempt.
                let _ = self.shard(topic, index);
                continue;
            }
            let epoch = led.map(|it| it.leader_and_isr().leader_epoch);
            let mut shards = self.shards.lock();
            let shard = shards.get(&(topic.id, index));
            if shard.is_some_and(|it| Some(it.epoch) != epoch) {
                shards.remove(&(topic.id, index));
                if epoch.is_none() {
                    let partition = format_args!("{}-{index}", M::TOPIC);
                    info!(%partition, "this node no longer coordinates a partition");
                }
            }
        }
    }
}

fn partition_count(topic: &Topic) -> i32 {
    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
}

fn has_records(partition: &Partition) -> bool {
    let offsets = partition.offsets();
    offsets.log_end_offset > offsets.log_start_offset
}

/// Publishes a loaded state machine after it applied the changes that arrived meanwhile. `patience`
/// limits the wait for each of these changes.
async fn publish<M: Hosted>(
    handle: Handle<M>,
    missed: &MissedChanges<M>,
    sender: &watch::Sender<ShardState<M>>,
    patience: Duration,
) {
    let mut has_changed = false;
    loop {
        // The state machine is published while the empty list is locked. A concurrent change is
        // therefore either in the list, or finds the running state machine.
        let changes = {
            let mut missed = missed.lock();
            if missed.is_empty() {
                sender.send_replace(ShardState::Running {
                    handle,
                    has_changed,
                });
                return;
            }
            std::mem::take(&mut *missed)
        };
        has_changed = true;
        for change in changes {
            let changed = clock::timeout(patience, handle.send(change.clone()));
            if changed.await.is_err() {
                M::log_late_change(&change);
            }
        }
    }
}

/// Replays a partition into `machine` on the blocking pool, reading at most `bytes` at a time. Logs
/// a failure and returns `None` for it.
async fn load_machine<M: Hosted>(
    mut machine: M,
    partition: Arc<Partition>,
    bytes: usize,
) -> Option<M> {
    let name = partition.name.clone();
    let content = M::CONTENT;
    // Dozens of partitions load at once, and a smaller buffer only needs more reads.
    let share = partition.reader().config().node_bytes / 1024;
    let bytes = bytes.min(share.try_into().unwrap_or(usize::MAX));
    let work = tasks::spawn_blocking(move || {
        let loaded = load::load(&mut machine, &partition, bytes);
        loaded.map(|loaded| (machine, loaded))
    });
    match work.await {
        Ok(Ok((machine, loaded))) => {
            let duration_ms = clock::now().duration_since(loaded.since).as_millis();
            info!(partition = %name, records = loaded.records, duration_ms, "loaded {content}");
            Some(machine)
        }
        Ok(Err(fault)) => {
            error!(partition = %name, %fault, "the {content} of a partition cannot be loaded");
            None
        }
        Err(_) => {
            error!(partition = %name, "loading the {content} of a partition panicked");
            None
        }
    }
}

/// Starts the timers of a loaded state machine, and spawns the task that runs it.
fn start_machine<M: Hosted>(
    tasks: &Tasks,
    mut machine: M,
    journal: PartitionJournal<M::Stored>,
    context: M::EffectContext,
) -> Handle<M> {
    machine.finish_loading(driver::now(journal.end_offset()));
    driver::spawn(
        tasks,
        M::CONTENT,
        Limits::default(),
        machine,
        journal,
        move |effect, machine| M::perform(effect, machine, &context),
    )
}

#[cfg(test)]
#[path = "shards_test.rs"]
mod tests;
