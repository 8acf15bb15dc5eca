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
//! | a later one that may have been under way | refused |
//! | any other later one | passed to the log, since the producer has given the refused batch up |
//!
//! A new connection needs no such memory: on it, a producer begins with its oldest batch.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use super::error::ErrorCode;
use super::records::batch::BatchHeader;
use super::simple_fields::RequestedTopic;
use barnabas_base::FastMap;

/// The time in which a producer repeats a refused batch: twice the usual `retry.backoff.max.ms`.
pub const RETRY_TIME: Duration = Duration::from_secs(2);

/// The longest usual time limit of a request. A client closes its connection after that time.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

/// The batches that an idempotent producer may send behind one without a response.
const BATCHES_BEHIND_MAX: u8 = 4;

/// The most refusals that a connection remembers one by one.
const REFUSALS_MAX: usize = 1024;

/// The error for a batch that only has to wait for another one. All clients repeat such a batch, and
/// take it for not stored. Kafka uses this code in the same way while it verifies a transaction.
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

/// The refused batches that the producers on one connection have yet to repeat.
#[derive(Debug, Default)]
pub struct RefusedBatches {
    by_stream: FastMap<BatchStream, Refused>,
    /// The time of the last refusal, until that has expired.
    latest: Option<Instant>,
    /// The time at which refusals were forgotten because of their number.
    overflow: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Refused {
    epoch: i16,
    /// The first sequence of the batch that has to come first.
    sequence: i32,
    time: Instant,
    /// The error for the batches behind it.
    code: ErrorCode,
    /// The first sequence of the batch that has arrived last.
    last_sequence: i32,
    /// The batches that were refused in a row only because of their order.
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

    /// Returns the error for a batch that may be behind a refused one. The caller may still append a
    /// batch whose predecessor is in the log.
    pub fn check(
        &mut self,
        stream: BatchStream,
        batch: &BatchHeader,
        now: Instant,
    ) -> Result<(), ErrorCode> {
        self.overflow.take_if(|at| now - *at > REQUEST_TIME_MAX);
        if let Some(refused) = self.by_stream.get_mut(&stream)
            && refused.precedes(batch)
        {
            let is_repeated = !is_after(batch.base_sequence, refused.last_sequence);
            let was_under_way = !is_repeated && refused.batches_behind < BATCHES_BEHIND_MAX;
            if was_under_way || now - refused.time < RETRY_TIME {
                refused.last_sequence = batch.base_sequence;
                refused.batches_behind = match is_repeated {
                    true => 0,
                    false => refused.batches_behind.saturating_add(1),
                };
                return Err(refused.code);
            }
        }
        match self.overflow.is_some() && batch.base_sequence != 0 {
            true => Err(TRY_AGAIN),
            false => Ok(()),
        }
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
        let Some(code) = error_behind(batch, result) else {
            // An invalid batch says nothing about the one before it.
            if result == ErrorCode::None || earlier.is_none() {
                self.by_stream.remove(&stream);
            }
            return;
        };
        let awaited = earlier.filter(|it| now - it.time < RETRY_TIME);
        if self.by_stream.len() == REFUSALS_MAX && !self.by_stream.contains_key(&stream) {
            self.by_stream.clear();
            self.overflow = Some(now);
        }
        let refused = Refused {
            epoch: batch.producer_epoch,
            sequence: awaited.map_or(batch.base_sequence, |it| it.sequence),
            time: awaited.map_or(now, |it| it.time),
            code,
            last_sequence: batch.base_sequence,
            batches_behind: 0,
        };
        self.by_stream.insert(stream, refused);
        self.latest = Some(now);
    }
}

impl Refused {
    fn precedes(&self, batch: &BatchHeader) -> bool {
        self.epoch == batch.producer_epoch && is_after(batch.base_sequence, self.sequence)
    }
}

/// Compares two sequences, which continue with 0 after `i32::MAX`.
fn is_after(sequence: i32, other: i32) -> bool {
    (1..=i32::MAX / 2).contains(&(sequence.wrapping_sub(other) & i32::MAX))
}

/// The error for the batches behind one with this result; `None` if no client repeats that one.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "all other results are final"
)]
fn error_behind(batch: &BatchHeader, result: ErrorCode) -> Option<ErrorCode> {
    match result {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::LeaderNotAvailable
        | ErrorCode::NotLeaderOrFollower
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::KafkaStorageError => Some(result),
        // These would be untrue for another batch, or final for some clients.
        ErrorCode::CorruptMessage
        | ErrorCode::RequestTimedOut
        | ErrorCode::NetworkException
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::ConcurrentTransactions => Some(TRY_AGAIN),
        // Java's producer splits such a batch, and the parts keep their sequences.
        ErrorCode::MessageTooLarge if batch.last_offset_delta > 0 => Some(TRY_AGAIN),
        _ => None,
    }
}

#[cfg(test)]
#[path = "refused_batches_test.rs"]
mod tests;
