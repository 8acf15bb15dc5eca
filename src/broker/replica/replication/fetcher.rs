//! The task that copies partitions from one leader (ReplicaFetcherThread).
//!
//! A request costs only the *unsettled* partitions: those that are new, have just had a result,
//! have failed, or are catching up. All others stay in the fetch session as they are.
//!
//! A leader holds a fetch until it has records. If a partition is added meanwhile, the fetcher does
//! not wait for that, because producers of that partition are waiting. It sets the request aside
//! (see `leader_link`), or abandons it with its connection and session. It also abandons a request
//! if the throttle changes for which the request omits a partition. Only waits for the leader are
//! cancelled, never an operation on a log.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::pin::pin;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use kafka_protocol::messages::{FetchResponse, ListOffsetsRequest, ListOffsetsResponse};
use tokio::sync::watch;
use tokio::task::coop::consume_budget;

use super::assignment::{AssignedPartition, Difference, FetcherAssignment};
use super::config::FetcherConfig;
use super::fetch_state::{BACKOFF, FetchState, Truncation, has_become_lasting};
use super::follower_throttle::{self, Admission, FollowerThrottle, Place};
use super::leader_link::{Exchange, FetcherId, LeaderLink, Outcome};
use super::slow_dirs::DiskWaits;
use super::worker_time::WorkerTime;
use crate::background_work::RETRY_DELAY;
use crate::changed_partitions::PartitionKey;
use crate::fault::FollowerFault;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::partition::leader_contact::ResponseTime;
use crate::quota::{Grant, Peer, Side, Transfer};
use crate::silent_leaders::LeaderWait;
use barnabas_base::logging::{debug, warn};
use barnabas_base::{Backoff, NodeId};
use barnabas_client::{ClientError, NodeConnector};
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::clock;
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_protocol::follower_fetch::{self, Fetched, FetchedRecords, FollowerPosition};

const LOGGER: &str = "barnabas::replica::replication::fetcher";

/// How long a new partition waits for the current response. A busy leader responds in this time,
/// which saves a new connection.
const ABANDON_DELAY: Duration = Duration::from_millis(1);

/// A leader that refuses all partitions for this long gets a new connection. The present one may
/// lead to another broker, which had the leader's address when it was opened.
const RECONNECT_AFTER_REFUSALS: Duration = Duration::from_secs(1);

/// The number of partitions that wait for the disk at once, which is as many as a directory has
/// threads for. With `flush.messages`, each of them syncs before the next fetch.
const CONCURRENT_WRITES_MAX: usize = 64;

type Results = BTreeMap<PartitionKey, Fetched>;

/// Copies partitions from one leader.
pub(super) struct Fetcher {
    id: FetcherId,
    /// The log directory of its partitions, if they cannot be in several.
    dir: Option<Arc<LogDir>>,
    manager: Arc<ReplicaManager>,
    config: FetcherConfig,
    assignment: watch::Receiver<FetcherAssignment>,
    metadata_version: MetadataVersion,
    partitions: BTreeMap<PartitionKey, Followed>,
    /// The partitions whose place in the next request has to be decided.
    unsettled: BTreeSet<PartitionKey>,
    /// The partitions whose log start offset has risen and may not be durable yet.
    new_starts: BTreeMap<PartitionKey, LogStartChange>,
    /// The value of `BackgroundWork::offline_count` when the fetcher last looked for offline
    /// partitions.
    offline_count: u64,
    link: LeaderLink,
    /// The delays after requests that failed as a whole.
    backoff: Backoff,
    /// Since when the connection has served no partition.
    refused_since: Option<Instant>,
    /// Logs that the leader denies this node access.
    denial: NodeDenialLog,
    /// The time of the leader's last response, which the partitions share.
    responses: Arc<ResponseTime>,
    leader_wait: Arc<LeaderWait>,
    /// The limit of the quota when it was last asked for a grant.
    applied_limit: i64,
    worker_time: WorkerTime,
    disk_waits: DiskWaits,
}

/// A rise of a log start offset.
struct LogStartChange {
    /// The offset that fetches have reported to the leader so far.
    reported: i64,
    new: i64,
}

/// A partition of this fetcher, with the position from which it is fetched next.
struct Followed {
    partition: Arc<Partition>,
    position: FollowerPosition,
    /// The records from this offset on were fetched in the current leader epoch.
    first_fetched_offset: i64,
    state: FetchState,
    throttle: FollowerThrottle,
    /// The responses of the fetcher, while they count as contact with the leader for this
    /// partition.
    shared_responses: Option<Arc<ResponseTime>>,
}

impl Followed {
    /// Whether the partition can stay in the fetch session as it is until the leader returns
    /// something for it. That is so if its fetches succeed and it keeps pace, because no change of
    /// a throttle or of the ISR can then take it out of a request.
    fn is_settled(&self) -> bool {
        matches!(self.state, FetchState::Fetching)
            && self.throttle.keeps_pace(self.position.log_end_offset)
    }

    /// Stores in the partition whether its leader currently answers the fetches for it. Only then
    /// do the responses to this fetcher count as contact with the leader, which consumers that read
    /// from this follower need (see `leader_contact`).
    fn share_responses(&mut self, responses: Option<&Arc<ResponseTime>>) {
        let epoch = self.position.leader_epoch;
        let is_served = responses.is_some();
        if self.shared_responses.is_some() == is_served {
            return;
        }
        let before = std::mem::replace(&mut self.shared_responses, responses.cloned());
        if let Some(responses) = responses.or(before.as_ref()) {
            self.partition
                .handle_event(|it, _| it.share_responses(epoch, responses, is_served));
        }
    }

    /// Whether the partition is throttled and out of sync.
    fn needs_grant(&self, node: NodeId) -> bool {
        self.partition.is_throttled(Side::Follower)
            && !self.throttle.keeps_pace(self.position.log_end_offset)
            && !self.partition.leadership().state().isr.contains(&node)
    }
}

impl Drop for Followed {
    fn drop(&mut self) {
        self.share_responses(None);
    }
}

/// Why a fetcher no longer waits for a response.
enum Interruption {
    /// A few partitions were added, and the request is still good for the others.
    NewPartitions,
    /// The request is abandoned, together with its connection and its session.
    Obsolete,
}

impl Fetcher {
    pub(super) fn new(
        id: FetcherId,
        mut assignment: watch::Receiver<FetcherAssignment>,
        config: FetcherConfig,
        connector: NodeConnector,
        manager: Arc<ReplicaManager>,
        disk_waits: DiskWaits,
    ) -> Self {
        assignment.mark_changed();
        let dir = match id.dir {
            Some(own) => manager.dirs.dir(own),
            None if manager.dirs.paths().len() == 1 => manager.dirs.dirs().pop(),
            None => None,
        };
        Self {
            link: LeaderLink::new(id.clone(), config, connector),
            leader_wait: manager.silent_leaders.add_fetcher(id.leader),
            dir,
            id,
            manager,
            config,
            assignment,
            metadata_version: MetadataVersion::OLDEST,
            partitions: BTreeMap::new(),
            unsettled: BTreeSet::new(),
            new_starts: BTreeMap::new(),
            offline_count: 0,
            backoff: BACKOFF,
            refused_since: None,
            denial: NodeDenialLog::default(),
            responses: Arc::default(),
            applied_limit: i64::MAX,
            worker_time: WorkerTime::default(),
            disk_waits,
        }
    }

    pub(super) async fn run(mut self) {
        while let Ok(has_changed) = self.assignment.has_changed() {
            if has_changed {
                self.apply_assignment().await;
            }
            if let Some(results) = self.next_results().await {
                let is_refusal = results.values().any(|it| matches!(it, Fetched::Refused(_)));
                self.count_results(&results);
                self.apply_results(results).await;
                self.reconnect_if_refused(is_refusal);
            }
        }
    }

    /// Sends the next fetch, or takes up one that was set aside, and returns the result for each
    /// partition. Returns `None` after a pause, a failure or an interruption.
    async fn next_results(&mut self) -> Option<Results> {
        if let Some(outcome) = self.link.resume(&mut self.unsettled) {
            return self.read_response(outcome).await;
        }
        if self.dir.as_ref().is_some_and(|it| it.watch.is_stuck()) {
            // A fetch at the log end needs no disk, and the leader would take it as proof that the
            // replica is in sync. So a stuck directory does not fetch at all.
            self.leader_wait.end();
            self.pause(RETRY_DELAY).await;
            return None;
        }
        if !self.new_starts.is_empty() {
            Box::pin(self.sync_new_starts()).await;
        }
        self.find_offline_partitions();
        let now = clock::now();
        let wait_max = self.update_session(now);
        if self.link.session.is_empty() {
            self.leader_wait.end();
            self.pause(wait_max).await;
            return None;
        }
        self.leader_wait.begin(now);
        self.fetch(wait_max).await
    }

    /// Syncs the new log start offsets of logs that sync every record.
    ///
    /// The leader acknowledges DeleteRecords once the fetches of its followers report the new
    /// start. So if the sync fails, the next fetch reports the old one. It is still sent, even on a
    /// full disk, because further deletions may free space.
    async fn sync_new_starts(&mut self) {
        let followed = self
            .new_starts
            .keys()
            .filter_map(|key| self.partitions.get(key));
        let partitions = Vec::from_iter(followed.map(|it| it.partition.clone()));
        let syncs = self.manager.sync_log_starts(partitions.clone());
        let failed = self.disk_waits.watch(&partitions, syncs).await;
        let failed = BTreeSet::from_iter(failed.iter().map(|it| it.key()));
        self.new_starts.retain(|key, change| {
            if let Some(it) = self.partitions.get_mut(key) {
                let start = if failed.contains(key) {
                    change.reported
                } else {
                    change.new
                };
                it.position.log_start_offset = start.min(it.partition.reader().log_start_offset());
                self.unsettled.insert(*key);
            }
            failed.contains(key)
        });
    }

    /// Marks the partitions that have gone offline as unsettled, so that they leave the session.
    /// The leader would take further fetches of such a replica as proof that it is in sync.
    fn find_offline_partitions(&mut self) {
        let count = self
            .manager
            .background
            .offline_count
            .load(Ordering::Acquire);
        if std::mem::replace(&mut self.offline_count, count) != count {
            let offline = self
                .partitions
                .iter()
                .filter(|it| it.1.partition.is_offline());
            self.unsettled.extend(offline.map(|(key, _)| *key));
        }
    }

    /// Decides which unsettled partitions are in the next request. Returns the time after which
    /// others must be added.
    fn update_session(&mut self, now: Instant) -> Duration {
        let mut wait_max = Duration::MAX;
        let mut waiting = Vec::new();

        // The closure returns whether the partition has to be looked at again before the next
        // request.
        self.unsettled.retain(|key| {
            let found = self.partitions.get_mut(key);
            let Some(it) = found.filter(|it| !it.partition.is_offline()) else {
                self.link.remove(*key);
                return false;
            };
            if self.link.is_set_aside(*key) {
                return true;
            }
            // A fetch acknowledges all records before its offset, so it waits after a failed flush.
            let end = it.position.log_end_offset;
            if it.partition.needs_flush_before_response(end) && !it.state.is_delayed(now) {
                it.partition.flush_in_background();
                it.state.fail(self.config.backoff_max, now);
            }
            if it.needs_grant(self.manager.node) && !it.state.is_delayed(now) {
                waiting.push(it.throttle.withhold(*key, self.config.wait_max, now));
                self.link.session.remove(*key);
                it.share_responses(None);
                return true;
            }
            it.throttle.admission = Admission::Free;
            if it.state.join_request(&mut wait_max, now) {
                self.link.session.set(*key, it.position)
            } else {
                self.link.session.remove(*key)
            }
            let is_served = matches!(it.state, FetchState::Fetching);
            it.share_responses(is_served.then_some(&self.responses));
            !it.is_settled()
        });
        if waiting.is_empty() {
            return wait_max;
        }
        self.applied_limit = self.manager.follower_quota.limit();
        let granted = match self.manager.follower_quota.grant(self.peer(), now) {
            Grant::Bytes(bytes) => bytes,
            Grant::Wait(wait) => return wait_max.min(wait),
        };
        follower_throttle::choose(&mut waiting, granted, &self.config.fetch);
        for Place { key, .. } in &waiting {
            let it = self.partitions.get_mut(key).expect("it is waiting");
            it.state.join_request(&mut wait_max, now);
            let position = FollowerPosition {
                bytes_max: it.throttle.grant(granted / waiting.len(), now),
                ..it.position
            };
            self.link.session.set(*key, position);
        }
        wait_max
    }

    /// Counts the records of throttled partitions for the quota.
    fn count_results(&mut self, results: &Results) {
        let mut transfer = Transfer::default();
        let now = clock::now();
        for (key, fetched) in results {
            let (Fetched::Records(records), Some(it)) = (fetched, self.partitions.get_mut(key))
            else {
                continue;
            };
            it.throttle
                .record_response(records, self.config.lag_max, now);
            if it.throttle.admission == Admission::Granted {
                transfer.granted += records.batches.len();
            } else if it.partition.is_throttled(Side::Follower) {
                transfer.in_sync += records.batches.len();
            }
        }
        if !transfer.is_empty() {
            let quota = &self.manager.follower_quota;
            quota.record(self.peer(), transfer, now);
        }
    }

    fn peer(&self) -> Peer {
        Peer {
            broker: self.id.leader,
            fetcher: self.id.index,
        }
    }

    /// Closes the connection once the leader has served no partition for
    /// `RECONNECT_AFTER_REFUSALS`. `is_refusal` is whether the last response has refused any
    /// partition.
    fn reconnect_if_refused(&mut self, is_refusal: bool) {
        // The connection counts as useless only if the leader serves none of the partitions on it.
        let is_served = |it: &Followed| matches!(it.state, FetchState::Fetching);
        if !is_refusal || self.partitions.values().any(is_served) {
            self.refused_since = None;
            return;
        }
        let now = clock::now();
        if now - *self.refused_since.get_or_insert(now) >= RECONNECT_AFTER_REFUSALS {
            self.refused_since = None;
            self.link.disconnect();
        }
    }

    async fn apply_assignment(&mut self) {
        // The block ends the borrow of the channel, which is a read lock, before the awaits below.
        let changes = {
            let assignment = self.assignment.borrow_and_update();
            self.metadata_version = assignment.metadata_version;
            assignment.take_changes()
        };
        for (key, assigned) in changes {
            consume_budget().await;
            self.remove_partition(key);
            if let Some(assigned) = assigned {
                self.add_partition(key, assigned).await;
            }
        }
    }

    fn remove_partition(&mut self, key: PartitionKey) {
        self.partitions.remove(&key);
        self.unsettled.remove(&key);
        self.link.remove(key);
    }

    async fn add_partition(&mut self, key: PartitionKey, (partition, epoch): AssignedPartition) {
        // A leader omits a partition from its responses until its offsets change. If this follower
        // has ignored the last high watermark because it came in an old epoch, it has to be sent
        // again.
        self.link.refresh(key, &mut self.unsettled);
        self.backoff = BACKOFF;
        let Some(position) = partition.follower_position(epoch) else {
            return;
        };
        let truncation = Truncation::before_first_fetch(&position, partition.high_watermark());
        let followed = Followed {
            partition,
            position,
            first_fetched_offset: position.log_end_offset,
            state: FetchState::new(),
            throttle: FollowerThrottle::default(),
            shared_responses: None,
        };
        self.partitions.insert(key, followed);
        self.unsettled.insert(key);
        if truncation.is_some() {
            self.truncate(key, truncation).await;
        }
    }

    /// Waits for `duration`, a new assignment, or the end of a request that was set aside.
    async fn pause(&mut self, duration: Duration) {
        tokio::select! {
            biased;
            _ = self.assignment.changed() => self.assignment.mark_changed(),
            () = self.link.wait_for_set_aside() => {}
            () = clock::sleep(duration) => {}
        }
    }

    /// Sends one Fetch request, which the leader may hold for at most `wait_max`.
    async fn fetch(&mut self, wait_max: Duration) -> Option<Results> {
        let version = self.metadata_version.fetch_version();
        let wait_ms = wait_max
            .min(self.config.wait_max)
            .as_micros()
            .div_ceil(1000);
        let request = self.link.session.request(version, &self.config.fetch);
        let request = request.with_max_wait_ms(wait_ms.try_into().unwrap_or(i32::MAX));
        let mut exchange = self.link.send(request, version);
        match self.wait_for(&mut exchange, wait_ms > 0).await {
            Ok(outcome) => return self.read_response(outcome).await,
            Err(Interruption::NewPartitions) if self.may_set_aside() => {
                self.link.set_aside(exchange)
            }
            Err(Interruption::NewPartitions | Interruption::Obsolete) => self.link.disconnect(),
        }
        None
    }

    /// Whether the current request may be left to the leader while another one is sent. That is not
    /// possible with throttled partitions, because the quota expects one request of a fetcher at a
    /// time.
    fn may_set_aside(&self) -> bool {
        let mut unsettled = self
            .unsettled
            .iter()
            .filter_map(|key| self.partitions.get(key));
        !self.link.has_set_aside() && unsettled.all(|it| it.throttle.admission == Admission::Free)
    }

    async fn read_response(&mut self, outcome: Outcome<FetchResponse>) -> Option<Results> {
        let response = self.finish(outcome).await?;
        match self.link.session.read_response(response) {
            Ok(results) => {
                self.backoff = BACKOFF;

                // The time counts as contact with the leader for all partitions of this fetcher.
                // While a request is set aside, the response covers only the new ones.
                if !self.link.has_set_aside() {
                    self.responses.set(clock::now());
                }
                self.unsettled.extend(results.keys());
                Some(results)
            }
            Err(code) => {
                self.pause_after_failure(code).await;
                None
            }
        }
    }

    /// Returns `None` if the request has failed or was abandoned.
    async fn list_offsets(&mut self, request: ListOffsetsRequest) -> Option<ListOffsetsResponse> {
        let version = self.metadata_version.list_offsets_version();
        let mut exchange = self.link.send(request, version);
        let outcome = self.wait_for(&mut exchange, false).await;
        let outcome = outcome.inspect_err(|_| self.link.disconnect()).ok()?;
        self.finish(outcome).await
    }

    /// Waits for the response to a request, unless a change of the partitions or the end of a
    /// request that was set aside interrupts it. `is_held` is whether the leader may delay the
    /// response until it has records.
    async fn wait_for<T>(
        &mut self,
        exchange: &mut Exchange<T>,
        is_held: bool,
    ) -> Result<Outcome<T>, Interruption> {
        let manager = &self.manager;
        let applied_limit = self.applied_limit;
        let is_released = |it: &Followed| {
            it.throttle.admission == Admission::Withheld
                && (!it.needs_grant(manager.node)
                    || manager.follower_quota.limit() != applied_limit)
        };
        let partitions = &self.partitions;
        let unsettled = &self.unsettled;
        let has_released = || {
            unsettled
                .iter()
                .filter_map(|key| partitions.get(key))
                .any(is_released)
        };
        let assignment = self.assignment.clone();
        tokio::select! {
            biased;
            outcome = exchange => Ok(outcome),
            () = self.link.wait_for_set_aside() => Err(Interruption::Obsolete),
            interruption = until_interrupted(assignment, is_held, has_released) => Err(interruption),
        }
    }

    /// Returns the response of a request, or pauses after its failure. A closed connection is
    /// recorded as a sign that the leader's process may have ended.
    async fn finish<T>(&mut self, outcome: Outcome<T>) -> Option<T> {
        let failure = match self.link.finish(outcome) {
            Ok(response) => {
                self.leader_wait.end();
                return Some(response);
            }
            Err(failure) => failure,
        };
        if matches!(failure, ClientError::Disconnected { .. })
            && self
                .manager
                .options
                .startup_config()
                .broker_exit_detection_enable
        {
            self.manager
                .lost_leader
                .record(self.id.leader, self.id.broker_epoch, clock::now());
        }
        self.pause_after_failure(failure).await;
        None
    }

    async fn pause_after_failure(&mut self, cause: impl Display) {
        let leader = self.id.leader;
        let delay = self.backoff.next_delay(self.config.backoff_max);
        if has_become_lasting(&self.backoff) {
            warn!(leader = leader.0, %cause, "cannot fetch from a leader, retrying")
        } else {
            debug!(leader = leader.0, %cause, "a request to a leader failed")
        }
        self.pause(delay).await;
    }

    /// Applies a response to its partitions: appends records, truncates logs, and delays the
    /// partitions that have failed.
    ///
    /// Unfinished writes hold locks and permits of their partitions and directories. So while there
    /// are any, this task waits for nothing else that needs a disk: if that disk hung, the writes
    /// would not be polled, and would hold up the fetcher that replaces this one.
    async fn apply_results(&mut self, mut results: Results) {
        let mut writes = FuturesUnordered::new();
        let mut truncations = Vec::new();
        for key in find_missed_markers(&self.partitions, &results, &self.disk_waits).await {
            results.remove(&key);
            truncations.push((key, Some(Truncation::AfterMissedMarker)));
        }
        let mut out_of_range = Vec::new();
        let mut moved_to_tier = Vec::new();
        self.worker_time
            .begin_response(results.values().map(record_bytes).sum());
        for (key, fetched) in results {
            let followed = &self.partitions[&key];
            let partition = followed.partition.clone();
            let position = followed.position;
            match fetched {
                Fetched::Records(records) => {
                    if self.worker_time.is_turn_over() {
                        tokio::task::yield_now().await;
                        self.worker_time.begin_turn();
                    }
                    let may_block = writes.is_empty() || self.dir.is_some();
                    writes.extend(self.begin_write(partition, position, records, may_block));
                }
                Fetched::Diverging { epoch, end_offset } => {
                    let own_end = partition.reader().end_offset_of_epoch(epoch);
                    let truncation = Truncation::after_divergence(&position, own_end, end_offset);
                    truncations.push((key, truncation));
                }
                Fetched::OutOfRange => out_of_range.push(key),
                Fetched::MovedToTier => moved_to_tier.push(key),
                Fetched::Refused(code) if follower_fetch::is_denial(code) => {
                    self.record_denial(key)
                }
                Fetched::Refused(code) => self.record_result(key, Err(code)),
            }
            if writes.len() == CONCURRENT_WRITES_MAX
                && let Some((key, stored)) = writes.next().await
            {
                self.record_result(key, stored);
            }
        }
        while let Some((key, stored)) = writes.next().await {
            self.record_result(key, stored);
        }

        // Truncations run only now that all writes have ended. They need one of the directory's
        // limited threads. The futures in `writes` are not polled while this task awaits something
        // else, so they could hold all permits for these threads, and never use them.
        for (key, truncation) in truncations {
            self.truncate(key, truncation).await;
        }
        for key in moved_to_tier {
            Box::pin(self.skip_remote_part(key)).await;
        }
        for key in out_of_range {
            if Box::pin(self.move_into_range(key)).await.is_none() {
                return;
            }
        }
        for key in &self.unsettled {
            if self.link.session.contains(*key)
                && let Some(followed) = self.partitions.get_mut(key)
            {
                followed.state.finish_request();
            }
        }
    }

    /// Stores records as far as that needs no wait, and returns the rest of the work. `may_block`
    /// is whether the append may run on this thread.
    fn begin_write(
        &mut self,
        partition: Arc<Partition>,
        position: FollowerPosition,
        records: FetchedRecords,
        may_block: bool,
    ) -> Option<BoxFuture<'static, (PartitionKey, Result<(), FollowerFault>)>> {
        let began = clock::now();
        let inline_bytes_max = if may_block {
            self.worker_time.inline_bytes_max(began)
        } else {
            0
        };
        let waits = self.disk_waits.clone();
        let mut write = Box::pin(async move {
            let stored = pin!(partition.store_fetched(position, records, inline_bytes_max));
            let stored = waits.watch(slice::from_ref(&partition), stored).await;
            (partition.key(), stored)
        });

        // Most appends are written on this thread and finish in their first poll. The others are
        // polled again by the caller, which replaces the dummy waker of this poll.
        let finished = write.as_mut().now_or_never();
        self.worker_time.record_append(began, clock::now());
        let Some((key, stored)) = finished else {
            return Some(write);
        };
        self.record_result(key, stored);
        None
    }

    /// Moves the end of a log into the leader's log. Returns `None` if the leader did not respond.
    async fn move_into_range(&mut self, key: PartitionKey) -> Option<()> {
        let followed = &self.partitions[&key];
        let name = &followed.partition.name;
        let position = followed.position;
        let [start, end] =
            follower_fetch::log_range_requests(self.manager.node, name, position.leader_epoch);
        let responses = [
            self.list_offsets(start).await?,
            self.list_offsets(end).await?,
        ];
        let range = follower_fetch::log_range(&responses);
        let truncation = range.and_then(|range| Truncation::into_range(&position, range));
        self.truncate(key, truncation).await;
        Some(())
    }

    /// Lets a log continue behind the records that its leader has only in remote storage.
    async fn skip_remote_part(&mut self, key: PartitionKey) {
        let followed = &self.partitions[&key];
        let partition = &followed.partition;
        let epoch = followed.position.leader_epoch;
        let config = partition.reader().config();
        let history = match self.manager.background.tier.get() {
            None => Err(FollowerFault::NoRemoteStore),
            // The option of the topic has not reached this node yet.
            Some(_) if config.tiering.is_none() && config.deletes_remote_part => {
                Err(FollowerFault::Outdated)
            }
            Some(tier) => tier
                .resume_point(key, epoch)
                .ok_or(FollowerFault::AwaitsRemoteHistory),
        };
        match history {
            Ok(it) => {
                self.truncate(key, Some(Truncation::BehindRemotePart(it)))
                    .await
            }
            Err(fault) => self.record_result(key, Err(fault)),
        }
    }

    /// Truncates a log on the blocking pool. `None` means that no offset to truncate to was found,
    /// which counts as a failure of the partition.
    async fn truncate(&mut self, key: PartitionKey, truncation: Option<Truncation>) {
        let Some(truncation) = truncation else {
            return self.record_result(key, Err(FollowerFault::NoCommonOffset));
        };
        // A fetcher that was replaced leaves the decision to its successor.
        if self.assignment.has_changed().is_err() {
            return;
        }
        let followed = &self.partitions[&key];
        let manager = self.manager.clone();
        let partition = followed.partition.clone();
        let position = followed.position;
        let truncated = followed
            .partition
            .run_blocking_write(move || manager.truncate(&partition, &position, &truncation));
        let truncated = self
            .disk_waits
            .watch(slice::from_ref(&followed.partition), truncated);
        let truncated = truncated.await.unwrap_or_else(|fault| Err(fault.into()));

        // The follower has not applied the high watermark of the response that caused the
        // truncation. The leader's session counts it as sent, and would not repeat it.
        self.link.refresh(key, &mut self.unsettled);
        self.record_result(key, truncated);
    }

    /// Delays a partition. The leader denies all partitions alike, so one log line stands for all.
    fn record_denial(&mut self, key: PartitionKey) {
        if let Some(followed) = self.partitions.get_mut(&key) {
            followed.state.fail(self.config.backoff_max, clock::now());
        }
        let leader = format_args!("broker {}", self.id.leader);
        self.denial.log(leader, "partitions cannot be replicated");
    }

    /// Reads the new position of a partition, and delays the partition after a failure.
    fn record_result(&mut self, key: PartitionKey, result: Result<(), impl Display>) {
        let Some(it) = self.partitions.get_mut(&key) else {
            return;
        };

        // The position is read from the log even after a failure, since a part of the batches may
        // have been appended. Without a position, the leader epoch has ended.
        let Some(position) = it.partition.follower_position(it.position.leader_epoch) else {
            return self.remove_partition(key);
        };
        if position.log_start_offset > it.position.log_start_offset {
            let reported = it.position.log_start_offset;
            let new = position.log_start_offset;
            let change = LogStartChange { reported, new };
            self.new_starts.entry(key).or_insert(change).new = new;
        }
        it.position = position;
        it.first_fetched_offset = it.first_fetched_offset.min(position.log_end_offset);
        let Err(cause) = result else { return };
        let partition = &it.partition.name;
        let leader = self.id.leader;
        if it.state.fail(self.config.backoff_max, clock::now()) {
            warn!(%partition, leader = leader.0, %cause, "cannot replicate a partition, retrying")
        } else {
            debug!(%partition, leader = leader.0, %cause, "a fetch of a partition failed")
        }
    }
}

/// The partitions whose fetched records show that their log lacks a marker.
async fn find_missed_markers(
    partitions: &BTreeMap<PartitionKey, Followed>,
    results: &Results,
    waits: &DiskWaits,
) -> Vec<PartitionKey> {
    let mut found = Vec::new();
    for (key, fetched) in results {
        let Fetched::Records(FetchedRecords { batches, .. }) = fetched else {
            continue;
        };
        let it = &partitions[key];
        let search = it
            .partition
            .misses_marker(&it.position, it.first_fetched_offset, batches);
        if waits.watch(slice::from_ref(&it.partition), search).await {
            found.push(*key);
        }
    }
    found
}

fn record_bytes(fetched: &Fetched) -> usize {
    if let Fetched::Records(records) = fetched {
        records.batches.len()
    } else {
        0
    }
}

/// Waits until no partition needs the current request, or a partition that is new or released from
/// its throttle would have to wait while the leader holds it.
async fn until_interrupted(
    mut assignment: watch::Receiver<FetcherAssignment>,
    is_held: bool,
    has_released: impl Fn() -> bool,
) -> Interruption {
    while assignment.changed().await.is_ok() {
        let Difference { kept, added } = assignment.borrow().difference();
        if kept == 0 || (is_held && (added > 0 || has_released())) {
            clock::sleep(ABANDON_DELAY).await;
            // For many new partitions, a new session is cheaper than requests without one.
            return if (1..=kept).contains(&added) {
                Interruption::NewPartitions
            } else {
                Interruption::Obsolete
            };
        }
    }
    Interruption::Obsolete
}

#[cfg(test)]
#[path = "fetcher_test.rs"]
mod tests;
