//! Checks and applies the acknowledgements of a member: all of those for one partition, or none
//! (SharePartition.acknowledge).

use std::ops::Range;
use std::time::Instant;

use super::state::{SharePartition, after_release, given_up};
use super::window::{Entry, State, Storage};
use barnabas_coordinator::dead_letters::Cause;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::share_acknowledge::AcknowledgementBatch;

/// Kafka's message for a share partition without acquired records.
pub(crate) const NOT_CACHED: &str =
    "Batch record not found. The request batch offsets are not found in the cache.";
const FIRST_TOO_HIGH: &str =
    "Batch record not found. The first offset in request is past acquired records.";
const LAST_TOO_HIGH: &str =
    "Batch record not found. The last offset in request is past acquired records.";
const OFFSET_NOT_ACQUIRED: &str = "The offset cannot be acknowledged. The offset is not acquired.";
const BATCH_NOT_ACQUIRED: &str =
    "The batch cannot be acknowledged. The batch is not in the acquired state.";
const OFFSET_OF_OTHER: &str = "Member is not the owner of offset";
const BATCH_OF_OTHER: &str = "Member is not the owner of batch record";
const NO_RENEWAL: &str = "Renewing acquisition locks is not enabled for the group.";

/// What a member says about a record. The order is that of the codes in requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record for consumers.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

impl AcknowledgeType {
    pub const ALL: [Self; 5] = [
        Self::Gap,
        Self::Accept,
        Self::Release,
        Self::Reject,
        Self::Renew,
    ];

    fn from_code(code: i8) -> Option<Self> {
        Self::ALL.get(usize::try_from(code).ok()?).copied()
    }
}

/// The acknowledgements for one partition, in a valid shape.
#[derive(Clone, Copy, Debug)]
pub struct Acknowledgements<'a>(&'a [AcknowledgementBatch]);

impl<'a> Acknowledgements<'a> {
    /// Returns `None` unless the batches ascend and have one known type, or one for each offset
    /// (KafkaApis.validateAcknowledgementBatches).
    pub fn parse(batches: &'a [AcknowledgementBatch], may_renew: bool) -> Option<Self> {
        let is_known = |code: &i8| {
            let kind = AcknowledgeType::from_code(*code);
            kind.is_some_and(|kind| may_renew || kind != AcknowledgeType::Renew)
        };
        let mut previous = -1;
        let is_valid = batches.iter().all(|batch| {
            let first = batch.first_offset;
            let last = batch.last_offset;
            let types = &batch.acknowledge_types;
            (std::mem::replace(&mut previous, last)..=last).contains(&first)
                && (types.len() == 1 || types.len() as u64 == last.abs_diff(first) + 1)
                && types.iter().all(is_known)
        });
        is_valid.then_some(Self(batches))
    }

    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }
}

/// What the acknowledgements of a request have done.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// The number of records of each [`AcknowledgeType`].
    pub(crate) records: [u64; AcknowledgeType::ALL.len()],
    /// Whether the response must wait for the next write.
    pub(crate) needs_write: bool,
}

/// Consecutive offsets that are acknowledged with the same type.
type Part = (Range<i64>, AcknowledgeType);

impl SharePartition {
    /// Applies the acknowledgements of a member. After an error only the renewals before it stay.
    pub(crate) fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: Acknowledgements<'_>,
        now: Instant,
    ) -> Result<Tally, Refusal> {
        let mut parts = Vec::new();
        let mut batches = acknowledgements.0.iter();
        let lost = self
            .lost_locks
            .iter()
            .filter(|(loser, _)| **loser == *member);
        let mut lost: Vec<_> = lost.map(|(_, offsets)| offsets.clone()).collect();
        lost.sort_unstable_by_key(|it| it.start);
        let checked = batches.try_for_each(|it| self.check_batch(member, &lost, it, &mut parts));
        if checked.is_err() {
            parts.retain(|(_, kind)| *kind == AcknowledgeType::Renew);
        }
        let settings = &self.settings;
        let mut tally = Tally::default();
        self.window.change_parts(&parts, |entry, kind| {
            tally.records[*kind as usize] += entry.len().unsigned_abs();
            let Some(lock) = &mut entry.lock else {
                // The records were deleted from the log and archived. The response still waits
                // until that is stored, because a new leader might have the records and deliver
                // them again.
                tally.needs_write |= !entry.is_stored();
                return;
            };
            entry.state = match kind {
                AcknowledgeType::Gap => State::Archived,
                AcknowledgeType::Accept => State::Acknowledged,
                AcknowledgeType::Release => after_release(entry.count, settings),
                AcknowledgeType::Reject => given_up(Cause::Rejected, settings),
                AcknowledgeType::Renew => {
                    lock.deadline = now + settings.lock_duration;
                    return;
                }
            };
            entry.storage = Storage::Queued;
            tally.needs_write = true;
        });
        checked.map(|()| tally)
    }

    /// Adds the offsets of a batch that are in the window to `parts`, if the member holds them. The
    /// ranges that it has `lost` are ascending and disjoint.
    fn check_batch(
        &self,
        member: &str,
        lost: &[Range<i64>],
        batch: &AcknowledgementBatch,
        parts: &mut Vec<Part>,
    ) -> Result<(), Refusal> {
        let start = self.window.start();
        let end = self.window.end();
        let first = batch.first_offset;
        let last = batch.last_offset;
        // Offsets below the start offset are finished, and acknowledging them succeeds. The
        // exception is a record whose lock this member has lost: Kafka confirms that too, although
        // another member has finished it.
        let next_lost = lost.get(lost.partition_point(|it| it.end <= first));
        if first < start && next_lost.is_some_and(|it| it.start <= last) {
            return Err(invalid_state(OFFSET_NOT_ACQUIRED));
        }
        if last < start {
            return Ok(());
        } else if start == end {
            return Err(invalid_state(NOT_CACHED));
        } else if last >= end {
            let message = if first >= end {
                FIRST_TOO_HIGH
            } else {
                LAST_TOO_HIGH
            };
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        for (offsets, kind) in runs(batch) {
            let offsets = offsets.start.max(start)..offsets.end;
            // A batch may begin with the last offset of the previous one.
            if let Some((previous, earlier)) = parts.last_mut()
                && offsets.start < previous.end
            {
                if *earlier != AcknowledgeType::Renew {
                    return Err(invalid_state(OFFSET_NOT_ACQUIRED));
                }
                previous.end -= 1;
            }
            let mut entries = self.window.overlapping(&offsets).iter();
            entries.try_for_each(|entry| self.check_holder(member, entry, &offsets))?;
            if kind == AcknowledgeType::Renew && !self.settings.allows_renewal {
                return Err(invalid_state(NO_RENEWAL));
            }
            if !offsets.is_empty() {
                parts.push((offsets, kind));
            }
        }
        Ok(())
    }

    /// Fails unless `member` holds the lock of `entry`, or the entry's offsets in `within` were
    /// deleted from the log and are finished. As in Kafka, the message depends on whether the entry
    /// is a whole batch.
    fn check_holder(
        &self,
        member: &str,
        entry: &Entry,
        within: &Range<i64>,
    ) -> Result<(), Refusal> {
        let is_deleted = entry.offsets.end.min(within.end) <= self.log_start;
        let is_whole = entry.offsets == entry.batch;
        Err(invalid_state(match entry.active_lock() {
            Some(lock) if *lock.member == *member => return Ok(()),
            None if is_deleted && entry.is_finished() && entry.lock.is_none() => return Ok(()),
            Some(_) if is_whole => BATCH_OF_OTHER,
            Some(_) => OFFSET_OF_OTHER,
            None if is_whole => BATCH_NOT_ACQUIRED,
            None => OFFSET_NOT_ACQUIRED,
        }))
    }
}

/// The offsets of a batch, divided where their type changes.
fn runs(batch: &AcknowledgementBatch) -> impl Iterator<Item = Part> {
    let types = &batch.acknowledge_types;
    let mut next = batch.first_offset;
    types.chunk_by(i8::eq).map(move |run| {
        let first = next;
        next = match types.len() {
            1 => batch.last_offset + 1,
            _ => first + run.len() as i64,
        };
        let kind = AcknowledgeType::from_code(run[0]).expect("the shape was checked");
        (first..next, kind)
    })
}

fn invalid_state(message: &'static str) -> Refusal {
    Refusal::new(ErrorCode::InvalidRecordState, message)
}
