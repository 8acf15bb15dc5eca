//! What all command-line tools have in common: their options, their connection and their output.
//!
//! - `tool`: what each tool provides, and how it is run.
//! - `options`: parses and describes options.
//! - `subcommands`: the same for tools with sub-commands, whose parser in Kafka has other rules.
//! - `session`: connects to the cluster.
//! - `registry_client`: connects to a schema registry.
//! - `defaults`: the cluster and the client's file, if the command line names none.
//! - `client_options`: the options of Kafka's clients.
//! - `files`: reads the files that a command line names.
//! - `exception`: errors with the names and messages that Kafka's tools print.
//! - `outcome`: how a failure is reported, and the exit code after it.
//! - `output`: lines and tables on standard output.
//! - `columns`: aligned tables.
//! - `time`: dates and durations in options.

pub mod client_options;
pub mod columns;
pub mod defaults;
pub mod exception;
pub mod files;
pub mod options;
pub mod outcome;
pub mod output;
pub mod registry_client;
pub mod session;
pub mod subcommands;
pub mod time;
pub mod tool;
