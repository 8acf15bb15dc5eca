//! Compares Kafka's command-line tools with the sub-commands of the broker binary that take their
//! place.

use std::process::Command;

use crate::Broker;
use crate::broker::{binary, without_kafka_variables};
use crate::process::run;
use crate::recording::Recording;
use crate::short_names;
use crate::stock::{StockTools, ToolCall, ToolOutput, fill_in};
use crate::tool_comparison::built_in_tools_key;
use crate::tools::LIMIT;
use crate::transcript::Transcript;

/// Runs the steps with the sub-commands against a new broker, which need not run. Fails if Kafka's
/// tools have another exit code or output for another new broker, after `normalize`.
///
/// Log records and help texts are not compared. The steps then run again under the short names.
#[track_caller]
pub fn assert_same_output_as_kafkas_tools(
    name: &str,
    test_source: &str,
    new_broker: impl Fn() -> Broker,
    steps: &[ToolCall],
    normalize: impl Fn(&Broker, &str) -> String,
) {
    let broker = new_broker();
    let ours = transcribe(&broker, steps, run_step, &normalize);
    let key = built_in_tools_key(test_source).with_source(include_str!("built_in_tools.rs"));
    let recording = Recording::new(name, key.with_options(&[&broker]).with_steps(&ours));
    let live = || {
        let mut tools = StockTools::start();
        let run = |broker: &Broker, step: &ToolCall| tools.run(broker, step);
        transcribe(&new_broker(), steps, run, &normalize)
    };
    recording.assert_same_as_tools(&ours, live);
    if steps.iter().any(short_names::applies_to) {
        drop(broker);
        let short = transcribe(&new_broker(), steps, short_names::run_step, &normalize);
        short_names::assert_differs_only_in_failures(&short, &ours);
    }
}

/// Runs steps that change nothing with both kinds of tools against the same broker, and fails if
/// their exit code or output differs after `normalize`.
#[track_caller]
pub fn assert_same_output_for(
    broker: &Broker,
    tools: &mut StockTools,
    steps: &[ToolCall],
    normalize: impl Fn(&Broker, &str) -> String,
) {
    let ours = transcribe(broker, steps, run_step, &normalize);
    let run = |broker: &Broker, step: &ToolCall| tools.run(broker, step);
    ours.assert_same_as(&transcribe(broker, steps, run, &normalize));
    let short = transcribe(broker, steps, short_names::run_step, &normalize);
    short_names::assert_differs_only_in_failures(&short, &ours);
}

fn transcribe(
    broker: &Broker,
    steps: &[ToolCall],
    mut run: impl FnMut(&Broker, &ToolCall) -> ToolOutput,
    normalize: impl Fn(&Broker, &str) -> String,
) -> Transcript {
    let mut transcript = Transcript::default();
    for step in steps {
        let output = run(broker, step);
        let stderr = without_stack_traces(&without_log_records(&output.stderr));
        let stderr = without_help_text(&stderr);
        let shown = format!(
            "exit {}\n{}--- standard error:\n{}",
            output.status,
            normalize(broker, &output.stdout),
            normalize(broker, stderr.trim_end())
        );
        transcript.push(step.to_string(), shown);
    }
    transcript
}

/// Sorts the descriptions of topics by name. Kafka's tools list them in the order of a hash map.
pub fn sort_by_topic(text: &str) -> String {
    let topic = |line: &str| {
        let name = line.split_once("Topic: ").map(|(_, rest)| rest);
        name.map(|rest| rest.split('\t').next().unwrap_or_default().to_owned())
    };
    let mut lines: Vec<&str> = text.lines().collect();
    if lines.iter().all(|line| topic(line).is_some()) {
        lines.sort_by_key(|line| topic(line));
    }
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// Sorts the lines of tables, which Kafka's tools print in the order of a hash map.
pub fn sort_lines(text: &str) -> String {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// Runs each step as [`run_built_in_tool`] does.
#[track_caller]
pub fn run_built_in_steps(broker: &Broker, steps: &[ToolCall]) -> Vec<ToolOutput> {
    steps.iter().map(|step| run_step(broker, step)).collect()
}

#[track_caller]
fn run_step(broker: &Broker, step: &ToolCall) -> ToolOutput {
    if step.tool.starts_with('@') {
        // These steps wait for changes of metadata, which take effect at once.
        return ToolOutput {
            status: "0".to_owned(),
            stdout: String::new(),
            stderr: String::new(),
            log: String::new(),
        };
    }
    let arguments = step.arguments.iter();
    let arguments: Vec<String> = arguments
        .map(|text| with_topic_id(broker, fill_in(broker, text)))
        .collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    run_built_in_tool(&step.tool, &arguments, step.input.as_bytes())
}

/// Runs a sub-command: `kafka-topics` as Kafka's script, and `topics` under its short name.
#[track_caller]
pub fn run_built_in_tool(script: &str, arguments: &[&str], input: &[u8]) -> ToolOutput {
    let name = script.strip_prefix("kafka-").unwrap_or(script);
    let mut command = Command::new(binary());
    // Only by the name of its script does a tool miss the address, as Kafka's does.
    let has_address = arguments.iter().any(|it| it.starts_with("--bootstrap-"));
    let suffix = if (has_address && name == script) || name == "format" {
        ""
    } else {
        ".sh"
    };
    command.arg(format!("{name}{suffix}")).args(arguments);
    let output = run(name, without_kafka_variables(&mut command), input, LIMIT);
    ToolOutput {
        status: output
            .status
            .code()
            .map_or_else(|| output.status.to_string(), |code| code.to_string()),
        stdout: output.text(),
        stderr: output.stderr,
        log: String::new(),
    }
}

/// Replaces `{id:NAME}` by the id of a topic.
fn with_topic_id(broker: &Broker, argument: String) -> String {
    let Some((before, rest)) = argument.split_once("{id:") else {
        return argument;
    };
    let (topic, after) = rest.split_once('}').expect("a placeholder ends with }");
    let bootstrap = broker.bootstrap();
    let describe = [
        "--bootstrap-server",
        &bootstrap,
        "--describe",
        "--topic",
        topic,
    ];
    let described = run_built_in_tool("kafka-topics", &describe, b"").stdout;
    let id = described
        .split_once("TopicId: ")
        .expect("it is described")
        .1;
    let id = id.split_whitespace().next().unwrap_or_default();
    format!("{before}{id}{after}")
}

/// Removes log records, which have the form `[time] LEVEL message (logger)`.
fn without_log_records(text: &str) -> String {
    let mut kept = String::new();
    let mut is_in_record = false;
    for line in text.lines() {
        is_in_record |= line.starts_with("[20") && line.contains("] ");
        if !is_in_record {
            kept.push_str(line);
            kept.push('\n');
        }
        // A message can have several lines.
        is_in_record &= !line.ends_with(')');
    }
    kept
}

/// Removes stack traces, and the exception before one if it repeats the message that was printed.
fn without_stack_traces(text: &str) -> String {
    let mut kept: Vec<&str> = Vec::new();
    let mut is_in_trace = false;
    for line in text.lines() {
        let is_frame = line.starts_with("\tat ") || line.starts_with("\t... ");
        if is_frame && !is_in_trace {
            let repeats = |printed: &str, exception: &str| {
                let message = exception.split_once(": ").map(|(_, message)| message);
                message.is_some_and(|message| printed.ends_with(message))
            };
            if matches!(kept[..], [.., printed, exception] if repeats(printed, exception)) {
                kept.pop();
            }
        }
        if !is_frame && !line.starts_with("Caused by: ") {
            kept.push(line);
            is_in_trace = false;
        } else {
            is_in_trace = true;
        }
    }
    kept.iter().map(|line| format!("{line}\n")).collect()
}

/// Removes the table of options, which has its own sentences and lacks unsupported options.
fn without_help_text(text: &str) -> String {
    let is_heading = |line: &&str| line.split_whitespace().eq(["Option", "Description"]);
    let kept = text.lines().take_while(|line| !is_heading(line));
    kept.map(|line| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_records_stack_traces_and_help_texts_are_removed() {
        let text = "Error: a\nE: a\n\tat b\nCaused by: c\n\t... 1 more\nF: d\n\tat e\n";
        assert_eq!(without_stack_traces(text), "Error: a\nF: d\n");
        let text = "a\n[2026-12-22T10:00:00Z] ERROR b\nc (barnabas::tools)\nd\n";
        assert_eq!(without_log_records(text), "a\nd\n");
        let text = "a\nOption   Description\n------  -----\n--b\n";
        assert_eq!(without_help_text(text), "a\n");
    }
}
