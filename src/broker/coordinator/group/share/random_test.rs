//! Random tests of share groups. Members and administrators act while topics change, the share
//! coordinator is slow or fails, and the group coordinator moves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::testkit::{ShareScenario, heartbeat, new_offsets, repeated, share_group};
use crate::entry::StoredRecord as _;
use crate::group::machine::{GroupMachine, JournalEntry, StateChange};
use crate::group::requests::{DeleteShareGroup, ShareHeartbeat};
use crate::group::scenario::{arc, secs};
use barnabas_os::random::TestRng;
use barnabas_state_machine::Machine;
use barnabas_state_machine::testkit::ReplayableMachine;

const SUBSCRIPTIONS: [&[&str]; 3] = [&["t"], &["u"], &["t", "u"]];

/// The start offset of a partition from which a member has consumed.
const CONSUMED: i64 = 100;

struct Simulation {
    story: ShareScenario,
    rng: TestRng,
    /// The epoch and the subscription of each client.
    clients: BTreeMap<String, (i32, &'static [&'static str])>,
    /// The change on which the share coordinator works, and whether an administrator has started
    /// it.
    pending: Option<(StateChange, bool)>,
    partitions_of_u: i32,
}

impl Simulation {
    fn random_step(&mut self) {
        let id = format!("m{}", self.rng.next_below(6));
        let mut is_administered = false;
        match self.rng.next_below(20) {
            0..=6 => self.send_heartbeat(&id),
            7 => {
                let topics = SUBSCRIPTIONS[self.rng.next_below(3)];
                self.clients.entry(id).or_insert((0, topics)).1 = topics;
            }
            8 => self.leave(&id),
            9 => {
                self.partitions_of_u += 1;
                self.story.group.grow_topic("u", self.partitions_of_u);
            }
            10 => {
                self.story.group.reloads();
                self.pending = None;
            }
            11 | 12 => {
                let span = Duration::from_millis(self.rng.next_u64() % 20_000);
                self.story.group.sleeps(span);
                is_administered = true;
            }
            13 => {
                is_administered = true;
                self.leave_all();
                if self.rng.chance_one_in(2) {
                    self.story.group.sends(new_offsets("t", &[(1, 5)]))
                } else {
                    self.story.group.sends(DeleteShareGroup { group: arc("g") })
                };
            }
            _ => self.finish_change(true),
        }
        self.take_change(is_administered);
    }

    fn take_change(&mut self, is_administered: bool) {
        for change in self.story.take_changes() {
            let earlier = self.pending.replace((change, is_administered));
            assert!(earlier.is_none(), "a group has one change at a time");
        }
    }

    fn finish_change(&mut self, may_fail: bool) {
        let Some((change, is_administered)) = self.pending.take() else {
            return;
        };
        let machine = &self.story.group.scenario.machine;
        let initialized = &machine.share("g").unwrap().partitions.initialized;
        for key in change.keys() {
            let known = initialized.get(&key.topic_id);
            let resets = known.is_some_and(|it| it.contains(&key.partition))
                && !matches!(change, StateChange::Restore(_));
            assert!(is_administered || !resets, "a heartbeat resets {key}");
        }
        let rng = &mut self.rng;
        let failures = self
            .story
            .stores(&change, |_| may_fail && rng.chance_one_in(8));
        self.story.finishes(failures);
    }

    fn send_heartbeat(&mut self, id: &str) {
        let client = self.clients.entry(id.to_owned());
        let (epoch, topics) = *client.or_insert((0, SUBSCRIPTIONS[0]));
        let request = heartbeat(id, epoch, topics);
        let sent = self.story.group.sends(request.clone());
        let response = match self.story.group.response::<ShareHeartbeat>(sent) {
            Some(response) => response,
            None => self.story.group.requests(repeated(request)),
        };
        self.take_change(false);
        let result = response.ok().flatten();
        let next_epoch = result.as_ref().map_or(0, |it| it.epoch);
        self.clients.insert(id.to_owned(), (next_epoch, topics));
        for (topic, partitions) in result.and_then(|it| it.assignment).unwrap_or_default() {
            for partition in partitions {
                let state = self.story.states.get_mut(&(topic, partition));
                state.expect("an assigned partition has a state").1 = CONSUMED;
            }
        }
    }

    fn leave(&mut self, id: &str) {
        self.clients.remove(id);
        self.story.group.requests(heartbeat(id, -1, &[])).ok();
    }

    fn leave_all(&mut self) {
        for id in Vec::from_iter(self.clients.keys().cloned()) {
            self.leave(&id);
        }
    }

    /// Without further trouble, every subscribed partition gets a member that is subscribed to it.
    fn settle_and_check(&mut self) {
        self.send_heartbeat("m0");
        for _ in 0..5 {
            self.finish_change(false);
            self.story.group.sleeps(secs(2));
            self.take_change(true);
            for id in Vec::from_iter(self.clients.keys().cloned()) {
                self.send_heartbeat(&id);
            }
        }
        let group = self.story.description().unwrap();
        assert!(group.is_assigned, "{group:?}");
        let image = self.story.group.metadata.lock().image.clone();
        let mut subscribed = BTreeSet::new();
        let mut assigned = BTreeSet::new();
        for member in &group.members {
            let topics = member.topics.iter();
            let topics = topics.filter_map(|name| image.topics.topic_by_name(name));
            for topic in topics.clone() {
                subscribed.extend(topic.partitions.keys().map(|at| (topic.id, *at)));
            }
            assert_eq!(member.assigned.is_empty(), topics.clone().count() == 0);
            for (id, partitions) in &member.assigned {
                assert!(topics.clone().any(|it| it.id == *id), "{member:?}");
                assigned.extend(partitions.iter().map(|at| (*id, *at)));
            }
        }
        assert_eq!(assigned, subscribed);
    }

    /// The latest record of each key, with or without tombstones, gives the same state.
    fn check_compaction(&mut self) {
        let mut records = self.story.group.new_records();
        let mut keys = BTreeSet::new();
        records.reverse();
        records.retain(|record| keys.insert(record.key()));
        let live = &self.story.group.scenario.machine;
        for keeps_tombstones in [true, false] {
            let mut loaded = GroupMachine::new(live.settings.clone());
            for record in records.iter().rev() {
                if keeps_tombstones || !record.is_tombstone() {
                    loaded.replay(&JournalEntry::Record(record.clone()));
                }
            }
            assert_eq!(loaded.durable_state(), live.durable_state());
        }
    }

    fn delete_and_check(&mut self) {
        self.leave_all();
        self.finish_change(false);
        self.story.group.sends(DeleteShareGroup { group: arc("g") });
        self.story.executes_changes();
        assert!(self.story.states.is_empty(), "{:?}", self.story.states);
        self.story.group.sleeps(secs(600));
        let machine = &self.story.group.scenario.machine;
        assert!(machine.groups.is_empty() && machine.rebalances.is_empty());
        assert_eq!(machine.next_deadline(), None);
    }
}

#[test]
fn random_events_never_reset_a_partition_and_leave_nothing_behind() {
    for seed in 0x5eed_0932_0000..0x5eed_0932_0020 {
        println!("seed {seed:#x}");
        let mut simulation = Simulation {
            story: share_group(&[]),
            rng: TestRng(seed),
            clients: BTreeMap::new(),
            pending: None,
            partitions_of_u: 0,
        };
        for _ in 0..4 {
            (0..50).for_each(|_| simulation.random_step());
            simulation.settle_and_check();
        }
        simulation.check_compaction();
        simulation.delete_and_check();
    }
}
