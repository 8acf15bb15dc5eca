//! Tools for the protocol tests, which run unmodified Kafka clients against the broker binary.
//!
//! A test starts a [`Broker`] and sends it requests with stock clients ([`tools`]) or as single
//! frames ([`wire`]). The same tests also run against Apache Kafka, which shows that a test is
//! right; tests of our own binary are skipped there ([`skip_unless_barnabas`]).
//!
//! Tests wait for a log line, an exit, a response or a condition ([`wait`]), up to a time limit.

pub mod acls;
mod baseline;
pub mod broker;
pub mod built_in_tools;
pub mod certificates;
pub mod cluster;
pub mod console;
pub mod dev;
mod effect;
pub mod failure;
pub mod features;
pub mod group_steps;
pub mod http;
pub mod installation;
pub mod java;
#[cfg(feature = "later-tiers")]
mod later_tiers;
pub mod link;
pub mod log_dirs;
pub mod measure;
pub mod metrics;
pub mod mirror;
pub mod page;
pub mod pauses;
pub mod permission;
pub mod ports;
pub mod power;
pub mod probes;
pub mod process;
pub mod quotas;
pub mod racks;
pub mod random;
pub mod recording;
pub mod registry;
mod release;
pub mod replicas;
pub mod share;
pub mod short_names;
pub mod skip;
pub mod stock;
pub mod stored_cluster;
pub mod streams;
pub mod telemetry;
pub mod timeouts;
pub mod tool_comparison;
pub mod tools;
pub mod topics;
pub mod transactions;
pub mod transcript;
pub mod users;
pub mod voters;
pub mod wait;
pub mod wire;

/// Skips a test that is only about the binary `barnabas` if another broker is tested.
#[macro_export]
macro_rules! skip_unless_barnabas {
    () => {
        if !$crate::is_barnabas_under_test() {
            return $crate::skip("it is about the binary `barnabas` only");
        }
    };
}

// Cargo.toml says why this dependency is here.
use num_traits as _;

pub use broker::{Broker, BrokerKind, is_barnabas_under_test};
#[cfg(feature = "later-tiers")]
pub use later_tiers::*;
pub use random::SeededRandom;
pub use release::KafkaRelease;
pub use skip::skip;
