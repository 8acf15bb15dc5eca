//! The task of a loaded share partition. It reads the stored state, awaits writes, ends locks and
//! writes dead letters, and sleeps while none of these is due.
//!
//! A check is a read of the stored state that detects whether the group was deleted or its offsets
//! were reset. A dead letter is the record that is written to the dead-letter topic for a record
//! that was rejected or has reached its delivery limit.

use std::convert::Infallible;
use std::future::pending;
use std::task::Waker;
use std::time::{Duration, Instant};

use super::failure::{self, Failure};
use super::loaded::{Job, LoadedPartition, RETRY_BACKOFF, RETRY_DELAY_MAX};
use barnabas_base::LeaderEpoch;
use barnabas_base::logging::warn;
use barnabas_coordinator::share_settings::OffsetReset;
use barnabas_coordinator::share_state::requests::{LostTail, NO_START_OFFSET};
use barnabas_coordinator::share_state::{ReadState, StoredState, WriteState};
use barnabas_os::clock;
use barnabas_protocol::error::Refusal;
use barnabas_replica::fault::PartitionFault;
use barnabas_replica::partition::commit::wait_until_committed;

const LOGGER: &str = "barnabas::share::driver";

const NOT_LOADED: &str = "the state of a share group cannot be loaded";

/// Runs until the share partition has ended.
pub(super) async fn run(partition: &LoadedPartition) {
    let waker = Waker::from(partition.queue.clone());
    let _registration = partition.replica.waiters().register_waker(waker);
    tokio::select! {
        biased;
        failure = end_of_leadership(partition) => partition.end(&failure),
        () = load_and_serve(partition) => {}
    }
}

/// Waits until this broker no longer leads the partition, and returns the error for its clients.
async fn end_of_leadership(partition: &LoadedPartition) -> Failure {
    loop {
        match partition.check_leader() {
            Ok(epoch) => partition.replica.wait_for_end_of_epoch(epoch).await,
            Err(failure) => return failure,
        }
    }
}

/// Loads the stored state and does the background work for it. Loads it again whenever a check
/// finds that it was replaced.
async fn load_and_serve(partition: &LoadedPartition) {
    loop {
        let began = clock::stopwatch_nanos();
        match load(partition).await {
            Ok(stored) => {
                warn_of_missing_records(partition, &stored);
                partition.serve(&stored);
            }
            Err(failure) => return partition.end(&failure),
        }
        let nanos = clock::stopwatch_nanos() - began;
        partition.services.counters.load_times.lock().record(nanos);
        tokio::select! {
            biased;
            never = expire_locks(partition) => match never {},
            is_outdated = store_changes(partition) => if !is_outdated {
                return;
            },
            never = write_dead_letters(partition) => match never {},
        }
    }
}

/// Warns if the stored state covers offsets beyond the end of the log. That can happen after a
/// restore from a backup, or after an unclean election that Apache Kafka has held.
fn warn_of_missing_records(partition: &LoadedPartition, stored: &StoredState) {
    let after_last = stored
        .batches
        .last()
        .map(|it| it.last_offset.saturating_add(1));
    let state_end = after_last.unwrap_or(stored.start_offset);
    let log_end = partition.replica.reader().log_end_offset();
    if state_end > log_end
        && let Some(line) = partition.services.log_limit.admit()
    {
        warn!(
            group = &*partition.key.group, partition = %partition.replica.name,
            state_end, log_end, omitted = line.omitted,
            "a share group is ahead of its log and will skip new records, unless its offsets are reset"
        );
    }
}

/// Returns the stored state, and stores a start offset if the group has none yet. While the
/// coordinator is unavailable, this retries and fetches wait, because Java's consumer throws an
/// exception for that error.
async fn load(partition: &LoadedPartition) -> Result<StoredState, Failure> {
    // The high watermark is read before the load, so that a group which starts at `latest` also
    // gets the records that arrive while the load waits for the coordinator.
    let latest = partition.replica.high_watermark();
    let mut backoff = RETRY_BACKOFF;
    loop {
        let loaded = match read_state(partition).await {
            Ok(stored) if stored.start_offset == NO_START_OFFSET => {
                let start_offset = first_offset(partition, latest).await;
                store_start(partition, start_offset.map_err(Failure::Partition)?, stored).await
            }
            decided => decided,
        };
        let refusal = match loaded {
            Ok(stored) => return Ok(stored),
            Err(refusal) => refusal,
        };
        if backoff.failures() == 0 {
            partition.warn(&refusal, NOT_LOADED);
        }
        if !failure::is_unavailable(refusal.code) || matches!(partition.next_job(), Job::End) {
            return Err(Failure::of_coordinator(refusal));
        }
        clock::sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
    }
}

/// Reads the state from the share coordinator. For each unclean election, the request includes the
/// offset from which the log may have lost records.
async fn read_state(partition: &LoadedPartition) -> Result<StoredState, Refusal> {
    let role = partition.replica.leader_and_isr();
    let log = partition.replica.reader();
    let lost_tails = role.unclean_elections.iter().map(|it| LostTail {
        election: *it,
        offset: log.end_offset_of_epoch(it.previous_epoch()).end_offset,
    });
    let request = ReadState {
        key: partition.key.clone(),
        leader_epoch: partition.leader_epoch,
        lost_tails: lost_tails.collect(),
    };
    partition.services.persister.read(request).await
}

/// The time that the search for a start offset may wait for remote storage.
const REMOTE_SEARCH_TIME: Duration = Duration::from_secs(30);

/// The offset at which `share.auto.offset.reset` lets a group begin.
async fn first_offset(partition: &LoadedPartition, latest: i64) -> Result<i64, PartitionFault> {
    let replica = &partition.replica;
    let settings = partition.settings();
    let reader = replica.reader();
    let epoch = partition.leader_epoch;
    // The previous leader may have had a higher high watermark, up to the end of its records
    // (KIP-207).
    let inherited = reader
        .end_offset_of_epoch(LeaderEpoch(epoch.0 - 1))
        .end_offset;
    if latest < inherited && settings.offset_reset != OffsetReset::Earliest {
        wait_until_committed(replica, inherited, epoch).await?;
    }
    let latest = latest.max(inherited);
    let age = match settings.offset_reset {
        OffsetReset::Latest => return Ok(latest),
        OffsetReset::Earliest => return Ok(reader.log_start_offset()),
        OffsetReset::ByDuration(age) => i64::try_from(age.as_millis()).unwrap_or(i64::MAX),
    };
    let timestamp = clock::wall_ms().saturating_sub(age).max(0);
    let found = replica.offset_by_time(timestamp, latest, clock::now() + REMOTE_SEARCH_TIME);
    Ok(found.await?.map_or(latest, |it| it.offset))
}

/// Stores the first start offset. Kafka leaves that to the first acknowledgement, so a group at
/// `latest` misses the records between two of its consumers.
async fn store_start(
    partition: &LoadedPartition,
    start_offset: i64,
    stored: StoredState,
) -> Result<StoredState, Refusal> {
    let write = WriteState {
        key: partition.key.clone(),
        state_epoch: stored.state_epoch,
        leader_epoch: partition.leader_epoch,
        start_offset,
        delivery_complete_count: 0,
        batches: Vec::new(),
    };
    partition.services.persister.write(write).await?;
    Ok(StoredState {
        start_offset,
        ..stored
    })
}

/// Performs the writes and checks of the share partition, one at a time. Returns true if the stored
/// state was replaced, and false if the share partition has ended.
async fn store_changes(partition: &LoadedPartition) -> bool {
    loop {
        match partition.next_job() {
            Job::Write(write) => partition.finish_write(write.start_offset, write.outcome.await),
            Job::Check => {
                if partition.finish_check(read_state(partition).await) {
                    return true;
                }
            }
            Job::Wait(until) => tokio::select! {
                biased;
                () = partition.job_ready.notified() => {}
                () = sleep_until(until) => {}
            },
            Job::End => return false,
        }

        // A coordinator on this node can respond without any wait. This loop would then never yield
        // to the other tasks of its thread.
        tokio::task::coop::consume_budget().await;
    }
}

async fn expire_locks(partition: &LoadedPartition) -> Infallible {
    loop {
        let next = partition.expire_locks();
        tokio::select! {
            biased;
            () = partition.timer_moved.notified() => {}
            () = sleep_until(next) => {}
        }
    }
}

/// Records stay in the state `archiving` until their dead letters are written. Kafka archives them
/// after a failure too.
async fn write_dead_letters(partition: &LoadedPartition) -> Infallible {
    let mut backoff = RETRY_BACKOFF;
    loop {
        let due = partition.read(|state| Vec::from_iter(state.dead_ranges()));
        let Some(ranges) = due.ok().flatten().filter(|it| !it.is_empty()) else {
            partition.dead_letters_due.notified().await;
            continue;
        };
        let written = partition
            .services
            .dead_letters
            .write(&partition.key, &ranges);
        let first_missing = written.await.err().map(|it| it.first_missing);
        let _ = partition.change(|it| it.archive_dead(&ranges, first_missing.unwrap_or(i64::MAX)));
        if first_missing.is_none() {
            backoff = RETRY_BACKOFF;
            continue;
        }
        // Check that the group still exists. If it was deleted meanwhile, these records alone would
        // keep the share partition loaded.
        drop(partition.request_check());
        clock::sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
    }
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => clock::sleep_until(deadline).await,
        None => pending().await,
    }
}
