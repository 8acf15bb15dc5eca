//! Compares the built-in tools under their short names with the same tools under the names of
//! Kafka's scripts. A success is the same, and a failure is a plain message with an error code.

use crate::Broker;
use crate::built_in_tools::run_built_in_steps;
use crate::stock::{ToolCall, ToolOutput};
use crate::transcript::Transcript;

/// The texts by which Kafka's scripts show a failure although they end with 0.
const FAILURES: &[&str] = &[
    "Error: ",
    "error: ",
    "Failed to ",
    "is invalid",
    "doesn't exist",
];

/// What only a short name says after a success.
const REMARKS: &[&str] = &["No record has arrived", "Warning: found no such ACL"];

/// Without an address, a short name would connect to the default one.
pub(crate) fn applies_to(step: &ToolCall) -> bool {
    step.arguments
        .iter()
        .any(|it| it.starts_with("--bootstrap-"))
}

/// Runs a step under its short name, and checks the form of a failure.
#[track_caller]
pub(crate) fn run_step(broker: &Broker, step: &ToolCall) -> ToolOutput {
    let mut short = step.clone();
    short.tool = step.tool.trim_start_matches("kafka-").to_owned();
    let output = run_built_in_steps(broker, &[short]).remove(0);
    if applies_to(step) && output.status != "0" && !step.arguments.iter().any(|it| it == "--help") {
        assert_plain_failure(&step.to_string(), &output.stdout, &output.stderr);
    }
    output
}

/// Fails unless the error is on standard error alone, and has no class of Java.
#[track_caller]
pub fn assert_plain_failure(command: &str, stdout: &str, stderr: &str) {
    let is_plain = stderr.lines().any(|it| it.starts_with("error: "))
        && !stderr.contains("Exception")
        && !["Exception", "Error", "error:"]
            .iter()
            .any(|it| stdout.contains(it));
    assert!(is_plain, "{command}\n{stdout}--- standard error:\n{stderr}");
}

/// Fails if a success has other output than with the script, or if only one of the two has failed.
#[track_caller]
pub(crate) fn assert_differs_only_in_failures(short: &Transcript, script: &Transcript) {
    let mut differences = String::new();
    for ((step, short), script) in short.steps().zip(short.outputs()).zip(script.outputs()) {
        let shows_failure =
            !script.starts_with("exit 0") || FAILURES.iter().any(|it| script.contains(it));
        let is_right = if !step.contains("--bootstrap-") {
            short == script
        } else if short.starts_with("exit 0") {
            let kept = short
                .lines()
                .filter(|it| !REMARKS.iter().any(|remark| it.starts_with(remark)));
            // Kafka's tool calls the state of an empty streams group an error.
            (script.contains("has no active members") || !shows_failure) && kept.eq(script.lines())
        } else {
            // The console tools only log their errors, and the log is not in a transcript.
            shows_failure || (step.contains("kafka-console-") && short.contains("error: "))
        };
        if !is_right {
            differences += &format!("> {step}\n{short}\n=== as a script:\n{script}\n");
        }
    }
    assert!(differences.is_empty(), "{differences}");
}
