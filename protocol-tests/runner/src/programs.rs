//! Finds the test programs that cargo has built, and their tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use protocol_tests::process::{TOOL_LIMIT, run};
use serde_json::Value;

#[derive(Clone, Debug)]
pub(crate) struct Test {
    /// The name of its program and its path there, such as `unit::log::read::tests::it_reads`.
    pub(crate) name: String,
    pub(crate) path: String,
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
    let program = match target.as_str() {
        "protocol_tests" => "harness",
        name if artifact["target"]["kind"][0] == "test" => name,
        name => &match name.strip_prefix("barnabas_") {
            Some(layer) => format!("unit::{layer}"),
            None => "unit".to_owned(),
        },
    };
    let executable = PathBuf::from(text(&artifact["executable"]));
    let manifest = text(&artifact["manifest_path"]);
    let directory = Path::new(&manifest).parent().expect("it is a file");
    let list = run(
        program,
        Command::new(&executable).arg("--list"),
        b"",
        TOOL_LIMIT,
    );
    let list = list.expect_success().text();
    let paths = list.lines().filter_map(|line| line.strip_suffix(": test"));
    let test = |path: &str| Test {
        name: format!("{program}::{path}"),
        path: path.to_owned(),
        executable: executable.clone(),
        directory: directory.to_owned(),
    };
    paths.map(test).collect()
}

#[cfg(test)]
impl Test {
    pub(crate) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            path: String::new(),
            executable: PathBuf::new(),
            directory: PathBuf::new(),
        }
    }
}
