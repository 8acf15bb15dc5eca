//! The commands of the tool, with their arguments and help texts.

use barnabas_tool_support::subcommands::{Argument, Command, Parser};

pub(super) const CONFIG: Argument = Argument::with_value(
    "--config",
    "-c",
    "CONFIG",
    "The properties file of the node.",
)
.required();
pub(super) const RELEASE_VERSION: Argument = Argument::with_value(
    "--release-version",
    "-r",
    "RELEASE_VERSION",
    "The release of Kafka whose features are meant, from 3.3 to 4.4. The default is 4.1.",
);

pub const PARSER: Parser = Parser {
    program: "kafka-storage",
    text: "Formats and describes the log directories of a node.",
    arguments: &[],
    commands: COMMANDS,
};

const COMMANDS: &[Command] = &[
    Command {
        name: "info",
        text: "Describe the log directories of a node.",
        arguments: &[CONFIG],
    },
    Command {
        name: "format",
        text: "Format the log directories of a node.",
        arguments: &[
            CONFIG,
            Argument::with_value("--cluster-id", "-t", "CLUSTER_ID", "The id of the cluster.")
                .required(),
            Argument::with_value(
                "--add-scram",
                "-S",
                "ADD_SCRAM",
                "The credential of a user, such as SCRAM-SHA-256=[name=alice,password=secret]. Can be repeated.",
            ),
            Argument::flag(
                "--ignore-formatted",
                "-g",
                "Skip directories that are already formatted.",
            ),
            RELEASE_VERSION,
            Argument::with_value(
                "--feature",
                "-f",
                "FEATURE",
                "The level of a feature, such as group.version=1. Can be repeated.",
            ),
            Argument::flag("--standalone", "-s", "Make this controller the only voter.")
                .exclusive(),
            Argument::flag(
                "--no-initial-controllers",
                "-N",
                "Format a broker that joins an existing cluster.",
            )
            .exclusive(),
            Argument::with_value(
                "--initial-controllers",
                "-I",
                "INITIAL_CONTROLLERS",
                "The first voters: id@host:port:directory-id, separated by commas.",
            )
            .exclusive(),
        ],
    },
    Command {
        name: "version-mapping",
        text: "Print the levels of all features in a release.",
        arguments: &[RELEASE_VERSION],
    },
    Command {
        name: "feature-dependencies",
        text: "Print which other features the level of a feature needs.",
        arguments: &[Argument::with_value(
            "--feature",
            "-f",
            "FEATURE",
            "The feature and its level, such as transaction.version=2. Can be repeated.",
        )
        .required()],
    },
    Command {
        name: "random-uuid",
        text: "Print a new id for a cluster or directory.",
        arguments: &[],
    },
];
