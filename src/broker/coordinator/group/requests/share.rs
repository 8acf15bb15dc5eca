//! Requests about share groups to the group state machine and their results (KIP-932).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::client::Client;
use crate::group::modern::assignment::Assignment;
use barnabas_base::TopicId;
use barnabas_protocol::error::Refusal;

/// How long the response to a heartbeat waits for the initialization of partitions. Kafka responds
/// at once, and assigns these partitions one heartbeat interval later.
pub(crate) const HEARTBEAT_WAIT_MAX: Duration = Duration::from_secs(3);

/// The errors of the share coordinator, by topic and partition.
pub(crate) type PartitionFailures = BTreeMap<TopicId, BTreeMap<i32, Refusal>>;

/// A share group member joins, stays or leaves (ShareGroupHeartbeat). Fields are `None` if they did
/// not change. A heartbeat that has waited gets the result `None`, and must be repeated.
#[derive(Clone, Debug)]
pub struct ShareHeartbeat {
    pub group: Arc<str>,
    pub member: Arc<str>,
    /// The member epoch: 0 to join, -1 to leave.
    pub epoch: i32,
    pub rack: Option<Arc<str>>,
    pub topics: Option<BTreeSet<Arc<str>>>,
    pub client: Client,
    /// Whether the response may wait for the initialization of partitions.
    pub may_wait: bool,
    /// Whether the broker repeats this request after it has waited. A repeated join must not add
    /// the member again if it has left meanwhile.
    pub is_repeated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareHeartbeatResult {
    pub epoch: i32,
    pub interval: Duration,
    /// The assigned partitions; `None` if they did not change.
    pub assignment: Option<Assignment>,
}

#[derive(Clone, Debug)]
pub struct DescribeShareGroups {
    pub groups: Vec<Arc<str>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedShareGroup {
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<DescribedShareMember>,
    /// Whether the members have their final assignments, with all subscribed partitions.
    pub is_assigned: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedShareMember {
    pub member: Arc<str>,
    pub rack: Option<Arc<str>>,
    pub epoch: i32,
    pub client: Client,
    pub topics: Vec<Arc<str>>,
    pub assigned: Assignment,
}

/// Returns the initialized partitions of a share group; `None` if the id is not that of a share
/// group.
#[derive(Clone, Debug)]
pub struct ListSharePartitions {
    pub group: Arc<str>,
}

/// Sets start offsets of a group without members, and creates a missing group
/// (AlterShareGroupOffsets).
#[derive(Clone, Debug)]
pub struct AlterShareOffsets {
    pub group: Arc<str>,
    /// The name and the new offsets of each topic. The caller has checked that all partitions
    /// exist, and that each topic has at least one.
    pub topics: BTreeMap<TopicId, (Arc<str>, BTreeMap<i32, i64>)>,
}

/// Deletes the states of topics in a group without members (DeleteShareGroupOffsets). The result
/// has the topics that fail.
#[derive(Clone, Debug)]
pub struct DeleteShareOffsets {
    pub group: Arc<str>,
    pub topics: BTreeSet<TopicId>,
}

/// Deletes the states of a share group without members, and then the group.
#[derive(Clone, Debug)]
pub struct DeleteShareGroup {
    pub group: Arc<str>,
}

/// Delivers the result of `Effect::ChangeShareStates`.
#[derive(Clone, Debug)]
pub struct FinishShareChange {
    pub(crate) group: Arc<str>,
    pub(crate) failures: PartitionFailures,
}
