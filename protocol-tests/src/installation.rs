//! The directories that tests have in common.

use std::path::{Path, PathBuf};

/// The variable with a directory that lasts for one run of `scripts/test`.
pub const RUN_DIRECTORY: &str = "PROTOCOL_TESTS_RUN_DIRECTORY";

/// The directory `protocol-tests` of the repository.
pub fn tests_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The directory into which `scripts/install-test-tools` installs the tools.
pub fn tools_dir() -> PathBuf {
    crate::permission::require_foreign("the stock tools");
    let tools_dir = match std::env::var_os("BARNABAS_TEST_TOOLS") {
        Some(given) => PathBuf::from(given),
        None => PathBuf::from(std::env::var_os("HOME").expect("HOME is set"))
            .join(".cache/barnabas/test-tools"),
    };
    assert!(
        ["kafka", "python", "node", "go"]
            .iter()
            .all(|part| tools_dir.join(format!("{part}.done")).exists()),
        "the stock tools are not in {}: run scripts/install-test-tools",
        tools_dir.display()
    );
    tools_dir
}
