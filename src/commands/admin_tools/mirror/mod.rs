//! `barnabas mirror` and its subcommands. The work itself is in the crate `mirror`.
//!
//! - `arguments`: the options that several of them share.
//! - `copy`: the running mirror.
//! - `status`, `promote`, `reverse`: one subcommand each.
//! - `extras`: runs the copies of ACLs and schemas; `scope`: the topics that they concern.
//! - `acls`: copies ACLs; `acl_plan`: decides which.
//! - `schemas`: copies schemas; `registry`: its requests.

mod acl_plan;
mod acls;
mod arguments;
mod copy;
mod extras;
mod promote;
mod registry;
mod reverse;
mod schemas;
mod scope;
mod status;

use std::process::ExitCode;

use clap::{Args, Subcommand};

use barnabas_base::text::printable;
use barnabas_tool_support::output::print_result;
use barnabas_tool_support::tool::run_to_end;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(
    after_help = "Examples:\n  barnabas mirror --source-server old:9092 --bootstrap-server new:9092 --topics '.*'\n  barnabas mirror status --bootstrap-server new:9092\n  barnabas mirror promote --source-server old:9092 --bootstrap-server new:9092 --all --execute"
)]
pub struct MirrorArgs {
    #[command(subcommand)]
    command: Option<MirrorCommand>,
    #[command(flatten)]
    copy: copy::CopyArgs,
}

#[derive(Debug, Subcommand)]
enum MirrorCommand {
    /// Show how far the mirrored topics and their groups are behind the source.
    Status(status::StatusArgs),
    /// Make mirrored topics writable, after a planned move or after a disaster.
    ///
    /// With --source-server, the command checks that the source has stopped changing and that nothing
    /// is missing. With --allow-loss, it says what may be lost. Without --execute it changes nothing.
    Promote(promote::PromoteArgs),
    /// Turn the former source of promoted topics into their copy, and keep what both have.
    ///
    /// The source is now the promoted cluster. The command names the records that never reached it,
    /// which are set aside. Without --execute it changes nothing.
    Reverse(reverse::ReverseArgs),
}

impl MirrorArgs {
    /// Whether the command runs until it is stopped, and so needs a log.
    pub fn is_service(&self) -> bool {
        self.command.is_none()
    }
}

/// Runs the command and returns its exit code.
pub fn run(args: &MirrorArgs) -> ExitCode {
    run_to_end(async {
        let result = match &args.command {
            None => Box::pin(copy::run(&args.copy)).await,
            Some(MirrorCommand::Status(args)) => Box::pin(status::run(args)).await,
            Some(MirrorCommand::Promote(args)) => Box::pin(promote::run(args)).await,
            Some(MirrorCommand::Reverse(args)) => Box::pin(reverse::run(args)).await,
        };
        print_result(result.map_err(|why| printable_lines(&why)))
    })
}

/// Messages contain the names of groups, and the words of brokers.
fn printable_lines(text: &str) -> String {
    Vec::from_iter(text.lines().map(printable)).join("\n")
}
