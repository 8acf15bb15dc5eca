//! Requests about streams groups to the group state machine and their results (KIP-1071). They
//! contain the messages of the protocol, whose topologies and tasks are also the stored ones.

use std::sync::Arc;

use super::client::Client;
use crate::protocol::newer::streams::TopicInfo;
use crate::protocol::newer::streams_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};

/// A streams group member joins, stays or leaves. The message has passed `streams::check_heartbeat`.
#[derive(Clone, Debug)]
pub(crate) struct StreamsHeartbeat {
    pub(crate) message: Arc<StreamsGroupHeartbeatRequest>,
    pub(crate) client: Client,
    /// Whether the client understands the status MISSING_CLIENT_TAGS (version 1 and later).
    pub(crate) supports_tag_status: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StreamsHeartbeatResult {
    pub(crate) response: StreamsGroupHeartbeatResponse,
    /// The internal topics that the caller should create in the name of the client.
    pub(crate) missing_topics: Arc<[TopicInfo]>,
}

#[derive(Clone, Debug)]
pub(crate) struct DescribeStreamsGroups {
    pub(crate) groups: Vec<Arc<str>>,
}
