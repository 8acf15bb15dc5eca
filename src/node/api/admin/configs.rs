//! DescribeConfigs: versions 1-4. ListConfigResources: versions 0-1.
//!
//! - DescribeConfigs: v1 sources and synonyms (KIP-226) · v3 types and documentation (KIP-569)
//! - ListConfigResources: v0 client metrics only (KIP-1000) · v1 all resource types (KIP-1142)

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, ListConfigResourcesRequest,
    ListConfigResourcesResponse,
};
use kafka_protocol::protocol::{Encodable, StrBytes};

use super::loggers;
use crate::table::AdminApis;
use barnabas_api_common::context::NodeContext;
use barnabas_api_common::listing::Listing;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{error_message, invalid_request};
use barnabas_config::OptionValues;
use barnabas_config::describe::{self, ConfigEntry};
use barnabas_config::options::EffectiveOptions;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::names;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{self, Operation};

/// The memory of one described option, with its synonyms, its documentation and their encoding.
const ENTRY_BYTES: usize = 1024;
/// The typical size of a topic's description. A shorter one counts as this size too, since it takes
/// as long to build.
const RESOURCE_BYTES: usize = 2 << 10;

impl Refuse<AdminApis> for DescribeConfigsRequest {
    type Response = DescribeConfigsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> DescribeConfigsResponse {
        let resources = self.resources.iter();
        let results = resources.map(|resource| refused_resource(resource, refusal));
        DescribeConfigsResponse::default().with_results(results.collect())
    }
}

pub(crate) async fn describe(
    ctx: NodeContext,
    request: Arc<DescribeConfigsRequest>,
) -> Result<Reply<DescribeConfigsResponse>, Refusal> {
    if request.resources.iter().any(|it| kind_of(it).is_none()) {
        return Err(ErrorCode::InvalidRequest.into());
    }
    let options = ctx.node.options.current();
    let limits = &ctx.node.budgets.limits;
    let mut listing = Listing::new(&ctx);
    listing
        .expect(request.resources.len() * RESOURCE_BYTES)
        .await;
    let mut seen = HashSet::new();
    let mut topics = HashSet::new();
    let mut entries_left = limits.one_request / ENTRY_BYTES;
    // The last eighth of the limit is kept for the error entries of the remaining resources.
    let mut bytes_left = limits.one_listing / 8 * 7;
    for resource in &request.resources {
        let name = &resource.resource_name;
        let keys = &resource.configuration_keys;
        // Duplicates in a request are described once, since a description is much larger than a name.
        if !seen.insert((resource.resource_type, name, keys)) {
            continue;
        }
        // The first description of a topic is exempt from `entries_left`, because a topic has to
        // exist. A request can invent any number of other resources.
        let is_counted = kind_of(resource) != Some(ResourceType::Topic) || !topics.insert(name);
        let described = if (is_counted && entries_left == 0) || bytes_left == 0 {
            Err(invalid_request(
                "The response exceeds request.memory.max.bytes.",
            ))
        } else {
            describe_resource(&ctx, &options, resource)
        };
        let result = match described {
            Ok(entries) => {
                if is_counted {
                    entries_left = entries_left.saturating_sub(entries.len());
                }
                let keys = Vec::from_iter(keys.iter().flatten().map(|key| key.to_string()));
                let entries = describe::retain_named(entries, &keys);
                described_resource(&request, ctx.version, resource, entries)
            }
            Err(refusal) => refused_resource(resource, &refusal),
        };
        let bytes = result.compute_size(ctx.version).unwrap_or(0);
        bytes_left = bytes_left.saturating_sub(bytes);
        listing.push(result, bytes.max(RESOURCE_BYTES)).await;
    }
    Ok(listing.finish(DescribeConfigsResponse::default()).await)
}

fn kind_of(resource: &DescribeConfigsResource) -> Option<ResourceType> {
    ResourceType::from_code(resource.resource_type)
}

/// Returns an error if the client may not describe or change the options of a resource. Those of
/// brokers and of client metrics belong to the cluster.
pub(super) fn authorize_options(
    ctx: &NodeContext,
    operation: Operation,
    resource: &Resource,
) -> Result<(), ErrorCode> {
    let resource = match resource.kind {
        ResourceType::Topic => acl::Resource::Topic(&resource.name),
        ResourceType::Group => acl::Resource::Group(&resource.name),
        ResourceType::Broker | ResourceType::BrokerLogger | ResourceType::ClientMetrics => {
            acl::Resource::Cluster
        }
    };
    ctx.authorize(operation, resource)
}

fn describe_resource(
    ctx: &NodeContext,
    options: &EffectiveOptions,
    requested: &DescribeConfigsResource,
) -> Result<Vec<ConfigEntry>, Refusal> {
    let name = requested.resource_name.as_str();
    // As in Kafka, an unknown resource type fails the whole request.
    let kind = ResourceType::from_code(requested.resource_type).ok_or(ErrorCode::InvalidRequest)?;
    let resource = Resource::new(kind, name);
    authorize_options(ctx, Operation::DescribeConfigs, &resource)?;
    let own = own_options(ctx, &resource);
    let layers = &options.layers;
    let config = &options.config;
    let release = ctx.image().features.release();
    let all = match kind {
        ResourceType::Topic => {
            names::validate_topic_name(name)?;
            if ctx.image().topics.topic_by_name(name).is_none() {
                return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, ""));
            }
            describe::describe_topic(&own, layers, config, release)
        }
        ResourceType::Broker if name.is_empty() => describe::describe_cluster_default(layers),
        ResourceType::Broker => {
            let expected = |own| format!("broker id, expected {own} or empty string,");
            ctx.check_own_id(name, "Broker", expected)?;
            describe::describe_node(layers, config, release)
        }
        ResourceType::BrokerLogger => loggers::describe(ctx, name)?,
        ResourceType::ClientMetrics if name.is_empty() => {
            let message = "Client metrics subscription name must not be empty";
            return Err(invalid_request(message));
        }
        ResourceType::ClientMetrics => describe::describe_client_metrics(&own),
        ResourceType::Group if name.is_empty() => {
            return Err(invalid_request("Group name must not be empty"));
        }
        ResourceType::Group => describe::describe_group(&own, layers, config, release),
    };
    Ok(all)
}

/// The options that are set for a resource itself.
pub(super) fn own_options(ctx: &NodeContext, resource: &Resource) -> OptionValues {
    let own = ctx.image().configs.options_of(resource);
    own.map_or_else(OptionValues::new, |own| OptionValues::clone(own))
}

fn described_resource(
    request: &DescribeConfigsRequest,
    version: i16,
    resource: &DescribeConfigsResource,
    entries: Vec<ConfigEntry>,
) -> DescribeConfigsResult {
    let entries = entries.into_iter();
    let configs = entries.map(|entry| described_option(request, version, entry));
    DescribeConfigsResult::default()
        .with_error_message(Some(StrBytes::new()))
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone())
        .with_configs(configs.collect())
}

fn described_option(
    request: &DescribeConfigsRequest,
    version: i16,
    entry: ConfigEntry,
) -> DescribeConfigsResourceResult {
    let mut result = DescribeConfigsResourceResult::default()
        .with_name(StrBytes::from_string(entry.name))
        .with_value(entry.value.map(StrBytes::from_string))
        .with_read_only(entry.read_only)
        .with_config_source(entry.source.id())
        .with_is_sensitive(entry.sensitive);
    if version >= 3 {
        result.config_type = entry.kind.id();
        let documentation = entry
            .documentation
            .filter(|_| request.include_documentation);
        result.documentation = documentation.map(StrBytes::from_static_str);
    }
    if request.include_synonyms {
        let synonyms = entry.synonyms.into_iter().map(|synonym| {
            DescribeConfigsSynonym::default()
                .with_name(StrBytes::from_string(synonym.name))
                .with_value(synonym.value.map(StrBytes::from_string))
                .with_source(synonym.source.id())
        });
        result.synonyms = synonyms.collect();
    }
    result
}

fn refused_resource(
    resource: &DescribeConfigsResource,
    refusal: &Refusal,
) -> DescribeConfigsResult {
    DescribeConfigsResult::default()
        .with_error_code(refusal.code.code())
        .with_error_message(error_message(refusal))
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone())
}

const ALL_RESOURCE_TYPES: [ResourceType; 5] = [
    ResourceType::Topic,
    ResourceType::Broker,
    ResourceType::BrokerLogger,
    ResourceType::ClientMetrics,
    ResourceType::Group,
];

pub(crate) async fn list_resources(
    ctx: NodeContext,
    request: Arc<ListConfigResourcesRequest>,
) -> Result<Reply<ListConfigResourcesResponse>, Refusal> {
    let requested: BTreeSet<i8> = request.resource_types.iter().copied().collect();
    let requested = requested.into_iter().map(ResourceType::from_code);
    let requested: Option<Vec<ResourceType>> = requested.collect();
    ctx.authorize(Operation::DescribeConfigs, acl::Resource::Cluster)?;
    let kinds = match requested.ok_or(ErrorCode::UnsupportedVersion)? {
        _ if ctx.version == 0 => vec![ResourceType::ClientMetrics],
        all if all.is_empty() => ALL_RESOURCE_TYPES.to_vec(),
        some => some,
    };
    let resources = kinds.into_iter().flat_map(|kind| {
        // Version 0 has only client metrics, and no field for the type.
        let mut resource = ConfigResource::default();
        if ctx.version >= 1 {
            resource.resource_type = kind.code();
        }
        let names = resource_names(&ctx, kind)
            .into_iter()
            .map(StrBytes::from_string);
        names.map(move |name| resource.clone().with_resource_name(name))
    });
    Ok(ListConfigResourcesResponse::default()
        .with_config_resources(resources.collect())
        .into())
}

/// The names of resources of one type; client metrics and groups only if they have an option set.
fn resource_names(ctx: &NodeContext, kind: ResourceType) -> Vec<String> {
    let image = ctx.image();
    match kind {
        ResourceType::Topic => {
            let topics = image.topics.sorted().into_iter();
            topics.map(|topic| topic.name.to_string()).collect()
        }
        ResourceType::Broker | ResourceType::BrokerLogger => {
            let brokers = image.alive_broker_addresses(&ctx.session.listener);
            brokers.map(|node| node.id.to_string()).collect()
        }
        ResourceType::ClientMetrics | ResourceType::Group => {
            let configs = image.configs.sorted().into_iter();
            let of_kind = configs.filter(|(resource, _)| resource.kind == kind);
            of_kind.map(|(resource, _)| resource.name.clone()).collect()
        }
    }
}
