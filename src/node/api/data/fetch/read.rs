//! Reads the requested partitions; each returns a slice of its log or an error.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::{AbortedTransaction, EpochEndOffset, PartitionData};

use super::client::FetchClient;
use super::partitions::{FetchLimits, ResolvedPartition};
use super::rack::ClientRack;
use super::throttle::LeaderThrottle;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::errors::partition_error;
use barnabas_api_common::state::cleared;
use barnabas_api_common::state::fetch_session::requested::{FetchPosition, RequestedPartition};
use barnabas_base::{LeaderEpoch, NodeId};
use barnabas_log::index::txn_index::AbortedTxn;
use barnabas_log::read::{LookupResult, ReadRange, ReadableBytes};
use barnabas_protocol::chunk::FileSlice;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::fault::PartitionFault;
use barnabas_replica::partition::isr::LeaderAndIsr;
use barnabas_replica::partition::leader_contact::Referral;
use barnabas_replica::partition::{FetchIsolation, LogOffsetSnapshot, Partition};
use barnabas_replica::remote_tier::RemoteFault;

/// The result of reading one partition.
pub(super) struct PartitionResult {
    pub(super) data: PartitionData,
    pub(super) records: Option<FileSlice>,
    /// The record bytes that this partition could return, up to its own limit. They count towards
    /// `min_bytes` even if the response has no space for them (DelayedFetch.tryComplete).
    pub(super) available_bytes: usize,
    /// Whether the response must be sent at once: after an error, with a diverging epoch or a
    /// preferred replica, or with records from an older segment than the active one.
    pub(super) must_respond: bool,
    /// Whether the records are on their way from remote storage.
    pub(super) awaits_download: bool,
}

impl PartitionResult {
    pub(super) fn record_bytes(&self) -> usize {
        self.records.as_ref().map_or(0, |slice| slice.len)
    }

    /// Whether the result holds the empty batch that moves a consumer past the records which a
    /// reset of `barnabas dev` has deleted. Real records are in `self.records`, not in `data`.
    pub(super) fn has_gap(&self) -> bool {
        self.data.records.as_ref().is_some_and(|it| !it.is_empty())
    }

    /// Whether the result has nothing but the offsets of the partition.
    pub(super) fn has_only_offsets(&self) -> bool {
        self.records.is_none() && self.data.error_code == 0 && !self.must_respond
    }

    fn new(index: i32) -> Self {
        Self {
            data: PartitionData::default()
                .with_partition_index(index)
                .with_aborted_transactions(None)
                .with_records(Some(Bytes::new())),
            records: None,
            available_bytes: 0,
            must_respond: false,
            awaits_download: false,
        }
    }

    /// The result of a failed read, with all offsets -1 (FetchResponse.partitionResponse).
    pub(super) fn error(index: i32, code: ErrorCode) -> Self {
        let mut outcome = Self::new(index);
        outcome.must_respond = true;
        outcome.data.error_code = code.code();
        outcome.data.high_watermark = -1;
        outcome.data.last_stable_offset = -1;
        outcome.data.log_start_offset = -1;
        outcome
    }

    fn success(index: i32, offsets: &LogOffsetSnapshot) -> Self {
        let mut outcome = Self::new(index);
        outcome.data.high_watermark = offsets.high_watermark;
        outcome.data.last_stable_offset = offsets.last_stable_offset;
        outcome.data.log_start_offset = offsets.log_start_offset;
        outcome
    }

    /// The result for a follower that asks for remote records. As in Kafka, this error has the
    /// high watermark and the log start.
    fn moved_to_tier(index: i32, offsets: &LogOffsetSnapshot) -> Self {
        let mut outcome = Self::error(index, ErrorCode::OffsetMovedToTieredStorage);
        outcome.data.high_watermark = offsets.high_watermark;
        outcome.data.log_start_offset = offsets.log_start_offset;
        outcome
    }

    /// The leader's result for a consumer that should read from `replica`.
    fn redirection(index: i32, offsets: &LogOffsetSnapshot, replica: NodeId) -> Self {
        let mut outcome = Self::success(index, offsets);
        outcome.data.preferred_read_replica = replica.0.into();
        outcome.must_respond = true;
        outcome
    }

    /// A follower's result for a consumer that should return to the leader. The error is enough for
    /// Java and librdkafka, but franz-go leaves a follower only for another preferred replica.
    fn referral(index: i32, referral: Referral, rack: &ClientRack) -> Self {
        let mut outcome = Self::error(index, ErrorCode::NotLeaderOrFollower);
        if let Some(leader) = referral.leader.filter(|_| rack.is_named) {
            outcome.data.preferred_read_replica = leader.0.into();
        }
        outcome.must_respond = referral.is_immediate;
        outcome
    }

    /// Sets the number of available bytes, which counts up to `max_bytes`.
    fn set_available(&mut self, readable: ReadableBytes, max_bytes: i32) {
        let most = usize::try_from(max_bytes).unwrap_or(0);
        let bytes = usize::try_from(readable.bytes).unwrap_or(usize::MAX);
        self.available_bytes = bytes.min(most);
        self.must_respond = readable.on_older_segment;
    }
}

/// What the size limit and the replication quota leave for the remaining partitions of a response.
pub(super) struct ResponseSpace<'a> {
    bytes_left: i32,
    /// True until a partition has returned records. The first batch is sent even beyond the limit.
    must_return_a_batch: bool,
    throttle: &'a mut LeaderThrottle,
    ctx: &'a RequestContext,
}

impl<'a> ResponseSpace<'a> {
    pub(super) fn new(
        limits: FetchLimits,
        throttle: &'a mut LeaderThrottle,
        ctx: &'a RequestContext,
    ) -> Self {
        Self {
            bytes_left: limits.max_bytes,
            must_return_a_batch: true,
            throttle,
            ctx,
        }
    }
}

/// Reads all partitions in order, within the limits of the request. The first read of a request
/// has the time when it was `received`, and records the positions of a follower.
pub(super) async fn read_partitions(
    partitions: &[ResolvedPartition],
    client: FetchClient,
    rack: &ClientRack,
    mut space: ResponseSpace<'_>,
    received: Option<Instant>,
) -> Vec<PartitionResult> {
    let mut outcomes = Vec::with_capacity(partitions.len());
    for partition in partitions {
        let requested = &partition.requested;
        let index = requested.key.index;
        let outcome = match &partition.replica {
            Ok(replica) => read_partition(requested, replica, client, rack, &mut space, received)
                .await
                .unwrap_or_else(|code| PartitionResult::error(index, code)),
            Err(code) if partition.is_refused() => refused_partition(index, *code),
            Err(code) => PartitionResult::error(index, *code),
        };
        let len = outcome.record_bytes();
        let read = i32::try_from(len).unwrap_or(i32::MAX);
        space.bytes_left = space.bytes_left.saturating_sub(read).max(0);
        space.must_return_a_batch &= len == 0;
        outcomes.push(outcome);
    }
    outcomes
}

/// The result for a refused partition, which does not end the wait for records of others.
fn refused_partition(index: i32, code: ErrorCode) -> PartitionResult {
    let mut outcome = PartitionResult::error(index, code);
    outcome.must_respond = false;
    outcome.data.aborted_transactions = Some(Vec::new());
    outcome
}

/// Reads a partition, unless the client should read it from another replica.
async fn read_partition(
    requested: &RequestedPartition,
    partition: &Arc<Partition>,
    reader: FetchClient,
    rack: &ClientRack,
    space: &mut ResponseSpace<'_>,
    received: Option<Instant>,
) -> Result<PartitionResult, ErrorCode> {
    let index = requested.key.index;
    let offset = requested.position.fetch_offset;
    let role = check_access(partition, reader, requested.position.current_leader_epoch)?;
    let mut on_follower = None;
    if role.leader == partition.local_node {
        if let Some(replica) = rack.preferred_replica(partition, offset) {
            return Ok(PartitionResult::redirection(
                index,
                &partition.offsets(),
                replica,
            ));
        }
    } else if let FetchClient::Consumer(isolation) = reader {
        match partition.admit_consumer(offset, isolation) {
            Ok(read) => on_follower = Some(read),
            Err(referral) => return Ok(PartitionResult::referral(index, referral, rack)),
        }
    }
    let epoch = role.leader_epoch;
    let outcome = read_log(requested, partition, reader, epoch, space, received).await;
    if on_follower.is_some_and(|read| partition.was_truncated_during(read)) {
        Err(ErrorCode::NotLeaderOrFollower)
    } else {
        outcome
    }
}

/// Reads one partition from this replica's log, in the leader epoch `epoch`. The first read of a
/// follower's request, for which `received` is set, also records the follower's position.
async fn read_log(
    requested: &RequestedPartition,
    partition: &Arc<Partition>,
    reader: FetchClient,
    epoch: LeaderEpoch,
    space: &mut ResponseSpace<'_>,
    received: Option<Instant>,
) -> Result<PartitionResult, ErrorCode> {
    let position = &requested.position;
    let max_bytes = usize::try_from(position.max_bytes.min(space.bytes_left));
    let diverging = diverging_epoch(position, partition)?;
    let fetch = received.and_then(|at| reader.follower_fetch(position, at));
    if let (Some(fetch), None) = (fetch, &diverging) {
        let log = partition.reader();
        if !(log.log_start_offset()..=log.log_end_offset()).contains(&position.fetch_offset) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if partition.is_remote(position.fetch_offset) {
            let index = requested.key.index;
            let offsets = partition.offsets();
            return Ok(PartitionResult::moved_to_tier(index, &offsets));
        }
        partition
            .record_follower_fetch(&fetch, epoch)
            .map_err(partition_error)?;
    }
    let offsets = partition.offsets();
    let mut outcome = PartitionResult::success(requested.key.index, &offsets);
    if let Some(diverging) = diverging {
        outcome.data.diverging_epoch = diverging;
        outcome.must_respond = true;
        return Ok(outcome);
    }
    let isolation = reader.isolation();
    let want = ReadRange {
        offset: first_offset(space.ctx, reader, partition, position),
        end_offset: offsets.end_offset(isolation),
        max_bytes: max_bytes.unwrap_or(0),
        min_one_batch: space.must_return_a_batch,
    };
    let reads_committed = isolation == FetchIsolation::TxnCommitted;
    let found = match find_records(partition, reader, want, reads_committed, space).await {
        Ok((LookupResult::Remote, _)) | Err(PartitionFault::Remote(RemoteFault::Pending))
            if !reader.is_follower() =>
        {
            outcome.awaits_download = true;
            Ok((LookupResult::Empty, Vec::new()))
        }
        Err(fault @ PartitionFault::Remote(_)) => {
            // A consumer would repeat its request without a pause, so this error does not end the
            // wait.
            let mut failed = PartitionResult::error(requested.key.index, partition_error(fault));
            failed.must_respond = false;
            return Ok(failed);
        }
        found => found,
    };
    let (located, aborted) = found.map_err(partition_error)?;
    match located {
        // A reset of `barnabas dev` has deleted the records during this read.
        LookupResult::OutOfRange
            if want.offset < first_offset(space.ctx, reader, partition, position) =>
        {
            Ok(outcome)
        }
        LookupResult::OutOfRange => Err(ErrorCode::OffsetOutOfRange),
        LookupResult::Remote => Ok(PartitionResult::moved_to_tier(
            requested.key.index,
            &offsets,
        )),
        LookupResult::Empty => {
            outcome.data.aborted_transactions = reads_committed.then(Vec::new);
            if want.offset != position.fetch_offset {
                outcome.data.records = cleared::gap_before(want.offset);
            }
            Ok(outcome)
        }
        // As in Kafka, a negative size is an error only if there are records (LogSegment.read).
        LookupResult::Slice(_) | LookupResult::TooLarge(_) if max_bytes.is_err() => {
            Err(ErrorCode::UnknownServerError)
        }
        LookupResult::TooLarge(readable) => {
            outcome.set_available(readable, position.max_bytes);
            Ok(outcome)
        }
        LookupResult::Slice(slice) => {
            outcome.data.aborted_transactions = reads_committed.then(|| aborted_list(&aborted));
            outcome.set_available(slice.readable, position.max_bytes);
            outcome.records = Some(FileSlice {
                file: slice.file,
                position: slice.position,
                len: slice.len,
            });
            Ok(outcome)
        }
    }
}

/// The offset at which the read starts: the fetch offset, unless a consumer asks for records that a
/// reset of `barnabas dev` has deleted.
fn first_offset(
    ctx: &RequestContext,
    reader: FetchClient,
    partition: &Partition,
    position: &FetchPosition,
) -> i64 {
    match &ctx.node.cleared {
        Some(cleared) if !reader.is_follower() => {
            cleared.skip(partition.key(), position.fetch_offset)
        }
        Some(_) | None => position.fetch_offset,
    }
}

/// Finds records on the disk or in the cache of remote storage, with their aborted transactions.
async fn find_records(
    partition: &Arc<Partition>,
    client: FetchClient,
    range: ReadRange,
    needs_aborted: bool,
    space: &mut ResponseSpace<'_>,
) -> Result<(LookupResult, Vec<AbortedTxn>), PartitionFault> {
    let local = space
        .throttle
        .locate_records(space.ctx, client, partition, range);
    let located = local.await?;
    let aborted = match &located {
        LookupResult::Slice(slice) if needs_aborted => {
            partition.aborted_transactions(range.offset, slice).await
        }
        // This error makes the match below look the records up in remote storage.
        LookupResult::Remote if !client.is_follower() => Err(RemoteFault::Pending.into()),
        LookupResult::Slice(_)
        | LookupResult::TooLarge(_)
        | LookupResult::Empty
        | LookupResult::OutOfRange
        | LookupResult::Remote => Ok(Vec::new()),
    };
    match aborted {
        // The box keeps the future of all other fetches small.
        Err(PartitionFault::Remote(_)) => {
            Ok(Box::pin(partition.locate_remote_records(range, needs_aborted)).await?)
        }
        aborted => Ok((located, aborted?)),
    }
}

/// Returns the current leader and ISR if the client may read from this replica.
fn check_access(
    partition: &Partition,
    reader: FetchClient,
    epoch: i32,
) -> Result<Arc<LeaderAndIsr>, ErrorCode> {
    let role = match reader {
        FetchClient::Consumer(_) | FetchClient::DebuggingConsumer(_) => {
            partition.check_leader_epoch(epoch)
        }
        FetchClient::OldConsumer(_) | FetchClient::Follower { .. } => partition.check_leader(epoch),
    };
    let role = role.map_err(partition_error)?;
    if let FetchClient::Follower { id, .. } = reader
        && (id == role.leader || !role.replicas.contains(&id))
    {
        // A new follower may know its role before this leader does. It retries after this error
        // (Partition.followerReplicaOrThrow).
        return Err(match epoch {
            0.. => ErrorCode::UnknownLeaderEpoch,
            _ => ErrorCode::NotLeaderOrFollower,
        });
    }
    Ok(role)
}

/// Returns the last leader epoch that the client's log shares with this one, if they diverge.
fn diverging_epoch(
    position: &FetchPosition,
    partition: &Partition,
) -> Result<Option<EpochEndOffset>, ErrorCode> {
    let epoch = position.last_fetched_epoch;
    if epoch < 0 {
        return Ok(None);
    }
    let log = partition.reader();
    let end = log.end_offset_of_epoch(LeaderEpoch(epoch));
    let end_epoch = end.epoch.0;
    let end_offset = end.end_offset;
    if end_offset < 0 || end_epoch < 0 || position.fetch_offset < log.log_start_offset() {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let diverges = end_epoch < epoch || end_offset < position.fetch_offset;
    let shared = EpochEndOffset::default().with_epoch(end_epoch);
    Ok(diverges.then(|| shared.with_end_offset(end_offset)))
}

fn aborted_list(found: &[AbortedTxn]) -> Vec<AbortedTransaction> {
    let list = found.iter().map(|txn| {
        AbortedTransaction::default()
            .with_producer_id(txn.producer_id.into())
            .with_first_offset(txn.first_offset)
    });
    list.collect()
}
