//! `barnabas delete-records`: deletes the records of partitions below an offset, as
//! `kafka-delete-records.sh`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use std::process::ExitCode;

use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use serde_json::Value;

use super::json_file::Json;
use super::leaders::{Partition, Results, by_topic, call_leaders};
use super::lists::join;
use barnabas_base::logging::warn;
use barnabas_base::order::CollectTree;
use barnabas_command::exception::Exception;
use barnabas_command::options::{OptionSpec, Options, Syntax};
use barnabas_command::output::{print_error, print_line};
use barnabas_command::session::{self, BOOTSTRAP_SERVER, COMMAND_CONFIG};
use barnabas_command::tool::Tool;
use barnabas_config::encoding;
use barnabas_os::disk::Disk;

const LOGGER: &str = "barnabas::tools::delete_records";

pub(crate) const TOOL: Tool = Tool::with_options(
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
            print_error(why);
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

/// As in Kafka, an error of the cluster is the result of a partition, and no failure of the tool.
async fn execute(options: &Options, offsets: &Offsets) -> Result<(), String> {
    let connected = match session::connect(options).await {
        Err(error) if !error.is_of_request() => return Err(error.message().to_owned()),
        connected => connected,
    };
    print_line("Executing records delete operation");
    let partitions: Vec<Partition> = offsets.keys().cloned().collect();
    let results = match connected {
        Ok(mut cluster) => {
            let timeout_ms = cluster.request_timeout_ms();
            let request = |partitions: &[Partition]| request(partitions, offsets, timeout_ms);
            call_leaders(&mut cluster, &partitions, None, request, low_watermarks).await
        }
        Err(error) => Err(error),
    };
    let results = results.unwrap_or_else(|error| {
        let failed = partitions.into_iter().map(|it| (it, Err(error.clone())));
        failed.collect_tree()
    });
    print_line("Records delete operation completed:");
    for ((topic, index), result) in results {
        let result = match result {
            Ok(offset) => format!("low_watermark: {offset}"),
            Err(error) => format!("error: {error}"),
        };
        print_line(format_args!("partition: {topic}-{index}\t{result}"));
    }
    Ok(())
}

fn request(partitions: &[Partition], offsets: &Offsets, timeout_ms: i32) -> DeleteRecordsRequest {
    let topics = by_topic(partitions, |partition| {
        DeleteRecordsPartition::default()
            .with_partition_index(partition.1)
            .with_offset(offsets[partition])
    });
    let topics = topics.map(|(name, partitions)| {
        DeleteRecordsTopic::default()
            .with_name(name)
            .with_partitions(partitions)
    });
    DeleteRecordsRequest::default()
        .with_topics(topics.collect())
        .with_timeout_ms(timeout_ms)
}

fn low_watermarks(response: DeleteRecordsResponse) -> Results<i64> {
    let mut results = Results::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let result = Exception::check(partition.error_code, None);
            let name = (topic.name.to_string(), partition.partition_index);
            results.insert(name, result.map(|()| partition.low_watermark));
        }
    }
    results
}

fn read_offsets(file: &str) -> Result<Offsets, String> {
    let bytes =
        Disk.read(Path::new(file))
            .map_err(|why| match why.kind() == ErrorKind::NotFound {
                true => format!("Unable to read file {file}"),
                false => format!("Unable to read file {file}: {why}"),
            })?;
    parse_offsets(&encoding::decode(&bytes).text)
}

/// Unlike Kafka, this refuses text after the document, which would be ignored in silence.
fn parse_offsets(text: &str) -> Result<Offsets, String> {
    let document: Value = serde_json::from_str(text).map_err(|why| {
        warn!("The file of offsets cannot be parsed: {why}");
        "The input string is not a valid JSON"
    })?;
    offsets_in(Json(&document)).map_err(|error| error.message().to_owned())
}

fn offsets_in(document: Json<'_>) -> Result<Offsets, Exception> {
    document.check_version()?;
    let entries = document.optional("partitions")?;
    let entries = entries.ok_or_else(|| Exception::operation_failed("Missing partitions field"))?;
    let (mut offsets, mut duplicates) = (Offsets::new(), BTreeSet::new());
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
