//! `barnabas console-share-consumer`: prints and acknowledges records as a member of a share group,
//! as `kafka-console-share-consumer.sh` of Kafka 4.4.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::process::ExitCode;

use crate::consumer_settings::{cluster_of, exception_of};
use crate::printer::{
    FORMATTER, FORMATTER_CONFIG, KEY_DESERIALIZER, MAX_MESSAGES, Printer, ReadError, RecordSource,
    SCHEMA_REGISTRY, SYSTEST_EVENTS, TIMEOUT, TOPIC, VALUE_DESERIALIZER, fail,
};
use crate::sources::wait_for_cluster;
use barnabas_base::logging::error;
use barnabas_client::Cluster;
use barnabas_client::consumer::{
    Acknowledgement, ConsumerError, ConsumerOptions, ReceivedRecord, ShareConsumer, ShareOptions,
};
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::client_options::{ClientKind, invalid_value};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax, key_values};
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties};
use barnabas_tool_support::tool::{Running, Tool};

const LOGGER: &str = "barnabas::tools::console_share_consumer";

/// The name of the tool, and the default of its group and client id.
const NAME: &str = "console-share-consumer";

pub const TOOL: Tool = Tool::with_options(
    NAME,
    Syntax {
        purpose: "This tool helps to read data from Kafka topics using share groups and outputs it \
                  to standard output.",
        options: &[
            BOOTSTRAP_SERVER,
            TOPIC,
            OptionSpec::with_value(
                "group",
                "String: share group id",
                "The share group; console-share-consumer by default.",
            ),
            MAX_MESSAGES,
            TIMEOUT,
            OptionSpec::flag("release", "Release each record instead of accepting it."),
            OptionSpec::flag("reject", "Reject each record instead of accepting it."),
            OptionSpec::flag(
                "reject-message-on-error",
                "Reject a record that cannot be printed, and go on.",
            ),
            FORMATTER,
            OptionSpec::with_value(
                "formatter-property",
                "String: key=value",
                "What to print: print.timestamp, print.partition, print.offset, print.delivery, \
                 print.headers, print.key, print.value, key.separator, line.separator, \
                 headers.separator, null.literal, key.deserializer, value.deserializer, \
                 headers.deserializer.",
            )
            .repeatable(),
            FORMATTER_CONFIG,
            SCHEMA_REGISTRY,
            KEY_DESERIALIZER,
            VALUE_DESERIALIZER,
            OptionSpec::with_value(
                "command-property",
                "String: key=value",
                "An option of the consumer, such as max.poll.records.",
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
                "consumer-config",
                "String: file",
                "The older name of --command-config.",
            ),
            SYSTEST_EVENTS,
        ],
    },
    start,
);

/// A closure in `TOOL` would be compiled by the binary, which is not optimized.
fn start(options: Options) -> Running {
    Box::pin(run(options))
}

/// The default of Java's consumer.
const MAX_POLL_RECORDS: i32 = 500;

/// The options of consumers that Java's share consumer refuses. Some are options of the group.
const UNSUPPORTED_PROPERTIES: [&str; 10] = [
    "auto.offset.reset",
    "enable.auto.commit",
    "group.instance.id",
    "isolation.level",
    "partition.assignment.strategy",
    "interceptor.classes",
    "session.timeout.ms",
    "heartbeat.interval.ms",
    "group.protocol",
    "group.remote.assignor",
];

async fn run(options: Options) -> ExitCode {
    match Reader::start(&options).await {
        Ok((printer, reader)) => printer.run(reader).await,
        Err(exit_code) => exit_code,
    }
}

struct Reader {
    cluster: Cluster,
    consumer: ShareConsumer,
    /// The acknowledgement of a printed record.
    acknowledgement: Acknowledgement,
    rejects_invalid_records: bool,
    /// The record that is being printed.
    record: Option<ReceivedRecord>,
}

impl Reader {
    async fn start(options: &Options) -> Result<(Printer, Self), ExitCode> {
        if !options.has(TOPIC.name) {
            return Err(options.reject("--topic is a required argument"));
        }
        options.require(&[BOOTSTRAP_SERVER.name])?;
        let acknowledgement = match (options.has("reject"), options.has("release")) {
            (true, true) => {
                let message = "At most one of --reject and --release may be specified.";
                return Err(options.reject(message));
            }
            (true, false) => Acknowledgement::Reject,
            (false, true) => Acknowledgement::Release,
            (false, false) => Acknowledgement::Accept,
        };
        let (properties, group_id) = properties_and_group(options)?;
        let printer = Printer::new(
            options,
            spelling(options, "property", "formatter-property")?,
        )?;
        let share_options = share_options(options, &properties, group_id);
        let consumer = ShareConsumer::new(share_options.map_err(|error| fail(&error))?);
        let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
        let cluster = cluster_of(&properties, ClientKind::ShareConsumer, servers, NAME).await;
        let reader = Self {
            cluster: cluster.map_err(|error| fail(&error))?,
            consumer,
            acknowledgement,
            rejects_invalid_records: options.has("reject-message-on-error"),
            record: None,
        };
        Ok((printer, reader))
    }

    /// Converts an error into the exception of Java's consumer, or into a message with its remedy.
    fn explain(&self, error: ConsumerError) -> ReadError {
        let group = self.consumer.group_id();
        if matches!(error, ConsumerError::Group(ErrorCode::GroupIdNotFound)) {
            let message = format!("Group {group} is not a share group.");
            return Exception::from_code(ErrorCode::GroupIdNotFound.code(), Some(&message))
                .to_string()
                .into();
        }
        if matches!(error, ConsumerError::Group(ErrorCode::UnsupportedVersion)) {
            return "the cluster does not serve share groups; once all nodes run a release that has \
                    them, `barnabas features upgrade --feature share.version=1` switches them on"
                .into();
        }
        exception_of(error, group)
    }
}

impl RecordSource for Reader {
    async fn connect(&mut self) -> Result<(), ReadError> {
        wait_for_cluster(&mut self.cluster).await
    }

    async fn poll(&mut self, wanted: Option<u64>) -> Result<(), ReadError> {
        let record = self.consumer.next_record(&mut self.cluster, wanted).await;
        self.record = Some(record.map_err(|error| self.explain(error))?);
        Ok(())
    }

    fn records(&self) -> &[ReceivedRecord] {
        self.record.as_slice()
    }

    fn advance(&mut self, _count: usize) {
        self.consumer.acknowledge(self.acknowledgement);
    }

    async fn keep_alive(&mut self) -> Infallible {
        self.consumer.keep_alive(&mut self.cluster).await
    }

    fn skip(&mut self, why: &std::io::Error) -> bool {
        if self.rejects_invalid_records {
            error!("Error processing message, rejecting this message: {why}");
            self.consumer.acknowledge(Acknowledgement::Reject);
        }
        self.rejects_invalid_records
    }

    fn is_confirmed(&self) -> bool {
        self.consumer.is_confirmed()
    }

    async fn close(&mut self) {
        let _ = self.consumer.close(&mut self.cluster).await;
    }
}

/// Returns the name to look up for an option that Kafka 4.2 has renamed, and prints a deprecation
/// notice if the old name was used.
fn spelling(
    options: &Options,
    old: &'static str,
    new: &'static str,
) -> Result<&'static str, ExitCode> {
    let name = options.either(old, new)?;
    if name == old {
        print_line(format_args!(
            "Option --{old} is deprecated and will be removed in a future version. Use --{new} instead."
        ));
    }
    Ok(name)
}

/// The options of the consumer, and the group id. All places that give a group id must agree.
fn properties_and_group(options: &Options) -> Result<(ClientProperties, String), ExitCode> {
    let pairs = spelling(options, "consumer-property", "command-property")?;
    let file = spelling(options, "consumer-config", COMMAND_CONFIG.name)?;
    let mut properties = ClientProperties::read(options.value(file)).map_err(|why| fail(&why))?;
    let given = [options.value("group"), properties.get("group.id")];
    let mut ids: BTreeSet<String> = given.into_iter().flatten().map(str::to_owned).collect();
    for (name, value) in key_values(options.values(pairs)) {
        properties.set(&name, &value);
    }
    ids.extend(properties.get("group.id").map(str::to_owned));
    if ids.len() > 1 {
        let ids: Vec<_> = ids.iter().map(|id| format!("'{id}'")).collect();
        return Err(options.reject(&format!(
            "The group ids provided in different places (directly using '--group', via \
             '--consumer-property', or via '--consumer-config') do not match. Detected group ids: {}",
            ids.join(", ")
        )));
    }
    Ok((
        properties,
        ids.pop_first().unwrap_or_else(|| NAME.to_owned()),
    ))
}

fn share_options(
    options: &Options,
    properties: &ClientProperties,
    group_id: String,
) -> Result<ShareOptions, Exception> {
    let unsupported = UNSUPPORTED_PROPERTIES.into_iter();
    let unsupported: Vec<_> = unsupported
        .filter(|it| properties.get(it).is_some())
        .collect();
    if !unsupported.is_empty() {
        return Err(Exception::config(format!(
            "{} cannot be set when using a share group.",
            unsupported.join(", ")
        )));
    }
    let is_record_limit = match properties.get("share.acquire.mode") {
        None => false,
        Some(mode) if mode.eq_ignore_ascii_case("batch_optimized") => false,
        Some(mode) if mode.eq_ignore_ascii_case("record_limit") => true,
        Some(mode) => {
            let why = "The value must be batch_optimized or record_limit";
            return Err(invalid_value("share.acquire.mode", mode, why));
        }
    };
    let max_poll_records = properties.integer("max.poll.records", MAX_POLL_RECORDS);
    let defaults = ConsumerOptions::default();
    let rack = properties
        .get("client.rack")
        .filter(|rack| !rack.is_empty());
    Ok(ShareOptions {
        group_id,
        topic: options.value(TOPIC.name).unwrap_or_default().to_owned(),
        rack: rack.map(str::to_owned),
        fetch_min_bytes: properties.integer("fetch.min.bytes", defaults.fetch_min_bytes),
        fetch_max_wait_ms: properties.integer("fetch.max.wait.ms", defaults.fetch_max_wait_ms),
        fetch_max_bytes: properties.integer("fetch.max.bytes", defaults.fetch_max_bytes),
        max_poll_records,
        is_record_limit,
        creates_topics: properties
            .boolean("allow.auto.create.topics")
            .unwrap_or(true),
    })
}
