//! `barnabas delete-records`: deletes the records of partitions below an offset, as
//! `kafka-delete-records.sh`.
//!
//! Errors are "plain" (`outcome::is_plain`) when the tool runs under its short name, as
//! `barnabas NAME`. Under the name of Kafka's script, they are reported as that script does.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use std::process::ExitCode;

use super::admin::{self, exception};
use super::json_file::{Document, Json, Keys};
use super::lists::join;
use barnabas_admin::Partition;
use barnabas_base::logging::warn;
use barnabas_config::encoding;
use barnabas_os::disk::Disk;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG};
use barnabas_tool_support::tool::Tool;

const LOGGER: &str = "barnabas::tools::delete_records";

pub const TOOL: Tool = Tool::with_options(
    "delete-records",
    Syntax {
        purpose: "This tool helps to delete records of the given partitions down to the specified \
                  offset.",
        options: &[BOOTSTRAP_SERVER, COMMAND_CONFIG, OFFSET_FILE],
    },
    |options| Box::pin(run(options)),
);

const OFFSET_FILE: OptionSpec = OptionSpec::with_value(
    "offset-json-file",
    "String: file",
    "REQUIRED: a file with the first offset that each partition keeps, or -1 to keep nothing: \
     {\"partitions\": [{\"topic\": \"orders\", \"partition\": 0, \"offset\": 100}]}",
);

const KEYS: Keys = Keys {
    list: "partitions",
    entry: &["topic", "partition", "offset"],
};

/// The first offset that each partition keeps.
type Offsets = BTreeMap<Partition, i64>;

async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = options.require(&[BOOTSTRAP_SERVER.name, OFFSET_FILE.name]) {
        return exit_code;
    }
    let file = options.value(OFFSET_FILE.name).unwrap_or_default();
    let printed = match read_offsets(file) {
        Ok(offsets) => execute(&options, &offsets).await,
        Err(why) => Err(why),
    };
    printed.map_or_else(
        |why| {
            outcome::report(why);
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

/// Deletes the records and prints each partition's result. When run as Kafka's script, an error
/// from the cluster is printed as the result of the partitions, and does not fail the tool.
async fn execute(options: &Options, offsets: &Offsets) -> Result<(), String> {
    let connected = match admin::connect_with(options).await {
        Err(error) if outcome::is_plain() || !error.is_of_request() => {
            return Err(error.message().to_owned());
        }
        connected => connected,
    };
    print_line("Executing records delete operation");
    let results = match connected {
        Ok(mut admin) => admin.delete_records(offsets).await.map_err(Exception::from),
        Err(error) => Err(error),
    };
    if outcome::is_plain()
        && let Err(error) = &results
    {
        return Err(error.to_string());
    }
    let has_deleted = results.iter().flatten().any(|(_, result)| result.is_ok());
    if has_deleted || offsets.is_empty() || !outcome::is_plain() {
        print_line("Records delete operation completed:");
    }
    for partition @ (topic, index) in offsets.keys() {
        let result = results.as_ref().map_err(Exception::clone);
        let result = result.and_then(|results| results[partition].clone().map_err(exception));
        let result = match result {
            Ok(offset) => format!("low_watermark: {offset}"),
            Err(error) if outcome::is_plain() => {
                outcome::report(format_args!(
                    "cannot delete records of {topic}-{index}: {error}"
                ));
                continue;
            }
            Err(error) => format!("error: {error}"),
        };
        print_line(format_args!("partition: {topic}-{index}\t{result}"));
    }
    Ok(())
}

fn read_offsets(file: &str) -> Result<Offsets, String> {
    let bytes = Disk.read(Path::new(file)).map_err(|why| {
        if why.kind() == ErrorKind::NotFound {
            format!("Unable to read file {file}")
        } else {
            format!("Unable to read file {file}: {why}")
        }
    })?;
    parse_offsets(file, encoding::decode(&bytes).text)
}

/// Parses the file of offsets. Unlike Kafka, which silently ignores text after the JSON document,
/// this rejects it.
fn parse_offsets(file: &str, text: String) -> Result<Offsets, String> {
    let document = Document::parse(file, text, KEYS).map_err(|why| {
        if outcome::is_plain() {
            return format!("{file} is not valid JSON: {why}");
        }
        warn!("The file of offsets cannot be parsed: {why}");
        "The input string is not a valid JSON".to_owned()
    })?;
    offsets_in(document.root()).map_err(|error| error.message().to_owned())
}

fn offsets_in(document: Json<'_>) -> Result<Offsets, Exception> {
    document.check_version()?;
    let entries = document.optional(KEYS.list)?;
    let entries = entries.ok_or_else(|| Exception::operation_failed("Missing partitions field"))?;
    let mut offsets = Offsets::new();
    let mut duplicates = BTreeSet::new();
    for entry in entries.elements()? {
        let partition = entry.partition()?;
        let key = (partition.topic.to_string(), partition.partition);
        if offsets
            .insert(key, entry.field("offset")?.long()?)
            .is_some()
        {
            duplicates.insert(partition.to_string());
        }
    }
    if duplicates.is_empty() {
        return Ok(offsets);
    }
    Err(Exception::operation_failed(format!(
        "Offset json file contains duplicate topic partitions: {}",
        join(duplicates, ",")
    )))
}
