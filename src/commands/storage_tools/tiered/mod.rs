//! `barnabas tiered`: compares a running cluster with its store, and brings the two together again.
//!
//! Brokers record each segment that they upload in the topic `__remote_log_metadata`. In this
//! folder, `list` stands for that topic. A segment is *listed* if the topic has a record of it, and
//! *unlisted* if it exists only in the store. To *adopt* an unlisted segment is to add such records,
//! so that brokers serve it again.
//!
//! - `survey`: reads the store and the cluster, as the first step of `compare`, `adopt` and
//!   `take-over`
//! - `cluster`: reads and changes `__remote_log_metadata` and the tiered topics as a client
//! - `report`: the result of a comparison as text and as JSON
//! - `deletion`: decides which unlisted objects may be deleted, and deletes them
//! - `adoption`: decides which unlisted segments belong to the logs
//! - `listing`: adopts those segments, and waits until the logs continue after them
//! - `ownership`: makes the cluster the owner of the store
//! - `takeover`: prints and checks the plan of these steps, and takes them in order

mod adoption;
mod cluster;
mod deletion;
mod histories;
mod listing;
mod ownership;
mod report;
mod survey;
mod takeover;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};

use self::cluster::READ_ONLY_OPTION;
pub(super) use self::cluster::client_options;
use self::report::Report;
use self::survey::Survey;
use self::takeover::Goal;
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::{StoreLocation, URL_OPTION};
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_settings::{StartArgs, parse_override};
use barnabas_tiered_storage::objects::Objects;
use barnabas_tiered_storage::owner::BEHIND;
use barnabas_tiered_storage::owner::Sharing;
use barnabas_tiered_storage::{store, trial};
use barnabas_tool_support::output::print_error;

#[derive(Debug, Subcommand)]
pub enum TieredCommand {
    /// Test that a broker can use its remote store.
    ///
    /// The command writes, reads, lists and deletes two objects of its own. It needs no running
    /// broker, and disturbs none. The exit code is 1 if a step fails. It does not check which
    /// cluster owns the store; `compare` does.
    CheckStore(BrokerArgs),
    /// Compare the logs of a running cluster with the objects in its store.
    ///
    /// The command compares names, sizes and offsets, and downloads no records. The exit code is 0
    /// only if every record is readable and this cluster owns the store. The client needs
    /// permission to read __remote_log_metadata and to describe the tiered topics.
    Compare(CompareArgs),
    /// Recover segments that are in the store but unknown to the cluster, for example after a
    /// restore.
    ///
    /// The command prints a plan. Without --execute it changes nothing, and it never changes the
    /// store. Run it as a super user, while no producer writes to tiered topics.
    Adopt(AdoptArgs),
    /// Adopt segments, and make the cluster the owner of the store in place of the last one.
    ///
    /// The command prints a plan. Without --execute it changes nothing. The former owner only reads
    /// afterwards, and the new one deletes what its own retention and topics no longer need.
    TakeOver(AdoptArgs),
}

/// The options of a broker.
#[derive(Debug, Args)]
pub struct BrokerArgs {
    /// The broker's properties file, which configures the store. KAFKA_* variables apply as they do
    /// at startup.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set an option of that broker; can be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<(String, String)>,
}

impl BrokerArgs {
    pub(super) fn load(&self) -> Result<(BrokerConfig, StoreLocation), String> {
        let config = barnabas_settings::load_config(&StartArgs {
            config: self.config.clone(),
            overrides: self.overrides.clone(),
            ..StartArgs::default()
        })?;
        let location = config.remote_store().ok_or_else(|| {
            format!(
                "no remote store is configured: pass --config with a broker's file that sets \
                 {URL_OPTION}, or --override {URL_OPTION}=URL, and do not set \
                 remote.log.storage.system.enable to false"
            )
        })?;
        Ok((config, location))
    }
}

/// The store, the cluster, and how its list is read.
#[derive(Debug, Args)]
struct Places {
    #[command(flatten)]
    broker: BrokerArgs,
    /// One or more brokers, separated by commas. By default they come from --command-config,
    /// $BARNABAS_BOOTSTRAP_SERVER or --config.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// A file with properties of the client, for TLS and SASL.
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    /// Delete objects even if __remote_log_metadata has records that cannot be decoded. Use it only
    /// if a client wrote them by mistake, and no broker of a newer release.
    #[arg(long)]
    ignore_unknown_records: bool,
}

#[derive(Debug, Args)]
pub struct CompareArgs {
    #[command(flatten)]
    places: Places,
    /// Print the report as JSON.
    #[arg(long)]
    json: bool,
    /// Show the unlisted objects that can be deleted: those of topics that the cluster does not
    /// know, and those of deleted segments below the log start offset.
    #[arg(long)]
    delete_unlisted: bool,
    /// Delete these objects.
    #[arg(long, requires = "delete_unlisted")]
    execute: bool,
}

#[derive(Debug, Args)]
pub struct AdoptArgs {
    #[command(flatten)]
    places: Places,
    /// Continue even if a log has reused the offsets of newer records in the store. take-over then
    /// deletes the unlisted segments with those records, and any segments that a copy of the
    /// cluster has uploaded to a shared store.
    #[arg(long)]
    give_up_newer_records: bool,
    /// Adopt the segments that a copy of the cluster has uploaded to a shared store, as after a restore.
    #[arg(long)]
    keep_newer_records: bool,
    /// Carry out the plan.
    #[arg(long)]
    execute: bool,
}

pub fn run(command: TieredCommand) -> ExitCode {
    barnabas_tool_support::tool::run_to_end(async {
        let is_good = match &command {
            TieredCommand::CheckStore(args) => Box::pin(check_store(args)).await,
            TieredCommand::Compare(args) => Box::pin(compare(args)).await,
            TieredCommand::Adopt(args) => Box::pin(takeover::run(args, Goal::Adopt)).await,
            TieredCommand::TakeOver(args) => Box::pin(takeover::run(args, Goal::TakeOver)).await,
        };
        ExitCode::from(u8::from(!is_good.map_err(print_error).unwrap_or(false)))
    })
}

/// Prints text, and ignores a closed pipe, since the exit code still reports the result.
fn print(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
}

/// Prints a line for each step, and returns whether all have passed.
async fn check_store(args: &BrokerArgs) -> Result<bool, String> {
    let (config, location) = args.load()?;
    if config.remote_log_storage_read_only {
        return Err(format!("the check writes, but {READ_ONLY_OPTION} is true"));
    }
    let objects = Objects(store::open(&location, &config)?);
    let mut is_good = true;
    let mut report = |step: &str, outcome: trial::Outcome| {
        is_good &= outcome.is_ok();
        print(&match outcome {
            Ok(None) => format!("{step}: ok\n"),
            Ok(Some(drawback)) => format!("{step}: ok, but {drawback}\n"),
            Err(fault) => format!("{step}: FAILED: {fault}\n"),
        });
    };
    trial::run(&objects, &mut report).await;
    let verdict = if is_good { "passed" } else { "failed" };
    print(&format!("{location} has {verdict} the check.\n"));
    Ok(is_good)
}

/// Prints the report, and returns whether it is good.
async fn compare(args: &CompareArgs) -> Result<bool, String> {
    let mut survey = Survey::take(&args.places).await?;
    survey.check_unknown_records(args.delete_unlisted && !args.places.ignore_unknown_records);
    let store = survey.store.clone();
    let mut problems = std::mem::take(&mut survey.problems);
    let has_unlisted = survey
        .topics
        .iter()
        .any(|it| !it.compared.unlisted.is_empty());
    if !survey.has_list && (has_unlisted || args.delete_unlisted) {
        problems.push(format!(
            "the cluster has no topic {REMOTE_LOG_METADATA_TOPIC}, which lists the segments"
        ));
    }
    if survey.is_behind {
        problems.push(format!("{store} is only read, because {BEHIND}"));
    }
    match survey.sharing() {
        Some(moved @ Sharing::Moved { .. }) if !args.delete_unlisted => {
            print_error(format_args!("Note: {moved}."));
        }
        sharing => problems.extend(sharing.map(|it| it.to_string())),
    }
    if args.delete_unlisted && survey.is_wait_unknown {
        problems.push(
            "the cluster has moved, so a deletion needs the permission DescribeConfigs on the cluster"
                .to_owned(),
        );
    }
    if args.execute && survey.is_read_only().await? {
        problems.push(format!("{READ_ONLY_OPTION} is true"));
    }
    let mut report = Report {
        store,
        topics: survey.topics,
        other_objects: survey.other_objects,
        problems,
        deletion: None,
    };
    if args.delete_unlisted {
        match deletion::run(&report, &survey.logs, &survey.objects, args.execute).await {
            Ok(deletion) => report.deletion = Some(deletion),
            Err(why) => report.problems.push(why),
        }
    }
    print(&if args.json {
        format!("{:#}\n", report.to_json())
    } else {
        report.to_string()
    });
    report.problems.iter().for_each(print_error);
    Ok(report.is_good())
}
