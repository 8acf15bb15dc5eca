//! The options that `consumer-groups` and `share-groups` both have.

use crate::tools::options::OptionSpec;

pub(in crate::tools) const ALL_GROUPS: OptionSpec =
    OptionSpec::flag("all-groups", "Select all groups.");
pub(in crate::tools) const TOPIC: OptionSpec = OptionSpec::with_value(
    "topic",
    "String: topic",
    "A topic, or some of its partitions as topic:0,1. Can be repeated.",
);
pub(in crate::tools) const OFFSETS: OptionSpec =
    OptionSpec::flag("offsets", "With --describe: show offsets. The default.");
pub(in crate::tools) const MEMBERS: OptionSpec =
    OptionSpec::flag("members", "With --describe: show the members.");
pub(in crate::tools) const STATE: OptionSpec = OptionSpec::with_optional_value(
    "state",
    "String: states",
    "With --describe: show the state. With --list: show the states, and only groups in \
                 these states, separated by commas.",
);
pub(in crate::tools) const TIMEOUT: OptionSpec = OptionSpec::with_value(
    "timeout",
    "Long: timeout (ms)",
    "The limit for each request with its repetitions. The default is 30000.",
);
pub(in crate::tools) const EXECUTE: OptionSpec =
    OptionSpec::flag("execute", "With --reset-offsets: change the offsets.");
pub(in crate::tools) const EXPORT: OptionSpec = OptionSpec::flag(
    "export",
    "With --reset-offsets: print the new offsets as comma-separated values.",
);
pub(in crate::tools) const TO_EARLIEST: OptionSpec =
    OptionSpec::flag("to-earliest", "Reset to the first record.");
pub(in crate::tools) const TO_LATEST: OptionSpec =
    OptionSpec::flag("to-latest", "Reset to the end.");
pub(in crate::tools) const TO_CURRENT: OptionSpec =
    OptionSpec::flag("to-current", "Reset to the current offset.");
pub(in crate::tools) const TO_OFFSET: OptionSpec =
    OptionSpec::with_value("to-offset", "Long: offset", "Reset to this offset.");
pub(in crate::tools) const TO_DATETIME: OptionSpec = OptionSpec::with_value(
    "to-datetime",
    "String: datetime",
    "Reset to the first record since a time: YYYY-MM-DDThh:mm:ss.sss, in UTC unless a \
                 time zone follows.",
);
pub(in crate::tools) const FROM_FILE: OptionSpec = OptionSpec::with_value(
    "from-file",
    "String: path to CSV file",
    "Reset to the offsets in a file that --export has printed.",
);
pub(in crate::tools) const LIST: OptionSpec = OptionSpec::flag("list", "List the groups.");
pub(in crate::tools) const DELETE: OptionSpec =
    OptionSpec::flag("delete", "Delete groups without members.");
pub(in crate::tools) const DELETE_OFFSETS: OptionSpec = OptionSpec::flag(
    "delete-offsets",
    "Delete the offsets of a group for the topics of --topic.",
);
pub(in crate::tools) const ALL_TOPICS: OptionSpec = OptionSpec::flag(
    "all-topics",
    "Select all partitions with an offset of the group.",
);
