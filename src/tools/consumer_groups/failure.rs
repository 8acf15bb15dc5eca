//! Why an action fails, and how that is printed.

use barnabas_command::exception::Exception;
use barnabas_command::output::print_line;

/// Why the tool ends.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The command line is wrong: the tool prints its help text and ends with exit code 1.
    Usage(String),
    /// The action failed: the tool prints why on standard output and ends with exit code 0.
    Failed(Exception),
}

impl<E: Into<Exception>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

/// Prints an error as Kafka's tool does: on standard output, after an empty line.
pub(crate) fn print_failure(message: impl std::fmt::Display) {
    print_line(format_args!("\nError: {message}"));
}
