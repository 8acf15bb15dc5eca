//! Upgrades, downgrades and disables features.

use std::collections::BTreeMap;

use crate::admin::{self, ClientFailure, exception};
use barnabas_admin::features::Update;
use barnabas_admin::{Mode, Outcome};
use barnabas_metadata::releases::FEATURES;
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::ClientProperties;
use barnabas_tool_support::subcommands::{Argument, Call};

pub(super) const METADATA: Argument = Argument::with_value(
    "--metadata",
    "",
    "RELEASE",
    "Deprecated: the release for metadata.version alone, such as 4.1-IV1.",
);
pub(super) const RELEASE_VERSION: Argument = Argument::with_value(
    "--release-version",
    "",
    "RELEASE",
    "The release of Kafka whose levels of all features are meant, such as 4.1.",
);
pub(super) const FEATURE: Argument = Argument::with_value(
    "--feature",
    "",
    "NAME=LEVEL",
    "A feature and its level, such as kraft.version=1. Can be repeated.",
);
pub(super) const UNSAFE: Argument = Argument::flag(
    "--unsafe",
    "",
    "Request the change even if it may lose metadata.",
);
pub(super) const DRY_RUN: Argument =
    Argument::flag("--dry-run", "", "Check the change without making it.");

type Levels<'a> = BTreeMap<&'a str, i16>;

/// Runs `upgrade`, `downgrade` or `disable`, and prints the result for each feature.
pub(super) async fn run(call: &Call, properties: &ClientProperties) -> Result<(), Exception> {
    let levels = wanted_levels(call).map_err(Exception::terse)?;
    let outcomes = match send(call, properties, &levels).await {
        Ok(outcomes) => Vec::from_iter(outcomes.into_iter().map(|it| it.map_err(exception))),
        Err(ClientFailure::Request(error)) => vec![Err(error); levels.len()],
        Err(ClientFailure::Options(error)) => return Err(error),
    };
    let verb = call.command.name;
    let (done, refused) = if call.has(DRY_RUN.long) {
        ("can be", "Can not")
    } else {
        ("was", "Could not")
    };
    let mut failures = 0;
    for ((name, level), result) in levels.iter().zip(outcomes) {
        let target = match verb {
            "disable" => String::new(),
            _ => format!(" to {level}"),
        };
        if let Err(error) = result {
            failures += 1;
            let message = format!("{refused} {verb} {name}{target}. {}", error.message());
            outcome::report_or(&message, || _ = print_line(&message));
        } else {
            print_line(format_args!("{name} {done} {verb}d{target}."));
        }
    }
    match failures {
        0 => Ok(()),
        _ => Err(Exception::terse(format!(
            "{failures} out of {} operation(s) failed.",
            levels.len()
        ))),
    }
}

async fn send(
    call: &Call,
    properties: &ClientProperties,
    levels: &Levels<'_>,
) -> Result<Vec<Outcome>, ClientFailure> {
    let update = match call.command.name {
        "upgrade" => Update::Upgrade,
        _ if call.has(UNSAFE.long) => Update::UnsafeDowngrade,
        _ => Update::SafeDowngrade,
    };
    let mode = if call.has(DRY_RUN.long) {
        Mode::Validate
    } else {
        Mode::Execute
    };
    let mut admin = admin::connect(call, properties).await?;
    let response = admin.update_features(levels, update, mode).await;
    response.map_err(|error| ClientFailure::Request(error.into()))
}

/// The level that the command line requests for each feature.
fn wanted_levels(call: &Call) -> Result<Levels<'_>, String> {
    let verb = call.command.name;
    if let Some(release) = call.value(RELEASE_VERSION.long) {
        if call.has(METADATA.long) || call.has(FEATURE.long) {
            return Err("Can not specify `release-version` with other feature flags.".to_owned());
        }
        let version = parse_release(release)?;
        let levels = FEATURES.iter();
        let levels = levels.map(|feature| (feature.name, feature.default_level(version)));
        // Level 0 disables a feature, which an upgrade cannot request.
        let levels = levels.filter(|(_, level)| verb != "upgrade" || *level > 0);
        return Ok(levels.chain([(METADATA_VERSION, version.0)]).collect());
    }
    let mut levels = Levels::new();
    if let Some(release) = call.value(METADATA.long) {
        print_line(" `metadata` flag is deprecated and may be removed in a future release.");
        levels.insert(METADATA_VERSION, parse_release(release)?.0);
    }
    for argument in call.values(FEATURE.long) {
        let (name, level) = match verb {
            "disable" => (argument, 0),
            _ => parse_level(argument)?,
        };
        check_update(verb, name, level)?;
        if levels.insert(name, level).is_some() {
            return Err(format!("Feature {name} was specified more than once."));
        }
    }
    if levels.is_empty() {
        Err(format!("You must specify at least one feature to {verb}"))
    } else {
        Ok(levels)
    }
}

/// Applies the checks that Java's admin client makes before it sends an update.
fn check_update(verb: &str, name: &str, level: i16) -> Result<(), &'static str> {
    match level {
        0 if verb == "upgrade" => Err(
            "The upgradeType flag should be set to SAFE_DOWNGRADE or UNSAFE_DOWNGRADE when the \
             provided maxVersionLevel:0 is < 1.",
        ),
        ..0 => Err("Cannot specify a negative version level."),
        _ if name.trim().is_empty() => Err("Provided feature can not be empty."),
        _ => Ok(()),
    }
}

fn parse_release(release: &str) -> Result<MetadataVersion, String> {
    MetadataVersion::from_name(release).ok_or_else(|| {
        let levels = MetadataVersion::OLDEST.0..=MetadataVersion::NEWEST.0;
        let names = levels.filter_map(|level| MetadataVersion(level).name());
        let names = names.collect::<Vec<_>>().join(", ");
        format!("Unknown {METADATA_VERSION} {release}. Supported {METADATA_VERSION} are {names}")
    })
}

/// Splits `name=level`.
pub(super) fn parse_level(argument: &str) -> Result<(&str, i16), String> {
    let invalid = |why: &str| format!("Can't parse feature=level string {argument}: {why}.");
    let parts = argument.split_once('=');
    let (name, level) = parts.ok_or_else(|| invalid("equals sign not found"))?;
    let level = level.trim();
    match level.parse() {
        Ok(level) => Ok((name.trim(), level)),
        Err(_) => Err(invalid(&format!("unable to parse {level} as a short"))),
    }
}
