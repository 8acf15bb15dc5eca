//! Command-line tools with the options and the output of Kafka's own scripts, as sub-commands of the
//! broker binary. `barnabas topics` takes the place of `kafka-topics.sh`.
//!
//! - `admin`: connects the admin client, and words its errors as Java's.
//! - `json_file`: reads files in JSON.
//! - `plan_file`: Kafka's JSON file with the replicas of partitions.
//! - `moves`: the options that throttle moves of replicas.
//! - `lists`: lists in messages.
//! - `names`: filters for the names of topics.
//! - `json_figures`: figures in JSON.
//! - `values`: how numbers are typed for `top`, `capacity` and `balance`, which Kafka lacks.
//! - `signals`: the signals that end them.
//! - The other modules have one tool each.

mod acls;
mod admin;
pub mod apply;
pub mod balance;
mod broker_api_versions;
pub mod capacity;
mod cluster;
mod configs;
mod consumer_groups;
mod delete_records;
pub mod features;
mod get_offsets;
mod groups;
mod json_figures;
mod json_file;
mod leader_election;
mod lists;
mod log_dirs;
mod metadata_quorum;
mod moves;
mod names;
mod plan_file;
#[cfg(test)]
mod plan_file_test;
mod reassign_partitions;
mod share_groups;
mod signals;
pub mod top;
mod topics;
mod transactions;
mod values;

use barnabas_command::tool::Tool;

pub use barnabas_sampling::sampler::Access;

/// All tools, in the order of the help text.
pub const TOOLS: &[Tool] = &[
    topics::TOOL,
    configs::TOOL,
    acls::TOOL,
    cluster::TOOL,
    metadata_quorum::TOOL,
    features::TOOL,
    reassign_partitions::TOOL,
    leader_election::TOOL,
    barnabas_console_tools::producer::TOOL,
    barnabas_console_tools::consumer::TOOL,
    barnabas_console_tools::share_consumer::TOOL,
    consumer_groups::TOOL,
    share_groups::TOOL,
    groups::TOOL,
    transactions::TOOL,
    delete_records::TOOL,
    log_dirs::TOOL,
    barnabas_dump_log::TOOL,
    get_offsets::TOOL,
    broker_api_versions::TOOL,
];

/// The part of the help text of the binary that lists the tools.
pub fn list() -> String {
    let names = TOOLS.iter().map(|tool| tool.name);
    // This tool works on the directories of a node and not with a cluster, so it is not among them.
    let names: Vec<&str> = names
        .chain(["storage", "format (short for storage format)"])
        .collect();
    format!(
        "Kafka's tools, with the options and the output of its scripts:\n  {}",
        names.join(", ")
    )
}
