//! The task that copies partitions from one leader, with one request at a time
//! (ReplicaFetcherThread).
//!
//! A leader holds a fetch until it has records. If a partition is added meanwhile, the fetcher
//! abandons the request and its connection, because producers of that partition are waiting. The
//! same happens if the throttle changes for which the request omits a partition. Only waits for the
//! leader are cancelled, never an operation on a log.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kafka_protocol::protocol::Request;
use tokio::sync::watch;
use tracing::{debug, warn};

use super::config::FetcherConfig;
use super::fetch_state::{BACKOFF, FetchState, Truncation, has_become_lasting};
use super::follower_append::run_blocking;
use super::follower_throttle::{self, Admission, FollowerThrottle, Place};
use crate::base::{Backoff, LeaderEpoch, NodeId};
use crate::client::{Connection, NodeConnector};
use crate::metadata::version::MetadataVersion;
use crate::os::clock;
use crate::os::node_denial::NodeDenialLog;
use crate::protocol::follower_fetch::{self, Fetched, FollowerPosition, FollowerSession};
use crate::replica::changed_partitions::PartitionKey;
use crate::replica::fault::FollowerFault;
use crate::replica::manager::ReplicaManager;
use crate::replica::partition::Partition;
use crate::replica::quota::{Grant, Peer, Side, Transfer};

/// How long a new partition waits for the current response. A busy leader responds in this time,
/// which saves a new connection.
const ABANDON_DELAY: Duration = Duration::from_millis(1);

/// A leader that refuses all partitions for this long gets a new connection. The present one may
/// lead to another broker, which had the leader's address when it was opened.
const RECONNECT_AFTER_REFUSALS: Duration = Duration::from_secs(1);

/// The number of partitions that wait for the disk at once. After a change of leader, each of them
/// syncs its leader epochs.
const CONCURRENT_WRITES_MAX: usize = 16;

/// The process of a leader, and the number of a fetcher among those for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FetcherId {
    pub(super) leader: NodeId,
    pub(super) broker_epoch: i64,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) index: u32,
}

/// Partitions, each with the leader epoch in which it is followed.
pub(super) type AssignedPartitions = BTreeMap<PartitionKey, (Arc<Partition>, LeaderEpoch)>;

/// The work of a fetcher, which ends when the sender of its assignments is dropped.
pub(super) struct FetcherAssignment {
    pub(super) partitions: AssignedPartitions,
    pub(super) metadata_version: MetadataVersion,
}

/// Copies partitions from one leader.
pub(super) struct Fetcher {
    id: FetcherId,
    manager: Arc<ReplicaManager>,
    config: FetcherConfig,
    connector: NodeConnector,
    assignment: watch::Receiver<FetcherAssignment>,
    metadata_version: MetadataVersion,
    partitions: BTreeMap<PartitionKey, Followed>,
    connection: Option<Connection>,
    session: FollowerSession,
    /// The delays after requests that failed as a whole.
    backoff: Backoff,
    /// Since when the connection has served no partition.
    refused_since: Option<Instant>,
    denial: NodeDenialLog,
    contact_recorded_at: Option<Instant>,
    /// The limit of the quota when it was last asked for a grant.
    applied_limit: i64,
}

struct Followed {
    partition: Arc<Partition>,
    position: FollowerPosition,
    /// The records from this offset on were fetched in the current leader epoch.
    first_fetched_offset: i64,
    state: FetchState,
    throttle: FollowerThrottle,
}

impl Followed {
    fn is(&self, (partition, epoch): &(Arc<Partition>, LeaderEpoch)) -> bool {
        Arc::ptr_eq(&self.partition, partition) && self.position.leader_epoch == *epoch
    }

    /// Whether the partition is throttled and out of sync.
    fn needs_grant(&self, node: NodeId) -> bool {
        self.partition.is_throttled(Side::Follower)
            && !self.throttle.keeps_pace(self.position.log_end_offset)
            && !self.partition.leadership().state().isr.contains(&node)
    }
}

impl Fetcher {
    pub(super) fn new(
        id: FetcherId,
        mut assignment: watch::Receiver<FetcherAssignment>,
        config: FetcherConfig,
        connector: NodeConnector,
        manager: Arc<ReplicaManager>,
    ) -> Self {
        assignment.mark_changed();
        Self {
            id,
            manager,
            config,
            connector,
            assignment,
            metadata_version: MetadataVersion::OLDEST,
            partitions: BTreeMap::new(),
            connection: None,
            session: FollowerSession::default(),
            backoff: BACKOFF,
            refused_since: None,
            denial: NodeDenialLog::default(),
            contact_recorded_at: None,
            applied_limit: i64::MAX,
        }
    }

    pub(super) async fn run(mut self) {
        while let Ok(has_changed) = self.assignment.has_changed() {
            if has_changed {
                self.apply_assignment().await;
            }
            let (positions, wait_max) = self.next_positions(clock::now());
            if positions.is_empty() {
                self.pause(wait_max).await;
            } else if let Some(results) = self.fetch(positions, wait_max).await {
                let is_refusal = results.values().any(|it| matches!(it, Fetched::Refused(_)));
                self.count_results(&results);
                self.apply_results(results).await;
                self.reconnect_if_refused(is_refusal);
                self.record_contact();
            }
        }
    }

    /// The sorted partitions of the next request, and the time after which others must be added.
    fn next_positions(
        &mut self,
        now: Instant,
    ) -> (Vec<(PartitionKey, FollowerPosition)>, Duration) {
        let (mut wait_max, mut waiting) = (Duration::MAX, Vec::new());
        let mut positions = Vec::with_capacity(self.partitions.len());
        for (key, it) in &mut self.partitions {
            let is_online = !it.partition.is_offline();
            if is_online && it.needs_grant(self.manager.node) && !it.state.is_delayed(now) {
                waiting.push(it.throttle.withhold(*key, self.config.wait_max, now));
                continue;
            }
            it.throttle.admission = Admission::Free;
            if is_online && it.state.join_request(&mut wait_max, now) {
                positions.push((*key, it.position));
            }
        }
        if waiting.is_empty() {
            return (positions, wait_max);
        }
        self.applied_limit = self.manager.follower_quota.limit();
        let granted = match self.manager.follower_quota.grant(self.peer(), now) {
            Grant::Bytes(bytes) => bytes,
            Grant::Wait(wait) => return (positions, wait_max.min(wait)),
        };
        follower_throttle::choose(&mut waiting, granted, &self.config.fetch);
        for Place { key, .. } in &waiting {
            let it = self.partitions.get_mut(key).expect("it is waiting");
            it.state.join_request(&mut wait_max, now);
            let position = FollowerPosition {
                bytes_max: it.throttle.grant(granted / waiting.len(), now),
                ..it.position
            };
            positions.push((*key, position));
        }
        positions.sort_by_key(|(key, _)| *key);
        (positions, wait_max)
    }

    /// Counts the records of throttled partitions for the quota.
    fn count_results(&mut self, results: &BTreeMap<PartitionKey, Fetched>) {
        let (mut transfer, now) = (Transfer::default(), clock::now());
        for (key, fetched) in results {
            let (Fetched::Records(records), Some(it)) = (fetched, self.partitions.get_mut(key))
            else {
                continue;
            };
            it.throttle.record_response(records, now);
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

    fn reconnect_if_refused(&mut self, is_refusal: bool) {
        let is_served = |it: &Followed| matches!(it.state, FetchState::Fetching);
        if !is_refusal || self.partitions.values().any(is_served) {
            self.refused_since = None;
            return;
        }
        let now = clock::now();
        if now - *self.refused_since.get_or_insert(now) >= RECONNECT_AFTER_REFUSALS {
            (self.connection, self.refused_since) = (None, None);
            self.session.reset();
        }
    }

    /// Stores in the partitions that their leader serves them, which decides about reads of consumers.
    /// Responses omit idle partitions, and a visit to all of them is too costly for every response.
    fn record_contact(&mut self) {
        let (now, interval) = (clock::now(), self.config.contact_interval);
        if self
            .contact_recorded_at
            .is_some_and(|at| now - at < interval)
        {
            return;
        }
        self.contact_recorded_at = Some(now);
        for followed in self.partitions.values() {
            let was_requested = followed.throttle.admission != Admission::Withheld;
            if was_requested && matches!(followed.state, FetchState::Fetching) {
                let epoch = followed.position.leader_epoch;
                followed
                    .partition
                    .handle_event(|it, _| it.leader_responded(epoch, now));
            }
        }
    }

    async fn apply_assignment(&mut self) {
        let assigned = {
            let assignment = self.assignment.borrow_and_update();
            self.metadata_version = assignment.metadata_version;
            assignment.partitions.clone()
        };
        self.partitions
            .retain(|key, it| assigned.get(key).is_some_and(|assigned| it.is(assigned)));
        for (key, (partition, epoch)) in assigned {
            if self.partitions.contains_key(&key) {
                continue;
            }
            // The session may count a high watermark as sent that was ignored for its old epoch.
            self.session.reset();
            self.backoff = BACKOFF;
            let Some(position) = partition.follower_position(epoch) else {
                continue;
            };
            let (committed, gap) = (
                partition.high_watermark(),
                partition.reader().unverified_gap(),
            );
            let truncation = Truncation::before_first_fetch(&position, committed, gap);
            let followed = Followed {
                partition,
                position,
                first_fetched_offset: position.log_end_offset,
                state: FetchState::new(),
                throttle: FollowerThrottle::default(),
            };
            self.partitions.insert(key, followed);
            if truncation.is_some() {
                self.truncate(key, truncation).await;
            }
        }
    }

    /// Waits for `duration` or a new assignment.
    async fn pause(&mut self, duration: Duration) {
        tokio::select! {
            biased;
            _ = self.assignment.changed() => self.assignment.mark_changed(),
            () = clock::sleep(duration) => {}
        }
    }

    async fn fetch(
        &mut self,
        positions: Vec<(PartitionKey, FollowerPosition)>,
        wait_max: Duration,
    ) -> Option<BTreeMap<PartitionKey, Fetched>> {
        let version = self.metadata_version.fetch_version();
        let wait_ms = wait_max
            .min(self.config.wait_max)
            .as_micros()
            .div_ceil(1000);
        let request = self.session.request(positions, version, &self.config.fetch);
        let request = request.with_max_wait_ms(wait_ms.try_into().unwrap_or(i32::MAX));
        let response = self.call(&request, version, wait_ms > 0).await?;
        match self.session.read_response(response) {
            Ok(results) => {
                self.backoff = BACKOFF;
                Some(results)
            }
            Err(code) => {
                self.pause_after_failure(code).await;
                None
            }
        }
    }

    /// Sends a request to the leader. Returns `None` if it has failed or was abandoned.
    async fn call<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        is_held: bool,
    ) -> Option<R::Response> {
        let (id, config, connector) = (&self.id, &self.config, &self.connector);
        let connection = &mut self.connection;
        let exchange = async {
            let connection = match connection {
                Some(connection) => connection,
                None => {
                    let client = format!("broker-{}-fetcher-{}", config.fetch.follower, id.index);
                    let opened = connector.connect(&id.host, id.port, &client, config.timeout);
                    connection.insert(opened.await?)
                }
            };
            connection.call_up_to(request, version).await
        };
        let (manager, applied_limit) = (&self.manager, self.applied_limit);
        let is_released = |it: &Followed| {
            it.throttle.admission == Admission::Withheld
                && (!it.needs_grant(manager.node)
                    || manager.follower_quota.limit() != applied_limit)
        };
        let assignment = self.assignment.clone();
        let failure = tokio::select! {
            biased;
            response = exchange => match response {
                Ok(response) => return Some(response),
                Err(error) => Some(error),
            },
            () = until_abandoned(assignment, &self.partitions, is_held, is_released) => None,
        };
        self.connection = None;
        self.session.reset();
        self.pause_after_failure(failure?).await;
        None
    }

    async fn pause_after_failure(&mut self, cause: impl Display) {
        let (leader, delay) = (
            self.id.leader,
            self.backoff.next_delay(self.config.backoff_max),
        );
        match has_become_lasting(&self.backoff) {
            true => warn!(leader = leader.0, %cause, "cannot fetch from a leader, retrying"),
            false => debug!(leader = leader.0, %cause, "a request to a leader failed"),
        }
        self.pause(delay).await;
    }

    async fn apply_results(&mut self, results: BTreeMap<PartitionKey, Fetched>) {
        let mut writes = FuturesUnordered::new();
        let mut out_of_range = Vec::new();
        for (key, fetched) in results {
            let followed = &self.partitions[&key];
            let (partition, position) = (followed.partition.clone(), followed.position);
            let first_fetched = followed.first_fetched_offset;
            if let Fetched::Records(records) = &fetched
                && partition
                    .misses_marker(&position, first_fetched, &records.batches)
                    .await
            {
                self.truncate(key, Some(Truncation::AfterMissedMarker))
                    .await;
                continue;
            }
            match fetched {
                Fetched::Records(records) => {
                    writes.push(
                        async move { (key, partition.store_fetched(position, records).await) },
                    );
                }
                Fetched::Diverging { epoch, end_offset } => {
                    let own_end = partition.reader().end_offset_of_epoch(epoch);
                    let truncation = Truncation::after_divergence(&position, own_end, end_offset);
                    self.truncate(key, truncation).await;
                }
                Fetched::OutOfRange => out_of_range.push(key),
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
        for key in out_of_range {
            if Box::pin(self.move_into_range(key)).await.is_none() {
                return;
            }
        }
        for followed in self.partitions.values_mut() {
            if followed.throttle.admission != Admission::Withheld {
                followed.state.finish_request();
            }
        }
    }

    /// Moves the end of a log into the leader's log. Returns `None` if the leader did not respond.
    async fn move_into_range(&mut self, key: PartitionKey) -> Option<()> {
        let followed = &self.partitions[&key];
        let (name, position) = (&followed.partition.name, followed.position);
        let [start, end] =
            follower_fetch::log_range_requests(self.manager.node, name, position.leader_epoch);
        let version = self.metadata_version.list_offsets_version();
        let responses = [
            self.call(&start, version, false).await?,
            self.call(&end, version, false).await?,
        ];
        let range = follower_fetch::log_range(&responses);
        let truncation = range.and_then(|range| Truncation::into_range(&position, range));
        self.truncate(key, truncation).await;
        Some(())
    }

    async fn truncate(&mut self, key: PartitionKey, truncation: Option<Truncation>) {
        let Some(truncation) = truncation else {
            return self.record_result(key, Err(FollowerFault::NoCommonOffset));
        };
        let (followed, manager) = (&self.partitions[&key], self.manager.clone());
        let (partition, position) = (followed.partition.clone(), followed.position);
        let truncated = run_blocking(move || manager.truncate(&partition, &position, truncation));
        let truncated = truncated.await;
        // The session counts the high watermark of a diverging response as sent.
        self.session.reset();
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
        let Some(position) = it.partition.follower_position(it.position.leader_epoch) else {
            self.partitions.remove(&key);
            return;
        };
        it.position = position;
        it.first_fetched_offset = it.first_fetched_offset.min(position.log_end_offset);
        let Err(cause) = result else { return };
        let (partition, leader) = (&it.partition.name, self.id.leader);
        match it.state.fail(self.config.backoff_max, clock::now()) {
            true => {
                warn!(%partition, leader = leader.0, %cause, "cannot replicate a partition, retrying")
            }
            false => debug!(%partition, leader = leader.0, %cause, "a fetch of a partition failed"),
        }
    }
}

/// Waits until no partition needs the current request, or a partition that is new or released from
/// its throttle would have to wait while the leader holds it.
async fn until_abandoned(
    mut assignment: watch::Receiver<FetcherAssignment>,
    current: &BTreeMap<PartitionKey, Followed>,
    is_held: bool,
    is_released: impl Fn(&Followed) -> bool,
) {
    while assignment.changed().await.is_ok() {
        let (kept, all) = {
            let assigned = &assignment.borrow().partitions;
            let is_kept = |&(key, new): &(_, _)| current.get(key).is_some_and(|it| it.is(new));
            (assigned.iter().filter(is_kept).count(), assigned.len())
        };
        if kept == 0 || (is_held && (kept < all || current.values().any(&is_released))) {
            return clock::sleep(ABANDON_DELAY).await;
        }
    }
}
