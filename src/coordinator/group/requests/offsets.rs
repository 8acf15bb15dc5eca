//! Requests about committed offsets and their results.

use std::sync::Arc;

use crate::base::TopicId;
use crate::coordinator::entry::Producer;
use crate::protocol::error::ErrorCode;

/// One result for each partition of each topic, in the order of the request.
pub(crate) type PerPartition<T> = Vec<Vec<T>>;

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

/// Deletes the committed offsets of deleted topics.
#[derive(Clone, Debug)]
pub(crate) struct DeleteTopicOffsets {
    pub(crate) topics: Vec<(Arc<str>, TopicId)>,
}

/// Deletes expired offsets and groups now, ahead of the periodic check.
#[derive(Clone, Debug)]
pub(crate) struct ExpireOffsets;
