//! Tests that cannot run on this machine, or against this kind of broker.

use std::io::Write;

const MARKER: &str = "this test is skipped: ";

/// Reports that the calling test returns without its checks. `scripts/test` counts it as skipped.
/// If `CI` is set, the test fails instead, because libtest would count it as passed.
#[track_caller]
pub fn skip(reason: &str) {
    let is_in_ci = std::env::var_os("CI").is_some_and(|it| !it.is_empty());
    assert!(!is_in_ci, "CI is set, and this test cannot run: {reason}");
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
