//! The assignor `sticky` (`StickyTaskAssignor`). It spreads tasks evenly over members, and leaves a
//! task where its state is as long as that member is below its quota.
//!
//! | role | first choice | second choice | otherwise |
//! |---|---|---|---|
//! | active | the member that has it | a member with a copy of its state | the least loaded process |
//! | standby | the former active owner | a member with a copy of its state | the least loaded process |
//!
//! A process never gets two copies of a task, so too few processes mean fewer standby tasks. Ties
//! go to the lower id, where Kafka follows the order of its hash maps.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::group::state::tasks::{ByTask, TaskSet, Tasks};
use crate::group::state::topology::ConfiguredSubtopology;

pub(super) const NAME: &str = "sticky";

/// The input of the assignor for one member.
pub(super) struct MemberSpec<'a> {
    pub(super) process: &'a str,
    pub(super) previous: &'a Tasks,
    /// The changelog offsets of the tasks whose state the member has on its disk.
    pub(super) offsets: Option<&'a ByTask<i64>>,
}

/// Returns the tasks of each member, in the order of `members`.
pub(super) fn assign(
    members: &[MemberSpec<'_>],
    subtopologies: &BTreeMap<Arc<str>, ConfiguredSubtopology>,
    standby_replicas: usize,
) -> Vec<Tasks> {
    let mut tasks = list_tasks(members, subtopologies);
    let standbys = tasks.iter().filter(|it| it.is_stateful).count() * standby_replicas;
    let mut loads = Loads::new(members, tasks.len(), standbys);
    // Tasks are visited by partition and then by subtopology. A member that must give up tasks thus
    // keeps the same partitions of all subtopologies.
    let mut by_partition = Vec::from_iter(0..tasks.len());
    by_partition.sort_by_key(|at| tasks[*at].partition);
    assign_active(&mut tasks, &by_partition, &mut loads);
    assign_standby(&mut tasks, &by_partition, &mut loads, standby_replicas);

    let mut assigned = vec![Tasks::default(); members.len()];
    let mut rest = &tasks[..];
    for (id, subtopology) in subtopologies {
        // The partitions of this subtopology by member and by whether the task is active, which it
        // is for the first owner.
        let mut partitions: BTreeMap<(usize, bool), Vec<i32>> = BTreeMap::new();
        let own = rest.split_off(..subtopology.tasks.unsigned_abs() as usize);
        for task in own.unwrap_or_default() {
            for (rank, member) in task.owners.iter().enumerate() {
                let of_role = partitions.entry((*member, rank == 0)).or_default();
                of_role.push(task.partition);
            }
        }
        for ((member, is_active), partitions) in partitions {
            if is_active {
                assigned[member].active.add(id, partitions)
            } else {
                assigned[member].standby.add(id, partitions)
            }
        }
    }
    assigned
}

/// A task and its members, which are indexes into the list of members.
#[derive(Default)]
struct Task {
    partition: i32,
    is_stateful: bool,
    /// The member that had the active task before.
    former_active: Option<usize>,
    /// The members with a standby task, then those with state on their disk; the most state first.
    former_copies: Vec<FormerCopy>,
    /// The member with the active task, and then those with standby tasks.
    owners: Vec<usize>,
}

/// A member that has the state of a task on its disk, up to this offset of the changelog.
#[derive(Clone, Copy)]
struct FormerCopy {
    member: usize,
    is_standby: bool,
    offset: i64,
}

/// All tasks, by subtopology and partition.
fn list_tasks(
    members: &[MemberSpec<'_>],
    subtopologies: &BTreeMap<Arc<str>, ConfiguredSubtopology>,
) -> Vec<Task> {
    let mut tasks = Vec::new();
    let mut ranges = BTreeMap::new();
    for (id, subtopology) in subtopologies {
        let first = tasks.len();
        tasks.extend((0..subtopology.tasks).map(|partition| Task {
            partition,
            is_stateful: subtopology.is_stateful,
            ..Task::default()
        }));
        ranges.insert(&**id, first..tasks.len());
    }
    // A place is the index of a task in `tasks`. Tasks that the topology lacks have none.
    let place = |range: &std::ops::Range<usize>, partition: i32| {
        range.clone().nth(usize::try_from(partition).ok()?)
    };
    let places = |set: &TaskSet| {
        let known = set
            .iter()
            .filter_map(|(id, it)| Some((ranges.get(&**id)?, it)));
        let places = known.flat_map(|(range, it)| it.iter().filter_map(|it| place(range, *it)));
        Vec::from_iter(places)
    };
    for (member, spec) in members.iter().enumerate() {
        for at in places(&spec.previous.active) {
            tasks[at].former_active = Some(member);
        }
        let standbys = places(&spec.previous.standby).into_iter();
        // For each task of which the member has a copy: whether that is a standby, and its offset.
        let mut copies: BTreeMap<_, _> = standbys.map(|at| (at, (true, 0))).collect();
        for (id, offsets) in spec.offsets.into_iter().flatten() {
            let range = ranges.get(&**id);
            for (partition, offset) in offsets {
                if let Some(at) = range.and_then(|range| place(range, *partition)) {
                    copies.entry(at).or_insert((false, 0)).1 = *offset;
                }
            }
        }
        for (at, (is_standby, offset)) in copies {
            tasks[at].former_copies.push(FormerCopy {
                member,
                is_standby,
                offset,
            });
        }
    }
    for task in &mut tasks {
        let rank = |it: &FormerCopy| Reverse((it.is_standby, it.offset));
        task.former_copies.sort_by_key(rank);
    }
    tasks
}

/// Gives each task its active owner, with one pass for each choice in the table above.
/// `by_partition` has the indexes of the tasks in the order in which they are visited.
fn assign_active(tasks: &mut [Task], by_partition: &[usize], loads: &mut Loads) {
    for at in by_partition {
        let former = tasks[*at].former_active;
        if let Some(member) = former.filter(|it| loads.counts[*it] < loads.active.per_member()) {
            loads.add(&mut tasks[*at], member);
        }
    }
    for at in by_partition {
        let task = &mut tasks[*at];
        if task.owners.is_empty()
            && let Some(member) = loads.best_copy(task, loads.active.per_member())
        {
            loads.add(task, member);
        }
    }
    for task in tasks.iter_mut().filter(|it| it.owners.is_empty()) {
        if let Some(member) = loads.least_loaded(task) {
            loads.add(task, member);
        }
    }
}

/// Gives each stateful task up to `replicas` standby owners: first members that already have its
/// state, and then the least loaded ones.
fn assign_standby(tasks: &mut [Task], by_partition: &[usize], loads: &mut Loads, replicas: usize) {
    let lacks_copy = |task: &Task| task.is_stateful && task.owners.len() <= replicas;
    for at in by_partition.iter().rev() {
        let task = &mut tasks[*at];
        while lacks_copy(task) {
            let quota = loads.total.per_member();
            let former = task
                .former_active
                .filter(|it| loads.may_take(task, *it, quota));
            let Some(member) = former.or_else(|| loads.best_copy(task, quota)) else {
                break;
            };
            loads.add(task, member);
        }
    }
    for task in tasks.iter_mut().rev() {
        while lacks_copy(task)
            && let Some(member) = loads.least_loaded(task)
        {
            loads.add(task, member);
        }
    }
}

/// The numbers of tasks that members and processes have got so far.
struct Loads {
    /// The number of tasks of each member.
    counts: Vec<usize>,
    /// The index in `processes` of each member's process.
    process_of: Vec<usize>,
    processes: Vec<Process>,
    /// The load and the index of each process, least loaded first.
    by_load: BTreeSet<(Load, usize)>,
    /// The quota for active tasks.
    active: Quota,
    /// The quota for active and standby tasks together.
    total: Quota,
}

/// An instance of the application, whose threads are members of the group.
struct Process {
    load: Load,
    /// Its members, least loaded first.
    threads: BTreeSet<Thread>,
}

/// A member of a process with the number of tasks that it has got so far.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Thread {
    tasks: usize,
    /// The index of the member.
    member: usize,
}

impl Loads {
    fn new(members: &[MemberSpec<'_>], active: usize, standbys: usize) -> Self {
        let mut by_process: BTreeMap<&str, BTreeSet<Thread>> = BTreeMap::new();
        for (member, spec) in members.iter().enumerate() {
            let threads = by_process.entry(spec.process).or_default();
            threads.insert(Thread { tasks: 0, member });
        }
        let mut process_of = vec![0; members.len()];
        let mut processes = Vec::new();
        for threads in by_process.into_values() {
            for thread in &threads {
                process_of[thread.member] = processes.len();
            }
            let load = Load {
                tasks: 0,
                members: threads.len(),
            };
            processes.push(Process { load, threads });
        }
        let quota = |tasks| Quota {
            tasks,
            members: members.len(),
        };
        Self {
            counts: vec![0; members.len()],
            process_of,
            by_load: processes.iter().map(|it| it.load).zip(0..).collect(),
            processes,
            active: quota(active),
            total: quota(active + standbys),
        }
    }

    /// Makes a member the next owner of a task, and updates the loads and the quotas.
    fn add(&mut self, task: &mut Task, member: usize) {
        let process = self.process_of[member];
        let count = self.counts[member] + 1;
        let Process { load, threads } = &mut self.processes[process];
        self.by_load.remove(&(*load, process));
        load.tasks += 1;
        self.by_load.insert((*load, process));
        threads.remove(&Thread {
            tasks: count - 1,
            member,
        });
        threads.insert(Thread {
            tasks: count,
            member,
        });
        self.counts[member] = count;
        if task.owners.is_empty() {
            self.active.note(count);
        }
        self.total.note(count);
        task.owners.push(member);
    }

    /// Whether a member of this process already owns the task in any role.
    fn has(&self, process: usize, task: &Task) -> bool {
        task.owners.iter().any(|it| self.process_of[*it] == process)
    }

    fn may_take(&self, task: &Task, member: usize, quota: usize) -> bool {
        self.counts[member] < quota && !self.has(self.process_of[member], task)
    }

    /// The first member with a copy of the state, unless a later one and its process have less
    /// load.
    fn best_copy(&self, task: &Task, quota: usize) -> Option<usize> {
        let members = task.former_copies.iter().map(|it| it.member);
        let load = |member: usize| self.processes[self.process_of[member]].load;
        let is_better = |it, best| load(it) < load(best) && self.counts[it] < self.counts[best];
        let members = members.filter(|it| self.may_take(task, *it, quota));
        members.reduce(|best, it| if is_better(it, best) { it } else { best })
    }

    /// The least loaded member of the least loaded process that does not have the task.
    fn least_loaded(&self, task: &Task) -> Option<usize> {
        let (_, process) = self.by_load.iter().find(|(_, it)| !self.has(*it, task))?;
        self.processes[*process].threads.first().map(|it| it.member)
    }
}

/// The tasks that are left for the members that are not full.
struct Quota {
    tasks: usize,
    members: usize,
}

impl Quota {
    fn per_member(&self) -> usize {
        match self.members {
            0 => 0,
            members => self.tasks.div_ceil(members),
        }
    }

    /// Records that a member now has `count` tasks. If that is its quota, it and its tasks no
    /// longer count for the quota of the others.
    fn note(&mut self, count: usize) {
        if count == self.per_member() {
            self.members -= 1;
            self.tasks -= count;
        }
    }
}

/// The load of a process: its tasks divided by its members. The fraction is compared exactly,
/// without dividing.
#[derive(Clone, Copy)]
struct Load {
    tasks: usize,
    members: usize,
}

impl Ord for Load {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.tasks * other.members).cmp(&(other.tasks * self.members))
    }
}

impl PartialOrd for Load {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Load {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Load {}
