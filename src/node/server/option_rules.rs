//! Decides which options the controller accepts, by the tables of [`barnabas_config`].

use std::sync::Arc;

use barnabas_api_common::text::config_refusal;
use barnabas_config::alter::{self, BrokerTarget};
use barnabas_config::client_metrics::is_plausible_pattern;
use barnabas_config::key::{self, ConfigKey};
use barnabas_config::listener_changes::LISTS;
use barnabas_config::options::Options;
use barnabas_config::release::Release;
use barnabas_config::value::ConfigType;
use barnabas_config::{broker_keys, client_metrics, group, topic};
use barnabas_controller::config_rules::ConfigRules;
use barnabas_metadata::image::configs::{self, Resource, ResourceType};
use barnabas_metadata::names;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// The option tables, with the current options of this node.
pub(super) struct OptionRules {
    pub(super) options: Arc<Options>,
}

impl ConfigRules for OptionRules {
    /// Checks the options `all` that a resource would have after a change. `existing` are those
    /// that it has now.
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
                alter::refuse_unread_options(all, existing, release).map_err(config_refusal)?;
                let mut plain = alter::without_placeholders(all);
                if target == BrokerTarget::Node {
                    // The options are checked against this controller's own file, which another
                    // broker's listeners need not fit. So the options of listeners are left out.
                    plain.retain(|name, _| {
                        !LISTS.contains(&name.as_str())
                            && !name.ends_with("sasl.enabled.mechanisms")
                    });
                }
                alter::check_broker(target, &plain, &current.layers, &current.config, release)
                    .map(|_| ())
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
