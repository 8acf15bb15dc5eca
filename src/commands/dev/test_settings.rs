//! The settings that a test chooses for its cluster. They are flags of `barnabas dev`, and a test that
//! attaches to a running cluster sends the same flags with its lease.

use std::ops::Range;
use std::sync::Arc;

use clap::{Args, ValueEnum};

use barnabas_admin::declared::resources::Topic;
use barnabas_admin::declared::variable::parse_short_entry;
use barnabas_metadata::names::validate_topic_name;

/// The most brokers of a cluster. Each node has threads and files of its own.
const NODES_MAX: i64 = 32;
const FIRST_NODE_ID_MAX: i64 = 1000;
pub(crate) const FIRST_NODE_ID_DEFAULT: i32 = 1;

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct TestSettings {
    /// The number of brokers, 1 by default.
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=NODES_MAX))]
    pub(crate) nodes: Option<u16>,
    /// The id of the first broker, 1 by default; the others follow.
    #[arg(long, value_name = "ID")]
    #[arg(value_parser = clap::value_parser!(i32).range(0..=FIRST_NODE_ID_MAX))]
    pub(crate) first_node_id: Option<i32>,
    /// A YAML file with the topics, groups, users, ACLs, quotas and schemas to create at startup
    /// and after each reset.
    #[arg(long, value_name = "FILE")]
    pub(crate) resources: Option<String>,
    /// A topic to create at startup and after each reset; can be repeated.
    #[arg(long = "topic", value_name = "NAME[:PARTITIONS]", value_parser = parse_short_entry)]
    pub(crate) topics: Vec<Arc<Topic>>,
    /// The most that is deleted between the tests that share this cluster.
    #[arg(long, value_name = "WHAT", value_enum, default_value_t)]
    pub(crate) reset: Reset,
    /// A topic that keeps its records when those of the others are reset; can be repeated.
    #[arg(long = "keep-topic", value_name = "NAME", value_parser = parse_topic_name)]
    pub(crate) kept_topics: Vec<String>,
}

/// What is deleted between tests, from the least to the most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Reset {
    /// Nothing, and tests may run at the same time.
    None,
    /// The records, which running clients survive.
    Records,
    /// The records, or everything for a test package that attaches to the cluster as its only user.
    #[default]
    All,
}

impl TestSettings {
    pub(crate) fn broker_ids(&self) -> Range<i32> {
        let first = self.first_node_id.unwrap_or(FIRST_NODE_ID_DEFAULT);
        first..first + i32::from(self.nodes.unwrap_or(1))
    }
}

pub(crate) fn parse_topic_name(name: &str) -> Result<String, String> {
    validate_topic_name(name).map_err(|refusal| refusal.message_or_default().to_owned())?;
    Ok(name.to_owned())
}
