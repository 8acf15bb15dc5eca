//! Stories of the share coordinator's state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::machine::{Settings, StateMachine};
use super::ranges::tests::range;
use super::records::{ShareSnapshotValue, StateRecord};
use super::requests::{
    DeleteState, DeleteTopics, Event, InitializeState, LostTail, ReadState, ReadSummary,
    SharePartitionKey, StateBatch, StateSummary, StoredState, WriteState,
};
use super::wire::StateCall;
use crate::entry::{JournalEntry, StoredRecord};
use crate::testkit::topic_id;
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_metadata::record::UncleanElection;
use barnabas_os::random::TestRng;
use barnabas_protocol::error::ErrorCode::{
    self, FencedLeaderEpoch, FencedStateEpoch, InvalidRequest, UnknownTopicOrPartition,
};
use barnabas_protocol::records::any_batch::{AnyBatch, AnyBatches};
use barnabas_protocol::records::record::Records;
use barnabas_state_machine::Machine;
use barnabas_state_machine::testkit::Scenario;

const INTERVAL: Duration = Duration::from_secs(300);

/// A state machine with a log that is pruned.
struct Story {
    scenario: Scenario<StateMachine>,
    deleted_topics: Arc<Mutex<BTreeSet<TopicId>>>,
    log: Vec<StateRecord>,
    log_start: usize,
}

/// A share partition in the first topic.
pub(super) fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey {
        group: "g".into(),
        topic_id: topic_id(1),
        partition,
    }
}

/// A write with the state epoch 3 and the leader epoch 0.
pub(super) fn write(key: SharePartitionKey, start: i64, batches: &[StateBatch]) -> WriteState {
    WriteState {
        key,
        state_epoch: 3,
        leader_epoch: LeaderEpoch(0),
        start_offset: start,
        delivery_complete_count: 0,
        batches: batches.to_vec(),
    }
}

fn new_machine(deleted_topics: &Arc<Mutex<BTreeSet<TopicId>>>) -> StateMachine {
    let deleted = deleted_topics.clone();
    let settings = Settings {
        updates_per_snapshot: 4,
        snapshot_interval: INTERVAL,
        prune_interval: INTERVAL,
        records_per_round: 100,
        leader_epoch: Arc::new(move |key| {
            let exists = !deleted.lock().contains(&key.topic_id);
            exists.then_some(LeaderEpoch(0))
        }),
        batch_bytes_max: Box::new(|| 1000),
    };
    StateMachine::new(0, settings)
}

fn values(machine: &StateMachine) -> BTreeMap<SharePartitionKey, ShareSnapshotValue> {
    let states = machine.states.iter();
    states
        .map(|(key, it)| (key.clone(), it.value.clone()))
        .collect()
}

impl Story {
    fn new() -> Self {
        let deleted_topics = Arc::default();
        Self {
            scenario: Scenario::new(|_| new_machine(&deleted_topics)),
            deleted_topics,
            log: Vec::new(),
            log_start: 0,
        }
    }

    fn sends<C: StateCall>(&mut self, call: C) -> Result<C::Output, ErrorCode> {
        let id = self.scenario.sends(call.into_event());
        self.sleeps(Duration::ZERO);
        if let Some(code) = self.scenario.refusal_of(id) {
            return Err(code);
        }
        let response = C::extract_response(self.scenario.take_response(id).unwrap());
        response.unwrap().map_err(|refusal| refusal.code)
    }

    fn initializes(&mut self, key: SharePartitionKey, state_epoch: i32) -> Result<(), ErrorCode> {
        self.sends(InitializeState {
            key,
            state_epoch,
            start_offset: 10,
        })
    }

    fn reads(&mut self, key: SharePartitionKey, epoch: i32) -> Result<StoredState, ErrorCode> {
        let leader_epoch = LeaderEpoch(epoch);
        self.sends(ReadState {
            key,
            leader_epoch,
            lost_tails: Vec::new(),
        })
    }

    /// Reads as the leader of epoch 1, whose election has lost the records from `offset` on.
    fn reads_after_loss(&mut self, offset: i64) -> StoredState {
        let leader_epoch = LeaderEpoch(1);
        let election = UncleanElection {
            leader_epoch,
            timestamp: 0,
        };
        let read = ReadState {
            key: key(0),
            leader_epoch,
            lost_tails: vec![LostTail { election, offset }],
        };
        self.sends(read).unwrap()
    }

    fn sleeps(&mut self, span: Duration) {
        self.scenario.sleeps(span);
        for entry in self.scenario.take_records() {
            let JournalEntry::Record(record) = entry else {
                panic!("{entry:?}");
            };
            let decoded = StateRecord::decode(&record.key(), record.value().as_deref());
            assert_eq!(decoded, Ok(Some(record.clone())));
            self.log.push(record);
        }
        for prune in self.scenario.take_effects() {
            self.log_start = self.log_start.max(prune.offset.try_into().unwrap());
        }
    }

    /// Replaces the machine by one that has replayed the log from an offset on.
    fn reloads_from(&mut self, start: usize) {
        let mut machine = new_machine(&self.deleted_topics);
        machine.next_offset = start.try_into().unwrap();
        for record in &self.log[start..] {
            machine.replay(&JournalEntry::Record(record.clone()));
        }
        assert_eq!(values(&machine), values(&self.scenario.machine));
        machine.finish_replay(self.scenario.now());
        self.scenario.machine = machine;
    }

    fn reloads(&mut self) {
        self.reloads_from(self.log_start);
    }

    fn retained_records(&self) -> usize {
        self.log.len() - self.log_start
    }
}

#[test]
fn only_an_initialized_share_partition_is_read_and_written() {
    let mut story = Story::new();
    assert_eq!(story.reads(key(0), 0), Err(InvalidRequest));
    assert_eq!(story.sends(write(key(0), 0, &[])), Err(InvalidRequest));
    assert_eq!(story.sends(ReadSummary(key(0))), Ok(StateSummary::UNKNOWN));
    assert_eq!(story.sends(DeleteState(key(0))), Ok(()));
    assert_eq!(story.initializes(key(-1), 3), Err(InvalidRequest));
    assert_eq!(story.initializes(key(0), -1), Err(InvalidRequest));
    assert!(story.log.is_empty() && story.scenario.machine.next_deadline().is_none());

    story.initializes(key(0), 3).unwrap();
    assert_eq!(story.reads(key(0), 0).unwrap().start_offset, 10);
    assert_eq!(story.reads(key(0), -1), Err(InvalidRequest));
    story.sends(DeleteState(key(0))).unwrap();
    assert_eq!(story.reads(key(0), 0), Err(InvalidRequest));
    story.reloads();
}

#[test]
fn a_read_fences_earlier_leaders_and_an_initialization_all_of_them() {
    let mut story = Story::new();
    story.initializes(key(0), 3).unwrap();
    story.reads(key(0), 2).unwrap();
    story.reads(key(0), 2).unwrap();
    assert_eq!(story.log.len(), 2);
    story.reloads();
    assert_eq!(story.sends(write(key(0), 11, &[])), Err(FencedLeaderEpoch));
    assert_eq!(story.reads(key(0), 1), Err(FencedLeaderEpoch));

    assert_eq!(story.initializes(key(0), 2), Err(FencedStateEpoch));
    story.initializes(key(0), 4).unwrap();
    let of_leader = WriteState {
        leader_epoch: LeaderEpoch(2),
        ..write(key(0), 11, &[])
    };
    assert_eq!(story.sends(of_leader), Err(FencedStateEpoch));
    assert_eq!(story.reads(key(0), 1), Err(FencedLeaderEpoch));
    story.reloads();
}

#[test]
fn a_repeated_first_initialization_keeps_the_progress() {
    let mut story = Story::new();
    let first = InitializeState {
        key: key(0),
        state_epoch: 3,
        start_offset: -1,
    };
    story.sends(first.clone()).unwrap();
    story.sends(write(key(0), 12, &[])).unwrap();
    story.sends(first).unwrap();
    assert_eq!(story.reads(key(0), 0).unwrap().start_offset, 12);
}

#[test]
fn a_late_write_lowers_neither_the_start_offset_nor_a_state() {
    let mut story = Story::new();
    story.initializes(key(0), 3).unwrap();
    for (start, count, batch) in [
        (12, 5, range(15, 19, 2, 2)),
        (10, 9, range(10, 16, 0, 1)),
        (12, 4, range(20, 20, 2, 2)),
    ] {
        let write = WriteState {
            delivery_complete_count: count,
            ..write(key(0), start, &[batch])
        };
        story.sends(write).unwrap();
    }
    let state = story.reads(key(0), 0).unwrap();
    assert_eq!(state.batches, [range(12, 14, 0, 1), range(15, 20, 2, 2)]);
    let summary = story.sends(ReadSummary(key(0))).unwrap();
    assert_eq!(
        (summary.start_offset, summary.delivery_complete_count),
        (12, 5)
    );
    story.reloads();
}

#[test]
fn updates_are_followed_by_a_snapshot_unless_that_is_too_large() {
    let mut story = Story::new();
    let kinds = |story: &Story| -> String {
        let kind = |it: &StateRecord| {
            if matches!(it, StateRecord::Update(..)) {
                'u'
            } else {
                'S'
            }
        };
        story.log.iter().map(kind).collect()
    };
    story.initializes(key(0), 3).unwrap();
    for offset in 10..16 {
        story.sends(write(key(0), offset, &[])).unwrap();
    }
    assert_eq!(kinds(&story), "SuuuuSu");
    for first in (100..400).step_by(50) {
        let scattered: Vec<_> = (first..first + 50)
            .step_by(2)
            .map(|it| range(it, it, 2, 1))
            .collect();
        story.sends(write(key(0), 16, &scattered)).unwrap();
    }
    story.sleeps(3 * INTERVAL);
    story.reloads();
    story.sends(write(key(0), 400, &[])).unwrap();
    assert_eq!(kinds(&story), "SuuuuSuuuuuuuS");
}

#[test]
fn an_idle_log_shrinks_to_its_snapshots_and_needs_no_timer() {
    let mut story = Story::new();
    story.initializes(key(0), 3).unwrap();
    story.initializes(key(1), 3).unwrap();
    for offset in 10..30 {
        story
            .sends(write(key(1), offset, &[range(40, 41, 2, 1)]))
            .unwrap();
    }
    story.sleeps(5 * INTERVAL);
    assert_eq!(story.retained_records(), 2);
    assert_eq!(story.scenario.machine.next_deadline(), None);

    let written = story.log.len();
    story.reloads();
    story.sleeps(5 * INTERVAL);
    assert_eq!(story.log.len(), written);
    assert_eq!(story.scenario.machine.next_deadline(), None);
}

#[test]
fn a_busy_log_is_pruned_before_its_interval_has_passed() {
    let mut story = Story::new();
    story.initializes(key(0), 3).unwrap();
    story.initializes(key(1), 3).unwrap();
    for offset in 10..1000 {
        story.sends(write(key(1), offset, &[])).unwrap();
        assert!(story.retained_records() < 220);
    }
    story.reloads();
}

#[test]
fn the_states_in_a_deleted_topic_are_deleted_also_if_the_log_refuses_that_at_first() {
    let mut story = Story::new();
    let in_topic = |n| SharePartitionKey {
        topic_id: topic_id(n),
        ..key(0)
    };
    for topic in 1..=3 {
        story.initializes(in_topic(topic), 3).unwrap();
    }
    story.sleeps(5 * INTERVAL);
    for (topic, refusal, left) in [(2, None, 2), (3, Some(ErrorCode::NotEnoughReplicas), 2)] {
        story.deleted_topics.lock().insert(topic_id(topic));
        story.scenario.refuses_appends(refusal);
        let deletion = DeleteTopics(vec![topic_id(topic)]);
        story.scenario.sends(Event::DeleteTopics(deletion));
        assert_eq!(story.scenario.machine.states.len(), left);
    }
    assert_eq!(story.reads(in_topic(3), 0), Err(UnknownTopicOrPartition));
    story.sleeps(5 * INTERVAL);
    story.scenario.refuses_appends(None);
    story.sleeps(5 * INTERVAL);
    assert_eq!(
        (
            story.scenario.machine.states.len(),
            story.retained_records()
        ),
        (1, 1)
    );
    story.reloads();
}

/// A follower or a restarted node may have an earlier log start offset than the leader had.
#[test]
fn a_replay_from_any_offset_up_to_the_pruned_one_yields_the_same_state() {
    for seed in 0..40 {
        println!("seed {seed}");
        let mut story = Story::new();
        let mut random = TestRng(seed);
        for step in 0..200 {
            let key = key(random.next_below(4).try_into().unwrap());
            let first = step + i64::try_from(random.next_below(20)).unwrap();
            // Many of these requests are refused.
            match random.next_below(20) {
                0 | 1 => _ = story.initializes(key, 3),
                2 => _ = story.sends(DeleteState(key)),
                3 | 4 => story.sleeps(INTERVAL / 2),
                5 => story.reloads_from(random.next_below(story.log_start + 1)),
                6 => story.reloads(),
                7 => {
                    let is_full = random.chance_one_in(3);
                    let refusal = is_full.then_some(ErrorCode::CoordinatorLoadInProgress);
                    story.scenario.refuses_appends(refusal);
                }
                _ => _ = story.sends(write(key, step, &[range(first, first + 3, 2, 1)])),
            }
        }
        story.scenario.refuses_appends(None);
        story.sleeps(5 * INTERVAL);
        assert_eq!(
            story.retained_records(),
            story.scenario.machine.states.len()
        );
        story.reloads();
    }
}

/// The segment that Kafka has written for the recording `share_coordinator` of the protocol tests,
/// which also has the responses that are expected here.
#[test]
fn a_log_of_kafka_is_replayed_and_encoded_again_byte_for_byte() {
    let mut machine = new_machine(&Arc::default());
    let mut ranges_before_reset = Vec::new();
    for batch in AnyBatches::new(include_bytes!("testdata/kafka-4.4.0.log")) {
        let Ok(AnyBatch::Current(batch)) = batch else {
            panic!("the segment is damaged");
        };
        for stored in Records::decompress(&batch, 0).unwrap().iter() {
            let (key, value) = stored.map(|it| (it.key.unwrap(), it.value)).unwrap();
            let record = StateRecord::decode(key, value).unwrap().unwrap();
            assert_eq!((&record.key()[..], record.value().as_deref()), (key, value));
            machine.replay(&JournalEntry::Record(record));
            let first = &machine.states.values().next().unwrap().value;
            if first.state_epoch == 3 {
                ranges_before_reset.clone_from(&first.state_batches);
            }
        }
    }
    let expected = [
        range(12, 19, 2, 1),
        range(20, 24, 0, 1),
        range(25, 26, 2, 2),
        range(27, 27, 0, 1),
        range(28, 35, 4, 1),
        range(36, 40, 0, 1),
        range(50, 51, 4, 5),
    ];
    assert_eq!(ranges_before_reset, expected);
    let states = values(&machine).into_iter().map(|(key, it)| {
        let epochs = (it.state_epoch, it.leader_epoch.0);
        (
            key.partition,
            epochs,
            it.start_offset,
            it.delivery_complete_count,
        )
    });
    assert_eq!(
        Vec::from_iter(states),
        [(0, (5, 3), 7, 0), (2, (3, 0), 4, 2)]
    );
}

#[test]
fn the_key_of_find_coordinator_may_have_colons_in_its_group() {
    let key = SharePartitionKey {
        group: "a:b".into(),
        ..key(7)
    };
    assert_eq!(key.to_string(), "a:b:AQEBAQEBAQEBAQEBAQEBAQ:7");
    assert_eq!(SharePartitionKey::parse(&key.to_string()), Some(key));
    for invalid in [
        "",
        "g",
        "g:x:0",
        " :AQEBAQEBAQEBAQEBAQEBAQ:7",
        "g:AQEBAQEBAQEBAQEBAQEBAQ:",
    ] {
        assert_eq!(SharePartitionKey::parse(invalid), None, "{invalid}");
    }
}

#[test]
fn an_unclean_election_removes_the_lost_offsets_from_the_state() {
    let first = range(12, 14, 2, 1);
    let second = range(20, 25, 4, 2);
    for (lost_from, start_offset, batches) in [
        // The leader does not know where the loss begins.
        (-1, 10, vec![first, second]),
        (26, 10, vec![first, second]),
        (25, 10, vec![first, range(20, 24, 4, 2)]),
        (21, 10, vec![first, range(20, 20, 4, 2)]),
        (20, 10, vec![first]),
        (10, 10, vec![]),
        (0, 0, vec![]),
    ] {
        let mut story = Story::new();
        story.initializes(key(0), 3).unwrap();
        story.sends(write(key(0), 10, &[first, second])).unwrap();
        let expected = StoredState {
            state_epoch: 3,
            start_offset,
            batches,
        };
        assert_eq!(story.reads_after_loss(lost_from), expected);
        story.reloads();
        assert_eq!(story.sends(write(key(0), 30, &[])), Err(FencedLeaderEpoch));
        assert_eq!(story.reads(key(0), 1), Ok(expected));
    }
}

#[test]
fn the_progress_after_an_unclean_election_is_not_removed_by_the_next_read() {
    let mut story = Story::new();
    story.initializes(key(0), 3).unwrap();
    assert_eq!(story.reads_after_loss(5).start_offset, 5);
    let progress = WriteState {
        leader_epoch: LeaderEpoch(1),
        ..write(key(0), 8, &[range(9, 9, 2, 1)])
    };
    story.sends(progress).unwrap();
    story.reloads();
    let state = story.reads_after_loss(5);
    assert_eq!(
        (state.start_offset, state.batches),
        (8, vec![range(9, 9, 2, 1)])
    );
}
