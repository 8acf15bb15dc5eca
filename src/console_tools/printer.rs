//! What the console consumers have in common: they print records until a limit, a signal or the end
//! of the output.

use std::collections::HashMap;
use std::io::{ErrorKind, Write};
use std::process::ExitCode;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use crate::record_format::RecordFormat;
use barnabas_base::logging::error;
use barnabas_client::ReceivedRecord;
use barnabas_command::options::{OptionSpec, Options, key_values};
use barnabas_command::output::{print_error, print_line};
use barnabas_command::session::ClientProperties;
use barnabas_os::clock;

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
    "DefaultMessageFormatter, LoggingMessageFormatter or NoOpMessageFormatter.",
);
pub(super) const FORMATTER_CONFIG: OptionSpec = OptionSpec::with_value(
    "formatter-config",
    "String: file",
    "A file with properties of the formatter.",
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

/// An error that ends the tool, as it is logged.
pub(super) type ReadError = Box<dyn std::error::Error>;

/// The consumer of a tool.
pub(super) trait RecordSource {
    /// Waits for the next record. `wanted` is the number of records after which the tool ends.
    async fn next_record(&mut self, wanted: Option<u64>) -> Result<ReceivedRecord, ReadError>;

    /// Called when the last record has reached standard output.
    fn printed(&mut self) {}

    /// Called when the last record cannot be formatted. Returns whether the tool goes on.
    fn skip(&mut self, why: &std::io::Error) -> bool;

    /// Stores the progress and leaves the group. Errors no longer matter.
    async fn close(&mut self);
}

pub(super) struct Printer {
    format: RecordFormat,
    records_max: Option<u64>,
    idle_limit: Option<Duration>,
    prints_events: bool,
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
            prints_events: options.has(SYSTEST_EVENTS.name),
            count: 0,
        })
    }

    /// Prints the records of a source, closes it, and returns the exit code of the tool.
    pub(super) async fn run(mut self, mut source: impl RecordSource) -> ExitCode {
        let exit_code = self.print_records(&mut source).await;
        // Without a broker, the last requests would be repeated for ever.
        let _ = clock::timeout(CLOSE_TIMEOUT, source.close()).await;
        print_error(format_args!("Processed a total of {} messages", self.count));
        if self.prints_events {
            print_line("shutdown_complete");
        }
        exit_code
    }

    async fn print_records(&mut self, source: &mut impl RecordSource) -> ExitCode {
        let signals = signal(SignalKind::terminate())
            .and_then(|term| Ok((term, signal(SignalKind::interrupt())?)));
        let Ok((mut term, mut interrupt)) = signals else {
            return ExitCode::FAILURE;
        };
        loop {
            let wanted = self.records_max.map(|limit| limit - self.count);
            if wanted == Some(0) {
                return ExitCode::SUCCESS;
            }
            let idle_limit = self.idle_limit.unwrap_or(Duration::MAX);
            let received = tokio::select! {
                biased;
                _ = term.recv() => return ExitCode::SUCCESS,
                _ = interrupt.recv() => return ExitCode::SUCCESS,
                received = clock::timeout(idle_limit, source.next_record(wanted)) => received,
            };
            let error: ReadError = match received {
                Ok(Ok(record)) => {
                    self.count += 1;
                    match self.print(&record, source) {
                        Ok(()) => continue,
                        Err(exit_code) => return exit_code,
                    }
                }
                Ok(Err(error)) => error,
                Err(_) => "org.apache.kafka.common.errors.TimeoutException".into(),
            };
            error!("Error processing message, terminating consumer process: \n{error}");
            return ExitCode::SUCCESS;
        }
    }

    /// Prints a record. Returns the exit code if no others can be printed.
    fn print(
        &self,
        record: &ReceivedRecord,
        source: &mut impl RecordSource,
    ) -> Result<(), ExitCode> {
        let mut text = Vec::new();
        if let Err(why) = self.format.write(record, &mut text) {
            return source.skip(&why).then_some(()).ok_or_else(|| fail(&why));
        }
        let mut out = std::io::stdout().lock();
        if let Err(why) = out.write_all(&text).and_then(|()| out.flush()) {
            print_error("Unable to write to standard out, closing consumer.");
            // A reader such as `head` ends the tool on purpose; a full disk does not.
            return Err(match why.kind() == ErrorKind::BrokenPipe {
                true => ExitCode::SUCCESS,
                false => fail(&why),
            });
        }
        source.printed();
        Ok(())
    }
}

/// Logs an error that ends the tool with a failure.
pub(super) fn fail(error: &dyn std::fmt::Display) -> ExitCode {
    error!("Unknown error when running consumer: \n{error}");
    ExitCode::FAILURE
}

fn record_format(options: &Options, property_option: &str) -> Result<RecordFormat, ExitCode> {
    let file = ClientProperties::read(options.value(FORMATTER_CONFIG.name));
    let mut properties: HashMap<String, String> = match file {
        Ok(properties) => properties.into_map(),
        Err(error) => return Err(options.reject(error.message())),
    };
    for name in [KEY_DESERIALIZER.name, VALUE_DESERIALIZER.name] {
        if let Some(class) = options.value(name) {
            properties.insert(name.replace('-', "."), class.to_owned());
        }
    }
    properties.extend(key_values(options.values(property_option)));
    let formatter = options.value(FORMATTER.name).unwrap_or_default();
    RecordFormat::new(formatter, &properties).map_err(|message| options.reject(&message))
}
