//! Members of a classic group, a consumer group (KIP-848) and a streams group (KIP-1071), which
//! sometimes outstay their sessions. No two may own a partition in the same generation or epoch.

use std::rc::Rc;

use bytes::Bytes;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, OffsetCommitRequest,
    SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use tokio::task::JoinHandle;

use super::admin;
use super::client::{Client, succeeded, text};
use super::consumer::{COORDINATOR_ERRORS, OFFSETS_VERSION, find_coordinator};
use super::node::BROKER_PORT;
use super::world::World;
use super::write_history::TOPIC;
use barnabas_metadata::image::features::STREAMS_VERSION;
use barnabas_os::sim;
use barnabas_os::sim::process::Process;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::streams::{Subtopology, TaskIds, Topology};
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatRequest;

const CLASSIC_GROUP: &str = "classic";
const CONSUMER_GROUP: &str = "consumer";
const STREAMS_GROUP: &str = "streams";
const SUBTOPOLOGY: &str = "0";
/// The members of each group.
const MEMBERS: usize = 3;
const SESSION_TIMEOUT_MS: i32 = 2000;
/// A client waits longer than this for a response.
const REBALANCE_TIMEOUT_MS: i32 = 1500;

/// Starts the members, which end once the repaired cluster has given each of them its share.
pub(super) fn start(world: &Rc<World>, processes: &[Rc<Process>]) -> Vec<JoinHandle<()>> {
    let members = (0..MEMBERS).flat_map(|number| {
        let member = || Member {
            client: Client::new(world),
            number,
            coordinator: None,
            id: StrBytes::default(),
            epoch: 0,
        };
        [
            sim::pick(processes).spawn(member().run_classic()),
            sim::pick(processes).spawn(member().run_consumer()),
            sim::pick(processes).spawn(member().run_streams()),
        ]
    });
    members.collect()
}

struct Member {
    client: Client,
    number: usize,
    coordinator: Option<i32>,
    id: StrBytes,
    /// The generation or the member epoch; 0 while the member must join.
    epoch: i32,
}

impl Member {
    async fn run_classic(mut self) {
        let world = self.client.world.clone();
        while !world.history.borrow().groups.has_classic_group_settled {
            let Some(coordinator) = self.take_coordinator().await else {
                continue;
            };
            let code = match self.epoch {
                0 => self.join(coordinator).await,
                _ if sim::one_in(3) => self.commit(coordinator).await,
                _ => self.heartbeat(coordinator).await,
            };
            let rejoins = [
                ErrorCode::MemberIdRequired,
                ErrorCode::RebalanceInProgress,
                ErrorCode::IllegalGeneration,
                ErrorCode::UnknownMemberId,
            ];
            if code == Some(ErrorCode::UnknownMemberId.code()) {
                self.id = StrBytes::default();
            }
            self.go_on(coordinator, code, &rejoins).await;
        }
    }

    async fn run_consumer(mut self) {
        let world = self.client.world.clone();
        self.id = text(&format!("member-{}", self.number));
        while !world.history.borrow().groups.consumer.has_settled {
            let Some(coordinator) = self.take_coordinator().await else {
                continue;
            };
            let code = self.consumer_heartbeat(coordinator).await;
            let rejoins = [ErrorCode::UnknownMemberId, ErrorCode::FencedMemberEpoch];
            self.go_on(coordinator, code, &rejoins).await;
        }
    }

    async fn run_streams(mut self) {
        let world = self.client.world.clone();
        let enable = async |client: &mut Client| admin::upgrade(client, STREAMS_VERSION, 1).await;
        self.client.retry(enable).await;
        while !world.history.borrow().groups.streams.has_settled {
            let Some(coordinator) = self.take_coordinator().await else {
                continue;
            };
            let code = self.streams_heartbeat(coordinator).await;
            // The coordinator may not have the new level of the feature yet.
            let code = code.filter(|it| *it != ErrorCode::UnsupportedVersion.code());
            let rejoins = [ErrorCode::UnknownMemberId, ErrorCode::FencedMemberEpoch];
            self.go_on(coordinator, code, &rejoins).await;
        }
    }

    async fn take_coordinator(&mut self) -> Option<i32> {
        if self.coordinator.is_none() {
            self.client.world.pause(500).await;
            return find_coordinator(&mut self.client).await;
        }
        self.coordinator.take()
    }

    /// Reacts to the error code of a response, if there is one.
    async fn go_on(&mut self, coordinator: i32, code: Option<i16>, rejoins: &[ErrorCode]) {
        let Some(code) = code else {
            return;
        };
        if rejoins.iter().any(|it| it.code() == code) {
            self.coordinator = Some(coordinator);
            self.epoch = 0;
        } else if succeeded(code, COORDINATOR_ERRORS).is_some() {
            self.coordinator = Some(coordinator);
            let world = &self.client.world;
            let dawdles = !world.is_repaired.get() && sim::one_in(15);
            world.pause(if dawdles { 6000 } else { 800 }).await;
        }
    }

    async fn join(&mut self, coordinator: i32) -> Option<i16> {
        let request = JoinGroupRequest::default()
            .with_group_id(text(CLASSIC_GROUP))
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_protocol_type(text("simulation"))
            .with_protocols(vec![
                JoinGroupRequestProtocol::default().with_name(text("plan")),
            ]);
        let joined = self.client.call(coordinator, &request).await?;
        if !joined.member_id.is_empty() {
            self.id = joined.member_id;
        }
        if joined.error_code != 0 {
            return Some(joined.error_code);
        }
        // Only the group leader gets the members.
        let plan = sim::below(usize::MAX);
        let assignments = joined.members.iter().map(|member| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(Bytes::from(format!("{plan} {}", member.member_id)))
        });
        let request = SyncGroupRequest::default()
            .with_group_id(text(CLASSIC_GROUP))
            .with_member_id(self.id.clone())
            .with_generation_id(joined.generation_id)
            .with_protocol_type(joined.protocol_type)
            .with_protocol_name(joined.protocol_name)
            .with_assignments(assignments.collect());
        let synced = self.client.call(coordinator, &request).await?;
        if synced.error_code == 0 {
            let assignment = String::from_utf8_lossy(&synced.assignment);
            let (plan, member) = assignment.split_once(' ').unwrap_or_default();
            assert!(
                member == self.id.as_str(),
                "wrong assignment: {} got {assignment:?}",
                self.id
            );
            self.epoch = joined.generation_id;
            self.client
                .world
                .history
                .borrow_mut()
                .groups
                .saw_plan(self.epoch, plan);
        }
        Some(synced.error_code)
    }

    async fn heartbeat(&mut self, coordinator: i32) -> Option<i16> {
        let request = HeartbeatRequest::default()
            .with_group_id(text(CLASSIC_GROUP))
            .with_member_id(self.id.clone())
            .with_generation_id(self.epoch);
        let code = self.client.call(coordinator, &request).await?.error_code;
        if code == 0 && self.client.world.is_repaired.get() {
            let groups = &mut self.client.world.history.borrow_mut().groups;
            let confirmed = &mut groups.generations.get_mut(&self.epoch).unwrap().confirmed;
            confirmed.insert(self.number);
            groups.has_classic_group_settled |= confirmed.len() == MEMBERS;
        }
        Some(code)
    }

    /// A member must not commit once a later generation has got its assignments.
    async fn commit(&mut self, coordinator: i32) -> Option<i16> {
        let newest = self
            .client
            .world
            .history
            .borrow()
            .groups
            .newest_generation();
        let topic = OffsetCommitRequestTopic::default()
            .with_name(text(TOPIC))
            .with_partitions(vec![OffsetCommitRequestPartition::default()]);
        let request = OffsetCommitRequest::default()
            .with_group_id(text(CLASSIC_GROUP))
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.epoch)
            .with_topics(vec![topic]);
        let response = self
            .client
            .call_port((coordinator, BROKER_PORT), &request, OFFSETS_VERSION)
            .await?;
        let code = response.topics[0].partitions[0].error_code;
        assert!(
            code != 0 || self.epoch >= newest,
            "stale commit: generation {} has committed after generation {newest} began",
            self.epoch
        );
        Some(code)
    }

    async fn consumer_heartbeat(&mut self, coordinator: i32) -> Option<i16> {
        let world = self.client.world.clone();
        let owned = world
            .history
            .borrow_mut()
            .groups
            .consumer
            .report(self.number, self.epoch);
        let topic_id = world.image().topics.topic_id(TOPIC).unwrap();
        let owned = (!owned.is_empty()).then(|| {
            TopicPartitions::default()
                .with_topic_id(topic_id.0.into())
                .with_partitions(owned)
        });
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(CONSUMER_GROUP))
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names(Some(vec![text(TOPIC)]))
            .with_topic_partitions(Some(owned.into_iter().collect()));
        let response = self.client.call(coordinator, &request).await?;
        if response.error_code != 0 {
            return Some(response.error_code);
        }
        self.epoch = response.member_epoch;
        let topics = response.assignment.map(|it| it.topic_partitions);
        let assigned = topics.map(|all| all.into_iter().flat_map(|it| it.partitions).collect());
        let group = &mut world.history.borrow_mut().groups.consumer;
        let owners = group.saw_response(self.number, self.epoch, assigned);
        group.has_settled |= owners == MEMBERS && world.is_repaired.get();
        Some(0)
    }

    async fn streams_heartbeat(&mut self, coordinator: i32) -> Option<i16> {
        let world = self.client.world.clone();
        let partitions = world
            .history
            .borrow_mut()
            .groups
            .streams
            .report(self.number, self.epoch);
        let active = (!partitions.is_empty()).then(|| TaskIds {
            subtopology_id: SUBTOPOLOGY.into(),
            partitions,
        });
        let subtopologies = vec![Subtopology {
            subtopology_id: SUBTOPOLOGY.into(),
            source_topics: vec![TOPIC.into()],
            ..Subtopology::default()
        }];
        let request = StreamsGroupHeartbeatRequest {
            group_id: STREAMS_GROUP.into(),
            member_id: format!("member-{}", self.number).into(),
            member_epoch: self.epoch,
            // Two of the members are threads of one process.
            process_id: Some(format!("process-{}", self.number / 2).into()),
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            topology: (self.epoch == 0).then_some(Topology {
                epoch: 0,
                subtopologies,
            }),
            active_tasks: Some(Vec::from_iter(active)),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            ..StreamsGroupHeartbeatRequest::default()
        };
        let response = self.client.call(coordinator, &request).await?;
        if response.error_code != 0 {
            return Some(response.error_code);
        }
        self.epoch = response.member_epoch;
        let tasks = response.active_tasks;
        let assigned = tasks.map(|all| all.into_iter().flat_map(|it| it.partitions).collect());
        let group = &mut world.history.borrow_mut().groups.streams;
        let owners = group.saw_response(self.number, self.epoch, assigned);
        group.has_settled |= owners == MEMBERS && world.is_repaired.get();
        Some(0)
    }
}
