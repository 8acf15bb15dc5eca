//! What the members of a share group have got and acknowledged, checked as it arrives.
//!
//! A client does not know when the leader has handled its request, or in which leader epoch. Each
//! check therefore uses the bounds in an [`Exchange`], and fails only if no time and no epoch within
//! them explains the response.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The name of a topic and the index of a partition.
pub(super) type Queue = (&'static str, i32);

/// The types of acknowledgements, with their codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AckType {
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// The options of the group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct GroupOptions {
    pub(super) lock_duration: Duration,
    pub(super) delivery_limit: i16,
    pub(super) is_read_committed: bool,
    pub(super) has_dead_letters: bool,
}

/// A request and its response, for one partition.
#[derive(Clone, Debug)]
pub(super) struct Exchange {
    pub(super) queue: Queue,
    /// The number of the share session, which is unique in the run.
    pub(super) session: usize,
    pub(super) broker: i32,
    pub(super) sent: Duration,
    pub(super) received: Duration,
    /// The leader epochs in which the broker may have handled the request.
    pub(super) epochs: RangeInclusive<i32>,
}

impl Exchange {
    /// Whether one leader has certainly handled both requests, without a change in between.
    fn has_same_leader(&self, other: &Self) -> bool {
        let is_known = self.epochs.start() == self.epochs.end();
        is_known && self.broker == other.broker && self.epochs == other.epochs
    }
}

/// The outcome of the acknowledgements for a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Confirmed,
    /// The member does not hold one of the records, so nothing has changed.
    NotHeld,
    /// The change may be stored or not.
    Unknown,
}

/// A record that a session has got.
struct Lock {
    delivery: Exchange,
    count: i16,
    /// The earliest time at which the lock may end by itself.
    until: Duration,
    /// Whether an acknowledgement that ends the lock is under way.
    is_given_up: bool,
}

#[derive(Default)]
struct RecordHistory {
    /// The highest delivery count that a member has seen.
    count: i16,
    /// The locks by the number of their session.
    locks: BTreeMap<usize, Lock>,
    confirmed: Vec<ConfirmedAck>,
    /// The acknowledgements that were sent and not refused.
    possible: Vec<AckType>,
    /// Whether an acceptance was confirmed while its lock certainly held.
    is_accepted: bool,
}

/// An acknowledgement that the leader has confirmed.
struct ConfirmedAck {
    kind: AckType,
    /// The delivery count that the record had when it was acknowledged.
    answered_count: i16,
    confirmation: Exchange,
}

/// A lock on a record that the leader has not honoured, and the time at which a member saw that.
struct BrokenLock {
    seen: Duration,
    queue: Queue,
    offset: i64,
}

/// The observations of all members.
#[derive(Default)]
pub(super) struct ShareHistory {
    pub(super) options: GroupOptions,
    records: BTreeMap<(Queue, i64), RecordHistory>,
    /// The fetches without a response, each of which may have used up a delivery of any record.
    lost_fetches: BTreeMap<Queue, i16>,
    /// The first lock of each session that was broken. That is right only if the leader has ended
    /// the session before.
    broken_locks: BTreeMap<usize, BrokenLock>,
    sessions: usize,
    deliveries: usize,
    dead_letters: usize,
}

impl ShareHistory {
    /// Returns the number of a new session.
    pub(super) fn begin_session(&mut self) -> usize {
        self.sessions += 1;
        self.sessions
    }

    /// Records that a session has existed after the time `sent`.
    pub(super) fn saw_session(&self, session: usize, sent: Duration) {
        let broken = self.broken_locks.get(&session).filter(|it| it.seen < sent);
        if let Some(BrokenLock {
            seen,
            queue,
            offset,
        }) = broken
        {
            panic!(
                "two holders: session {session} has lost a running lock: offset {offset} of {queue:?} at {seen:?}"
            );
        }
    }

    pub(super) fn saw_lost_fetch(&mut self, queue: Queue) {
        *self.lost_fetches.entry(queue).or_default() += 1;
    }

    /// Adds an offset that a session has acquired.
    pub(super) fn saw_delivery(&mut self, delivery: &Exchange, offset: i64, count: i16) {
        let options = self.options;
        let queue = delivery.queue;
        assert!(
            (1..=options.delivery_limit).contains(&count),
            "too many deliveries: offset {offset} of {queue:?} has the count {count}"
        );
        let record = self.records.entry((queue, offset)).or_default();
        for ConfirmedAck {
            kind,
            answered_count,
            confirmation,
        } in &record.confirmed
        {
            let is_allowed = *kind == AckType::Release && count > *answered_count;
            assert!(
                is_allowed || delivery.sent < confirmation.received,
                "lost acknowledgement: offset {offset} has the count {count} in {delivery:?} after \
                 {kind:?} of count {answered_count} in {confirmation:?}"
            );
        }
        let until = delivery.sent + options.lock_duration;
        for (session, lock) in &record.locks {
            // A response may arrive late, so the new lock may also have been the earlier one.
            let overlaps = delivery.received < lock.until && lock.delivery.received < until;
            if overlaps && !lock.is_given_up && delivery.has_same_leader(&lock.delivery) {
                let broken = BrokenLock {
                    seen: delivery.received,
                    queue,
                    offset,
                };
                self.broken_locks.entry(*session).or_insert(broken);
            }
        }
        let lock = Lock {
            delivery: delivery.clone(),
            count,
            until,
            is_given_up: false,
        };
        record.locks.insert(delivery.session, lock);
        record.count = record.count.max(count);
        self.deliveries += 1;
    }

    /// Records that a session is about to send these acknowledgements.
    pub(super) fn will_acknowledge(
        &mut self,
        session: usize,
        queue: Queue,
        acks: &[(i64, AckType)],
    ) {
        for (offset, kind) in acks {
            let record = self.records.get_mut(&(queue, *offset)).unwrap();
            record.possible.push(*kind);
            record.locks.get_mut(&session).unwrap().is_given_up = *kind != AckType::Renew;
        }
    }

    /// Adds the response to the acknowledgements of [`Self::will_acknowledge`].
    pub(super) fn saw_outcome(
        &mut self,
        exchange: &Exchange,
        acks: &[(i64, AckType)],
        outcome: Outcome,
    ) {
        let mut holds_all = true;
        for &(offset, kind) in acks {
            let record = self.records.get_mut(&(exchange.queue, offset)).unwrap();
            let lock = record.locks.get_mut(&exchange.session).unwrap();
            let holds = exchange.received < lock.until && exchange.has_same_leader(&lock.delivery);
            holds_all &= holds;
            match (outcome, kind) {
                (Outcome::Unknown, _) => {}
                (Outcome::NotHeld, _) => {
                    let at = record.possible.iter().position(|it| *it == kind);
                    record.possible.swap_remove(at.unwrap());
                }
                (Outcome::Confirmed, AckType::Renew) if holds => {
                    lock.until = exchange.sent + self.options.lock_duration;
                }
                (Outcome::Confirmed, AckType::Renew) => {}
                (Outcome::Confirmed, _) => {
                    record.confirmed.push(ConfirmedAck {
                        kind,
                        answered_count: lock.count,
                        confirmation: exchange.clone(),
                    });
                    record.is_accepted |= holds && kind == AckType::Accept;
                }
            }
        }
        if outcome == Outcome::NotHeld && holds_all {
            let broken = BrokenLock {
                seen: exchange.received,
                queue: exchange.queue,
                offset: acks[0].0,
            };
            self.broken_locks.entry(exchange.session).or_insert(broken);
        }
    }

    /// Checks a record that the group reports as finished.
    pub(super) fn check_finished(&mut self, queue: Queue, offset: i64, is_dead_letter: bool) {
        let has_dead_letters = self.options.has_dead_letters;
        let (record, may_be_dead) = self.fate(queue, offset);
        let may_be_accepted = record.possible.contains(&AckType::Accept);
        assert!(
            may_be_accepted || may_be_dead,
            "skipped record: offset {offset} of {queue:?} is finished after {} deliveries",
            record.count
        );
        assert!(
            is_dead_letter || may_be_accepted || !has_dead_letters,
            "missing dead letter: offset {offset} of {queue:?}"
        );
    }

    /// Checks all records of the dead-letter topic, by the places that they name.
    pub(super) fn check_dead_letters(&mut self, letters: impl IntoIterator<Item = (Queue, i64)>) {
        self.dead_letters = 0;
        for (queue, offset) in letters {
            let (record, may_be_dead) = self.fate(queue, offset);
            assert!(
                may_be_dead && !record.is_accepted,
                "needless dead letter: offset {offset} of {queue:?}"
            );
            self.dead_letters += 1;
        }
    }

    /// The history of a record, and whether it may have been rejected or have reached the limit.
    fn fate(&mut self, queue: Queue, offset: i64) -> (&RecordHistory, bool) {
        let record = self.records.entry((queue, offset)).or_default();
        let unseen = self.lost_fetches.get(&queue).copied().unwrap_or(0);
        let may_be_dead = record.possible.contains(&AckType::Reject)
            || record.count + unseen >= self.options.delivery_limit;
        (record, may_be_dead)
    }
}

impl fmt::Display for ShareHistory {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} deliveries of {} offsets, {} dead letters",
            self.deliveries,
            self.records.len(),
            self.dead_letters
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUEUE: Queue = ("t", 0);

    /// An exchange of 10 ms with the broker that leads in the epoch of the same number.
    fn exchange(session: usize, broker: i32, sent_ms: u64) -> Exchange {
        Exchange {
            queue: QUEUE,
            session,
            broker,
            sent: Duration::from_millis(sent_ms),
            received: Duration::from_millis(sent_ms + 10),
            epochs: broker..=broker,
        }
    }

    /// Broker 2 has delivered offset 0 to session 1, which has answered after 500 ms.
    fn after(kind: AckType, outcome: Outcome) -> ShareHistory {
        let options = GroupOptions {
            lock_duration: Duration::from_secs(1),
            delivery_limit: 3,
            is_read_committed: false,
            has_dead_letters: true,
        };
        let mut history = ShareHistory {
            options,
            ..ShareHistory::default()
        };
        history.saw_delivery(&exchange(1, 2, 0), 0, 1);
        history.will_acknowledge(1, QUEUE, &[(0, kind)]);
        history.saw_outcome(&exchange(1, 2, 500), &[(0, kind)], outcome);
        history
    }

    #[test]
    #[should_panic(expected = "lost acknowledgement")]
    fn an_accepted_record_from_a_former_leader_is_found() {
        after(AckType::Accept, Outcome::Confirmed).saw_delivery(&exchange(2, 1, 600), 0, 1);
    }

    #[test]
    #[should_panic(expected = "lost acknowledgement")]
    fn a_count_that_repeats_after_a_release_is_found() {
        after(AckType::Release, Outcome::Confirmed).saw_delivery(&exchange(2, 3, 600), 0, 1);
    }

    #[test]
    #[should_panic(expected = "too many deliveries")]
    fn a_delivery_beyond_the_limit_is_found() {
        after(AckType::Release, Outcome::Confirmed).saw_delivery(&exchange(2, 2, 600), 0, 4);
    }

    #[test]
    #[should_panic(expected = "two holders")]
    fn a_delivery_during_a_renewed_lock_is_found() {
        let mut history = after(AckType::Renew, Outcome::Confirmed);
        history.saw_delivery(&exchange(2, 2, 1000), 0, 2);
        history.saw_session(1, Duration::from_secs(2));
    }

    #[test]
    #[should_panic(expected = "two holders")]
    fn a_refusal_during_a_lock_is_found() {
        after(AckType::Accept, Outcome::NotHeld).saw_session(1, Duration::from_secs(2));
    }

    #[test]
    #[should_panic(expected = "skipped record")]
    fn a_record_that_ends_before_its_limit_is_found() {
        let mut history = after(AckType::Release, Outcome::Confirmed);
        history.saw_lost_fetch(QUEUE);
        history.check_finished(QUEUE, 0, true);
    }

    #[test]
    #[should_panic(expected = "missing dead letter")]
    fn a_rejected_record_without_a_dead_letter_is_found() {
        after(AckType::Reject, Outcome::Unknown).check_finished(QUEUE, 0, false);
    }

    #[test]
    #[should_panic(expected = "needless dead letter")]
    fn a_dead_letter_of_an_accepted_record_is_found() {
        after(AckType::Accept, Outcome::Confirmed).check_dead_letters([(QUEUE, 0)]);
    }
}
