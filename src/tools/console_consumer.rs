//! `barnabas console-consumer`: prints records, as `kafka-console-consumer.sh`.

use std::collections::{BTreeMap, HashMap};
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use regex_lite::Regex;
use tokio::signal::unix::{SignalKind, signal};
use tracing::error;

use super::exception::Exception;
use super::options::{OptionSpec, Options, Syntax, key_values};
use super::output::{print_error, print_line};
use super::record_format::RecordFormat;
use super::session::{BOOTSTRAP_SERVER, ClientProperties, invalid_value};
use super::tool::Tool;
use crate::client::{
    Cluster, Consumer, ConsumerError, ConsumerOptions, EARLIEST, GroupError, GroupMember,
    GroupOptions, IsolationLevel, LATEST, NextOffset, ReceivedRecord, Subscription,
};
use crate::os::{clock, random};
use crate::protocol::error::ErrorCode;

pub(crate) const TOOL: Tool = Tool::with_options(
    "console-consumer",
    Syntax {
        purpose: "This tool helps to read data from Kafka topics and outputs it to standard output.",
        options: &[
            BOOTSTRAP_SERVER,
            OptionSpec::with_value("topic", "String: topic", "The topic to read."),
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
            OptionSpec::with_value(
                "max-messages",
                "Integer",
                "End after this number of records.",
            ),
            OptionSpec::with_value(
                "timeout-ms",
                "Long: ms",
                "End after this time without a record.",
            ),
            OptionSpec::with_value(
                "isolation-level",
                "String: level",
                "read_uncommitted, or read_committed without records of aborted transactions.",
            ),
            OptionSpec::with_value(
                "property",
                "String: key=value",
                "What to print: print.timestamp, print.partition, print.offset, print.headers, \
                 print.key, print.value, key.separator, line.separator, headers.separator, \
                 null.literal, key.deserializer, value.deserializer, headers.deserializer.",
            ),
            OptionSpec::with_value(
                "formatter-config",
                "String: file",
                "A file with such properties.",
            ),
            OptionSpec::with_value("key-deserializer", "String: class", "As key.deserializer."),
            OptionSpec::with_value(
                "value-deserializer",
                "String: class",
                "As value.deserializer.",
            ),
            OptionSpec::with_value(
                "formatter",
                "String: class",
                "DefaultMessageFormatter, LoggingMessageFormatter or NoOpMessageFormatter.",
            ),
            OptionSpec::with_value(
                "consumer-property",
                "String: key=value",
                "An option of the consumer, such as auto.offset.reset.",
            ),
            OptionSpec::with_value(
                "consumer.config",
                "String: file",
                "A file with such options.",
            ),
            OptionSpec::flag(
                "skip-message-on-error",
                "Go on after a record that cannot be printed.",
            ),
            OptionSpec::flag(
                "enable-systest-events",
                "Print \"shutdown_complete\" at the end.",
            ),
        ],
    },
    |options| Box::pin(run(options)),
);

/// The defaults of Java's consumer.
const SESSION_TIMEOUT_MS: i32 = 45_000;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const HEARTBEAT_INTERVAL_MS: u64 = 3_000;
const AUTO_COMMIT_INTERVAL_MS: u64 = 5_000;

/// The time to commit offsets and to leave the group at the end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

async fn run(options: Options) -> ExitCode {
    let mut reader = match Reader::start(&options).await {
        Ok(reader) => reader,
        Err(exit_code) => return exit_code,
    };
    let exit_code = reader.print_records().await;
    // Without a broker, the commit and the leave request would be repeated for ever.
    let _ = clock::timeout(CLOSE_TIMEOUT, reader.close()).await;
    print_error(format_args!(
        "Processed a total of {} messages",
        reader.printed
    ));
    if options.has("enable-systest-events") {
        print_line("shutdown_complete");
    }
    exit_code
}

/// Reads and prints records until a limit, a signal or the end of the output.
struct Reader {
    cluster: Cluster,
    consumer: Consumer,
    /// The membership; `None` for a single partition, which needs no group.
    member: Option<GroupMember>,
    /// The time of the next commit; `None` if offsets are not committed.
    next_commit: Option<Instant>,
    commit_interval: Duration,
    format: RecordFormat,
    /// Whether records that cannot be decoded are left out.
    skips_invalid_records: bool,
    records_max: Option<u64>,
    idle_limit: Option<Duration>,
    printed: u64,
}

/// An error that ends the tool, as it is logged.
type ReadError = Box<dyn std::error::Error>;

impl Reader {
    async fn start(options: &Options) -> Result<Self, ExitCode> {
        check(options)?;
        let mut properties = ClientProperties::read(options.value("consumer.config"))
            .map_err(|error| fail(&error))?;
        for (name, value) in key_values(options.values("consumer-property")) {
            properties.set(&name, &value);
        }
        let group_id = group_id(options, &properties)?;
        let offset_reset = offset_reset(options, &properties)?;
        let isolation_level = isolation_level(options, &properties)?;
        let number = |name: &str, default: i32| {
            let value = properties.number(name, u64::from(default.unsigned_abs()));
            i32::try_from(value).unwrap_or(i32::MAX)
        };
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
        let format = record_format(options)?;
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
        Ok(Self {
            cluster,
            consumer,
            next_commit: (commits && member.is_some()).then(|| clock::now() + commit_interval),
            commit_interval,
            member,
            format,
            skips_invalid_records: options.has("skip-message-on-error"),
            records_max: options.number("max-messages")?,
            idle_limit: options.number("timeout-ms")?.map(Duration::from_millis),
            printed: 0,
        })
    }

    async fn print_records(&mut self) -> ExitCode {
        let signals = signal(SignalKind::terminate())
            .and_then(|term| Ok((term, signal(SignalKind::interrupt())?)));
        let Ok((mut term, mut interrupt)) = signals else {
            return ExitCode::FAILURE;
        };
        loop {
            if self.records_max.is_some_and(|limit| self.printed >= limit) {
                return ExitCode::SUCCESS;
            }
            let idle_limit = self.idle_limit.unwrap_or(Duration::MAX);
            let received = tokio::select! {
                biased;
                _ = term.recv() => return ExitCode::SUCCESS,
                _ = interrupt.recv() => return ExitCode::SUCCESS,
                received = clock::timeout(idle_limit, self.next_record()) => received,
            };
            let error: ReadError = match received {
                Ok(Ok(record)) => {
                    self.printed += 1;
                    match self.print(&record) {
                        Ok(()) => continue,
                        Err(exit_code) => return exit_code,
                    }
                }
                Ok(Err(error)) => match self.authorization_exception(&error) {
                    Some(exception) => exception.to_string().into(),
                    None => error,
                },
                Err(_) => "org.apache.kafka.common.errors.TimeoutException".into(),
            };
            error!("Error processing message, terminating consumer process: \n{error}");
            return ExitCode::SUCCESS;
        }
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

    /// Prints a record. Returns the exit code if no others can be printed.
    fn print(&self, record: &ReceivedRecord) -> Result<(), ExitCode> {
        let mut text = Vec::new();
        if let Err(why) = self.format.write(record, &mut text) {
            if !self.skips_invalid_records {
                return Err(fail(&why));
            }
            error!("Error processing message, skipping this message: \n{why}");
            return Ok(());
        }
        let mut out = std::io::stdout().lock();
        let written = out.write_all(&text).and_then(|()| out.flush());
        written.map_err(|_| {
            print_error("Unable to write to standard out, closing consumer.");
            ExitCode::SUCCESS
        })
    }

    /// The next record. Keeps the membership in the group alive while it waits.
    async fn next_record(&mut self) -> Result<ReceivedRecord, ReadError> {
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

    /// Commits what was printed and leaves the group. Errors no longer matter.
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

/// Logs an error that ends the tool before it reads records.
fn fail(error: &dyn std::fmt::Display) -> ExitCode {
    error!("Unknown error when running consumer: \n{error}");
    ExitCode::FAILURE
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

fn record_format(options: &Options) -> Result<RecordFormat, ExitCode> {
    let file = ClientProperties::read(options.value("formatter-config"));
    let mut properties: HashMap<String, String> = match file {
        Ok(properties) => properties.into_map(),
        Err(error) => return Err(options.reject(error.message())),
    };
    for name in ["key-deserializer", "value-deserializer"] {
        if let Some(class) = options.value(name) {
            properties.insert(name.replace('-', "."), class.to_owned());
        }
    }
    properties.extend(key_values(options.values("property")));
    let formatter = options.value("formatter").unwrap_or_default();
    RecordFormat::new(formatter, &properties).map_err(|message| options.reject(&message))
}
