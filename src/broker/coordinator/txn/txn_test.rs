//! Stories of one transactional id.

use std::ops::{Deref, DerefMut};

use super::requests::AddMode::{self, ByLeader, ByProducer, VerifyOnly};
use super::requests::Event;
use super::transitions::LAST_EPOCH;
use super::*;
use crate::entry::StoredRecord;
use barnabas_base::ProducerId;
use barnabas_os::random::TestRng;
use barnabas_protocol::error::ErrorCode::{
    ConcurrentTransactions, CoordinatorLoadInProgress, InvalidProducerIdMapping, InvalidTxnState,
    ProducerFenced, TransactionAbortable,
};
use barnabas_protocol::messages::txn_markers::OpenTransaction;
use barnabas_state_machine::request::Request;
use barnabas_state_machine::testkit::{ReplayableMachine, Scenario};

const COMMIT: bool = true;
const ABORT: bool = false;

impl ReplayableMachine for TxnMachine {
    type DurableState = Vec<(Arc<str>, Transaction)>;

    fn durable_state(&self) -> Self::DurableState {
        self.ids
            .iter()
            .map(|(id, it)| (id.clone(), it.stored.clone()))
            .collect()
    }

    fn rebuilt(&self, records: &[Self::Record], now: Now) -> Self {
        let mut machine = Self::new(self.settings.clone(), self.coordinator_epoch + 1);
        for entry in records {
            let JournalEntry::Record(record) = entry else {
                panic!("{entry:?}")
            };
            let read = TxnRecord::decode(&record.key(), record.value().as_deref());
            machine.replay(&JournalEntry::Record(read.unwrap().unwrap()));
        }
        machine.start_timers(now);
        machine
    }
}

struct Story(Scenario<TxnMachine>);

impl Deref for Story {
    type Target = Scenario<TxnMachine>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Story {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

/// A coordinator at a transaction.version, and the first producer of its transactional id.
fn story(version: i16) -> (Story, ProducerEpoch) {
    let settings = TxnSettings {
        timeout_interval: secs(10),
        expiration_interval: secs(100),
        expiration_ms: 1_000_000,
        completion_wait: secs(1),
        version: Box::new(move || version),
    };
    let mut story = Story(Scenario::new(|_| TxnMachine::new(Arc::new(settings), 0)));
    let producer = story.inits(None).unwrap();
    (story, producer)
}

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn with_epoch(producer: ProducerEpoch, epoch: i16) -> ProducerEpoch {
    ProducerEpoch { epoch, ..producer }
}

impl Story {
    fn asks<A: Request<TxnMachine>>(&mut self, request: A) -> A::Response {
        let id = self.sends(request.into_event());
        A::extract_response(self.take_response(id).unwrap()).unwrap()
    }

    fn bumps<A>(
        &mut self,
        request: impl Fn(Option<ProducerId>) -> A,
    ) -> Result<ProducerEpoch, ErrorCode>
    where
        A: Request<TxnMachine, Response = Result<ProducerEpoch, NotBumped>>,
    {
        let mut unused = None;
        loop {
            match self.asks(request(unused)) {
                Ok(producer) => return Ok(producer),
                Err(NotBumped::Refused(code)) => return Err(code),
                Err(NotBumped::NeedsProducerId) => {
                    assert!(unused.replace(ProducerId(self.end_offset())).is_none())
                }
            }
        }
    }

    fn inits(&mut self, current: Option<ProducerEpoch>) -> Result<ProducerEpoch, ErrorCode> {
        self.bumps(|unused_id| InitProducer {
            transactional_id: "x".into(),
            timeout_ms: 25_000,
            current,
            unused_id,
        })
    }

    fn adds(
        &mut self,
        producer: ProducerEpoch,
        index: i32,
        mode: AddMode,
    ) -> Result<(), ErrorCode> {
        let partitions = vec![TopicPartition::new("t", index)];
        let codes = self.asks(AddPartitions {
            transactional_id: "x".into(),
            producer,
            partitions,
            mode,
        })?;
        ErrorCode::check(codes[0].code())
    }

    fn ends(&mut self, producer: ProducerEpoch, commit: bool) -> Result<ProducerEpoch, ErrorCode> {
        let bumps_epoch = (self.machine.settings.version)() >= 2;
        self.bumps(|unused_id| EndTransaction {
            transactional_id: "x".into(),
            producer,
            commit,
            bumps_epoch,
            unused_id,
        })
    }

    /// Writes the markers of the only prepared transaction.
    fn marks(&mut self) -> WriteMarkers {
        let [effect] = self.take_effects().try_into().unwrap();
        self.asks(MarkersWritten("x".into()));
        effect
    }

    fn state(&mut self) -> Option<&'static str> {
        self.asks(DescribeTransaction("x".into()))
            .map(|it| it.state.name())
    }

    /// Reports that some log has this epoch.
    fn finds_in_a_log(&mut self, logged: ProducerEpoch) -> Result<(), ErrorCode> {
        let transactional_id = "x".into();
        self.asks(RaiseEpoch {
            transactional_id,
            logged,
        })
    }

    /// Whether the coordinator may still end a transaction that is open in this partition.
    fn will_end(&mut self, producer: ProducerEpoch, partition: i32) -> bool {
        let open = OpenTransaction {
            producer_id: producer.id.0,
            epoch: producer.epoch,
            topic: "t".into(),
            partition,
        };
        self.asks(FindKnown([open].into())) == [0]
    }

    fn skips_to_last_epoch(&mut self) -> ProducerEpoch {
        let mut metadata = self.machine.ids["x"].clone();
        metadata.stored.producer_epoch = LAST_EPOCH;
        self.0
            .appends(vec![self.0.machine.record(&"x".into(), Some(metadata))]);
        self.machine.ids["x"].producer()
    }
}

#[test]
fn a_transaction_of_version_1_keeps_its_epoch_and_its_decision() {
    for (version, decision) in [(0, COMMIT), (1, ABORT)] {
        let (mut story, ann) = story(version);
        assert_eq!(story.ends(ann, decision), Err(InvalidTxnState));
        story.adds(ann, 1, ByProducer).unwrap();
        assert_eq!(story.adds(ann, 0, VerifyOnly), Err(TransactionAbortable));
        story.adds(ann, 0, ByProducer).unwrap();
        story.take_records();
        story.adds(ann, 0, VerifyOnly).unwrap();
        story.adds(ann, 1, ByProducer).unwrap();
        assert!(story.take_records().is_empty());
        assert_eq!(story.ends(ann, decision), Ok(ann));
        assert_eq!(story.ends(ann, decision), Err(ConcurrentTransactions));
        assert_eq!(story.ends(ann, !decision), Err(InvalidTxnState));
        assert_eq!(story.adds(ann, 0, ByProducer), Err(ConcurrentTransactions));
        assert_eq!(story.inits(None), Err(ConcurrentTransactions));
        let WriteMarkers {
            marker, partitions, ..
        } = story.marks();
        assert_eq!(
            (marker.producer, marker.commit, partitions.len()),
            (ann, decision, 2)
        );
        assert_eq!(story.ends(ann, decision), Ok(ann));
        assert_eq!(story.ends(ann, !decision), Err(InvalidTxnState));
        assert_eq!(story.adds(ann, 0, VerifyOnly), Err(TransactionAbortable));
        story.reloads();
    }
}

#[test]
fn each_transaction_of_version_2_has_its_own_epoch() {
    let (mut story, first) = story(2);
    story.adds(first, 0, ByLeader).unwrap();
    let second = story.ends(first, COMMIT).unwrap();
    assert_eq!(second, with_epoch(first, 1));
    assert_eq!(story.ends(first, COMMIT), Err(ConcurrentTransactions));
    assert_eq!(story.ends(second, ABORT), Err(ConcurrentTransactions));
    assert_eq!(story.marks().marker.producer, second);
    assert_eq!(story.ends(first, COMMIT), Ok(second));
    assert_eq!(story.ends(first, ABORT), Err(InvalidTxnState));
    assert_eq!(story.adds(first, 0, ByLeader), Err(ProducerFenced));
    assert_eq!(story.ends(second, COMMIT), Err(InvalidTxnState));
    assert_eq!(story.ends(second, ABORT), Ok(with_epoch(first, 2)));
    assert!(story.marks().partitions.is_empty());
    assert_eq!(story.ends(first, COMMIT), Err(ProducerFenced));
    story.reloads();
}

#[test]
fn a_new_producer_aborts_the_open_transaction_and_fences_the_old_one() {
    for version in 0..=2 {
        let (mut story, zombie) = story(version);
        story.adds(zombie, 0, ByProducer).unwrap();
        assert_eq!(story.inits(None), Err(ConcurrentTransactions));
        let marker = story.marks().marker;
        assert_eq!((marker.commit, marker.producer.epoch), (ABORT, 1));
        assert_eq!(story.inits(None), Ok(with_epoch(zombie, 2)));
        for other in [zombie, with_epoch(zombie, 3)] {
            assert_eq!(story.ends(other, COMMIT), Err(ProducerFenced));
            assert_eq!(story.adds(other, 0, ByProducer), Err(ProducerFenced));
            assert_eq!(story.inits(Some(other)), Err(ProducerFenced));
        }
        let stranger = ProducerEpoch {
            id: ProducerId(99),
            epoch: 2,
        };
        assert_eq!(story.ends(stranger, COMMIT), Err(InvalidProducerIdMapping));
        story.reloads();
    }
}

#[test]
fn a_repeated_epoch_bump_gets_the_same_epoch() {
    let (mut story, ann) = story(1);
    assert_eq!(story.inits(Some(ann)), Ok(with_epoch(ann, 1)));
    assert_eq!(story.inits(Some(ann)), Ok(with_epoch(ann, 1)));
    story.reloads();
    assert_eq!(story.inits(Some(ann)), Ok(with_epoch(ann, 1)));
    assert_eq!(story.inits(None), Ok(with_epoch(ann, 2)));
    story.reloads();
    assert_eq!(story.inits(Some(with_epoch(ann, 1))), Err(ProducerFenced));
}

#[test]
fn a_transaction_times_out_at_the_next_coordinator_and_after_a_full_disk() {
    let (mut story, ann) = story(2);
    story.adds(ann, 0, ByLeader).unwrap();
    story.reloads();
    story.sleeps(secs(24));
    story.refuses_appends(Some(CoordinatorLoadInProgress));
    story.sleeps(secs(2000));
    assert_eq!(story.state(), Some("Ongoing"));
    story.refuses_appends(None);
    story.sleeps(secs(10));
    assert_eq!(story.marks().marker.commit, ABORT);
    assert_eq!(story.ends(ann, COMMIT), Err(InvalidTxnState));
    assert_eq!(story.inits(Some(ann)), Ok(with_epoch(ann, 1)));
    story.reloads();
}

#[test]
fn the_next_coordinator_writes_the_markers_of_a_prepared_transaction() {
    let (mut story, ann) = story(2);
    story.adds(ann, 0, ByLeader).unwrap();
    story.ends(ann, COMMIT).unwrap();
    let mut expected = story.take_effects().remove(0);
    story.reloads();
    story.sleeps(secs(2000));
    expected.marker.coordinator_epoch += 1;
    assert_eq!(story.marks(), expected);
    assert_eq!(story.state(), Some("CompleteCommit"));
    story.reloads();
}

#[test]
fn a_producer_gets_another_id_when_its_epochs_are_used_up() {
    let (mut story, _) = story(2);
    let old = story.skips_to_last_epoch();
    story.adds(old, 0, ByLeader).unwrap();
    let new = story.ends(old, COMMIT).unwrap();
    assert!(new.id != old.id && new.epoch == 0);
    story.reloads();
    assert_eq!(story.adds(new, 0, ByLeader), Err(ConcurrentTransactions));
    assert_eq!(story.ends(new, ABORT), Err(ConcurrentTransactions));
    assert_eq!(story.inits(Some(new)), Err(ConcurrentTransactions));
    assert_eq!(story.marks().marker.producer, with_epoch(old, i16::MAX));
    assert_eq!(story.ends(old, COMMIT), Ok(new));
    story.reloads();

    let old = story.skips_to_last_epoch();
    story.adds(old, 0, ByLeader).unwrap();
    story.sleeps(secs(40));
    story.marks();
    let new = story.inits(Some(old)).unwrap();
    assert!(new.id != old.id && new.epoch == 0);
    assert_eq!(story.inits(Some(old)), Ok(new));
    story.reloads();
}

#[test]
fn a_producer_continues_after_a_timeout_in_its_last_epoch() {
    let (mut story, _) = story(2);
    let old = story.skips_to_last_epoch();
    story.adds(old, 0, ByLeader).unwrap();
    story.sleeps(secs(40));
    story.marks();
    assert_eq!(story.ends(old, COMMIT), Err(InvalidTxnState));
    let new = story.ends(old, ABORT).unwrap();
    assert!(new.id != old.id && new.epoch == 0);
    story.reloads();
    assert_eq!(story.ends(old, ABORT), Ok(new));
    story.adds(new, 0, ByLeader).unwrap();
    story.reloads();
}

#[test]
fn a_producer_that_fences_another_in_its_last_epoch_gets_a_new_id() {
    let (mut story, _) = story(2);
    let zombie = story.skips_to_last_epoch();
    story.adds(zombie, 0, ByLeader).unwrap();
    assert_eq!(story.inits(None), Err(ConcurrentTransactions));
    assert_eq!(story.marks().marker.producer, with_epoch(zombie, i16::MAX));
    let new = story.inits(None).unwrap();
    assert!(new.id != zombie.id && new.epoch == 0);
    assert_eq!(story.ends(zombie, COMMIT), Err(ProducerFenced));
    assert_eq!(story.ends(zombie, ABORT), Err(ProducerFenced));
    assert_eq!(story.inits(Some(zombie)), Err(ProducerFenced));
    story.adds(new, 0, ByLeader).unwrap();
    story.reloads();
}

#[test]
fn an_abort_of_kafka_4_3_in_the_last_epoch_completes_with_its_next_id() {
    let (mut story, _) = story(2);
    let old = story.skips_to_last_epoch();
    story.adds(old, 0, ByLeader).unwrap();
    let new = ProducerEpoch {
        id: ProducerId(99),
        epoch: 0,
    };
    let mut aborted = story.machine.ids["x"].fenced(2);
    aborted.stored.next_producer_id = new.id;
    aborted.stored.last_epoch = records::NO_EPOCH;
    story
        .0
        .appends(vec![story.0.machine.record(&"x".into(), Some(aborted))]);
    story.reloads();
    story.sleeps(secs(1));
    assert_eq!(story.marks().marker.producer, with_epoch(old, i16::MAX));
    assert_eq!(story.ends(old, ABORT), Ok(new));
    story.adds(new, 0, ByLeader).unwrap();
    story.reloads();
}

#[test]
fn a_prepared_transaction_is_described_with_the_partitions_that_lack_a_marker() {
    let (mut story, ann) = story(2);
    story.adds(ann, 0, ByLeader).unwrap();
    story.adds(ann, 1, ByLeader).unwrap();
    story.ends(ann, COMMIT).unwrap();
    let missing = vec![TopicPartition::new("t", 1)];
    story.asks(MarkersMissing("x".into(), missing.clone()));
    let described = story.asks(DescribeTransaction("x".into())).unwrap();
    assert!(described.partitions().eq(missing));
    story.marks();
    assert!(story.machine.unmarked.is_empty());
    story.reloads();
}

#[test]
fn a_request_waits_for_the_markers_but_not_for_long() {
    let (mut story, ann) = story(2);
    story.ends(ann, ABORT).unwrap();
    let endings: [fn(&mut Story); 2] = [|it| it.sleeps(secs(1)), |it| drop(it.marks())];
    for end in endings {
        let waiting = story.sends(Event::AwaitCompletion(AwaitCompletion("x".into())));
        assert!(story.take_response(waiting).is_none());
        end(&mut story);
        assert!(story.take_response(waiting).is_some());
    }
    story.asks(AwaitCompletion("x".into()));
    assert!(story.machine.waiting.is_empty());
    story.reloads();
}

#[test]
fn an_unused_id_expires_and_leaves_no_timer() {
    let (mut story, ann) = story(2);
    story.sleeps(secs(999));
    assert_eq!(story.state(), Some("Empty"));
    story.sleeps(secs(201));
    assert_eq!((story.state(), story.machine.next_deadline()), (None, None));
    assert_eq!(story.adds(ann, 0, ByLeader), Err(InvalidProducerIdMapping));
    story.reloads();
}

#[test]
fn a_transaction_times_out_although_the_wall_clock_has_stepped_back() {
    let (mut story, ann) = story(2);
    story.adds(ann, 0, ByLeader).unwrap();
    story.steps_back_ms(3_600_000);
    story.sleeps(secs(30));
    assert_eq!(story.state(), Some("Ongoing"));
    story.sleeps(secs(11));
    assert_eq!(story.marks().marker.commit, ABORT);
}

#[test]
fn jumps_of_the_clock_count_for_the_timeout_and_the_expiry() {
    let (mut story, ann) = story(2);
    story.adds(ann, 0, ByLeader).unwrap();
    story.jumps(|_| 25_000);
    story.asks(requests::AbortTimedOut);
    assert_eq!(story.state(), Some("Ongoing"));
    story.jumps(|_| 25_001);
    story.asks(requests::AbortTimedOut);
    assert_eq!(story.marks().marker.commit, ABORT);
    story.asks(requests::RemoveExpiredIds);
    assert_eq!(story.state(), Some("CompleteAbort"));
    story.jumps(|_| 1_000_000);
    story.asks(requests::RemoveExpiredIds);
    assert_eq!(story.state(), None);
    story.reloads();
}

#[test]
fn a_damaged_record_is_refused_or_survives_a_round_trip() {
    let (mut story, ann) = story(2);
    story.adds(ann, 0, ByLeader).unwrap();
    let Some(JournalEntry::Record(record)) = story.take_records().pop() else {
        panic!("no record")
    };
    let mut random = TestRng(20);
    for _ in 0..5000 {
        let mut value = record.value().unwrap();
        let at = random.next_below(value.len());
        value[at] = random.next_u64().to_be_bytes()[0];
        if let Ok(Some(read)) = TxnRecord::decode(&record.key(), Some(&value)) {
            assert_eq!(
                TxnRecord::decode(&read.key(), read.value().as_deref()),
                Ok(Some(read))
            );
        }
    }
}

#[test]
fn a_repeated_decision_writes_no_record() {
    for version in 1..=2 {
        let (mut story, ann) = story(version);
        story.adds(ann, 0, ByProducer).unwrap();
        let next = story.ends(ann, COMMIT).unwrap();
        story.marks();
        story.take_records();
        assert_eq!(story.ends(ann, COMMIT), Ok(next));
        assert!(story.take_records().is_empty());
        story.reloads();
    }
}

#[test]
fn an_earlier_producer_does_not_get_the_new_id_after_a_timeout_in_the_last_epoch() {
    let (mut story, zombie) = story(2);
    let last = story.skips_to_last_epoch();
    story.adds(last, 0, ByLeader).unwrap();
    story.sleeps(secs(40));
    story.marks();
    for earlier in [zombie, with_epoch(last, LAST_EPOCH - 1)] {
        assert_eq!(story.ends(earlier, ABORT), Err(ProducerFenced));
        assert_eq!(story.ends(earlier, COMMIT), Err(ProducerFenced));
    }
    let reserved = with_epoch(last, i16::MAX);
    assert_eq!(story.adds(reserved, 0, ByLeader), Err(ProducerFenced));
    assert_ne!(story.ends(last, ABORT).unwrap().id, last.id);
    assert_eq!(story.ends(zombie, ABORT), Err(InvalidProducerIdMapping));
    assert_eq!(story.inits(Some(zombie)), Err(ProducerFenced));
    story.reloads();
}

#[test]
fn epochs_are_skipped_only_if_a_log_has_a_higher_one_of_the_same_producer() {
    let (mut story, ann) = story(2);
    let stranger = ProducerEpoch {
        id: ProducerId(99),
        epoch: 7,
    };
    story.take_records();
    for logged in [with_epoch(ann, -1), ann, stranger] {
        assert_eq!(story.finds_in_a_log(logged), Ok(()));
    }
    assert!(story.take_records().is_empty());
    assert_eq!(story.finds_in_a_log(with_epoch(ann, 1)), Ok(()));
    assert_eq!(story.inits(Some(ann)), Err(ProducerFenced));
    assert_eq!(story.inits(None), Ok(with_epoch(ann, 1002)));

    assert_eq!(story.finds_in_a_log(with_epoch(ann, i16::MAX)), Ok(()));
    let new = story.inits(None).unwrap();
    assert!(new.id != ann.id && new.epoch == 0);
    story.reloads();
}

#[test]
fn a_higher_epoch_in_a_log_aborts_an_open_transaction_and_waits_for_a_decided_one() {
    let (mut story, ann) = story(2);
    story.adds(ann, 0, ByLeader).unwrap();
    let next = story.ends(ann, COMMIT).unwrap();
    let logged = with_epoch(ann, 5);
    assert_eq!(story.finds_in_a_log(logged), Err(ConcurrentTransactions));
    let marker = story.marks().marker;
    assert_eq!((marker.commit, marker.producer), (COMMIT, next));

    story.adds(next, 0, ByLeader).unwrap();
    assert_eq!(story.finds_in_a_log(logged), Ok(()));
    let marker = story.marks().marker;
    assert_eq!((marker.commit, marker.producer.epoch), (ABORT, 1006));
    assert_eq!(story.ends(next, COMMIT), Err(ProducerFenced));
    story.reloads();
}

#[test]
fn only_a_loaded_transaction_may_have_partitions_that_are_not_recorded() {
    let (mut story, ann) = story(2);
    story.adds(ann, 0, ByLeader).unwrap();
    let stranger = ProducerEpoch {
        id: ProducerId(99),
        ..ann
    };
    assert!(story.will_end(ann, 0));
    assert!(!story.will_end(ann, 1) && !story.will_end(stranger, 0));
    story.reloads();
    let by_epoch = [0, 1, 2].map(|epoch| story.will_end(with_epoch(ann, epoch), 1));
    assert_eq!(by_epoch, [true, true, false]);
    story.ends(ann, COMMIT).unwrap();
    assert!(story.will_end(ann, 0) && !story.will_end(with_epoch(ann, 1), 1));
}

#[test]
fn a_producer_whose_transaction_was_lost_is_fenced_but_with_version_1_only_after_its_timeout() {
    for version in 1..=2 {
        let (mut story, first) = story(version);
        story.adds(first, 0, ByProducer).unwrap();
        let ann = story.ends(first, COMMIT).unwrap();
        story.marks();
        story.take_records();
        // This coordinator has seen the decision, so it has lost nothing.
        assert!(!story.will_end(ann, 0));
        story.reloads();
        assert!(!story.will_end(with_epoch(ann, 7), 0));
        if version == 1 {
            story.sleeps(secs(24));
            assert!(story.will_end(ann, 0));
            story.sleeps(secs(1));
        }
        assert!(story.take_records().is_empty());
        assert!(!story.will_end(ann, 0));
        assert_eq!(story.adds(ann, 0, ByProducer), Err(ProducerFenced));
        story.reloads();
    }
}
