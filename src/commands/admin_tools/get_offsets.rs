//! `barnabas get-offsets`: prints offsets of partitions, as `kafka-get-offsets.sh`.

use std::ops::Range;
use std::process::ExitCode;

use regex_lite::Regex;
use serde_json::json;

use super::admin::exception;
use super::json_output::{self, non_negative};
use super::names::topic_filter;
use barnabas_admin::{Admin, Partition};
use barnabas_client::{EARLIEST, LATEST};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::{print_error, print_line};
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties};
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options(
    "get-offsets",
    Syntax {
        purpose: "This tool prints offsets of topic partitions.",
        options: &[
            BOOTSTRAP_SERVER,
            OptionSpec::former_name("broker-list", BOOTSTRAP_SERVER.name),
            COMMAND_CONFIG,
            json_output::OPTION,
            OptionSpec::with_value(
                "topic",
                "String: topic",
                "A regular expression for the topics. Without it, all topics are listed.",
            ),
            OptionSpec::with_value(
                "partitions",
                "String: partition ids",
                "The partitions, separated by commas. Without it, all partitions are listed.",
            ),
            OptionSpec::with_value(
                "topic-partitions",
                "String: topic1:1,topic2:0-3,topic3",
                "Regular expressions for topics, each with an optional partition or range of \
                 partitions (without its end), separated by commas.",
            ),
            OptionSpec::with_value(
                "time",
                "String: time",
                "latest (-1, the default), earliest (-2), max-timestamp (-3), earliest-local (-4), \
                 latest-tiered (-5), earliest-pending-upload (-6), or milliseconds since 1970 for the \
                 first later record.",
            ),
            OptionSpec::flag("exclude-internal-topics", "Ignore internal topics."),
        ],
    },
    |options| Box::pin(json_output::with_options(options, &[], run)),
);

async fn run(options: Options) -> ExitCode {
    let required = options.require(&[BOOTSTRAP_SERVER.name]);
    if let Err(exit_code) = required.and_then(|()| options.require_servers()) {
        return exit_code;
    }
    match execute(&options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            outcome::report_or(&error, || {
                print_error(format_args!("Error occurred: {}", error.message()));
            });
            ExitCode::FAILURE
        }
    }
}

async fn execute(options: &Options) -> Result<(), Exception> {
    let by_list = options.value("topic-partitions");
    if by_list.is_some() && (options.has("topic") || options.has("partitions")) {
        return Err(Exception::illegal_argument(
            "--topic-partitions cannot be used with --topic or --partitions",
        ));
    }
    let timestamp = parse_time(options.value("time").unwrap_or("latest"))?;
    let rules = match by_list {
        Some(list) => list
            .trim_end_matches(',')
            .split(',')
            .map(Rule::parse)
            .collect::<Result<_, _>>()?,
        None => vec![Rule {
            topics: topic_filter(options.value("topic").unwrap_or(".*"))?,
            partitions: parse_partitions(options.value("partitions").unwrap_or_default())?,
        }],
    };

    let mut properties = ClientProperties::read(options.value(COMMAND_CONFIG.name))?;
    properties.set("client.id", "GetOffsetShell");
    let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
    let mut admin = Admin::new(properties.connect(servers, "GetOffsetShell").await?);
    let response = admin.metadata(None).await?;
    let excludes_internal = options.has("exclude-internal-topics");
    let topics = response.topics.iter();
    let topics = topics.filter(|topic| !(topic.is_internal && excludes_internal));
    let listed = topics.flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| (topic.name.clone(), partition.index))
    });
    let mut partitions: Vec<Partition> = listed
        .filter(|partition| rules.iter().any(|rule| rule.matches(partition)))
        .collect();
    if partitions.is_empty() {
        return Err(Exception::illegal_argument(
            "Could not match any topic-partitions with the specified filters",
        ));
    }

    // As in Kafka, partition 10 comes before partition 2.
    partitions.sort_by_key(|(topic, index)| format!("{topic}-{index}"));
    let mut offsets = admin.list_offsets(&partitions, timestamp).await?;
    if json_output::is_wanted() {
        let listed = offsets.iter().map(|((topic, index), result)| {
            let offset = result.as_ref().ok().and_then(|it| non_negative(*it));
            json!({ "topic": topic, "partition": index, "offset": offset })
        });
        json_output::print_list("offsets", listed);
    }
    for partition in partitions {
        let (topic, index) = &partition;
        match offsets.remove(&partition).map(|it| it.map_err(exception)) {
            Some(Ok(offset)) if offset >= 0 && !json_output::is_wanted() => {
                print_line(format_args!("{topic}:{index}:{offset}"));
            }
            Some(Err(error)) => {
                outcome::report(format_args!(
                    "Skip getting offsets for topic-partition {topic}-{index} due to error: {error}"
                ));
                json_output::note_failure();
            }
            Some(Ok(_)) | None => {}
        }
    }
    Ok(())
}

/// The timestamp of a ListOffsets request for the value of `--time`.
fn parse_time(text: &str) -> Result<i64, Exception> {
    match text {
        "latest" => Ok(LATEST),
        "earliest" => Ok(EARLIEST),
        "max-timestamp" => Ok(-3),
        "earliest-local" => Ok(-4),
        "latest-tiered" => Ok(-5),
        "earliest-pending-upload" => Ok(-6),
        _ => text.parse().map_err(|_| {
            Exception::illegal_argument(format!(
                "Malformed time argument {text}. Please use -1 or latest / -2 or earliest / -3 or \
                 max-timestamp / -4 or earliest-local / -5 or latest-tiered / -6 or \
                 earliest-pending-upload, or a specified long format timestamp"
            ))
        }),
    }
}

/// Which partitions of some topics are listed.
#[derive(Debug)]
struct Rule {
    topics: Regex,
    partitions: Partitions,
}

#[derive(Debug, PartialEq, Eq)]
enum Partitions {
    All,
    Listed(Vec<i32>),
    Between(Range<i32>),
}

impl Rule {
    /// Parses `TOPICS`, `TOPICS:1`, `TOPICS:1-3`, `TOPICS:1-` or `TOPICS:-3`. A range excludes its
    /// end. `TOPICS` is a regular expression, and an empty one stands for all topics.
    fn parse(text: &str) -> Result<Self, Exception> {
        let invalid = || {
            let message = format!("Invalid rule specification: {text}");
            let cause = Exception::new("org.apache.kafka.tools.TerseException", message);
            Exception::new("java.lang.RuntimeException", cause.to_string())
        };
        let (topics, partitions) = text.split_once(':').unwrap_or((text, ""));
        let number = |digits: &str, default: i32| match digits {
            "" => Ok(default),
            _ if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                digits.parse().map_err(|_| invalid())
            }
            _ => Err(invalid()),
        };
        let partitions = match partitions.split_once('-') {
            Some((start, end)) => Partitions::Between(number(start, 0)?..number(end, i32::MAX)?),
            None if partitions.is_empty() => Partitions::All,
            None => Partitions::Listed(vec![number(partitions, 0)?]),
        };
        Ok(Self {
            topics: topic_filter(if topics.is_empty() { ".*" } else { topics })?,
            partitions,
        })
    }

    fn matches(&self, (topic, index): &Partition) -> bool {
        let includes = match &self.partitions {
            Partitions::All => true,
            Partitions::Listed(list) => list.contains(index),
            Partitions::Between(range) => range.contains(index),
        };
        includes && self.topics.is_match(topic)
    }
}

fn parse_partitions(list: &str) -> Result<Partitions, Exception> {
    if list.is_empty() {
        return Ok(Partitions::All);
    }
    let parsed: Result<Vec<i32>, _> = list.split(',').map(str::parse).collect();
    parsed.map(Partitions::Listed).map_err(|_| {
        Exception::illegal_argument(format!(
            "--partitions expects a comma separated list of numeric partition ids, but received: \
             {list}"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_selects_topics_and_partitions() {
        let selected = |rule: &str| -> Vec<String> {
            let rule = Rule::parse(rule).unwrap();
            let partitions = ["a", "ab"].map(|topic| (0..4).map(move |index| (topic, index)));
            let partitions = partitions.into_iter().flatten();
            partitions
                .filter(|(topic, index)| rule.matches(&((*topic).to_owned(), *index)))
                .map(|(topic, index)| format!("{topic}{index}"))
                .collect()
        };
        assert_eq!(selected("a"), ["a0", "a1", "a2", "a3"]);
        assert_eq!(selected("a.*:1"), ["a1", "ab1"]);
        assert_eq!(selected(":-1"), ["a0", "ab0"]);
        assert_eq!(selected("ab:1-3"), ["ab1", "ab2"]);
        assert_eq!(selected("ab:2-"), ["ab2", "ab3"]);
        assert!(Rule::parse("a:b").is_err() && Rule::parse("a:1:2").is_err());
    }
}
