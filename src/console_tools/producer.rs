//! `barnabas console-producer`: writes each line of standard input as a record, as
//! `kafka-console-producer.sh`.

use std::collections::HashMap;
use std::io::{BufRead, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use tokio::sync::mpsc::{self, Receiver, Sender};

use barnabas_base::logging::error;
use barnabas_client::{Cluster, FailedBatch, Headers, NewRecord, Producer, ProducerOptions};
use barnabas_command::exception::Exception;
use barnabas_command::options::{OptionSpec, Options, Syntax, key_values};
use barnabas_command::output::print_error;
use barnabas_command::session::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties, invalid_value,
};
use barnabas_command::tool::{Running, Tool};
use barnabas_os::tasks;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::compress::{Codec, Compression};

const LOGGER: &str = "barnabas::tools::console_producer";

pub const TOOL: Tool = Tool::with_options(
    "console-producer",
    Syntax {
        purpose: "This tool helps to read data from standard input and publish it to Kafka.",
        options: &[
            BOOTSTRAP_SERVER,
            OptionSpec::with_value("topic", "String: topic", "REQUIRED: The topic to write to."),
            OptionSpec::flag("sync", "Wait for the acknowledgement of each record."),
            OptionSpec::with_optional_value(
                "compression-codec",
                "String: compression-codec",
                "none, gzip, snappy, lz4 or zstd; gzip if there is no value.",
            ),
            OptionSpec::with_value(
                "reader-property",
                "String: key=value",
                "How to read lines: parse.key, key.separator, parse.headers, headers.delimiter, \
                 headers.separator, headers.key.separator, null.marker, ignore.error.",
            )
            .repeatable(),
            OptionSpec::with_value(
                "reader-config",
                "String: file",
                "A file with such properties.",
            ),
            OptionSpec::with_value(
                "command-property",
                "String: key=value",
                "An option of the producer, such as acks or delivery.timeout.ms.",
            )
            .repeatable(),
            COMMAND_CONFIG,
            OptionSpec::with_value(
                "property",
                "String: key=value",
                "The older name of --reader-property.",
            )
            .repeatable(),
            OptionSpec::with_value(
                "producer-property",
                "String: key=value",
                "The older name of --command-property.",
            )
            .repeatable(),
            OptionSpec::with_value(
                "producer.config",
                "String: file",
                "The older name of --command-config.",
            ),
            OptionSpec::with_value(
                "request-required-acks",
                "String: acks",
                "The replicas that must acknowledge a record: 0, 1 or all (-1).",
            ),
            OptionSpec::with_value(
                "request-timeout-ms",
                "Integer: ms",
                "The limit for a request.",
            ),
            OptionSpec::with_value(
                "max-block-ms",
                "Long: ms",
                "The time to wait for the metadata of the topic.",
            ),
            OptionSpec::with_value(
                "max-partition-memory-bytes",
                "Integer: bytes",
                "The size of a batch in bytes.",
            ),
            OptionSpec::with_value("batch-size", "Integer: bytes", "The same."),
            OptionSpec::with_value(
                "timeout",
                "Long: ms",
                "No effect: records are sent at once.",
            ),
            OptionSpec::with_value("message-send-max-retries", "Integer", UNLIMITED_RETRIES),
            OptionSpec::with_value("retry-backoff-ms", "Long: ms", UNLIMITED_RETRIES),
            OptionSpec::with_value("metadata-expiry-ms", "Long: ms", NO_EFFECT),
            OptionSpec::with_value("max-memory-bytes", "Long: bytes", NO_EFFECT),
            OptionSpec::with_value("socket-buffer-size", "Integer: bytes", NO_EFFECT),
            OptionSpec::with_value(
                "line-reader",
                "String: class",
                "LineMessageReader, the only one that this tool has.",
            ),
        ],
    },
    start,
);

/// The crate with the list of tools would compile a closure or an inlined function itself.
#[inline(never)]
fn start(options: Options) -> Running {
    Box::pin(run(options))
}

const NO_EFFECT: &str = "No effect.";
const UNLIMITED_RETRIES: &str = "No effect: delivery.timeout.ms limits the repetitions.";

/// The defaults of Kafka's producer and of its console tool.
const REQUEST_TIMEOUT_MS: &str = "1500";
const BATCH_BYTES: usize = 16 << 10;
const DELIVERY_TIMEOUT_MS: u64 = 120_000;
const MAX_BLOCK_MS: u64 = 60_000;
const MAX_REQUEST_BYTES: u64 = 1 << 20;

/// The options that Kafka 4.2 has renamed, each with its newer and its older name.
const CONFIG_FILE: [&str; 2] = [COMMAND_CONFIG.name, "producer.config"];
const PRODUCER_PROPERTY: [&str; 2] = ["command-property", "producer-property"];
const READER_PROPERTY: [&str; 2] = ["reader-property", "property"];

/// The options that are numbers.
const NUMBERS: [&str; 10] = [
    "request-timeout-ms",
    "max-block-ms",
    "max-partition-memory-bytes",
    "batch-size",
    "timeout",
    "message-send-max-retries",
    "retry-backoff-ms",
    "metadata-expiry-ms",
    "max-memory-bytes",
    "socket-buffer-size",
];

/// The number of lines that may wait while a batch is being written.
const QUEUED_LINES: usize = 10_000;

async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = options
        .require(&["topic"])
        .and_then(|()| options.require_servers())
        .and_then(|()| check_values(&options))
    {
        return exit_code;
    }
    match produce(&options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(format_args!("{error}"));
            ExitCode::FAILURE
        }
    }
}

fn check_values(options: &Options) -> Result<(), ExitCode> {
    for [new, old] in [CONFIG_FILE, PRODUCER_PROPERTY, READER_PROPERTY] {
        options.either(new, old)?;
    }
    for name in NUMBERS {
        options.number::<i64>(name)?;
    }
    match options.value("line-reader") {
        Some(class) if class.rsplit('.').next() != Some("LineMessageReader") => {
            print_error(format_args!(
                "the line reader {class} is not supported by this tool"
            ));
            Err(ExitCode::FAILURE)
        }
        _ => Ok(()),
    }
}

async fn produce(options: &Options) -> Result<(), Exception> {
    let topic = options.value("topic").unwrap_or_default();
    let values = |[new, old]: [&'static str; 2]| options.values(new).chain(options.values(old));
    let mut properties = ClientProperties::read(values(CONFIG_FILE).last())?;
    for (name, value) in key_values(values(PRODUCER_PROPERTY)) {
        properties.set(&name, &value);
    }
    properties.merge(
        "request.timeout.ms",
        options.value("request-timeout-ms"),
        REQUEST_TIMEOUT_MS,
    );
    properties.merge("acks", options.value("request-required-acks"), "-1");
    let mut reader_properties = ClientProperties::read(options.value("reader-config"))?.into_map();
    reader_properties.extend(key_values(values(READER_PROPERTY)));
    let format = LineFormat::new(&reader_properties)?;

    let batch_bytes = options
        .value("max-partition-memory-bytes")
        .or_else(|| options.value("batch-size"));
    let batch_bytes = batch_bytes.or_else(|| properties.get("batch.size"));
    let acks = parse_acks(properties.get("acks").unwrap_or("-1"))?;
    let idempotence = properties.get("enable.idempotence").unwrap_or("true");
    let producer_options = ProducerOptions {
        acks,
        is_idempotent: acks == -1 && !idempotence.trim().eq_ignore_ascii_case("false"),
        compression: compression(options, &properties)?,
        batch_bytes: batch_bytes
            .and_then(|bytes| bytes.parse().ok())
            .unwrap_or(BATCH_BYTES),
        delivery_timeout: Duration::from_millis(
            properties.number("delivery.timeout.ms", DELIVERY_TIMEOUT_MS),
        ),
        max_block: Duration::from_millis(match options.value("max-block-ms") {
            Some(limit) => limit.parse().unwrap_or(MAX_BLOCK_MS),
            None => properties.number("max.block.ms", MAX_BLOCK_MS),
        }),
    };
    let record_bytes_max = properties.number("max.request.size", MAX_REQUEST_BYTES);
    let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
    let mut cluster = properties.connect(servers, "console-producer").await?;

    let (sender, mut lines) = mpsc::channel(QUEUED_LINES);
    tasks::spawn_thread("standard input", move || read_lines(&sender))
        .map_err(|why| Exception::new("java.io.IOException", why.to_string()))?;
    let sends_each_record = options.has("sync");
    let mut producer = None;
    while let Some((number, line)) =
        next_line(&mut lines, &mut producer, &mut cluster, sends_each_record).await?
    {
        let record = match format.parse(&line, number) {
            Ok(record) => record,
            Err(error) => {
                // The lines before the invalid one are written.
                if let Some(producer) = &mut producer {
                    let failed = producer.flush(&mut cluster).await?;
                    report(topic, &failed, false)?;
                }
                return Err(error);
            }
        };
        let size = record.size_upper_bound();
        if size > record_bytes_max {
            error!(
                "Error when sending message to topic {topic} with error: \
                 org.apache.kafka.common.errors.RecordTooLargeException: The message is {size} bytes \
                 when serialized which is larger than {record_bytes_max}, which is the value of the \
                 max.request.size configuration."
            );
            continue;
        }
        // The topic is looked up with the first record, as by Java's producer.
        let producer = match &mut producer {
            Some(started) => started,
            none => match Producer::start(&mut cluster, topic, producer_options).await? {
                Ok(started) => none.insert(started),
                Err(error) => {
                    let failed = FailedBatch {
                        records_count: 1,
                        error,
                        message: (error == ErrorCode::InvalidTopicException)
                            .then(|| format!("Invalid topics: [{topic}]")),
                    };
                    report(topic, &[failed], sends_each_record)?;
                    continue;
                }
            },
        };
        if producer.append(&record) || sends_each_record {
            let failed = producer.flush(&mut cluster).await?;
            report(topic, &failed, sends_each_record)?;
        }
    }
    Ok(())
}

/// Waits for a line. Writes the pending batches before it waits for input.
async fn next_line(
    lines: &mut Receiver<(u64, Vec<u8>)>,
    producer: &mut Option<Producer>,
    cluster: &mut Cluster,
    sends_each_record: bool,
) -> Result<Option<(u64, Vec<u8>)>, Exception> {
    if let Ok(line) = lines.try_recv() {
        return Ok(Some(line));
    }
    if let Some(producer) = producer {
        let failed = producer.flush(cluster).await?;
        report(producer.topic(), &failed, sends_each_record)?;
    }
    Ok(lines.recv().await)
}

/// Logs the records that were given up. With `--sync` the first one ends the tool.
fn report(topic: &str, failed: &[FailedBatch], is_fatal: bool) -> Result<(), Exception> {
    for batch in failed {
        let error = match batch.error == ErrorCode::TopicAuthorizationFailed {
            true => Exception::unauthorized_topic(topic),
            false => Exception::from_code(batch.error.code(), batch.message.as_deref()),
        };
        if is_fatal {
            // Java's tool waits for the result of each record, which wraps the error.
            let class = "java.util.concurrent.ExecutionException";
            return Err(Exception::new(class, error.to_string()));
        }
        for _ in 0..batch.records_count {
            error!("Error when sending message to topic {topic} with error: {error}");
        }
    }
    Ok(())
}

/// Reads lines until the input ends or nobody receives them any more.
fn read_lines(sender: &Sender<(u64, Vec<u8>)>) {
    let input = std::io::stdin();
    let prints_prompt = input.is_terminal() && std::io::stdout().is_terminal();
    let mut input = input.lock();
    for number in 1.. {
        if prints_prompt {
            print!(">");
            let _ = std::io::stdout().flush();
        }
        let mut line = Vec::new();
        match input.read_until(b'\n', &mut line) {
            Ok(1..) => {}
            Ok(0) | Err(_) => return,
        }
        if line.pop_if(|last| *last == b'\n').is_some() {
            line.pop_if(|last| *last == b'\r');
        }
        if sender.blocking_send((number, line)).is_err() {
            return;
        }
    }
}

fn parse_acks(text: &str) -> Result<i16, Exception> {
    match text {
        "all" | "-1" => Ok(-1),
        "0" => Ok(0),
        "1" => Ok(1),
        _ => Err(invalid_value(
            "acks",
            text,
            "String must be one of: all, -1, 0, 1",
        )),
    }
}

fn compression(options: &Options, properties: &ClientProperties) -> Result<Compression, Exception> {
    let name = match options.value("compression-codec") {
        Some("") => "gzip",
        Some(name) => name,
        None if options.has("compression-codec") => "gzip",
        None => properties.get("compression.type").unwrap_or("none"),
    };
    let codec = match name {
        "none" => Codec::None,
        "gzip" => Codec::Gzip,
        "snappy" => Codec::Snappy,
        "lz4" => Codec::Lz4,
        "zstd" => Codec::Zstd,
        _ => {
            let names = "String must be one of: none, gzip, snappy, lz4, zstd";
            return Err(invalid_value("compression.type", name, names));
        }
    };
    Ok(Compression::from(codec))
}

/// How a line is split into headers, key and value
/// (org.apache.kafka.tools.LineMessageReader).
struct LineFormat {
    parses_key: bool,
    key_separator: String,
    parses_headers: bool,
    headers_delimiter: String,
    headers_separator: String,
    headers_key_separator: String,
    ignores_errors: bool,
    null_marker: Option<String>,
}

impl LineFormat {
    fn new(properties: &HashMap<String, String>) -> Result<Self, Exception> {
        let is_true = |name: &str| {
            let value = properties.get(name);
            value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        };
        let text = |name: &str, default: &str| {
            properties
                .get(name)
                .map_or_else(|| default.to_owned(), Clone::clone)
        };
        let format = Self {
            parses_key: is_true("parse.key"),
            key_separator: text("key.separator", "\t"),
            parses_headers: is_true("parse.headers"),
            headers_delimiter: text("headers.delimiter", "\t"),
            headers_separator: text("headers.separator", ","),
            headers_key_separator: text("headers.key.separator", ":"),
            ignores_errors: is_true("ignore.error"),
            null_marker: properties.get("null.marker").cloned(),
        };
        let separators = [
            ("headers.delimiter", &format.headers_delimiter),
            ("headers.separator", &format.headers_separator),
            ("headers.key.separator", &format.headers_key_separator),
        ];
        for (index, (name, value)) in separators.iter().enumerate() {
            if let Some((other, _)) = separators[index + 1..]
                .iter()
                .find(|(_, other)| other == value)
            {
                return Err(kafka_exception(format!(
                    "{name} and {other} may not be equal"
                )));
            }
        }
        let with_key = [("key.separator", &format.key_separator)];
        for (name, value) in with_key.iter().chain(&separators) {
            if format.null_marker.as_ref() == Some(*value) {
                return Err(kafka_exception(format!(
                    "null.marker and {name} may not be equal"
                )));
            }
        }
        Ok(format)
    }

    fn parse(&self, line: &[u8], number: u64) -> Result<NewRecord, Exception> {
        // Java decodes the line as UTF-8 and encodes the parts again.
        let line = String::from_utf8_lossy(line);
        let mut rest = &*line;
        let mut take = |enabled: bool, separator: &str, name: &str| {
            if !enabled {
                return Ok(None);
            }
            match rest.split_once(separator) {
                Some((part, behind)) => {
                    rest = behind;
                    Ok(Some(part))
                }
                None if self.ignores_errors => Ok(None),
                None => Err(kafka_exception(format!(
                    "No {name} found on line number {number}: '{line}'"
                ))),
            }
        };
        let headers = take(
            self.parses_headers,
            &self.headers_delimiter,
            "headers delimiter",
        )?;
        let key = take(self.parses_key, &self.key_separator, "key separator")?;
        let headers = match headers {
            Some(headers) if !self.is_null(headers) => self.parse_headers(headers, number)?,
            _ => Vec::new(),
        };
        Ok(NewRecord {
            key: key.and_then(|key| self.bytes(key)),
            value: self.bytes(rest),
            headers,
        })
    }

    fn parse_headers(&self, headers: &str, number: u64) -> Result<Headers, Exception> {
        let parse = |pair: &str| match pair.split_once(&self.headers_key_separator) {
            Some((key, _)) if self.is_null(key) => Err(kafka_exception(format!(
                "Header keys should not be equal to the null marker '{key}' as they can't be null"
            ))),
            Some((key, value)) => Ok((key.to_owned(), self.bytes(value))),
            None if self.ignores_errors => Ok((pair.to_owned(), None)),
            None => Err(kafka_exception(format!(
                "No header key separator found in pair '{pair}' on line number {number}"
            ))),
        };
        headers.split(&self.headers_separator).map(parse).collect()
    }

    fn is_null(&self, text: &str) -> bool {
        self.null_marker.as_deref() == Some(text)
    }

    fn bytes(&self, text: &str) -> Option<Vec<u8>> {
        (!self.is_null(text)).then(|| text.as_bytes().to_vec())
    }
}

fn kafka_exception(message: String) -> Exception {
    Exception::new("org.apache.kafka.common.KafkaException", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format(properties: &[(&str, &str)]) -> Result<LineFormat, Exception> {
        let properties = properties.iter();
        LineFormat::new(
            &properties
                .map(|(name, value)| ((*name).into(), (*value).into()))
                .collect(),
        )
    }

    #[test]
    fn a_line_is_split_into_headers_key_and_value() {
        let all = [
            ("parse.key", "true"),
            ("parse.headers", "true"),
            ("null.marker", "N"),
        ];
        let format = format(&all).unwrap();
        let record = format.parse(b"a:1,b:N\tk\tv\tw", 1).unwrap();
        let headers = vec![
            ("a".to_owned(), Some(b"1".to_vec())),
            ("b".to_owned(), None),
        ];
        assert_eq!(record.headers, headers);
        assert_eq!(record.key.as_deref(), Some(&b"k"[..]));
        assert_eq!(record.value.as_deref(), Some(&b"v\tw"[..]));
        assert_eq!(format.parse(b"N\tN\tN", 1).unwrap(), NewRecord::default());
        let missing = format.parse(b"a:1\tvalue", 7).unwrap_err();
        assert_eq!(
            missing.message(),
            "No key separator found on line number 7: 'a:1\tvalue'"
        );
    }

    #[test]
    fn equal_separators_are_rejected() {
        for (name, value) in [("headers.separator", ":"), ("null.marker", "\t")] {
            assert!(format(&[(name, value)]).is_err(), "{name}");
        }
    }
}
