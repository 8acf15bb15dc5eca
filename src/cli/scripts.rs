//! The scripts of Apache Kafka, and which of them are commands of this binary. The image has a file
//! for each script of this list.

use std::process::ExitCode;

use super::tools::TOOLS;
use barnabas_node_tools::server_stop;
use barnabas_storage_tools::storage;
use barnabas_tool_support::defaults::Invocation;
use barnabas_tool_support::outcome;

/// The files in `bin` of Kafka 4.1, without `.sh`.
const SCRIPTS: [&str; 43] = [
    "connect-distributed",
    "connect-mirror-maker",
    "connect-plugin-path",
    "connect-standalone",
    "kafka-acls",
    "kafka-broker-api-versions",
    "kafka-client-metrics",
    "kafka-cluster",
    "kafka-configs",
    "kafka-console-consumer",
    "kafka-console-producer",
    "kafka-console-share-consumer",
    "kafka-consumer-groups",
    "kafka-consumer-perf-test",
    "kafka-delegation-tokens",
    "kafka-delete-records",
    "kafka-dump-log",
    "kafka-e2e-latency",
    "kafka-features",
    "kafka-get-offsets",
    "kafka-groups",
    "kafka-jmx",
    "kafka-leader-election",
    "kafka-log-dirs",
    "kafka-metadata-quorum",
    "kafka-metadata-shell",
    "kafka-producer-perf-test",
    "kafka-reassign-partitions",
    "kafka-replica-verification",
    "kafka-run-class",
    "kafka-server-start",
    "kafka-server-stop",
    "kafka-share-consumer-perf-test",
    "kafka-share-groups",
    "kafka-storage",
    "kafka-streams-application-reset",
    "kafka-streams-groups",
    "kafka-topics",
    "kafka-transactions",
    "kafka-verifiable-consumer",
    "kafka-verifiable-producer",
    "kafka-verifiable-share-consumer",
    "trogdor",
];

/// One of Kafka's scripts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Script(&'static str);

impl Script {
    /// Finds a script by a name such as `topics`, `kafka-topics` or `kafka-topics.sh`.
    pub(super) fn find(name: &str) -> Option<Self> {
        let name = name.strip_suffix(".sh").unwrap_or(name);
        let mut all = SCRIPTS.into_iter().map(Self);
        all.find(|script| script.0 == name || script.command() == name)
    }

    fn command(self) -> &'static str {
        self.0.strip_prefix("kafka-").unwrap_or(self.0)
    }

    fn tool(self) -> Option<&'static barnabas_tool_support::tool::Tool> {
        TOOLS.iter().find(|tool| tool.name == self.command())
    }

    fn is_storage(self) -> bool {
        self.command() == "storage"
    }

    fn is_server_stop(self) -> bool {
        self.command() == "server-stop"
    }

    /// Runs the command that takes the place of the script. The error says what to use instead.
    pub(super) fn run(
        self,
        arguments: &[String],
        invocation: Invocation,
    ) -> Result<ExitCode, String> {
        outcome::set_invocation(invocation);
        barnabas_logging::initialize_for_tools();
        match self.tool() {
            Some(tool) => Ok(tool.run(arguments, invocation)),
            None if self.is_storage() => Ok(storage::run(arguments)),
            None if self.is_server_stop() => server_stop::run(arguments),
            None => Err(self.why_missing()),
        }
    }

    /// The help text of the command. The error says what to use instead.
    pub(super) fn help(self) -> Result<String, String> {
        match self.tool() {
            Some(tool) => Ok(tool.help()),
            None if self.is_storage() => Ok(storage::help()),
            None if self.is_server_stop() => Ok(server_stop::help()),
            None => Err(self.why_missing()),
        }
    }

    /// What to use for a script that is not built in.
    fn substitute(self) -> String {
        match self.command() {
            "server-start" => "`barnabas start --config FILE` starts a node".to_owned(),
            "jmx" => "`barnabas start --metrics` serves metrics over HTTP, not by JMX".to_owned(),
            _ => format!("run bin/{}.sh from a distribution of Apache Kafka", self.0),
        }
    }

    fn why_missing(self) -> String {
        format!(
            "{}.sh is not built into Barnabas: {}. `barnabas scripts` lists what is built in.",
            self.0,
            self.substitute()
        )
    }
}

/// A line for each script, with its file name and what takes its place.
pub(super) fn list() -> String {
    let lines = SCRIPTS.map(Script).map(|script| {
        let file = format!("{}.sh", script.0);
        if script.tool().is_some() || script.is_storage() || script.is_server_stop() {
            format!("{file:37}barnabas {}\n", script.command())
        } else {
            format!("{file:37}not built in: {}\n", script.substitute())
        }
    });
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tool_is_found_by_the_names_of_its_script() {
        for tool in TOOLS {
            let name = tool.name;
            let script = format!("kafka-{name}");
            for word in [name, &script, &format!("{script}.sh")] {
                let found = Script::find(word).and_then(Script::tool);
                assert_eq!(found.map(|tool| tool.name), Some(name), "{word}");
            }
        }
        assert_eq!(Script::find("kafka-trogdor"), None);
    }
}
