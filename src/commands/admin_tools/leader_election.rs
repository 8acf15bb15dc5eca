//! `barnabas leader-election`: elects preferred or unclean leaders, as `kafka-leader-election.sh`.
//!
//! Errors are "plain" (`outcome::is_plain`) when the tool runs under its short name, as
//! `barnabas NAME`. Under the name of Kafka's script, they are reported as that script does.

use super::admin::{self, ClientFailure, exception, request_error};
use super::json_file::{self, Json, Keys, syntax_error};
use super::lists::{duplicates, join, key_of};
use barnabas_admin::Results;
use barnabas_admin::reassignments::Election;
use barnabas_base::TopicPartition;
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::{
    BOOTSTRAP_SERVER, Bootstrap, COMMAND_CONFIG, ClientProperties,
};
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options(
    "leader-election",
    Syntax {
        purpose: "This tool attempts to elect a new leader for a set of topic partitions. The type \
                  of elections supported are preferred replicas and unclean replicas.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            OptionSpec::with_value(
                "admin.config",
                "String: properties file",
                "The older name of --command-config.",
            ),
            OptionSpec::with_value(
                "election-type",
                "String: election type",
                "REQUIRED: preferred makes the first replica the leader. unclean gives a partition \
                 without a leader one that is not in sync, which can lose records.",
            ),
            OptionSpec::with_value("topic", "String: topic", "The topic of one partition."),
            OptionSpec::with_value(
                "partition",
                "Integer: partition",
                "The partition of --topic.",
            ),
            OptionSpec::flag("all-topic-partitions", "All partitions that need it."),
            OptionSpec::with_value(
                "path-to-json-file",
                "String: JSON file",
                r#"A file with partitions: {"partitions": [{"topic": "a", "partition": 1}]}"#,
            ),
        ],
    },
    |options| Box::pin(async move { admin::finish(execute(&options).await) }),
);

const KEYS: Keys = Keys {
    list: "partitions",
    entry: &["topic", "partition"],
};

const RUNTIME_EXCEPTION: &str = "java.lang.RuntimeException";

/// The types of election with their names.
const TYPES: [(Election, &str); 2] = [
    (Election::Preferred, "PREFERRED"),
    (Election::Unclean, "UNCLEAN"),
];

async fn execute(options: &Options) -> Result<(), Exception> {
    check_options(options).map_err(Exception::operation_failed)?;
    let typed = options.value("election-type").unwrap_or_default();
    let mut types = TYPES.into_iter();
    let election = types.find(|(_, name)| name.eq_ignore_ascii_case(typed));
    let (election, name) = election.ok_or_else(|| Exception::unparsable("election-type", typed))?;
    let partitions = chosen_partitions(options)?;
    let file = options.value("admin.config");
    let mut properties =
        ClientProperties::read(file.or_else(|| options.value(COMMAND_CONFIG.name)))?;
    properties.merge("default.api.timeout.ms", None, "30000");
    properties.merge("request.timeout.ms", None, "15000");
    match elect(options, &properties, election, partitions).await {
        Ok(results) => report(name, results),
        Err(ClientFailure::Options(error)) => Err(error),
        Err(ClientFailure::Request(error)) => {
            let message = if error.is(ErrorCode::RequestTimedOut) {
                "Timeout waiting for election results"
            } else if error.is(ErrorCode::ClusterAuthorizationFailed) {
                "Not authorized to perform leader election"
            } else {
                return Err(request_error(error).wrap(RUNTIME_EXCEPTION));
            };
            if !outcome::is_plain() {
                print_line(message);
            }
            Err(Exception::operation_failed(message)
                .with_plain_message(format_args!("{message}: {error}")))
        }
    }
}

fn check_options(options: &Options) -> Result<(), String> {
    let mut missing = vec![BOOTSTRAP_SERVER.name, "election-type"];
    missing.retain(|name| !options.has(name));
    let choices = ["topic", "all-topic-partitions", "path-to-json-file"];
    let chosen = choices.iter().filter(|name| options.has(name)).count();
    match (options.has("topic"), options.has("partition")) {
        _ if !missing.is_empty() => Err(format!(
            "Missing required option(s): {}",
            missing.join(", ")
        )),
        _ if chosen != 1 => Err(format!(
            "One and only one of the following options is required: {}",
            choices.join(", ")
        )),
        (true, false) => Err("Missing required option(s): partition".to_owned()),
        (false, true) => Err("Option partition is only allowed if topic is used".to_owned()),
        (true, true) | (false, false) => Ok(()),
    }
}

/// The partitions that the options select. `None` stands for all partitions.
fn chosen_partitions(options: &Options) -> Result<Option<Vec<TopicPartition>>, Exception> {
    if let Some(file) = options.value("path-to-json-file") {
        return read_partitions(file).map(Some);
    }
    let named = options.value("topic").zip(options.parsed("partition")?);
    Ok(named.map(|(topic, partition)| vec![TopicPartition::new(topic, partition)]))
}

fn read_partitions(file: &str) -> Result<Vec<TopicPartition>, Exception> {
    let unchecked = |error: Exception| error.wrap(RUNTIME_EXCEPTION);
    let document = json_file::read(file, KEYS).map_err(unchecked)?;
    let document = document.map_err(|why| syntax_error(&why, "Replica election data is empty"))?;
    let Some(list) = document.root().optional(KEYS.list).map_err(unchecked)? else {
        let message = "Replica election data is missing \"partitions\" field";
        return Err(Exception::operation_failed(message));
    };
    let partitions = list.elements().map_err(unchecked)?.map(Json::partition);
    let partitions: Result<Vec<_>, _> = partitions.collect();
    let partitions = partitions.map_err(unchecked)?;
    let repeated = duplicates(&partitions);
    if !repeated.is_empty() {
        return Err(Exception::operation_failed(format!(
            "Replica election data contains duplicate partitions: [{}]",
            join(repeated, ", ")
        )));
    }
    Ok(partitions)
}

async fn elect(
    options: &Options,
    properties: &ClientProperties,
    election: Election,
    partitions: Option<Vec<TopicPartition>>,
) -> Result<Results, ClientFailure> {
    let bootstrap = Bootstrap::of(options);
    let mut admin = admin::connect_to(bootstrap, properties, "adminclient-1").await?;
    let partitions = partitions.map(|it| Vec::from_iter(it.iter().map(key_of)));
    let results = admin.elect_leaders(election, partitions.as_deref()).await;
    results.map_err(|error| ClientFailure::Request(error.into()))
}

/// Prints the results by outcome, and fails if any election has failed. `election` is the name of
/// the election type.
fn report(election: &str, results: Results) -> Result<(), Exception> {
    let mut elected = Vec::new();
    let mut unchanged = Vec::new();
    let mut failed = Vec::new();
    for ((topic, index), result) in results {
        let partition = TopicPartition::new(topic, index);
        match result {
            Ok(()) => elected.push(partition),
            Err(it) if it.code == ErrorCode::ElectionNotNeeded => unchanged.push(partition),
            Err(refusal) => failed.push((partition, exception(refusal))),
        }
    }
    if !elected.is_empty() {
        print_line(format_args!(
            "Successfully completed leader election ({election}) for partitions {}",
            join(elected, ", ")
        ));
    }
    if !unchanged.is_empty() {
        print_line(format_args!(
            "Valid replica already elected for partitions {}",
            join(unchanged, ", ")
        ));
    }
    for (partition, error) in &failed {
        outcome::report_or(
            format_args!("no leader was elected for {partition}: {error}"),
            || {
                print_line(format_args!(
                    "Error completing leader election ({election}) for partition: {partition}: {error}"
                ));
            },
        );
    }
    match failed.len() {
        0 => Ok(()),
        count => Err(Exception::operation_failed(format!(
            "{count} replica(s) could not be elected"
        ))),
    }
}
