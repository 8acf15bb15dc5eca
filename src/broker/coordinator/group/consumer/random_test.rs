//! Random tests of consumer groups. Members of consumer groups join, leave, time out and miss
//! responses, topics grow, and the coordinator moves. No partition may ever have two owners, and
//! all partitions must be owned once the events stop.

use std::collections::{BTreeMap, BTreeSet};

use super::testkit::{heartbeat_request, join_request, topic_id};
use crate::group::modern::assignment::Assignment;
use crate::group::requests::ConsumerHeartbeat;
use crate::group::scenario::{GroupScenario, arc, group_shard_at, secs};
use barnabas_base::TopicId;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::random::TestRng;
use barnabas_protocol::error::ErrorCode;

/// A simulated member and its view of the group.
#[derive(Clone)]
struct SimulatedMember {
    epoch: i32,
    instance: Option<String>,
    /// The partitions that the member currently reads.
    consumed: Assignment,
    /// The assignment from the last heartbeat response.
    assigned: Assignment,
    topics: Vec<&'static str>,
    regex: Option<&'static str>,
    /// Whether the owned partitions changed since the member last reported them.
    has_unreported_change: bool,
    /// Whether the member missed a response. It then sends all fields again, as real clients do.
    missed_response: bool,
}

impl SimulatedMember {
    fn forget_group(&mut self) {
        self.consumed.clear();
        self.assigned.clear();
        self.epoch = 0;
    }
}

struct Simulation {
    group: GroupScenario,
    rng: TestRng,
    clients: BTreeMap<String, SimulatedMember>,
    /// Static members that left temporarily, by instance id.
    absent_static_members: BTreeMap<String, SimulatedMember>,
    members_created: u32,
}

impl Simulation {
    fn new(seed: u64, level: MetadataVersion) -> Self {
        println!("seed {seed:#x}, {level:?}");
        let group = group_shard_at(level, &[]);
        group.grow_topic("t", 5);
        group.grow_topic("u", 3);
        Self {
            group,
            rng: TestRng(seed),
            clients: BTreeMap::new(),
            absent_static_members: BTreeMap::new(),
            members_created: 0,
        }
    }

    fn random_client(&mut self) -> Option<String> {
        let nth = self.rng.next_below(self.clients.len());
        self.clients.keys().nth(nth).cloned()
    }

    fn join_new_client(&mut self) {
        self.members_created += 1;
        let id = format!("m{}", self.members_created);
        let topics = match self.rng.next_below(4) {
            0 => vec!["t"],
            1 => vec!["u"],
            _ => vec!["t", "u"],
        };
        let regex = self.rng.chance_one_in(5).then_some("t|v.*");
        let place = self.absent_static_members.keys().next().cloned();
        let instance = match self.rng.next_below(3) {
            0 => place.or_else(|| Some(format!("i{}", self.members_created))),
            _ => None,
        };
        if let Some(instance) = &instance {
            self.absent_static_members.remove(instance);
        }
        let client = SimulatedMember {
            epoch: 0,
            instance,
            consumed: Assignment::new(),
            assigned: Assignment::new(),
            topics,
            regex,
            has_unreported_change: false,
            missed_response: false,
        };
        self.clients.insert(id.clone(), client);
        self.send_heartbeat(&id, false);
    }

    /// Sends a heartbeat and applies its response unless `is_lost` is set.
    fn send_heartbeat(&mut self, id: &str, is_lost: bool) {
        let client = self.clients[id].clone();
        let owned = client.consumed.iter();
        let owned = owned.map(|(topic, partitions)| (*topic, partitions.iter().copied().collect()));
        let sends_all = client.epoch == 0 || client.missed_response;
        let mut request = if sends_all {
            join_request(id, &client.topics)
        } else {
            heartbeat_request(id, client.epoch)
        };
        request.epoch = client.epoch;
        request.instance = client.instance.as_deref().map(arc);
        if sends_all {
            request.regex = client.regex.map(arc);
        }
        if sends_all || client.has_unreported_change || self.rng.chance_one_in(3) {
            request.owned = Some(owned.collect());
        }
        let answer = self.group.requests(request);
        if is_lost {
            self.clients.get_mut(id).unwrap().missed_response = true;
            return;
        }
        match answer {
            Ok(heartbeat) => {
                let client = self.clients.get_mut(id).unwrap();
                client.epoch = heartbeat.epoch;
                client.has_unreported_change = false;
                client.missed_response = false;
                if let Some(assignment) = heartbeat.assignment {
                    client.assigned = assignment;
                    self.apply_assignment(id);
                }
            }
            Err(refusal) => self.handle_refusal(id, refusal.code),
        }
    }

    fn handle_refusal(&mut self, id: &str, code: ErrorCode) {
        let must_join = [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId];
        let is_out = [
            ErrorCode::UnreleasedInstanceId,
            ErrorCode::FencedInstanceId,
            ErrorCode::GroupIdNotFound,
        ];
        if must_join.contains(&code) {
            self.clients.get_mut(id).unwrap().forget_group();
        } else {
            assert!(is_out.contains(&code), "{code:?}");
            self.clients.remove(id);
        }
    }

    /// Stops reading revoked partitions, then starts reading new ones.
    fn apply_assignment(&mut self, id: &str) {
        let client = self.clients.get_mut(id).unwrap();
        let wanted = client.assigned.clone();
        let has = |topic: &TopicId, p: &i32| wanted.get(topic).is_some_and(|it| it.contains(p));
        let before = client.consumed.clone();
        for (topic, partitions) in &mut client.consumed {
            partitions.retain(|p| has(topic, p));
        }
        client
            .consumed
            .retain(|_, partitions| !partitions.is_empty());
        for (topic, partitions) in wanted {
            client.consumed.entry(topic).or_default().extend(partitions);
        }
        client.has_unreported_change |= client.consumed != before;
        self.assert_no_partition_has_two_owners();
    }

    fn assert_no_partition_has_two_owners(&self) {
        let mut owned = BTreeSet::new();
        for client in self.clients.values() {
            for (topic, partitions) in &client.consumed {
                for partition in partitions {
                    assert!(owned.insert((*topic, *partition)), "two owners");
                }
            }
        }
    }

    /// An accepted commit must not overwrite the offsets of another member.
    fn commit_with_older_epoch(&mut self, id: &str) {
        let group = self.group.scenario.machine.consumer("g");
        let Some(epoch) = group.and_then(|it| Some(it.members.get(id)?.epoch)) else {
            return;
        };
        for partition in 0..5 {
            let committed = self
                .group
                .commits_partitions(id, epoch - 1, &format!("t:{partition}"));
            let mut readers = self.clients.iter().filter(|(_, client)| {
                client
                    .consumed
                    .get(&topic_id("t"))
                    .is_some_and(|it| it.contains(&partition))
            });
            assert!(committed.is_err() || readers.all(|(reader, _)| reader == id));
        }
    }

    fn leave(&mut self, id: &str, epoch: i32) {
        let client = self.clients.remove(id).unwrap();
        let mut request: ConsumerHeartbeat = heartbeat_request(id, epoch);
        request.instance = client.instance.as_deref().map(arc);
        if let (-2, Some(instance)) = (epoch, client.instance.clone()) {
            self.absent_static_members.insert(instance, client);
        }
        let _ = self.group.requests(request);
    }

    fn random_step(&mut self) {
        let Some(id) = self.random_client() else {
            return self.join_new_client();
        };
        match self.rng.next_below(40) {
            0..3 => self.join_new_client(),
            3 => self.leave(&id, -1),
            4 if self.clients[&id].instance.is_some() => self.leave(&id, -2),
            // The member disappears without leaving, and its partitions stay unread until its
            // session expires.
            5 => {
                self.clients.remove(&id);
            }
            6 => {
                let cluster = self.group.metadata.lock().image.clone();
                let topic = cluster.topics.topic_by_name("t").unwrap();
                let count = i32::try_from(topic.partitions.len()).unwrap();
                if count < 12 {
                    self.group.grow_topic("t", count + 1);
                }
            }
            7 => self.group.grow_topic("v", 2),
            8 => self.group.reloads(),
            9 => self.send_heartbeat(&id, true),
            10 => self.group.sleeps(secs(3)),
            11 => {
                self.group.resolves_regexes();
            }
            12 => {
                // The member lost its state and joins again with the same member id.
                self.clients.get_mut(&id).unwrap().forget_group();
                self.send_heartbeat(&id, false);
            }
            13 => {
                let client = self.clients.get_mut(&id).unwrap();
                client.topics = vec![["t", "u"][self.rng.next_below(2)]];
                // The next heartbeat has all fields.
                client.missed_response = true;
            }
            14 | 15 => self.commit_with_older_epoch(&id),
            _ => self.send_heartbeat(&id, false),
        }
        self.assert_no_partition_has_two_owners();
    }

    fn settle_and_check(&mut self) {
        for _ in 0..40 {
            self.group.resolves_regexes();
            let ids: Vec<_> = self.clients.keys().cloned().collect();
            for id in ids {
                self.send_heartbeat(&id, false);
            }
            self.group.sleeps(secs(4));
        }
        self.assert_no_partition_has_two_owners();
        if self.clients.is_empty() {
            return;
        }
        let state = self.group.state_and_epoch();
        assert!(state.starts_with("Stable"), "{state}");
        let cluster = self.group.metadata.lock().image.clone();
        for (name, pattern) in [("t", true), ("u", false), ("v", true)] {
            let Some(topic) = cluster.topics.topic_by_name(name) else {
                continue;
            };
            let is_subscribed = |client: &SimulatedMember| {
                client.topics.contains(&name) || (pattern && client.regex.is_some())
            };
            if self.clients.values().any(is_subscribed) {
                let members = self.clients.values();
                let owned = members.filter_map(|it| it.consumed.get(&topic_id(name)));
                let count: usize = owned.map(BTreeSet::len).sum();
                assert_eq!(count, topic.partitions.len(), "of {name}");
            }
        }
        self.group.reloads();
    }
}

#[test]
fn random_events_never_give_a_partition_two_owners() {
    let levels = [MetadataVersion::DEFAULT, MetadataVersion::NEWEST];
    for (seed, level) in (1..=12).flat_map(|seed| levels.map(|level| (seed, level))) {
        let mut simulation = Simulation::new(0x5eed_0848_0000 + seed, level);
        for _ in 0..6 {
            for _ in 0..60 {
                simulation.random_step();
            }
            simulation.settle_and_check();
        }
    }
}
