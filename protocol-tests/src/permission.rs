//! Refuses the programs that a test may not start in its tier.

use std::path::Path;

/// The runner sets this variable in the first tier, which needs nothing but Rust.
pub const NO_FOREIGN_PROGRAMS: &str = "PROTOCOL_TESTS_NO_FOREIGN_PROGRAMS";

/// Fails a test of the first tier, because it needs something that cargo has not built.
#[track_caller]
pub fn require_foreign(what: &str) {
    // Without the feature, only tests of the first tier are compiled.
    let is_allowed =
        cfg!(feature = "later-tiers") && std::env::var_os(NO_FOREIGN_PROGRAMS).is_none();
    assert!(
        is_allowed,
        "a test of the first tier may not use {what}; see protocol-tests/README.md"
    );
}

/// Fails unless the running test may start this program.
#[track_caller]
pub(crate) fn require_program(program: &Path) {
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    let is_given = std::env::var_os("BARNABAS_BIN").is_some_and(|it| it == program);
    if name != "barnabas" && !is_given {
        require_foreign(&name);
    }
}
