//! Tests of the sequence numbers and epochs of idempotent and transactional producers.

use super::AppendDecision::{Append, Duplicate};
use super::*;

const OUT_OF_ORDER: Result<AppendDecision, ProducerFault> = Err(ProducerFault::OutOfOrderSequence);
const NOT_REQUIRED: TransactionVerification = TransactionVerification::NotRequired;

/// Starts to describe a batch of producer 1. It has epoch 0 and one record unless stated otherwise.
fn batch() -> HeaderBuilder {
    HeaderBuilder {
        epoch: 0,
        sequence: 0,
        count: 1,
    }
}

struct HeaderBuilder {
    epoch: i16,
    sequence: i32,
    count: i32,
}

impl HeaderBuilder {
    fn epoch(self, epoch: i16) -> Self {
        Self { epoch, ..self }
    }

    fn sequence(self, sequence: i32) -> Self {
        Self { sequence, ..self }
    }

    fn records(self, count: i32) -> Self {
        Self { count, ..self }
    }

    /// Creates the header of the batch, which will be appended at `offset`.
    fn at_offset(self, offset: i64) -> BatchHeader {
        BatchHeader {
            base_offset: offset,
            batch_length: 49,
            partition_leader_epoch: 0,
            crc: 0,
            attributes: 0,
            last_offset_delta: self.count - 1,
            base_timestamp: 0,
            max_timestamp: 1000 + offset,
            producer_id: 1,
            producer_epoch: self.epoch,
            base_sequence: self.sequence,
            records_count: self.count,
        }
    }
}

fn transactional(mut header: BatchHeader) -> BatchHeader {
    header.set_transactional(true);
    header
}

fn with_producer(id: i64, mut header: BatchHeader) -> BatchHeader {
    header.producer_id = id;
    header
}

impl Producers {
    fn append(&mut self, header: BatchHeader) -> Result<AppendDecision, ProducerFault> {
        let decision = self.check_batch(&header, AppendOrigin::Client, NOT_REQUIRED)?;
        if decision == Append {
            self.apply_batch(&header);
        }
        Ok(decision)
    }
}

fn marker(committed: bool) -> EndTxnMarker {
    EndTxnMarker {
        committed,
        coordinator_epoch: 3,
    }
}

fn commit(producers: &mut Producers, header: BatchHeader) -> Option<CompletedTxn> {
    end(producers, header, true)
}

fn abort(producers: &mut Producers, header: BatchHeader) -> Option<CompletedTxn> {
    end(producers, header, false)
}

fn end(producers: &mut Producers, header: BatchHeader, committed: bool) -> Option<CompletedTxn> {
    let mut header = transactional(header);
    header.set_control(true);
    header.base_sequence = -1;
    producers
        .check_marker(&header, marker(committed), NOT_REQUIRED)
        .unwrap();
    producers.apply_marker(&header, marker(committed))
}

/// The producer state after a restart.
fn reloaded(producers: &Producers) -> Producers {
    Producers::load(producers.stored_producers(), i64::MIN)
}

#[test]
fn sequences_follow_each_other() {
    let mut producers = Producers::default();
    assert_eq!(
        producers.append(batch().sequence(7).records(3).at_offset(0)),
        Ok(Append)
    );
    assert_eq!(
        producers.append(batch().sequence(10).at_offset(3)),
        Ok(Append)
    );
    for bad in [12, 9, 0, 5] {
        assert_eq!(
            producers.append(batch().sequence(bad).at_offset(4)),
            OUT_OF_ORDER
        );
    }
    let mut after = reloaded(&producers);
    assert_eq!(after.append(batch().sequence(11).at_offset(4)), Ok(Append));
}

#[test]
fn a_retry_of_the_last_five_batches_gets_the_first_answer() {
    let mut producers = Producers::default();
    for n in 0..6 {
        producers
            .append(
                batch()
                    .sequence(n * 2)
                    .records(2)
                    .at_offset(i64::from(n) * 10),
            )
            .unwrap();
    }
    for n in 1..6 {
        let Ok(Duplicate(known)) =
            producers.append(batch().sequence(n * 2).records(2).at_offset(99))
        else {
            panic!("batch {n} is remembered");
        };
        assert_eq!(known.first_offset, i64::from(n) * 10);
        assert_eq!(known.timestamp, 1000 + i64::from(n) * 10);
    }
    assert_eq!(
        producers.append(batch().sequence(0).records(2).at_offset(99)),
        OUT_OF_ORDER
    );
    let mut after = reloaded(&producers);
    assert!(matches!(
        after.append(batch().sequence(10).records(2).at_offset(99)),
        Ok(Duplicate(_))
    ));
}

#[test]
fn sequences_wrap_also_inside_a_batch_and_across_a_restart() {
    let mut producers = Producers::default();
    producers
        .append(batch().sequence(i32::MAX - 1).records(4).at_offset(0))
        .unwrap();
    let mut after = reloaded(&producers);
    assert!(matches!(
        after.append(batch().sequence(i32::MAX - 1).records(4).at_offset(9)),
        Ok(Duplicate(_))
    ));
    assert_eq!(after.append(batch().sequence(2).at_offset(4)), Ok(Append));
    let mut producers = Producers::default();
    producers
        .append(batch().sequence(i32::MAX).at_offset(0))
        .unwrap();
    assert_eq!(
        producers.append(batch().sequence(0).at_offset(1)),
        Ok(Append)
    );
}

#[test]
fn a_new_epoch_begins_at_zero_and_fences_the_old() {
    let mut producers = Producers::default();
    producers
        .append(batch().epoch(4).sequence(0).at_offset(0))
        .unwrap();
    assert_eq!(
        producers.append(batch().epoch(5).sequence(1).at_offset(1)),
        OUT_OF_ORDER
    );
    producers
        .append(batch().epoch(5).sequence(0).at_offset(1))
        .unwrap();
    assert_eq!(
        producers.append(batch().epoch(4).sequence(1).at_offset(2)),
        Err(ProducerFault::StaleEpoch)
    );
}

#[test]
fn an_open_transaction_holds_the_stable_offset_until_its_marker() {
    let mut producers = Producers::default();
    producers
        .append(transactional(batch().sequence(0).records(2).at_offset(10)))
        .unwrap();
    producers
        .append(with_producer(
            2,
            transactional(batch().sequence(0).at_offset(12)),
        ))
        .unwrap();
    assert_eq!(producers.first_open_txn_offset(), Some(10));
    assert_eq!(
        producers.append(batch().sequence(2).at_offset(13)),
        Err(ProducerFault::InvalidTransactionState)
    );
    let mut producers = reloaded(&producers);
    let done = abort(&mut producers, batch().sequence(0).at_offset(13)).unwrap();
    assert_eq!((done.first_offset, done.last_offset), (10, 13));
    assert_eq!(done.last_stable_offset, 12);
    assert!(done.to_aborted().is_some());
    let done = commit(
        &mut producers,
        with_producer(2, batch().sequence(0).at_offset(14)),
    )
    .unwrap();
    assert_eq!((done.last_stable_offset, done.to_aborted()), (15, None));
    assert_eq!(producers.first_open_txn_offset(), None);
    assert_eq!(
        commit(&mut producers, batch().sequence(0).at_offset(15)),
        None
    );
}

#[test]
fn a_marker_with_a_higher_epoch_resets_the_sequence_numbers() {
    let mut producers = Producers::default();
    producers
        .append(transactional(batch().sequence(0).records(2).at_offset(0)))
        .unwrap();
    commit(&mut producers, batch().epoch(1).sequence(0).at_offset(2)).unwrap();
    let stored = producers.stored_producers()[0];
    assert_eq!(stored.last_sequence, -1);
    assert_eq!((stored.last_offset, stored.offset_delta), (-1, 0));
    assert_eq!(stored.coordinator_epoch, 3);
    assert_eq!(
        producers.append(transactional(batch().sequence(2).at_offset(3))),
        Err(ProducerFault::StaleEpoch)
    );
    assert_eq!(
        producers.append(transactional(batch().epoch(1).sequence(2).at_offset(3))),
        OUT_OF_ORDER
    );
    producers
        .append(transactional(batch().epoch(1).sequence(0).at_offset(3)))
        .unwrap();
}

#[test]
fn a_coordinator_of_an_older_epoch_is_fenced() {
    let mut producers = Producers::default();
    producers
        .append(transactional(batch().sequence(0).records(2).at_offset(0)))
        .unwrap();
    commit(&mut producers, batch().sequence(0).at_offset(2));
    let mut old = marker(true);
    old.coordinator_epoch = 2;
    let checked = producers.check_marker(&batch().sequence(0).at_offset(3), old, NOT_REQUIRED);
    assert_eq!(checked, Err(ProducerFault::FencedCoordinator));
}

#[test]
fn the_first_batch_of_a_transaction_must_be_verified() {
    let mut producers = Producers::default();
    let first = transactional(batch().sequence(0).at_offset(0));
    let check = |producers: &Producers, header: &BatchHeader, guard| {
        let verification = TransactionVerification::Required(guard);
        producers.check_batch(header, AppendOrigin::Client, verification)
    };
    let unverified = Err(ProducerFault::InvalidTransactionState);
    assert_eq!(check(&producers, &first, None), unverified);
    let guard = producers.begin_verification(write_of(&first), true, 0);
    assert!(guard.is_some());
    assert_eq!(
        producers.begin_verification(write_of(&first), true, 0),
        guard
    );
    assert_eq!(check(&producers, &first, guard), Ok(Append));
    let later = transactional(batch().sequence(1).at_offset(0));
    assert_eq!(check(&producers, &later, guard), OUT_OF_ORDER);
    producers.apply_batch(&first);
    assert_eq!(
        producers.begin_verification(write_of(&later), true, 0),
        None
    );
    assert_eq!(check(&producers, &later, None), Ok(Append));
    commit(&mut producers, batch().sequence(0).at_offset(1));
    let next = transactional(batch().sequence(1).at_offset(2));
    assert_eq!(check(&producers, &next, guard), unverified);
}

#[test]
fn idle_producers_expire_unless_a_transaction_is_open() {
    let mut producers = Producers::default();
    producers.append(batch().sequence(0).at_offset(0)).unwrap();
    producers
        .append(with_producer(
            2,
            transactional(batch().sequence(0).at_offset(1)),
        ))
        .unwrap();
    producers.remove_idle_since(999, |ms, _| ms);
    assert_eq!(producers.len(), 2);
    producers.remove_idle_since(5000, |ms, _| ms);
    assert_eq!(producers.active_producers()[0].producer_id, 2);
    assert_eq!(producers.active_producers()[0].txn_start_offset, Some(1));
    assert_eq!(Producers::load(producers.stored_producers(), 9000).len(), 1);
}

#[test]
fn a_follower_does_not_check_sequence_numbers() {
    let mut producers = Producers::default();
    producers
        .append(batch().epoch(4).sequence(0).at_offset(0))
        .unwrap();
    let odd = batch().epoch(3).sequence(77).at_offset(1);
    let decision = producers.check_batch(&odd, AppendOrigin::Replication, NOT_REQUIRED);
    assert_eq!(decision, Ok(Append));
}

#[test]
fn a_marker_invalidates_the_verification_of_its_own_transaction_only() {
    for (bumps_epoch, marker_epoch, stays) in [(false, 1, false), (true, 2, false), (true, 1, true)]
    {
        let mut producers = Producers::default();
        let guard = producers.begin_verification(
            write_of(&batch().epoch(1).sequence(0).at_offset(1)),
            bumps_epoch,
            0,
        );
        commit(
            &mut producers,
            batch().epoch(marker_epoch).sequence(0).at_offset(0),
        );
        assert_eq!(producers.is_verified(1, guard), stays);
    }
}

#[test]
fn a_delayed_copy_of_a_marker_does_not_end_the_next_transaction() {
    let mut producers = Producers::default();
    let check = |it: &Producers| {
        it.check_marker(
            &batch().epoch(1).sequence(0).at_offset(3),
            marker(true),
            TransactionVerification::EndsEarlierEpoch,
        )
    };
    producers
        .append(transactional(batch().sequence(0).at_offset(0)))
        .unwrap();
    assert_eq!(check(&producers), Ok(()));
    commit(&mut producers, batch().epoch(1).sequence(0).at_offset(1));
    producers
        .append(transactional(batch().epoch(1).sequence(0).at_offset(2)))
        .unwrap();
    assert_eq!(check(&producers), Err(ProducerFault::StaleEpoch));
}

#[test]
fn a_marker_ends_a_transaction_in_the_last_epoch() {
    let mut producers = Producers::default();
    producers
        .append(transactional(
            batch().epoch(i16::MAX).sequence(0).at_offset(0),
        ))
        .unwrap();
    let proof = TransactionVerification::EndsEarlierEpoch;
    let checked = producers.check_marker(
        &batch().epoch(i16::MAX).sequence(0).at_offset(1),
        marker(false),
        proof,
    );
    assert_eq!(checked, Ok(()));
}

fn write_of(header: &BatchHeader) -> TransactionalWrite {
    TransactionalWrite {
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
    }
}

#[test]
fn the_batches_of_a_former_leader_are_recognized_until_their_sequences_could_recur() {
    let mut producers = Producers::default();
    let at = |partition_leader_epoch, sequence, offset| BatchHeader {
        partition_leader_epoch,
        ..batch().sequence(sequence).at_offset(offset)
    };
    for sequence in 0..20 {
        producers.apply_batch(&at(sequence / 10, sequence, sequence.into()));
    }
    let is_known = |producers: &Producers, sequence| {
        producers.has_predecessor_of(&at(1, sequence, 99)) == Some(true)
    };
    let known = Vec::from_iter((0..20).filter(|it| is_known(&producers, *it)));
    assert_eq!(known, [5, 6, 7, 8, 9, 15, 16, 17, 18, 19]);
    producers.apply_batch(&at(1, 20, 2 * FORMER_BATCHES_OFFSETS));
    assert!(!is_known(&producers, 9));
}

#[test]
fn the_abort_of_an_orphan_spares_records_that_were_written_after_its_inquiry() {
    let may_abort = |producers: &Producers, end| {
        let condition = TransactionVerification::EndsTransactionBelow(end);
        producers
            .check_marker(&batch().sequence(-1).at_offset(9), marker(false), condition)
            .is_ok()
    };
    let mut producers = Producers::default();
    producers
        .append(transactional(batch().sequence(0).records(2).at_offset(0)))
        .unwrap();
    assert!(may_abort(&producers, 2));
    producers
        .append(transactional(batch().sequence(2).at_offset(2)))
        .unwrap();
    assert!(!may_abort(&producers, 2));
    commit(&mut producers, batch().sequence(0).at_offset(3));
    assert!(!may_abort(&producers, 4));
}

#[test]
fn a_marker_for_one_transaction_does_not_end_the_next() {
    let mut producers = Producers::default();
    producers
        .append(transactional(batch().at_offset(4)))
        .unwrap();
    let other = with_producer(2, transactional(batch().at_offset(5)));
    producers.append(other).unwrap();
    let check = |producers: &Producers, first_offset| {
        let header = transactional(batch().at_offset(9));
        let proof = TransactionVerification::EndsTransactionAt(first_offset);
        producers.check_marker(&header, marker(false), proof)
    };
    assert_eq!(check(&producers, 4), Ok(()));
    assert_eq!(check(&producers, 5), Err(ProducerFault::StaleEpoch));
    commit(&mut producers, batch().at_offset(6));
    let next = transactional(batch().sequence(1).at_offset(7));
    producers.append(next).unwrap();
    assert_eq!(check(&producers, 4), Err(ProducerFault::StaleEpoch));
    assert_eq!(check(&producers, 7), Ok(()));
}

#[test]
fn a_verification_expires_if_its_batch_never_arrives() {
    let mut producers = Producers::default();
    let write = TransactionalWrite {
        producer_id: 1,
        producer_epoch: 0,
        base_sequence: 0,
    };
    let guard = producers.begin_verification(write, false, 1000);
    producers.remove_silent_since(999);
    assert!(producers.is_verified(1, guard));
    producers.remove_silent_since(1000);
    assert!(!producers.is_verified(1, guard));
}
