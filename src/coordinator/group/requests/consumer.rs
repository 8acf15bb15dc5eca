//! Requests of the consumer protocol to the group state machine and their results (KIP-848).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::client::{Client, TopicFilter};
use crate::base::TopicId;
use crate::coordinator::group::modern::assignment::Assignment;

/// A consumer group member joins, reports its state, or leaves (ConsumerGroupHeartbeat). Fields are
/// `None` if they did not change.
#[derive(Clone, Debug)]
pub(crate) struct ConsumerHeartbeat {
    pub(crate) group: Arc<str>,
    pub(crate) member: Arc<str>,
    /// The member epoch: 0 to join, -1 to leave, -2 to leave temporarily as a static member.
    pub(crate) epoch: i32,
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) rebalance_timeout_ms: Option<i32>,
    pub(crate) topics: Option<Vec<Arc<str>>>,
    pub(crate) regex: Option<Arc<str>>,
    pub(crate) assignor: Option<Arc<str>>,
    /// The partitions that the member currently owns.
    pub(crate) owned: Option<Vec<(TopicId, Vec<i32>)>>,
    pub(crate) client: Client,
    /// Whether the client generates its own member id (version 1 and later).
    pub(crate) must_have_id: bool,
    /// The topics that the client may see. Its regular expression matches no others.
    pub(crate) visible_topics: TopicFilter,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConsumerHeartbeatResult {
    pub(crate) member: Arc<str>,
    pub(crate) epoch: i32,
    pub(crate) interval_ms: i32,
    /// The assigned partitions; `None` if they did not change.
    pub(crate) assignment: Option<Assignment>,
}

#[derive(Clone, Debug)]
pub(crate) struct DescribeConsumerGroups {
    pub(crate) groups: Vec<Arc<str>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedConsumerGroup {
    pub(crate) state: &'static str,
    pub(crate) epoch: i32,
    pub(crate) assignment_epoch: i32,
    pub(crate) assignor: Arc<str>,
    pub(crate) members: Vec<DescribedConsumer>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedConsumer {
    pub(crate) member: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) epoch: i32,
    pub(crate) client: Client,
    pub(crate) topics: Vec<Arc<str>>,
    pub(crate) regex: Option<Arc<str>>,
    pub(crate) assigned: Assignment,
    pub(crate) target: Assignment,
    pub(crate) is_classic: bool,
}

/// Stores the topics that the regular expressions of a group resolved to.
#[derive(Clone, Debug)]
pub(crate) struct StoreResolvedRegexes {
    pub(crate) group: Arc<str>,
    /// The version of the metadata image used to resolve the expressions.
    pub(crate) version: i64,
    pub(crate) resolved: Vec<(Arc<str>, BTreeSet<Arc<str>>)>,
}

/// Regular expressions whose topics are not known yet.
#[derive(Clone, Debug)]
pub(crate) struct UnresolvedPatterns {
    pub(crate) patterns: Vec<Arc<str>>,
    /// The topics that the member may see whose request needs the result. As in Kafka, the result
    /// then applies to the whole group.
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
