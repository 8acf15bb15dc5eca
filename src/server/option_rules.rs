//! Decides which options the controller accepts, by the tables of [`crate::config`].

use std::sync::Arc;

use crate::api::text::config_refusal;
use crate::config::alter::{self, BrokerTarget};
use crate::config::client_metrics::is_plausible_pattern;
use crate::config::key::{self, ConfigKey};
use crate::config::options::Options;
use crate::config::release::Release;
use crate::config::value::ConfigType;
use crate::config::{broker_keys, client_metrics, group, topic};
use crate::controller::config_rules::ConfigRules;
use crate::metadata::image::configs::{self, Resource, ResourceType};
use crate::metadata::names;
use crate::protocol::error::{ErrorCode, Refusal};

/// The option tables, with the current options of this node.
pub(super) struct OptionRules {
    pub(super) options: Arc<Options>,
}

impl ConfigRules for OptionRules {
    fn validate(
        &self,
        resource: &Resource,
        all: &configs::DynamicOptions,
        existing: &configs::DynamicOptions,
        release: Release,
    ) -> Result<(), Refusal> {
        check_resource_name(resource)?;
        // An option of an older or a newer Kafka may be stored. It has no effect, and must not
        // prevent changes of the others.
        let mut known = all.clone();
        known.retain(|name, value| {
            resource.kind == ResourceType::Broker
                || find_key(resource.kind, name).is_some()
                || existing.get(name) != Some(value)
        });
        let all = &known;
        let current = self.options.current();
        let checked = match resource.kind {
            ResourceType::Topic => alter::check_topic(all, existing, &current.config),
            ResourceType::Group => alter::check_group(all, &current.config, release),
            ResourceType::ClientMetrics => {
                alter::check_client_metrics(all, &is_plausible_pattern).map(|_| ())
            }
            ResourceType::Broker => {
                let target = if resource.name.is_empty() {
                    BrokerTarget::Cluster
                } else {
                    BrokerTarget::Node
                };
                let plain = alter::without_placeholders(all);
                alter::check_broker(target, &plain, &current.layers, &current.config).map(|_| ())
            }
            ResourceType::BrokerLogger => Ok(()),
        };
        checked.map_err(config_refusal)
    }

    fn is_list(&self, kind: ResourceType, name: &str) -> bool {
        find_key(kind, name).is_some_and(|key| key.kind == ConfigType::List)
    }

    fn default_value(&self, kind: ResourceType, name: &str) -> Option<String> {
        find_key(kind, name)?.default_text().map(str::to_owned)
    }
}

/// Checks the name of the resource whose options change (ControllerConfigurationValidator).
fn check_resource_name(resource: &Resource) -> Result<(), Refusal> {
    let name = resource.name.as_str();
    let why = match resource.kind {
        ResourceType::Topic if name.is_empty() => "Default topic resources are not allowed.",
        ResourceType::Topic => return names::validate_topic_name(name),
        ResourceType::Group if name.is_empty() => "Default group resources are not allowed.",
        ResourceType::ClientMetrics if name.is_empty() => "Subscription name can't be empty",
        ResourceType::Broker if !name.is_empty() => match name.parse::<i32>() {
            Ok(0..) => return Ok(()),
            Ok(_) => "Invalid negative broker ID.",
            Err(_) => "Unable to parse broker name as a base 10 number.",
        },
        ResourceType::Broker
        | ResourceType::BrokerLogger
        | ResourceType::Group
        | ResourceType::ClientMetrics => return Ok(()),
    };
    Err(Refusal::new(ErrorCode::InvalidRequest, why))
}

fn find_key(kind: ResourceType, name: &str) -> Option<&'static ConfigKey> {
    let table = match kind {
        ResourceType::Topic => topic::TOPIC_KEYS,
        ResourceType::Broker => broker_keys::BROKER_KEYS,
        ResourceType::Group => group::GROUP_KEYS,
        ResourceType::ClientMetrics => client_metrics::CLIENT_METRICS_KEYS,
        ResourceType::BrokerLogger => return None,
    };
    key::find(table, name)
}
