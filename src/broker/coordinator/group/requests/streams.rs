//! Requests about streams groups to the group state machine and their results (KIP-1071). They
//! contain the messages of the protocol, whose topologies and tasks are also the stored ones.

use std::sync::Arc;

use super::client::Client;
use barnabas_protocol::messages::streams::TopicInfo;
use barnabas_protocol::messages::streams_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};

/// A streams group member joins, stays or leaves. The message has passed
/// `streams::check_heartbeat`.
#[derive(Clone, Debug)]
pub struct StreamsHeartbeat {
    pub message: Arc<StreamsGroupHeartbeatRequest>,
    pub client: Client,
    /// Whether the client understands the status MISSING_CLIENT_TAGS (version 1 and later).
    pub supports_tag_status: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct StreamsHeartbeatResult {
    pub response: StreamsGroupHeartbeatResponse,
    /// The internal topics that the caller should create in the name of the client.
    pub missing_topics: Arc<[TopicInfo]>,
}

#[derive(Clone, Debug)]
pub struct DescribeStreamsGroups {
    pub groups: Vec<Arc<str>>,
}
