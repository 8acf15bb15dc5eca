//! What the console consumers have in common: they print records until a limit, a signal or the end
//! of the output.
//!
//! Another thread writes to standard output, so that a slow reader stops no heartbeat. A record counts
//! as consumed only once it is written.
//!
//! Errors are "plain" (`outcome::is_plain`) when the tool runs under its short name, as
//! `barnabas NAME`. Under the name of Kafka's script, they are reported as that script does.

use std::convert::Infallible;
use std::io::{ErrorKind, Write};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use crate::properties::Properties;
use crate::record_format::RecordFormat;
use crate::signals::Signals;
use barnabas_base::logging::{error, warn};
use barnabas_client::consumer::ReceivedRecord;
use barnabas_os::{clock, tasks};
use barnabas_record_text::filter::{Filter, Needle, WantedField};
use barnabas_tool_support::defaults::Invocation;
use barnabas_tool_support::options::{OptionSpec, Options};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::{print_error, print_line};

const LOGGER: &str = "barnabas::tools::console_printer";

pub(super) const TOPIC: OptionSpec =
    OptionSpec::with_value("topic", "String: topic", "The topic to read.");
pub(super) const MAX_MESSAGES: OptionSpec = OptionSpec::with_value(
    "max-messages",
    "Integer",
    "End after this number of records.",
);
pub(super) const TIMEOUT: OptionSpec = OptionSpec::with_value(
    "timeout-ms",
    "Long: ms",
    "End after this time without a record.",
);
pub(super) const FORMATTER: OptionSpec = OptionSpec::with_value(
    "formatter",
    "String: class",
    "DefaultMessageFormatter, LoggingMessageFormatter or NoOpMessageFormatter. For internal topics \
     OffsetsMessageFormatter, GroupMetadataMessageFormatter, ShareGroupMessageFormatter, \
     TransactionLogMessageFormatter or ShareGroupStateMessageFormatter.",
);
pub(super) const FORMATTER_CONFIG: OptionSpec = OptionSpec::with_value(
    "formatter-config",
    "String: file",
    "A file with properties of the formatter.",
);
pub(super) const SCHEMA_REGISTRY: OptionSpec = OptionSpec::with_value(
    "schema-registry",
    "String: URL",
    "Print keys and values with a schema of this registry as JSON. Not in Kafka.",
);
pub(super) const SEARCH: OptionSpec = OptionSpec::with_value(
    "search",
    "String: text",
    "Print only the records whose printed text contains this. Not in Kafka.",
);
pub(super) const FIELD: OptionSpec = OptionSpec::with_value(
    "field",
    "String: path[=value]",
    "Print only the records whose JSON has this field, such as buyer.city=Oslo. Not in Kafka.",
);
pub(super) const KEY_DESERIALIZER: OptionSpec =
    OptionSpec::with_value("key-deserializer", "String: class", "As key.deserializer.");
pub(super) const VALUE_DESERIALIZER: OptionSpec = OptionSpec::with_value(
    "value-deserializer",
    "String: class",
    "As value.deserializer.",
);
pub(super) const SYSTEST_EVENTS: OptionSpec = OptionSpec::flag(
    "enable-systest-events",
    "Print \"shutdown_complete\" at the end.",
);

/// The time to commit or acknowledge, and to leave the group at the end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// After a signal, the time for which a write to standard output may still finish.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Records are collected into one write until it has reached this size.
const WRITE_BYTES: usize = 32 << 10;

/// An error that ends the tool, as it is logged.
pub(super) type ReadError = Box<dyn std::error::Error>;

/// The consumer of a tool.
pub(super) trait RecordSource {
    /// Waits for the first response of the cluster. An error is a failure of the tool.
    async fn connect(&mut self) -> Result<(), ReadError>;

    /// Waits for records. `wanted` is the number of records after which the tool ends.
    async fn poll(&mut self, wanted: Option<u64>) -> Result<(), ReadError>;

    /// The records of the last poll; none if the source is at its end.
    fn records(&self) -> &[ReceivedRecord];

    /// Marks the first `count` records as consumed, once they have been written to standard output.
    fn advance(&mut self, count: usize);

    /// Called when the first record cannot be formatted. Returns whether the tool goes on.
    fn skip(&mut self, why: &std::io::Error) -> bool;

    /// Called when no record has arrived in time. Fails if the cause is something other than a lack
    /// of records.
    async fn confirm_idle(&mut self) -> Result<(), ReadError> {
        self.connect().await
    }

    /// Keeps the membership in a group while records are written.
    async fn keep_alive(&mut self) -> Infallible;

    /// Stores the progress and leaves the group.
    async fn close(&mut self);

    /// Whether the group, if there is one, is known to have stored its progress.
    fn is_confirmed(&self) -> bool {
        true
    }
}

pub(super) struct Printer {
    format: RecordFormat,
    records_max: Option<u64>,
    /// The time without a record after which the tool ends.
    idle_limit: Option<Duration>,
    /// The exit code after an error or a signal, which is success in Kafka's tools.
    after_error: ExitCode,
    /// Whether `--enable-systest-events` was given.
    prints_events: bool,
    /// The number of records processed so far, including skipped ones and those filtered out.
    count: u64,
}

impl Printer {
    /// `property_option` is the name of the option with the properties of the formatter.
    pub(super) fn new(options: &Options, property_option: &str) -> Result<Self, ExitCode> {
        let records_max = options.number::<i64>(MAX_MESSAGES.name)?;
        let idle_ms = options.number::<i64>(TIMEOUT.name)?;
        Ok(Self {
            format: record_format(options, property_option)?,
            // As in Kafka, -1 stands for no limit.
            records_max: records_max
                .filter(|it| *it != -1)
                .map(|it| it.max(0).unsigned_abs()),
            idle_limit: idle_ms
                .and_then(|it| it.try_into().ok())
                .map(Duration::from_millis),
            after_error: ExitCode::SUCCESS,
            prints_events: options.has(SYSTEST_EVENTS.name),
            count: 0,
        })
    }

    /// Declares that the source has an end, so that stopping before it is a failure. `idle_limit`
    /// applies unless `--timeout-ms` was given.
    pub(super) fn expect_end(&mut self, idle_limit: Duration) {
        self.idle_limit.get_or_insert(idle_limit);
        self.after_error = ExitCode::FAILURE;
    }

    /// Prints the records of a source, closes it, and returns the exit code of the tool.
    pub(super) async fn run(mut self, mut source: impl RecordSource) -> ExitCode {
        let exit_code = self.print_records(&mut source).await;
        if exit_code != ExitCode::SUCCESS && !outcome::has_failed() {
            outcome::report_if_plain("the consumer was stopped before the end");
        }
        // Without a broker, the last requests would be repeated for ever.
        if clock::timeout(CLOSE_TIMEOUT, source.close()).await.is_err() {
            warn!("The coordinator has not confirmed the end, so records may be read again");
        }
        if self.count > 0 && !source.is_confirmed() && !outcome::has_failed() {
            outcome::report_if_plain("the progress of the group is not confirmed");
        }
        print_error(format_args!("Processed a total of {} messages", self.count));
        if self.prints_events {
            print_line("shutdown_complete");
        }
        exit_code
    }

    /// Polls and prints until a limit, a signal, an error or the end of the source. Returns the
    /// exit code.
    async fn print_records(&mut self, source: &mut impl RecordSource) -> ExitCode {
        let Ok(mut signals) = Signals::install() else {
            return ExitCode::FAILURE;
        };
        let mut is_connected = false;
        loop {
            let wanted = self.records_max.map(|limit| limit - self.count);
            if wanted == Some(0) {
                return ExitCode::SUCCESS;
            }
            let read = async {
                if !is_connected {
                    source.connect().await?;
                    is_connected = true;
                }
                source.poll(wanted).await
            };
            let received = tokio::select! {
                biased;
                _ = signals.received() => return self.after_error,
                received = clock::timeout(self.idle_limit.unwrap_or(Duration::MAX), read) => received,
            };
            let error: ReadError = match received {
                Ok(Ok(())) if source.records().is_empty() => return ExitCode::SUCCESS,
                Ok(Ok(())) => match self.print(source, wanted, &mut signals).await {
                    Ok(()) => continue,
                    Err(exit_code) => return exit_code,
                },
                Ok(Err(error)) if !is_connected => {
                    outcome::report_or(&error, || error!("The consumer cannot start: {error}"));
                    return ExitCode::FAILURE;
                }
                Ok(Err(error)) => error,
                // The idle limit has passed. Under the tool's short name, find out why. Kafka's
                // script only logs a `TimeoutException`.
                Err(_) if outcome::is_plain() && !is_connected => return self.end_idle(false),
                Err(_) if outcome::is_plain() => {
                    match clock::timeout(CLOSE_TIMEOUT, source.confirm_idle()).await {
                        Ok(Err(error)) => error,
                        confirmed => return self.end_idle(confirmed.is_ok()),
                    }
                }
                Err(_) => "org.apache.kafka.common.errors.TimeoutException".into(),
            };
            outcome::report_or(&error, || {
                error!("Error processing message, terminating consumer process: {error}");
            });
            return self.after_error;
        }
    }

    /// Reports that `idle_limit` has passed, and returns the exit code. This is a failure only if
    /// the cluster has not responded, or if the source has an end that was not reached.
    fn end_idle(&self, is_connected: bool) -> ExitCode {
        let ms = self.idle_limit.unwrap_or_default().as_millis();
        if !is_connected {
            // A cluster that is not reached must not look like an empty topic.
            outcome::report(format_args!("the cluster has not responded within {ms} ms"));
        } else if self.after_error == ExitCode::FAILURE {
            outcome::report(format_args!(
                "the end was not reached: no record has arrived for {ms} ms"
            ));
        } else {
            print_error(format_args!("No record has arrived for {ms} ms"));
        }
        self.after_error
    }

    /// Prints some records of the last poll. Returns the exit code if no others are to be printed.
    async fn print(
        &mut self,
        source: &mut impl RecordSource,
        wanted: Option<u64>,
        signals: &mut Signals,
    ) -> Result<(), ExitCode> {
        // Load missing schemas first, and keep the group membership alive meanwhile.
        let records = source
            .records()
            .first()
            .filter(|it| !self.format.is_ready_for(it));
        if let Some(record) = records.cloned() {
            tokio::select! {
                biased;
                loaded = self.format.prepare(&record) => loaded.map_err(|why| fail(&why))?,
                _ = signals.received() => return Err(self.after_error),
                never = source.keep_alive() => match never {},
            }
        }
        let (text, count) = match self.format_records(source.records(), wanted) {
            Ok(formatted) => formatted,
            Err(why) => {
                self.count += 1;
                return source.skip(&why).then_some(()).ok_or_else(|| fail(&why));
            }
        };
        let mut write = pin!(tasks::spawn_blocking(move || {
            let mut out = std::io::stdout().lock();
            out.write_all(&text).and_then(|()| out.flush())
        }));
        let (written, result) = tokio::select! {
            biased;
            written = &mut write => (written, Ok(())),
            _ = signals.received() => {
                let written = clock::timeout(LAST_WRITE_TIMEOUT, write).await;
                (written.map_err(|_| self.after_error)?, Err(self.after_error))
            }
            never = source.keep_alive() => match never {},
        };
        if let Err(why) = written.map_err(std::io::Error::other).flatten() {
            print_error("Unable to write to standard out, closing consumer.");
            // A reader such as `head` ends the tool on purpose; a full disk does not.
            return Err(if why.kind() == ErrorKind::BrokenPipe {
                ExitCode::SUCCESS
            } else {
                fail(&why)
            });
        }
        source.advance(count);
        self.count += count as u64;
        result
    }

    /// Formats as many leading records as go into one write, and returns their text and number. An
    /// error is returned only for the first record. A later record that fails ends the text, and so
    /// is the first of the next call.
    fn format_records(
        &self,
        records: &[ReceivedRecord],
        wanted: Option<u64>,
    ) -> std::io::Result<(Vec<u8>, usize)> {
        let mut text = Vec::new();
        let mut count = 0;
        while let Some(record) = records.get(count)
            && text.len() < WRITE_BYTES
            && wanted != Some(count as u64)
            && self.format.is_ready_for(record)
        {
            let length = text.len();
            match self.format.write(record, &mut text) {
                Ok(()) => count += 1,
                Err(why) if count == 0 => return Err(why),
                Err(_) => {
                    text.truncate(length);
                    break;
                }
            }
        }
        Ok((text, count))
    }
}

/// Reports an error that ends the tool with a failure.
pub(super) fn fail(error: &dyn std::fmt::Display) -> ExitCode {
    outcome::report_or(error, || {
        error!("Unknown error when running consumer: {error}");
    });
    ExitCode::FAILURE
}

/// Builds the record format and its filter from the options. `property_option` names the option
/// with the formatter's properties.
fn record_format(options: &Options, property_option: &str) -> Result<RecordFormat, ExitCode> {
    let classes = [KEY_DESERIALIZER.name, VALUE_DESERIALIZER.name].into_iter();
    let classes = classes.filter_map(|name| {
        Some(format!(
            "{}={}",
            name.replace('-', "."),
            options.value(name)?
        ))
    });
    let classes: Vec<String> = classes.collect();
    let pairs = classes
        .iter()
        .map(String::as_str)
        .chain(options.values(property_option));
    let properties = Properties::read(options.value(FORMATTER_CONFIG.name), pairs);
    let properties = properties.map_err(|error| options.reject(error.message()))?;
    let formatter = options.value(FORMATTER.name).unwrap_or_default();
    let mut format = RecordFormat::new(formatter, properties, options.value(SCHEMA_REGISTRY.name))
        .map_err(|why| options.reject(&why))?;
    let field = options
        .value(FIELD.name)
        .map(|it| match it.split_once('=') {
            Some((path, value)) => WantedField {
                path: path.to_owned(),
                value: Some(value.to_owned()),
            },
            None => WantedField {
                path: it.to_owned(),
                value: None,
            },
        });
    let text = options.value(SEARCH.name).map(Needle::new);
    format.filter = (field.is_some() || text.is_some()).then(|| Filter {
        text,
        field,
        ..Filter::default()
    });
    Ok(match options.invocation() {
        Invocation::Script => format.exactly_as_kafka(),
        Invocation::Command => format,
    })
}
