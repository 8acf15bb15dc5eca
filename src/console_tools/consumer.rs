//! `barnabas console-consumer`: prints records, as `kafka-console-consumer.sh`.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use regex_lite::Regex;

use crate::printer::{
    FORMATTER, FORMATTER_CONFIG, KEY_DESERIALIZER, MAX_MESSAGES, Printer, ReadError, RecordSource,
    SYSTEST_EVENTS, TIMEOUT, TOPIC, VALUE_DESERIALIZER, fail,
};
use barnabas_base::logging::error;
use barnabas_client::{
    Cluster, Consumer, ConsumerError, ConsumerOptions, EARLIEST, GroupError, GroupMember,
    GroupOptions, IsolationLevel, LATEST, NextOffset, ReceivedRecord, Subscription,
};
use barnabas_command::exception::Exception;
use barnabas_command::options::{OptionSpec, Options, Syntax, key_values};
use barnabas_command::output::print_error;
use barnabas_command::session::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties, invalid_value,
};
use barnabas_command::tool::{Running, Tool};
use barnabas_os::{clock, random};
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::tools::console_consumer";

pub const TOOL: Tool = Tool::with_options(
    "console-consumer",
    Syntax {
        purpose: "This tool helps to read data from Kafka topics and outputs it to standard output.",
        options: &[
            BOOTSTRAP_SERVER,
            TOPIC,
            OptionSpec::with_value("include", "String: regex", "Read all topics that match."),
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

/// The crate with the list of tools would compile a closure or an inlined function itself.
#[inline(never)]
fn start(options: Options) -> Running {
    Box::pin(run(options))
}

/// The defaults of Java's consumer.
const SESSION_TIMEOUT_MS: i32 = 45_000;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const HEARTBEAT_INTERVAL_MS: u64 = 3_000;
const AUTO_COMMIT_INTERVAL_MS: u64 = 5_000;

async fn run(options: Options) -> ExitCode {
    match Reader::start(&options).await {
        Ok((printer, reader)) => printer.run(reader).await,
        Err(exit_code) => exit_code,
    }
}

/// Reads records as a member of a group, or from a single partition.
struct Reader {
    cluster: Cluster,
    consumer: Consumer,
    /// The membership; `None` for a single partition, which needs no group.
    member: Option<GroupMember>,
    /// The time of the next commit; `None` if offsets are not committed.
    next_commit: Option<Instant>,
    commit_interval: Duration,
    /// Whether records that cannot be decoded are left out.
    skips_invalid_records: bool,
}

impl Reader {
    async fn start(options: &Options) -> Result<(Printer, Self), ExitCode> {
        check(options)?;
        let pairs = options.either("consumer-property", "command-property")?;
        let file = options.either("consumer.config", COMMAND_CONFIG.name)?;
        let mut properties =
            ClientProperties::read(options.value(file)).map_err(|error| fail(&error))?;
        for (name, value) in key_values(options.values(pairs)) {
            properties.set(&name, &value);
        }
        let group_id = group_id(options, &properties)?;
        let offset_reset = offset_reset(options, &properties)?;
        let isolation_level = isolation_level(options, &properties)?;
        let number = |name: &str, default: i32| properties.integer(name, default);
        let defaults = ConsumerOptions::default();
        let mut consumer = Consumer::new(ConsumerOptions {
            isolation_level,
            offset_reset,
            fetch_min_bytes: number("fetch.min.bytes", defaults.fetch_min_bytes),
            fetch_max_wait_ms: number("fetch.max.wait.ms", defaults.fetch_max_wait_ms),
            fetch_max_bytes: number("fetch.max.bytes", defaults.fetch_max_bytes),
            max_partition_fetch_bytes: number(
                "max.partition.fetch.bytes",
                defaults.max_partition_fetch_bytes,
            ),
            rack: properties.get("client.rack").unwrap_or_default().to_owned(),
            metadata_max_age_ms: properties
                .number("metadata.max.age.ms", defaults.metadata_max_age_ms),
        });
        let printer = Printer::new(options, options.either("property", "formatter-property")?)?;
        let member = match options.number::<i32>("partition")? {
            Some(partition) => {
                let topic = options.value("topic").unwrap_or_default().to_owned();
                let offset = first_offset(options)?;
                consumer.assign(BTreeMap::from([((topic, partition), offset)]));
                None
            }
            None => {
                let group = GroupOptions {
                    group_id: match &group_id {
                        Some(group_id) => group_id.clone(),
                        None => format!("console-consumer-{}", random::random_below(100_000)),
                    },
                    instance_id: properties.get("group.instance.id").map(str::to_owned),
                    session_timeout_ms: number("session.timeout.ms", SESSION_TIMEOUT_MS),
                    rebalance_timeout_ms: number("max.poll.interval.ms", REBALANCE_TIMEOUT_MS),
                    heartbeat_interval: Duration::from_millis(
                        properties.number("heartbeat.interval.ms", HEARTBEAT_INTERVAL_MS),
                    ),
                };
                Some(GroupMember::new(group, subscription(options)?))
            }
        };
        let commits = match properties.get("enable.auto.commit") {
            Some(value) => value == "true",
            None => group_id.is_some(),
        };
        let commit_interval = Duration::from_millis(
            properties.number("auto.commit.interval.ms", AUTO_COMMIT_INTERVAL_MS),
        );
        let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
        let cluster = properties
            .connect(servers, "console-consumer")
            .await
            .map_err(|error| fail(&error))?;
        let reader = Self {
            cluster,
            consumer,
            next_commit: (commits && member.is_some()).then(|| clock::now() + commit_interval),
            commit_interval,
            member,
            skips_invalid_records: options.has("skip-message-on-error"),
        };
        Ok((printer, reader))
    }

    /// The exception of Java's consumer, if a permission is the cause of an error.
    fn authorization_exception(&self, error: &ReadError) -> Option<Exception> {
        match (error.downcast_ref(), error.downcast_ref()) {
            (Some(ConsumerError::Unauthorized(topic)), _)
            | (_, Some(GroupError::HiddenTopic(topic))) => {
                Some(Exception::unauthorized_topic(topic))
            }
            (_, Some(GroupError::Refused(ErrorCode::GroupAuthorizationFailed))) => {
                let group = self.member.as_ref()?.group_id();
                Some(Exception::unauthorized_group(&group))
            }
            _ => None,
        }
    }

    /// The next record. Keeps the membership in the group alive while it waits.
    async fn read(&mut self) -> Result<ReceivedRecord, ReadError> {
        loop {
            if let Some(record) = self.consumer.next_record() {
                return Ok(record);
            }
            self.commit_if_due().await?;
            self.join_if_needed().await?;
            self.consumer.fetch(&mut self.cluster).await?;
        }
    }

    async fn join_if_needed(&mut self) -> Result<(), ReadError> {
        let Some(member) = &mut self.member else {
            return Ok(());
        };
        if !member.must_join(&mut self.cluster).await? {
            return Ok(());
        }
        if self.next_commit.is_some() {
            let offsets = self.consumer.consumed_offsets();
            member.commit(&mut self.cluster, &offsets).await?;
        }
        let partitions = member.join(&mut self.cluster).await?;
        let committed = member
            .committed_offsets(&mut self.cluster, &partitions)
            .await?;
        self.consumer.assign(committed);
        Ok(())
    }

    async fn commit_if_due(&mut self) -> Result<(), GroupError> {
        if let (Some(due), Some(member)) = (self.next_commit, &mut self.member)
            && clock::now() >= due
        {
            self.next_commit = Some(clock::now() + self.commit_interval);
            let offsets = self.consumer.consumed_offsets();
            member.commit(&mut self.cluster, &offsets).await?;
        }
        Ok(())
    }
}

impl RecordSource for Reader {
    async fn next_record(&mut self, _wanted: Option<u64>) -> Result<ReceivedRecord, ReadError> {
        let record = self.read().await;
        record.map_err(|error| match self.authorization_exception(&error) {
            Some(exception) => exception.to_string().into(),
            None => error,
        })
    }

    fn skip(&mut self, why: &std::io::Error) -> bool {
        if self.skips_invalid_records {
            error!("Error processing message, skipping this message: \n{why}");
        }
        self.skips_invalid_records
    }

    async fn close(&mut self) {
        if let Some(member) = &mut self.member {
            if self.next_commit.is_some() {
                let offsets = self.consumer.consumed_offsets();
                let _ = member.commit(&mut self.cluster, &offsets).await;
            }
            let _ = member.leave(&mut self.cluster).await;
        }
    }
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
    options.require(&[BOOTSTRAP_SERVER.name])
}

/// The group id from `--group` or the properties, which must not contradict each other.
fn group_id(options: &Options, properties: &ClientProperties) -> Result<Option<String>, ExitCode> {
    let (option, property) = (options.value("group"), properties.get("group.id"));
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

fn reset_offset(name: &str) -> Option<i64> {
    let names = [("earliest", EARLIEST), ("latest", LATEST)];
    let found = names
        .iter()
        .find(|(known, _)| known.eq_ignore_ascii_case(name));
    found.map(|(_, offset)| *offset)
}

/// Where to start without a valid position.
fn offset_reset(options: &Options, properties: &ClientProperties) -> Result<Option<i64>, ExitCode> {
    if let Some(offset) = options.value("offset").and_then(reset_offset) {
        return Ok(Some(offset));
    }
    let from_beginning = options.has("from-beginning");
    match properties.get("auto.offset.reset") {
        Some(reset) if from_beginning && reset != "earliest" => {
            print_error(format_args!(
                "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', \
                 please remove one option"
            ));
            Err(ExitCode::FAILURE)
        }
        Some("none") => Ok(None),
        Some(reset) => match reset_offset(reset) {
            Some(offset) => Ok(Some(offset)),
            None => Err(fail(&invalid_value(
                "auto.offset.reset",
                reset,
                "The value must be earliest, latest or none",
            ))),
        },
        None => Ok(Some(if from_beginning { EARLIEST } else { LATEST })),
    }
}

/// The offset to start at in a single partition; `None` for the start or end, which `offset_reset`
/// looks up.
fn first_offset(options: &Options) -> Result<Option<NextOffset>, ExitCode> {
    let Some(text) = options.value("offset") else {
        return Ok(None);
    };
    if reset_offset(text).is_some() {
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

fn isolation_level(
    options: &Options,
    properties: &ClientProperties,
) -> Result<IsolationLevel, ExitCode> {
    let level = options.value("isolation-level");
    match level.or_else(|| properties.get("isolation.level")) {
        Some("read_committed") => Ok(IsolationLevel::ReadCommitted),
        Some("read_uncommitted") | None => Ok(IsolationLevel::ReadUncommitted),
        Some(level) => Err(fail(&invalid_value(
            "isolation.level",
            level,
            "String must be one of: read_committed, read_uncommitted",
        ))),
    }
}

fn subscription(options: &Options) -> Result<Subscription, ExitCode> {
    let Some(pattern) = options.value("include") else {
        return Ok(Subscription::Topic(
            options.value("topic").unwrap_or_default().to_owned(),
        ));
    };
    match Regex::new(&format!("^(?:{pattern})$")) {
        Ok(regex) => Ok(Subscription::Pattern(regex)),
        Err(why) => {
            let error = format!("{pattern} is an invalid regex: {why}");
            Err(fail(&error))
        }
    }
}
