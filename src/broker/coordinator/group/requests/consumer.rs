//! Requests of the consumer protocol to the group state machine and their results (KIP-848).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::client::{Client, TopicFilter};
use crate::group::modern::assignment::Assignment;
use barnabas_base::TopicId;

/// A consumer group member joins, reports its state, or leaves (ConsumerGroupHeartbeat). Fields are
/// `None` if they did not change.
#[derive(Clone, Debug)]
pub struct ConsumerHeartbeat {
    pub group: Arc<str>,
    pub member: Arc<str>,
    /// The member epoch: 0 to join, -1 to leave, -2 to leave temporarily as a static member.
    pub epoch: i32,
    pub instance: Option<Arc<str>>,
    pub rack: Option<Arc<str>>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<Vec<Arc<str>>>,
    pub regex: Option<Arc<str>>,
    pub assignor: Option<Arc<str>>,
    /// The partitions that the member currently owns.
    pub owned: Option<Vec<(TopicId, Vec<i32>)>>,
    pub client: Client,
    /// Whether the client generates its own member id (version 1 and later).
    pub must_have_id: bool,
    /// The topics that the client may see. Its regular expression matches no others.
    pub visible_topics: TopicFilter,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeartbeatResult {
    pub member: Arc<str>,
    pub epoch: i32,
    pub interval_ms: i32,
    /// The assigned partitions; `None` if they did not change.
    pub assignment: Option<Assignment>,
}

#[derive(Clone, Debug)]
pub struct DescribeConsumerGroups {
    pub groups: Vec<Arc<str>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConsumerGroup {
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: Arc<str>,
    pub members: Vec<DescribedConsumer>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConsumer {
    pub member: Arc<str>,
    pub instance: Option<Arc<str>>,
    pub rack: Option<Arc<str>>,
    pub epoch: i32,
    pub client: Client,
    pub topics: Vec<Arc<str>>,
    pub regex: Option<Arc<str>>,
    pub assigned: Assignment,
    pub target: Assignment,
    pub is_classic: bool,
}

/// Stores the topics that the regular expressions of a group resolved to.
#[derive(Clone, Debug)]
pub struct StoreResolvedRegexes {
    pub(crate) group: Arc<str>,
    /// The version of the metadata image used to resolve the expressions.
    pub(crate) version: i64,
    pub(crate) resolved: Vec<(Arc<str>, BTreeSet<Arc<str>>)>,
}

/// Regular expressions whose topics are not known yet.
#[derive(Clone, Debug)]
pub struct UnresolvedPatterns {
    pub(crate) patterns: Vec<Arc<str>>,
    /// The topics that the member whose request has started the resolution is authorized to see. As
    /// in Kafka, the result then applies to the whole group.
    pub(crate) visible_topics: TopicFilter,
}

impl UnresolvedPatterns {
    pub(crate) fn new(patterns: Vec<Arc<str>>, visible_topics: &TopicFilter) -> Self {
        Self {
            patterns,
            visible_topics: visible_topics.clone(),
        }
    }
}
