//! `barnabas check`: whether this release can take over a node or a cluster of Apache Kafka.
//!
//! The command only reads. Its verdicts come from the tables and steps that a start uses; this
//! crate adds what an operator can do about each.
//!
//! - `file`: checks a `server.properties`, with the files and directories that it names
//! - `access`: finds the files that the user cannot write
//! - `cluster`: checks the running brokers or controllers
//! - `options`: judges the options of one node
//! - `metadata`: judges feature levels, ACLs, and the options of topics and groups
//! - `tiered`: judges tiered topics
//! - `advice`: what to do about an option
//! - `report`: the findings, their text, their JSON and the exit code

mod access;
mod advice;
mod cluster;
mod file;
mod metadata;
mod options;
#[cfg(test)]
mod options_test;
mod report;
mod tiered;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{ArgGroup, Args};

use self::report::Report;
use barnabas_client::EndpointType;
use barnabas_settings::{StartArgs, parse_override};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("subject").required(true).multiple(true)))]
#[command(group(ArgGroup::new("node")))]
#[command(group(ArgGroup::new("cluster").multiple(true)))]
pub struct CheckArgs {
    /// The same as --config.
    #[arg(groups = ["subject", "node"])]
    file: Option<PathBuf>,
    /// The server.properties of a node, which may be running. KAFKA_* variables apply as at a start.
    #[arg(long, value_name = "FILE", groups = ["subject", "node"])]
    config: Option<PathBuf>,
    /// Set an option of that node; can be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    #[arg(requires = "node")]
    overrides: Vec<(String, String)>,
    /// One or more brokers of a running cluster, separated by commas.
    #[arg(long, value_name = "HOST:PORT", groups = ["subject", "cluster"])]
    bootstrap_server: Option<String>,
    /// One or more controllers of a running cluster, separated by commas.
    #[arg(long, value_name = "HOST:PORT", groups = ["subject", "cluster"])]
    bootstrap_controller: Option<String>,
    /// A file with properties of the client, for TLS and SASL.
    #[arg(long, value_name = "FILE", requires = "cluster")]
    command_config: Option<String>,
    /// Print the report as JSON.
    #[arg(long)]
    json: bool,
}

/// Prints the report, and returns its exit code.
pub fn run(args: CheckArgs) -> ExitCode {
    let mut report = Report::default();
    if let Some(path) = args.config.or(args.file) {
        let start = StartArgs {
            config: Some(path),
            overrides: args.overrides,
            ..StartArgs::default()
        };
        report.has_file = true;
        file::check(&start, &mut report);
    }
    barnabas_tool_support::tool::run_to_end(async {
        for (kind, addresses) in [
            (EndpointType::Broker, &args.bootstrap_server),
            (EndpointType::Controller, &args.bootstrap_controller),
        ] {
            if let Some(addresses) = addresses {
                let client = args.command_config.as_deref();
                Box::pin(cluster::check(kind, addresses, client, &mut report)).await;
            }
        }
        if args.bootstrap_server.is_some() != args.bootstrap_controller.is_some() {
            cluster::note_other_role(args.bootstrap_server.is_some(), &mut report);
        }
        let text = if args.json {
            report.to_json()
        } else {
            report.to_string()
        };
        // The exit code has the verdict even if the reader has closed the pipe.
        let _ = std::io::stdout().write_all(text.as_bytes());
        ExitCode::from(report.exit_code())
    })
}
