//! The only member of a share group, for stories with one partition. It accepts all that it gets.

use kafka_protocol::messages::ShareGroupHeartbeatRequest;

use super::client::{Client, text};
use super::consumer::find_coordinator;
use super::node::BROKER_PORT;
use super::share_checks::set_option;
use super::topics::{SHARE_GROUP, TOPIC};
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use barnabas_protocol::messages::share_fetch::ShareFetchRequest;

const MEMBER: &str = "worker";
const ACCEPT: i8 = 1;

/// Creates the group at the start of the log.
pub(super) async fn join(client: &mut Client) {
    let group = Resource::new(ResourceType::Group, SHARE_GROUP);
    set_option(client, &group, ("share.auto.offset.reset", "earliest")).await;
    client.world.settle().await;
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(SHARE_GROUP))
        .with_member_id(text(MEMBER))
        .with_subscribed_topic_names(Some(vec![text(TOPIC)]));
    let join = async |client: &mut Client| {
        let coordinator = find_coordinator(client).await?;
        let assignment = client.call(coordinator, &request).await?.assignment?;
        (!assignment.topic_partitions.is_empty()).then_some(())
    };
    client.retry(join).await;
}

/// Accepts the next records, and returns the offset of the first.
pub(super) async fn accept_next(client: &mut Client) -> Option<i64> {
    let leader = (client.leader(0).await?, BROKER_PORT);
    let fetch = ShareFetchRequest {
        group_id: Some(SHARE_GROUP.to_owned()),
        member_id: Some(MEMBER.to_owned()),
        max_wait_ms: 500,
        max_records: 500,
        batch_size: 500,
        topics: vec![AcknowledgeTopic {
            topic_id: client.world.image().topics.topic_id(TOPIC)?,
            partitions: vec![AcknowledgePartition::default()],
        }],
        ..ShareFetchRequest::default()
    };
    let fetched = client.call_port(leader, &fetch, 1).await?;
    let acquired = &fetched
        .responses
        .first()?
        .partitions
        .first()?
        .acquired_records;
    let first_offset = acquired.first()?.first_offset;
    let last_offset = acquired.last()?.last_offset;
    let mut accept = ShareAcknowledgeRequest {
        group_id: fetch.group_id,
        member_id: fetch.member_id,
        share_session_epoch: 1,
        is_renew_ack: false,
        topics: fetch.topics,
    };
    accept.topics[0].partitions[0].acknowledgement_batches = vec![AcknowledgementBatch {
        first_offset,
        last_offset,
        acknowledge_types: vec![ACCEPT],
    }];
    client.call_port(leader, &accept, 1).await;
    Some(first_offset)
}
