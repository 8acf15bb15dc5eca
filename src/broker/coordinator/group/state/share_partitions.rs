//! The partitions for which the share coordinator stores a state of a share group, and the change
//! of these states that is under way.
//!
//! ```text
//!   (none) -> initializing -> initialized -> deleting -> (none)
//! ```
//!
//! The record of a step is committed before the share coordinator gets the request, so a later
//! coordinator of the group finds every partition that may have a state. An initialization replaces
//! the state. Only an administrator can therefore start one for an initialized partition, which is
//! then in both of the first two sets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use crate::group::modern::assignment::Assignment;
use crate::group::records::{
    GroupKey, GroupRecord, ShareGroupStatePartitionMetadataValue, TopicInfo, TopicPartitionsInfo,
};
use barnabas_base::TopicId;
use barnabas_protocol::error::Refusal;
use barnabas_state_machine::RequestId;

/// The content of the record `ShareGroupStatePartitionMetadata`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StoredPartitions {
    pub(crate) initializing: Assignment,
    pub(crate) initialized: Assignment,
    pub(crate) deleting: BTreeSet<TopicId>,
    /// The names of all these topics.
    pub(crate) names: BTreeMap<TopicId, Arc<str>>,
}

impl StoredPartitions {
    pub(super) fn from_record(value: &ShareGroupStatePartitionMetadataValue) -> Self {
        let mut names = BTreeMap::new();
        let mut read = |topics: &[TopicPartitionsInfo]| {
            let mut partitions = Assignment::new();
            for topic in topics.iter().filter(|it| !it.partitions.is_empty()) {
                names.insert(topic.topic_id, topic.topic_name.clone());
                let known = partitions.entry(topic.topic_id).or_default();
                known.extend(&topic.partitions);
            }
            partitions
        };
        let initializing = read(&value.initializing_topics);
        let initialized = read(&value.initialized_topics);
        let deleting = value.deleting_topics.iter();
        names.extend(
            deleting
                .clone()
                .map(|it| (it.topic_id, it.topic_name.clone())),
        );
        Self {
            initializing,
            initialized,
            deleting: deleting.map(|it| it.topic_id).collect(),
            names,
        }
    }

    pub(crate) fn record(&self, group: &Arc<str>) -> GroupRecord {
        let name = |id: &TopicId| self.names.get(id).cloned().unwrap_or_default();
        let list = |topics: &Assignment| {
            let topics = topics.iter().map(|(id, partitions)| TopicPartitionsInfo {
                topic_id: *id,
                topic_name: name(id),
                partitions: partitions.iter().copied().collect(),
            });
            topics.collect()
        };
        let deleting = self.deleting.iter().map(|id| TopicInfo {
            topic_id: *id,
            topic_name: name(id),
        });
        let value = ShareGroupStatePartitionMetadataValue {
            initializing_topics: list(&self.initializing),
            initialized_topics: list(&self.initialized),
            deleting_topics: deleting.collect(),
        };
        let group = group.clone();
        GroupRecord::ShareGroupStatePartitionMetadata(GroupKey { group }, Some(value))
    }

    /// Marks partitions as initializing, and cancels a pending deletion of their topic.
    pub(crate) fn begin_initializing(
        &mut self,
        topic: TopicId,
        name: &Arc<str>,
        partitions: impl IntoIterator<Item = i32>,
    ) {
        self.deleting.remove(&topic);
        self.names.insert(topic, name.clone());
        let initializing = self.initializing.entry(topic).or_default();
        initializing.extend(partitions);
    }

    /// Marks a partition as initialized, unless its topic was deleted meanwhile.
    pub(crate) fn finish_initializing(&mut self, topic: TopicId, partition: i32) {
        let Some(initializing) = self.initializing.get_mut(&topic) else {
            return;
        };
        initializing.remove(&partition);
        if initializing.is_empty() {
            self.initializing.remove(&topic);
        }
        self.initialized.entry(topic).or_default().insert(partition);
    }

    /// Marks a topic as being deleted, and returns its partitions that were initializing or
    /// initialized.
    pub(crate) fn begin_deleting(&mut self, topic: TopicId) -> BTreeSet<i32> {
        self.deleting.insert(topic);
        let known = [&mut self.initializing, &mut self.initialized].map(|it| it.remove(&topic));
        known.into_iter().flatten().flatten().collect()
    }

    /// Removes a topic that has no states any more.
    pub(crate) fn remove(&mut self, topic: TopicId) {
        self.initializing.remove(&topic);
        self.initialized.remove(&topic);
        self.deleting.remove(&topic);
        self.names.remove(&topic);
    }
}

/// What a share group keeps beside its records. It is lost when the coordinator moves.
#[derive(Clone, Debug, Default)]
pub(crate) struct Activity {
    /// A version of the metadata image in which all subscribed partitions are initialized and in
    /// the target assignment. Heartbeats skip these checks until the image or the group changes.
    pub(crate) settled_version: Option<i64>,
    /// The running request to the share coordinator. A group has only one at a time, so that no
    /// request overtakes another.
    pub(crate) change: Option<PendingChange>,
    /// The earliest time at which a heartbeat repeats a failed initialization.
    pub(crate) retry_at: Option<Instant>,
    /// When to check next that the share coordinator still has the states; `None` means at the next
    /// heartbeat.
    pub(crate) check_at: Option<Instant>,
}

/// A request to the share coordinator that has no result yet.
#[derive(Clone, Debug)]
pub(crate) struct PendingChange {
    pub(crate) purpose: Purpose,
    pub(crate) partitions: Arc<Assignment>,
    pub(crate) since: Instant,
    /// The heartbeats whose responses wait for the result.
    pub(crate) heartbeats: Vec<RequestId>,
}

/// Why states are changed, with the request that gets the result.
#[derive(Clone, Debug)]
pub(crate) enum Purpose {
    /// Members are subscribed to partitions without a state.
    Subscription,
    AlterOffsets(RequestId),
    RestoreOffsets(RequestId),
    /// The map has the topics of the request that are refused at once.
    DeleteOffsets(RequestId, BTreeMap<TopicId, Refusal>),
    DeleteGroup(RequestId),
    /// An earlier deletion has failed, or its coordinator has moved.
    ResumeDeletion,
    /// Checks that the states which the group has recorded still exist, since a power loss may have
    /// removed them.
    Check,
}
