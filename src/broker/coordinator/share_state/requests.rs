//! The requests to the share coordinator, each about one share partition, and their responses.

use std::fmt;
use std::sync::Arc;

use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_metadata::record::UncleanElection;
use barnabas_protocol::codec::message;
use barnabas_protocol::error::Refusal;
use barnabas_state_machine::request::define_requests;

message! {
    /// A range of offsets with one delivery count and one state: 0 available, 2 acknowledged,
    /// 3 archiving, 4 archived. The records of `__share_group_state` store it in this encoding.
    #[derive(Copy, Eq)]
    pub struct StateBatch {
        first_offset: i64,
        last_offset: i64,
        delivery_state: i8,
        delivery_count: i16,
    }
}

define_requests! {
    InitializeState -> Result<(), Refusal>;
    ReadState -> Result<StoredState, Refusal>;
    WriteState -> Result<(), Refusal>;
    DeleteState -> Result<(), Refusal>;
    ReadSummary -> Result<StateSummary, Refusal>;
    DeleteTopics -> ();
}

/// A start offset that `share.auto.offset.reset` has yet to decide.
pub const NO_START_OFFSET: i64 = -1;
/// The number of finished records is not known.
pub(crate) const NO_COUNT: i32 = -1;

/// A partition as one share group consumes it. Its text is the key in FindCoordinator.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SharePartitionKey {
    pub group: Arc<str>,
    pub topic_id: TopicId,
    pub partition: i32,
}

impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}

impl SharePartitionKey {
    /// Parses the key of FindCoordinator. The id of the group may contain colons.
    pub fn parse(text: &str) -> Option<Self> {
        let (rest, partition) = text.rsplit_once(':')?;
        let (group, topic_id) = rest.rsplit_once(':')?;
        let key = Self {
            group: group.into(),
            topic_id: TopicId(topic_id.parse().ok()?),
            partition: partition.parse().ok()?,
        };
        (!group.trim().is_empty()).then_some(key)
    }
}

/// Replaces the state of a share partition by one without ranges.
#[derive(Clone, Debug, PartialEq)]
pub struct InitializeState {
    pub key: SharePartitionKey,
    pub state_epoch: i32,
    /// May be [`NO_START_OFFSET`].
    pub start_offset: i64,
}

/// Returns the state of a share partition, and fences leaders of earlier epochs.
#[derive(Clone, Debug, PartialEq)]
pub struct ReadState {
    pub key: SharePartitionKey,
    pub leader_epoch: LeaderEpoch,
    /// The unclean elections of the partition, with the offsets from which they have lost records.
    pub lost_tails: Vec<LostTail>,
}

message! {
    /// The offset from which an unclean election has lost records. New records reuse those offsets,
    /// so a state from before the election is valid only below it.
    pub struct LostTail {
        election: UncleanElection,
        offset: i64,
    }
}

/// The state of a share partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoredState {
    pub state_epoch: i32,
    /// May be [`NO_START_OFFSET`].
    pub start_offset: i64,
    /// Ascending, disjoint, and not below the start offset. Offsets between them were never
    /// delivered.
    pub batches: Vec<StateBatch>,
}

/// Merges ranges into the state of a share partition. Where ranges overlap, the higher delivery
/// count wins, and then the higher state. The start offset never falls.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteState {
    pub key: SharePartitionKey,
    /// The epoch that [`ReadState`] has returned.
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    pub start_offset: i64,
    /// The number of acknowledged and archived offsets at or above `start_offset`.
    pub delivery_complete_count: i32,
    /// May be empty, to store only the start offset.
    pub batches: Vec<StateBatch>,
}

/// How far a share partition has come. Of two values, the greater one is the later one.
///
/// Writes can be repeated or overtaken, so their order proves nothing. But the start offset only
/// rises, and while it stays the same, so does the number of finished records above it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StateProgress {
    pub(super) start_offset: i64,
    pub(super) delivery_complete_count: i32,
}

impl WriteState {
    pub(super) fn progress(&self) -> StateProgress {
        StateProgress {
            start_offset: self.start_offset,
            delivery_complete_count: self.delivery_complete_count,
        }
    }
}

/// Deletes the state of a share partition, if there is one.
#[derive(Clone, Debug, PartialEq)]
pub struct DeleteState(pub SharePartitionKey);

/// Returns the summary of a share partition.
#[derive(Clone, Debug, PartialEq)]
pub struct ReadSummary(pub SharePartitionKey);

/// The state of a share partition without its ranges.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct StateSummary {
    pub(crate) state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// May be [`NO_START_OFFSET`].
    pub start_offset: i64,
    /// May be [`NO_COUNT`].
    pub(crate) delivery_complete_count: i32,
}

impl StateSummary {
    /// The summary of a share partition without state.
    pub(crate) const UNKNOWN: Self = Self {
        state_epoch: 0,
        leader_epoch: LeaderEpoch(0),
        start_offset: NO_START_OFFSET,
        delivery_complete_count: NO_COUNT,
    };
}

/// Deletes the states of all share partitions in deleted topics.
#[derive(Clone, Debug, PartialEq)]
pub struct DeleteTopics(pub Vec<TopicId>);
