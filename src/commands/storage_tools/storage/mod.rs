//! `barnabas storage`: formats and describes log directories, as `kafka-storage.sh`. A node formats
//! its directories itself; formatting them before chooses the cluster id, features and voters.
//!
//! - `commands`: the commands with their arguments
//! - `scram`: parses the credentials of users in the command line
//! - `format`: writes the files of a formatted directory
//! - `output`: prints lines

mod commands;
mod format;
mod output;
mod scram;

use std::path::Path;
use std::process::ExitCode;

pub use self::commands::PARSER;
use self::commands::{CONFIG, RELEASE_VERSION};
use self::format::directories;
use self::output::{fail, print_line, print_list};
use barnabas_admin_tools::features::releases;
use barnabas_config::BrokerConfig;
use barnabas_log::layout::MetaProperties;
use barnabas_os::disk::Disk;
use barnabas_os::random;
use barnabas_tool_support::defaults::Invocation;
use barnabas_tool_support::outcome;
use barnabas_tool_support::subcommands::Call;

/// Runs a command and returns its exit code.
pub fn run(words: &[String]) -> ExitCode {
    let call = match PARSER.parse(words, Invocation::Script) {
        Ok(call) => call,
        Err(exit_code) => return exit_code,
    };
    let done = match call.command.name {
        "info" => return info(&call),
        "format" => load_config(&call).and_then(|config| format::run(&config, &call)),
        "version-mapping" => releases::print_levels(call.value(RELEASE_VERSION.long)),
        "feature-dependencies" => print_dependencies(&call),
        _ => {
            print_line(&random::random_uuid().to_string());
            Ok(())
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => fail(&message),
    }
}

pub fn help() -> String {
    PARSER.help(None)
}

fn load_config(call: &Call) -> Result<BrokerConfig, String> {
    let path = call.value(CONFIG.long).unwrap_or_default();
    barnabas_settings::load_file(Path::new(path))
}

/// Prints what the log directories contain. Fails if one is missing, not formatted or belongs to
/// another node than the others.
fn info(call: &Call) -> ExitCode {
    let config = match load_config(call) {
        Ok(config) => config,
        Err(message) => return fail(&message),
    };
    let mut found = Vec::new();
    let mut problems = Vec::new();
    let mut first: Option<MetaProperties> = None;
    for directory in directories(&config) {
        let path = Path::new(&directory);
        if !Disk.exists(path) {
            problems.push(format!("{directory} does not exist"));
            continue;
        }
        if Disk.list(path).is_err() {
            problems.push(format!("{directory} is not a directory"));
            continue;
        }
        match MetaProperties::read(Disk, path) {
            Ok(None) => problems.push(format!("{directory} is not formatted.")),
            Err(why) => problems.push(format!("Error loading {directory}/meta.properties: {why}")),
            Ok(Some(own)) => match &first {
                None => first = Some(own),
                Some(first) if first.cluster_id != own.cluster_id => {
                    problems.push("Mismatched cluster IDs between storage directories.".to_owned())
                }
                Some(first) if first.node_id != own.node_id => {
                    problems.push("Mismatched node IDs between storage directories.".to_owned());
                }
                Some(_) => {}
            },
        }
        found.push(directory);
    }
    print_list("Found log directory:", "Found log directories:", &found);
    if let Some(first) = first {
        print_line(&format!("Found metadata: {{{}}}\n", describe(&first)));
    }
    if outcome::is_plain() {
        problems.iter().for_each(outcome::report);
    } else {
        print_list("Found problem:", "Found problems:", &problems);
    }
    if problems.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn describe(properties: &MetaProperties) -> String {
    let cluster = properties.cluster_id.clone();
    let directory = properties.directory_id.map(|id| id.to_string());
    let node = properties.node_id.map(|id| id.to_string());
    let version = Some("1".to_owned());
    let pairs = [
        ("cluster.id", cluster),
        ("directory.id", directory),
        ("node.id", node),
        ("version", version),
    ];
    let pairs = pairs.into_iter();
    let pairs = pairs.filter_map(|(key, value)| Some(format!("{key}={}", value?)));
    pairs.collect::<Vec<_>>().join(", ")
}

fn print_dependencies(call: &Call) -> Result<(), String> {
    for argument in call.values("--feature") {
        let (name, text) = argument.split_once('=').unwrap_or((argument, ""));
        let level: i16 = text
            .parse()
            .map_err(|_| format!("Invalid version format: {text} for feature {name}"))?;
        let unknown_level = || format!("Feature level {level} is not supported for feature {name}");
        releases::print_dependencies(name, level, unknown_level)?;
    }
    Ok(())
}
