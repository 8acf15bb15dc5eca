//! Requests of the classic protocol and their results.

use std::sync::Arc;

use bytes::Bytes;

use super::client::{Client, TopicFilter};
use barnabas_protocol::error::ErrorCode;

/// A classic member joins or rejoins a group (JoinGroup).
#[derive(Clone, Debug)]
pub struct JoinGroup {
    pub group: Arc<str>,
    /// The member id, empty for a new member.
    pub member: Arc<str>,
    pub instance: Option<Arc<str>>,
    pub client: Client,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub protocol_type: Arc<str>,
    /// The protocols that the member supports, by descending preference, each with its metadata.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// Whether a new member must rejoin with the id it is given (KIP-394).
    pub requires_known_member_id: bool,
    /// Whether JoinGroup can ask the leader to skip the assignment (KIP-814).
    pub supports_skipping_assignment: bool,
    /// The topics that the client may see, if the regular expressions of other members must be
    /// resolved again.
    pub visible_topics: TopicFilter,
    /// The reason that the client gives for joining (KIP-800).
    pub reason: Option<Arc<str>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinResult {
    pub error: ErrorCode,
    pub member: Arc<str>,
    pub generation: i32,
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    pub leader: Arc<str>,
    pub skip_assignment: bool,
    /// All members of the group. Empty unless the joining member is the leader.
    pub members: Vec<JoinedMember>,
}

impl JoinResult {
    /// Creates an error result. Most errors return the id of the refused member.
    pub fn refused(error: ErrorCode, member: Arc<str>) -> Self {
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
pub struct JoinedMember {
    pub member: Arc<str>,
    pub instance: Option<Arc<str>>,
    /// The metadata of the member for the selected protocol.
    pub metadata: Bytes,
}

/// A classic member requests its assignment. The leader also sends the assignments of all members
/// (SyncGroup).
#[derive(Clone, Debug)]
pub struct SyncGroup {
    pub group: Arc<str>,
    pub generation: i32,
    pub member: Arc<str>,
    pub instance: Option<Arc<str>>,
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    pub assignments: Vec<(Arc<str>, Bytes)>,
}

/// The assignment of a member, the result of a SyncGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncResult {
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    pub assignment: Bytes,
}

/// A heartbeat of a classic member (Heartbeat).
#[derive(Clone, Debug)]
pub struct Heartbeat {
    pub group: Arc<str>,
    pub generation: i32,
    pub member: Arc<str>,
    pub instance: Option<Arc<str>>,
}

#[derive(Clone, Debug)]
pub struct LeaveGroup {
    pub group: Arc<str>,
    pub members: Vec<LeavingMember>,
}

/// A member to remove. With an empty member id it is found by its instance id (KIP-345).
#[derive(Clone, Debug)]
pub struct LeavingMember {
    pub member: Arc<str>,
    pub instance: Option<Arc<str>>,
    /// The reason that the client gives for leaving (KIP-800).
    pub reason: Option<Arc<str>>,
}
