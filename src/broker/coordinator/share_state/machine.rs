//! The state machine of one partition of `__share_group_state` (`ShareCoordinatorShard`).
//!
//! The topic is neither compacted nor limited by retention. A replay needs the last snapshot of
//! each share partition and the updates after it, so the log is *pruned* up to the oldest of these
//! snapshots.
//!
//! A share partition that seldom changes would keep the log from being pruned. So at intervals, a
//! *round* writes a new snapshot for each one whose last snapshot is older than the previous round.
//! The timers for rounds and pruning stop once the log contains only the current snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::ranges;
use super::records::{ShareSnapshotValue, ShareUpdateValue, StateRecord, snapshot_bytes};
use super::requests::{
    Answer, DeleteState, DeleteTopics, Event, InitializeState, LostTail, NO_COUNT, NO_START_OFFSET,
    ReadState, ReadSummary, SharePartitionKey, StateProgress, StateSummary, StoredState,
    WriteState,
};
use crate::entry::JournalEntry;
use barnabas_base::LeaderEpoch;
use barnabas_metadata::image::topics::PositionAge;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::{Machine, Now, Outcome, RequestId};

/// The options of a state machine, and its view of the node.
pub(super) struct Settings {
    /// After this many updates of a share partition, its next change is written as a snapshot.
    pub(super) updates_per_snapshot: u32,
    /// The time between two rounds.
    pub(super) snapshot_interval: Duration,
    pub(super) prune_interval: Duration,
    /// A round starts early after this many records, which bounds the time of a load.
    pub(super) records_per_round: i64,
    /// Returns the current epoch of the partition of a key; `None` if the cluster lacks it.
    pub(super) leader_epoch: Arc<EpochLookup>,
    /// Returns the size limit of a batch in the log.
    pub(super) batch_bytes_max: Box<dyn Fn() -> usize + Send>,
}

type EpochLookup = dyn Fn(&SharePartitionKey) -> Option<LeaderEpoch> + Send + Sync;

/// The share partitions of one partition of the topic.
pub struct StateMachine {
    /// The index of that partition.
    index: i32,
    settings: Settings,
    pub(super) states: BTreeMap<SharePartitionKey, State>,
    /// The offset of the next record that is replayed, or a lower one.
    pub(super) next_offset: i64,
    /// The end of the log after the previous round of snapshots.
    round_end_offset: i64,
    /// When the next round is due.
    snapshots_due: Option<Instant>,
    pruning_due: Option<Instant>,
}

/// The state of a share partition.
pub(super) struct State {
    /// The last snapshot with all updates merged into it.
    pub(super) value: ShareSnapshotValue,
    /// The highest leader epoch of any reader or writer, below which leaders are fenced. It is kept
    /// separately because an initialization resets the epoch in `value`.
    highest_leader_epoch: LeaderEpoch,
    /// The offset of the last snapshot in the log, or a lower one. The log is not pruned beyond it.
    snapshot_offset: i64,
    /// The number of updates since the snapshot.
    updates: u32,
}

/// The effect that deletes the records before an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prune {
    pub(super) index: i32,
    pub(super) offset: i64,
}

impl Machine for StateMachine {
    type Event = Event;
    type Record = JournalEntry<StateRecord>;
    type Response = Answer;
    type Effect = Prune;

    fn handle(&mut self, now: Now, request_id: RequestId, event: Event) -> Outcome<Self> {
        let mut records = Vec::new();
        let answer = match event {
            Event::InitializeState(it) => {
                Answer::InitializeState(self.initialize(it, now, &mut records))
            }
            Event::ReadState(it) => Answer::ReadState(self.read(it, now, &mut records)),
            Event::WriteState(it) => Answer::WriteState(self.write(it, now, &mut records)),
            Event::DeleteState(it) => Answer::DeleteState(self.delete(it, &mut records)),
            Event::ReadSummary(it) => Answer::ReadSummary(self.summarize(&it)),
            Event::DeleteTopics(DeleteTopics(topics)) => {
                let deleted = self
                    .states
                    .keys()
                    .filter(|it| topics.contains(&it.topic_id));
                records.extend(deleted.map(tombstone));
                Answer::DeleteTopics(())
            }
        };
        Outcome {
            responses: vec![(request_id, answer)],
            ..self.append(records, now)
        }
    }

    fn replay(&mut self, entry: &Self::Record) {
        let offset = self.next_offset;
        self.next_offset += 1;
        match entry {
            JournalEntry::Record(StateRecord::Snapshot(key, None)) => drop(self.states.remove(key)),
            JournalEntry::Record(StateRecord::Snapshot(key, Some(value))) => {
                let state = self.state_for_replay(key, offset);
                state.highest_leader_epoch = state.highest_leader_epoch.max(value.leader_epoch);
                state.value = value.clone();
                state.snapshot_offset = offset;
                state.updates = 0;
            }
            JournalEntry::Record(StateRecord::Update(key, update)) => {
                let state = self.state_for_replay(key, offset);
                state.highest_leader_epoch = state.highest_leader_epoch.max(update.leader_epoch);
                apply(update, &mut state.value);
                state.updates = state.updates.saturating_add(1);
            }
            // No coordinator writes transactions to this topic.
            JournalEntry::Transactional(..) | JournalEntry::EndTransaction { .. } => {}
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.snapshots_due.into_iter().chain(self.pruning_due).min()
    }

    fn expire_timer(&mut self, now: Now) -> Outcome<Self> {
        if self
            .snapshots_due
            .take_if(|at| *at <= now.instant)
            .is_some()
        {
            return self.snapshot_cold_states(now);
        }
        self.pruning_due = None;
        // The effect runs once the snapshots that replace the older records are committed.
        let index = self.index;
        let offset = self.first_needed_offset(now);
        Outcome {
            effects: vec![Prune { index, offset }],
            ..Outcome::default()
        }
    }
}

type Records = Vec<JournalEntry<StateRecord>>;

// Requests, with Kafka's checks in Kafka's order.
impl StateMachine {
    fn initialize(
        &self,
        request: InitializeState,
        now: Now,
        records: &mut Records,
    ) -> Result<(), Refusal> {
        require_not_negative("partition id", request.key.partition)?;
        require_not_negative("state epoch", request.state_epoch)?;
        let before = self.states.get(&request.key).map(|it| &it.value);
        if before.is_some_and(|it| it.state_epoch > request.state_epoch) {
            return Err(fenced_state_epoch());
        }
        let create_leader_epoch = self.require_partition(&request.key)?;
        // The state exists already in this epoch, so this is a retry or a delayed duplicate.
        // Executing it again would discard the progress that consumers have made since.
        if request.start_offset == NO_START_OFFSET
            && before.is_some_and(|it| it.state_epoch == request.state_epoch)
        {
            return Ok(());
        }
        let value = ShareSnapshotValue {
            snapshot_epoch: before.map_or(0, |it| it.snapshot_epoch.wrapping_add(1)),
            state_epoch: request.state_epoch,
            start_offset: request.start_offset,
            delivery_complete_count: match request.start_offset {
                NO_START_OFFSET => NO_COUNT,
                _ => 0,
            },
            create_timestamp: now.wall_ms,
            create_leader_epoch,
            write_timestamp: now.wall_ms,
            ..ShareSnapshotValue::default()
        };
        records.push(snapshot(request.key, value));
        Ok(())
    }

    fn read(
        &self,
        ReadState {
            key,
            leader_epoch,
            lost_tails,
        }: ReadState,
        now: Now,
        records: &mut Records,
    ) -> Result<StoredState, Refusal> {
        require_not_negative("partition id", key.partition)?;
        require_not_negative("leader epoch", leader_epoch.0)?;
        let state = self.state_for_leader(&key, leader_epoch, "Read")?;
        self.require_partition(&key)?;
        // A read also writes: it stores the epoch of the new leader, which fences the previous one,
        // and removes offsets that an unclean election has lost.
        let mut value = &state.value;
        let shortened = without_lost_tail(state, &lost_tails, leader_epoch, now);
        if let Some(shortened) = &shortened {
            records.push(snapshot(key, shortened.clone()));
            value = shortened;
        } else if leader_epoch != value.leader_epoch {
            debug_assert!(
                leader_epoch > value.leader_epoch,
                "a former leader must be fenced"
            );
            let update = ShareUpdateValue {
                snapshot_epoch: value.snapshot_epoch,
                leader_epoch,
                start_offset: value.start_offset,
                delivery_complete_count: value.delivery_complete_count,
                state_batches: Vec::new(),
            };
            records.push(self.update_or_snapshot(key, state, update, now));
        }
        Ok(StoredState {
            state_epoch: value.state_epoch,
            start_offset: value.start_offset,
            batches: value.state_batches.clone(),
        })
    }

    fn write(&self, request: WriteState, now: Now, records: &mut Records) -> Result<(), Refusal> {
        require_not_negative("partition id", request.key.partition)?;
        require_not_negative("leader epoch", request.leader_epoch.0)?;
        require_not_negative("state epoch", request.state_epoch)?;
        let state = self.state_for_leader(&request.key, request.leader_epoch, "Write")?;
        let value = &state.value;
        if value.state_epoch > request.state_epoch {
            return Err(fenced_state_epoch());
        }
        self.require_partition(&request.key)?;
        let stored = StateProgress {
            start_offset: value.start_offset,
            delivery_complete_count: value.delivery_complete_count,
        };
        let StateProgress {
            start_offset,
            delivery_complete_count,
        } = stored.max(request.progress());
        let update = ShareUpdateValue {
            snapshot_epoch: value.snapshot_epoch,
            leader_epoch: value.leader_epoch,
            start_offset,
            delivery_complete_count,
            state_batches: ranges::merge(request.batches, start_offset),
        };
        records.push(self.update_or_snapshot(request.key, state, update, now));
        Ok(())
    }

    fn delete(&self, DeleteState(key): DeleteState, records: &mut Records) -> Result<(), Refusal> {
        require_not_negative("partition id", key.partition)?;
        self.require_partition(&key)?;
        if self.states.contains_key(&key) {
            records.push(tombstone(&key));
        }
        Ok(())
    }

    fn summarize(&self, ReadSummary(key): &ReadSummary) -> Result<StateSummary, Refusal> {
        require_not_negative("partition id", key.partition)?;
        self.require_partition(key)?;
        let summary = |State { value, .. }: &State| StateSummary {
            state_epoch: value.state_epoch,
            leader_epoch: value.leader_epoch,
            start_offset: value.start_offset,
            delivery_complete_count: value.delivery_complete_count,
        };
        Ok(self.states.get(key).map_or(StateSummary::UNKNOWN, summary))
    }

    /// The state of a share partition for a read or a write by its leader. Fails if it is not
    /// initialized, or if a later leader has used it. `operation` is for the error message.
    fn state_for_leader(
        &self,
        key: &SharePartitionKey,
        leader_epoch: LeaderEpoch,
        operation: &str,
    ) -> Result<&State, Refusal> {
        let state = self.states.get(key).ok_or_else(|| {
            let why =
                format!("{operation} operation on uninitialized share partition not allowed.");
            Refusal::new(ErrorCode::InvalidRequest, why)
        })?;
        if state.highest_leader_epoch > leader_epoch {
            Err(ErrorCode::FencedLeaderEpoch.into())
        } else {
            Ok(state)
        }
    }

    /// Returns the current epoch of the partition.
    fn require_partition(&self, key: &SharePartitionKey) -> Result<LeaderEpoch, Refusal> {
        let epoch = (self.settings.leader_epoch)(key);
        Ok(epoch.ok_or(ErrorCode::UnknownTopicOrPartition)?)
    }

    /// The record for a change: an update, or a snapshot that includes it once the state has
    /// `updates_per_snapshot` updates.
    fn update_or_snapshot(
        &self,
        key: SharePartitionKey,
        state: &State,
        update: ShareUpdateValue,
        now: Now,
    ) -> JournalEntry<StateRecord> {
        if state.updates >= self.settings.updates_per_snapshot {
            let mut value = next_snapshot(state, now);
            value.create_timestamp = now.wall_ms;
            apply(&update, &mut value);
            if self.fits(&key, &value) {
                return snapshot(key, value);
            }
        }
        JournalEntry::Record(StateRecord::Update(key, update))
    }

    /// Whether the log accepts a snapshot. A larger state is kept in updates until it shrinks.
    fn fits(&self, key: &SharePartitionKey, value: &ShareSnapshotValue) -> bool {
        snapshot_bytes(key, value.state_batches.len()) <= (self.settings.batch_bytes_max)()
    }
}

// The log.
impl StateMachine {
    pub(super) fn new(index: i32, settings: Settings) -> Self {
        Self {
            index,
            settings,
            states: BTreeMap::new(),
            next_offset: 0,
            round_end_offset: 0,
            snapshots_due: None,
            pruning_due: None,
        }
    }

    /// Resumes the work that the previous coordinator of a log may have left.
    pub(super) fn finish_replay(&mut self, now: Now) {
        if now.end_offset > 0 {
            self.start_timers(now);
        }
    }

    /// The outcome that appends these records. If there are any, the timers are started.
    fn append(&mut self, records: Records, now: Now) -> Outcome<Self> {
        self.next_offset = now.end_offset;
        if !records.is_empty() {
            self.start_timers(now);
        }
        Outcome {
            records,
            is_divisible: true,
            ..Outcome::default()
        }
    }

    /// Schedules the next round and the next pruning unless they are scheduled. Both become due at
    /// once if the log has grown too much since the last round.
    fn start_timers(&mut self, now: Now) {
        let settings = &self.settings;
        // A round writes up to one snapshot for each state. With many states, rounds are spaced
        // further apart, so that they write at most a tenth of all records.
        let snapshots = i64::try_from(self.states.len()).unwrap_or(i64::MAX);
        let limit = settings.records_per_round.max(snapshots.saturating_mul(10));
        if now.end_offset - self.round_end_offset > limit {
            self.snapshots_due = Some(now.instant);
            self.pruning_due = Some(now.instant);
        }
        self.snapshots_due
            .get_or_insert(now.instant + settings.snapshot_interval);
        self.pruning_due
            .get_or_insert(now.instant + settings.prune_interval);
    }

    /// Runs a round of snapshots. It also deletes the states of topics that no longer exist, in
    /// case their deletion was missed or could not be stored.
    fn snapshot_cold_states(&mut self, now: Now) -> Outcome<Self> {
        let needed_records = now.end_offset - self.first_needed_offset(now);
        // New snapshots shorten the log only if its needed part has more than one record per state.
        let can_shrink = usize::try_from(needed_records).is_ok_and(|it| it > self.states.len());
        let mut records = Vec::new();
        for (key, state) in &self.states {
            if (self.settings.leader_epoch)(key).is_none() {
                records.push(tombstone(key));
            } else if can_shrink
                && state.snapshot_offset < self.round_end_offset
                && self.fits(key, &state.value)
            {
                records.push(snapshot(key.clone(), next_snapshot(state, now)));
            }
        }
        self.round_end_offset = now.end_offset + i64::try_from(records.len()).unwrap_or(0);
        if can_shrink {
            self.start_timers(now);
        }
        self.append(records, now)
    }

    /// The offset of the oldest snapshot that a replay needs, or the end of the log if there is
    /// none.
    fn first_needed_offset(&self, now: Now) -> i64 {
        let offsets = self.states.values().map(|it| it.snapshot_offset);
        offsets.min().unwrap_or(now.end_offset)
    }

    /// The state of a key, which is created if it is missing. A pruned log may begin with updates
    /// whose snapshot is gone; a later snapshot or tombstone then replaces the result.
    fn state_for_replay(&mut self, key: &SharePartitionKey, offset: i64) -> &mut State {
        self.states.entry(key.clone()).or_insert_with(|| State {
            value: ShareSnapshotValue::default(),
            highest_leader_epoch: LeaderEpoch(0),
            snapshot_offset: offset,
            updates: 0,
        })
    }
}

/// Merges an update into the state of a share partition.
fn apply(update: &ShareUpdateValue, value: &mut ShareSnapshotValue) {
    if update.start_offset != NO_START_OFFSET {
        value.start_offset = update.start_offset;
    }
    if update.leader_epoch != LeaderEpoch(-1) {
        value.leader_epoch = update.leader_epoch;
    }
    value.delivery_complete_count = update.delivery_complete_count;
    let mut ranges = std::mem::take(&mut value.state_batches);
    ranges.extend(&update.state_batches);
    value.state_batches = ranges::merge(ranges, value.start_offset);
}

/// Returns the state shortened to the records that have survived an unclean election, or `None` if
/// it has no lost offsets. New records reuse those offsets, and would otherwise count as delivered.
fn without_lost_tail(
    state: &State,
    tails: &[LostTail],
    leader_epoch: LeaderEpoch,
    now: Now,
) -> Option<ShareSnapshotValue> {
    let old = &state.value;
    let age = PositionAge {
        leader_epoch: old.leader_epoch,
        current_leader_epoch: old.create_leader_epoch,
        timestamp: old.create_timestamp,
    };
    let end = tails
        .iter()
        .filter(|it| it.election.follows(age))
        .map(|it| it.offset)
        .find(|it| *it >= 0)?;
    if old.start_offset <= end && old.state_batches.iter().all(|it| it.last_offset < end) {
        return None;
    }
    let mut value = next_snapshot(state, now);
    value.state_batches.retain_mut(|it| {
        it.last_offset = it.last_offset.min(end - 1);
        it.first_offset < end
    });
    value.leader_epoch = leader_epoch;
    value.start_offset = old.start_offset.min(end);
    // The next write of the leader has the exact number.
    value.delivery_complete_count = 0;
    Some(value)
}

fn next_snapshot(state: &State, now: Now) -> ShareSnapshotValue {
    ShareSnapshotValue {
        snapshot_epoch: state.value.snapshot_epoch.wrapping_add(1),
        write_timestamp: now.wall_ms,
        ..state.value.clone()
    }
}

fn snapshot(key: SharePartitionKey, value: ShareSnapshotValue) -> JournalEntry<StateRecord> {
    JournalEntry::Record(StateRecord::Snapshot(key, Some(value)))
}

fn tombstone(key: &SharePartitionKey) -> JournalEntry<StateRecord> {
    JournalEntry::Record(StateRecord::Snapshot(key.clone(), None))
}

/// The refusal of an outdated state epoch. Its message is spelled out, because the default one of
/// this code differs between Kafka 4.1 and 4.4.
fn fenced_state_epoch() -> Refusal {
    let why = "The coordinator rejected the request because the state epoch did not match.";
    Refusal::new(ErrorCode::FencedStateEpoch, why)
}

fn require_not_negative(name: &str, number: i32) -> Result<(), Refusal> {
    if number >= 0 {
        return Ok(());
    }
    let why = format!("The {name} cannot be a negative number.");
    Err(Refusal::new(ErrorCode::InvalidRequest, why))
}
