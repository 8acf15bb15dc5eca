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

pub use self::admin::{
    DeleteGroups, DescribeGroups, DescribedGroup, EndSession, GroupPosition, GroupSummary,
    HasGroup, LateMember, ListGroups, ListRebalances, ListedRebalance, NamedMember,
    PartitionOffset, TopicOffsets,
};
pub(crate) use self::admin::{DescribedMember, ListedGroup, SummarizeGroups};
pub(crate) use self::classic::JoinedMember;
pub use self::classic::{
    Heartbeat, JoinGroup, JoinResult, LeaveGroup, LeavingMember, SyncGroup, SyncResult,
};
pub use self::client::{Client, TopicFilter};
pub use self::consumer::{
    ConsumerHeartbeat, ConsumerHeartbeatResult, DescribeConsumerGroups, DescribedConsumer,
    DescribedConsumerGroup,
};
pub(crate) use self::consumer::{StoreResolvedRegexes, UnresolvedPatterns};
pub use self::offsets::{
    CommitOffsets, CommittedPartition, CommittedTopic, DeleteOffsets, ExpireOffsets, FetchOffsets,
    FetchedOffset, FetchedTopic, MirrorOffsets, RaiseOffsets, RequestedTopic, RestoreOffsets,
    RestoreShareOffsets, RestoredOffset,
};
pub(crate) use self::offsets::{
    DeleteTopicOffsets, EndOffsetTransaction, FindStarts, Loss, PeekOffsets, PerPartition,
};
pub use self::share::{
    AlterShareOffsets, DeleteShareGroup, DeleteShareOffsets, DescribeShareGroups,
    DescribedShareGroup, DescribedShareMember, ListSharePartitions, ShareHeartbeat,
};
pub(crate) use self::share::{
    FinishShareChange, HEARTBEAT_WAIT_MAX, PartitionFailures, ShareHeartbeatResult,
};
pub(crate) use self::streams::StreamsHeartbeatResult;
pub use self::streams::{DescribeStreamsGroups, StreamsHeartbeat};
use super::modern::assignment::Assignment;
use barnabas_base::TopicId;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::streams_describe;
use barnabas_state_machine::request::define_requests;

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
    HasGroup -> bool;
    SummarizeGroups -> Vec<GroupSummary>;
    ListRebalances -> Vec<ListedRebalance>;
    DescribeGroups -> Vec<Result<DescribedGroup, Refusal>>;
    DeleteGroups -> Vec<Result<(), ErrorCode>>;
    EndSession -> ();
    DeleteTopicOffsets -> ();
    ExpireOffsets -> ();
    RaiseOffsets -> ();
    MirrorOffsets -> Result<bool, Refusal>;
    RestoreOffsets -> Result<(), Refusal>;
    RestoreShareOffsets -> Result<PartitionFailures, Refusal>;
    FindStarts -> Vec<bool>;
    PeekOffsets -> Result<Vec<FetchedTopic>, ErrorCode>;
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
