//! A member of a share group (KIP-932) that subscribes to one topic: sends heartbeats, and finds the
//! leaders of its partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use kafka_protocol::messages::{GroupId, ShareGroupHeartbeatRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::Cluster;
use crate::consumer::error::{ConsumerError, has_coordinator_moved};
use crate::consumer::group_coordinator::GroupCoordinator;
use barnabas_base::TopicId;
use barnabas_os::{clock, random};
use barnabas_protocol::error::ErrorCode;

/// The member epochs with which a heartbeat joins and leaves.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

/// The longest time between heartbeats while no partition is assigned. Kafka assigns none in its
/// response to the first heartbeat.
const UNASSIGNED_INTERVAL: Duration = Duration::from_millis(500);

/// A partition by topic id and index.
pub(crate) type SharePartition = (TopicId, i32);

#[derive(Debug)]
pub(crate) struct ShareMember {
    pub(crate) group_id: String,
    pub(crate) id: String,
    pub(crate) topic: String,
    rack: Option<String>,
    coordinator: GroupCoordinator,
    epoch: i32,
    assignment: BTreeSet<SharePartition>,
    pub(crate) next_heartbeat: Instant,
}

impl ShareMember {
    pub(crate) fn new(group_id: String, topic: String, rack: Option<String>) -> Self {
        Self {
            coordinator: GroupCoordinator::new(group_id.clone()),
            group_id,
            id: random::random_uuid().to_string(),
            topic,
            rack,
            epoch: JOIN,
            assignment: BTreeSet::new(),
            next_heartbeat: clock::now(),
        }
    }

    /// Sends a heartbeat, which joins the group if necessary. Returns whether the assignment has
    /// changed.
    pub(crate) async fn send_heartbeat(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<bool, ConsumerError> {
        let request = self.request(self.epoch);
        let response = self.coordinator.call(cluster, &request, i16::MAX).await?;
        self.next_heartbeat = clock::now() + UNASSIGNED_INTERVAL;
        match self.coordinator.check(response.error_code) {
            Ok(()) => self.epoch = response.member_epoch,
            Err(code) if has_coordinator_moved(code) => return Ok(false),
            Err(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                self.epoch = JOIN;
                return Ok(false);
            }
            // The group was deleted after the session of this member had ended.
            Err(ErrorCode::GroupIdNotFound) if self.epoch != JOIN => {
                self.epoch = JOIN;
                return Ok(false);
            }
            Err(ErrorCode::TopicAuthorizationFailed) => {
                return Err(ConsumerError::Unauthorized(self.topic.clone()));
            }
            Err(code) => return Err(ConsumerError::Group(code)),
        }
        let mut is_reassigned = false;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            let partitions = topics.flat_map(|topic| {
                let id = TopicId(topic.topic_id.into());
                topic.partitions.into_iter().map(move |index| (id, index))
            });
            let assigned: BTreeSet<_> = partitions.collect();
            is_reassigned = assigned != self.assignment;
            self.assignment = assigned;
        }
        let interval = Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
        if !self.assignment.is_empty() || interval < UNASSIGNED_INTERVAL {
            self.next_heartbeat = clock::now() + interval;
        }
        Ok(is_reassigned)
    }

    /// Looks up the assigned partitions by their leaders, where -1 stands for none.
    pub(crate) async fn partitions_by_leader(
        &self,
        cluster: &mut Cluster,
        creates_topics: bool,
    ) -> Result<BTreeMap<i32, BTreeSet<SharePartition>>, ConsumerError> {
        let metadata = cluster
            .metadata_with(Some(&[&self.topic]), creates_topics)
            .await?;
        let mut leaders = BTreeMap::new();
        for topic in &metadata.topics {
            if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                return Err(ConsumerError::Unauthorized(self.topic.clone()));
            }
            let id = TopicId(topic.topic_id.into());
            let partitions = topic.partitions.iter();
            leaders.extend(partitions.map(|it| ((id, it.partition_index), it.leader_id.0)));
        }
        let mut by_leader = BTreeMap::<_, BTreeSet<_>>::new();
        for partition in &self.assignment {
            let leader = leaders.get(partition).copied().unwrap_or(-1);
            by_leader.entry(leader).or_default().insert(*partition);
        }
        Ok(by_leader)
    }

    pub(crate) async fn leave(&mut self, cluster: &mut Cluster) -> Result<(), ConsumerError> {
        if self.epoch == JOIN {
            return Ok(());
        }
        let request = self.request(LEAVE);
        let response = self.coordinator.call(cluster, &request, i16::MAX).await;
        response.map(drop)
    }

    fn request(&self, epoch: i32) -> ShareGroupHeartbeatRequest {
        let text = |text: &String| StrBytes::from_string(text.clone());
        // Every heartbeat has the subscription, because Kafka then repeats the assignment. A
        // cancelled call may have lost the response that had it.
        let subscription = Some(vec![TopicName(text(&self.topic))]);
        ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(&self.group_id)))
            .with_member_id(text(&self.id))
            .with_member_epoch(epoch)
            .with_rack_id(self.rack.as_ref().map(text))
            .with_subscribed_topic_names(subscription)
    }
}
