//! Keeps the batches of an idempotent producer in order after one of them was refused.
//!
//! A producer has up to five batches of a partition under way. If the cause of a refusal ends between
//! two of them, the later one reaches the log first. A log that does not know the producer stores it,
//! and librdkafka then reports the refused batch as delivered too. Any other log responds with
//! OUT_OF_ORDER_SEQUENCE_NUMBER, and librdkafka sends all its batches again under a new epoch, also
//! those that a former leader has stored. Apache Kafka behaves in this way.
//!
//! So a connection remembers a refusal, and repeats it for the batches that were sent behind it:
//!
//! | the next batch of that producer, epoch and partition | is |
//! |---|---|
//! | the refused one, or an earlier one | passed to the log |
//! | a later one, within [`RETRY_TIME`] | refused |
//! | a later one, for the first time | refused |
//! | a later one that the producer repeats | passed to the log, since the refused batch was given up |
//!
//! A new connection needs no such memory: on it, a producer begins with its oldest batch.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use super::error::ErrorCode;
use super::records::batch::BatchHeader;
use super::simple_fields::RequestedTopic;
use barnabas_base::FastMap;

/// The time in which a producer repeats a refused batch: twice the usual `retry.backoff.max.ms`.
const RETRY_TIME: Duration = Duration::from_secs(2);

/// The longest usual time limit of a request. A client closes its connection after that time.
pub const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

/// If this many new batches arrive in a row after `RETRY_TIME`, the producer is assumed not to
/// retry the refused batch. That is twice the number of batches that it can have in flight.
const BATCHES_BEHIND_MAX: u8 = 10;

/// The most refusals that a connection remembers one by one.
const REFUSALS_MAX: usize = 1024;

/// The error for a batch that only has to wait for another one. All clients retry a batch after
/// this error, and treat it as not stored. Kafka uses this code in the same way while it verifies a
/// transaction.
pub const TRY_AGAIN: ErrorCode = ErrorCode::NotEnoughReplicas;

/// The batches of one producer for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BatchStream {
    /// A hash, so that the size does not depend on the name.
    topic: u64,
    partition: i32,
    producer_id: i64,
}

impl BatchStream {
    pub fn new(topic: RequestedTopic<'_>, partition: i32, batch: &BatchHeader) -> Self {
        let mut hasher = DefaultHasher::new();
        match topic {
            RequestedTopic::Name(name) => name.hash(&mut hasher),
            RequestedTopic::Id(id) => id.hash(&mut hasher),
        }
        Self {
            topic: hasher.finish(),
            partition,
            producer_id: batch.producer_id,
        }
    }
}

/// Why a batch has to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behind {
    /// The batch gets this error, unless the batch before it is in the log.
    Refusal(ErrorCode),
    /// Java's producer splits a batch that is too large, and the parts keep their sequences. Other
    /// producers give it up, and need the error of a log that knows them in order to renumber.
    LargeBatch,
}

/// The refused batches that the producers on one connection have yet to repeat.
#[derive(Debug, Default)]
pub struct RefusedBatches {
    by_stream: FastMap<BatchStream, Refused>,
    /// The time of the last refusal, until that has expired.
    latest: Option<Instant>,
    /// When the table was last cleared because it was full. For `REQUEST_TIME_MAX` after that, a
    /// stream without an entry may have had a refusal.
    overflow: Option<Instant>,
}

/// A refused batch, for which the later batches of its stream wait.
#[derive(Clone, Copy, Debug)]
struct Refused {
    epoch: i16,
    /// The first sequence of the batch that has to come first.
    sequence: i32,
    /// When that batch was refused.
    time: Instant,
    behind: Behind,
    /// The first sequence of the batch that has arrived last.
    last_sequence: i32,
    last_time: Instant,
    /// The new batches that have arrived since `RETRY_TIME` passed, up to `BATCHES_BEHIND_MAX`.
    batches_behind: u8,
}

impl RefusedBatches {
    /// Frees the memory once all refusals have expired, and returns whether any remain.
    pub fn has_any(&mut self, now: impl FnOnce() -> Instant) -> bool {
        if self.latest.is_some_and(|at| now() - at > REQUEST_TIME_MAX) {
            *self = Self::default();
        }
        !self.by_stream.is_empty() || self.overflow.is_some()
    }

    /// Whether [`Self::check`] may refuse a batch of this stream.
    pub fn concerns(&self, stream: BatchStream) -> bool {
        self.overflow.is_some() || self.by_stream.contains_key(&stream)
    }

    /// Continues a stream under another key, after the name for the id of its topic became known.
    pub fn rename(&mut self, from: BatchStream, to: BatchStream) {
        if let Some(refused) = self.by_stream.remove(&from) {
            self.by_stream.insert(to, refused);
        }
    }

    /// Fails for a batch that may be behind a refused one.
    pub fn check(
        &mut self,
        stream: BatchStream,
        batch: &BatchHeader,
        now: Instant,
    ) -> Result<(), Behind> {
        self.overflow.take_if(|at| now - *at > REQUEST_TIME_MAX);
        let Some(refused) = self.by_stream.get_mut(&stream) else {
            if self.overflow.is_none() || batch.base_sequence == 0 {
                return Ok(());
            }
            // A refusal could not be stored recently, and it may have concerned an earlier batch of
            // this stream. So refuse this batch too: the producer's retry begins with its oldest
            // batch.
            if self.by_stream.len() < REFUSALS_MAX {
                self.record(stream, batch, TRY_AGAIN, now);
            }
            return Err(Behind::Refusal(TRY_AGAIN));
        };
        if !refused.precedes(batch) {
            return Ok(());
        }
        if now - refused.time >= RETRY_TIME {
            let is_repeated = !is_after(batch.base_sequence, refused.last_sequence);
            if is_repeated || refused.batches_behind == BATCHES_BEHIND_MAX {
                return Ok(());
            }
            refused.batches_behind += 1;
        }
        refused.last_sequence = batch.base_sequence;
        refused.last_time = now;
        self.latest = Some(now);
        Err(refused.behind)
    }

    /// Records the result of a batch that [`Self::check`] has not refused.
    pub fn record(
        &mut self,
        stream: BatchStream,
        batch: &BatchHeader,
        result: ErrorCode,
        now: Instant,
    ) {
        let earlier = self.by_stream.get(&stream).filter(|it| it.precedes(batch));
        let earlier = earlier.copied();
        let Some(behind) = reason_to_wait(batch, result) else {
            // A batch that is refused as invalid does not show that the earlier refused batch was
            // stored or given up, so the entry for that one stays.
            if result == ErrorCode::None || earlier.is_none() {
                self.by_stream.remove(&stream);
            }
            return;
        };
        let awaited = earlier.filter(|it| now - it.time < RETRY_TIME);
        if self.by_stream.len() == REFUSALS_MAX && !self.by_stream.contains_key(&stream) {
            self.make_room(now);
        }
        let refused = Refused {
            epoch: batch.producer_epoch,
            sequence: awaited.map_or(batch.base_sequence, |it| it.sequence),
            time: awaited.map_or(now, |it| it.time),
            behind,
            last_sequence: batch.base_sequence,
            last_time: now,
            batches_behind: 0,
        };
        self.by_stream.insert(stream, refused);
        self.latest = Some(now);
    }

    /// Removes expired refusals. If that frees less than half of the table, it is cleared.
    fn make_room(&mut self, now: Instant) {
        self.by_stream
            .retain(|_, it| now - it.last_time <= REQUEST_TIME_MAX);
        // A table that stayed nearly full would be searched at each refusal.
        if self.by_stream.len() > REFUSALS_MAX / 2 {
            self.by_stream.clear();
            self.overflow = Some(now);
        }
    }
}

impl Refused {
    /// Whether the refused batch comes before `batch` in the same producer epoch.
    fn precedes(&self, batch: &BatchHeader) -> bool {
        self.epoch == batch.producer_epoch && is_after(batch.base_sequence, self.sequence)
    }
}

/// Compares two sequences, which continue with 0 after `i32::MAX`.
fn is_after(sequence: i32, other: i32) -> bool {
    (1..=i32::MAX / 2).contains(&(sequence.wrapping_sub(other) & i32::MAX))
}

/// Returns why later batches must wait after `batch` got this result, or `None` if no client
/// retries it.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "all other results are final"
)]
fn reason_to_wait(batch: &BatchHeader, result: ErrorCode) -> Option<Behind> {
    match result {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::LeaderNotAvailable
        | ErrorCode::NotLeaderOrFollower
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::KafkaStorageError => Some(Behind::Refusal(result)),
        // These errors are not repeated for later batches: they would be untrue for another batch,
        // or some clients would not retry after them.
        ErrorCode::CorruptMessage
        | ErrorCode::RequestTimedOut
        | ErrorCode::NetworkException
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::ConcurrentTransactions => Some(Behind::Refusal(TRY_AGAIN)),
        ErrorCode::MessageTooLarge if batch.last_offset_delta > 0 => Some(Behind::LargeBatch),
        _ => None,
    }
}

#[cfg(test)]
#[path = "refused_batches_test.rs"]
mod tests;
