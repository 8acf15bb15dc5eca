//! Creates the topics that clients ask for, and the internal topics of coordinators
//! (DefaultAutoTopicCreationManager).

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::protocol::{Message, StrBytes};

use super::context::{NodeServices, RequestContext};
use super::state::creation_failures::CreationFailures;
use super::text::topic_name;
use barnabas_base::logging::warn;
use barnabas_client::ControllerChannel;
use barnabas_config::release::Release;
use barnabas_config::{BrokerConfig, Membership};
use barnabas_coordinator::share_state::TopicCreator;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names;
use barnabas_metadata::own_topics::{Owner, schemas_options};
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::audit::Change;

const LOGGER: &str = "barnabas::api::auto_creation";

/// The longest time in milliseconds that the request of a client waits for the creation.
const TIMEOUT_MS: u16 = 3000;
const TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS as u64);

/// Asks the controller to create topics, and waits until the internal ones among them are in this
/// broker's metadata. Errors are only logged, since the client retries.
pub async fn create_topics(ctx: &RequestContext, names: &[&str]) {
    // Waiting for an election would delay the later requests of the connection.
    if names.is_empty() || !ctx.broker.controller.has_controller() {
        return;
    }
    let _ = clock::timeout(TIMEOUT, Box::pin(create_and_wait(ctx, names))).await;
}

async fn create_and_wait(ctx: &RequestContext, names: &[&str]) -> Option<()> {
    let options = ctx.node.options.current();
    let is_single = is_single_broker(&ctx.node, ctx.image(), &options.config);
    let release = ctx.image().features.release();
    let topics = names.iter().map(|name| {
        let declared = ctx.broker.declared_topics.read().get(*name).cloned();
        declared.unwrap_or_else(|| match ctx.image().owner_of(name) {
            Some(Owner::SchemaRegistry) => new_schemas_topic(&options.config, release, is_single),
            _ => new_topic(&options.config, release, is_single, name),
        })
    });
    let request = CreateTopicsRequest::default()
        .with_topics(topics.collect())
        .with_timeout_ms(TIMEOUT_MS.into());
    // A client needs no permission for the creation of its coordinator's topic.
    let mut results = if names.iter().all(|name| ctx.image().is_own_topic(name)) {
        ctx.broker
            .controller
            .call(&request, TIMEOUT)
            .await
            .ok()?
            .topics
    } else {
        ctx.forward(&request, CreateTopicsRequest::VERSIONS.max)
            .await
            .ok()?
            .topics
    };
    let created = results.iter().filter(|result| result.error_code == 0);
    let change = |name| Change::new("caused the automatic creation of a topic", name);
    ctx.requester()
        .log(created.clone().map(|topic| change(topic.name.as_str())));
    for created in created.filter(|it| ctx.image().is_own_topic(&it.name)) {
        warn_of_one_replica(&options.config, is_single, &created.name);
    }
    // Only internal topics that exist now remain in the list, and are waited for below.
    results.retain(|result| match ErrorCode::check(result.error_code) {
        Ok(()) | Err(ErrorCode::TopicAlreadyExists) => ctx.image().is_own_topic(&result.name),
        Err(code) => {
            let topic = result.name.as_str();
            let reason = result.error_message.as_deref();
            ctx.broker.creation_failures.log(topic, code, reason);
            false
        }
    });
    let mut metadata = ctx.node.metadata.clone();
    let known = metadata.wait_for(|it| {
        results
            .iter()
            .all(|topic| it.image.topics.topic_by_name(&topic.name).is_some())
    });
    known.await.ok().map(drop)
}

/// Creates an internal topic unless it exists, with the settings of an automatic creation.
pub async fn create_internal_topic(
    node: &NodeServices,
    controller: &ControllerChannel,
    name: &str,
) -> Result<(), Refusal> {
    let options = node.options.current();
    let image = node.metadata.borrow().image.clone();
    let is_single = is_single_broker(node, &image, &options.config);
    let release = image.features.release();
    let topic = match name {
        names::SCHEMAS_TOPIC => new_schemas_topic(&options.config, release, is_single),
        _ => new_topic(&options.config, release, is_single, name),
    };
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(TIMEOUT_MS.into());
    let response = controller.call(&request, TIMEOUT).await.ok();
    let result = response.and_then(|mut it| it.topics.pop());
    let result = result.ok_or(ErrorCode::RequestTimedOut)?;
    match ErrorCode::check(result.error_code) {
        Ok(()) => {
            warn_of_one_replica(&options.config, is_single, name);
            Ok(())
        }
        Err(ErrorCode::TopicAlreadyExists) => Ok(()),
        Err(code) => Err(Refusal::new(
            code,
            result.error_message.unwrap_or_default().to_string(),
        )),
    }
}

/// Returns the function with which a broker creates the topic of the share coordinator for itself.
pub fn share_state_creator(node: Arc<NodeServices>, controller: ControllerChannel) -> TopicCreator {
    let parts = Arc::new((node, controller, CreationFailures::default()));
    Box::new(move || {
        let parts = parts.clone();
        Box::pin(async move {
            let (node, controller, failures) = &*parts;
            let topic = names::SHARE_GROUP_STATE_TOPIC;
            if let Err(refusal) = create_internal_topic(node, controller, topic).await {
                failures.log(topic, refusal.code, refusal.message.as_deref());
            }
        })
    })
}

fn warn_of_one_replica(config: &BrokerConfig, is_single: bool, topic: &str) {
    if let Some(option) = reduced_option(config, is_single, topic) {
        warn!(
            "{topic} has one replica, because this node is alone and {option} is not set; \
             reassign its partitions when brokers are added"
        );
    }
}

/// Whether this node is the whole cluster, and nothing suggests that other brokers are about to
/// join. Without a controller listener, no other broker can join.
fn is_single_broker(node: &NodeServices, image: &MetadataImage, config: &BrokerConfig) -> bool {
    let expects_others = config.default_replication_factor > 1 || image.brokers.sorted().len() > 1;
    node.membership == Membership::Alone
        && (config.endpoints.controllers.is_empty() || !expects_others)
}

/// Returns the name of the option for the replication factor of an internal topic, if the topic
/// gets one replica instead: on a single broker on which that option is not set.
fn reduced_option(config: &BrokerConfig, is_single: bool, topic: &str) -> Option<&'static str> {
    let option = match topic {
        names::GROUP_METADATA_TOPIC | names::SCHEMAS_TOPIC => "offsets.topic.replication.factor",
        names::TRANSACTION_STATE_TOPIC => "transaction.state.log.replication.factor",
        names::SHARE_GROUP_STATE_TOPIC => "share.coordinator.state.topic.replication.factor",
        names::REMOTE_LOG_METADATA_TOPIC => {
            "rlmm.config.remote.log.metadata.topic.replication.factor"
        }
        _ => return None,
    };
    (is_single && !config.given.contains_key(option)).then_some(option)
}

fn topic_option(name: &'static str, value: String) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str(name))
        .with_value(Some(value.into()))
}

/// Describes the topic of the schema registry, which gets the replication factor of
/// `__consumer_offsets`.
fn new_schemas_topic(config: &BrokerConfig, release: Release, is_single: bool) -> CreatableTopic {
    let model = new_topic(config, release, is_single, names::GROUP_METADATA_TOPIC);
    let options = schemas_options(model.replication_factor.try_into().unwrap_or(1));
    let options = options.map(|(name, value)| topic_option(name, value.to_owned()));
    model
        .with_name(topic_name(names::SCHEMAS_TOPIC))
        .with_num_partitions(1)
        .with_configs(options.into())
}

/// Returns the partitions, replicas and options of any topic but that of the schema registry.
/// `is_single` is the result of `is_single_broker`.
fn new_topic(
    config: &BrokerConfig,
    release: Release,
    is_single: bool,
    name: &str,
) -> CreatableTopic {
    let is_reduced =
        Owner::by_name(name).is_some() && reduced_option(config, is_single, name).is_some();
    // A topic with one replica on a single broker gets a minimum ISR of 1, unless that is set.
    let reduce_min_isr = |option: &str, min_isr: i32, factor: i16| {
        let has_one_replica = is_single && (is_reduced || factor == 1);
        if has_one_replica && !config.given.contains_key(option) {
            1
        } else {
            min_isr
        }
    };
    let (num_partitions, replication_factor, configs) = match name {
        names::GROUP_METADATA_TOPIC => {
            let factor = config.offsets_topic_replication_factor;
            let segment_bytes = config.offsets_topic_segment_bytes.to_string();
            let configs = vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("segment.bytes", segment_bytes),
            ];
            (config.offsets_topic_num_partitions, factor, configs)
        }
        names::TRANSACTION_STATE_TOPIC => {
            let factor = config.transaction_state_log_replication_factor;
            let min_isr = config.transaction_state_log_min_isr;
            let min_isr = reduce_min_isr("transaction.state.log.min.isr", min_isr, factor);
            let segment_bytes = config.transaction_state_log_segment_bytes.to_string();
            let configs = vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "uncompressed".to_owned()),
                ("unclean.leader.election.enable", "false".to_owned()),
                ("min.insync.replicas", min_isr.to_string()),
                ("segment.bytes", segment_bytes),
            ];
            (config.transaction_state_log_num_partitions, factor, configs)
        }
        names::SHARE_GROUP_STATE_TOPIC => {
            let factor = config.share_coordinator_state_topic_replication_factor;
            let min_isr = config.share_coordinator_state_topic_min_isr.into();
            let min_isr = reduce_min_isr("share.coordinator.state.topic.min.isr", min_isr, factor);
            let segment_bytes = config.share_coordinator_state_topic_segment_bytes;
            let configs = vec![
                ("cleanup.policy", "delete".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("min.insync.replicas", min_isr.to_string()),
                ("retention.ms", "-1".to_owned()),
                ("segment.bytes", segment_bytes.to_string()),
            ];
            (
                config.share_coordinator_state_topic_num_partitions,
                factor,
                configs,
            )
        }
        names::REMOTE_LOG_METADATA_TOPIC => {
            let factor = config.rlmm_config_remote_log_metadata_topic_replication_factor;
            let option = "rlmm.config.remote.log.metadata.topic.min.isr";
            let min_isr = reduce_min_isr(
                option,
                config.rlmm_config_remote_log_metadata_topic_min_isr,
                factor,
            );
            let configs = vec![
                ("cleanup.policy", "delete".to_owned()),
                ("min.insync.replicas", min_isr.to_string()),
                ("remote.storage.enable", "false".to_owned()),
                ("retention.ms", "-1".to_owned()),
                ("unclean.leader.election.enable", "false".to_owned()),
            ];
            (
                config.rlmm_config_remote_log_metadata_topic_num_partitions,
                factor,
                configs,
            )
        }
        _ => {
            // With -1, the controller applies its own default (KIP-1211). That may differ from the
            // broker's, so the broker's is used while the cluster's release is below 4.3.
            let own_or_default = |option: &str, value: i32| {
                if release < Release::V4_3 || config.given.contains_key(option) {
                    value
                } else {
                    -1
                }
            };
            let partitions = own_or_default("num.partitions", config.num_partitions);
            let factor = config.default_replication_factor;
            let factor = own_or_default("default.replication.factor", factor);
            (
                partitions,
                factor.try_into().unwrap_or(i16::MAX),
                Vec::new(),
            )
        }
    };
    let configs = configs.into_iter();
    let configs = configs.map(|(name, value)| topic_option(name, value));
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(num_partitions)
        .with_replication_factor(if is_reduced { 1 } else { replication_factor })
        .with_configs(configs.collect())
}
