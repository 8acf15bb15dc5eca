//! Declared topics, groups, users, ACLs and quotas, after their checks. Each has its line.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::topics::NewTopic;
use barnabas_config::value::Password;
use barnabas_config::{BrokerConfig, OptionValues, group, key, topic};
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_metadata::names;
use barnabas_metadata::own_topics::is_coordinator_topic;
use barnabas_protocol::text::STRING_BYTES_MAX;
use barnabas_schemas::level::Level;
use barnabas_schemas::schema::Format;
use barnabas_security::acl::Acl;
use barnabas_security::scram::Mechanism;

/// The most partitions of a declared topic. A controller writes at most 10,000 records for a new
/// topic, including those of its options.
pub(super) const PARTITIONS_MAX: usize = 9_900;
pub(super) const REPLICAS_MAX: usize = i16::MAX as usize;

/// The word for the default of all users, clients or addresses, as Kafka's tools print it.
pub(super) const DEFAULT_ENTITY: &str = "<default>";

/// All resources of one source.
#[derive(Debug, Default)]
pub struct Resources {
    /// The name of the file or the variable.
    pub source: String,
    /// Whether the source is the variable, which leaves existing topics as they are.
    pub is_variable: bool,
    pub topics: Vec<Arc<Topic>>,
    pub groups: Vec<Arc<Group>>,
    pub users: Vec<Arc<User>>,
    pub quotas: Vec<Arc<Quota>>,
    /// Each subject refers only to subjects before it.
    pub schemas: Vec<Subject>,
}

/// A subject of the schema registry.
#[derive(Debug)]
pub struct Subject {
    pub(crate) line: usize,
    pub(crate) name: String,
    pub(crate) format: Format,
    /// The source and the text of each schema; the oldest is first.
    pub(crate) versions: Vec<(String, String)>,
    /// For each reference, the name by which the schema imports it, and the subject that it refers
    /// to.
    pub(crate) references: Vec<(String, String)>,
    /// The compatibility level, if the file sets one.
    pub(crate) level: Option<Level>,
}

/// A topic. `None` stands for the default of the cluster.
#[derive(Debug, Default)]
pub struct Topic {
    pub(crate) line: usize,
    pub name: String,
    pub partitions: Option<usize>,
    pub(crate) replicas: Option<usize>,
    /// The values are in the form of DescribeConfigs.
    pub(crate) options: OptionValues,
}

/// The options of a group of any type, which need not exist.
#[derive(Debug)]
pub struct Group {
    pub(crate) line: usize,
    pub name: String,
    /// The values are in the form of DescribeConfigs.
    pub(crate) options: OptionValues,
}

/// A user with the ACLs of its principal.
#[derive(Debug)]
pub struct User {
    pub(crate) line: usize,
    pub(crate) name: String,
    pub(crate) password: Option<Password>,
    /// The mechanisms that get the password; empty without one.
    pub(crate) mechanisms: Vec<Mechanism>,
    /// Each ACL with its line.
    pub acls: BTreeMap<Acl, usize>,
}

/// The quotas of a user, a client id, a pair of both, or an address.
#[derive(Debug)]
pub struct Quota {
    pub(crate) line: usize,
    pub(crate) entity: QuotaEntity,
    pub(crate) values: BTreeMap<String, f64>,
}

impl Resources {
    /// Some topics of this source, without its other resources.
    pub fn with_only(&self, topics: Vec<Arc<Topic>>) -> Self {
        Self {
            source: self.source.clone(),
            is_variable: self.is_variable,
            topics,
            ..Self::default()
        }
    }

    /// Names a line in messages. A variable has only the line 0.
    pub fn place(&self, line: usize) -> String {
        match line {
            0 => self.source.clone(),
            _ => format!("line {line} of {}", self.source),
        }
    }
}

impl Topic {
    /// The topic as the admin client creates it.
    pub fn to_new(&self) -> NewTopic {
        NewTopic {
            name: self.name.clone(),
            partitions: self.partitions.and_then(|it| it.try_into().ok()),
            replicas: self.replicas.and_then(|it| it.try_into().ok()),
            assignment: Vec::new(),
            options: self.options.clone().into_iter().collect(),
        }
    }
}

impl User {
    pub(super) fn principal(&self) -> String {
        format!("User:{}", self.name)
    }
}

pub(super) fn check_topic_name(name: &str) -> Result<(), String> {
    if is_coordinator_topic(name) || name == names::CLUSTER_METADATA_TOPIC {
        return Err(format!(
            "{name} is an internal topic, which the options of the brokers describe"
        ));
    }
    names::validate_topic_name(name).map_err(|refusal| refusal.message_or_default().to_owned())
}

/// Parses a number of partitions or replicas. Only decimal digits are a number.
pub(super) fn parse_count(field: &str, text: &str, max: usize) -> Result<usize, String> {
    let count = text.parse().ok().filter(|it| (1..=max).contains(it));
    count.ok_or_else(|| format!("{field} must be a whole number from 1 to {max}, not '{text}'"))
}

/// Refuses more replicas than a node can ever have.
pub(super) fn check_replicas(replicas: usize, node: &BrokerConfig) -> Result<(), String> {
    if let Some(brokers) = node.dev_brokers.filter(|brokers| replicas > *brokers) {
        return Err(format!(
            "{replicas} replicas need {replicas} brokers, but --nodes is {brokers}"
        ));
    }
    if replicas > 1 && node.roles.controller && node.endpoints.controllers.is_empty() {
        return Err(format!(
            "{replicas} replicas need {replicas} brokers, but no broker can join this node, which \
             has no controller listener"
        ));
    }
    Ok(())
}

/// The kind of resource that an option belongs to.
#[derive(Clone, Copy)]
pub(super) enum Owner {
    Topic,
    Group,
}

/// Checks an option, and returns its value in the form of DescribeConfigs.
pub(super) fn normalize_option(owner: Owner, name: &str, value: &str) -> Result<String, String> {
    let (kind, keys) = match owner {
        Owner::Topic => ("topic", topic::TOPIC_KEYS),
        Owner::Group => ("group", group::GROUP_KEYS),
    };
    let key = key::find(keys, name).ok_or_else(|| format!("Unknown {kind} config name: {name}"))?;
    if value.len() > STRING_BYTES_MAX {
        return Err(format!("{name} is longer than {STRING_BYTES_MAX} bytes"));
    }
    let parsed = key.parse(value).map_err(|error| error.message)?;
    Ok(parsed.to_text())
}
