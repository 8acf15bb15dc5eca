//! Dynamic configs of topics, brokers, groups and client metrics (ConfigurationControlManager).
//!
//! `config_rules` validates names and values. This file computes the configs after a request and
//! creates the records that change them.

use std::collections::HashMap;

use barnabas_base::NodeId;
use barnabas_metadata::image::configs::{DynamicOptions, Resource, ResourceType};
use barnabas_metadata::record::{ClearElrRecord, ConfigRecord, Record};
use barnabas_protocol::error::{ErrorCode, Refusal};

use super::awaited_replicas::AwaitedIn;
use super::decision::{ControllerResult, Decision};
use super::requests::{AlterConfigs, ConfigChange, ConfigOp, IncrementalAlterConfigs};
use super::state::{ControllerState, MIN_INSYNC_REPLICAS};

/// The maximum length of a config value in bytes (Short.MAX_VALUE).
const MAX_CONFIG_VALUE_BYTES: usize = 32_767;

/// Kafka's messages for requests that name something twice.
pub const DUPLICATE_RESOURCE: &str = "Each resource must appear at most once.";
pub const DUPLICATE_CONFIG: &str = "Error due to duplicate config keys";

pub(super) type ResultsByResource = Vec<(Resource, Result<(), Refusal>)>;

impl ControllerState {
    pub(super) fn incremental_alter_configs(
        &self,
        request: &IncrementalAlterConfigs,
    ) -> ControllerResult<ResultsByResource> {
        let decision = self.alter_resources(&request.resources, |resource, changes| {
            let records = self.change_configs(resource, changes)?;
            self.check_cordoning(resource, &records, request.is_forwarded)?;
            Ok(records)
        })?;
        let mut decision = decision.without_records_if(request.validate_only);
        self.enable_dead_letters(&mut decision.records);
        self.raise_epochs_of_restored_topics(&mut decision.records);
        Ok(decision)
    }

    /// Handles AlterConfigs: replaces all configs of the resources.
    pub(super) fn alter_configs(
        &self,
        request: &AlterConfigs,
    ) -> ControllerResult<ResultsByResource> {
        let decision = self.alter_resources(&request.resources, |resource, options| {
            let records = self.replace_configs(resource, options)?;
            self.check_cordoning(resource, &records, request.is_forwarded)?;
            Ok(records)
        })?;
        let mut decision = decision.without_records_if(request.validate_only);
        self.enable_dead_letters(&mut decision.records);
        Ok(decision)
    }

    pub(super) fn new_topic_configs(
        &self,
        topic: &Resource,
        configs: &DynamicOptions,
    ) -> Result<Vec<Record>, Refusal> {
        let records = configs.iter();
        let records = records.map(|(name, value)| config_record(topic, name, Some(value.clone())));
        let records: Vec<_> = records.collect();
        if !records.is_empty() {
            self.check_configs(topic, &records)?;
        }
        let mut records: Vec<_> = records.into_iter().map(Record::from).collect();
        self.add_clear_elr_records(&mut records);
        Ok(records)
    }

    /// Calls `alter` for each resource, and collects the records and one result for each resource.
    /// A resource that is listed more than once gets an error.
    fn alter_resources<T>(
        &self,
        resources: &[(Resource, T)],
        alter: impl Fn(&Resource, &T) -> Result<Vec<ConfigRecord>, Refusal>,
    ) -> ControllerResult<ResultsByResource> {
        let mut records = Vec::new();
        let mut reply: ResultsByResource = Vec::new();
        let mut occurrences: HashMap<&Resource, usize> = HashMap::new();
        for (resource, _) in resources {
            *occurrences.entry(resource).or_default() += 1;
        }
        for (resource, configs) in resources {
            let result = match occurrences.remove(resource) {
                None => continue,
                Some(1) => alter(resource, configs),
                Some(_) => Err(invalid_request(DUPLICATE_RESOURCE)),
            };
            let result =
                result.map(|altered| records.extend(altered.into_iter().map(Record::from)));
            reply.push((resource.clone(), result));
        }
        self.add_clear_elr_records(&mut records);
        let mut decision = Decision::new(records, reply)?;
        // These records do not count against the limit of a request, which an outage must not fail.
        self.keep_awaited_replicas(&mut decision.records, AwaitedIn::Elr);
        Ok(decision)
    }

    /// Validates the incremental changes of one resource and returns their records.
    fn change_configs(
        &self,
        resource: &Resource,
        changes: &[ConfigChange],
    ) -> Result<Vec<ConfigRecord>, Refusal> {
        let mut names: Vec<_> = changes.iter().map(|change| change.name.as_str()).collect();
        names.sort_by(Ord::cmp);
        if names.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(invalid_request(DUPLICATE_CONFIG));
        }
        let without_value = |c: &&ConfigChange| c.value.is_none() && c.op != ConfigOp::Delete;
        let nulls = changes.iter().filter(without_value);
        refuse_null_values(nulls.map(|change| change.name.as_str()).collect())?;
        let mut records = Vec::new();
        for change in changes {
            let before = self.image.configs.option_value(resource, &change.name);
            let after = self.value_after_change(resource, change, before)?;
            // A broker also needs a record for an unchanged config, which makes it reload a file
            // that the config names, such as a key store.
            if after.as_deref() != before || resource.kind == ResourceType::Broker {
                records.push(config_record(resource, &change.name, after));
            }
        }
        self.check_configs(resource, &records)?;
        self.check_resource_exists(resource)?;
        Ok(records)
    }

    /// The value of a config after a change, or `None` if it is no longer set.
    fn value_after_change(
        &self,
        resource: &Resource,
        change: &ConfigChange,
        before: Option<&str>,
    ) -> Result<Option<String>, Refusal> {
        let value = change.value.as_deref().unwrap_or_default();
        let verb = match change.op {
            ConfigOp::Set => return Ok(Some(value.to_owned())),
            ConfigOp::Delete => return Ok(None),
            ConfigOp::Append => "APPEND",
            ConfigOp::Subtract => "SUBTRACT",
        };
        let rules = &self.settings.config_rules;
        if !rules.is_list(resource.kind, &change.name) {
            let name = &change.name;
            let message = format!("Can't {verb} to key {name} because its type is not LIST.");
            return Err(Refusal::new(ErrorCode::InvalidConfig, message));
        }
        let default = || rules.default_value(resource.kind, &change.name);
        let list = before.map(str::to_owned).or_else(default);
        let list = list.unwrap_or_default();
        let mut parts: Vec<&str> = list.split(',').filter(|part| !part.is_empty()).collect();
        for part in value.split(',') {
            let place = parts.iter().position(|old| *old == part);
            match (change.op, place) {
                (ConfigOp::Append, None) => parts.push(part),
                (ConfigOp::Subtract, Some(place)) => {
                    parts.remove(place);
                }
                _ => {}
            }
        }
        Ok(Some(parts.join(",")))
    }

    /// Creates the records that set these configs of a resource and remove all others.
    fn replace_configs(
        &self,
        resource: &Resource,
        options: &[(String, Option<String>)],
    ) -> Result<Vec<ConfigRecord>, Refusal> {
        let nulls = options.iter().filter(|(_, value)| value.is_none());
        refuse_null_values(nulls.map(|(name, _)| name.as_str()).collect())?;
        let options = options.iter();
        let options = options.filter_map(|(name, value)| Some((name.clone(), value.clone()?)));
        let options: DynamicOptions = options.collect();
        let existing = self.image.configs.options_of(resource);
        let existing = existing.cloned().unwrap_or_default();
        let mut records = Vec::new();
        for (name, value) in &options {
            if existing.get(name) != Some(value) || resource.kind == ResourceType::Broker {
                records.push(config_record(resource, name, Some(value.clone())));
            }
        }
        let removed = existing.keys().filter(|name| !options.contains_key(*name));
        records.extend(removed.map(|name| config_record(resource, name, None)));
        self.check_configs(resource, &records)?;
        self.check_resource_exists(resource)?;
        Ok(records)
    }

    /// Checks that the configs of a resource would be valid after these records.
    fn check_configs(&self, resource: &Resource, records: &[ConfigRecord]) -> Result<(), Refusal> {
        let existing = self.image.configs.options_of(resource);
        let existing = existing.cloned().unwrap_or_default();
        let mut all = existing.as_ref().clone();
        for record in records {
            self.check_min_isr(resource, record)?;
            self.check_option_of_own_topic(resource, record)?;
            match &record.value {
                Some(value) if value.len() > MAX_CONFIG_VALUE_BYTES => {
                    let message = format!(
                        "The configuration value cannot be added because it exceeds the maximum \
                         value size of {MAX_CONFIG_VALUE_BYTES} bytes."
                    );
                    return Err(Refusal::new(ErrorCode::InvalidConfig, message));
                }
                Some(value) => {
                    all.insert(record.name.clone(), value.clone());
                }
                None => {
                    all.remove(&record.name);
                }
            }
        }
        let rules = &self.settings.config_rules;
        rules.validate(resource, &all, &existing, self.image.features.release())
    }

    /// Returns an error if eligible leader replicas (ELR) are enabled and the record would give a
    /// single broker its own `min.insync.replicas` or remove the cluster-wide value.
    fn check_min_isr(&self, resource: &Resource, record: &ConfigRecord) -> Result<(), Refusal> {
        let concerned = self.image.features.elr_enabled()
            && resource.kind == ResourceType::Broker
            && record.name == MIN_INSYNC_REPLICAS;
        let message = match (resource.name.is_empty(), &record.value) {
            (false, Some(_)) => {
                "Broker-level min.insync.replicas cannot be altered while ELR is enabled."
            }
            (true, None) => {
                "Cluster-level min.insync.replicas cannot be removed while ELR is enabled."
            }
            (true, Some(_)) | (false, None) => return Ok(()),
        };
        if concerned {
            Err(Refusal::new(ErrorCode::InvalidConfig, message))
        } else {
            Ok(())
        }
    }

    /// Returns an error if the resource is a topic or a node that does not exist. Groups and client
    /// metrics subscriptions need not exist (QuorumController.ConfigResourceExistenceChecker).
    fn check_resource_exists(&self, resource: &Resource) -> Result<(), Refusal> {
        let name = &resource.name;
        match resource.kind {
            ResourceType::Topic if self.image.topics.topic_by_name(name).is_none() => {
                let message = format!("The topic '{name}' does not exist.");
                Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message))
            }
            ResourceType::Broker | ResourceType::BrokerLogger
                if !name.is_empty() && !self.is_node(name) =>
            {
                let message = format!("No node with id {name} found.");
                Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, message))
            }
            ResourceType::Topic
            | ResourceType::Broker
            | ResourceType::BrokerLogger
            | ResourceType::ClientMetrics
            | ResourceType::Group => Ok(()),
        }
    }

    fn is_node(&self, name: &str) -> bool {
        name.parse().map(NodeId).is_ok_and(|id| {
            self.image.brokers.registration(id).is_some()
                || self.image.controllers.registration(id).is_some()
        })
    }

    /// Adds a ClearElrRecord for each change of `min.insync.replicas`, because the eligible leader
    /// replicas were determined with the old value.
    fn add_clear_elr_records(&self, records: &mut Vec<Record>) {
        if !self.image.features.elr_enabled() {
            return;
        }
        let clears: Vec<_> = records.iter().filter_map(clear_elr_record).collect();
        records.extend(clears);
    }

    /// Creates the config records that must accompany enabling eligible leader replicas:
    /// `min.insync.replicas` is set for the whole cluster and removed from single brokers.
    pub(super) fn min_isr_records_for_elr(&self) -> Vec<Record> {
        let configs = &self.image.configs;
        let all = Resource::all_brokers();
        let mut records = Vec::new();
        if configs.option_value(&all, MIN_INSYNC_REPLICAS).is_none() {
            let value = self.settings.min_insync_replicas.to_string();
            records.push(config_record(&all, MIN_INSYNC_REPLICAS, Some(value)).into());
        }
        for (resource, options) in configs.sorted() {
            let single = resource.kind == ResourceType::Broker && !resource.name.is_empty();
            if single && options.contains_key(MIN_INSYNC_REPLICAS) {
                records.push(config_record(resource, MIN_INSYNC_REPLICAS, None).into());
            }
        }
        records
    }
}

/// Returns the ClearElrRecord that must follow `record` if it changes `min.insync.replicas`. An
/// empty topic name clears the eligible leader replicas of all topics.
fn clear_elr_record(record: &Record) -> Option<Record> {
    let Record::Config(config) = record else {
        return None;
    };
    let topic_name = match ResourceType::from_code(config.resource_type)? {
        ResourceType::Topic => config.resource_name.clone(),
        ResourceType::Broker => String::new(),
        ResourceType::BrokerLogger | ResourceType::ClientMetrics | ResourceType::Group => {
            return None;
        }
    };
    (config.name == MIN_INSYNC_REPLICAS).then(|| ClearElrRecord { topic_name }.into())
}

pub(super) fn config_record(
    resource: &Resource,
    name: &str,
    value: Option<String>,
) -> ConfigRecord {
    ConfigRecord {
        resource_type: resource.kind.code(),
        resource_name: resource.name.clone(),
        name: name.to_owned(),
        value,
    }
}

fn refuse_null_values(names: Vec<&str>) -> Result<(), Refusal> {
    if names.is_empty() {
        return Ok(());
    }
    let message = format!("Null value not supported for : {}", names.join(","));
    Err(Refusal::new(ErrorCode::InvalidRequest, message))
}

fn invalid_request(message: &'static str) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message)
}
