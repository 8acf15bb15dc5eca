//! The consumer protocol (KIP-848): the coordinator assigns the partitions, and each heartbeat
//! confirms those that the member reads.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;

use super::{GroupMember, GroupProtocol, RETRY_INTERVAL};
use crate::Cluster;
use crate::consumer::error::ConsumerError;
use crate::consumer::records::PartitionKey;
use crate::names::{string, topic_name};
use barnabas_os::{clock, random};
use barnabas_protocol::error::ErrorCode;

/// The member epochs with which a heartbeat joins, leaves, and leaves temporarily as a static
/// member.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;
const LEAVE_AS_STATIC_MEMBER: i32 = -2;

impl GroupMember {
    pub(super) async fn send_consumer_heartbeat(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<(), ConsumerError> {
        if self.id.is_empty() {
            self.id = string(&random::random_uuid().to_string());
        }
        let request = self.heartbeat_request(self.epoch.unwrap_or(JOIN));
        let response = self.coordinator.call(cluster, &request, i16::MAX).await?;
        match self.coordinator.check(response.error_code) {
            Ok(()) => self.epoch = Some(response.member_epoch),
            // The group may have been deleted after the session of this member had ended.
            Err(
                ErrorCode::UnknownMemberId
                | ErrorCode::FencedMemberEpoch
                | ErrorCode::GroupIdNotFound,
            ) if self.epoch.is_some() => {
                self.lose_membership();
                return Ok(());
            }
            Err(code) => return Err(ConsumerError::Group(code)),
        }
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.target = topics.map(|it| (it.topic_id, it.partitions)).collect();
            self.must_rebalance |= self.target != self.owned;
        }
        let interval = Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
        // The partitions of a new member come with a later heartbeat.
        let wait = if self.target.is_empty() {
            interval.min(RETRY_INTERVAL)
        } else {
            interval
        };
        self.next_heartbeat = clock::now() + wait;
        Ok(())
    }

    /// Joins if necessary, and takes the partitions that the coordinator has named.
    pub(super) async fn reconcile(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<Option<BTreeSet<PartitionKey>>, ConsumerError> {
        if self.epoch.is_none() {
            self.send_consumer_heartbeat(cluster).await?;
        }
        let mut owned = Vec::new();
        let mut keys = BTreeSet::new();
        for (id, partitions) in &self.target {
            match self.topics.iter().find(|(_, topic)| topic.0 == *id) {
                Some((name, _)) => {
                    keys.extend(partitions.iter().map(|index| (name.clone(), *index)));
                    owned.push((*id, partitions.clone()));
                }
                // Once the metadata has the topic, its change starts another rebalance.
                None => self.next_metadata_check = clock::now() + RETRY_INTERVAL,
            }
        }
        self.owned = owned;
        self.must_rebalance = false;
        self.next_heartbeat = clock::now();
        Ok(Some(keys))
    }

    /// Whether the coordinator has assigned a topic whose name the member does not know yet.
    pub(super) fn has_unnamed_topic(&self) -> bool {
        self.target.len() > self.owned.len()
    }

    pub(super) async fn leave_consumer_group(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<(), ConsumerError> {
        let epoch = self
            .options
            .instance_id
            .as_ref()
            .map_or(LEAVE, |_| LEAVE_AS_STATIC_MEMBER);
        let request = self.heartbeat_request(epoch);
        let response = self.coordinator.call(cluster, &request, i16::MAX).await?;
        self.coordinator
            .check(response.error_code)
            .map_err(ConsumerError::Group)
    }

    fn heartbeat_request(&self, epoch: i32) -> ConsumerGroupHeartbeatRequest {
        let owned = self.owned.iter().map(|(id, partitions)| {
            TopicPartitions::default()
                .with_topic_id(*id)
                .with_partitions(partitions.clone())
        });
        let names = self.subscription.names(&self.topics).into_iter();
        let assignor = match &self.options.protocol {
            GroupProtocol::Consumer { remote_assignor } => remote_assignor.as_deref(),
            GroupProtocol::Classic { .. } => None,
        };
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(self.id.clone())
            .with_member_epoch(epoch)
            .with_instance_id(self.instance_id())
            .with_rebalance_timeout_ms(self.options.rebalance_timeout_ms)
            .with_subscribed_topic_names(Some(names.map(topic_name).collect()))
            .with_server_assignor(assignor.map(string))
            .with_topic_partitions(Some(owned.collect()))
    }
}
