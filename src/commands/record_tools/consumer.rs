//! `barnabas console-consumer`: prints records, as `kafka-console-consumer.sh`.

use std::process::ExitCode;

use crate::consumer_settings::{self as settings, cluster_of};
use crate::printer::{
    FIELD, FORMATTER, FORMATTER_CONFIG, KEY_DESERIALIZER, MAX_MESSAGES, Printer, SCHEMA_REGISTRY,
    SEARCH, SYSTEST_EVENTS, TIMEOUT, TOPIC, VALUE_DESERIALIZER, fail,
};
use crate::sources::{Partitions, Stream, Tail};
use barnabas_base::logging::warn;
use barnabas_client::NextOffset;
use barnabas_client::consumer::{Consumer, GroupMember, Subscriber};
use barnabas_os::random;
use barnabas_tool_support::client_options::ClientKind;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax, key_values};
use barnabas_tool_support::outcome;
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties};
use barnabas_tool_support::tool::{Running, Tool};

const LOGGER: &str = "barnabas::tools::console_consumer";

pub const TOOL: Tool = Tool::with_options(
    "console-consumer",
    Syntax {
        purpose: "This tool helps to read data from Kafka topics and outputs it to standard output.",
        options: &[
            BOOTSTRAP_SERVER,
            TOPIC,
            OptionSpec::with_value("include", "String: regex", "Read all topics that match."),
            OptionSpec::former_name("whitelist", "include"),
            OptionSpec::flag(
                "until-end",
                "Exit after the last record that existed at startup. Reads from the beginning, \
                 unless a group or --offset says otherwise. Not in Kafka.",
            ),
            OptionSpec::with_value(
                "tail",
                "Integer: count",
                "Print the last records of all partitions together, and end. Not in Kafka.",
            ),
            OptionSpec::with_value(
                "partition",
                "Integer: partition",
                "Only read this partition.",
            ),
            OptionSpec::with_value(
                "offset",
                "String: offset",
                "Where to start in the partition: a number, earliest or latest.",
            ),
            OptionSpec::flag(
                "from-beginning",
                "Start with the first record, not with new ones.",
            ),
            OptionSpec::with_value("group", "String: group id", "The consumer group."),
            MAX_MESSAGES,
            TIMEOUT,
            OptionSpec::with_value(
                "isolation-level",
                "String: level",
                "read_uncommitted, or read_committed without records of aborted transactions.",
            ),
            OptionSpec::with_value(
                "formatter-property",
                "String: key=value",
                "What to print: print.timestamp, print.partition, print.offset, print.headers, \
                 print.key, print.value, key.separator, line.separator, headers.separator, \
                 null.literal, key.deserializer, value.deserializer, headers.deserializer.",
            )
            .repeatable(),
            FORMATTER_CONFIG,
            SCHEMA_REGISTRY,
            SEARCH,
            FIELD,
            KEY_DESERIALIZER,
            VALUE_DESERIALIZER,
            FORMATTER,
            OptionSpec::with_value(
                "command-property",
                "String: key=value",
                "An option of the consumer, such as auto.offset.reset.",
            )
            .repeatable(),
            COMMAND_CONFIG,
            OptionSpec::with_value(
                "property",
                "String: key=value",
                "The older name of --formatter-property.",
            )
            .repeatable(),
            OptionSpec::with_value(
                "consumer-property",
                "String: key=value",
                "The older name of --command-property.",
            )
            .repeatable(),
            OptionSpec::with_value(
                "consumer.config",
                "String: file",
                "The older name of --command-config.",
            ),
            OptionSpec::flag(
                "skip-message-on-error",
                "Go on after a record that cannot be printed.",
            ),
            SYSTEST_EVENTS,
        ],
    },
    start,
);

/// The entry point of `TOOL`. It is a function because a closure there would be compiled as part of
/// the binary crate, which is not optimized.
fn start(options: Options) -> Running {
    Box::pin(run(options))
}

/// The defaults of Java's consumer.
const MAX_POLL_RECORDS: u64 = 500;
const API_TIMEOUT_MS: u64 = 60_000;

async fn run(options: Options) -> ExitCode {
    consume(&options)
        .await
        .unwrap_or_else(|exit_code| exit_code)
}

/// Runs the tool. Both variants carry its exit code; `Err` lets `?` return early after a message.
async fn consume(options: &Options) -> Result<ExitCode, ExitCode> {
    check(options)?;
    let failed = |error| fail(&error);
    let (properties, group_id) = client_properties(options)?;
    let mut printer = Printer::new(options, options.either("property", "formatter-property")?)?;
    let partition = options.number("partition")?;
    let offset = first_offset(options)?;
    let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
    let cluster = cluster_of(
        &properties,
        ClientKind::Consumer,
        servers,
        "console-consumer",
    );
    let cluster = cluster.await.map_err(failed)?;
    let mut consumer_options = settings::consumer_options(&properties).map_err(failed)?;
    let subscription = settings::subscription(options, &properties).map_err(failed)?;
    let has_end = options.has("until-end") || options.has("tail");
    if has_end {
        consumer_options.stops_at_end = true;
        consumer_options.creates_topics = false;
        printer.expect_end(properties.duration("default.api.timeout.ms", API_TIMEOUT_MS));
    }
    let partitions = Partitions {
        subscription: subscription.clone(),
        only: partition,
    };
    let skips_invalid_records = options.has("skip-message-on-error");
    if let Some(count) = options.number("tail")? {
        let tail = Tail::new(
            cluster,
            consumer_options,
            partitions,
            count,
            skips_invalid_records,
        );
        return Ok(printer.run(tail).await);
    }
    let mut subscriber = Subscriber::new(cluster, Consumer::new(consumer_options));
    // Without a group id there are no other members to share partitions with. A reader with an end
    // then assigns them itself, and only one without an end joins a generated group.
    let needs_group = partition.is_none() && (group_id.is_some() || !has_end);
    let commit_interval = settings::commit_interval(&properties, group_id.is_some());
    let group_id =
        group_id.unwrap_or_else(|| format!("console-consumer-{}", random::random_below(100_000)));
    if needs_group {
        let group = settings::group_options(&properties, group_id.clone());
        subscriber.join(
            GroupMember::new(group.map_err(failed)?, subscription),
            commit_interval,
        );
    } else if let (Some(index), false) = (partition, has_end) {
        let topic = options.value("topic").unwrap_or_default().to_owned();
        subscriber.consumer.assign((topic, index), offset);
    }
    let records_max = properties.number("max.poll.records", MAX_POLL_RECORDS);
    let stream = Stream {
        subscriber,
        existing: has_end.then_some(partitions),
        first_offset: offset,
        group_id: needs_group.then_some(group_id),
        records_max: records_max.try_into().unwrap_or(usize::MAX),
        skips_invalid_records,
    };
    Ok(printer.run(stream).await)
}

/// The options of the consumer with those that the command line implies, and the id of the group.
fn client_properties(options: &Options) -> Result<(ClientProperties, Option<String>), ExitCode> {
    let pairs = options.either("consumer-property", "command-property")?;
    let file = options.either("consumer.config", COMMAND_CONFIG.name)?;
    let mut properties =
        ClientProperties::read(options.value(file)).map_err(|error| fail(&error))?;
    for (name, value) in key_values(options.values(pairs)) {
        properties.set(&name, &value);
    }
    let group_id = group_id(options, &properties)?;
    let from_beginning = options.has("from-beginning");
    let is_latest = |reset: &str| reset.eq_ignore_ascii_case("latest");
    if options.has("until-end")
        && !options.has("offset")
        && properties.get("auto.offset.reset").is_some_and(is_latest)
    {
        warn!("--until-end replaces auto.offset.reset=latest, with which it would print nothing");
        properties.set("auto.offset.reset", "earliest");
    }
    if let Some(reset) = properties
        .get("auto.offset.reset")
        .filter(|it| from_beginning && *it != "earliest")
    {
        outcome::report(format_args!(
            "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please \
             remove one option"
        ));
        return Err(ExitCode::FAILURE);
    }
    let default = if options.has("until-end") && options.has("offset") {
        // An offset that is out of range must fail: a reset would print other records.
        "none"
    } else if from_beginning || options.has("until-end") {
        "earliest"
    } else {
        "latest"
    };
    properties.merge(
        "auto.offset.reset",
        options.value("offset").filter(|it| is_start_or_end(it)),
        default,
    );
    properties.merge(
        "isolation.level",
        options.value("isolation-level"),
        "read_uncommitted",
    );
    Ok((properties, group_id))
}

fn check(options: &Options) -> Result<(), ExitCode> {
    if options.has("topic") == options.has("include") {
        return Err(options.reject("Exactly one of --include/--topic is required. "));
    }
    if options.has("partition") {
        if !options.has("topic") {
            return Err(options.reject("The topic is required when partition is specified."));
        }
        if options.has("from-beginning") && options.has("offset") {
            return Err(
                options.reject("Options from-beginning and offset cannot be specified together.")
            );
        }
    } else if options.has("offset") {
        return Err(options.reject("The partition is required when offset is specified."));
    }
    options.forbid("tail", &["group", "from-beginning", "offset"])?;
    options.require(&[BOOTSTRAP_SERVER.name])
}

/// The group id from `--group` or the properties, which must not contradict each other.
fn group_id(options: &Options, properties: &ClientProperties) -> Result<Option<String>, ExitCode> {
    let option = options.value("group");
    let property = properties.get("group.id");
    if let (Some(option), Some(property)) = (option, property)
        && option != property
    {
        return Err(options.reject(&format!(
            "The group ids provided in different places (directly using '--group', via \
             '--consumer-property', or via '--consumer.config') do not match. Detected group ids: \
             '{option}', '{property}'"
        )));
    }
    let group_id = option.or(property);
    if group_id.is_some() && options.has("partition") {
        return Err(options.reject("Options group and partition cannot be specified together."));
    }
    Ok(group_id.map(str::to_owned))
}

fn is_start_or_end(offset: &str) -> bool {
    offset.eq_ignore_ascii_case("earliest") || offset.eq_ignore_ascii_case("latest")
}

/// The offset to start at in a single partition; `None` for the start or end, which the consumer
/// looks up.
fn first_offset(options: &Options) -> Result<Option<NextOffset>, ExitCode> {
    let Some(text) = options.value("offset") else {
        return Ok(None);
    };
    if is_start_or_end(text) {
        return Ok(None);
    }
    match text.parse::<i64>() {
        Ok(offset @ 0..) => Ok(NextOffset::new(offset, -1)),
        _ => Err(options.reject(&format!(
            "The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', \
             or a non-negative long."
        ))),
    }
}
