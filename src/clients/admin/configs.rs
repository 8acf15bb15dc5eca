//! Lists, describes and changes the options of topics, brokers, loggers, client metrics and groups.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};

use super::client::{Admin, Mode};
use super::outcome::{Outcome, check, first_error, in_order, outcome};
use super::transport::Transport;
use barnabas_client::names::string;
use barnabas_client::{ClientError, EndpointType, Target};
use barnabas_config::OptionValues;
use barnabas_config::describe::ConfigSource;
pub use barnabas_metadata::image::configs::{Resource, ResourceType};

/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Selects the options that a description includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys<'a> {
    All,
    AllWithSynonyms,
    Only(&'a [&'a str]),
}

/// The value of an option.
#[derive(Clone, Debug, Default)]
pub struct Entry {
    pub name: String,
    /// `None` for null and for secrets.
    pub value: Option<String>,
    pub source: Option<ConfigSource>,
    pub is_sensitive: bool,
    pub is_read_only: bool,
    /// The values of this option from all its sources, in the order of precedence.
    pub synonyms: Vec<Self>,
}

/// Sets options of a resource, and deletes those without a value.
#[derive(Clone, Debug)]
pub struct ConfigChange {
    pub resource: Resource,
    pub values: Vec<(String, Option<String>)>,
}

impl<T: Transport> Admin<T> {
    /// Lists all topics, also those that the client may not describe, and the other resources of
    /// these types that have options. Brokers before Kafka 4.1 list only client metrics.
    pub async fn list_config_resources(
        &mut self,
        kinds: &[ResourceType],
    ) -> Result<Vec<Resource>, ClientError> {
        let kinds = kinds.iter().map(|kind| kind.code()).collect();
        let request = ListConfigResourcesRequest::default().with_resource_types(kinds);
        let response = self.ask(Target::Any, &request).await?;
        check(response.error_code, None)?;
        let listed = response.config_resources.iter().filter_map(|it| {
            let kind = ResourceType::from_code(it.resource_type)?;
            Some(Resource::new(kind, it.resource_name.as_str()))
        });
        Ok(listed.collect())
    }

    /// The options of each resource. A broker and its loggers need a request to that broker;
    /// adjacent other resources share one request.
    pub async fn describe_configs(
        &mut self,
        resources: &[Resource],
        keys: Keys<'_>,
    ) -> Result<Vec<Outcome<Vec<Entry>>>, ClientError> {
        let mut described = Vec::new();
        for part in Vec::from_iter(resources.chunk_by(|a, b| owner(a) == owner(b))) {
            let request = describe_request(part, keys);
            let results = self.ask(owner(&part[0]), &request).await?.results;
            let results = results.into_iter().map(|it| {
                let checked = outcome(it.error_code, it.error_message.as_deref());
                let entries = checked.map(|()| it.configs.iter().map(entry).collect());
                ((it.resource_type, it.resource_name), entries)
            });
            let requested = request.resources.into_iter();
            let requested = requested.map(|it| (it.resource_type, it.resource_name));
            described.extend(in_order(requested, results));
        }
        Ok(described)
    }

    pub async fn alter_configs(
        &mut self,
        changes: &[ConfigChange],
        mode: Mode,
    ) -> Result<Vec<Outcome>, ClientError> {
        let mut outcomes = Vec::new();
        let parts = changes.chunk_by(|a, b| owner(&a.resource) == owner(&b.resource));
        for part in Vec::from_iter(parts) {
            // Among controllers, only the active one stores options. Each has its own log levels.
            let is_stored = part[0].resource.kind != ResourceType::BrokerLogger;
            let target = match self.endpoint_type() {
                EndpointType::Controller if is_stored => Target::Controller,
                EndpointType::Controller | EndpointType::Broker => owner(&part[0].resource),
            };
            let request = IncrementalAlterConfigsRequest::default()
                .with_resources(part.iter().map(ConfigChange::to_entry).collect())
                .with_validate_only(mode == Mode::Validate);
            let called = self.call(target, &request, |it| {
                first_error(it.responses.iter().map(|it| it.error_code))
            });
            let results = called.await?.responses.into_iter().map(|it| {
                let checked = outcome(it.error_code, it.error_message.as_deref());
                ((it.resource_type, it.resource_name), checked)
            });
            let requested = request.resources.into_iter();
            let requested = requested.map(|it| (it.resource_type, it.resource_name));
            outcomes.extend(in_order(requested, results));
        }
        Ok(outcomes)
    }
}

impl ConfigChange {
    pub fn new<'a>(
        resource: Resource,
        values: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Self {
        let values = values.into_iter();
        let values = values.map(|(name, value)| (name.to_owned(), value.map(str::to_owned)));
        Self {
            resource,
            values: values.collect(),
        }
    }

    fn to_entry(&self) -> AlterConfigsResource {
        let values = self.values.iter().map(|(name, value)| {
            AlterableConfig::default()
                .with_name(string(name))
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(value.as_deref().map(string))
        });
        AlterConfigsResource::default()
            .with_resource_type(self.resource.kind.code())
            .with_resource_name(string(&self.resource.name))
            .with_configs(values.collect())
    }
}

/// The source of the options that are set for a resource itself. A logger has one level, wherever
/// that comes from.
pub fn own_source(resource: &Resource) -> Option<ConfigSource> {
    match resource.kind {
        ResourceType::Topic => Some(ConfigSource::Topic),
        ResourceType::Broker if resource.name.is_empty() => {
            Some(ConfigSource::DynamicDefaultBroker)
        }
        ResourceType::Broker => Some(ConfigSource::DynamicBroker),
        ResourceType::ClientMetrics => Some(ConfigSource::ClientMetrics),
        ResourceType::Group => Some(ConfigSource::Group),
        ResourceType::BrokerLogger => None,
    }
}

/// The options that are set for a resource itself. A hidden value is empty.
pub fn own_values(resource: &Resource, entries: Vec<Entry>) -> OptionValues {
    let own = entries.into_iter();
    let own = own.filter(|it| it.source == own_source(resource));
    own.map(|it| (it.name, it.value.unwrap_or_default()))
        .collect()
}

/// The node that must get a request about a resource. Only a broker itself handles requests about
/// its options and its loggers.
fn owner(resource: &Resource) -> Target {
    let is_of_broker = matches!(
        resource.kind,
        ResourceType::Broker | ResourceType::BrokerLogger
    );
    let id = resource.name.parse().ok().filter(|_| is_of_broker);
    id.map_or(Target::Any, Target::Broker)
}

fn describe_request(resources: &[Resource], keys: Keys<'_>) -> DescribeConfigsRequest {
    let names = match keys {
        Keys::Only(names) => Some(Vec::from_iter(names.iter().map(|name| string(name)))),
        Keys::All | Keys::AllWithSynonyms => None,
    };
    let resources = resources.iter().map(|it| {
        DescribeConfigsResource::default()
            .with_resource_type(it.kind.code())
            .with_resource_name(string(&it.name))
            .with_configuration_keys(names.clone())
    });
    DescribeConfigsRequest::default()
        .with_resources(resources.collect())
        .with_include_synonyms(keys == Keys::AllWithSynonyms)
}

fn entry(described: &DescribeConfigsResourceResult) -> Entry {
    let synonyms = described.synonyms.iter().map(|it| Entry {
        name: it.name.to_string(),
        value: it.value.as_deref().map(str::to_owned),
        source: source(it.source),
        is_sensitive: described.is_sensitive,
        is_read_only: described.read_only,
        synonyms: Vec::new(),
    });
    Entry {
        name: described.name.to_string(),
        value: described.value.as_deref().map(str::to_owned),
        source: source(described.config_source),
        is_sensitive: described.is_sensitive,
        is_read_only: described.read_only,
        synonyms: synonyms.collect(),
    }
}

fn source(id: i8) -> Option<ConfigSource> {
    let sources = [
        ConfigSource::Topic,
        ConfigSource::DynamicBroker,
        ConfigSource::DynamicDefaultBroker,
        ConfigSource::StaticBroker,
        ConfigSource::Default,
        ConfigSource::DynamicBrokerLogger,
        ConfigSource::ClientMetrics,
        ConfigSource::Group,
    ];
    sources.into_iter().find(|source| source.id() == id)
}
