//! Requests to the group state machine and their results. The API layer translates them from and to
//! protocol messages.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::consumer_requests::{
    ConsumerHeartbeat, ConsumerHeartbeatResult, DescribeConsumerGroups, DescribedConsumerGroup,
    StoreResolvedRegexes,
};
use crate::base::TopicId;
use crate::coordinator::entry::Producer;
use crate::machine::request::define_requests;
use crate::protocol::error::{ErrorCode, Refusal};

define_requests! {
    JoinGroup -> JoinResult;
    SyncGroup -> Result<SyncResult, ErrorCode>;
    Heartbeat -> Result<(), ErrorCode>;
    LeaveGroup -> Vec<Result<(), ErrorCode>>;
    CommitOffsets -> Result<PerPartition<Result<(), ErrorCode>>, ErrorCode>;
    EndOffsetTransaction -> ();
    FetchOffsets -> Result<Vec<FetchedTopic>, ErrorCode>;
    DeleteOffsets -> Result<PerPartition<Result<(), ErrorCode>>, ErrorCode>;
    ListGroups -> Vec<ListedGroup>;
    DescribeGroups -> Vec<Result<DescribedGroup, Refusal>>;
    DeleteGroups -> Vec<Result<(), ErrorCode>>;
    DeleteTopicOffsets -> ();
    ConsumerHeartbeat -> Result<ConsumerHeartbeatResult, Refusal>;
    DescribeConsumerGroups -> Vec<Result<DescribedConsumerGroup, Refusal>>;
    StoreResolvedRegexes -> ();
}

/// One result for each partition of each topic, in the order of the request.
pub(crate) type PerPartition<T> = Vec<Vec<T>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Client {
    pub(crate) id: Arc<str>,
    /// The client address in the format of Java: `/127.0.0.1`.
    pub(crate) host: Arc<str>,
}

/// A classic member joins or rejoins a group (JoinGroup).
#[derive(Clone, Debug)]
pub(crate) struct JoinGroup {
    pub(crate) group: Arc<str>,
    /// The member id, empty for a new member.
    pub(crate) member: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) client: Client,
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) protocol_type: Arc<str>,
    /// The protocols that the member supports, by descending preference, each with its metadata.
    pub(crate) protocols: Vec<(Arc<str>, Bytes)>,
    /// Whether a new member must rejoin with the id it is given (KIP-394).
    pub(crate) requires_known_member_id: bool,
    /// Whether JoinGroup can ask the leader to skip the assignment (KIP-814).
    pub(crate) supports_skipping_assignment: bool,
    /// The topics that the client may see, if the regular expressions of other members must be
    /// resolved again.
    pub(crate) visible_topics: TopicFilter,
}

/// Selects topics by name; by default all.
#[derive(Clone, Default)]
pub(crate) struct TopicFilter(Option<Arc<SelectsTopic>>);

type SelectsTopic = dyn Fn(&str) -> bool + Send + Sync;

impl TopicFilter {
    pub(crate) fn new(selects: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(selects)))
    }

    pub(crate) fn selects(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|selects| selects(topic))
    }
}

impl fmt::Debug for TopicFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "some" } else { "all" })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JoinResult {
    pub(crate) error: ErrorCode,
    pub(crate) member: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) protocol_type: Option<Arc<str>>,
    pub(crate) protocol: Option<Arc<str>>,
    pub(crate) leader: Arc<str>,
    pub(crate) skip_assignment: bool,
    /// All members of the group. Empty unless the joining member is the leader.
    pub(crate) members: Vec<JoinedMember>,
}

impl JoinResult {
    /// Creates an error result. Most errors return the id of the refused member.
    pub(crate) fn refused(error: ErrorCode, member: Arc<str>) -> Self {
        Self {
            error,
            member,
            generation: -1,
            protocol_type: None,
            protocol: None,
            leader: Arc::from(""),
            skip_assignment: false,
            members: Vec::new(),
        }
    }
}

/// A group member as described to the group leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JoinedMember {
    pub(crate) member: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
    /// The metadata of the member for the selected protocol.
    pub(crate) metadata: Bytes,
}

/// A classic member requests its assignment. The leader also sends the assignments of all members
/// (SyncGroup).
#[derive(Clone, Debug)]
pub(crate) struct SyncGroup {
    pub(crate) group: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) member: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) protocol_type: Option<Arc<str>>,
    pub(crate) protocol: Option<Arc<str>>,
    pub(crate) assignments: Vec<(Arc<str>, Bytes)>,
}

/// The assignment of a member, the result of a SyncGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SyncResult {
    pub(crate) protocol_type: Option<Arc<str>>,
    pub(crate) protocol: Option<Arc<str>>,
    pub(crate) assignment: Bytes,
}

/// A heartbeat of a classic member (Heartbeat).
#[derive(Clone, Debug)]
pub(crate) struct Heartbeat {
    pub(crate) group: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) member: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
}

#[derive(Clone, Debug)]
pub(crate) struct LeaveGroup {
    pub(crate) group: Arc<str>,
    pub(crate) members: Vec<LeavingMember>,
}

/// A member to remove. With an empty member id it is found by its instance id (KIP-345).
#[derive(Clone, Debug)]
pub(crate) struct LeavingMember {
    pub(crate) member: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
}

/// Commits offsets (OffsetCommit, TxnOffsetCommit).
#[derive(Clone, Debug)]
pub(crate) struct CommitOffsets {
    pub(crate) group: Arc<str>,
    /// The generation of a classic group or the member epoch of a consumer group. Negative without
    /// a membership.
    pub(crate) generation: i32,
    pub(crate) member: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
    /// The retention time of these offsets, if the request sets one.
    pub(crate) retention_ms: Option<i64>,
    /// Whether the request version supports member epochs (OffsetCommit v9, KIP-848).
    pub(crate) supports_member_epochs: bool,
    /// The transactional producer, if the offsets are part of a transaction.
    pub(crate) producer: Option<Producer>,
    pub(crate) topics: Vec<CommittedTopic>,
}

/// Offsets of one topic to commit.
#[derive(Clone, Debug)]
pub(crate) struct CommittedTopic {
    pub(crate) name: Arc<str>,
    pub(crate) id: TopicId,
    pub(crate) partitions: Vec<CommittedPartition>,
}

#[derive(Clone, Debug)]
pub(crate) struct CommittedPartition {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Arc<str>,
}

/// Commits or discards the pending offsets of a transaction (WriteTxnMarkers).
#[derive(Clone, Debug)]
pub(crate) struct EndOffsetTransaction {
    pub(crate) producer: Producer,
    pub(crate) coordinator_epoch: i32,
    pub(crate) committed: bool,
}

/// Reads committed offsets (OffsetFetch).
#[derive(Clone, Debug)]
pub(crate) struct FetchOffsets {
    pub(crate) group: Arc<str>,
    /// The requesting member; `None` without a membership.
    pub(crate) member: Option<Arc<str>>,
    pub(crate) epoch: i32,
    /// The topics to read; `None` for all topics.
    pub(crate) topics: Option<Vec<RequestedTopic>>,
    /// Whether partitions with pending transactional offsets return an error.
    pub(crate) require_stable: bool,
}

/// Partitions of a topic whose committed offsets are requested.
#[derive(Clone, Debug)]
pub(crate) struct RequestedTopic {
    pub(crate) name: Arc<str>,
    /// The current id of the topic; zero if the topic does not exist.
    pub(crate) id: TopicId,
    pub(crate) partitions: Vec<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FetchedTopic {
    pub(crate) name: Arc<str>,
    pub(crate) partitions: Vec<(i32, Result<FetchedOffset, ErrorCode>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FetchedOffset {
    /// The committed offset, or -1 if there is none.
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Arc<str>,
}

impl FetchedOffset {
    /// The result for a partition without a committed offset.
    pub(crate) fn none() -> Self {
        Self {
            offset: -1,
            leader_epoch: -1,
            metadata: Arc::from(""),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct DeleteOffsets {
    pub(crate) group: Arc<str>,
    pub(crate) topics: Vec<(Arc<str>, Vec<i32>)>,
}

/// Lists the groups of this partition (ListGroups). An empty filter matches all groups.
#[derive(Clone, Debug)]
pub(crate) struct ListGroups {
    /// The group states to list, in lower case.
    pub(crate) states: Vec<String>,
    /// The group types to list, in lower case.
    pub(crate) types: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedGroup {
    pub(crate) group: Arc<str>,
    pub(crate) protocol_type: Arc<str>,
    pub(crate) state: &'static str,
    pub(crate) kind: &'static str,
}

/// Describes classic groups (DescribeGroups).
#[derive(Clone, Debug)]
pub(crate) struct DescribeGroups {
    pub(crate) groups: Vec<Arc<str>>,
}

/// The description of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedGroup {
    pub(crate) state: &'static str,
    pub(crate) protocol_type: Arc<str>,
    /// The name of the selected protocol; empty unless the group is stable.
    pub(crate) protocol: Arc<str>,
    pub(crate) members: Vec<DescribedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedMember {
    pub(crate) member: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) client: Client,
    pub(crate) metadata: Bytes,
    pub(crate) assignment: Bytes,
}

/// Deletes groups without members and their offsets (DeleteGroups).
#[derive(Clone, Debug)]
pub(crate) struct DeleteGroups {
    /// The ids of the groups, without duplicates.
    pub(crate) groups: Vec<Arc<str>>,
}

/// Deletes the committed offsets of deleted topics.
#[derive(Clone, Debug)]
pub(crate) struct DeleteTopicOffsets {
    pub(crate) topics: Vec<(Arc<str>, TopicId)>,
}
