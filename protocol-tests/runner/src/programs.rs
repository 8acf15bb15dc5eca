//! Finds the test programs that cargo has built, and their tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::tiers::Tier;

#[derive(Clone, Debug)]
pub(crate) struct Test {
    /// The start of the names of all tests of its program, such as `protocol` or `unit::log`.
    pub(crate) program: String,
    /// The name that libtest has for it, such as `read::tests::it_reads`.
    pub(crate) path: String,
    /// The second tier for the packages that plain `cargo test` does not build.
    pub(crate) lowest_tier: Tier,
    pub(crate) executable: PathBuf,
    /// The directory of its package, in which cargo would run it.
    pub(crate) directory: PathBuf,
}

/// Returns the tests of all test programs in the output of `cargo build --message-format json`.
pub(crate) fn find_tests(cargo_messages: &str) -> Vec<Test> {
    let messages = cargo_messages.lines().map(serde_json::from_str::<Value>);
    let programs = messages
        .flatten()
        .filter(|it| it["profile"]["test"] == true);
    programs.flat_map(|it| tests_of(&it)).collect()
}

fn tests_of(artifact: &Value) -> Vec<Test> {
    let text = |value: &Value| value.as_str().expect("cargo writes a string").to_owned();
    let target = text(&artifact["target"]["name"]);
    let (program, lowest_tier) = match target.as_str() {
        "protocol" => ("protocol".to_owned(), Tier::First),
        "protocol_tests" | "benchmarks" => ("harness".to_owned(), Tier::Second),
        "run-tests" => ("harness::runner".to_owned(), Tier::Second),
        name => match name.strip_prefix("barnabas_") {
            Some(layer) => (format!("unit::{layer}"), Tier::First),
            None => ("unit".to_owned(), Tier::First),
        },
    };
    let executable = PathBuf::from(text(&artifact["executable"]));
    let manifest = text(&artifact["manifest_path"]);
    let directory = Path::new(&manifest).parent().expect("it is a file");
    let list = Command::new(&executable).arg("--list").output();
    let list = list.expect("a test program starts");
    assert!(
        list.status.success(),
        "{executable:?} lists no tests: {list:?}"
    );
    let list = String::from_utf8_lossy(&list.stdout);
    let paths = list.lines().filter_map(|line| line.strip_suffix(": test"));
    let test = |path: &str| Test {
        program: program.clone(),
        path: path.to_owned(),
        lowest_tier,
        executable: executable.clone(),
        directory: directory.to_owned(),
    };
    paths.map(test).collect()
}

#[cfg(test)]
impl Test {
    /// A test with this path in the program `p`.
    pub(crate) fn at(path: &str) -> Self {
        Self {
            program: "p".to_owned(),
            path: path.to_owned(),
            lowest_tier: Tier::First,
            executable: PathBuf::new(),
            directory: PathBuf::new(),
        }
    }
}
