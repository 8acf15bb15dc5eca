//! Fits a running cluster to the settings of a test that attaches to it, as far as that needs no
//! restart.

use std::collections::BTreeMap;

use super::cluster::Cluster;
use super::pending::Pending;
use super::test_settings::TestSettings;
use barnabas_base::units::counted;
use barnabas_config::BrokerConfig;
use barnabas_config::origin::describe_unknown_option;
use barnabas_config::properties::with_single_node_defaults;
use barnabas_controller::requests::{CreateTopics, NewTopic};
use barnabas_protocol::error::ErrorCode;

impl Cluster {
    /// The flags among these settings that the cluster was not started with. The values of options
    /// are left out, since they may be secret.
    pub(super) fn missing_flags(
        &self,
        wanted: &TestSettings,
        options: &[(String, String)],
    ) -> Vec<String> {
        let ids = self.leases.own.broker_ids();
        let config = self.broker_config();
        let mut flags = Vec::new();
        if let Some(nodes) = wanted.nodes.filter(|it| usize::from(*it) != ids.len()) {
            flags.push(format!("--nodes={nodes}"));
        }
        if let Some(id) = wanted.first_node_id.filter(|it| *it != ids.start) {
            flags.push(format!("--first-node-id={id}"));
        }
        // The path is one of another machine, so only the presence of a file can be compared.
        if wanted.resources.is_some() && config.declared_resources_file.is_empty() {
            flags.push("--resources=FILE".to_owned());
        }
        let last_values = BTreeMap::from_iter(options.iter().cloned());
        for (name, value) in last_values {
            let given = self.given_options.get(&name);
            if !given.is_some_and(|it| is_same_value(it, &value)) && !is_unknown(&name, &value) {
                flags.push(format!("--override={name}=VALUE_OF_THE_TEST"));
            }
        }
        flags
    }

    /// Creates the topics that the open leases need and the cluster lacks.
    pub(super) async fn create_leased_topics(&self) -> Result<(), Pending> {
        let mut missing = BTreeMap::new();
        for topic in self.leases.topics() {
            if self.image()?.topics.topic_by_name(&topic.name).is_none() {
                let new = NewTopic {
                    name: topic.name.clone(),
                    num_partitions: topic.to_new().partitions.unwrap_or(-1),
                    replication_factor: -1,
                    assignments: Vec::new(),
                    configs: Vec::new(),
                };
                missing.insert(topic.name.clone(), new);
            }
        }
        // One request for each, because a request has a limit on all its partitions together.
        for (name, topic) in missing {
            let request = CreateTopics {
                topics: vec![topic],
                ..CreateTopics::default()
            };
            for (_, created) in self.send_to_controller(request).await? {
                match created {
                    // A running application may have created it meanwhile.
                    Err(refusal) if refusal.code != ErrorCode::TopicAlreadyExists => {
                        return Err(refusal.into());
                    }
                    Ok(_) | Err(_) => {}
                }
            }
            self.wait_for_metadata(|image| image.topics.topic_id(&name).is_some())
                .await;
        }
        Ok(())
    }

    /// The warnings for a test that attaches with these settings: unknown options, and topics that
    /// exist with another number of partitions.
    pub(super) fn setting_warnings(
        &self,
        wanted: &TestSettings,
        options: &[(String, String)],
    ) -> Vec<String> {
        let mut warnings = self.warnings.clone();
        for (name, value) in options {
            if !self.given_options.contains_key(name) && is_unknown(name, value) {
                let described = describe_unknown_option(name, &[]);
                warnings.push(format!("unknown options, ignored: {described}"));
            }
        }
        let image = self.image().unwrap_or_default();
        for topic in &wanted.topics {
            if let Some(found) = image.topics.topic_by_name(&topic.name)
                && let Some(asked) = topic.partitions.filter(|it| *it != found.partitions.len())
            {
                let name = &topic.name;
                let actual = counted(found.partitions.len(), "partition");
                warnings.push(format!(
                    "the topic {name} exists in the attached cluster with {actual}, and not {asked}"
                ));
            }
        }
        warnings
    }
}

/// Python writes `False`, and a boolean option ignores the case.
fn is_same_value(given: &str, wanted: &str) -> bool {
    let is_boolean = given.to_lowercase().parse::<bool>().is_ok();
    given == wanted || (is_boolean && given.eq_ignore_ascii_case(wanted))
}

/// Whether a node would ignore an option, because it has none of that name.
fn is_unknown(name: &str, value: &str) -> bool {
    let pairs = with_single_node_defaults(&[(name.to_owned(), value.to_owned())]);
    let parsed = BrokerConfig::from_properties(&pairs);
    parsed.is_ok_and(|(_, warnings)| warnings.unknown.iter().any(|it| it == name))
}
