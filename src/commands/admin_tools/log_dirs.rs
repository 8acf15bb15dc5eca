//! `barnabas log-dirs`: prints the replicas in the log directories of brokers, as
//! `kafka-log-dirs.sh`.
//!
//! Errors are "plain" (`outcome::is_plain`) when the tool runs under its short name, as
//! `barnabas NAME`. Under the name of Kafka's script, they are reported as that script does.

use std::collections::BTreeSet;
use std::process::ExitCode;

use serde::Serialize;
use serde_json::{Value, json};

use super::admin::exception;
use super::json_output;
use barnabas_admin::Admin;
use barnabas_admin::log_dirs::{Log, LogDir};
use barnabas_client::Target;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties};
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options(
    "log-dirs",
    Syntax {
        purpose: "This tool helps to query log directory usage on the specified brokers.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            json_output::OPTION,
            OptionSpec::flag(
                "describe",
                "REQUIRED: print the log directories with the size of each replica, as JSON.",
            ),
            OptionSpec::with_value(
                "broker-list",
                "String: broker ids",
                "The brokers, separated by commas. Without it, all brokers are described.",
            ),
            OptionSpec::with_value(
                "topic-list",
                "String: topics",
                "The topics, separated by commas. Without it, all topics are listed.",
            ),
        ],
    },
    |options| Box::pin(json_output::with_options(options, &["describe"], run)),
);

// The fields of these structs are in the order of Kafka's output.
#[derive(Serialize)]
struct Description {
    brokers: Vec<Broker>,
    version: i32,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Broker {
    broker: i32,
    log_dirs: Vec<Directory>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Directory {
    partitions: Vec<Replica>,
    /// The class of an exception.
    error: Option<String>,
    log_dir: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Replica {
    partition: String,
    size: i64,
    offset_lag: i64,
    is_future: bool,
}

async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = options.require(&[BOOTSTRAP_SERVER.name, "describe"]) {
        return exit_code;
    }
    match execute(&options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            outcome::report(error.outer_message());
            ExitCode::FAILURE
        }
    }
}

async fn execute(options: &Options) -> Result<(), Exception> {
    let list = |name| {
        let items = options.value(name).unwrap_or_default().split(',');
        items.filter(|item| !item.is_empty())
    };
    let properties = ClientProperties::read(options.value(COMMAND_CONFIG.name))?;
    let chosen: Result<_, _> = list("broker-list").map(parse_id).collect();
    let chosen = chosen?;
    let topics = list("topic-list").collect();
    let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
    let mut admin = Admin::new(properties.connect(servers, "log-dirs-tool").await?);
    let ids = select_brokers(chosen, admin.node_ids())?;

    if json_output::is_wanted() {
        let mut brokers = Vec::new();
        for id in ids {
            brokers.push(broker_json(&mut admin, id, &topics).await);
        }
        json_output::print_list("brokers", brokers);
        return Ok(());
    }
    print_line("Querying brokers for log directories information");
    let mut brokers = Vec::new();
    for id in &ids {
        brokers.push(describe_broker(&mut admin, *id, &topics).await?);
    }
    let ids = with_commas(ids.iter());
    print_line(format_args!(
        "Received log directory information from brokers {ids}"
    ));
    let description = Description {
        brokers,
        version: 1,
    };
    print_line(serde_json::to_string(&description).expect("all keys are strings"));
    Ok(())
}

fn parse_id(text: &str) -> Result<i32, Exception> {
    text.parse().map_err(|_| Exception::number_format(text))
}

fn select_brokers(chosen: BTreeSet<i32>, all: BTreeSet<i32>) -> Result<BTreeSet<i32>, Exception> {
    if !chosen.is_subset(&all) {
        let level = if outcome::is_plain() { "" } else { "ERROR: " };
        return Err(Exception::illegal_argument(format!(
            "{level}The given brokers do not exist from --broker-list: {}. Current existent \
             brokers: {}",
            with_commas(chosen.difference(&all)),
            with_commas(all.iter()),
        )));
    }
    Ok(if chosen.is_empty() { all } else { chosen })
}

fn with_commas<'a>(ids: impl Iterator<Item = &'a i32>) -> String {
    ids.map(i32::to_string).collect::<Vec<_>>().join(",")
}

async fn describe_broker(
    admin: &mut Admin,
    id: i32,
    topics: &BTreeSet<&str>,
) -> Result<Broker, Exception> {
    let described = admin.describe_log_dirs(Target::Broker(id), None).await?;
    for dir in &described {
        if let Some(code) = dir.error {
            let path = &dir.path;
            let cause = code.message();
            outcome::report_if_plain(format_args!(
                "{path} of broker {id} cannot be read: {cause}"
            ));
        }
    }
    let mut log_dirs = Vec::from_iter(described.iter().map(|it| directory(it, topics)));
    log_dirs.sort_by(|a, b| a.log_dir.cmp(&b.log_dir));
    Ok(Broker {
        broker: id,
        log_dirs,
    })
}

async fn broker_json(admin: &mut Admin, id: i32, topics: &BTreeSet<&str>) -> Value {
    let log_dirs = match admin.describe_log_dirs(Target::Broker(id), None).await {
        Ok(mut dirs) => {
            dirs.sort_by(|a, b| a.path.cmp(&b.path));
            dirs.iter()
                .map(|dir| directory_json(dir, id, topics))
                .collect()
        }
        Err(error) => report_unknown(id, "The log directories", error.into()),
    };
    json!({ "id": id, "log_dirs": log_dirs })
}

fn directory_json(dir: &LogDir, broker: i32, topics: &BTreeSet<&str>) -> Value {
    let replicas = logs_of(dir, topics).into_iter().map(|log| {
        json!({
            "topic": log.partition.0,
            "partition": log.partition.1,
            "size_bytes": log.bytes,
            "offset_lag": json_output::non_negative(log.offset_lag),
            "future": log.is_future,
        })
    });
    let replicas = match dir.error {
        Some(code) => report_unknown(broker, &dir.path, exception(code)),
        None => replicas.collect(),
    };
    json!({
        "path": dir.path,
        "error": dir.error.map(|code| code.name()),
        "total_bytes": dir.total_bytes,
        "usable_bytes": dir.usable_bytes,
        "partitions": replicas,
    })
}

/// Reports what cannot be read, and returns the `null` that takes its place in the document.
fn report_unknown(broker: i32, what: &str, error: Exception) -> Value {
    outcome::report(format_args!(
        "{what} of broker {broker} cannot be read: {}",
        error.message()
    ));
    json_output::note_failure();
    Value::Null
}

/// The sorted replicas of some topics, or of all if `topics` is empty.
fn logs_of<'a>(dir: &'a LogDir, topics: &BTreeSet<&str>) -> Vec<&'a Log> {
    let mut logs = Vec::from_iter(&dir.logs);
    logs.retain(|log| topics.is_empty() || topics.contains(log.partition.0.as_str()));
    logs.sort_by(|a, b| a.partition.cmp(&b.partition));
    logs
}

fn directory(dir: &LogDir, topics: &BTreeSet<&str>) -> Directory {
    let replicas = logs_of(dir, topics).into_iter().map(|log| Replica {
        partition: format!("{}-{}", log.partition.0, log.partition.1),
        size: log.bytes,
        offset_lag: log.offset_lag,
        is_future: log.is_future,
    });
    Directory {
        partitions: replicas.collect(),
        error: dir.error.map(|code| exception(code).class().to_owned()),
        log_dir: dir.path.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_protocol::error::ErrorCode;

    #[test]
    fn a_failed_directory_has_the_class_of_its_error() {
        let failed = LogDir {
            path: "/a \"b\"".to_owned(),
            error: Some(ErrorCode::KafkaStorageError),
            ..LogDir::default()
        };
        assert_eq!(
            serde_json::to_string(&directory(&failed, &BTreeSet::new())).unwrap(),
            r#"{"partitions":[],"error":"org.apache.kafka.common.errors.KafkaStorageException","logDir":"/a \"b\""}"#
        );
    }
}
