//! Why an action fails, and how that is printed.

use crate::json_output;
use barnabas_tool_support::exception::{EXECUTION_EXCEPTION, Exception};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::{
    print_error, print_line, print_single_error, print_single_line,
};

/// Why the tool ends.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The command line is wrong: the tool ends with exit code 1.
    Usage(String),
    /// The action failed: Kafka's script prints why on standard output and ends with exit code 0.
    Failed(Exception),
}

impl<E: Into<Exception>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

/// Wraps the error of a request as Kafka's tool rethrows it: in an `ExecutionException` inside a
/// `RuntimeException`.
pub(crate) fn nested(error: &Exception) -> Exception {
    let cause = error.wrap(EXECUTION_EXCEPTION);
    cause.wrap("java.lang.RuntimeException")
}

/// Reports a failure after which the tool may go on with other groups.
pub(crate) fn print_failure(message: impl std::fmt::Display) {
    outcome::report_or(&message, || print_as_error(&message));
}

/// Prints a line as Kafka's tool prints errors: on standard output, after an empty line.
pub(crate) fn print_as_error(message: impl std::fmt::Display) {
    print_line("");
    print_single_line(format_args!("Error: {message}"));
    json_output::note_failure();
}

/// Prints the error that has ended the tool for a type of groups.
pub(crate) fn print_exception(kind: &str, error: &Exception) {
    outcome::report_or(error, || {
        print_as_error(format_args!(
            "Executing {kind} group command failed due to {}",
            error.message()
        ));
        if !json_output::is_wanted() {
            print_single_error(error);
        }
    });
}

/// Prints a remark about a group on standard error, after an empty line.
pub(crate) fn print_remark(message: impl std::fmt::Display) {
    print_error("");
    print_single_error(message);
}
