//! The sub-commands of the tool with their arguments, and the cluster that these name.

use super::report::failed;
use crate::json_output::ARGUMENT as JSON;
use barnabas_admin::{Admin, Partition};
use barnabas_tool_support::session::ClientProperties;
use barnabas_tool_support::subcommands::{Argument, Call, Command, Parser, VERSION};

pub(super) const PARSER: Parser = Parser {
    program: "kafka-transactions.sh",
    text: "Describes transactions and producers, and finds and aborts hanging transactions.",
    arguments: &[
        VERSION,
        value(
            "--command-config",
            "FILE",
            "A file with options of the client.",
        ),
        value(
            "--bootstrap-server",
            "host:port",
            "One or more brokers, separated by commas.",
        )
        .required(),
    ],
    commands: &[
        Command {
            name: "list",
            text: "List the transactional ids.",
            arguments: &[
                value(
                    "--duration-filter",
                    "MS",
                    "Only transactions that began earlier than this.",
                )
                .number::<i64>(),
                value(
                    "--transactional-id-pattern",
                    "REGEX",
                    "Only the ids that match.",
                ),
                JSON,
            ],
        },
        Command {
            name: "describe",
            text: "Describe the transaction of a transactional id.",
            arguments: &[
                value("--transactional-id", "ID", "The transactional id.").required(),
                JSON,
            ],
        },
        Command {
            name: "describe-producers",
            text: "Describe the producers of a partition.",
            arguments: &[
                value(
                    "--broker-id",
                    "ID",
                    "Ask this replica instead of the leader.",
                )
                .number::<i32>(),
                TOPIC.required(),
                PARTITION.required(),
                JSON,
            ],
        },
        Command {
            name: "abort",
            text: "Abort a hanging transaction in a partition.",
            arguments: &[
                TOPIC.required(),
                PARTITION.required(),
                value(
                    "--start-offset",
                    "OFFSET",
                    "The first offset of the transaction.",
                )
                .number::<i64>(),
                value(
                    "--producer-id",
                    "ID",
                    "The producer, instead of --start-offset.",
                )
                .number::<i64>(),
                value("--producer-epoch", "EPOCH", "Required with --producer-id.").number::<i16>(),
                value(
                    "--coordinator-epoch",
                    "EPOCH",
                    "Required with --producer-id.",
                )
                .number::<i32>(),
            ],
        },
        Command {
            name: "find-hanging",
            text: "Find open transactions that no coordinator will end.",
            arguments: &[
                value("--broker-id", "ID", "Search the replicas of this broker.").number::<i32>(),
                value(
                    "--max-transaction-timeout",
                    "MINUTES",
                    "Ignore producers that wrote within this time (default: 15).",
                )
                .number::<i32>(),
                TOPIC,
                PARTITION,
                JSON,
            ],
        },
        Command {
            name: "forceTerminateTransaction",
            text: "Abort the transaction of a transactional id, and fence its producer.",
            arguments: &[value("--transactionalId", "ID", "The transactional id.").required()],
        },
    ],
};

const TOPIC: Argument = value("--topic", "TOPIC", "The name of the topic.");
const PARTITION: Argument =
    value("--partition", "INDEX", "The index of the partition.").number::<i32>();

const fn value(long: &'static str, value: &'static str, text: &'static str) -> Argument {
    Argument::with_value(long, "", value, text)
}

/// The partition of a sub-command that requires one.
pub(super) fn partition(call: &Call) -> Partition {
    let topic = call.value(TOPIC.long).unwrap_or_default();
    (topic.to_owned(), call.number(PARTITION.long).unwrap_or(0))
}

/// Connects to the cluster. Kafka's tool connects with its first request, so an unreachable cluster
/// is reported as a failure of `action`, the description of that request.
pub(super) async fn connect(call: &Call, action: &str) -> Result<Admin, String> {
    let properties = ClientProperties::read(call.value("--command-config"))
        .map_err(failed("load admin client properties"))?;
    let servers = call.value("--bootstrap-server").unwrap_or_default();
    let connected = properties.connect(servers, "adminclient-1").await;
    connected.map(Admin::new).map_err(|error| {
        if error.is_of_request() {
            failed(action)(error)
        } else {
            error.to_string()
        }
    })
}
