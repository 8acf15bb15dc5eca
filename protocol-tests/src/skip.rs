//! Tests that cannot run on this machine, or against this kind of broker.

use std::io::Write;

const MARKER: &str = "this test is skipped: ";

/// Reports that the calling test returns without its checks. `scripts/test` counts it as skipped.
pub fn skip(reason: &str) {
    // Under `cargo test`, libtest would hide what `eprint!` writes in a test that passes.
    let _ = std::io::stderr().write_all(message(reason).as_bytes());
}

pub fn message(reason: &str) -> String {
    format!("{MARKER}{}\n", reason.trim().replace('\n', " "))
}

/// Returns the reason if the test with this output was skipped.
pub fn reason_in(output: &str) -> Option<String> {
    let (_, rest) = output.split_once(MARKER)?;
    rest.lines().next().map(str::to_owned)
}
