//! `barnabas restore` and `barnabas backup`.
//!
//! A cut is one restore point of the backup: the metadata and the extent of each log at one time.
//! In an incomplete cut, some partitions are older than the others.
//!
//! - `source`: opens the backup, and chooses and checks a cut
//! - `cluster`: restores the whole cluster
//! - `joining`: loads a further broker for that restore
//! - `plan`: prints what that restore will do
//! - `former_cluster`: checks that the cluster of the backup has stopped
//! - `topic`: restores one topic into a running cluster
//! - `topic_groups`: gives the groups of that topic their offsets
//! - `earlier_topic`: finds a deleted topic of the same name
//! - `expiry`: which restored records retention will delete
//! - `text`: times, sizes and progress

mod cluster;
mod earlier_topic;
mod expiry;
mod former_cluster;
mod joining;
mod plan;
mod source;
mod text;
mod topic;
mod topic_groups;

use std::process::ExitCode;

use clap::{Args, Subcommand};

use self::source::Source;
use self::text::{parse_time, print};
use super::tiered::BrokerArgs;
use barnabas_backup::restoring::{Patience, Selection};
use barnabas_settings::parse_override;
use barnabas_tool_support::output::print_error;
use barnabas_tool_support::tool::run_to_end;

/// The backup has stalled if it has saved only incomplete cuts for longer than this. A failover
/// causes such cuts for a shorter time.
const STALL_MS: i64 = 60_000;

/// The backup, and the cut in it.
#[derive(Debug, Args)]
pub struct SourceArgs {
    #[command(flatten)]
    node: BrokerArgs,
    /// Take the last cut up to this time, such as 2027-01-02T10:30:00Z; in UTC unless it has a zone.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    at: Option<i64>,
    /// Accept a cut in which some partitions are older than the others, or lack remote segments.
    /// Transactions may be torn then.
    #[arg(long)]
    allow_incomplete: bool,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// The ids of all brokers of the new cluster. The default is the voters if this node is a broker too,
    /// and else the former brokers.
    #[arg(long, value_name = "ID,...", value_delimiter = ',', conflicts_with = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    brokers: Vec<i32>,
    /// Create a cluster that can never write to the store, beside the original.
    #[arg(long, conflicts_with = "topic")]
    rehearse: bool,
    /// Leave out missing or damaged objects, and name the offsets that are lost with them.
    #[arg(long)]
    allow_loss: bool,
    /// Load the replicas of this broker for the restore that runs on a controller.
    #[arg(long, conflicts_with_all = ["topic", "rehearse", "brokers", "at", "allow_incomplete", "allow_loss", "replace"])]
    join: bool,
    /// Restore on this node although another node has begun to.
    #[arg(long, conflicts_with_all = ["topic", "rehearse"])]
    replace: bool,
    /// Restore even if the records are larger than the free space, as on a file system that compresses.
    #[arg(long, conflicts_with = "topic")]
    skip_space_check: bool,
    /// Restore only this topic into the running cluster, from the last cut that has it.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Give the topic another name.
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    name: Option<String>,
    /// Replace a saved option of the topic, such as retention.ms=-1 to keep records that have expired;
    /// can be repeated.
    #[arg(long, value_name = "KEY=VALUE", requires = "topic", value_parser = parse_override)]
    topic_config: Vec<(String, String)>,
    /// Give no group its saved offsets for the topic.
    #[arg(long, requires = "topic")]
    without_groups: bool,
    /// The brokers for --topic. The default is that of all tools, or else the node of --config.
    #[arg(long, value_name = "HOST:PORT", requires = "topic")]
    bootstrap_server: Option<String>,
    /// A file with properties of the client for --topic, for TLS and SASL.
    #[arg(long, value_name = "FILE", requires = "topic")]
    command_config: Option<String>,
    /// Carry out the plan.
    #[arg(long)]
    execute: bool,
}

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Download and check all that a restore would need.
    ///
    /// The command only reads, and needs no running cluster. The exit code is 1 if anything is missing or damaged.
    Verify(SourceArgs),
}

pub fn restore(args: &RestoreArgs) -> ExitCode {
    barnabas_os::limits::raise_open_file_limit();
    run_to_end(async {
        exit_code(match &args.topic {
            Some(topic) => Box::pin(topic::restore(args, topic)).await,
            None if args.join => Box::pin(joining::join(args)).await,
            None => Box::pin(cluster::restore(args)).await,
        })
    })
}

pub fn run(BackupCommand::Verify(args): &BackupCommand) -> ExitCode {
    run_to_end(async { exit_code(Box::pin(verify(args)).await) })
}

/// `barnabas backup verify`: downloads and checks the chosen cut, and fails if the backup has
/// stalled.
async fn verify(args: &SourceArgs) -> Result<(), String> {
    let mut source = Source::open(args, Patience::Brief).await?;
    let cut = source.choose().await?;
    print(&source.describe(&cut));
    if let Err(fault) = source.read_all(&Selection::new(&cut, None)).await {
        return Err(source.explain(fault, cut.name()).await);
    }
    print(&format!(
        "The cut of {} is intact: none of its objects is missing or damaged.",
        text::time(cut.time_ms)
    ));
    let newest = source
        .catalog
        .choices(args.at, true)
        .first()
        .map_or(0, |it| it.time_ms);
    if newest - cut.time_ms > STALL_MS {
        return Err("the backup has stalled, since all later cuts are incomplete; the log of a broker names the cause".to_owned());
    }
    Ok(())
}

fn exit_code(result: Result<(), String>) -> ExitCode {
    ExitCode::from(u8::from(
        result
            .map_err(|why| print_error(format_args!("error: {why}")))
            .is_err(),
    ))
}
