//! All configuration options. Each is declared once, with its type, default and description.
//!
//! - [`key`]: the properties of an option, and the macro that declares options
//! - [`value`]: parses and prints values; its error texts are those of Kafka
//! - [`validator`]: the values that an option accepts
//! - [`error`]: why an option is invalid
//! - [`encoding`]: decodes the bytes of `server.properties`
//! - [`properties`]: the format of `server.properties`, the `KAFKA_*` variables, and the defaults
//!   of a single node
//! - [`raw_options`]: the texts of the options that are set
//! - [`origin`]: records the line or variable that sets an option, for warnings and errors
//! - [`spelling`]: finds the option that an unknown name was meant to be
//! - [`invalid_values`]: the invalid values with which a node starts all the same
//! - [`foreign`]: the options of brokers with ZooKeeper, and the variables of Bitnami's image
//! - [`zookeeper`]: the signs of several brokers with ZooKeeper, and the options for their quorum
//! - [`broker_keys`]: the table of the options of a broker
//! - [`topic`]: the options of a topic
//! - [`group`]: the options of a group
//! - [`group_limits`]: the limits of a broker for them
//! - [`share`]: the options of share groups that several layers name
//! - [`lists`]: the lists in which a repeated item counts once
//! - [`release`]: the release of Kafka whose rules apply, and defaults that have changed
//! - [`client_metrics`]: the options of a subscription to client metrics
//! - [`quota`]: the tables of quotas
//! - [`broker`]: values that follow from several options of a broker
//! - [`replica_selector`]: the classes that choose the replica for a consumer
//! - [`remote_store`]: the store of tiered topics
//! - [`login_listener`]: the listener whose logins the schema registry or the console uses
//! - [`roles`]: the roles of a node and its place in the cluster
//! - [`consistency`]: conditions among several options, without which a node does not start
//! - [`cordoned`]: the log directories that get no new replicas
//! - [`listeners`]: the addresses of listeners and their security protocols
//! - [`listener_options`]: reads them from the options of a node
//! - [`listener_changes`]: how they may change while the node runs
//! - [`authorizer`]: the classes of authorizers that are built in, ignored or refused
//! - [`tls`]: the options of TLS, of a listener or a client
//! - [`sasl`]: those of SASL, for one mechanism
//! - [`jaas`]: the syntax in which these hold users and passwords
//! - [`system_properties`]: the properties of Java in `KAFKA_OPTS`
//! - [`bitnami_users`]: the users in the variables of Bitnami's image
//! - [`options`]: the current options of a running node
//! - [`describe`]: the options in the responses of DescribeConfigs and CreateTopics
//! - [`alter`]: the rules of AlterConfigs and IncrementalAlterConfigs
//! - [`order`]: the order in which Kafka lists options
//! - [`markdown`]: the reference of all options as Markdown
//!
//! This crate does no I/O: callers pass in the contents of files and variables.

pub mod alter;
#[cfg(test)]
mod alter_test;
pub mod authorizer;
pub mod bitnami_users;
pub mod broker;
pub mod broker_keys;
#[cfg(test)]
mod broker_test;
pub mod client_metrics;
mod consistency;
pub mod cordoned;
pub mod describe;
#[cfg(test)]
mod describe_test;
pub mod encoding;
mod error;
pub mod foreign;
#[cfg(test)]
mod fuzz_targets_test;
pub mod group;
pub mod group_limits;
pub mod invalid_values;
pub mod jaas;
pub mod key;
pub mod listener_changes;
mod listener_options;
pub mod listeners;
mod lists;
pub mod login_listener;
pub mod markdown;
pub mod options;
pub mod order;
pub mod origin;
#[cfg(test)]
mod origin_test;
pub mod properties;
pub mod quota;
pub mod raw_options;
pub mod release;
pub mod remote_store;
mod replica_selector;
pub mod roles;
pub mod sasl;
pub mod share;
pub mod spelling;
pub mod system_properties;
#[cfg(test)]
mod table_test;
pub mod tls;
pub mod topic;
pub mod validator;
pub mod value;
mod zookeeper;

use std::collections::BTreeMap;

pub use self::broker_keys::BrokerConfig;
pub use self::error::{ConfigError, ErrorKind, Mistake};
pub use self::listeners::{Endpoint, SecurityProtocol};
pub use self::roles::{Membership, Voter};
pub use self::topic::{CompressionType, TimestampType, TopicConfig};

/// The texts of options by name, from a file or for one resource.
pub type OptionValues = BTreeMap<String, String>;
