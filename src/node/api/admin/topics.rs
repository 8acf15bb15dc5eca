//! CreateTopics: versions 2-7. DeleteTopics: versions 1-6. CreatePartitions: versions 0-3.
//!
//! - CreateTopics: v4 -1 for default values (KIP-464) · v5 the options of created topics (KIP-525)
//!   · v7 topic ids (KIP-516). The response is sent once the new metadata is committed and applied
//!   on this broker.
//! - DeleteTopics: v3 TOPIC_DELETION_DISABLED · v5 error messages · v6 topic ids (KIP-516). The
//!   response is sent once the topic's name can be used again; its files are deleted later.
//! - THROTTLING_QUOTA_EXCEEDED (KIP-599) exists from CreateTopics v6, DeleteTopics v5 and
//!   CreatePartitions v3 on. Older requests are executed, and their client is delayed.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsAssignment;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::table::AdminApis;
use barnabas_api_common::context::wait_until_applied;
use barnabas_api_common::controller::{ControllerContext, RequestOrigin, check_timeout};
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::storing::ENTRY_BYTES;
use barnabas_api_common::text::{
    error_message, invalid_request, specific_error_message, topic_name,
};
use barnabas_api_common::throttle::throttle_time_ms;
use barnabas_base::{NodeId, TopicId};
use barnabas_config::describe;
use barnabas_controller::requests::{
    CreatePartitions, CreateTopics, CreatedTopic, DeleteTopicResult, DeleteTopics, NewPartitions,
    NewTopic, ReplicaAssignment, TopicNameOrId,
};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names;
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::quota::mutations::MutationQuota;

fn carries_created_topic(version: i16) -> bool {
    version >= 5
}

fn carries_topic_id(version: i16) -> bool {
    version >= 7
}

fn carries_topic_states(version: i16) -> bool {
    version >= 6
}

/// The client's quota for creating and deleting partitions. From version `strict_since` on, topics
/// beyond the quota are refused; older versions are only delayed.
fn mutation_quota(ctx: &ControllerContext, strict_since: i16) -> MutationQuota {
    let throttle = ctx.throttle.as_ref();
    let quota = throttle.map(|it| it.mutation_quota(ctx.version >= strict_since));
    quota.unwrap_or_default()
}

fn remaining_delay_ms(quota: &MutationQuota) -> i32 {
    throttle_time_ms(quota.delay(clock::now()))
}

/// The error message for one topic. Kafka has none for an exceeded quota.
fn topic_error_message(refusal: &Refusal) -> Option<StrBytes> {
    error_message(refusal).filter(|_| refusal.code != ErrorCode::ThrottlingQuotaExceeded)
}

impl Refuse<AdminApis> for CreateTopicsRequest {
    type Response = CreateTopicsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> CreateTopicsResponse {
        let topics = self.topics.iter().map(|topic| {
            refused_topic_result(&topic.name, refusal)
                .with_error_message(specific_error_message(refusal))
        });
        CreateTopicsResponse::default().with_topics(topics.collect())
    }
}

pub(crate) async fn create(
    ctx: ControllerContext,
    request: Arc<CreateTopicsRequest>,
) -> Result<Reply<CreateTopicsResponse>, Refusal> {
    // A broker creates the topics of its coordinators with no client's permission.
    let may_create_all = matches!(ctx.origin, RequestOrigin::ThisNode)
        || ctx.may_on_all_topics(Operation::Create)?;
    let may_create =
        |name: &&str| may_create_all || ctx.may(Operation::Create, Resource::Topic(name));
    let names = request.topics.iter().map(|topic| topic.name.as_str());
    let valid = occurring_once(names).filter(|name| *name != names::CLUSTER_METADATA_TOPIC);
    let (allowed, refused): (HashSet<&str>, HashSet<&str>) = valid.partition(may_create);
    // If all topics are invalid, their own errors take precedence over a timeout.
    if !allowed.is_empty() {
        check_timeout(request.timeout_ms)?;
    }
    let topics = request.topics.iter();
    let topics = topics.filter(|topic| !refused.contains(topic.name.as_str()));
    if let Some(throttle) = ctx
        .throttle
        .as_ref()
        .filter(|_| is_for_own_topics(&ctx, &request))
    {
        throttle.exempt();
    }
    let default = ctx.node.options.current().config.num_partitions;
    let new = topics.clone().filter(|it| {
        !ctx.image().is_own_topic(&it.name) && ctx.image().topics.topic_by_name(&it.name).is_none()
    });
    // With -1, a topic has either explicit assignments or the default number of partitions.
    let counts = new.map(|it| match it.num_partitions {
        -1 => it.assignments.len().max(default.try_into().unwrap_or(0)),
        count => count.try_into().unwrap_or(0),
    });
    if !request.validate_only {
        admit_partitions(&ctx, counts.sum())?;
    }
    let quota = mutation_quota(&ctx, 6);
    let controller_request = CreateTopics {
        topics: topics.map(new_topic).collect(),
        quota: quota.clone(),
        validate_only: request.validate_only,
    };
    let results = if controller_request.topics.is_empty() {
        Vec::new()
    } else {
        ctx.send_to_controller(controller_request).await?
    };
    let topics = results.into_iter().map(|(name, result)| match result {
        Ok(created) => created_topic_result(&ctx, &name, &created),
        Err(refusal) => refused_topic_result(&name, &refusal),
    });
    let refusal = Refusal::new(ErrorCode::TopicAuthorizationFailed, "Authorization failed.");
    let refused = refused.into_iter();
    let refused = refused.map(|name| refused_topic_result(name, &refusal));
    Ok(CreateTopicsResponse::default()
        .with_throttle_time_ms(remaining_delay_ms(&quota))
        .with_topics(topics.chain(refused).collect())
        .into())
}

/// Whether a broker is creating internal topics. Such a request is exempt from quotas, because a
/// pause of the broker's connection would delay the requests that it forwards for other clients.
fn is_for_own_topics(ctx: &ControllerContext, request: &CreateTopicsRequest) -> bool {
    matches!(ctx.origin, RequestOrigin::Connection)
        && request
            .topics
            .iter()
            .all(|it| ctx.image().is_own_topic(&it.name))
        && ctx.may_quietly(Operation::ClusterAction, Resource::Cluster)
}

/// Refuses `count` new partitions if the node's memory is too short for this client to add them.
fn admit_partitions(ctx: &ControllerContext, count: usize) -> Result<(), Refusal> {
    match count.min(u32::MAX as usize) {
        0 => Ok(()),
        count => ctx.admit_stored(count * ENTRY_BYTES, ErrorCode::PolicyViolation),
    }
}

/// Returns the items that occur exactly once, in any order.
fn occurring_once<T: Eq + Hash>(all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    let mut times: HashMap<T, usize> = HashMap::new();
    for item in all {
        *times.entry(item).or_default() += 1;
    }
    let once = times.into_iter().filter(|(_, times)| *times == 1);
    once.map(|(item, _)| item)
}

fn new_topic(topic: &CreatableTopic) -> NewTopic {
    let assignments = topic.assignments.iter().map(|it| ReplicaAssignment {
        partition: it.partition_index,
        replicas: it.broker_ids.iter().map(|id| NodeId(id.0)).collect(),
    });
    let configs = topic.configs.iter().map(|config| {
        let value = config.value.as_ref().map(|value| value.to_string());
        (config.name.to_string(), value)
    });
    NewTopic {
        name: topic.name.to_string(),
        num_partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

fn created_topic_result(
    ctx: &ControllerContext,
    name: &str,
    created: &CreatedTopic,
) -> CreatableTopicResult {
    let mut result = CreatableTopicResult::default()
        .with_name(topic_name(name))
        .with_error_message(None);
    if carries_topic_id(ctx.version) {
        result.topic_id = created.topic_id.0.into();
    }
    if !carries_created_topic(ctx.version) {
        return result;
    }
    if ctx.may_quietly(Operation::DescribeConfigs, Resource::Topic(name)) {
        let options = ctx.node.options.current();
        let release = ctx.image().features.release();
        let entries = describe::describe_created_topic(&created.configs, &options.layers, release);
        let configs = entries.into_iter().map(|entry| {
            CreatableTopicConfigs::default()
                .with_name(StrBytes::from_string(entry.name))
                .with_value(entry.value.map(StrBytes::from_string))
                .with_read_only(entry.read_only)
                .with_config_source(entry.source.id())
                .with_is_sensitive(entry.sensitive)
        });
        result.num_partitions = created.num_partitions;
        result.replication_factor = created.replication_factor;
        result.configs = Some(configs.collect());
    } else {
        result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
    }
    result
}

fn refused_topic_result(name: &str, refusal: &Refusal) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(topic_name(name))
        .with_error_code(refusal.code.code())
        .with_error_message(topic_error_message(refusal))
}

impl Refuse<AdminApis> for DeleteTopicsRequest {
    type Response = DeleteTopicsResponse;

    fn refuse(&self, version: i16, refusal: &Refusal) -> DeleteTopicsResponse {
        let results = topic_refs(self, version).into_iter().map(|topic| {
            let result = Err(refusal.clone());
            deletion_result(version, DeleteTopicResult { topic, result }).with_error_message(None)
        });
        DeleteTopicsResponse::default().with_responses(results.collect())
    }
}

pub(crate) async fn delete(
    ctx: ControllerContext,
    request: Arc<DeleteTopicsRequest>,
) -> Result<Reply<DeleteTopicsResponse>, Refusal> {
    if !ctx.node.options.current().config.delete_topic_enable {
        return Err(match ctx.version {
            ..3 => ErrorCode::InvalidRequest.into(),
            _ => ErrorCode::TopicDeletionDisabled.into(),
        });
    }
    let topics = topic_refs(&request, ctx.version);
    let named = topics.iter().map(|topic| (&topic.name, topic.topic_id));
    // If all topics are invalid, their own errors take precedence over a timeout.
    if occurring_once(named).any(|(name, id)| name.is_some() != id.is_some()) {
        check_timeout(request.timeout_ms)?;
    }
    let (topics, refused) = if ctx.may_on_all_topics(Operation::Delete)? {
        (topics, Vec::new())
    } else {
        authorize_deletions(&ctx, topics).await
    };
    let is_missing = |it: &DeleteTopicResult| {
        let error = it.result.as_ref().err();
        error.is_some_and(|it| it.code != ErrorCode::TopicAuthorizationFailed)
    };
    let quota = mutation_quota(&ctx, 5);
    let controller_request = DeleteTopics {
        topics,
        quota: quota.clone(),
    };
    // Only the active controller may report that a topic is missing.
    let results = if controller_request.topics.is_empty() && !refused.iter().any(is_missing) {
        Vec::new()
    } else {
        ctx.send_to_controller(controller_request).await?
    };
    let results = results.into_iter().chain(refused);
    let results = results.map(|result| deletion_result(ctx.version, result));
    Ok(DeleteTopicsResponse::default()
        .with_throttle_time_ms(remaining_delay_ms(&quota))
        .with_responses(results.collect())
        .into())
}

/// Splits topics into those for the controller, which the client may delete or which are invalid,
/// and the refused ones. A topic that is refused as missing must not reach the controller, which
/// may have created it by then.
async fn authorize_deletions(
    ctx: &ControllerContext,
    topics: Vec<TopicNameOrId>,
) -> (Vec<TopicNameOrId>, Vec<DeleteTopicResult>) {
    // A client may know the id of a topic as soon as it is committed.
    let committed = *ctx.node.quorum.high_watermark().borrow();
    wait_until_applied(&ctx.node.metadata, committed).await;
    let image = ctx.node.metadata.borrow().image.clone();
    let once: HashSet<TopicNameOrId> = occurring_once(topics.iter().cloned()).collect();
    let mut allowed = Vec::new();
    let mut refused = Vec::new();
    for topic in topics {
        match refused_deletion(ctx, &image, &topic).filter(|_| once.contains(&topic)) {
            Some((name, code)) => refused.push(DeleteTopicResult {
                topic: TopicNameOrId { name, ..topic },
                result: Err(code.into()),
            }),
            None => allowed.push(topic),
        }
    }
    (allowed, refused)
}

/// Returns `None` if a deletion may go to the controller. Otherwise returns the topic's name, if
/// the client may learn it, and the error. A deletion by name also needs the permission to describe
/// (`ControllerApis.deleteTopics`).
fn refused_deletion(
    ctx: &ControllerContext,
    image: &MetadataImage,
    topic: &TopicNameOrId,
) -> Option<(Option<String>, ErrorCode)> {
    let name = match (&topic.name, topic.topic_id) {
        (Some(name), None) => name.as_str(),
        (None, Some(id)) => match image.topics.topic_by_id(id) {
            Some(found) => &found.name,
            None => return Some((None, ErrorCode::UnknownTopicId)),
        },
        (Some(_), Some(_)) | (None, None) => return None,
    };
    let is_visible = ctx.visible(Resource::Topic(name));
    let is_by_name = topic.name.is_some();
    let may = |operation| ctx.may(operation, Resource::Topic(name));
    if may(Operation::Delete) && (!is_by_name || may(Operation::Describe)) {
        return None;
    }
    let code = if is_visible && image.topics.topic_by_name(name).is_none() {
        ErrorCode::UnknownTopicOrPartition
    } else {
        ErrorCode::TopicAuthorizationFailed
    };
    Some(((is_by_name || is_visible).then(|| name.to_owned()), code))
}

fn topic_refs(request: &DeleteTopicsRequest, version: i16) -> Vec<TopicNameOrId> {
    if carries_topic_states(version) {
        return request.topics.iter().map(topic_ref).collect();
    }
    let by_name = request.topic_names.iter().map(|name| TopicNameOrId {
        name: Some(name.to_string()),
        topic_id: None,
    });
    by_name.collect()
}

fn topic_ref(topic: &DeleteTopicState) -> TopicNameOrId {
    let id = topic.topic_id;
    TopicNameOrId {
        name: topic.name.as_ref().map(|name| name.to_string()),
        topic_id: (!id.is_nil()).then(|| TopicId(id.into())),
    }
}

fn deletion_result(version: i16, deleted: DeleteTopicResult) -> DeletableTopicResult {
    let name = deleted.topic.name.as_deref().map(topic_name);
    let mut result = DeletableTopicResult::default();
    if carries_topic_states(version) {
        result.name = name;
        result.topic_id = deleted.topic.topic_id.unwrap_or(TopicId::ZERO).0.into();
    } else {
        // A topic name in the response may be null only since v6.
        result.name = Some(name.unwrap_or_default());
    }
    if let Err(refusal) = deleted.result {
        result.error_code = refusal.code.code();
        if version >= 5 {
            result.error_message = topic_error_message(&refusal);
        }
    }
    result
}

impl Refuse<AdminApis> for CreatePartitionsRequest {
    type Response = CreatePartitionsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> CreatePartitionsResponse {
        let refused = Err(refusal.clone());
        let topics = self.topics.iter();
        let results = topics.map(|topic| create_partitions_result(&topic.name, &refused));
        CreatePartitionsResponse::default().with_results(results.collect())
    }
}

pub(crate) async fn create_partitions(
    ctx: ControllerContext,
    request: Arc<CreatePartitionsRequest>,
) -> Result<Reply<CreatePartitionsResponse>, Refusal> {
    ctx.require_acls(Operation::Alter)?;
    let mut times: HashMap<&str, usize> = HashMap::new();
    for topic in &request.topics {
        *times.entry(topic.name.as_str()).or_default() += 1;
    }
    let topics = request.topics.iter();
    let once = topics.filter(|topic| times[topic.name.as_str()] == 1);
    let (allowed, refused): (Vec<_>, Vec<_>) =
        once.partition(|topic| ctx.may(Operation::Alter, Resource::Topic(&topic.name)));
    if !allowed.is_empty() {
        check_timeout(request.timeout_ms)?;
    }
    let added = allowed.iter().filter_map(|it| {
        let topic = ctx.image().topics.topic_by_name(&it.name)?;
        usize::try_from(it.count)
            .ok()?
            .checked_sub(topic.partitions.len())
    });
    if !request.validate_only {
        admit_partitions(&ctx, added.sum())?;
    }
    let node_ids = |it: &CreatePartitionsAssignment| {
        let ids = it.broker_ids.iter();
        ids.map(|id| NodeId(id.0)).collect()
    };
    let topics = allowed.into_iter().map(|topic| {
        let assignments = topic.assignments.as_ref();
        NewPartitions {
            name: topic.name.to_string(),
            count: topic.count,
            assignments: assignments.map(|all| all.iter().map(node_ids).collect()),
        }
    });
    let quota = mutation_quota(&ctx, 3);
    let controller_request = CreatePartitions {
        topics: topics.collect(),
        quota: quota.clone(),
        validate_only: request.validate_only,
    };
    let mut results = if controller_request.topics.is_empty() {
        Vec::new()
    } else {
        ctx.send_to_controller(controller_request).await?
    };
    let denied = || Err(ErrorCode::TopicAuthorizationFailed.into());
    let refused = refused.into_iter();
    results.extend(refused.map(|topic| (topic.name.to_string(), denied())));
    let duplicate = || Err(invalid_request("Duplicate topic name."));
    let twice = times.iter().filter(|(_, times)| **times > 1);
    results.extend(twice.map(|(name, _)| ((*name).to_owned(), duplicate())));
    let results = results.iter();
    let results = results.map(|(name, result)| create_partitions_result(name, result));
    Ok(CreatePartitionsResponse::default()
        .with_throttle_time_ms(remaining_delay_ms(&quota))
        .with_results(results.collect())
        .into())
}

fn create_partitions_result(
    name: &str,
    result: &Result<(), Refusal>,
) -> CreatePartitionsTopicResult {
    let response = CreatePartitionsTopicResult::default().with_name(topic_name(name));
    match result {
        Ok(()) => response,
        Err(refusal) => response
            .with_error_code(refusal.code.code())
            .with_error_message(specific_error_message(refusal)),
    }
}
