//! Requests of the classic protocol and their results.

use std::sync::Arc;

use bytes::Bytes;

use super::client::{Client, TopicFilter};
use crate::protocol::error::ErrorCode;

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
    /// Why the member joins, in the words of its client (KIP-800).
    pub(crate) reason: Option<Arc<str>>,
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
    /// Why the member leaves, in the words of the client (KIP-800).
    pub(crate) reason: Option<Arc<str>>,
}
