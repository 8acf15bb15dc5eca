//! What all command-line tools have in common: their options, their connection and their output.
//!
//! - `tool`: what each tool provides, and how it is run.
//! - `options`: parses and describes options.
//! - `subcommands`: the same for tools with sub-commands, whose parser in Kafka has other rules.
//! - `session`: connects to the cluster.
//! - `exception`: errors with the names and messages that Kafka's tools print.
//! - `output`: lines and tables on standard output.
//! - `columns`, `units`: names, tables and numbers as text.

pub mod columns;
pub mod exception;
pub mod options;
pub mod output;
pub mod session;
pub mod subcommands;
pub mod tool;
pub mod units;
