//! Refuses the programs that a test may not start in its tier or with its share of the machine.

use std::path::Path;

/// The runner sets this variable in the first tier, which needs nothing but Rust.
pub const NO_FOREIGN_PROGRAMS: &str = "PROTOCOL_TESTS_NO_FOREIGN_PROGRAMS";

/// The runner sets this variable for a test that has no core of its own.
pub(crate) const NO_CORE: &str = "PROTOCOL_TESTS_NO_CORE";

const NEED_A_CORE: [&str; 4] = ["java", "javac", "keytool", "docker"];

/// Fails a test of the first tier, because it needs something that cargo has not built.
#[track_caller]
pub fn require_foreign(what: &str) {
    assert!(
        std::env::var_os(NO_FOREIGN_PROGRAMS).is_none(),
        "a test of the first tier may not use {what}; see protocol-tests/tiers.txt"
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
    assert!(
        std::env::var_os(NO_CORE).is_none() || !NEED_A_CORE.contains(&&*name),
        "a test that starts {name} needs a core; see protocol-tests/tiers.txt"
    );
}
