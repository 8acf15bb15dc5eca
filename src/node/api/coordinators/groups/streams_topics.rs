//! Creates the internal topics of a streams group in the name of a member, whatever
//! `auto.create.topics.enable` says (`DefaultAutoTopicCreationManager.createStreamsInternalTopics`).

use std::collections::HashMap;
use std::time::Duration;

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::protocol::Message;

use barnabas_api_common::context::RequestContext;
use barnabas_api_common::text::{to_str_bytes, topic_name};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::streams::TopicInfo;
use barnabas_security::acl::{Operation, Resource};

const TIMEOUT_MS: i32 = 30_000;

/// Starts the creation of missing topics in the background. Returns text to append to the member's
/// status: a missing permission, or recent failures. The heartbeat does not wait, because the
/// member's session must not depend on the controller.
pub(super) fn start_creation(
    ctx: &RequestContext,
    missing: &[TopicInfo],
    heartbeat_interval_ms: i32,
) -> Option<String> {
    if !ctx.may_quietly(Operation::Create, Resource::Cluster) {
        let names = missing.iter().map(|it| &*it.name);
        let denied = names.filter(|name| !ctx.may(Operation::Create, Resource::Topic(name)));
        let denied = Vec::from_iter(denied).join(", ");
        if !denied.is_empty() {
            return Some(format!("; Unauthorized to CREATE on topics {denied}."));
        }
    }
    let claim = ctx.broker.streams_topics.claim(missing, clock::now());
    if !claim.topics.is_empty() {
        let backoff = 2 * Duration::from_millis(heartbeat_interval_ms.unsigned_abs().into());
        let creation = create(ctx.clone(), claim.topics, backoff);
        ctx.node
            .shutdown
            .spawn_until_stopped("topics-of-streams-group", creation);
    }
    let failures = claim.failures.join(", ");
    (!failures.is_empty()).then(|| format!("; Creation failed: {failures}."))
}

/// Forwards the creation to the controller. A topic that fails is not tried again for `backoff`.
async fn create(ctx: RequestContext, topics: Vec<TopicInfo>, backoff: Duration) {
    let request = CreateTopicsRequest::default()
        .with_topics(topics.iter().map(creatable_topic).collect())
        .with_timeout_ms(TIMEOUT_MS);
    let response = Box::pin(ctx.forward(&request, CreateTopicsRequest::VERSIONS.max)).await;
    let results = response.iter().flat_map(|it| &it.topics);
    let results: HashMap<_, _> = results.map(|it| (it.name.as_str(), it)).collect();
    let retry_at = clock::now() + backoff;
    for topic in &topics {
        let (outcome, message) = match (&response, results.get(&*topic.name)) {
            (Err(refusal), _) => (Err(refusal.code), None),
            (Ok(_), None) => (Err(ErrorCode::UnknownServerError), None),
            (Ok(_), Some(it)) => (ErrorCode::check(it.error_code), it.error_message.as_deref()),
        };
        let error = outcome
            .err()
            .filter(|it| *it != ErrorCode::TopicAlreadyExists);
        if let Some(code) = error {
            ctx.broker.creation_failures.log(&topic.name, code, message);
        }
        let reason = error.map(|code| message.unwrap_or_else(|| code.message()));
        ctx.broker
            .streams_topics
            .finish(&topic.name, reason, retry_at);
    }
}

fn creatable_topic(topic: &TopicInfo) -> CreatableTopic {
    let configs = topic.topic_configs.iter().map(|it| {
        CreatableTopicConfig::default()
            .with_name(to_str_bytes(&it.key))
            .with_value(Some(to_str_bytes(&it.value)))
    });
    CreatableTopic::default()
        .with_name(topic_name(&topic.name))
        .with_num_partitions(topic.partitions)
        .with_replication_factor(match topic.replication_factor {
            // Streams uses 0 for the default replication factor, and CreateTopics uses -1.
            0 => -1,
            own => own,
        })
        .with_configs(configs.collect())
}
