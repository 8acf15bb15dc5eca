//! Requests about committed offsets and their results.

use std::sync::Arc;

use crate::entry::Producer;
use barnabas_base::{FastMap, LeaderEpoch, TopicId, TopicPartition};
use barnabas_metadata::record::UncleanElection;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::mirror::GroupOffsets;
use barnabas_protocol::unread::{Gap, OffsetHistory};

/// One result for each partition of each topic, in the order of the request.
pub(crate) type PerPartition<T> = Vec<Vec<T>>;

/// Commits offsets (OffsetCommit, TxnOffsetCommit).
#[derive(Clone, Debug)]
pub struct CommitOffsets {
    pub group: Arc<str>,
    /// The generation of a classic group or the member epoch of a consumer group. Negative without
    /// a membership.
    pub generation: i32,
    pub member: Arc<str>,
    pub instance: Option<Arc<str>>,
    /// The retention time of these offsets, if the request sets one.
    pub retention_ms: Option<i64>,
    /// Whether the request version supports member epochs (OffsetCommit v9, KIP-848).
    pub supports_member_epochs: bool,
    /// The transactional producer, if the offsets are part of a transaction.
    pub producer: Option<Producer>,
    pub topics: Vec<CommittedTopic>,
}

impl CommitOffsets {
    /// The request for the offsets that this commit would replace.
    pub fn to_fetch(&self) -> FetchOffsets {
        let topics = self.topics.iter().map(|topic| RequestedTopic {
            name: topic.name.clone(),
            id: topic.id,
            partitions: topic.partitions.iter().map(|it| it.partition).collect(),
        });
        FetchOffsets {
            group: self.group.clone(),
            member: None,
            epoch: -1,
            topics: Some(topics.collect()),
            require_stable: false,
        }
    }
}

/// Offsets of one topic to commit.
#[derive(Clone, Debug)]
pub struct CommittedTopic {
    pub name: Arc<str>,
    pub id: TopicId,
    pub partitions: Vec<CommittedPartition>,
}

#[derive(Clone, Debug)]
pub struct CommittedPartition {
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: Arc<str>,
    /// The epoch of the partition in the metadata with which the request was checked.
    pub current_leader_epoch: LeaderEpoch,
    /// Set if the group has committed no new record since an unclean election of the partition.
    pub loss: Option<Box<Loss>>,
    /// The offsets that the client has found deleted, sorted by their start.
    pub gaps: Vec<Gap>,
}

/// What the leader of a partition reports about the records that an unclean election may have lost.
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    pub(crate) election: UncleanElection,
    /// The end of the records that have survived, which is the offset of the first new record.
    pub(crate) surviving_end: i64,
    /// The current end of the log. It is looked up only if the commit lies beyond the surviving
    /// records.
    pub(crate) log_end: Option<i64>,
}

/// Commits or discards the pending offsets of a transaction (WriteTxnMarkers).
#[derive(Clone, Debug)]
pub struct EndOffsetTransaction {
    pub(crate) producer: Producer,
    pub(crate) coordinator_epoch: i32,
    pub(crate) committed: bool,
    /// The base timestamp of the marker, unless it is the current time.
    pub(crate) timestamp: Option<i64>,
}

/// Reads committed offsets (OffsetFetch).
#[derive(Clone, Debug)]
pub struct FetchOffsets {
    pub group: Arc<str>,
    /// The requesting member; `None` without a membership.
    pub member: Option<Arc<str>>,
    pub epoch: i32,
    /// The topics to read; `None` for all topics.
    pub topics: Option<Vec<RequestedTopic>>,
    /// Whether partitions with pending transactional offsets return an error.
    pub require_stable: bool,
}

/// Partitions of a topic whose committed offsets are requested.
#[derive(Clone, Debug)]
pub struct RequestedTopic {
    pub name: Arc<str>,
    /// The current id of the topic; zero if the topic does not exist.
    pub id: TopicId,
    pub partitions: Vec<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedTopic {
    pub name: Arc<str>,
    pub partitions: Vec<(i32, Result<FetchedOffset, ErrorCode>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedOffset {
    /// The committed offset, or -1 if there is none.
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: Arc<str>,
    /// The first unclean election since the commit, which may have lost the records below the
    /// offset.
    pub(crate) next_election: Option<UncleanElection>,
    /// Boxed because few offsets have one, and a response may have very many.
    pub history: Option<Box<OffsetHistory>>,
}

/// Finds out which of the offsets that a client has fetched are those at which a member of the group
/// begins to read. The result has a flag for each partition.
#[derive(Clone, Debug)]
pub struct FindStarts {
    pub(crate) group: Arc<str>,
    pub(crate) client_id: Arc<str>,
    pub(crate) partitions: Vec<TopicPartition>,
}

/// Reads committed offsets for the check of a commit. Unlike [`FetchOffsets`], it does not wait
/// until earlier records are replicated, and does not count as a fetch by the group.
#[derive(Clone, Debug)]
pub struct PeekOffsets(pub(crate) FetchOffsets);

impl FetchedOffset {
    /// The result for a partition without a committed offset.
    pub fn none() -> Self {
        Self {
            offset: -1,
            leader_epoch: -1,
            metadata: Arc::from(""),
            next_election: None,
            history: None,
        }
    }
}

#[derive(Clone, Debug)]
pub struct DeleteOffsets {
    pub group: Arc<str>,
    pub topics: Vec<(Arc<str>, Vec<i32>)>,
}

/// Deletes the committed offsets of deleted topics.
#[derive(Clone, Debug)]
pub struct DeleteTopicOffsets {
    pub(crate) topics: Vec<(Arc<str>, TopicId)>,
}

/// Sets the offsets of a group for a mirrored topic that none of its members reads. Returns whether a
/// client has committed a higher one here, which is kept.
#[derive(Clone, Debug)]
pub struct MirrorOffsets(pub GroupOffsets);

/// Sets the offsets of a group, with or without members, for a topic that is being restored from
/// the backup.
#[derive(Clone, Debug)]
pub struct RestoreOffsets {
    pub group: Arc<str>,
    pub topic: TopicId,
    pub partitions: Vec<RestoredOffset>,
}

#[derive(Clone, Debug)]
pub struct RestoredOffset {
    pub partition: i32,
    pub offset: i64,
    pub metadata: Arc<str>,
}

/// Like [`RestoreOffsets`], for the start offsets of a share group.
#[derive(Clone, Debug)]
pub struct RestoreShareOffsets(pub RestoreOffsets);

/// Deletes expired offsets and groups now, ahead of the periodic check.
#[derive(Clone, Debug)]
pub struct ExpireOffsets;

/// Raises the committed offsets of all groups, with or without members, to at least these offsets
/// by topic and partition.
#[derive(Clone, Debug)]
pub struct RaiseOffsets(pub Arc<FastMap<(TopicId, i32), i64>>);
