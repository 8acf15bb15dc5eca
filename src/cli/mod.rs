//! Parses the command line, and calls the command. The commands themselves are in the crates of
//! `src/commands`.
//!
//! - `catalog`: all commands with their options, for completion and suggestions
//! - `tools`: the list of Kafka's tools
//! - `scripts`: the scripts of Kafka, and the commands that take their place

mod catalog;
mod scripts;
mod tools;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

use self::scripts::Script;
use barnabas_admin_tools::{analyze, apply, balance, capacity, mirror, top};
use barnabas_config::markdown::options_as_markdown;
use barnabas_http::metrics_as_markdown;
use barnabas_node_tools::{health, kubernetes, setup, start};
use barnabas_storage_tools::{backup, quorum, tiered};
use barnabas_tool_support::defaults::Invocation;
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_failure;

/// The text of `--version` after the name of the program.
const VERSION: &str = concat!(
    env!("CARGO_PKG_VERSION"),
    " (commit ",
    env!("BARNABAS_COMMIT"),
    ")"
);

/// A Kafka broker in one small binary.
///
/// Without a command, a single node starts on localhost:9092 and keeps its data in ./barnabas-data.
#[derive(Debug, Parser)]
#[command(name = "barnabas", version = VERSION)]
#[command(max_term_width = 100, after_help = catalog::list())]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a node, formatting its data directory if it is empty.
    Start(start::NodeArgs),
    /// Run a cluster for tests in one process, with temporary data and an HTTP API that controls it.
    ///
    /// When the cluster is ready, standard output gets the lines BOOTSTRAP_SERVERS=... and
    /// CONTROL_URL=.... The log goes to standard error. Options apply to all nodes, as for `start`.
    Dev(Box<barnabas_dev::DevArgs>),
    /// Write the configuration of a container from mounted files and KAFKA_* variables.
    Setup(setup::SetupArgs),
    /// Commands that the Helm chart runs in its pods.
    #[command(subcommand)]
    Kubernetes(kubernetes::KubernetesCommand),
    /// Ask a node whether it is live, ready, or can be stopped.
    ///
    /// The exit code is 0 for yes. Otherwise it is 1, and the reasons are printed. The node is found
    /// by --address or by its options; can-stop needs a node with http.address.
    Health(health::HealthArgs),
    /// Check whether this release can take over a node or a cluster of Apache Kafka.
    ///
    /// The command changes nothing. It lists what would block the takeover or stop working after
    /// it, and how to fix each problem. A mistake in a node's options blocks it too, even if the node
    /// would start. The exit code is 0 for yes, 1 for no, and 2 if the check is incomplete.
    Check(barnabas_check::CheckArgs),
    /// Compare copies of the metadata, and rebuild a quorum that has lost its majority or was divided.
    #[command(subcommand)]
    Quorum(quorum::QuorumCommand),
    /// Compare tiered topics with their store, adopt its segments, or take it over.
    #[command(subcommand)]
    Tiered(tiered::TieredCommand),
    /// Check the backup of a cluster.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Bring a cluster or a deleted topic back from its backup.
    ///
    /// The command prints a plan, and what would be lost. Without --execute it changes nothing. For a
    /// cluster, run it on one controller, while all nodes are stopped and have empty data directories.
    Restore(Box<backup::RestoreArgs>),
    /// Copy topics from any Kafka into this cluster, with the same offsets, until it is stopped.
    ///
    /// It follows new topics and partitions, their options, and the offsets of groups. It changes
    /// nothing at the source. The copies refuse producers until they are promoted.
    Mirror(Box<mirror::MirrorArgs>),
    /// Show the busiest partitions and topics, the lag and lost records of groups, and what is out of sync.
    Top(top::TopArgs),
    /// Find the keys behind a hot partition, and the size and compression of producers' batches.
    ///
    /// The command reads a bounded sample of recent records, and needs Read on their topics. Without
    /// --topic, it lists the topics that have recent records.
    Analyze(analyze::AnalyzeArgs),
    /// Compute traffic and storage from a load, or from what a running cluster receives.
    Capacity(Box<capacity::CapacityArgs>),
    /// Balance replicas, leaders and disk usage, drain brokers, or change the replication factor.
    ///
    /// The command prints a plan. Without --execute it changes nothing.
    Balance(Box<balance::BalanceArgs>),
    /// Create or update topics, groups, users, ACLs, quotas and schemas from a YAML file.
    ///
    /// The command prints each change, and never deletes anything.
    Apply(apply::ApplyArgs),
    /// Print the reference of all options as Markdown.
    Options,
    /// Print the list of all metrics as Markdown.
    Metrics,
    /// List the scripts of Apache Kafka, and the commands that take their place.
    Scripts,
    /// Print a shell completion script.
    Completion { shell: clap_complete::Shell },
    /// One of Kafka's tools, by the name of its script, with or without `kafka-` and `.sh`.
    #[command(external_subcommand)]
    Tool(Vec<String>),
}

/// Parses the command line, runs the command and returns the exit code.
pub(crate) fn run() -> ExitCode {
    let words = without_java_options(std::env::args_os());
    if let Some(script) = script_after_help(&words) {
        return match script.help() {
            Ok(text) => print_page(&(text + "\n")),
            Err(why) => print_failure(&why),
        };
    }
    let cli = Cli::parse_from(words);
    outcome::set_invocation(Invocation::Command);
    // The warnings of a failed connection would disturb the screen of `top`, which shows them itself.
    if matches!(
        cli.command,
        Some(
            Command::Balance(_)
                | Command::Apply(_)
                | Command::Analyze(_)
                | Command::Capacity(_)
                | Command::Quorum(_)
                | Command::Tiered(_)
                | Command::Backup(_)
                | Command::Restore(_)
        )
    ) {
        barnabas_logging::initialize_for_tools();
    }
    match cli.command {
        Some(Command::Mirror(args)) => {
            if args.is_service() {
                barnabas_logging::initialize_for_long_tools();
            } else {
                barnabas_logging::initialize_for_tools();
            }
            mirror::run(&args)
        }
        Some(Command::Dev(args)) => barnabas_dev::run(*args),
        Some(Command::Setup(args)) => setup::run(&args),
        Some(Command::Kubernetes(command)) => kubernetes::run(&command),
        Some(Command::Health(args)) => health::run(&args),
        Some(Command::Check(args)) => barnabas_check::run(args),
        Some(Command::Quorum(command)) => quorum::run(command),
        Some(Command::Tiered(command)) => tiered::run(command),
        Some(Command::Backup(command)) => backup::run(&command),
        Some(Command::Restore(args)) => backup::restore(&args),
        Some(Command::Top(args)) => top::run(&args),
        Some(Command::Analyze(args)) => analyze::run(&args),
        Some(Command::Capacity(args)) => capacity::run(&args),
        Some(Command::Balance(args)) => balance::run(&args),
        Some(Command::Apply(args)) => apply::run(&args),
        Some(Command::Options) => print_page(&options_as_markdown()),
        Some(Command::Metrics) => print_page(&metrics_as_markdown()),
        Some(Command::Scripts) => print_page(&scripts::list()),
        Some(Command::Completion { shell }) => {
            print_page(&catalog::completion(shell, Cli::command()))
        }
        Some(Command::Tool(words)) => run_tool(&words),
        Some(Command::Start(args)) => start::run(&args),
        None => start::run(&start::NodeArgs::default()),
    }
}

/// The script in `barnabas help topics`. The parser knows only the other commands.
fn script_after_help(words: &[OsString]) -> Option<Script> {
    match words {
        [_, help, name, ..] if help == "help" && name == "format" => Script::find("storage"),
        [_, help, name, ..] if help == "help" => Script::find(name.to_str()?),
        _ => None,
    }
}

fn run_tool(words: &[String]) -> ExitCode {
    let (name, arguments) = words.split_first().expect("clap passes the name first");
    let (script, arguments) = match name.as_str() {
        // `format` is short for `storage format`.
        "format" => (Script::find("storage"), words),
        name => (Script::find(name), arguments),
    };
    let Some(script) = script else {
        // This parser knows the tools too, and so can suggest one.
        let stem = name.trim_start_matches("kafka-").trim_end_matches(".sh");
        catalog::with_tools(Cli::command()).get_matches_from(["barnabas", stem]);
        return print_failure(&format!(
            "error: unrecognized subcommand '{name}'; write '{stem}'"
        ));
    };
    let invocation = if name.starts_with("kafka-") || name.ends_with(".sh") {
        Invocation::Script
    } else {
        Invocation::Command
    };
    script
        .run(arguments, invocation)
        .unwrap_or_else(|why| print_failure(&why))
}

/// Removes the options of a Java virtual machine after `start`. Scripts that start Kafka append them,
/// and the image repeats the arguments of the start after `health`.
fn without_java_options(words: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut words: Vec<OsString> = words.collect();
    if words
        .get(1)
        .is_some_and(|command| command == "start" || command == "health")
    {
        let is_java = |word: &OsString| {
            let word = word.as_encoded_bytes();
            JAVA_OPTIONS.iter().any(|option| word.starts_with(option))
        };
        words.retain(|word| !is_java(word));
    }
    words
}

/// How the options of a Java virtual machine begin.
const JAVA_OPTIONS: [&[u8]; 5] = [b"-D", b"-X", b"-javaagent:", b"-agentlib:", b"-verbose:"];

fn print_page(page: &str) -> ExitCode {
    // Writing fails if the reader has closed the pipe, such as `head`.
    match std::io::stdout().write_all(page.as_bytes()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}
