//! How the broker binary starts, reads its settings, stops, and restarts with its data.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::metadata_response::MetadataResponse;
use kafka_protocol::messages::{DescribeClusterRequest, FindCoordinatorRequest, MetadataRequest};
use nix::sys::signal::Signal;
use protocol_tests::broker::{binary, free_port, without_kafka_variables};
use protocol_tests::process::{Output, RunningProgram, run};
use protocol_tests::wire::{Connection, metadata};
use protocol_tests::{Broker, skip_unless_barnabas};
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(60);

/// The setting of a listener whose port the operating system chooses.
const ANY_PORT: &str = "listeners=PLAINTEXT://127.0.0.1:0";

#[test]
fn help_and_version_are_printed() {
    skip_unless_barnabas!();
    let help = run_barnabas(&["--help"]).expect_success().text();
    assert!(help.contains("start"), "{help}");
    let help = run_barnabas(&["start", "--help"]).expect_success().text();
    assert!(
        help.contains("--config") && help.contains("--override"),
        "{help}"
    );
    let version = run_barnabas(&["--version"]).expect_success().text();
    let number = version.strip_prefix("barnabas ").unwrap_or_default().trim();
    let parts: Vec<&str> = number.split('.').collect();
    assert!(
        parts.len() == 3 && parts[0].parse::<u32>().is_ok(),
        "{version:?}"
    );
}

#[test]
fn an_unknown_argument_is_rejected() {
    skip_unless_barnabas!();
    let refused = run_barnabas(&["start", "--no-such-thing"]);
    assert!(!refused.status.success());
    assert!(
        refused.stderr.contains("--no-such-thing"),
        "{}",
        refused.stderr
    );
}

#[test]
fn port_0_selects_a_free_port_and_logs_it() {
    skip_unless_barnabas!();
    let brokers = [(); 2].map(|()| StartedBroker::new(ANY_PORT));
    let ports = brokers.each_ref().map(StartedBroker::listener_port);
    assert_ne!(ports[0], ports[1]);
    for port in ports {
        let mut client = Connection::open_to_port(port);
        assert_advertised(&mut client, "127.0.0.1", port);
        client.create_topic("first", 1);
        assert_eq!(client.produce("first", -1, &[b"served"]), 0);
        assert_eq!(client.fetch("first", 0), [(0, "served".into())]);
    }
}

#[test]
fn without_advertised_listeners_clients_get_the_address_they_connected_to() {
    skip_unless_barnabas!();
    // An empty host means every address. Like Kafka, a broker cannot advertise 0.0.0.0.
    let broker = StartedBroker::new("listeners=PLAINTEXT://:0");
    let port = broker.listener_port();
    for address in ["127.0.0.1", "127.0.0.2", "127.9.8.7"] {
        let mut client = Connection::open_to_address(address, port);
        assert_advertised(&mut client, address, port);
    }
}

/// A running client can then find the broker by its host name after its address has changed.
#[test]
fn a_host_name_in_listeners_is_advertised_to_clients() {
    skip_unless_barnabas!();
    let ports = (free_port(), free_port());
    let broker = StartedBroker::new(&format!(
        "listeners=PLAINTEXT://localhost:{0},OPEN://:0,CONTROLLER://localhost:{1}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OPEN:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:{1}",
        ports.0, ports.1
    ));
    let mut client = Connection::open_to_address("127.0.0.1", ports.0);
    assert_advertised(&mut client, "localhost", ports.0);
    let address = |port: u16| ("localhost", i32::from(port));
    let described = client.call(0, &DescribeClusterRequest::default());
    let node = &described.brokers[0];
    assert_eq!((node.host.as_str(), node.port), address(ports.0));
    let group = FindCoordinatorRequest::default().with_key("group".to_owned().into());
    let found = client.call(1, &group);
    assert_eq!((found.host.as_str(), found.port), address(ports.0));

    let mut client = Connection::open_to_address("127.0.0.1", ports.1);
    let controllers = DescribeClusterRequest::default().with_endpoint_type(2);
    let described = client.call(1, &controllers);
    let node = &described.brokers[0];
    assert_eq!((node.host.as_str(), node.port), address(ports.1));
    drop(broker);
}

#[test]
fn advertised_listeners_are_returned_unchanged() {
    skip_unless_barnabas!();
    let broker = StartedBroker::new(
        "listeners=PLAINTEXT://0.0.0.0:0\nadvertised.listeners=PLAINTEXT://kafka.example:19092",
    );
    let mut client = Connection::open_to_port(broker.listener_port());
    assert_advertised(&mut client, "kafka.example", 19092);
}

#[test]
fn a_second_broker_on_the_same_log_directory_does_not_start() {
    skip_unless_barnabas!();
    let first = StartedBroker::new(ANY_PORT);
    let config = first.directory.path().join("server.properties");
    let second = run_barnabas(&["start", "--config", config.to_str().unwrap()]);
    let data = first.directory.path().join("data");
    assert_fails_with(&second, data.to_str().unwrap());

    let mut client = Connection::open_to_port(first.listener_port());
    client.create_topic("still-served", 1);
}

#[test]
fn sigterm_stops_cleanly_and_writes_the_clean_shutdown_file() {
    let mut broker = Broker::start();
    let mark = broker.log_dir().join(".kafka_cleanshutdown");
    Connection::open(&broker).create_topic("kept", 1);
    assert!(
        !mark.exists(),
        "the file does not exist while the broker runs"
    );
    // An open connection does not delay the stop.
    let idle = Connection::open(&broker);
    broker.stop();
    assert!(mark.exists(), "the file exists after a clean stop");
    drop(idle);
    broker.restart();
    assert!(!mark.exists(), "the next start removes the file");
    broker.kill();
    assert!(!mark.exists(), "a kill leaves no such file");
}

#[test]
fn topics_and_ids_survive_a_stop_and_a_kill() {
    let mut broker = Broker::start();
    let mut client = Connection::open(&broker);
    let ids = [("one", 1), ("twelve", 12)]
        .map(|(topic, partitions)| client.create_topic(topic, partitions));
    let cluster_id = cluster_metadata(&mut client).cluster_id;
    assert!(cluster_id.is_some());
    for last in 0..5 {
        if last % 2 == 0 {
            broker.stop()
        } else {
            broker.kill()
        }
        broker.restart();
        let mut client = Connection::open(&broker);
        assert_eq!(cluster_metadata(&mut client).cluster_id, cluster_id);
        assert_eq!(client.topic_id_and_partition_count("one"), (ids[0], 1));
        assert_eq!(client.topic_id_and_partition_count("twelve"), (ids[1], 12));
        // Offsets continue after the last record.
        client.end_offset("one", 0);
        assert_eq!(client.produce("one", -1, &[b"one more"]), last);
        // Topics created after a restart exist after the next restart.
        let topic = format!("after-{last}");
        let id = client.create_topic(&topic, 2);
        assert_eq!(client.topic_id_and_partition_count(&topic), (id, 2));
        for earlier in 0..last {
            let topic = format!("after-{earlier}");
            assert_eq!(client.topic_id_and_partition_count(&topic).1, 2);
        }
    }
}

#[test]
fn unknown_and_ineffective_options_are_logged_once() {
    skip_unless_barnabas!();
    let broker = StartedBroker::new(
        "listeners=PLAINTEXT://127.0.0.1:0\nno.such.key=1\nnum.partitions=2\nnum.network.threads=9",
    );
    let lines = broker.process.lines();
    for (key, level) in [("no.such.key", "WARN"), ("num.network.threads", "INFO")] {
        let about: Vec<&String> = lines.iter().filter(|line| line.contains(key)).collect();
        assert_eq!(about.len(), 1, "{lines:#?}");
        assert!(about[0].contains(level), "{}", about[0]);
    }
    assert!(!lines.iter().any(|line| line.contains("num.partitions")));
}

#[test]
fn an_invalid_option_prevents_the_start_and_is_reported() {
    skip_unless_barnabas!();
    let bad = [
        ("num.partitions", "0"),
        ("num.partitions", "many"),
        ("log.segment.bytes", "-1"),
        ("listeners", "PLAINTEXT//nowhere"),
    ];
    for (key, value) in bad {
        let directory = tempfile::tempdir().unwrap();
        let config = write_server_properties(directory.path(), ANY_PORT);
        let setting = format!("{key}={value}");
        let refused = run_barnabas(&["start", "--config", &config, "--override", &setting]);
        assert_fails_with(&refused, key);
        assert_fails_with(&refused, "--override");
    }
    let missing = run_barnabas(&["start", "--config", "/no/such/file.properties"]);
    assert_fails_with(&missing, "/no/such/file.properties");
}

/// Notepad and PowerShell save files in UTF-16 with a byte-order mark.
#[test]
fn a_utf16_configuration_file_from_windows_is_readable() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let config = write_server_properties(
        directory.path(),
        "listeners=PLAINTEXT://127.0.0.1:0,\\\n  OTHER://127.0.0.1:0\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT\nnum.partitions=4",
    );
    let text = fs::read_to_string(&config).unwrap().replace('\n', "\r\n");
    let text = format!("\u{feff}{text}");
    let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(&config, bytes).unwrap();
    let broker = StartedBroker::run(directory, &mut start_command(&config));
    assert_eq!(broker.default_partition_count(), 4);
    let lines = broker.process.lines();
    let has = |words: &str| lines.iter().any(|line| line.contains(words));
    assert!(has("listening on OTHER://"), "{lines:#?}");
    assert!(!lines.iter().any(|line| is_fault(line)), "{lines:#?}");
}

/// Java reads UTF-8 as ISO 8859-1, so Apache Kafka has created a directory with such a name.
#[test]
fn a_log_directory_with_a_wrongly_encoded_name_is_found() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let kafkas = directory.path().join("donnÃ©es");
    fs::create_dir(&kafkas).unwrap();
    let config = write_server_properties(directory.path(), ANY_PORT);
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, text.replace("/data\n", "/données\n")).unwrap();
    let broker = StartedBroker::run(directory, &mut start_command(&config));
    assert!(kafkas.join("meta.properties").exists());
    let lines = broker.process.lines();
    let about = lines.iter().find(|line| line.contains("donnÃ©es")).unwrap();
    assert!(
        about.contains("/données") && about.contains("line 2"),
        "{about}"
    );
}

#[test]
fn a_port_in_use_prevents_the_start_and_is_reported() {
    skip_unless_barnabas!();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let directory = tempfile::tempdir().unwrap();
    let listener = format!("listeners=PLAINTEXT://{address}");
    let config = write_server_properties(directory.path(), &listener);
    assert_fails_with(&run_barnabas(&["start", "--config", &config]), &address);
}

#[test]
fn overrides_take_precedence_over_the_configuration_file() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let config = write_server_properties(
        directory.path(),
        "listeners=PLAINTEXT://127.0.0.1:0\nnum.partitions=2\nnode.id=3",
    );
    let mut command = start_command(&config);
    command.args(["--override", "num.partitions=5", "--override", "node.id=4"]);
    let broker = StartedBroker::run(directory, &mut command);
    assert_eq!(broker.default_partition_count(), 5);
    assert_eq!(broker.node_id(), 4);
}

#[test]
fn environment_variables_configure_a_broker_without_a_file() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(binary());
    without_kafka_variables(&mut command)
        .current_dir(directory.path())
        .env("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0")
        .env("KAFKA_LOG_DIRS", directory.path().join("data"))
        .env("KAFKA_NUM_PARTITIONS", "3")
        .env("KAFKA_NODE_ID", "7")
        // One underscore stands for a dot, two for an underscore, three for a dash.
        .env("KAFKA_NO_SUCH__KEY___AT_ALL", "1")
        // These variables are for the Java virtual machine, not broker settings.
        .env("KAFKA_HEAP_OPTS", "-Xmx1g")
        .env("KAFKA_VERSION", "4.1.2");
    let broker = StartedBroker::run_with_environment(directory, &mut command);
    assert_eq!(broker.default_partition_count(), 3);
    assert_eq!(broker.node_id(), 7);
    let lines = broker.process.lines();
    let has = |words: &str| lines.iter().any(|line| line.contains(words));
    assert!(has("no.such_key-at.all") && !has("heap.opts"), "{lines:#?}");
    // The data is in the directory of log.dirs.
    let data = broker.directory.path().join("data");
    assert!(data.join("meta.properties").exists());
}

#[test]
fn environment_variables_take_precedence_over_the_configuration_file() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let config = write_server_properties(
        directory.path(),
        "listeners=PLAINTEXT://127.0.0.1:0\nnum.partitions=2",
    );
    let mut command = Command::new(binary());
    without_kafka_variables(&mut command)
        .args(["start", "--config", &config])
        .env("KAFKA_NUM_PARTITIONS", "6");
    let broker = StartedBroker::run_with_environment(directory, &mut command);
    assert_eq!(broker.default_partition_count(), 6);
}

/// Runs the broker binary with these arguments until it ends.
fn run_barnabas(arguments: &[&str]) -> Output {
    let mut command = Command::new(binary());
    let command = without_kafka_variables(command.args(arguments));
    run("barnabas", command, b"", LIMIT)
}

#[track_caller]
fn assert_fails_with(output: &Output, message: &str) {
    let printed = output.all_text();
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(printed.contains(message), "{message} is not in:\n{printed}");
}

/// Whether a line is an error, or another warning than those of a first start and of `ulimit -n`.
fn is_fault(line: &str) -> bool {
    let is_expected = line.contains("formatted an empty") || line.contains("open files is low");
    line.contains("ERROR") || (line.contains("WARN") && !is_expected)
}

fn start_command(config: &str) -> Command {
    let mut command = Command::new(binary());
    command.args(["start", "--config", config]);
    command
}

/// Writes a `server.properties` for a broker with its data below `directory`, and returns its path.
fn write_server_properties(directory: &Path, settings: &str) -> String {
    let config = directory.join("server.properties");
    let data = directory.join("data");
    let mut text = format!(
        "process.roles=broker,controller\nlog.dirs={}\n{settings}\n",
        data.display()
    );
    if !settings.contains("node.id=") {
        text.push_str("node.id=1\n");
    }
    fs::write(&config, text).unwrap();
    config.to_str().unwrap().to_owned()
}

/// A running broker that the test has started with its own command line or settings.
struct StartedBroker {
    process: RunningProgram,
    directory: TempDir,
}

impl StartedBroker {
    #[track_caller]
    fn new(settings: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let config = write_server_properties(directory.path(), settings);
        Self::run(directory, &mut start_command(&config))
    }

    #[track_caller]
    fn run(directory: TempDir, command: &mut Command) -> Self {
        Self::run_with_environment(directory, without_kafka_variables(command))
    }

    #[track_caller]
    fn run_with_environment(directory: TempDir, command: &mut Command) -> Self {
        let process = RunningProgram::start("barnabas", command);
        process.wait_for_line(0, |line| line.contains("Kafka Server started"), LIMIT);
        Self { process, directory }
    }

    /// The port in the log line about the listener PLAINTEXT.
    #[track_caller]
    fn listener_port(&self) -> u16 {
        let label = "listening on PLAINTEXT://";
        let process = &self.process;
        let line = process.wait_for_line(0, |line| line.contains(label), LIMIT);
        let address = line.split(label).nth(1);
        let address = address.and_then(|rest| rest.split_whitespace().next());
        let port = address.and_then(|address| address.rsplit(':').next()?.parse().ok());
        port.unwrap_or_else(|| panic!("no port in {line:?}"))
    }

    fn node_id(&self) -> i32 {
        let mut client = Connection::open_to_port(self.listener_port());
        *cluster_metadata(&mut client).brokers[0].node_id
    }

    fn default_partition_count(&self) -> usize {
        let mut client = Connection::open_to_port(self.listener_port());
        client.create_topic("new", -1);
        client.call(12, &metadata("new")).topics[0].partitions.len()
    }
}

impl Drop for StartedBroker {
    fn drop(&mut self) {
        self.process.signal(Signal::SIGKILL);
        if std::thread::panicking() {
            let output = self.process.last_output();
            eprintln!("--- last output of the broker ---\n{output}\n---");
        }
    }
}

fn cluster_metadata(client: &mut Connection) -> MetadataResponse {
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    client.call(12, &request)
}

/// Checks that node 1 is the only broker and has this address.
#[track_caller]
fn assert_advertised(client: &mut Connection, host: &str, port: u16) {
    let cluster = cluster_metadata(client);
    let [node] = &cluster.brokers[..] else {
        panic!("{cluster:?}");
    };
    let address = (*node.node_id, node.host.as_str(), node.port);
    assert_eq!(address, (1, host, i32::from(port)));
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::installation::tests_dir;
    use protocol_tests::tools::tools_dir;

    use super::*;

    /// The `config/server.properties` of Apache Kafka 4.1, except for ports and directories.
    #[test]
    fn the_server_properties_of_apache_kafka_start_a_broker() {
        skip_unless_barnabas!();
        let port = free_port();
        let controller_port = free_port();
        let settings = format!(
            "# A comment, and then as many blank lines as the stock file has.\n\n\
             node.id=1\n\
             controller.quorum.bootstrap.servers=localhost:{controller_port}\n\
             listeners=PLAINTEXT://:{port},CONTROLLER://:{controller_port}\n\
             inter.broker.listener.name=PLAINTEXT\n\
             advertised.listeners=PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller_port}\n\
             controller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL\n\
             num.network.threads=3\nnum.io.threads=8\n\
             socket.send.buffer.bytes=102400\nsocket.receive.buffer.bytes=102400\n\
             socket.request.max.bytes=104857600\n\
             num.partitions=1\nnum.recovery.threads.per.data.dir=1\n\
             offsets.topic.replication.factor=1\n\
             share.coordinator.state.topic.replication.factor=1\n\
             share.coordinator.state.topic.min.isr=1\n\
             transaction.state.log.replication.factor=1\n\
             transaction.state.log.min.isr=1\n\
             log.retention.hours=168\nlog.segment.bytes=1073741824\n\
             log.retention.check.interval.ms=300000\n"
        );
        let broker = StartedBroker::new(&settings);
        let mut client = Connection::open_to_port(port);
        assert_advertised(&mut client, "localhost", port);
        assert_eq!(broker.default_partition_count(), 1);
        let lines = broker.process.lines();
        assert!(!lines.iter().any(|line| is_fault(line)), "{lines:#?}");
    }

    /// The test runs in its own network namespace, where port 9092 is free.
    #[test]
    fn without_configuration_the_broker_listens_on_localhost_9092() {
        skip_unless_barnabas!();
        let mut probe = Command::new("unshare");
        let probe = run("unshare", probe.args(["-rn", "true"]), b"", LIMIT);
        if !probe.status.success() {
            let reason = format!("no network namespaces are allowed: {}", probe.stderr);
            return protocol_tests::skip(&reason);
        }
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("unshare");
        without_kafka_variables(&mut command)
            .arg("-rn")
            .arg(tools_dir().join("python/bin/python"))
            .arg(tests_dir().join("python/alone.py"))
            .arg(binary())
            .current_dir(directory.path())
            .env("HOME", directory.path())
            .env("KAFKA_LOG_DIRS", directory.path().join("data"));
        let output = run("alone.py", &mut command, b"", 2 * LIMIT);
        let printed = output.expect_success().text();
        let last = "a record came back from localhost:9092";
        assert_eq!(printed.lines().last(), Some(last), "{printed}");
    }
}

#[cfg(feature = "later-tiers")]
mod release {
    use std::time::Instant;

    use protocol_tests::wire::{fetch, frame};

    use super::*;

    #[test]
    fn a_clean_stop_does_not_wait_for_pending_fetches() {
        let mut broker = Broker::start();
        let mut waiting = Connection::open(&broker);
        waiting.create_topic("empty", 1);
        let minute = fetch("empty", 0)
            .with_max_wait_ms(60_000)
            .with_min_bytes(1 << 20);
        waiting.send(&frame(12, 1, &minute)).unwrap();
        // The response to another client shows that the broker had time to receive the Fetch request.
        Connection::open(&broker).check_api_versions();
        let stopped_at = Instant::now();
        broker.stop();
        assert!(stopped_at.elapsed() < Duration::from_secs(20));
    }
}
