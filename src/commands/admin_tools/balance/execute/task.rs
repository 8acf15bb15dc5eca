//! The change of one partition while it is carried out: its next step, and whether it advances.
//!
//! Each step is derived from the partition's current state in the cluster, so a request with an
//! unknown outcome needs no special care.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use uuid::Uuid;

use barnabas_admin::planner::model::{Change, Layout, partition_name};
use barnabas_base::units::short_bytes;

/// The time for which the metadata of a broker may lag behind the controller.
const METADATA_LAG: Duration = Duration::from_secs(10);

/// A topic and the index of a partition.
pub(super) type Key = (String, i32);

/// A partition as the cluster describes it.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    pub(super) topic_id: Uuid,
    pub(super) leader: i32,
    pub(super) replicas: Vec<i32>,
    pub(super) isr: Vec<i32>,
    /// The target of a running reassignment.
    pub(super) target: Option<Vec<i32>>,
    /// The bytes on the leader and on the receivers, as far as these have responded.
    pub(super) sizes: BTreeMap<i32, f64>,
}

/// What the executor does next for a task, or how the task has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Reassign,
    Elect,
    Wait,
    Done,
    Deleted,
    /// Another client has reassigned the partition, or has cancelled its move.
    Overruled,
}

/// The planned change of one partition, and its progress.
pub(super) struct Task {
    pub(super) key: Key,
    topic_id: Uuid,
    /// The replicas that the plan was made from.
    before: Vec<i32>,
    /// The target replicas. The first is the preferred leader.
    pub(super) replicas: Vec<i32>,
    /// The brokers that had the partition before the move began.
    pub(super) holders: Vec<i32>,
    /// The brokers to which the partition must be copied.
    pub(super) receivers: Vec<i32>,
    /// The bytes of all copies, by the size in the plan.
    pub(super) bytes: f64,
    /// The part of these bytes that is copied.
    pub(super) copied: f64,
    /// Whether a reassignment of the partition was already running when the plan was made.
    pub(super) was_running: bool,
    /// Whether the controller has accepted the reassignment.
    pub(super) is_started: bool,
    /// Since when the assignment has matched neither `replicas` nor, before the start, `before`.
    unexpected_since: Option<Instant>,
    /// The measurement with the fewest missing bytes, and the latest one.
    best: Option<Measurement>,
    latest: Option<Measurement>,
}

/// The log sizes at one time. Receivers that are already in the ISR are not counted.
#[derive(Clone, Copy)]
struct Measurement {
    at: Instant,
    leader_bytes: f64,
    /// The bytes that the receivers lack together.
    missing: f64,
    /// The bytes that they have together.
    received: f64,
}

impl Task {
    pub(super) fn new(layout: &Layout, change: &Change) -> Self {
        let partition = &layout.partitions[change.partition];
        let topic = &layout.topics[partition.topic];
        let receivers: Vec<i32> = partition.receivers(&change.replicas).collect();
        Self {
            key: (topic.name.clone(), partition.index),
            topic_id: topic.id,
            before: partition.replicas.clone(),
            replicas: change.replicas.clone(),
            holders: partition.holders().collect(),
            bytes: receivers.len() as f64 * partition.bytes as f64,
            receivers,
            copied: 0.0,
            was_running: partition.is_moving(),
            is_started: false,
            unexpected_since: None,
            best: None,
            latest: None,
        }
    }

    pub(super) fn name(&self) -> String {
        partition_name(&self.key.0, self.key.1)
    }

    /// Whether the change copies data to another broker.
    pub(super) fn copies(&self) -> bool {
        !self.receivers.is_empty()
    }

    /// Decides the next step from the partition's state, and updates `is_started` and
    /// `unexpected_since`. `seen` is `None` for a deleted partition, and `live` has the unfenced
    /// brokers.
    pub(super) fn next_step(
        &mut self,
        seen: Option<&Seen>,
        live: &BTreeSet<i32>,
        now: Instant,
    ) -> Step {
        let Some(seen) = seen.filter(|it| it.topic_id == self.topic_id) else {
            return Step::Deleted;
        };
        let unexpected_since = self.unexpected_since.take().unwrap_or(now);
        let assigned = seen.target.as_ref().unwrap_or(&seen.replicas);
        if *assigned == self.replicas {
            self.is_started = true;
            return match self.replicas[0] {
                _ if seen.target.is_some() => Step::Wait,
                leader if leader == seen.leader => Step::Done,
                leader if seen.isr.contains(&leader) => Step::Elect,
                _ => Step::Wait,
            };
        }
        if *assigned == self.before && !self.is_started {
            let can_end = self.replicas.iter().all(|id| live.contains(id));
            return if can_end { Step::Reassign } else { Step::Wait };
        }
        // Either the broker's metadata is stale, or another client has intervened. Only an
        // assignment that stays unexpected for `METADATA_LAG` counts as the latter.
        self.unexpected_since = Some(unexpected_since);
        if now.duration_since(unexpected_since) < METADATA_LAG {
            Step::Wait
        } else {
            Step::Overruled
        }
    }

    /// Records the log sizes, and returns whether the copy has progressed beyond every earlier
    /// measurement.
    pub(super) fn measure(&mut self, seen: &Seen, at: Instant) -> bool {
        let Some(&leader_bytes) = seen.sizes.get(&seen.leader) else {
            return false;
        };
        let lagging = self.receivers.iter().filter(|id| !seen.isr.contains(id));
        let received = lagging.clone().filter_map(|id| seen.sizes.get(id)).sum();
        let missing =
            lagging.map(|id| (leader_bytes - seen.sizes.get(id).unwrap_or(&0.0)).max(0.0));
        let measurement = Measurement {
            at,
            leader_bytes,
            missing: missing.sum(),
            received,
        };
        self.latest = Some(measurement);
        self.copied = self.copied.max(self.bytes - measurement.missing);
        // Retention or compaction can make the leader's log smaller than an unfinished copy.
        let is_best = self.best.is_none_or(|best| {
            measurement.missing < best.missing
                || (measurement.missing <= 0.0 && received > best.received)
        });
        if is_best {
            self.best = Some(measurement);
        }
        is_best
    }

    /// A target broker that is down, and so keeps the change from finishing.
    pub(super) fn missing_broker(&self, live: &BTreeSet<i32>) -> Option<i32> {
        self.replicas.iter().copied().find(|id| !live.contains(id))
    }

    /// The time since the copy last made progress, or `None` if it was never measured.
    pub(super) fn stalled_for(&self, now: Instant) -> Option<Duration> {
        self.best.map(|best| now.duration_since(best.at))
    }

    /// Why the change does not advance.
    pub(super) fn obstacle(&self, seen: &Seen, live: &BTreeSet<i32>) -> String {
        let name = self.name();
        if let Some(id) = self.missing_broker(live) {
            return format!("{name} waits for broker {id}, which is down");
        }
        if seen.leader < 0 {
            return format!("{name} has no leader");
        }
        if let (Some(best), Some(latest)) = (self.best, self.latest)
            && latest.missing > best.missing
            && latest.leader_bytes > best.leader_bytes
        {
            let seconds = latest.at.duration_since(best.at).as_secs_f64();
            let inflow = short_bytes((latest.leader_bytes - best.leader_bytes) / seconds);
            return format!(
                "{name} grows by {inflow}/s, faster than it is copied; raise --throttle or lower --batch"
            );
        }
        match self.replicas.iter().find(|id| !seen.isr.contains(id)) {
            Some(id) => format!("{name} waits for its replica on broker {id} to get in sync"),
            None => format!("{name} waits for the controller"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_admin::planner::testkit::layout;
    use barnabas_os::clock;

    /// The move of 1,000 bytes from the brokers 1,2 to 3,2, and the partition before it.
    fn moving() -> (Task, Seen) {
        let layout = layout("...", &[("t", 1000, &[1, 2])]);
        let change = Change {
            partition: 0,
            replicas: vec![3, 2],
        };
        let seen = Seen {
            leader: 1,
            replicas: vec![1, 2],
            isr: vec![1, 2],
            ..Seen::default()
        };
        (Task::new(&layout, &change), seen)
    }

    fn all_brokers() -> BTreeSet<i32> {
        [1, 2, 3].into()
    }

    #[test]
    fn a_move_is_started_awaited_and_followed_by_an_election() {
        let (mut task, mut seen) = moving();
        let live = all_brokers();
        let now = clock::now();
        assert_eq!(task.next_step(Some(&seen), &[1, 2].into(), now), Step::Wait);
        let mut step = |seen: &Seen| task.next_step(Some(seen), &live, now);
        assert_eq!(step(&seen), Step::Reassign);
        seen.replicas = vec![3, 2, 1];
        seen.target = Some(vec![3, 2]);
        assert_eq!(step(&seen), Step::Wait);
        // The controller has finished, and the metadata of the broker is behind.
        seen.target = None;
        assert_eq!(step(&seen), Step::Wait);
        seen.replicas = vec![3, 2];
        seen.isr = vec![2, 3];
        seen.leader = 2;
        assert_eq!(step(&seen), Step::Elect);
        seen.leader = 3;
        assert_eq!(step(&seen), Step::Done);
    }

    #[test]
    fn a_cancelled_move_is_not_started_again() {
        let (mut task, seen) = moving();
        let live = all_brokers();
        let now = clock::now();
        task.is_started = true;
        assert_eq!(task.next_step(Some(&seen), &live, now), Step::Wait);
        assert_eq!(
            task.next_step(Some(&seen), &live, now + METADATA_LAG),
            Step::Overruled
        );
    }

    #[test]
    fn a_new_topic_of_the_same_name_is_left_alone() {
        let (mut task, mut seen) = moving();
        let live = all_brokers();
        seen.topic_id = Uuid::from_u128(7);
        assert_eq!(
            task.next_step(Some(&seen), &live, clock::now()),
            Step::Deleted
        );
        assert_eq!(task.next_step(None, &live, clock::now()), Step::Deleted);
    }

    #[test]
    fn a_copy_that_falls_behind_is_no_progress() {
        let (mut task, mut seen) = moving();
        let live = all_brokers();
        let start = clock::now();
        let sizes = [(1000.0, 0.0), (1100.0, 400.0), (2100.0, 900.0)];
        let advanced = (0..).zip(sizes).map(|(second, (leader, copy))| {
            seen.sizes = [(1, leader), (3, copy)].into();
            task.measure(&seen, start + Duration::from_secs(second))
        });
        assert_eq!(advanced.collect::<Vec<_>>(), [true, true, false]);
        assert_eq!(task.copied, 300.0);
        assert!(
            task.obstacle(&seen, &live)
                .starts_with("t-0 grows by 1 kB/s, faster")
        );
        assert_eq!(
            task.obstacle(&seen, &[1, 2].into()),
            "t-0 waits for broker 3, which is down"
        );
    }
}
