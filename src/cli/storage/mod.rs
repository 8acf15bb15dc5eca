//! `barnabas storage`: formats and describes log directories, as `kafka-storage.sh`. A node formats
//! its directories itself; formatting them before chooses the cluster id, features and voters.
//!
//! - `arguments`: parses the command line; `scram`: parses the credentials of users in it
//! - `format`: writes the files of a formatted directory

mod arguments;
mod format;
mod scram;

use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use super::settings;
use crate::config::BrokerConfig;
use crate::log::layout::MetaProperties;
use crate::metadata::releases::FEATURES;
use crate::metadata::version::{METADATA_VERSION, MetadataVersion};
use crate::os::disk::Disk;
use crate::os::random;
use arguments::{Argument, Call, Command, Stop};

const CONFIG: Argument = Argument::with_value(
    "--config",
    "-c",
    "CONFIG",
    "The properties file of the node.",
)
.required();
const RELEASE_VERSION: Argument = Argument::with_value(
    "--release-version",
    "-r",
    "RELEASE_VERSION",
    "The release of Kafka whose features are meant, from 3.3 to 4.1, which is the default.",
);

const COMMANDS: &[Command] = &[
    Command {
        name: "info",
        text: "Describe the log directories of a node.",
        arguments: &[CONFIG],
    },
    Command {
        name: "format",
        text: "Format the log directories of a node.",
        arguments: &[
            CONFIG,
            Argument::with_value("--cluster-id", "-t", "CLUSTER_ID", "The id of the cluster.")
                .required(),
            Argument::with_value(
                "--add-scram",
                "-S",
                "ADD_SCRAM",
                "The credential of a user, such as SCRAM-SHA-256=[name=alice,password=secret]. Can be repeated.",
            ),
            Argument::flag(
                "--ignore-formatted",
                "-g",
                "Skip directories that are already formatted.",
            ),
            RELEASE_VERSION,
            Argument::with_value(
                "--feature",
                "-f",
                "FEATURE",
                "The level of a feature, such as group.version=1. Can be repeated.",
            ),
            Argument::flag("--standalone", "-s", "Make this controller the only voter."),
            Argument::flag(
                "--no-initial-controllers",
                "-N",
                "Format a broker that joins an existing cluster.",
            ),
            Argument::with_value(
                "--initial-controllers",
                "-I",
                "INITIAL_CONTROLLERS",
                "The first voters: id@host:port:directory-id, separated by commas.",
            ),
        ],
    },
    Command {
        name: "version-mapping",
        text: "Print the levels of all features in a release.",
        arguments: &[RELEASE_VERSION],
    },
    Command {
        name: "feature-dependencies",
        text: "Print which other features the level of a feature needs.",
        arguments: &[Argument::with_value(
            "--feature",
            "-f",
            "FEATURE",
            "The feature and its level, such as transaction.version=2. Can be repeated.",
        )
        .required()],
    },
    Command {
        name: "random-uuid",
        text: "Print a new id for a cluster or directory.",
        arguments: &[],
    },
];

/// The arguments of which only one can be given.
const VOTER_ARGUMENTS: [&str; 3] = [
    "--standalone",
    "--no-initial-controllers",
    "--initial-controllers",
];

/// Runs a command and returns its exit code.
pub(super) fn run(words: &[String]) -> ExitCode {
    let call = match arguments::parse(COMMANDS, &VOTER_ARGUMENTS, words) {
        Ok(call) => call,
        Err(Stop::Help(text)) => {
            print_line(&text);
            return ExitCode::SUCCESS;
        }
        Err(Stop::Invalid(text)) => return fail(&text),
    };
    let done = match call.command.name {
        "info" => return info(&call),
        "format" => load_config(&call).and_then(|config| format::run(&config, &call)),
        "version-mapping" => print_version_mapping(&call),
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

/// Prints a line on standard output, which may have no reader any more.
fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout().lock(), "{line}");
}

fn fail(message: &str) -> ExitCode {
    let _ = writeln!(std::io::stderr().lock(), "{message}");
    ExitCode::FAILURE
}

fn load_config(call: &Call) -> Result<BrokerConfig, String> {
    let path = call.value(CONFIG.long).unwrap_or_default();
    settings::load_file(Path::new(path))
}

/// The log directories and the metadata directory, sorted.
fn directories(config: &BrokerConfig) -> Vec<String> {
    let mut directories = config.data_dirs();
    directories.extend(config.metadata_dir());
    directories.sort_unstable();
    directories.dedup();
    directories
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
    print_list("Found problem:", "Found problems:", &problems);
    match problems.is_empty() {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}

fn print_list(one: &str, several: &str, lines: &[String]) {
    if lines.is_empty() {
        return;
    }
    print_line(if lines.len() == 1 { one } else { several });
    for line in lines {
        print_line(&format!("  {line}"));
    }
    print_line("");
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

fn print_version_mapping(call: &Call) -> Result<(), String> {
    let (oldest, newest) = (
        MetadataVersion::OLDEST.name(),
        MetadataVersion::NEWEST.name(),
    );
    let (oldest, newest) = (oldest.unwrap_or_default(), newest.unwrap_or_default());
    let name = call.value(RELEASE_VERSION.long).unwrap_or(newest);
    let Some(version) = MetadataVersion::from_name(name) else {
        return Err(format!(
            "Unknown release version '{name}'. Supported versions are: {oldest} to {newest}"
        ));
    };
    print_line(&format!("{METADATA_VERSION}={} ({name})", version.0));
    for feature in &FEATURES {
        let level = feature.default_level(version);
        print_line(&format!("{}={level}", feature.name));
    }
    Ok(())
}

fn print_dependencies(call: &Call) -> Result<(), String> {
    for argument in call.values("--feature") {
        let (name, text) = argument.split_once('=').unwrap_or((argument, ""));
        let level: i16 = text
            .parse()
            .map_err(|_| format!("Invalid version format: {text} for feature {name}"))?;
        if name == METADATA_VERSION {
            let Some(release) = MetadataVersion(level).name() else {
                return Err(format!("Unknown {METADATA_VERSION} {level}"));
            };
            print_line(&format!("{name}={level} ({release}) has no dependencies."));
            continue;
        }
        let Some(feature) = FEATURES.iter().find(|feature| feature.name == name) else {
            return Err(format!("Unknown feature: {name}"));
        };
        if !(0..=feature.newest).contains(&level) {
            return Err(format!(
                "Feature level {level} is not supported for feature {name}"
            ));
        }
        match feature.dependency(level) {
            None => print_line(&format!("{name}={level} has no dependencies.")),
            Some((needed, version)) => {
                let release = version.name().unwrap_or_default();
                print_line(&format!("{name}={level} requires:"));
                print_line(&format!("    {needed}={} ({release})", version.0));
            }
        }
    }
    Ok(())
}
