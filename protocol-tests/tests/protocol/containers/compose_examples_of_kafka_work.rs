//! Containers with the settings of the compose files in Apache Kafka's `docker/examples`: a node with
//! TLS and a mounted configuration, three combined nodes, and controllers beside brokers with TLS.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use protocol_tests::broker::free_port;
use protocol_tests::certificates;
use protocol_tests::containers::{Container, docker, image_under_test};
use protocol_tests::process::run;
use protocol_tests::wait::poll;
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(90);
const PASSWORD: &str = "test1234";

/// The variables that all nodes of the examples for clusters have.
const COMMON: &str = "
    KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0
    KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1
    KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1
    KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR=1
    KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR=1
    KAFKA_LOG_DIRS=/tmp/kraft-combined-logs";

/// Not in the examples: a record is only acknowledged if all three nodes have it.
const REPLICATED: &str = "KAFKA_DEFAULT_REPLICATION_FACTOR=3 KAFKA_MIN_INSYNC_REPLICAS=3";

#[test]
fn a_mounted_file_configures_tls_and_variables_complete_it() {
    let Some(mut project) = Project::new() else {
        return;
    };
    project.create_secrets();
    let port = free_port();
    let properties = format!(
        "process.roles=broker
         advertised.listeners=PLAINTEXT_HOST://localhost:9092,SSL://localhost:{port},PLAINTEXT://broker:19092
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
         controller.listener.names=CONTROLLER
         inter.broker.listener.name=PLAINTEXT
         log.dirs=/tmp/kraft-combined-logs
         group.initial.rebalance.delay.ms=0
         offsets.topic.replication.factor=1
         transaction.state.log.min.isr=1
         transaction.state.log.replication.factor=1
         ssl.client.auth=required
         ssl.keystore.location=/etc/kafka/secrets/keystore.jks
         ssl.keystore.password={PASSWORD}
         ssl.key.password={PASSWORD}
         ssl.truststore.location=/etc/kafka/secrets/truststore.jks
         ssl.truststore.password={PASSWORD}"
    );
    fs::write(project.path("config/server.properties"), properties).unwrap();
    let variables = "
        KAFKA_NODE_ID=1
        KAFKA_PROCESS_ROLES=broker,controller
        KAFKA_CONTROLLER_QUORUM_VOTERS=1@broker:29093
        KAFKA_LISTENERS=PLAINTEXT_HOST://:9092,SSL://:9093,CONTROLLER://:29093,PLAINTEXT://:19092";
    project.start("broker", Some((port, 9093)), variables);
    project.check(port);
}

#[test]
fn three_combined_nodes_replicate() {
    let Some(mut project) = Project::new() else {
        return;
    };
    let ports = [(); 3].map(|()| free_port());
    for (id, port) in (1..).zip(ports) {
        let variables = format!(
            "{COMMON} {REPLICATED}
             KAFKA_NODE_ID={id}
             KAFKA_PROCESS_ROLES=broker,controller
             KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
             KAFKA_LISTENERS=PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092
             KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka-{id}:19092,PLAINTEXT_HOST://localhost:{port}
             KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
             KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT"
        );
        project.start(&format!("kafka-{id}"), Some((port, 9092)), &variables);
    }
    project.check(ports[0]);
}

#[test]
fn brokers_with_separate_controllers_replicate_over_tls() {
    let Some(mut project) = Project::new() else {
        return;
    };
    project.create_secrets();
    let common = format!(
        "{COMMON} {REPLICATED}
         KAFKA_CONTROLLER_QUORUM_VOTERS=1@controller-1:29092,2@controller-2:29092,3@controller-3:29092"
    );
    for id in 1..=3 {
        let variables = format!(
            "{common}
             KAFKA_NODE_ID={id}
             KAFKA_PROCESS_ROLES=controller
             KAFKA_LISTENERS=CONTROLLER://:29092"
        );
        project.start(&format!("controller-{id}"), None, &variables);
    }
    let ports = [(); 3].map(|()| free_port());
    for (id, port) in (4..).zip(ports) {
        let variables = format!(
            "{common}
             KAFKA_NODE_ID={id}
             KAFKA_PROCESS_ROLES=broker
             KAFKA_LISTENERS=SSL-INTERNAL://:19093,SSL://:9093
             KAFKA_ADVERTISED_LISTENERS=SSL-INTERNAL://kafka-{id}:19093,SSL://localhost:{port}
             KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=SSL:SSL,CONTROLLER:PLAINTEXT,SSL-INTERNAL:SSL
             KAFKA_INTER_BROKER_LISTENER_NAME=SSL-INTERNAL
             KAFKA_SECURITY_PROTOCOL=SSL
             KAFKA_SSL_KEYSTORE_FILENAME=keystore.jks
             KAFKA_SSL_KEYSTORE_CREDENTIALS=password
             KAFKA_SSL_KEY_CREDENTIALS=password
             KAFKA_SSL_TRUSTSTORE_FILENAME=truststore.jks
             KAFKA_SSL_TRUSTSTORE_CREDENTIALS=password
             KAFKA_SSL_CLIENT_AUTH=required
             KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM="
        );
        project.start(&format!("kafka-{id}"), Some((port, 9093)), &variables);
    }
    project.check(ports[0]);
}

/// What a compose file creates: containers in a network of their own, with two mounted directories.
struct Project {
    image: &'static str,
    network: String,
    directory: TempDir,
    containers: Vec<Container>,
    /// The options of kcat for TLS.
    client_options: Vec<String>,
}

impl Project {
    fn new() -> Option<Self> {
        let project = Self {
            image: image_under_test()?,
            network: format!("barnabas-test-{}", free_port()),
            directory: tempfile::tempdir().unwrap(),
            containers: Vec::new(),
            client_options: Vec::new(),
        };
        docker(&["network", "create", &project.network]).expect_success();
        for name in ["secrets", "config"] {
            fs::create_dir(project.path(name)).unwrap();
        }
        Some(project)
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// Creates the stores of the brokers, whose certificate is not valid for the names of containers.
    fn create_secrets(&mut self) {
        let secrets = self.path("secrets");
        certificates::create(secrets.as_ref());
        fs::write(self.path("secrets/password"), format!("{PASSWORD}\n")).unwrap();
        for line in [
            "openssl pkcs12 -export -in server.pem -out keystore.jks -passout file:password",
            "keytool -importcert -noprompt -file ca.crt -keystore truststore.jks -storepass:file password",
        ] {
            let (program, arguments) = line.split_once(' ').unwrap();
            let mut command = Command::new(program);
            command.args(arguments.split(' ')).current_dir(&secrets);
            run(program, &mut command, b"", LIMIT).expect_success();
        }
        // The user of the image is not the owner.
        fs::set_permissions(
            self.path("secrets/keystore.jks"),
            Permissions::from_mode(0o644),
        )
        .unwrap();
        self.client_options = vec![
            "-Xsecurity.protocol=ssl".to_owned(),
            format!("-Xssl.ca.location={secrets}/ca.pem"),
            format!("-Xssl.certificate.location={secrets}/client.pem"),
            format!("-Xssl.key.location={secrets}/client.pem"),
        ];
    }

    /// Starts a container. `published` has a port of this machine and one of the container.
    fn start(&mut self, name: &str, published: Option<(u16, u16)>, variables: &str) {
        let mut arguments = vec![
            format!("--network={}", self.network),
            format!("--network-alias={name}"),
            format!("--hostname={name}"),
            // The name of a container that has not started yet must not be looked up elsewhere.
            "--dns=127.0.0.1".to_owned(),
            format!("--volume={}:/etc/kafka/secrets", self.path("secrets")),
            format!("--volume={}:/mnt/shared/config", self.path("config")),
            "--env=CLUSTER_ID=4L6g3nShT-eMCtK--X86sw".to_owned(),
        ];
        arguments
            .extend(published.map(|(outer, inner)| format!("--publish=127.0.0.1:{outer}:{inner}")));
        arguments.extend(
            variables
                .split_whitespace()
                .map(|variable| format!("--env={variable}")),
        );
        arguments.push(self.image.to_owned());
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        self.containers.push(Container::start(&arguments));
    }

    /// Checks that all containers become healthy, and that a group reads a record.
    #[track_caller]
    fn check(&self, port: u16) {
        for container in &self.containers {
            container.wait_until_started();
            let health = || container.exec(&["/etc/kafka/docker/health"]);
            let passed = poll(LIMIT, || Some(health()).filter(|it| it.status.success()));
            passed.unwrap_or_else(health).expect_success();
        }
        let kcat = |arguments: &[&str]| {
            let mut command = Command::new("kcat");
            command.args(["-q", "-b", &format!("localhost:{port}")]);
            command.args(&self.client_options).args(arguments);
            run("kcat", &mut command, b"hello\n", LIMIT).expect_success()
        };
        kcat(&["-P", "-t", "greetings"]);
        let read = kcat(&["-G", "readers", "-o", "beginning", "-c", "1", "greetings"]);
        assert_eq!(read.text(), "hello\n");
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        self.containers.clear();
        docker(&["network", "rm", &self.network]);
    }
}
