//! `--json`: the result of a tool as one document on standard output.
//!
//! All other output then goes to standard error, and the exit code is 1 if anything has failed or
//! could not be seen. A process runs one tool, so both facts are global.

use std::fmt::Write as _;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use super::lists::join;
use barnabas_admin::{Node, Partition};
use barnabas_tool_support::options::{OptionSpec, Options};
use barnabas_tool_support::output::{self, controls_terminal, print_result};
use barnabas_tool_support::subcommands::{Argument, Call};

const HELP: &str = "Print the list or the description as JSON, and all else on standard error.";

pub(crate) const OPTION: OptionSpec = OptionSpec::flag("json", HELP);
pub(crate) const ARGUMENT: Argument = Argument::flag("--json", "", HELP);

static HAS_FAILED: AtomicBool = AtomicBool::new(false);

/// Runs a tool's `main`, and handles `--json`, which is allowed only with one of `actions`. An
/// empty list means that it is always allowed.
pub(crate) async fn with_options(
    options: Options,
    actions: &[&str],
    main: impl AsyncFnOnce(Options) -> ExitCode,
) -> ExitCode {
    if options.has(OPTION.name) {
        if !actions.is_empty() && !actions.iter().any(|it| options.has(it)) {
            let actions = join(actions, "], [");
            return options.reject(&format!("Option [json] can only be used with: [{actions}]"));
        }
        output::reserve_stdout();
    }
    exit_code(main(options).await)
}

/// Like `with_options`, for a tool whose sub-commands declare `ARGUMENT` if they support JSON.
pub(crate) async fn with_call(call: Call, main: impl AsyncFnOnce(Call) -> ExitCode) -> ExitCode {
    if call.has(ARGUMENT.long) {
        output::reserve_stdout();
    }
    exit_code(main(call).await)
}

fn exit_code(of_tool: ExitCode) -> ExitCode {
    if is_wanted() && HAS_FAILED.load(Ordering::Relaxed) {
        ExitCode::FAILURE
    } else {
        of_tool
    }
}

/// Whether `--json` was given.
pub(crate) fn is_wanted() -> bool {
    output::is_stdout_reserved()
}

/// Makes the exit code 1 if `--json` was given, even where Kafka's tool exits with 0. The caller
/// prints the reason.
pub(crate) fn note_failure() {
    HAS_FAILED.store(true, Ordering::Relaxed);
}

/// Prints the document of the tool.
pub(crate) fn print(document: &Value) {
    if print_result(Ok(format(document))) != ExitCode::SUCCESS {
        note_failure();
    }
}

/// Prints a document that has one list.
pub(crate) fn print_list(name: &str, items: impl IntoIterator<Item = Value>) {
    print(&json!({ name: Value::from_iter(items) }));
}

/// Pretty-prints a document, and escapes every character that could control a terminal. serde_json
/// alone escapes only those that JSON forbids.
fn format(document: &Value) -> String {
    let mut out = String::new();
    for c in format!("{document:#}\n").chars() {
        if controls_terminal(c) && c != '\n' {
            _ = write!(out, "\\u{:04x}", u32::from(c));
        } else {
            out.push(c)
        }
    }
    out
}

/// An object with the fields of both.
pub(crate) fn merged(mut object: Value, more: Value) -> Value {
    if let (Value::Object(object), Value::Object(more)) = (&mut object, more) {
        object.extend(more);
    }
    object
}

pub(crate) fn node(node: &Node) -> Value {
    json!({ "id": node.id, "host": node.host, "port": node.port, "rack": node.rack })
}

fn partition((topic, index): &Partition) -> Value {
    json!({ "topic": topic, "partition": index })
}

pub(crate) fn partitions(list: &[Partition]) -> Value {
    list.iter().map(partition).collect()
}

/// Maps the empty string, which the protocol uses in place of null, to `None`.
pub(crate) fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|it| !it.is_empty())
}

/// Maps a negative number, which the protocol uses in place of null, to `None`.
pub(crate) fn non_negative(number: impl Into<i64>) -> Option<i64> {
    Some(number.into()).filter(|it| *it >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_cannot_control_a_terminal_and_keeps_its_names() {
        let document = json!({ "name": "a\u{1b}\n\u{7f}\u{9b}\u{202e}" });
        let text = format(&document);
        assert!(text.contains(r"a\u001b\n\u007f\u009b\u202e"), "{text}");
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), document);
    }
}
