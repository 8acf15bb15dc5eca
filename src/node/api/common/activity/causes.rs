//! Finds the cause of an error in a response. This runs only for errors that are recorded.
//!
//! A missing permission is derived from the API, since the controller decides on forwarded requests.
//! It is confirmed with the ACLs wherever the name of the resource is known.

use crate::context::NodeContext;
use barnabas_base::text::is_shortened;
use barnabas_net::activity::{Cause, Refused};
use barnabas_protocol::error::ErrorCode;
use barnabas_security::acl::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, Read,
    Write,
};
use barnabas_security::acl::Resource;

pub(super) fn find_cause(ctx: &NodeContext, refused: &Refused) -> Option<Cause> {
    let [topic, group] =
        [&refused.topic, &refused.group].map(|name| name.as_deref().filter(|it| !is_shortened(it)));
    let api = ctx.api_name;
    let (needed, named, resource): (&[Operation], _, _) = match refused.error {
        Some(ErrorCode::MessageTooLarge) => return too_large(ctx, topic?, "max.message.bytes"),
        Some(ErrorCode::RecordListTooLarge) => return too_large(ctx, topic?, "segment.bytes"),
        Some(ErrorCode::UnknownTopicOrPartition) => {
            let id = ctx.image().topics.topic_id(topic?);
            return id.is_none().then_some(Cause::MissingTopic);
        }
        Some(ErrorCode::TopicAuthorizationFailed) => {
            let resource = topic.map_or("a topic", |_| "the topic");
            (needed_on_topic(api), topic.map(Resource::Topic), resource)
        }
        Some(ErrorCode::GroupAuthorizationFailed) => (
            needed_on_group(api),
            group.map(Resource::Group),
            "the group",
        ),
        Some(ErrorCode::ClusterAuthorizationFailed) if api == "InitProducerId" => {
            (&[Write], Some(Resource::AnyTopic), "any topic")
        }
        Some(ErrorCode::ClusterAuthorizationFailed) => (
            needed_on_cluster(api),
            Some(Resource::Cluster),
            "the cluster",
        ),
        Some(ErrorCode::TransactionalIdAuthorizationFailed) => (
            needed_on_transactional_id(api),
            None,
            "the transactional id",
        ),
        Some(_) | None => return None,
    };
    // Without an authorizer, such an error is an injected fault.
    ctx.node.authorizer.as_ref()?;
    let is_missing =
        |operation: &Operation| named.is_none_or(|it| !ctx.may_quietly(*operation, it));
    let operation = needed.iter().copied().find(is_missing)?;
    Some(Cause::MissingPermission {
        operation,
        resource,
    })
}

/// Returns the size that `RequestWatcher::keep_size` has stored for the last oversized batch of
/// `topic` on this connection. `option` is the topic option that the batch exceeded.
fn too_large(ctx: &NodeContext, topic: &str, option: &'static str) -> Option<Cause> {
    let batches = ctx.session.client.get()?.oversized_batches.lock();
    let batch = batches.iter().find(|it| &*it.topic == topic)?;
    Some(Cause::TooLarge {
        bytes: batch.bytes,
        option,
        bytes_max: batch.bytes_max,
    })
}

/// The operations whose absence can make `api` fail with TOPIC_AUTHORIZATION_FAILED. The next three
/// functions do the same for the other resource types.
fn needed_on_topic(api: &str) -> &'static [Operation] {
    match api {
        "Produce" | "AddPartitionsToTxn" => &[Write],
        "Fetch" | "ShareFetch" | "ShareAcknowledge" | "DescribeProducers" => &[Read],
        "OffsetCommit" | "TxnOffsetCommit" | "OffsetDelete" => &[Read],
        "AlterShareGroupOffsets" | "DeleteShareGroupOffsets" => &[Read],
        "Metadata" => &[Describe, Create],
        "CreateTopics" => &[Create],
        "CreatePartitions" => &[Alter],
        "DeleteTopics" | "DeleteRecords" => &[Delete],
        "DescribeConfigs" => &[DescribeConfigs],
        "AlterConfigs" | "IncrementalAlterConfigs" => &[AlterConfigs],
        _ => &[Describe],
    }
}

fn needed_on_group(api: &str) -> &'static [Operation] {
    match api {
        "DeleteGroups" | "OffsetDelete" | "DeleteShareGroupOffsets" => &[Delete],
        "DescribeConfigs" => &[DescribeConfigs],
        "AlterConfigs" | "IncrementalAlterConfigs" => &[AlterConfigs],
        "FindCoordinator" | "OffsetFetch" => &[Describe],
        _ if api.contains("Describe") => &[Describe],
        _ => &[Read],
    }
}

fn needed_on_cluster(api: &str) -> &'static [Operation] {
    match api {
        "DescribeConfigs" | "DescribeClientQuotas" | "ListConfigResources" => &[DescribeConfigs],
        "AlterConfigs" | "IncrementalAlterConfigs" | "AlterClientQuotas" => &[AlterConfigs],
        "DescribeAcls" | "DescribeLogDirs" | "DescribeQuorum" => &[Describe],
        "DescribeUserScramCredentials" | "ListPartitionReassignments" => &[Describe],
        "CreateAcls" | "DeleteAcls" | "AlterUserScramCredentials" | "UpdateFeatures" => &[Alter],
        "AlterPartitionReassignments" | "AlterReplicaLogDirs" | "ElectLeaders" => &[Alter],
        "AddRaftVoter" | "RemoveRaftVoter" | "UnregisterBroker" | "WriteTxnMarkers" => &[Alter],
        "AddPartitionsToTxn" | "FindCoordinator" => &[ClusterAction],
        _ => &[],
    }
}

fn needed_on_transactional_id(api: &str) -> &'static [Operation] {
    match api {
        "FindCoordinator" | "DescribeTransactions" => &[Describe],
        _ => &[Write],
    }
}
