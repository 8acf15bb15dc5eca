//! The brokers that the benchmark compares. Each is started before its first sample and suspended
//! with SIGSTOP while another is measured: a restarted Java virtual machine would have to compile
//! its code again.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use kafka_protocol::messages::DeleteTopicsRequest;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use nix::sys::signal::Signal;
use protocol_tests::broker::{
    BrokerKind, CLUSTER_ID, free_port, listener_properties, without_kafka_variables,
};
use protocol_tests::certificates;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::load::{invalid, stream};
use protocol_tests::measure::wait_until_quiet;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::tools::java;
use protocol_tests::wait::pause;
use protocol_tests::wire::{Connection, topic_name};
use rustls::ClientConfig;

/// The time limit for a start, which may include the recovery of some GiB.
const LIMIT: Duration = Duration::from_secs(240);

/// A new topic with at most this many partitions is ready when each of them has a leader.
const FEW: usize = 16;

/// A broker that takes part in the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ContestantKind {
    Barnabas,
    /// Barnabas as `cargo build --release` builds it.
    Release,
    /// Another build of Barnabas, to measure what a change costs.
    Earlier,
    /// Apache Kafka with threads, socket buffers and heap for a machine with two cores.
    KafkaTuned,
    /// Apache Kafka with the configuration that it is shipped with.
    Kafka,
    Control,
}

impl ContestantKind {
    pub const ALL: [Self; 6] = [
        Self::Barnabas,
        Self::Release,
        Self::Earlier,
        Self::KafkaTuned,
        Self::Kafka,
        Self::Control,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Barnabas => "barnabas",
            Self::Release => "release",
            Self::Earlier => "earlier",
            Self::KafkaTuned => "kafka-tuned",
            Self::Kafka => "kafka",
            Self::Control => "control",
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Self::Barnabas => "Barnabas",
            Self::Release => "--release",
            Self::Earlier => "earlier",
            Self::KafkaTuned => "Kafka",
            Self::Kafka => "Kafka as shipped",
            Self::Control => "control",
        }
    }

    pub fn by_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    pub fn is_java(self) -> bool {
        matches!(self, Self::KafkaTuned | Self::Kafka)
    }

    fn broker_settings(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Control => &[],
            Self::Barnabas | Self::Release | Self::Earlier => BOTH,
            Self::KafkaTuned => TUNED,
            Self::Kafka => SHIPPED,
        }
    }

    fn java_options(self) -> &'static [&'static str] {
        match self {
            Self::KafkaTuned => &[
                "-Xms1g",
                "-Xmx1g",
                "-XX:+AlwaysPreTouch",
                "-server",
                "-XX:+UseG1GC",
                "-XX:MaxGCPauseMillis=20",
                "-XX:InitiatingHeapOccupancyPercent=35",
                "-Djava.awt.headless=true",
            ],
            // The options that kafka-server-start.sh and kafka-run-class.sh set.
            Self::Kafka | Self::Barnabas | Self::Release | Self::Earlier | Self::Control => &[
                "-Xmx1G",
                "-Xms1G",
                "-server",
                "-XX:+UseG1GC",
                "-XX:MaxGCPauseMillis=20",
                "-XX:InitiatingHeapOccupancyPercent=35",
                "-XX:+ExplicitGCInvokesConcurrent",
                "-Djava.awt.headless=true",
            ],
        }
    }
}

/// Keeps the controller from fencing a suspended broker. Contestants that are killed must not have
/// it: Apache Kafka registers a restarted broker only after its old session has expired.
const FROZEN: (&str, &str) = ("broker.session.timeout.ms", "3600000");

/// Settings of Barnabas. Deleted segments are removed at once.
const BOTH: &[(&str, &str)] = &[
    ("log.segment.delete.delay.ms", "100"),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];

/// The config/server.properties of Apache Kafka, with a short delay for deleted segments.
const SHIPPED: &[(&str, &str)] = &[
    ("log.segment.delete.delay.ms", "100"),
    ("num.network.threads", "3"),
    ("num.io.threads", "8"),
    ("socket.send.buffer.bytes", "102400"),
    ("socket.receive.buffer.bytes", "102400"),
    ("socket.request.max.bytes", "104857600"),
    ("num.partitions", "1"),
    ("num.recovery.threads.per.data.dir", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("log.retention.hours", "168"),
    ("log.segment.bytes", "1073741824"),
    ("log.retention.check.interval.ms", "300000"),
];

const TUNED: &[(&str, &str)] = &[
    ("log.segment.delete.delay.ms", "100"),
    ("num.network.threads", "2"),
    ("num.io.threads", "4"),
    ("socket.send.buffer.bytes", "1048576"),
    ("socket.receive.buffer.bytes", "1048576"),
    ("num.recovery.threads.per.data.dir", "2"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];

/// The paths of programs that are neither in PATH nor built here.
#[derive(Clone, Debug)]
pub struct Programs {
    /// The Barnabas binary under test.
    pub barnabas: PathBuf,
    /// The same source, built with `cargo build --release`.
    pub release: Option<PathBuf>,
    /// The binary to compare it with.
    pub earlier: Option<PathBuf>,
    /// This program, which also runs the control broker.
    pub bench: PathBuf,
}

impl Programs {
    /// Prepares a cluster in which each node has the program and the settings of its contestant.
    pub fn prepare_cluster(&self, nodes: &[(ContestantKind, Roles)]) -> Cluster {
        let programs = nodes.iter().map(|(kind, roles)| {
            let program = if kind.is_java() {
                BrokerKind::ApacheKafka
            } else {
                BrokerKind::Barnabas
            };
            (program, *roles)
        });
        protocol_tests::timeouts::keep_default_timeouts();
        let mut cluster = Cluster::prepare(&Vec::from_iter(programs), &[]);
        for (id, (kind, _)) in cluster.ids().into_iter().zip(nodes) {
            let node = cluster.node_mut(id);
            for (name, value) in kind.broker_settings() {
                node.set_option(name, value);
            }
            // With a heap that is touched at the start, the memory of a node would show nothing.
            node.java_options = Some(ContestantKind::Kafka.java_options());
            node.binary = self.build_of(*kind).map(Path::to_owned);
        }
        cluster
    }

    /// Returns the binary of a contestant that is a build of Barnabas, if it was given.
    pub fn build_of(&self, kind: ContestantKind) -> Option<&Path> {
        match kind {
            ContestantKind::Barnabas => Some(&self.barnabas),
            ContestantKind::Release => self.release.as_deref(),
            ContestantKind::Earlier => self.earlier.as_deref(),
            ContestantKind::KafkaTuned | ContestantKind::Kafka | ContestantKind::Control => None,
        }
    }
}

fn start_command(binary: &Path, config: &str) -> Command {
    let mut command = Command::new(binary);
    command.args(["start", "--config", config]);
    command
}

/// A broker with its own directory and port. Killed when dropped.
pub struct Contestant {
    pub kind: ContestantKind,
    pub port: u16,
    pub directory: PathBuf,
    programs: Programs,
    controller_port: u16,
    tls_port: u16,
    uses_tls: bool,
    process: Option<RunningProgram>,
    is_shared: bool,
    topics: HashMap<String, Vec<TopicIdPartition>>,
    made: usize,
}

impl Contestant {
    /// Creates the directory of a contestant, but does not start it.
    pub fn new(kind: ContestantKind, programs: &Programs, directory: &Path) -> io::Result<Self> {
        let directory = directory.join(kind.name());
        fs::create_dir_all(&directory)?;
        Ok(Self {
            kind,
            port: free_port(),
            directory,
            programs: programs.clone(),
            controller_port: free_port(),
            tls_port: free_port(),
            uses_tls: false,
            process: None,
            is_shared: false,
            topics: HashMap::new(),
            made: 0,
        })
    }

    /// Prepares a cluster whose nodes have the program and the settings of this contestant.
    pub fn prepare_cluster(&self, nodes: usize) -> Cluster {
        self.programs
            .prepare_cluster(&vec![(self.kind, Roles::Both); nodes])
    }

    /// Starts control brokers that have the topic of `orders`, and returns them with the first address.
    pub fn start_control_cluster(
        &self,
        nodes: usize,
        partitions: i32,
    ) -> (Vec<RunningProgram>, String) {
        let ports = Vec::from_iter((0..nodes).map(|_| free_port().to_string()));
        let start = |port: &String| {
            let mut command = Command::new(&self.programs.bench);
            command
                .args(["control", port])
                .arg(self.directory.join(port));
            command.args([ports.join(","), partitions.to_string()]);
            RunningProgram::start("control", &mut command)
        };
        let processes = Vec::from_iter(ports.iter().map(start));
        for process in &processes {
            process.wait_for_line(0, |line| line.contains("Kafka Server started"), LIMIT);
        }
        (processes, format!("127.0.0.1:{}", ports[0]))
    }

    pub fn suspended_between_samples(mut self) -> Self {
        self.is_shared = true;
        self
    }

    /// Adds a listener with TLS, which makes the start slower.
    pub fn use_tls(&mut self) {
        self.uses_tls = true;
    }

    pub fn tls_port(&self) -> u16 {
        self.tls_port
    }

    /// The port of the listener with TLS if there are settings for it, or of the one without.
    pub fn port_for(&self, tls: Option<&Arc<ClientConfig>>) -> u16 {
        match tls {
            Some(_) => self.tls_port,
            None => self.port,
        }
    }

    pub fn tls_config(&self) -> io::Result<Arc<ClientConfig>> {
        stream::tls_config(&self.certificates())
    }

    fn certificates(&self) -> PathBuf {
        self.directory.join("certificates")
    }

    /// Formats the log directory if the broker requires it, and returns the time that this took.
    pub fn format(&self) -> io::Result<Duration> {
        let began = Instant::now();
        let config = self.write_config()?;
        if self.kind.is_java() && !self.data().exists() {
            let arguments = ["format", "-t", CLUSTER_ID, "-c", &config];
            // The options that the stock script sets.
            let mut command = java(
                "log4j2-tools.properties",
                &["-Xmx256M", "-server", "-XX:+UseG1GC"],
                "kafka.tools.StorageTool",
                &arguments,
            );
            run("kafka-storage", &mut command, b"", LIMIT).expect_success();
        }
        Ok(began.elapsed())
    }

    /// Starts the broker without waiting until it is ready; returns the time before the start.
    pub fn launch(&mut self) -> io::Result<Instant> {
        let config = self.write_config()?;
        let mut command = match self.kind {
            ContestantKind::Barnabas | ContestantKind::Release | ContestantKind::Earlier => {
                let binary = self.programs.build_of(self.kind);
                start_command(binary.expect("an option names the binary"), &config)
            }
            ContestantKind::Control => {
                let mut command = Command::new(&self.programs.bench);
                command.arg("control").arg(self.port.to_string());
                command.arg(self.data());
                command
            }
            ContestantKind::KafkaTuned | ContestantKind::Kafka => java(
                "log4j2-broker.properties",
                self.kind.java_options(),
                "kafka.Kafka",
                &[&config],
            ),
        };
        let process =
            RunningProgram::start(self.kind.name(), without_kafka_variables(&mut command));
        let started = process.started_at();
        self.process = Some(process);
        Ok(started)
    }

    /// Formats and starts the broker, and waits until it is ready.
    pub fn start(&mut self) -> io::Result<()> {
        self.format()?;
        self.launch()?;
        let process = self.process();
        process.wait_for_line(0, |line| line.contains("Kafka Server started"), LIMIT);
        Ok(())
    }

    /// Creates a directory that is removed only at the end of the run.
    pub fn new_directory_for_leftovers(&self) -> io::Result<PathBuf> {
        let of_run = self.directory.parent().expect("`new` has joined a name");
        Ok(tempfile::tempdir_in(of_run)?.keep())
    }

    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    fn write_config(&self) -> io::Result<String> {
        let port = self.port;
        let controller = self.controller_port;
        let mut lines = format!(
            "process.roles=broker,controller\n\
             node.id=1\n\
             log.dirs={}\n\
             controller.quorum.voters=1@127.0.0.1:{controller}\n{}",
            self.data().display(),
            listener_properties(port, controller)
        );
        if self.uses_tls {
            let directory = self.certificates();
            if !directory.exists() {
                certificates::create(&directory);
            }
            let clients = format!(
                "PLAINTEXT://127.0.0.1:{port},SSL://127.0.0.1:{}",
                self.tls_port
            );
            // The last value of a property applies.
            lines += &format!(
                "listeners={clients},CONTROLLER://127.0.0.1:{controller}\n\
                 advertised.listeners={clients}\n\
                 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT\n"
            );
            let key = directory.join("server.pem");
            lines += &format!(
                "ssl.keystore.type=PEM\nssl.keystore.location={}\n",
                key.display()
            );
        }
        let frozen = self.is_shared.then_some(&FROZEN);
        for (key, value) in self.kind.broker_settings().iter().chain(frozen) {
            lines += &format!("{key}={value}\n");
        }
        let path = self.directory.join("server.properties");
        fs::write(&path, lines)?;
        Ok(path.display().to_string())
    }

    pub fn process(&self) -> &RunningProgram {
        self.process.as_ref().expect("it was started")
    }

    pub fn is_alive(&self) -> bool {
        self.process.as_ref().is_some_and(|it| it.exit().is_none())
    }

    pub fn pid(&self) -> i32 {
        self.process().pid()
    }

    pub fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn suspend(&self) {
        self.process().signal(Signal::SIGSTOP);
    }

    /// Resumes the broker process and waits until it responds.
    pub fn resume(&self) {
        self.process().signal(Signal::SIGCONT);
        Connection::open_to_port(self.port).check_api_versions();
    }

    pub fn kill(&mut self) {
        if let Some(process) = self.process.take() {
            process.signal(Signal::SIGKILL);
            process.wait_for_exit(LIMIT);
        }
    }

    pub fn remove(&mut self) -> io::Result<()> {
        self.kill();
        fs::remove_dir_all(&self.directory)
    }

    /// Creates an empty topic, waits until it accepts records, and returns its name and partitions.
    pub fn new_topic(&mut self, partitions: i32) -> io::Result<(String, Vec<TopicIdPartition>)> {
        self.made += 1;
        let name = format!("bench-{}", self.made);
        let mut connection = Connection::open_to_port(self.port);
        connection.set_response_timeout(LIMIT);
        let topic = connection.create_topic(&name, partitions);
        let target = |partition| TopicIdPartition { topic, partition };
        let targets: Vec<TopicIdPartition> = (0..partitions).map(target).collect();
        // For a topic with many partitions, check only the last one, which gets its leader last.
        let requested = match targets.len() {
            ..=FEW => &targets[..],
            all => &targets[all - 1..],
        };
        for target in requested {
            self.wait_for_leader(&ProduceLoad::new(
                self.port,
                vec![*target],
                Batch::new(200, 1),
            ))?;
        }
        Ok((name, targets))
    }

    /// A new partition has no leader for a moment: repeat the load until the broker accepts it.
    fn wait_for_leader(&self, load: &ProduceLoad) -> io::Result<()> {
        let end = Instant::now() + Duration::from_secs(30);
        loop {
            match produce::run(load) {
                Ok(_) => return Ok(()),
                Err(error) if Instant::now() > end => return Err(error),
                Err(_) => pause(Duration::from_millis(20)),
            }
        }
    }

    /// Returns the name and the partition of a topic with `batches` copies of a batch, which the
    /// first call creates.
    pub fn filled_topic(
        &mut self,
        batch: &Batch,
        batches: u64,
    ) -> io::Result<(String, TopicIdPartition)> {
        let (name, targets) = self.filled_partitions(batch, 1, batches)?;
        Ok((name, targets[0]))
    }

    /// The same with several partitions, each of which has `batches` batches.
    pub fn filled_partitions(
        &mut self,
        batch: &Batch,
        partitions: i32,
        batches: u64,
    ) -> io::Result<(String, Vec<TopicIdPartition>)> {
        let name = format!("full-{}-{partitions}-{batches}", batch.bytes.len());
        if let Some(targets) = self.topics.get(&name) {
            return Ok((name, targets.clone()));
        }
        let topic = Connection::open_to_port(self.port).create_topic(&name, partitions);
        let targets =
            Vec::from_iter((0..partitions).map(|partition| TopicIdPartition { topic, partition }));
        for target in &targets {
            let load = ProduceLoad::new(self.port, vec![*target], batch.clone());
            self.wait_for_leader(&load)?;
            produce::run(&load.with_requests(batches - 1, 4))?;
        }
        self.topics.insert(name.clone(), targets.clone());
        Ok((name, targets))
    }

    /// Also waits for the removal of the files, whose CPU time would count for the next sample.
    pub fn delete_topic(&self, name: &str) -> io::Result<()> {
        let topic = DeleteTopicState::default().with_name(Some(topic_name(name)));
        let request = DeleteTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(30_000);
        let response = Connection::open_to_port(self.port).call(6, &request);
        match response.responses[0].error_code {
            0 => wait_until_quiet(&[self.pid()], Duration::from_secs(2)),
            code => Err(invalid(format!("error code {code} for DeleteTopics"))),
        }
    }
}
