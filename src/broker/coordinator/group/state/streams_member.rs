//! A member of a streams group, which is one thread of an application, and its records.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::tasks::{ByTask, TaskSet, Tasks};
use crate::group::modern::members::member_key;
use crate::group::records::GroupRecord;
use crate::group::requests::Client;
use crate::group::streams_schemas::{
    CurrentTaskIds, StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataValue,
};
use barnabas_protocol::messages::streams::{Endpoint, KeyValue};

/// A member of a streams group. `metadata` and `current` each have their own record.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StreamsMember {
    pub(crate) id: Arc<str>,
    pub(crate) metadata: MemberMetadata,
    pub(crate) current: CurrentAssignment,
}

/// What a member has sent about itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct MemberMetadata {
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) client: Client,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) topology_epoch: i32,
    /// The instance of the application. Its members share one directory for their state.
    pub(crate) process: Arc<str>,
    pub(crate) endpoint: Option<Endpoint>,
    pub(crate) tags: BTreeMap<Arc<str>, Arc<str>>,
}

/// The epoch of a member, and the tasks that it may have.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct CurrentAssignment {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: Tasks,
    /// The tasks that the member must still give up.
    pub(crate) revoking: Tasks,
    /// The member epoch at which each active task of both sets was assigned.
    pub(crate) assignment_epochs: ByTask<i32>,
}

/// How far a member has moved to its target assignment.
///
/// | from | when | to |
/// |---|---|---|
/// | any | the target lacks tasks that the member owns | `UnrevokedTasks` |
/// | any | else, if other members still have tasks of the target | `UnreleasedTasks` |
/// | any | else | `Stable` |
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    #[default]
    Stable = 1,
    UnrevokedTasks = 2,
    UnreleasedTasks = 3,
    /// A state of a later release. The member must rejoin.
    Unknown = 127,
}

impl StreamsMember {
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            ..Self::default()
        }
    }

    pub(crate) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.current.state == MemberState::Stable && self.current.epoch == target_epoch
    }
}

impl MemberMetadata {
    pub(crate) fn from_record(value: &StreamsGroupMemberMetadataValue) -> Self {
        Self {
            instance: value.instance_id.clone(),
            rack: value.rack_id.clone(),
            client: Client {
                id: value.client_id.clone(),
                host: value.client_host.clone(),
            },
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            topology_epoch: value.topology_epoch,
            process: value.process_id.clone(),
            endpoint: value.user_endpoint.clone(),
            tags: to_map(&value.client_tags),
        }
    }

    pub(crate) fn record(&self, group: &Arc<str>, member: &Arc<str>) -> GroupRecord {
        let value = StreamsGroupMemberMetadataValue {
            instance_id: self.instance.clone(),
            rack_id: self.rack.clone(),
            client_id: self.client.id.clone(),
            client_host: self.client.host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            topology_epoch: self.topology_epoch,
            process_id: self.process.clone(),
            user_endpoint: self.endpoint.clone(),
            client_tags: to_pairs(&self.tags),
        };
        GroupRecord::StreamsGroupMemberMetadata(member_key(group, member), Some(value))
    }
}

impl CurrentAssignment {
    /// An active task without an epoch, as Kafka 4.1 writes it, gets the member epoch.
    pub(crate) fn from_record(value: &StreamsGroupCurrentMemberAssignmentValue) -> Self {
        let mut assignment_epochs = ByTask::new();
        let active = value.active_tasks.iter();
        let active = active.chain(&value.active_tasks_pending_revocation);
        for tasks in active.filter(|it| !it.partitions.is_empty()) {
            let epochs = tasks.assignment_epochs.iter().flatten().copied();
            let epochs = epochs.chain(std::iter::repeat(value.member_epoch));
            let known = assignment_epochs.entry(tasks.subtopology_id.clone());
            known
                .or_default()
                .extend(tasks.partitions.iter().copied().zip(epochs));
        }
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: match value.state {
                1 => MemberState::Stable,
                2 => MemberState::UnrevokedTasks,
                3 => MemberState::UnreleasedTasks,
                _ => MemberState::Unknown,
            },
            assigned: Tasks {
                active: to_set(&value.active_tasks),
                standby: to_set(&value.standby_tasks),
                warmup: to_set(&value.warmup_tasks),
            },
            revoking: Tasks {
                active: to_set(&value.active_tasks_pending_revocation),
                standby: to_set(&value.standby_tasks_pending_revocation),
                warmup: to_set(&value.warmup_tasks_pending_revocation),
            },
            assignment_epochs,
        }
    }

    pub(crate) fn record(&self, group: &Arc<str>, member: &Arc<str>) -> GroupRecord {
        let value = StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state as i8,
            active_tasks: self.list_with_epochs(&self.assigned.active),
            standby_tasks: to_list(&self.assigned.standby),
            warmup_tasks: to_list(&self.assigned.warmup),
            active_tasks_pending_revocation: self.list_with_epochs(&self.revoking.active),
            standby_tasks_pending_revocation: to_list(&self.revoking.standby),
            warmup_tasks_pending_revocation: to_list(&self.revoking.warmup),
        };
        GroupRecord::StreamsGroupCurrentMemberAssignment(member_key(group, member), Some(value))
    }

    /// Converts active tasks to the format of records, each with the epoch at which it was
    /// assigned.
    fn list_with_epochs(&self, tasks: &TaskSet) -> Vec<CurrentTaskIds> {
        let mut list = to_list(tasks);
        for tasks in &mut list {
            let known = self.assignment_epochs.get(&tasks.subtopology_id);
            let epoch = |partition| {
                *known
                    .and_then(|it| it.get(partition))
                    .unwrap_or(&self.epoch)
            };
            tasks.assignment_epochs = Some(tasks.partitions.iter().map(epoch).collect());
        }
        list
    }
}

pub(crate) fn to_map(pairs: &[KeyValue]) -> BTreeMap<Arc<str>, Arc<str>> {
    let pairs = pairs.iter().map(|it| (it.key.clone(), it.value.clone()));
    pairs.collect()
}

pub(crate) fn to_pairs(map: &BTreeMap<Arc<str>, Arc<str>>) -> Vec<KeyValue> {
    let pairs = map.iter().map(|(key, value)| KeyValue {
        key: key.clone(),
        value: value.clone(),
    });
    pairs.collect()
}

fn to_set(list: &[CurrentTaskIds]) -> TaskSet {
    let mut set = TaskSet::default();
    for tasks in list {
        set.add(&tasks.subtopology_id, tasks.partitions.iter().copied());
    }
    set
}

fn to_list(tasks: &TaskSet) -> Vec<CurrentTaskIds> {
    let list = tasks.to_list().into_iter().map(|it| CurrentTaskIds {
        subtopology_id: it.subtopology_id,
        partitions: it.partitions,
        assignment_epochs: None,
    });
    list.collect()
}
