//! A broker with its own directory and port, which a test starts, stops, kills and restarts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::effect::{Endpoint, RunningNodes, wait_for_kafka_broker};
use crate::failure::{set_up, set_up_unless};
use crate::features::raise_to_selected_levels;
use crate::log_dirs::utf8;
use crate::measure;
pub use crate::ports::free_port;
use crate::process::{RunningProgram, last_lines};
use crate::tools::tool_class;
use crate::{KafkaRelease, certificates, java, timeouts};

/// The time limit for a start or a stop: several Java virtual machines may start on a busy machine.
const LIMIT: Duration = Duration::from_secs(150);

/// A value for `backup.key.file`.
pub const BACKUP_KEY_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/backup-key.txt");

/// The cluster id with which the tests format log directories.
pub const CLUSTER_ID: &str = "JcR5cyqYRb6uV7VINHmQ1g";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerKind {
    Barnabas,
    ApacheKafka,
}

impl BrokerKind {
    /// Reads `PROTOCOL_TESTS_BROKER`: `barnabas`, which is the default, or `apache-kafka`.
    pub fn from_env() -> Self {
        match std::env::var("PROTOCOL_TESTS_BROKER").as_deref() {
            Err(_) | Ok("" | "barnabas") => Self::Barnabas,
            Ok("apache-kafka") => Self::ApacheKafka,
            Ok(other) => panic!("PROTOCOL_TESTS_BROKER is barnabas or apache-kafka, not {other}"),
        }
    }
}

pub fn is_barnabas_under_test() -> bool {
    BrokerKind::from_env() == BrokerKind::Barnabas
}

/// The broker binary: `BARNABAS_BIN`, or the one that cargo has built beside this test.
pub fn binary() -> PathBuf {
    // Cargo sets the second variable for the protocol tests. Other programs find the binary by
    // their own path.
    let variables = ["BARNABAS_BIN", "CARGO_BIN_EXE_barnabas"];
    if let Some(given) = variables.into_iter().find_map(std::env::var_os) {
        return PathBuf::from(given);
    }
    let test = std::env::current_exe().expect("a program knows its path");
    // Cargo puts programs at several depths below the directory of their profile.
    let candidates = test.ancestors().skip(1).map(|it| it.join("barnabas"));
    let mut binaries = candidates.filter(|it| it.is_file());
    binaries
        .next()
        .expect("the broker is not built: run `cargo build`, or set BARNABAS_BIN")
}

/// A broker, running or stopped. When dropped, it is killed and its directory removed, unless
/// `PROTOCOL_TESTS_KEEP` is set.
pub struct Broker {
    kind: BrokerKind,
    /// The release that runs if the kind is Apache Kafka.
    pub(crate) release: KafkaRelease,
    /// Whether Barnabas gets the settings that Apache Kafka needs, such as a controller listener.
    has_kafka_settings: bool,
    static_voters: bool,
    /// The roles, listeners and voters of a node of a cluster, which replace those of a single node.
    pub(crate) cluster_properties: Option<String>,
    /// Another binary than [`binary`].
    pub binary: Option<PathBuf>,
    /// Other options of Apache Kafka's virtual machine than those for a quick start.
    pub java_options: Option<&'static [&'static str]>,
    /// It is dropped before the directory, in which it would create files again.
    process: Option<RunningProgram>,
    directory: TempDir,
    /// The IP address of the listeners. Only nodes of a cluster have another than 127.0.0.1.
    pub host: String,
    port: u16,
    pub(crate) controller_port: u16,
    settings: Vec<(String, String)>,
    /// The options that apply unless the test sets them.
    timeouts: &'static [(&'static str, &'static str)],
    variables: Vec<(String, String)>,
    arguments: Vec<String>,
    /// The environment variables by which clients find their settings for TLS.
    client_variables: Vec<(&'static str, String)>,
    /// A program that runs the broker binary, such as valgrind, with its options.
    runner: Vec<String>,
    /// Whether the last start was one of Barnabas on existing data, which may hang because of that data.
    pub(crate) is_recovering: bool,
    launches: usize,
    earlier_output: Vec<String>,
    /// All nodes of a cluster share this list.
    pub(crate) running_nodes: RunningNodes,
}

impl Broker {
    /// Starts a broker with default settings and waits until it is ready.
    #[track_caller]
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a broker with additional settings and waits until it is ready.
    #[track_caller]
    pub fn start_with(settings: &[(&str, &str)]) -> Self {
        let mut broker = Self::prepare(settings);
        broker.restart();
        raise_to_selected_levels(&broker);
        broker
    }

    /// Starts a broker of this kind regardless of `PROTOCOL_TESTS_BROKER`, to compare two brokers.
    #[track_caller]
    pub fn start_kind(kind: BrokerKind, settings: &[(&str, &str)]) -> Self {
        let mut broker = Self::prepare(settings);
        broker.kind = kind;
        broker.restart();
        broker
    }

    /// Creates the directory of a broker and reserves its ports, but starts nothing.
    pub fn prepare(settings: &[(&str, &str)]) -> Self {
        let mut directory = tempfile::Builder::new()
            .prefix("barnabas-test-")
            .tempdir()
            .expect("a temporary directory");
        directory.disable_cleanup(std::env::var_os("PROTOCOL_TESTS_KEEP").is_some());
        Self {
            kind: BrokerKind::from_env(),
            release: KafkaRelease::selected(),
            has_kafka_settings: false,
            static_voters: true,
            cluster_properties: None,
            binary: None,
            java_options: None,
            directory,
            host: "127.0.0.1".to_owned(),
            port: free_port(),
            controller_port: free_port(),
            settings: settings
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect(),
            timeouts: timeouts::node_options(),
            variables: Vec::new(),
            arguments: Vec::new(),
            client_variables: Vec::new(),
            runner: Vec::new(),
            process: None,
            is_recovering: false,
            launches: 0,
            earlier_output: Vec::new(),
            running_nodes: RunningNodes::default(),
        }
    }

    /// A broker that another process runs on this machine, as the address for clients.
    pub(crate) fn at_port(port: u16) -> Self {
        let mut broker = Self::prepare(&[]);
        broker.port = port;
        broker
    }

    /// Adds a setting that applies from the next start on.
    pub fn set_option(&mut self, key: &str, value: &str) {
        self.settings.push((key.to_owned(), value.to_owned()));
    }

    /// Replaces all of `server.properties` from the next start on.
    pub fn set_properties(&mut self, text: &str) {
        self.cluster_properties = Some(text.to_owned());
        self.settings.clear();
        self.timeouts = &[];
    }

    /// From the next start on, the clients need TLS. `client_auth` is the value of `ssl.client.auth`;
    /// with `required`, the clients have a certificate.
    pub fn use_tls(&mut self, client_auth: &str) {
        let directory = self.tls_directory();
        if !directory.exists() {
            certificates::create(&directory);
        }
        let file = |name: &str| utf8(&directory.join(name)).to_owned();
        self.set_option("ssl.keystore.type", "PEM");
        self.set_option("ssl.keystore.location", &file("server.pem"));
        self.set_option("ssl.truststore.type", "PEM");
        self.set_option("ssl.truststore.location", &file("ca.pem"));
        self.set_option("ssl.client.auth", client_auth);
        self.client_variables = vec![("TLS_DIRECTORY", utf8(&directory).to_owned())];
        let properties = if client_auth == "required" {
            self.client_variables
                .push(("TLS_CERTIFICATE", "1".to_owned()));
            "client.properties"
        } else {
            "anonymous.properties"
        };
        self.client_variables
            .push(("CLIENT_PROPERTIES", file(properties)));
    }

    /// The directory with the files of [`certificates::create`], if the broker uses TLS.
    pub fn tls_directory(&self) -> PathBuf {
        self.directory.path().join("tls")
    }

    /// The environment variables of clients that connect to this broker.
    pub fn client_variables(&self) -> &[(&'static str, String)] {
        &self.client_variables
    }

    /// Adds an environment variable that applies from the next start on.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.variables.push((name.to_owned(), value.to_owned()));
    }

    /// Adds a command-line argument of Barnabas that applies from the next start on.
    pub fn add_argument(&mut self, argument: &str) {
        self.arguments.push(argument.to_owned());
    }

    /// Runs the broker under another program, such as valgrind, from the next start on.
    pub fn run_under(&mut self, runner: &[&str]) {
        self.runner = runner.iter().map(|word| (*word).to_owned()).collect();
    }

    /// Runs another kind of broker on this directory from the next start on.
    pub fn switch_to(&mut self, kind: BrokerKind) {
        self.kind = kind;
    }

    /// Runs this release of Apache Kafka on this directory from the next start on.
    pub fn switch_to_kafka(&mut self, release: KafkaRelease) {
        self.kind = BrokerKind::ApacheKafka;
        self.release = release;
    }

    /// Runs this binary of Barnabas from the next start on.
    pub fn use_binary(&mut self, binary: &Path) {
        self.binary = Some(binary.to_owned());
    }

    /// Gives Barnabas the settings that Apache Kafka needs, from the next start on.
    pub fn use_kafka_settings(&mut self) {
        self.has_kafka_settings = true;
    }

    /// From the next start on, the voters are those in the log directory (KIP-853).
    pub fn use_dynamic_voters(&mut self) {
        self.static_voters = false;
    }

    /// Writes `server.properties`, as each start does, and returns its path.
    pub fn write_properties(&self) -> PathBuf {
        let config = self.directory.path().join("server.properties");
        let mut text = self.properties();
        for (key, value) in self.timeouts {
            if !text.contains(&format!("\n{key}=")) {
                text += &format!("{key}={value}\n");
            }
        }
        fs::write(&config, text).expect("the directory can be written to");
        config
    }

    /// Starts the broker on its existing directory and port, and waits until it is ready.
    #[track_caller]
    pub fn restart(&mut self) {
        self.launch();
        self.wait_until_ready();
    }

    /// Starts the broker and does not wait until it is ready.
    pub fn launch(&mut self) {
        assert!(self.process.is_none(), "it runs already");
        self.is_recovering =
            self.kind == BrokerKind::Barnabas && (self.launches > 0 || self.log_dir().exists());
        self.launches += 1;
        let config = self.write_properties();
        let mut command = match self.kind {
            BrokerKind::Barnabas => {
                let mut command = Command::new(self.binary.clone().unwrap_or_else(binary));
                command.arg("start").arg("--config").arg(&config);
                command.args(&self.arguments);
                command
            }
            BrokerKind::ApacheKafka => {
                if !self.log_dir().exists() {
                    self.format_with_kafka_storage(&[]);
                }
                java::broker(self.release, self.java_options, &config)
            }
        };
        if let [runner, options @ ..] = &self.runner[..] {
            let inner = std::mem::replace(&mut command, Command::new(runner));
            command.args(options).arg(inner.get_program());
            command.args(inner.get_args());
        }
        let command = without_kafka_variables(&mut command).envs(self.variables.iter().cloned());
        self.process = Some(RunningProgram::start_node("the broker", command));
    }

    /// Waits until a launched broker serves clients.
    #[track_caller]
    pub fn wait_until_ready(&self) {
        set_up_unless(self.is_recovering, || {
            self.wait_for_log("Kafka Server started")
        });
        let endpoint = self.endpoint();
        // A measurement, which has its own options for Java, must not include these requests.
        if self.kind == BrokerKind::ApacheKafka && self.java_options.is_none() {
            wait_for_kafka_broker(&endpoint);
        }
        self.running_nodes.insert(endpoint);
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        let properties = self.properties();
        let id = properties
            .lines()
            .rev()
            .find_map(|it| it.strip_prefix("node.id=")?.parse().ok());
        Endpoint {
            id: id.unwrap_or(1),
            kind: self.kind,
            address: self.bootstrap(),
        }
    }

    /// Formats the log directory with kafka-storage and these options.
    #[track_caller]
    pub fn format_with_kafka_storage(&self, options: &[&str]) {
        let config = self.write_properties();
        let arguments = ["format", "-t", CLUSTER_ID, "-c", utf8(&config)];
        let arguments = [&arguments[..], options].concat();
        let mut command = java::tool(self.release, tool_class("kafka-storage"), &arguments);
        set_up(|| crate::process::run("kafka-storage", &mut command, b"", LIMIT)).expect_success();
    }

    /// Formats the log directory with `barnabas format` and this value of `--add-scram`.
    #[track_caller]
    pub fn format_with_user(&self, user: &str) {
        let mut command = Command::new(binary());
        command.args(["format", "-t", CLUSTER_ID, "--add-scram", user, "-c"]);
        crate::process::run(
            "barnabas format",
            command.arg(self.write_properties()),
            b"",
            LIMIT,
        )
        .expect_success();
    }

    /// The text of `server.properties` without the timeouts of the harness.
    pub(crate) fn properties(&self) -> String {
        let of_cluster = self.cluster_properties.clone();
        let mut text = of_cluster.unwrap_or_else(|| self.single_node_properties());
        for (key, value) in &self.settings {
            text += &format!("{key}={value}\n");
        }
        text
    }

    fn single_node_properties(&self) -> String {
        let port = self.port;
        let controller = self.controller_port;
        let mut text = format!(
            "process.roles=broker,controller\nnode.id=1\nlog.dirs={}\n",
            self.log_dir().display()
        );
        if self.kind == BrokerKind::Barnabas && !self.has_kafka_settings {
            text += &format!("listeners=PLAINTEXT://127.0.0.1:{port}\n");
        } else {
            text += &listener_properties(port, controller);
            text += &if self.static_voters {
                format!("controller.quorum.voters=1@127.0.0.1:{controller}\n")
            } else {
                format!("controller.quorum.bootstrap.servers=127.0.0.1:{controller}\n")
            };
            text += "offsets.topic.replication.factor=1\n\
                     offsets.topic.num.partitions=1\n\
                     transaction.state.log.replication.factor=1\n\
                     transaction.state.log.min.isr=1\n";
            if self.release == KafkaRelease::V4_4 {
                text += "share.coordinator.state.topic.replication.factor=1\n\
                         share.coordinator.state.topic.min.isr=1\n";
            }
        }
        if !self.client_variables.is_empty() {
            text = text.replace("PLAINTEXT://", "SSL://");
            text = text.replace("PLAINTEXT:PLAINTEXT", "SSL:SSL");
            text += "inter.broker.listener.name=SSL\n";
        }
        if self.kind == BrokerKind::ApacheKafka {
            // A killed broker can register again only after its old session has expired, so a
            // directory that may have one gets a short session. It still outlasts a stall.
            let session_ms = if self.log_dir().exists() {
                6_000
            } else {
                60_000
            };
            text += &format!(
                "broker.session.timeout.ms={session_ms}\nbroker.heartbeat.interval.ms=200\n"
            );
        }
        text
    }

    /// Stops the broker with SIGTERM and checks the exit status of a clean stop.
    #[track_caller]
    pub fn stop(&mut self) {
        let exit = self.stop_with_signal(Signal::SIGTERM);
        let clean = match self.kind {
            BrokerKind::Barnabas => Some(0),
            // The exit status of a Java virtual machine after SIGTERM.
            BrokerKind::ApacheKafka => Some(143),
        };
        assert_eq!(
            exit.code(),
            clean,
            "a clean stop ({exit}); the output of the broker:\n{}",
            self.last_output()
        );
    }

    /// Kills the broker with SIGKILL. Data in the page cache is kept.
    #[track_caller]
    pub fn kill(&mut self) {
        self.stop_with_signal(Signal::SIGKILL);
    }

    /// Suspends the process until it gets SIGCONT.
    pub fn freeze(&self) {
        self.process().freeze();
    }

    #[track_caller]
    fn stop_with_signal(&mut self, signal: Signal) -> ExitStatus {
        self.running_nodes.remove(&self.bootstrap());
        let process = self.process.take().expect("it runs");
        assert!(
            process.exit().is_none(),
            "the broker had already ended:\n{}",
            process.last_output()
        );
        process.signal(signal);
        let exit = process.wait_for_exit(LIMIT);
        self.earlier_output.extend(process.lines());
        exit
    }

    /// Waits until the broker ends by itself and returns its exit status and output.
    #[track_caller]
    pub fn wait_for_exit(&mut self) -> (ExitStatus, String) {
        self.running_nodes.remove(&self.bootstrap());
        let process = self.process.take().expect("it was started");
        let exit = process.wait_for_exit(LIMIT);
        self.earlier_output.extend(process.lines());
        (exit, process.output())
    }

    pub fn is_alive(&self) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.exit().is_none())
    }

    pub fn process(&self) -> &RunningProgram {
        self.process.as_ref().expect("the broker runs")
    }

    /// The most memory so far, without the code.
    pub fn peak_mib(&self) -> usize {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process().pid()))
            .expect("the broker runs");
        let kib = |name| -> usize {
            status
                .split_once(name)
                .expect("the broker runs")
                .1
                .split_whitespace()
                .next()
                .expect("the broker runs")
                .parse()
                .expect("the broker runs")
        };
        kib("VmHWM:").saturating_sub(kib("RssFile:")) >> 10
    }

    pub fn kind(&self) -> BrokerKind {
        self.kind
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// The port of the controller listener, which exists with the settings of Apache Kafka.
    pub fn controller_port(&self) -> u16 {
        self.controller_port
    }

    /// The address of the broker, as `host:port`.
    pub fn bootstrap(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// The address of the controller listener, as `host:port`.
    pub fn controller_address(&self) -> String {
        format!("{}:{}", self.host, self.controller_port)
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub fn log_dir(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// The output of all processes of this broker. The latest lines of a running one may be missing.
    pub fn output(&self) -> String {
        self.lines().join("\n")
    }

    /// The end of the output, for the message of a failure.
    pub fn last_output(&self) -> String {
        last_lines(&self.lines())
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = self.earlier_output.clone();
        lines.extend(self.process.iter().flat_map(RunningProgram::lines));
        lines
    }

    /// Waits until the running process has logged a line with this text, and returns the line.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) -> String {
        let is_wanted = |line: &str| line.contains(text);
        self.process().wait_for_line(0, is_wanted, LIMIT)
    }

    /// The resident memory without the code, which the kernel maps in large pieces at any time.
    pub fn anonymous_bytes(&self) -> u64 {
        let path = format!("/proc/{}/smaps_rollup", self.process().pid());
        measure::proc_number(&path, "Anonymous:").expect("the broker runs") << 10
    }

    /// Checks that resident memory has grown by less than 64 MiB since it was `before`.
    #[track_caller]
    pub fn check_memory_growth(&self, before: u64) {
        let after = self.anonymous_bytes();
        println!("{before} bytes resident before, {after} after");
        assert!(self.kind == BrokerKind::ApacheKafka || after < before + (64 << 20));
    }

    /// Waits until the condition is true.
    #[track_caller]
    pub fn wait_until(&self, description: &str, condition: impl FnMut() -> bool) {
        crate::wait::wait_until(description, condition);
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let address = self.bootstrap();
            let output = self.last_output();
            eprintln!("--- last output of the broker at {address} ---\n{output}\n---");
        }
    }
}

/// Properties for a listener of clients, which is also advertised, and one of the controller.
pub fn listener_properties(port: u16, controller_port: u16) -> String {
    format!(
        "listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}\n\
         advertised.listeners=PLAINTEXT://127.0.0.1:{port}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n"
    )
}

/// Removes `KAFKA_*` variables from the environment of a broker, which would read them as settings,
/// and those of AWS and Azure, which could lead it to a real store.
pub fn without_kafka_variables(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if ["KAFKA_", "AWS_", "AZURE_"]
            .iter()
            .any(|it| text.starts_with(it))
        {
            command.env_remove(name);
        }
    }
    command
}
