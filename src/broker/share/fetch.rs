//! Acquires records from the share partitions of one request, and waits if there are too few
//! (DelayedShareFetch).
//!
//! No lock is held while the log is read. The share partition decides afterwards which of the
//! batches still have available records, and the response gets a slice of the file with these.

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::{Notify, watch};

use super::confirmation::{Confirmations, earliest_proof};
use super::failure::Failure;
use super::loaded::{CONFIRMATION_WAIT_MAX, LoadedPartition};
use super::partition::{Demand, SharePartition};
use super::position::Position;
use super::queue::Place;
use super::session::ShareSession;
use super::stats::Operation;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::chunk::FileSlice;
use barnabas_protocol::messages::share_fetch::AcquiredRecords;
use barnabas_replica::traffic::Traffic;

/// A request for records.
pub struct ShareFetch<'a> {
    pub session: &'a ShareSession,
    pub demand: Demand,
    pub min_bytes: u64,
    /// Only the first batch of a response may exceed this.
    pub max_bytes: u64,
    pub arrival: Instant,
    pub deadline: Instant,
    /// Decides whether the client may get this many bytes, before the first record is acquired.
    pub admits: &'a mut (dyn FnMut(u64) -> bool + Send + Sync),
    pub shutdown: &'a Tasks,
    /// Becomes true when the client has closed its connection. The waiting fetches of dead
    /// consumers would otherwise use up the deliveries of the next record.
    pub has_left: watch::Receiver<bool>,
}

/// Whole batches, and the offsets in them that the member holds.
pub struct Delivery {
    pub records: FileSlice,
    pub acquired: Vec<AcquiredRecords>,
}

/// What a request gets from one share partition.
pub type Outcome = Result<Option<Delivery>, Failure>;

/// The result of one pass over all share partitions of a request.
struct Attempt {
    outcomes: Vec<Outcome>,
    /// The size of the records acquired so far.
    bytes: u64,
    /// Whether the response is sent now. Otherwise the fetch waits and makes another attempt.
    is_final: bool,
}

impl ShareFetch<'_> {
    /// Returns one outcome for each share partition. The earlier ones get the records first.
    pub async fn run(mut self, partitions: &[Arc<LoadedPartition>]) -> Vec<Outcome> {
        let is_late = self.deadline <= clock::now();
        let mut attempt = self.attempt(partitions, &[], is_late).await;
        if !attempt.is_final {
            attempt = self.wait(partitions).await;
        }
        for (partition, outcome) in partitions.iter().zip(&attempt.outcomes) {
            partition.count(Operation::Fetch);
            match outcome {
                Ok(None) => {}
                Ok(Some(it)) => partition
                    .replica
                    .traffic
                    .add(Traffic::BytesOut, it.records.len as u64),
                Err(_) => partition.count(Operation::FailedFetch),
            }
        }
        attempt.outcomes
    }

    /// Joins the queue of each share partition, and makes an attempt after each wake-up until one
    /// is final.
    async fn wait(&mut self, partitions: &[Arc<LoadedPartition>]) -> Attempt {
        let waker = Arc::new(Notify::new());
        let join = |it: &Arc<LoadedPartition>| it.queue.join(&waker, self.min_bytes <= 1);
        let places: Vec<_> = partitions.iter().map(join).collect();
        let mut timeout = pin!(clock::sleep_until(self.deadline));
        let mut is_late = false;
        loop {
            // The fetch is in the queues before this attempt, so that it misses no change.
            let attempt = self.attempt(partitions, &places, is_late).await;
            if attempt.is_final {
                return attempt;
            }
            tokio::select! {
                biased;
                () = &mut timeout => is_late = true,
                () = waker.notified() => {}
                () = self.wait_until_over() => {}
            }
        }
    }

    /// Acquires what is available. A request that `is_late` has passed its deadline: it accepts
    /// less than `min_bytes`, and does not wait for earlier fetches. `places` has its place in the
    /// queue of each partition, and is empty if it has not joined the queues yet.
    async fn attempt(
        &mut self,
        partitions: &[Arc<LoadedPartition>],
        places: &[Place],
        is_late: bool,
    ) -> Attempt {
        let is_over = self.is_over();
        let mut attempt = Attempt {
            outcomes: Vec::with_capacity(partitions.len()),
            bytes: 0,
            is_final: is_late || is_over,
        };
        let mut ready = Vec::new();
        let mut available_bytes = 0;
        for (at, partition) in partitions.iter().enumerate() {
            let position = Position::of(partition, self.demand.max_records);
            if let Ok(Some(position)) = &position {
                attempt.is_final |= self.min_bytes == 0;
                if position.has_records() && (is_late || partition.queue.is_turn_of(places.get(at)))
                {
                    ready.push(at);
                    available_bytes += match self.min_bytes {
                        0 | 1 => 1,
                        _ => position.bytes(&partition.replica),
                    };
                }
            }
            attempt.is_final |= position.as_ref().is_err_and(Failure::is_about_leader);
            attempt.outcomes.push(position.map(|_| None));
        }
        // A request without partitions has nothing to wait for. Failures that are not about the
        // leader do not end the wait, because the client would repeat its request without a pause.
        attempt.is_final |= partitions.is_empty();
        if is_over || (available_bytes < self.min_bytes && !is_late) {
            return attempt;
        }

        // Records are delivered only with a proof that this broker is still the leader (see
        // `confirmation`). Proofs are requested for several partitions at once, and `requested` is
        // the number of ready partitions that this has covered. A partition without one is skipped.
        let since = earliest_proof(self.arrival);
        let mut requested = 0;
        let mut wait_end = None;
        for (done, at) in ready.iter().enumerate() {
            if self.demand.max_records <= 0 || attempt.bytes >= self.max_bytes.max(1) {
                break;
            }
            if done >= requested && !partitions[*at].is_confirmed_since(since) {
                let rest = ready[done..].iter().map(|at| &partitions[*at]);
                let until = *wait_end.get_or_insert_with(|| clock::now() + CONFIRMATION_WAIT_MAX);
                // After that time only the last request is awaited, so it covers all that remain.
                let records = if clock::now() < until {
                    self.demand.max_records
                } else {
                    i64::MAX
                };
                let confirmations = Confirmations::request(rest, records, since);
                requested = done + confirmations.count;
                let nothing_else = attempt.bytes == 0 && requested == ready.len();
                tokio::select! {
                    biased;
                    () = self.wait_until_over() => break,
                    () = confirmations.finish(until, nothing_else) => {}
                }
            }
            if !partitions[*at].is_confirmed_since(since) {
                continue;
            }
            let sharers = (ready.len() - done) as u64;
            let outcome = self.acquire(&partitions[*at], sharers, &mut attempt).await;
            attempt.is_final |= !matches!(outcome, Ok(None));
            attempt.outcomes[*at] = outcome;
        }
        attempt
    }

    /// Whether the fetch must stop, because its session has ended, the broker is shutting down or
    /// the client has disconnected.
    fn is_over(&self) -> bool {
        self.session.lifetime.is_stopping()
            || self.shutdown.is_stopping()
            || *self.has_left.borrow()
    }

    async fn wait_until_over(&mut self) {
        tokio::select! {
            biased;
            () = self.session.lifetime.stopped() => {}
            () = self.shutdown.stopped() => {}
            Ok(_) = self.has_left.wait_for(|it| *it) => {}
        }
    }

    /// Acquires records of one share partition. It reads an equal share of the remaining bytes;
    /// `sharers` is the number of ready partitions that are left, including this one.
    async fn acquire(
        &mut self,
        partition: &LoadedPartition,
        sharers: u64,
        attempt: &mut Attempt,
    ) -> Outcome {
        let bytes_left = self.max_bytes.saturating_sub(attempt.bytes);
        let mut tried = None;
        // A read may find only aborted records, or records that another request has just taken.
        while let Some(position) = Position::of(partition, self.demand.max_records)? {
            let offset = position.wanted.offset;
            if !position.has_records() || tried.replace(offset) == Some(offset) {
                break;
            }
            if attempt.bytes > 0 && !partition.replica.reader().may_join_response(offset) {
                break;
            }
            let Some(list) = position.read(partition, bytes_left / sharers).await? else {
                continue;
            };
            if attempt.bytes > 0 && list.bytes() > bytes_left {
                break;
            }
            if attempt.bytes == 0 && !(self.admits)(list.bytes()) {
                attempt.is_final = true;
                self.demand.max_records = 0;
                break;
            }

            // The leader may have changed during the read, and the batches may then be those of a
            // truncated log.
            partition.check_leader()?;
            let acquire = |it: &mut SharePartition| {
                it.acquire(&self.demand, offset, &list.batches, clock::now())
            };
            let acquired = partition.change(acquire)?.unwrap_or_default();
            if let (Some(first), Some(last)) = (acquired.first(), acquired.last()) {
                let records = list.slice(first.first_offset..last.last_offset + 1);
                let counts = acquired
                    .iter()
                    .map(|it| it.last_offset - it.first_offset + 1);
                self.demand.max_records -= counts.sum::<i64>();
                attempt.bytes += records.len as u64;
                return Ok(Some(Delivery { records, acquired }));
            }
        }
        Ok(None)
    }
}
