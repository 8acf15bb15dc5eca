//! Lines on standard output and standard error.

use std::io::Write as _;
use std::process::ExitCode;

use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_error;

/// Prints a line on standard output, which may have no reader any more.
pub(super) fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout().lock(), "{line}");
}

/// Prints an error and returns the exit code of a failure. The prefix `error:` is added only when
/// the tool runs under its short name, not as Kafka's script.
pub(super) fn fail(message: &str) -> ExitCode {
    if outcome::is_plain() {
        // A configuration has a line for each of its mistakes.
        print_error(format_args!("error: {message}"));
    } else {
        print_error(message);
    }
    ExitCode::FAILURE
}

/// Prints indented lines under a heading, which is `one` for a single line and `several` for more.
pub(super) fn print_list(one: &str, several: &str, lines: &[String]) {
    if lines.is_empty() {
        return;
    }
    print_line(if lines.len() == 1 { one } else { several });
    for line in lines {
        print_line(&format!("  {line}"));
    }
    print_line("");
}
