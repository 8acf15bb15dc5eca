//! Requests that list, describe and delete groups, and their results.

use std::sync::Arc;

use bytes::Bytes;

use super::client::Client;
use crate::base::TopicPartition;
use crate::coordinator::group::modern::assignment::Assignment;

/// Lists the groups of this partition (ListGroups). An empty filter matches all groups.
#[derive(Clone, Debug)]
pub(crate) struct ListGroups {
    /// The group states to list, in lower case.
    pub(crate) states: Vec<String>,
    /// The group types to list, in lower case.
    pub(crate) types: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedGroup {
    pub(crate) group: Arc<str>,
    pub(crate) protocol_type: Arc<str>,
    pub(crate) state: &'static str,
    pub(crate) kind: &'static str,
}

/// Describes classic groups (DescribeGroups).
#[derive(Clone, Debug)]
pub(crate) struct DescribeGroups {
    pub(crate) groups: Vec<Arc<str>>,
}

/// The description of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedGroup {
    pub(crate) state: &'static str,
    pub(crate) protocol_type: Arc<str>,
    /// The name of the selected protocol; empty unless the group is stable.
    pub(crate) protocol: Arc<str>,
    pub(crate) members: Vec<DescribedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedMember {
    pub(crate) member: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) client: Client,
    pub(crate) metadata: Bytes,
    pub(crate) assignment: Bytes,
}

/// Deletes groups without members and their offsets (DeleteGroups). A share group gets the result
/// OPERATION_NOT_ATTEMPTED, and needs `DeleteShareGroup`.
#[derive(Clone, Debug)]
pub(crate) struct DeleteGroups {
    /// The ids of the groups, without duplicates.
    pub(crate) groups: Vec<Arc<str>>,
}

/// Returns the state and the committed offsets of all groups of this partition, for metrics.
#[derive(Clone, Debug)]
pub(crate) struct SummarizeGroups;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupSummary {
    pub(crate) group: Arc<str>,
    pub(crate) kind: &'static str,
    pub(crate) state: &'static str,
    pub(crate) members: usize,
    /// The generation of a classic group, or the group epoch of another type.
    pub(crate) epoch: i32,
    /// The committed offsets, sorted by partition.
    pub(crate) offsets: Vec<(TopicPartition, i64)>,
    /// The initialized partitions of a share group, whose offsets are at the share coordinator.
    pub(crate) share_partitions: Assignment,
}
