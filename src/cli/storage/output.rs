//! Lines on standard output and standard error.

use std::io::Write as _;
use std::process::ExitCode;

/// Prints a line on standard output, which may have no reader any more.
pub(super) fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout().lock(), "{line}");
}

pub(super) fn fail(message: &str) -> ExitCode {
    let _ = writeln!(std::io::stderr().lock(), "{message}");
    ExitCode::FAILURE
}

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
