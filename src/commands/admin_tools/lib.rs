//! Command-line tools with the options and the output of Kafka's own scripts, as sub-commands of the
//! broker binary. `barnabas topics` takes the place of `kafka-topics.sh`.
//!
//! - `admin`: connects the admin client, and words its errors as Java's.
//! - `access`: connects the tools that Kafka lacks.
//! - `json_file`: reads files in JSON.
//! - `json_places`: where the values of such a file stand.
//! - `json_output`: the option `--json`.
//! - `csv`: tables as spreadsheets save them.
//! - `plan_file`: Kafka's JSON file with the replicas of partitions.
//! - `moves`: the options that throttle moves of replicas.
//! - `lists`: lists in messages.
//! - `partial`: says what a tool has changed before its failure.
//! - `names`: filters for the names of topics.
//! - `json_figures`: figures in JSON.
//! - `batching`: the figures of batches, as `analyze` and `capacity` print them.
//! - `values`: how numbers are typed for `top`, `capacity` and `balance`, which Kafka lacks.
//! - `signals`: the signals that end them.
//! - The other modules have one tool each.

mod access;
pub mod acls;
mod admin;
pub mod analyze;
pub mod apply;
pub mod balance;
mod batching;
pub mod broker_api_versions;
pub mod capacity;
pub mod cluster;
pub mod configs;
pub mod consumer_groups;
mod csv;
pub mod delete_records;
pub mod features;
pub mod get_offsets;
pub mod groups;
mod json_figures;
mod json_file;
mod json_output;
mod json_places;
pub mod leader_election;
mod lists;
pub mod log_dirs;
pub mod metadata_quorum;
pub mod mirror;
mod moves;
mod names;
mod partial;
mod plan_file;
#[cfg(test)]
mod plan_file_test;
pub mod reassign_partitions;
pub mod share_groups;
mod signals;
pub mod streams_groups;
pub mod top;
pub mod topics;
pub mod transactions;
mod values;

pub use self::access::Access;
