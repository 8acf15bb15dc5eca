//! Watches the requests of consumers and their responses, and reports to `Positions` when a member
//! is assigned a partition, looks up an offset or fetches.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, FetchRequest, HeartbeatRequest,
    JoinGroupRequest, LeaveGroupRequest, ListOffsetsRequest, OffsetCommitRequest,
    OffsetFetchRequest, SyncGroupRequest, SyncGroupResponse,
};

use super::positions::{Connection, GroupMember, PartitionId, Positions};
use super::selection::Part;
use barnabas_api_common::context::RequestContext;
use barnabas_base::TopicId;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::messages::share_fetch::ShareFetchRequest;
use barnabas_protocol::share_fetch_frame::ShareFetchFrame;
use barnabas_protocol::subscription::{Assignment, NamedPartitions, Subscription};
use barnabas_replica::partition::Partition;

/// The longest wait of a fetch while a member is starting on a new partition. The offset lookup and
/// the first fetch for that partition each queue behind a fetch of its other partitions.
const STARTING_WAIT_MS: i32 = 50;

/// What to record when the response to a request has no errors.
pub(super) enum Awaited {
    /// The response may assign partitions to this member.
    Assignment(GroupMember),
    /// The response has the offsets that the client has looked up in these partitions.
    Offsets(Vec<PartitionId>),
    /// The response may deliver records to this share group.
    Deliveries(Arc<str>),
}

impl Positions {
    /// Records what a request shows about the positions of consumers, and returns what to record
    /// from its response. It also shortens the wait of a Fetch whose client is starting.
    pub(super) fn observe_request(
        &self,
        ctx: &RequestContext,
        request: &mut dyn Any,
        parts: &[Part],
    ) -> Option<Awaited> {
        let partition_of = |it: &Part| existing(ctx.image(), it.topic.as_ref()?, it.partition?);
        let partitions = parts.iter().filter_map(partition_of);
        let assignment_of = |group: &str, id: &str| {
            Some(Awaited::Assignment(GroupMember {
                group: group.into(),
                id: id.into(),
                client: client_of(ctx).into(),
            }))
        };
        if let Some(fetch) = request.downcast_mut::<FetchRequest>() {
            let offsets = fetch_offsets(ctx, fetch);
            let lost = out_of_range(ctx, &offsets);
            for partition in partitions.filter(|it| !lost.contains(it)) {
                let offset = offsets.get(&partition).copied();
                self.fetched(partition, offset, client_of(ctx), &connection_of(ctx));
            }
            if self.is_starting(client_of(ctx)) {
                fetch.max_wait_ms = fetch.max_wait_ms.min(STARTING_WAIT_MS);
            }
        } else if request.is::<ShareFetchRequest>() {
            return parts.first()?.group.clone().map(Awaited::Deliveries);
        } else if request.is::<ListOffsetsRequest>() {
            return Some(Awaited::Offsets(partitions.collect()));
        } else if request.is::<OffsetFetchRequest>() {
            for part in parts {
                if let (Some(group), Some(partition)) = (&part.group, partition_of(part)) {
                    self.used_commit(partition, group, client_of(ctx));
                }
            }
        } else if let Some(commit) = request.downcast_ref::<OffsetCommitRequest>() {
            for topic in &commit.topics {
                let id = ctx
                    .image()
                    .topics
                    .topic_id(&topic.name)
                    .unwrap_or_else(|| topic.topic_id.into());
                let partitions = topic.partitions.iter().map(|it| (id, it.partition_index));
                partitions.for_each(|it| self.used_commit(it, &commit.group_id, client_of(ctx)));
            }
        } else if let Some(join) = request.downcast_ref::<JoinGroupRequest>() {
            let subscription = Subscription::decode(&join.protocols.first()?.metadata)
                .ok()?
                .1;
            let kept = existing_partitions(ctx.image(), &subscription.owned_partitions);
            self.revoke(&join.group_id, &join.member_id, &kept);
        } else if let Some(sync) = request.downcast_ref::<SyncGroupRequest>() {
            return assignment_of(&sync.group_id, &sync.member_id);
        } else if let Some(heartbeat) = request.downcast_ref::<HeartbeatRequest>() {
            self.heard_from(
                &heartbeat.group_id,
                &heartbeat.member_id,
                &connection_of(ctx),
            );
        } else if let Some(leave) = request.downcast_ref::<LeaveGroupRequest>() {
            let ids = || {
                leave
                    .members
                    .iter()
                    .map(|it| &it.member_id)
                    .chain([&leave.member_id])
            };
            self.retain(|it, _| *it.group != **leave.group_id || !ids().any(|id| **id == *it.id));
        } else if let Some(heartbeat) = request.downcast_ref::<ConsumerGroupHeartbeatRequest>() {
            if heartbeat.member_epoch <= 0 {
                self.revoke(&heartbeat.group_id, &heartbeat.member_id, &[]);
            }
            return assignment_of(&heartbeat.group_id, &heartbeat.member_id);
        }
        None
    }

    pub(super) fn observe_response(
        &self,
        ctx: &RequestContext,
        awaited: Awaited,
        response: &dyn Any,
    ) {
        match awaited {
            Awaited::Offsets(partitions) => {
                partitions
                    .into_iter()
                    .for_each(|it| self.looked_up(it, &connection_of(ctx)));
            }
            Awaited::Deliveries(group) => {
                let frame = response.downcast_ref::<ShareFetchFrame>();
                for topic in frame.iter().flat_map(|it| &it.response.responses) {
                    for data in &topic.partitions {
                        let partition = (topic.topic_id, data.partition_index);
                        for acquired in &data.acquired_records {
                            self.delivered(&group, partition, acquired.first_offset);
                        }
                    }
                }
            }
            Awaited::Assignment(mut member) => {
                if let Some(sync) = response.downcast_ref::<SyncGroupResponse>()
                    && let Ok(assignment) = Assignment::decode(&sync.assignment)
                {
                    self.assign(
                        &member,
                        &existing_partitions(ctx.image(), &assignment.assigned_partitions),
                    );
                } else if let Some(heartbeat) =
                    response.downcast_ref::<ConsumerGroupHeartbeatResponse>()
                    && let (Some(id), Some(assignment)) =
                        (&heartbeat.member_id, &heartbeat.assignment)
                {
                    member.id = id.as_str().into();
                    let partitions = assignment.topic_partitions.iter().flat_map(|topic| {
                        topic
                            .partitions
                            .iter()
                            .map(|it| (TopicId(topic.topic_id.into()), *it))
                    });
                    self.assign(&member, &Vec::from_iter(partitions));
                }
                self.heard_from(&member.group, &member.id, &connection_of(ctx));
            }
        }
    }
}

/// The offset of each partition that a fetch lists and this broker has.
fn fetch_offsets(ctx: &RequestContext, fetch: &FetchRequest) -> BTreeMap<PartitionId, i64> {
    let mut offsets = BTreeMap::new();
    for topic in &fetch.topics {
        let by_name = ctx.image().topics.topic_id(&topic.topic);
        let id = by_name.unwrap_or_else(|| TopicId(topic.topic_id.into()));
        for it in &topic.partitions {
            if ctx.broker.replicas.partition(id, it.partition).is_some() {
                offsets.insert((id, it.partition), it.fetch_offset);
            }
        }
    }
    offsets
}

/// The partitions in which the consumer will have to look up another offset.
fn out_of_range(
    ctx: &RequestContext,
    offsets: &BTreeMap<PartitionId, i64>,
) -> BTreeSet<PartitionId> {
    let mut lost = BTreeSet::new();
    for (&(topic, index), &offset) in offsets {
        let replica = ctx.broker.replicas.partition(topic, index);
        if replica.is_some_and(|it| !is_in_log(&it, offset)) {
            lost.insert((topic, index));
        }
    }
    lost
}

/// Whether a consumer can fetch at this offset.
pub fn is_in_log(replica: &Partition, offset: i64) -> bool {
    let log = replica.reader();
    (log.log_start_offset()..=log.log_end_offset()).contains(&offset)
}

/// Returns those of the partitions that exist. The leader of a classic group may assign any name.
pub fn existing_partitions(image: &MetadataImage, topics: &[NamedPartitions]) -> Vec<PartitionId> {
    let all = topics
        .iter()
        .flat_map(|it| it.partitions.iter().map(|index| (&it.topic, *index)));
    all.filter_map(|(topic, index)| existing(image, topic, index))
        .collect()
}

fn existing(image: &MetadataImage, topic: &str, index: i32) -> Option<PartitionId> {
    let topic = image.topics.topic_by_name(topic)?;
    topic
        .partitions
        .contains_key(&index)
        .then_some((topic.id, index))
}

fn client_of(ctx: &RequestContext) -> &str {
    ctx.client_id.as_deref().unwrap_or_default()
}

fn connection_of(ctx: &RequestContext) -> Connection {
    Arc::downgrade(&ctx.session) as _
}
