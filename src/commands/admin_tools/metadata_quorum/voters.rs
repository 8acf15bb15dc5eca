//! Adds and removes a voter (KIP-853).

use std::path::Path;
use std::slice;

use crate::admin::{self, request_error};
use barnabas_base::Uuid;
use barnabas_base::logging::warn;
use barnabas_config::listeners::{Endpoint, parse_endpoints, print_endpoints};
use barnabas_os::disk::Disk;
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::ClientProperties;
use barnabas_tool_support::subcommands::{Argument, Call};

const LOGGER: &str = "barnabas::tools::metadata_quorum";

const DRY_RUN: Argument = Argument::flag("--dry-run", "", "Print the change without making it.");
const ID: Argument = Argument::with_value("--controller-id", "-i", "ID", "The id of the voter.")
    .number::<i32>()
    .required();
const DIRECTORY_ID: Argument = Argument::with_value(
    "--controller-directory-id",
    "-d",
    "DIRECTORY_ID",
    "The id of its metadata directory, as describe prints it.",
)
.required();
const UNREGISTER: Argument = Argument::flag(
    "--unregister",
    "",
    "Also remove the registration of the controller, which must have stopped.",
);

pub(super) const ADD_ARGUMENTS: &[Argument] = &[DRY_RUN];
pub(super) const REMOVE_ARGUMENTS: &[Argument] = &[ID, DIRECTORY_ID, DRY_RUN, UNREGISTER];

/// Adds the controller whose configuration file is `properties` as a voter. Its metadata directory
/// must be on this machine.
pub(super) async fn add(call: &Call, properties: &ClientProperties) -> Result<(), Exception> {
    let id = controller_id(properties)?;
    let directory = directory_id(metadata_directory(properties)?)?;
    let endpoints = controller_endpoints(properties)?;
    let mut done = "DRY RUN of adding";
    if !call.has(DRY_RUN.long) {
        let mut admin = admin::connect(call, properties).await?;
        let added = admin.add_voter(id, directory, &endpoints).await;
        added.map_err(|error| explain_refusal(id, error.into()))?;
        done = "Added";
    }
    let endpoints = endpoints.iter().map(slice::from_ref).map(print_endpoints);
    print_line(format_args!(
        "{done} controller {id} with directory id {directory} and endpoints: {}",
        endpoints.collect::<Vec<_>>().join(", ")
    ));
    Ok(())
}

/// Logs the likely cause of an error, which Kafka's messages do not name, and wraps the error.
fn explain_refusal(id: i32, error: Exception) -> Exception {
    if error.is(ErrorCode::DuplicateVoter) {
        warn!("If the disk of controller {id} was replaced, run remove-controller first.");
    } else if error.is(ErrorCode::RequestTimedOut) {
        warn!(
            "If this lasts, check that controller {id} runs, and that it was not formatted with \
             --standalone; see docs/operate/troubleshooting.md"
        );
    }
    request_error(error)
}

pub(super) async fn remove(call: &Call, properties: &ClientProperties) -> Result<(), Exception> {
    let id: i32 = call.number(ID.long).unwrap_or_default();
    if id < 0 {
        let message = format!("Invalid negative --controller-id: {id}");
        return Err(Exception::terse(message));
    }
    // Java also accepts the padding of base64.
    let directory = call.value(DIRECTORY_ID.long).unwrap_or_default();
    let directory = directory.strip_suffix("==").unwrap_or(directory);
    let directory: Uuid = directory.parse().map_err(|why| {
        Exception::terse(format!("Failed to parse --controller-directory-id: {why}"))
    })?;
    let mut done = "DRY RUN of removing";
    if !call.has(DRY_RUN.long) {
        let mut admin = admin::connect(call, properties).await?;
        let removed = admin.remove_voter(id, directory).await;
        let removed = removed.map_err(Exception::from);
        removed.map_err(|error| {
            let is_no_voter =
                error.is(ErrorCode::UnsupportedVersion) || error.is(ErrorCode::VoterNotFound);
            if is_no_voter && call.has(UNREGISTER.long) {
                still_registered("remove KRaft voter", id, &error)
            } else {
                request_error(error)
            }
        })?;
        done = "Removed";
    }
    // Kafka's tool prints two spaces too.
    print_line(format_args!(
        "{done}  KRaft controller {id} with directory id {directory}"
    ));
    if call.has(UNREGISTER.long) {
        unregister(call, properties, id).await
    } else {
        Ok(())
    }
}

async fn unregister(call: &Call, properties: &ClientProperties, id: i32) -> Result<(), Exception> {
    let mut done = "DRY RUN of unregistering";
    if !call.has(DRY_RUN.long) {
        let mut admin = admin::connect(call, properties).await?;
        let unregistered = admin.unregister_controller(id).await;
        unregistered
            .map_err(|error| still_registered("unregister controller", id, &error.into()))?;
        done = "Unregistered";
    }
    print_line(format_args!("{done} KRaft controller {id}"));
    Ok(())
}

/// The error for a failed `--unregister`, with the command that unregisters the controller.
fn still_registered(action: &str, id: i32, cause: &Exception) -> Exception {
    Exception::terse(format!(
        "Failed to {action} {id}: {}. To unregister the controller from the cluster, run \
         `kafka-cluster.sh unregister-controller --id {id}`.",
        cause.message()
    ))
}

fn not_of_a_controller(why: &str) -> Exception {
    Exception::terse(format!(
        "{why}. Is this a valid controller configuration file?"
    ))
}

fn controller_id(properties: &ClientProperties) -> Result<i32, Exception> {
    let text = properties.get("node.id");
    let text =
        text.ok_or_else(|| not_of_a_controller("node.id not found in configuration file"))?;
    let id: i32 = text.parse().map_err(|_| Exception::number_format(text))?;
    let roles = properties.get("process.roles").unwrap_or_default();
    if id < 0 {
        Err(not_of_a_controller(
            "node.id was negative in configuration file",
        ))
    } else if !roles.contains("controller") {
        Err(not_of_a_controller(
            "process.roles did not contain 'controller' in configuration file",
        ))
    } else {
        Ok(id)
    }
}

fn metadata_directory(properties: &ClientProperties) -> Result<&str, Exception> {
    let first_of_logs = || properties.get("log.dirs")?.split(',').next();
    let directory = properties.get("metadata.log.dir").or_else(first_of_logs);
    let directory = directory.map(str::trim);
    directory.ok_or_else(|| not_of_a_controller("Neither metadata.log.dir nor log.dirs were found"))
}

/// Reads the directory id from the `meta.properties` file in a metadata directory.
fn directory_id(directory: &str) -> Result<Uuid, Exception> {
    let file = Path::new(directory).join("meta.properties");
    if !Disk.exists(&file) {
        let message = format!("Unable to read meta.properties from {directory}");
        return Err(Exception::terse(message));
    }
    let stored = ClientProperties::read(file.to_str())?;
    let id = stored.get("directory.id").and_then(|id| id.parse().ok());
    id.ok_or_else(|| Exception::terse(format!("No directory id found in {directory}")))
}

/// The address of each listener for controllers: the advertised one if there is one.
fn controller_endpoints(properties: &ClientProperties) -> Result<Vec<Endpoint>, Exception> {
    let parse = |option| {
        let parsed = parse_endpoints(properties.get(option).unwrap_or_default());
        parsed.map_err(|why| Exception::terse(why.message))
    };
    let known = [parse("advertised.listeners")?, parse("listeners")?].concat();
    let names = properties.get("controller.listener.names");
    let names =
        names.ok_or_else(|| not_of_a_controller("controller.listener.names was not found"))?;
    let mut endpoints = Vec::new();
    for name in names.trim_end_matches(',').split(',') {
        let name = name.trim().to_uppercase();
        let Some(mut endpoint) = known.iter().find(|it| it.listener == name).cloned() else {
            let message = format!("Cannot find information about controller listener name: {name}");
            return Err(Exception::terse(message));
        };
        if endpoint.host.is_empty() {
            endpoint.host = "localhost".to_owned();
        }
        if !endpoints.contains(&endpoint) {
            endpoints.push(endpoint);
        }
    }
    Ok(endpoints)
}
