//! Runs stock clients in several languages, and Apache Kafka's own tools.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

pub use crate::installation::tools_dir;
pub use crate::java::java;
use crate::log_dirs::utf8;
pub(crate) use crate::process::TOOL_LIMIT as LIMIT;
use crate::process::{Output, RunningProgram, run};
use crate::{Broker, KafkaRelease, java, timeouts};

const CLASSES: &str = include_str!("../../scripts/stock-tools/classes.txt");

#[track_caller]
pub fn kcat_with_input(broker: &Broker, arguments: &[&str], input: &[u8]) -> Output {
    let mut command = Command::new("kcat");
    command.args(["-b", &broker.bootstrap()]).args(arguments);
    if !broker.client_variables().is_empty() {
        let file = |name: &str| broker.tls_directory().join(name).display().to_string();
        let authority = file("ca.pem");
        let own = file("client.pem");
        command.args(["-X", "security.protocol=ssl"]);
        command.args(["-X", &format!("ssl.ca.location={authority}")]);
        command.args(["-X", &format!("ssl.certificate.location={own}")]);
        command.args(["-X", &format!("ssl.key.location={own}")]);
    }
    run("kcat", &mut command, input, LIMIT).expect_success()
}

#[track_caller]
pub fn kcat(broker: &Broker, arguments: &[&str]) -> Vec<u8> {
    kcat_with_input(broker, arguments, b"").stdout
}

/// Reads a whole topic with kcat, which prints each record in this format.
#[track_caller]
pub fn read_with_kcat(broker: &Broker, topic: &str, format: &str) -> Vec<u8> {
    let arguments = ["-C", "-t", topic, "-o", "beginning", "-e", "-q", "-f"];
    kcat(broker, &[&arguments[..], &[format]].concat())
}

/// Runs a client to its end and returns its standard output.
#[track_caller]
fn run_client(name: &str, command: &mut Command) -> String {
    run(name, command, b"", LIMIT).expect_success().text()
}

fn python_command(script: &str, bootstrap: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(tools_dir().join("python/bin/python"));
    command
        .arg("-u")
        .arg(client_source_dir("python").join(script))
        .arg(bootstrap)
        .args(arguments)
        .envs(timeouts::client_variables())
        .env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

/// Runs a script of `protocol-tests/python` with the bootstrap server as its first argument.
#[track_caller]
pub fn run_python_script(script: &str, broker: &Broker, arguments: &[&str]) -> String {
    let mut command = python_command(script, &broker.bootstrap(), arguments);
    run_client(script, with_tls(&mut command, broker))
}

pub fn start_python_script(script: &str, broker: &Broker, arguments: &[&str]) -> RunningProgram {
    let mut command = python_command(script, &broker.bootstrap(), arguments);
    RunningProgram::start(script, with_tls(&mut command, broker))
}

/// Passes the settings for TLS to a client, if the broker needs them.
fn with_tls<'a>(command: &'a mut Command, broker: &Broker) -> &'a mut Command {
    command.envs(broker.client_variables().iter().cloned())
}

/// Starts a script of `protocol-tests/python` that connects to the address `bootstrap`.
pub fn start_python_script_at(script: &str, bootstrap: &str, arguments: &[&str]) -> RunningProgram {
    RunningProgram::start(script, &mut python_command(script, bootstrap, arguments))
}

fn client_source_dir(language: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(language)
}

fn go_command(broker: &Broker, arguments: &[&str]) -> Command {
    let mut command = Command::new(tools_dir().join("go/client"));
    command.envs(timeouts::client_variables());
    command.arg(broker.bootstrap()).args(arguments);
    with_tls(&mut command, broker);
    command
}

#[track_caller]
pub fn run_go_client(broker: &Broker, arguments: &[&str]) -> String {
    run_client("the Go client", &mut go_command(broker, arguments))
}

pub fn start_go_client(broker: &Broker, arguments: &[&str]) -> RunningProgram {
    RunningProgram::start("the Go client", &mut go_command(broker, arguments))
}

pub fn start_go_client_at(bootstrap: &str, arguments: &[&str]) -> RunningProgram {
    let mut command = Command::new(tools_dir().join("go/client"));
    RunningProgram::start("the Go client", command.arg(bootstrap).args(arguments))
}

fn node_command(script: &str, broker: &Broker, arguments: &[&str]) -> Command {
    let mut command = Command::new("node");
    command
        .arg(client_source_dir("node").join(script))
        .arg(broker.bootstrap())
        .args(arguments)
        .env("NODE_PATH", tools_dir().join("node/node_modules"));
    with_tls(&mut command, broker);
    command
}

/// Runs a script of `protocol-tests/node` with the bootstrap server as its first argument.
#[track_caller]
pub fn run_node_script(script: &str, broker: &Broker, arguments: &[&str]) -> String {
    run_client(script, &mut node_command(script, broker, arguments))
}

pub fn start_node_script(script: &str, broker: &Broker, arguments: &[&str]) -> RunningProgram {
    RunningProgram::start(script, &mut node_command(script, broker, arguments))
}

/// Reads YAML with a parser for Node.js.
#[track_caller]
pub fn read_yaml(file: &Path) -> serde_json::Value {
    let program =
        "JSON.stringify(require('yaml').parse(fs.readFileSync(0, 'utf8'), { merge: true }))";
    let mut node = Command::new("node");
    node.args(["--print", program])
        .env("NODE_PATH", tools_dir().join("node/node_modules"));
    let json = run("node", &mut node, &std::fs::read(file).unwrap(), LIMIT).expect_success();
    serde_json::from_slice(&json.stdout).unwrap()
}

/// Runs a program of `protocol-tests/java` with the bootstrap server as its first argument.
#[track_caller]
pub fn run_java_source(file: &str, broker: &Broker, arguments: &[&str]) -> String {
    let mut command = java_source_command(file, &broker.bootstrap(), arguments);
    run_client(file, with_tls(&mut command, broker))
}

pub fn start_java_source(file: &str, broker: &Broker, arguments: &[&str]) -> RunningProgram {
    let mut command = java_source_command(file, &broker.bootstrap(), arguments);
    RunningProgram::start(file, with_tls(&mut command, broker))
}

pub fn start_java_source_at(file: &str, bootstrap: &str, arguments: &[&str]) -> RunningProgram {
    RunningProgram::start(file, &mut java_source_command(file, bootstrap, arguments))
}

#[track_caller]
pub fn run_java_source_without_broker(file: &str, arguments: &[&str]) -> String {
    run_client(file, &mut java::program(file, arguments))
}

pub(crate) fn java_source_command(file: &str, bootstrap: &str, arguments: &[&str]) -> Command {
    java::program(file, &[&[bootstrap], arguments].concat())
}

/// The main class of a tool in the selected release.
pub(crate) fn tool_class(name: &str) -> &'static str {
    static RENAMED: LazyLock<String> = LazyLock::new(|| KafkaRelease::V4_4.rename_classes(CLASSES));
    let mut rows = match KafkaRelease::selected() {
        KafkaRelease::V4_1 => CLASSES.lines(),
        KafkaRelease::V4_4 => RENAMED.lines(),
    };
    rows.find_map(|row| row.strip_prefix(name)?.strip_prefix(' ')?.split(' ').next())
        .unwrap_or_else(|| panic!("no Java class is listed for the tool {name}"))
}

fn tool_command(name: &str, arguments: &[&str]) -> Command {
    java::tool(KafkaRelease::selected(), tool_class(name), arguments)
}

pub fn start_stock_tool(name: &str, arguments: &[&str]) -> RunningProgram {
    RunningProgram::start(name, &mut tool_command(name, arguments))
}

/// Runs a command-line tool of Apache Kafka with exactly these arguments, whatever its exit status.
#[track_caller]
pub fn run_stock_tool(name: &str, arguments: &[&str], input: &[u8]) -> Output {
    run(name, &mut tool_command(name, arguments), input, LIMIT)
}

/// Runs a command-line tool of Apache Kafka against the broker and returns its standard output.
#[track_caller]
pub fn run_tool(broker: &Broker, name: &str, arguments: &[&str]) -> String {
    let bootstrap = broker.bootstrap();
    let mut arguments = [&["--bootstrap-server", &bootstrap], arguments].concat();
    let variables = broker.client_variables().iter();
    for (_, file) in variables.filter(|(name, _)| *name == "CLIENT_PROPERTIES") {
        arguments.extend(["--command-config", file]);
    }
    let output = run_stock_tool(name, &arguments, b"");
    output.expect_success().text()
}

/// Runs kafka-dump-log on these files. Fails if its output contains any of its error messages.
#[track_caller]
pub fn run_dump_log(options: &[&str], files: &[PathBuf]) -> String {
    let names: Vec<_> = files.iter().map(|file| utf8(file)).collect();
    let names = names.join(",");
    let arguments = [options, &["--files", &names]].concat();
    let output = run_stock_tool("kafka-dump-log", &arguments, b"").expect_success();
    let text = output.text();
    check_dump(options, files, &text, &output.stderr);
    text
}

/// Fails if kafka-dump-log has left out a file or printed any of its error messages.
#[track_caller]
pub(crate) fn check_dump(options: &[&str], files: &[PathBuf], text: &str, stderr: &str) {
    assert_eq!(stderr, "", "kafka-dump-log {options:?} {files:?}");
    let mut dumped = 0;
    for line in text.lines() {
        dumped += usize::from(line.starts_with("Dumping "));
        for fault in [
            "Mismatches in",
            "Found timestamp mismatch",
            "Found out of order",
            "not found in the log",
            "Non-consecutive",
            "Could not",
            "Error",
            "error at",
            "trailing bytes",
            "unsupported",
        ] {
            assert!(!line.contains(fault), "kafka-dump-log {options:?}: {line}");
        }
    }
    assert_eq!(dumped, files.len(), "every file is dumped: {text:.2000}");
}
