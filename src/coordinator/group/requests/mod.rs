//! Requests to the group state machine and their results. The API layer translates them from and to
//! protocol messages.
//!
//! - `client`: the client that sends a request, and the topics that it may see.
//! - `classic`: requests of the classic protocol.
//! - `consumer`: requests of the consumer protocol.
//! - `share`: requests about share groups.
//! - `streams`: requests about streams groups.
//! - `offsets`: requests about committed offsets.
//! - `admin`: requests that list, describe and delete groups.

mod admin;
mod classic;
mod client;
mod consumer;
mod offsets;
mod share;
mod streams;

use std::collections::BTreeMap;

pub(crate) use self::admin::{
    DeleteGroups, DescribeGroups, DescribedGroup, DescribedMember, GroupSummary, ListGroups,
    ListedGroup, SummarizeGroups,
};
pub(crate) use self::classic::{
    Heartbeat, JoinGroup, JoinResult, JoinedMember, LeaveGroup, LeavingMember, SyncGroup,
    SyncResult,
};
pub(crate) use self::client::{Client, TopicFilter};
pub(crate) use self::consumer::{
    ConsumerHeartbeat, ConsumerHeartbeatResult, DescribeConsumerGroups, DescribedConsumer,
    DescribedConsumerGroup, StoreResolvedRegexes, UnresolvedPatterns,
};
pub(crate) use self::offsets::{
    CommitOffsets, CommittedPartition, CommittedTopic, DeleteOffsets, DeleteTopicOffsets,
    EndOffsetTransaction, ExpireOffsets, FetchOffsets, FetchedOffset, FetchedTopic, PerPartition,
    RequestedTopic,
};
pub(crate) use self::share::{
    AlterShareOffsets, DeleteShareGroup, DeleteShareOffsets, DescribeShareGroups,
    DescribedShareGroup, DescribedShareMember, FinishShareChange, HEARTBEAT_WAIT_MAX,
    ListSharePartitions, PartitionFailures, ShareHeartbeat, ShareHeartbeatResult,
};
pub(crate) use self::streams::{DescribeStreamsGroups, StreamsHeartbeat, StreamsHeartbeatResult};
use super::modern::assignment::Assignment;
use crate::base::TopicId;
use crate::machine::request::define_requests;
use crate::protocol::error::{ErrorCode, Refusal};
use crate::protocol::newer::streams_describe;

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
    SummarizeGroups -> Vec<GroupSummary>;
    DescribeGroups -> Vec<Result<DescribedGroup, Refusal>>;
    DeleteGroups -> Vec<Result<(), ErrorCode>>;
    DeleteTopicOffsets -> ();
    ExpireOffsets -> ();
    ConsumerHeartbeat -> Result<ConsumerHeartbeatResult, Refusal>;
    DescribeConsumerGroups -> Vec<Result<DescribedConsumerGroup, Refusal>>;
    StoreResolvedRegexes -> ();
    ShareHeartbeat -> Result<Option<ShareHeartbeatResult>, Refusal>;
    DescribeShareGroups -> Vec<Result<DescribedShareGroup, Refusal>>;
    ListSharePartitions -> Option<Assignment>;
    AlterShareOffsets -> Result<PartitionFailures, Refusal>;
    DeleteShareOffsets -> Result<BTreeMap<TopicId, Refusal>, Refusal>;
    DeleteShareGroup -> Result<(), ErrorCode>;
    FinishShareChange -> ();
    StreamsHeartbeat -> Result<Box<StreamsHeartbeatResult>, Refusal>;
    DescribeStreamsGroups -> Vec<Result<streams_describe::DescribedGroup, Refusal>>;
}
