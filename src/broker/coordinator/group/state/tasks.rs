//! Sets of the tasks of a streams group. A task is a subtopology with a partition of its input.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use barnabas_protocol::messages::streams::TaskIds;
use barnabas_protocol::messages::streams_describe::Assignment;

/// Partitions by subtopology. Subtopologies without partitions are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TaskSet(BTreeMap<Arc<str>, BTreeSet<i32>>);

/// A map from tasks, by subtopology id and partition, to values.
pub(crate) type ByTask<T> = BTreeMap<Arc<str>, BTreeMap<i32, T>>;

/// The tasks of a member in each role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tasks {
    /// The tasks that process records.
    pub(crate) active: TaskSet,
    /// The tasks that keep a copy of the state.
    pub(crate) standby: TaskSet,
    /// Warm-up copies of tasks that are about to move. The assignor of Barnabas creates none, but
    /// stored records may have them.
    pub(crate) warmup: TaskSet,
}

impl TaskSet {
    pub(crate) fn from_list(list: &[TaskIds]) -> Self {
        let mut set = Self::default();
        for tasks in list {
            set.add(&tasks.subtopology_id, tasks.partitions.iter().copied());
        }
        set
    }

    pub(crate) fn to_list(&self) -> Vec<TaskIds> {
        let list = self.iter().map(|(id, partitions)| TaskIds {
            subtopology_id: id.clone(),
            partitions: partitions.iter().copied().collect(),
        });
        list.collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &BTreeSet<i32>)> {
        self.0.iter()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, id: &Arc<str>, partitions: impl IntoIterator<Item = i32>) {
        let mut partitions = partitions.into_iter().peekable();
        if partitions.peek().is_some() {
            self.0.entry(id.clone()).or_default().extend(partitions);
        }
    }

    #[must_use]
    pub(crate) fn union(&self, other: &Self) -> Self {
        let mut all = self.clone();
        for (id, partitions) in other.iter() {
            all.add(id, partitions.iter().copied());
        }
        all
    }

    #[must_use]
    pub(crate) fn difference(&self, other: &Self) -> Self {
        let mut rest = self.clone();
        rest.remove_all(other);
        rest
    }

    #[must_use]
    pub(crate) fn intersection(&self, other: &Self) -> Self {
        self.difference(&self.difference(other))
    }

    /// Removes the tasks of `other`, in a time that is proportional to the size of `other`.
    pub(crate) fn remove_all(&mut self, other: &Self) {
        for (id, removed) in other.iter() {
            if let Some(partitions) = self.0.get_mut(id) {
                for partition in removed {
                    partitions.remove(partition);
                }
                if partitions.is_empty() {
                    self.0.remove(id);
                }
            }
        }
    }

    fn intersects(&self, other: &Self) -> bool {
        let mut all = self.iter();
        all.any(|(id, own)| other.0.get(id).is_some_and(|it| !own.is_disjoint(it)))
    }
}

impl Tasks {
    pub(crate) fn from_assignment(assignment: &Assignment) -> Self {
        Self {
            active: TaskSet::from_list(&assignment.active_tasks),
            standby: TaskSet::from_list(&assignment.standby_tasks),
            warmup: TaskSet::from_list(&assignment.warmup_tasks),
        }
    }

    pub(crate) fn to_assignment(&self) -> Assignment {
        Assignment {
            active_tasks: self.active.to_list(),
            standby_tasks: self.standby.to_list(),
            warmup_tasks: self.warmup.to_list(),
        }
    }

    pub(crate) fn roles(&self) -> [&TaskSet; 3] {
        [&self.active, &self.standby, &self.warmup]
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.roles().into_iter().all(TaskSet::is_empty)
    }

    /// Whether both have a task in the same role.
    pub(crate) fn intersects(&self, other: &Self) -> bool {
        let mut roles = self.roles().into_iter().zip(other.roles());
        roles.any(|(own, other)| own.intersects(other))
    }

    #[must_use]
    pub(crate) fn union(&self, other: &Self) -> Self {
        self.by_role(other, TaskSet::union)
    }

    /// The tasks that `other` does not have in the same role.
    #[must_use]
    pub(crate) fn difference(&self, other: &Self) -> Self {
        self.by_role(other, TaskSet::difference)
    }

    /// Combines the active, the standby and the warm-up tasks of both, each role separately.
    fn by_role(&self, other: &Self, combine: fn(&TaskSet, &TaskSet) -> TaskSet) -> Self {
        Self {
            active: combine(&self.active, &other.active),
            standby: combine(&self.standby, &other.standby),
            warmup: combine(&self.warmup, &other.warmup),
        }
    }
}
