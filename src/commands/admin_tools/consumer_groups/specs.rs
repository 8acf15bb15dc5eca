//! The options that several of the tools for groups have.

use barnabas_tool_support::options::OptionSpec;

pub(crate) const ALL_GROUPS: OptionSpec = OptionSpec::flag("all-groups", "Select all groups.");
pub(crate) const TOPIC: OptionSpec = OptionSpec::with_value(
    "topic",
    "String: topic",
    "A topic, or some of its partitions as topic:0,1. Can be repeated.",
)
.repeatable();
pub(crate) const OFFSETS: OptionSpec =
    OptionSpec::flag("offsets", "With --describe: show offsets. The default.");
pub(crate) const MEMBERS: OptionSpec =
    OptionSpec::flag("members", "With --describe: show the members.");
pub(crate) const STATE: OptionSpec = OptionSpec::with_optional_value(
    "state",
    "String: states",
    "With --describe: show the state. With --list: show the states, and only groups in \
                 these states, separated by commas.",
);
pub(crate) const TIMEOUT: OptionSpec = OptionSpec::with_value(
    "timeout",
    "Long: timeout (ms)",
    "The timeout for each request, including retries. The default is 30000.",
);
pub(crate) const EXECUTE: OptionSpec =
    OptionSpec::flag("execute", "With --reset-offsets: change the offsets.");
pub(crate) const EXPORT: OptionSpec = OptionSpec::flag(
    "export",
    "With --reset-offsets: print the new offsets as comma-separated values.",
);
pub(crate) const TO_EARLIEST: OptionSpec =
    OptionSpec::flag("to-earliest", "Reset to the first record.");
pub(crate) const TO_LATEST: OptionSpec = OptionSpec::flag("to-latest", "Reset to the end.");
pub(crate) const TO_CURRENT: OptionSpec =
    OptionSpec::flag("to-current", "Reset to the current offset.");
pub(crate) const TO_OFFSET: OptionSpec =
    OptionSpec::with_value("to-offset", "Long: offset", "Reset to this offset.");
pub(crate) const TO_DATETIME: OptionSpec = OptionSpec::with_value(
    "to-datetime",
    "String: datetime",
    "Reset to the first record since a time: YYYY-MM-DDThh:mm:ss.sss, in UTC unless a \
                 time zone follows.",
);
pub(crate) const SHIFT_BY: OptionSpec = OptionSpec::with_value(
    "shift-by",
    "Long: number-of-offsets",
    "Move the current offset forward, or back by a negative number.",
);
pub(crate) const BY_DURATION: OptionSpec = OptionSpec::with_value(
    "by-duration",
    "String: duration",
    "Reset to the offset from this long ago: PnDTnHnMnS.",
);
pub(crate) const FROM_FILE: OptionSpec = OptionSpec::with_value(
    "from-file",
    "String: path to CSV file",
    "Reset to the offsets in a file that --export or --describe has printed.",
);
pub(crate) const LIST: OptionSpec = OptionSpec::flag("list", "List the groups.");
pub(crate) const DELETE: OptionSpec = OptionSpec::flag("delete", "Delete groups without members.");
pub(crate) const DELETE_OFFSETS: OptionSpec = OptionSpec::flag(
    "delete-offsets",
    "Delete the offsets of a group for the topics of --topic.",
);
pub(crate) const ALL_TOPICS: OptionSpec = OptionSpec::flag(
    "all-topics",
    "Select all partitions with an offset of the group.",
);
