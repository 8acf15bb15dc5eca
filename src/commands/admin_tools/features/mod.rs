//! `barnabas features`: describes and changes the levels of features, as `kafka-features.sh`.
//!
//! - `update`: upgrades, downgrades and disables features.
//! - `releases`: the levels of a release and their dependencies, which need no cluster.

pub mod releases;
mod update;

use serde_json::{Value, json};

use super::admin::{self, request_error};
use super::json_output;
use barnabas_admin::features::Versions;
use barnabas_client::Target;
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::ClientProperties;
use barnabas_tool_support::subcommands::{Argument, Call, Command, Parser};
use barnabas_tool_support::tool::Tool;

use self::update::{DRY_RUN, FEATURE, METADATA, RELEASE_VERSION, UNSAFE};

const COMMAND_CONFIG: Argument = Argument::with_value(
    "--command-config",
    "",
    "FILE",
    "A file with options of the client, such as request.timeout.ms.",
);

const NODE_ID: Argument = Argument::with_value(
    "--node-id",
    "",
    "ID",
    "The broker or controller to ask. By default, any of them is asked.",
)
.number::<i32>();

pub const TOOL: Tool = Tool::with_subcommands(
    "features",
    Parser {
        program: "kafka-features",
        text: "Describes and changes the levels of the features of a cluster.",
        arguments: &[
            admin::bootstrap_server(""),
            admin::bootstrap_controller(""),
            COMMAND_CONFIG,
        ],
        commands: &[
            Command {
                name: "describe",
                text: "Print the supported and the current levels.",
                arguments: &[NODE_ID, json_output::ARGUMENT],
            },
            Command {
                name: "upgrade",
                text: "Raise the levels of features.",
                arguments: &[METADATA, RELEASE_VERSION, FEATURE, DRY_RUN],
            },
            Command {
                name: "downgrade",
                text: "Lower the levels of features.",
                arguments: &[METADATA, RELEASE_VERSION, FEATURE, UNSAFE, DRY_RUN],
            },
            Command {
                name: "disable",
                text: "Lower the levels of features to 0.",
                arguments: &[
                    Argument::with_value("--feature", "", "NAME", "A feature. Can be repeated."),
                    UNSAFE,
                    DRY_RUN,
                ],
            },
            Command {
                name: "version-mapping",
                text: "Print the levels of all features in a release, by default in 4.1.",
                arguments: &[RELEASE_VERSION],
            },
            Command {
                name: "feature-dependencies",
                text: "Print which other features the level of a feature needs.",
                arguments: &[FEATURE.required()],
            },
        ],
    },
    |call| {
        Box::pin(json_output::with_call(call, async |call| {
            admin::finish(execute(&call).await)
        }))
    },
);

async fn execute(call: &Call) -> Result<(), Exception> {
    let properties = ClientProperties::read(call.value(COMMAND_CONFIG.long))?;
    match call.command.name {
        "describe" => describe(call, &properties).await,
        "version-mapping" => {
            releases::print_levels(call.value(RELEASE_VERSION.long)).map_err(Exception::terse)
        }
        "feature-dependencies" => print_dependencies(call).map_err(Exception::terse),
        _ => update::run(call, &properties).await,
    }
}

fn print_dependencies(call: &Call) -> Result<(), String> {
    for argument in call.values(FEATURE.long) {
        let (name, level) = update::parse_level(argument)?;
        let unknown_level = || format!("No feature:{name} with feature level {level}");
        releases::print_dependencies(name, level, unknown_level)?;
    }
    Ok(())
}

async fn describe(call: &Call, properties: &ClientProperties) -> Result<(), Exception> {
    let target = match call.number::<i32>(NODE_ID.long) {
        Some(id @ ..0) => {
            let message = format!("Invalid node id {id}: must be non-negative.");
            return Err(Exception::illegal_argument(message));
        }
        Some(id) => Target::Broker(id),
        None => Target::Any,
    };
    let mut admin = admin::connect(call, properties).await?;
    let versions = admin.versions(target).await.map_err(request_error)?;
    if json_output::is_wanted() {
        json_output::print(&to_json(&versions));
        return Ok(());
    }
    let epoch = versions.finalized_epoch;
    let epoch = epoch.map_or_else(|| "-".to_owned(), |epoch| epoch.to_string());
    for (name, supported) in &versions.supported {
        let finalized = versions.finalized.get(name).copied().unwrap_or(0);
        let levels = [*supported.start(), *supported.end(), finalized];
        let [min, max, finalized] = levels.map(|level| level_name(name, level));
        print_line(format_args!(
            "Feature: {name}\tSupportedMinVersion: {min}\tSupportedMaxVersion: {max}\t\
             FinalizedVersionLevel: {finalized}\tEpoch: {epoch}"
        ));
    }
    Ok(())
}

/// Describes the features as JSON. If the node has no epoch, it has not read the cluster's levels
/// yet: they are then `null`, and a failure is reported.
fn to_json(versions: &Versions) -> Value {
    if versions.finalized_epoch.is_none() {
        outcome::report("The node does not know the levels of the cluster yet.");
        json_output::note_failure();
    }
    let features = versions.supported.iter().map(|(name, supported)| {
        let level = versions.finalized.get(name).copied().unwrap_or(0);
        let level = versions.finalized_epoch.map(|_| level);
        let release = level.filter(|_| name == METADATA_VERSION);
        json!({
            "name": name,
            "supported_min_version": supported.start(),
            "supported_max_version": supported.end(),
            "finalized_level": level,
            "finalized_release": release.and_then(|it| MetadataVersion(it).name()),
        })
    });
    json!({ "epoch": versions.finalized_epoch, "features": Value::from_iter(features) })
}

/// Formats a level: as the name of a release for `metadata.version`, and otherwise as a number.
fn level_name(feature: &str, level: i16) -> String {
    match MetadataVersion(level).name() {
        _ if feature != METADATA_VERSION => level.to_string(),
        Some(release) => release.to_owned(),
        None => format!("UNKNOWN {level}"),
    }
}
