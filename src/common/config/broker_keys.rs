//! The options of a broker and of a controller; each file of this folder has those of one subject.
//!
//! Names, types, defaults, limits and update modes are those of Apache Kafka 4.1.2; the tests of
//! [`super`] compare them. Values that follow from several options are in [`super::broker`].

#[macro_use]
mod nodes;
#[macro_use]
mod logs;
#[macro_use]
mod groups;
#[macro_use]
mod transactions;
#[macro_use]
mod security;
#[macro_use]
mod metadata;
#[macro_use]
mod tiered_storage;

use super::key::config_keys;
use super::listeners::{Endpoints, HttpAddress};
use super::raw_options::RawOptions;
use super::roles::{Roles, Voter};
use super::topic::{CLEANUP_POLICIES, COMPRESSION_TYPES, TIMESTAMP_TYPES};
use super::value::{Class, Password};

// Each macro appends the rows of its file and calls the next one. `config_keys!` gets all rows.
node_keys! {
    log_keys! group_keys! transaction_keys! security_keys! metadata_keys! tiered_storage_keys!
    config_keys!

    /// The options of a broker that this program reads, one field each.
    BrokerConfig, table BROKER_KEYS, with {
        /// The texts of all options that were set, including those that are not in the table.
        given: RawOptions,
        /// The roles of the node.
        roles: Roles,
        /// The controllers that can vote in elections.
        voters: Vec<Voter>,
        /// The parsed addresses of all listeners.
        endpoints: Endpoints,
        /// The parsed address of the HTTP server, if the node has one.
        http: Option<HttpAddress>,
        /// The parsed address of the schema registry, if the node serves it.
        registry: Option<HttpAddress>,
        /// The same for its port without logins.
        anonymous_registry: Option<HttpAddress>,
        /// The same for the console.
        console: Option<HttpAddress>,
        /// Which of `node.id`, `process.roles` and `log.dirs` the operator has left to a default.
        implied: Vec<&'static str>,
        /// The names of the options at the start, in the order in which they replace each other.
        order: Vec<String>,
        /// The value of the variable `CLUSTER_ID` at the start.
        cluster_id_variable: Option<String>,
        /// The options that `KAFKA_CFG_*` variables have set at the start, each with its variable.
        bitnami_variables: super::OptionValues,
        /// The number of brokers of `barnabas dev`; `None` on a normal node.
        dev_brokers: Option<usize>,
        /// Whether the `KAFKA_*` variables are meant for another program.
        ignores_variables: bool,
        /// The properties of Java in the variable `KAFKA_OPTS` at the start.
        system_properties: RawOptions,
    };
}
