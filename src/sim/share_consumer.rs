//! A member of the share group. During the faults it also hangs, dies and leaves, and is then
//! replaced by a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::ShareGroupHeartbeatRequest;

use super::client::{Client, succeeded, text};
use super::consumer::{COORDINATOR_ERRORS, find_coordinator};
use super::share_history::Queue;
use super::share_session::Session;
use super::topics::{QUEUES, SHARE_GROUP, TOPIC, TRANSACTIONAL_TOPIC};
use super::world::World;
use barnabas_base::logging::debug;
use barnabas_os::{clock, sim};
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::sim::share_consumer";

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// The member epoch with which a member leaves.
const LEAVE_EPOCH: i32 = -1;

/// Runs one member after the other until the end of the run.
pub(super) async fn run(world: Rc<World>) {
    loop {
        let member = Member {
            client: Client::new(&world),
            id: format!("member-{}", sim::below(1 << 30)),
            version: sim::pick(&[1, 2, 2]),
            epoch: 0,
            coordinator: None,
            next_heartbeat: Duration::ZERO,
            assigned: BTreeSet::new(),
            sessions: BTreeMap::new(),
        };
        member.live().await;
    }
}

struct Member {
    client: Client,
    id: String,
    /// The version of ShareFetch and ShareAcknowledge.
    version: i16,
    epoch: i32,
    coordinator: Option<i32>,
    next_heartbeat: Duration,
    assigned: BTreeSet<Queue>,
    sessions: BTreeMap<i32, Session>,
}

impl Member {
    async fn live(mut self) {
        let world = self.client.world.clone();
        loop {
            if sim::elapsed() >= self.next_heartbeat {
                self.heartbeat().await;
                self.next_heartbeat = sim::elapsed() + HEARTBEAT_INTERVAL;
            }
            if self.assigned.is_empty() {
                clock::sleep(HEARTBEAT_INTERVAL).await;
                continue;
            }
            self.consume().await;
            match sim::below(40) {
                _ if world.is_repaired.get() => {}
                0 => return debug!(self.id, "a member dies"),
                1 => return self.leave().await,
                2 => clock::sleep(sim::millis(0..=4000)).await,
                _ => {}
            }
        }
    }

    /// Sends a few requests to one broker: mostly a leader, but also one that was.
    async fn consume(&mut self) {
        let world = self.client.world.clone();
        let (topic, index) = sim::pick(&Vec::from_iter(self.assigned.iter().copied()));
        let leader = world
            .image()
            .topics
            .topic_by_name(topic)
            .unwrap()
            .partitions[&index]
            .leader;
        let broker = match Vec::from_iter(self.sessions.keys().copied()) {
            known if !known.is_empty() && sim::one_in(3) => sim::pick(&known),
            _ if leader.0 < 0 => self.client.any_broker(),
            _ => leader.0,
        };
        let new = || Session::new(&world, broker, &self.id, self.version);
        let mut session = self.sessions.remove(&broker).unwrap_or_else(new);
        loop {
            if session.step(&self.assigned).await.is_none() {
                return world.pause(200).await;
            }
            let is_repaired = world.is_repaired.get();
            if !session.holds_records() || (!is_repaired && sim::one_in(3)) {
                break;
            }
            if !is_repaired && sim::one_in(2) {
                world.pause(400).await;
            }
        }
        self.sessions.insert(broker, session);
    }

    async fn leave(mut self) {
        debug!(self.id, "a member leaves");
        for session in std::mem::take(&mut self.sessions).into_values() {
            session.close().await;
        }
        self.epoch = LEAVE_EPOCH;
        self.heartbeat().await;
    }

    async fn heartbeat(&mut self) -> Option<()> {
        let coordinator = match self.coordinator.take() {
            Some(known) => known,
            None => find_coordinator(&mut self.client).await?,
        };
        let topics = [TOPIC, TRANSACTIONAL_TOPIC].map(text);
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(text(SHARE_GROUP))
            .with_member_id(text(&self.id))
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(Some(topics.to_vec()));
        let response = self.client.call(coordinator, &request).await?;
        let rejoins = [
            ErrorCode::UnknownMemberId,
            ErrorCode::FencedMemberEpoch,
            // A former coordinator may never have had the group.
            ErrorCode::GroupIdNotFound,
        ];
        if rejoins.iter().any(|it| it.code() == response.error_code) {
            self.epoch = 0;
            return None;
        }
        succeeded(response.error_code, COORDINATOR_ERRORS)?;
        self.coordinator = Some(coordinator);
        self.epoch = response.member_epoch;
        // Leaders do not check assignments. Members that keep their former partitions compete for
        // records, while after the repair the assignments must cover every partition.
        let world = &self.client.world;
        if world.is_repaired.get() || sim::one_in(10) {
            self.assigned.clear();
        }
        let image = world.image();
        for topic in response.assignment?.topic_partitions {
            let is_assigned = |(name, index): &&Queue| {
                let id = image.topics.topic_id(name).unwrap();
                id == topic.topic_id.into() && topic.partitions.contains(index)
            };
            self.assigned.extend(QUEUES.iter().filter(is_assigned));
        }
        Some(())
    }
}
