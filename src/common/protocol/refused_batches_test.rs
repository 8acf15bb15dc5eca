//! Stories of one connection, each batch with one record.

use super::*;
use crate::records::build::BatchBuilder;
use barnabas_os::clock;

const STORED: ErrorCode = ErrorCode::None;
const NOT_LEADER: ErrorCode = ErrorCode::NotLeaderOrFollower;

struct Story {
    refused: RefusedBatches,
    now: Instant,
    batch: BatchHeader,
    partition: i32,
}

impl Story {
    fn after_refusal_of(sequence: i32) -> Self {
        let mut batch = BatchBuilder::new(0);
        batch.append(0, None, None, &[]);
        let mut story = Self {
            refused: RefusedBatches::default(),
            now: clock::now(),
            batch: BatchHeader::parse(&batch.build().unwrap()).unwrap(),
            partition: 0,
        };
        story.fails(sequence, NOT_LEADER);
        story
    }

    fn stream(&self) -> BatchStream {
        BatchStream::new(RequestedTopic::Name("t"), self.partition, &self.batch)
    }

    fn fails(&mut self, sequence: i32, code: ErrorCode) {
        self.batch.base_sequence = sequence;
        self.refused
            .record(self.stream(), &self.batch, code, self.now);
    }

    /// Sends batches to a log that would accept each of them.
    fn sends<const N: usize>(&mut self, sequences: [i32; N]) -> [ErrorCode; N] {
        sequences.map(|sequence| {
            self.batch.base_sequence = sequence;
            let stream = self.stream();
            if self.refused.has_any(|| self.now) {
                match self.refused.check(stream, &self.batch, self.now) {
                    Err(Behind::Refusal(code)) => return code,
                    Err(Behind::LargeBatch) => return TRY_AGAIN,
                    Ok(()) => {}
                }
                self.refused.record(stream, &self.batch, STORED, self.now);
            }
            STORED
        })
    }
}

#[test]
fn later_batches_are_refused_until_the_refused_one_returns() {
    let mut it = Story::after_refusal_of(0);
    assert_eq!(it.sends([1, 2, 1]), [NOT_LEADER; 3]);
    assert_eq!(it.sends([0, 1, 2]), [STORED; 3]);
    assert!(!it.refused.has_any(|| it.now));
}

#[test]
fn the_first_of_several_refused_batches_is_awaited() {
    let mut it = Story::after_refusal_of(3);
    it.fails(4, ErrorCode::KafkaStorageError);
    it.fails(5, ErrorCode::InvalidRecord);
    assert_eq!(it.sends([4, 3]), [ErrorCode::KafkaStorageError, STORED]);
}

#[test]
fn batches_that_were_long_under_way_are_refused() {
    let mut it = Story::after_refusal_of(0);
    it.now += REQUEST_TIME_MAX;
    assert_eq!(it.sends([1, 2]), [NOT_LEADER; 2]);
    it.now += RETRY_TIME;
    assert_eq!(it.sends([3, 4]), [NOT_LEADER; 2]);
}

#[test]
fn a_producer_that_gives_a_batch_up_continues() {
    let mut it = Story::after_refusal_of(0);
    it.now += RETRY_TIME;
    assert_eq!(it.sends([1, 2, 3, 4, 5]), [NOT_LEADER; 5]);
    assert_eq!(it.sends([1, 2]), [STORED; 2]);

    let mut without_retries = Story::after_refusal_of(0);
    without_retries.now += RETRY_TIME;
    without_retries.sends([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
    assert_eq!(without_retries.sends([11]), [STORED]);
}

#[test]
fn the_end_of_the_wait_lets_no_batch_overtake_a_repeated_one() {
    let mut it = Story::after_refusal_of(0);
    assert_eq!(it.sends([1, 2, 3, 4, 1]), [NOT_LEADER; 5]);
    it.now += RETRY_TIME;
    assert_eq!(it.sends([2, 3, 4, 5]), [NOT_LEADER; 4]);
    assert_eq!(it.sends([1, 2]), [STORED; 2]);
}

#[test]
fn other_epochs_producers_and_partitions_are_not_refused() {
    let changes: [fn(&mut Story); 3] = [
        |it| it.batch.producer_epoch += 1,
        |it| it.batch.producer_id += 1,
        |it| it.partition += 1,
    ];
    for change in changes {
        let mut it = Story::after_refusal_of(0);
        change(&mut it);
        assert_eq!(it.sends([1]), [STORED]);
    }
}

#[test]
fn sequences_continue_with_zero() {
    let mut it = Story::after_refusal_of(i32::MAX);
    assert_eq!(it.sends([0, i32::MAX, 0]), [NOT_LEADER, STORED, STORED]);
}

#[test]
fn a_large_batch_is_awaited_only_if_it_can_be_split() {
    for (last_offset_delta, expected) in [(0, STORED), (1, TRY_AGAIN)] {
        let mut it = Story::after_refusal_of(0);
        it.batch.last_offset_delta = last_offset_delta;
        it.fails(0, ErrorCode::MessageTooLarge);
        assert_eq!(it.sends([2]), [expected]);
    }
}

#[test]
fn many_refusals_take_bounded_memory_and_still_hold() {
    let mut it = Story::after_refusal_of(0);
    for partition in 1..10_000 {
        it.partition = partition;
        it.fails(0, NOT_LEADER);
        assert!(it.refused.by_stream.len() <= REFUSALS_MAX);
    }
    it.partition = 0;
    assert_eq!(it.sends([1, 0]), [TRY_AGAIN, STORED]);
    it.partition = 1;
    assert_eq!(it.sends([8, 9, 8]), [TRY_AGAIN, TRY_AGAIN, STORED]);
    it.now += 2 * REQUEST_TIME_MAX;
    assert_eq!(it.sends([7]), [STORED]);
    assert_eq!(it.refused.by_stream.capacity(), 0);
}
