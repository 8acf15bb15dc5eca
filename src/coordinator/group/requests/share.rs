//! Requests about share groups to the group state machine and their results (KIP-932).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::client::Client;
use crate::base::TopicId;
use crate::coordinator::group::modern::assignment::Assignment;
use crate::protocol::error::Refusal;

/// How long the response to a heartbeat waits for the initialization of partitions. Kafka responds
/// at once, and assigns these partitions one heartbeat interval later.
pub(crate) const HEARTBEAT_WAIT_MAX: Duration = Duration::from_secs(3);

/// The errors of the share coordinator, by topic and partition.
pub(crate) type PartitionFailures = BTreeMap<TopicId, BTreeMap<i32, Refusal>>;

/// A share group member joins, stays or leaves (ShareGroupHeartbeat). Fields are `None` if they did
/// not change. A heartbeat that has waited gets the result `None`, and must be repeated.
#[derive(Clone, Debug)]
pub(crate) struct ShareHeartbeat {
    pub(crate) group: Arc<str>,
    pub(crate) member: Arc<str>,
    /// The member epoch: 0 to join, -1 to leave.
    pub(crate) epoch: i32,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) topics: Option<BTreeSet<Arc<str>>>,
    pub(crate) client: Client,
    /// Whether the response may wait for the initialization of partitions.
    pub(crate) may_wait: bool,
    /// A repeated join does not bring back a member that has left meanwhile.
    pub(crate) is_repeated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShareHeartbeatResult {
    pub(crate) epoch: i32,
    pub(crate) interval: Duration,
    /// The assigned partitions; `None` if they did not change.
    pub(crate) assignment: Option<Assignment>,
}

#[derive(Clone, Debug)]
pub(crate) struct DescribeShareGroups {
    pub(crate) groups: Vec<Arc<str>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedShareGroup {
    pub(crate) state: &'static str,
    pub(crate) epoch: i32,
    pub(crate) assignment_epoch: i32,
    pub(crate) assignor: &'static str,
    pub(crate) members: Vec<DescribedShareMember>,
    /// Whether the members have their final assignments, with all subscribed partitions.
    pub(crate) is_assigned: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedShareMember {
    pub(crate) member: Arc<str>,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) epoch: i32,
    pub(crate) client: Client,
    pub(crate) topics: Vec<Arc<str>>,
    pub(crate) assigned: Assignment,
}

/// Returns the initialized partitions of a share group; `None` if the id is not that of a share group.
#[derive(Clone, Debug)]
pub(crate) struct ListSharePartitions {
    pub(crate) group: Arc<str>,
}

/// Sets start offsets of a group without members, and creates a missing group
/// (AlterShareGroupOffsets).
#[derive(Clone, Debug)]
pub(crate) struct AlterShareOffsets {
    pub(crate) group: Arc<str>,
    /// The name and the new offsets of each topic. All partitions exist, and each topic has one.
    pub(crate) topics: BTreeMap<TopicId, (Arc<str>, BTreeMap<i32, i64>)>,
}

/// Deletes the states of topics in a group without members (DeleteShareGroupOffsets). The result has
/// the topics that fail.
#[derive(Clone, Debug)]
pub(crate) struct DeleteShareOffsets {
    pub(crate) group: Arc<str>,
    pub(crate) topics: BTreeSet<TopicId>,
}

/// Deletes the states of a share group without members, and then the group.
#[derive(Clone, Debug)]
pub(crate) struct DeleteShareGroup {
    pub(crate) group: Arc<str>,
}

/// Delivers the result of `Effect::ChangeShareStates`.
#[derive(Clone, Debug)]
pub(crate) struct FinishShareChange {
    pub(crate) group: Arc<str>,
    pub(crate) failures: PartitionFailures,
}
