//! The image finds its configuration and data wherever common setups put them, sends each client to
//! an address that it can reach, and reports its health.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use protocol_tests::containers::{Container, docker, image_under_test};
use protocol_tests::process::{Output, RunningProgram};

use crate::containers::node::{LIMIT, Node};

impl Node {
    /// Starts a container whose port 9092 is published. `{port}` in an option stands for the port of
    /// this machine.
    #[track_caller]
    fn start(image: &str, options: &[&str]) -> Self {
        Self::run(&[&["--publish={port}:9092"], options, &[image]].concat())
    }

    #[track_caller]
    fn write_and_read(&self) {
        self.kcat(&["-P", "-t", "greetings"], b"hello\n");
        let read = self.kcat(&["-C", "-t", "greetings", "-o", "beginning", "-e"], b"");
        assert_eq!(read, "hello\n");
    }

    /// The address that a client of this machine gets.
    #[track_caller]
    fn advertised(&self) -> String {
        let listed = self.kcat(&["-L", "-J"], b"");
        let metadata: serde_json::Value = serde_json::from_str(&listed).expect("it is JSON");
        let name = metadata["brokers"][0]["name"].as_str();
        name.expect("a broker is listed").to_owned()
    }

    #[track_caller]
    fn health(&self) -> Output {
        self.container.exec(&["/etc/kafka/docker/health"])
    }
}

const ADVERTISED: &str = "--env=KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port}";
const LISTENERS: &str = "--env=KAFKA_LISTENERS=PLAINTEXT://:9092";

#[test]
fn any_user_can_run_the_image_with_a_read_only_root() {
    let Some(image) = image_under_test() else {
        return;
    };
    for user in ["--user=12345", "--user=12345:12345", "--user=0"] {
        let node = Node::start(image, &[user, "--read-only", ADVERTISED, LISTENERS]);
        node.write_and_read();
        node.health().expect_success();
    }
}

#[test]
fn volumes_at_the_usual_places_keep_the_data_of_a_removed_container() {
    let Some(image) = image_under_test() else {
        return;
    };
    for place in [
        "/var/lib/barnabas",
        "/var/lib/kafka/data",
        "/tmp/kraft-combined-logs",
    ] {
        let volume = Volume::create();
        let mount = volume.at(place);
        let options = [mount.as_str(), ADVERTISED, LISTENERS];
        Node::start(image, &options).write_and_read();
        let node = Node::start(image, &options);
        let read = node.kcat(&["-C", "-t", "greetings", "-o", "beginning", "-e"], b"");
        assert_eq!(read, "hello\n", "{place}");
    }
}

#[test]
fn a_restarted_container_keeps_its_data_and_variables_replace_a_mounted_file() {
    let Some(image) = image_under_test() else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let properties = "process.roles=broker,controller\nnode.id=7\nnum.partitions=2\n\
         controller.quorum.voters=7@localhost:9093\ncontroller.listener.names=CONTROLLER\n\
         listeners=PLAINTEXT://:9092,CONTROLLER://:9093\nlog.dirs=/tmp/data\n\
         offsets.topic.replication.factor=1";
    fs::write(directory.path().join("server.properties"), properties).unwrap();
    let mount = format!("--volume={}:/mnt/shared/config", directory.path().display());
    let node = Node::start(image, &[&mount, ADVERTISED, "--env=KAFKA_NUM_PARTITIONS=3"]);
    node.write_and_read();
    let listed = node.kcat(&["-L", "-t", "greetings"], b"");
    assert!(listed.contains("with 3 partitions"), "{listed}");
    assert!(listed.contains("broker 7 at"), "{listed}");

    docker(&["restart", node.container.id()]).expect_success();
    let mut starts = 0;
    let second_start = |line: &str| {
        starts += usize::from(line.contains("Kafka Server started"));
        starts == 2
    };
    let log = node.container.log();
    log.wait_for_line(0, second_start, LIMIT);
    let read = node.kcat(&["-C", "-t", "greetings", "-o", "beginning", "-e"], b"");
    assert_eq!(read, "hello\n");
}

/// A volume of the container engine, which is removed when dropped.
struct Volume(String);

impl Volume {
    #[track_caller]
    fn create() -> Self {
        let name = docker(&["volume", "create"]).expect_success().text();
        Self(name.trim().to_owned())
    }

    fn at(&self, place: &str) -> String {
        format!("--volume={}:{place}", self.0)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        docker(&["volume", "rm", &self.0]);
    }
}

#[test]
fn arguments_change_neither_the_configuration_nor_the_data_directory() {
    let Some(image) = image_under_test() else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(directory.path().join("server.properties"), "node.id=7").unwrap();
    let file = format!("--volume={}:/mnt/shared/config", directory.path().display());
    let volume = Volume::create();
    let data = volume.at("/var/lib/kafka/data");
    let start = |port: u16, rest: &[&str]| {
        let port = format!("--publish=127.0.0.1:{{port}}:{port}");
        Node::run(&[&[&*port, &file, &data, ADVERTISED, LISTENERS], rest].concat())
    };
    start(9092, &[image]).write_and_read();

    let moved = "listeners=PLAINTEXT://:9095";
    let config = "--config=/mnt/shared/config/server.properties";
    let starts: [(u16, &[&str]); 7] = [
        (9092, &[image, "start", "--metrics", "0.0.0.0:9404"]),
        (9092, &[image, "--metrics=:9404"]),
        (9092, &[image, "start", config, "--metrics=:9404"]),
        (9092, &["--env=KAFKA_HTTP_ADDRESS=:9404", image]),
        (
            9092,
            &[image, "/etc/kafka/docker/run", "--metrics", ":9404", "A=b"],
        ),
        (
            9092,
            &[image, "/etc/confluent/docker/run", "--metrics", ":9404"],
        ),
        (9095, &["--read-only", image, "start", "--override", moved]),
    ];
    for (port, arguments) in starts {
        let node = start(port, arguments);
        let listed = node.kcat(&["-L"], b"");
        let is_same = listed.contains("broker 7 at") && listed.contains("greetings");
        assert!(is_same, "{arguments:?}: {listed}");
        node.health().expect_success();
        // Only a node with the HTTP server answers this question.
        let check = [
            "/etc/kafka/docker/health",
            "can-stop",
            "--accept-unavoidable",
        ];
        let checked = node.container.exec(&check);
        assert_eq!(checked.status.success(), port == 9092, "{}", checked.stderr);
    }
}

#[test]
fn data_of_an_earlier_start_command_is_never_abandoned_silently() {
    let Some(image) = image_under_test() else {
        return;
    };
    let volumes = [Volume::create(), Volume::create()];
    let default = volumes[0].at("/var/lib/barnabas");
    let usual = volumes[1].at("/var/lib/kafka/data");
    let options = [&*default, &usual, ADVERTISED, LISTENERS, image];
    let start = |before: &[&str], after: &[&str]| {
        Node::run(
            &[
                &["--publish=127.0.0.1:{port}:9092"],
                before,
                &options,
                after,
            ]
            .concat(),
        )
    };
    let check = |node: Node, has_topic: bool, warning: &str| {
        assert_eq!(node.kcat(&["-L"], b"").contains("greetings"), has_topic);
        let log = node.container.log();
        log.wait_for_line(0, |line| line.contains(warning), LIMIT);
    };
    // Earlier releases ran the binary in this way.
    let chosen = "--env=KAFKA_LOG_DIRS=/var/lib/barnabas/data";
    start(&[chosen], &["barnabas", "start"]).write_and_read();
    check(
        start(&[], &["start"]),
        true,
        "/var/lib/kafka/data is ignored",
    );
    check(
        start(&[], &[]),
        false,
        "has data that this node does not use",
    );

    let refused = docker(&[&["run", "--rm"], &options[..2], &[image, "start"]].concat());
    assert_eq!(refused.status.code(), Some(1));
    assert!(refused.text().contains("Set KAFKA_LOG_DIRS to the one"));
    check(start(&[chosen], &["start"]), true, "Kafka Server started");
}

#[test]
fn clients_get_an_address_that_they_can_reach_if_none_is_configured() {
    let Some(image) = image_under_test() else {
        return;
    };
    let mut node = Node::start(image, &[]);
    // The image cannot know the published port, but clients outside of it use this machine's name.
    assert_eq!(node.advertised(), "localhost:9092");
    node.address = node.address.replace("localhost", "[::1]");
    assert_eq!(node.advertised(), "localhost:9092");

    // A container in the same network gets the address of the container.
    let ip = node.container.inspect("{{.NetworkSettings.IPAddress}}");
    let bootstrap = format!("{ip}:9092");
    let produce = format!(
        "echo hello | kafka-console-producer --bootstrap-server {bootstrap} --topic greetings"
    );
    let client = ["run", "--rm", image, "sh", "-c", &produce];
    docker(&client).expect_success();
}

#[test]
fn a_node_without_a_writable_directory_is_unhealthy() {
    let Some(image) = image_under_test() else {
        return;
    };
    let options = [
        "--tmpfs=/data:size=2m,mode=1777",
        "--env=KAFKA_LOG_DIRS=/data",
    ];
    let node = Node::start(image, &options);
    let since = node.container.inspect("--since={{.Created}}");
    let of_container = format!("--filter=container={}", node.container.id());
    let mut events = Command::new("docker");
    events.args([
        "events",
        &since,
        &of_container,
        "--filter=event=health_status",
    ]);
    let events = RunningProgram::start("docker events", &mut events);
    events.wait_for_line(0, |line| line.contains("health_status: healthy"), LIMIT);
    let fill = "dd if=/dev/zero of=/data/filler bs=1k 2>/dev/null; true";
    node.container.exec(&["sh", "-c", fill]).expect_success();
    let health = node.health();
    assert!(health.stderr.contains("is full"), "{}", health.stderr);
    node.container
        .exec(&["rm", "/data/filler"])
        .expect_success();
    node.health().expect_success();
}

#[test]
fn a_start_that_fails_ends_the_container_with_an_error() {
    let Some(image) = image_under_test() else {
        return;
    };
    let variable = "--env=KAFKA_NUM_PARTITIONS=0";
    let output = docker(&["run", "--rm", variable, image]);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        output
            .text()
            .contains("Invalid value 0 for configuration num.partitions")
    );
}

mod release {
    use super::*;

    #[test]
    fn the_health_check_keeps_the_variables_of_placeholders() {
        let Some(image) = image_under_test() else {
            return;
        };
        let options = [
            "--env=KAFKA_CONFIG_PROVIDERS=env",
            "--env=KAFKA_CONFIG_PROVIDERS_ENV_CLASS=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
            "--env=KAFKA_MY_PORT=9092",
            "--env=KAFKA_LISTENERS=PLAINTEXT://:${env:KAFKA_MY_PORT}",
        ];
        Node::start(image, &options).health().expect_success();
    }

    #[test]
    fn a_first_controller_is_healthy_but_not_ready() {
        let Some(image) = image_under_test() else {
            return;
        };
        let container = Container::start(&[
            "--network=none",
            "--env=KAFKA_PROCESS_ROLES=controller",
            "--env=KAFKA_NODE_ID=1",
            "--env=KAFKA_LISTENERS=CONTROLLER://:9093",
            "--env=KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
            "--env=KAFKA_CONTROLLER_QUORUM_VOTERS=1@127.0.0.1:9093,2@127.0.0.1:9094,3@127.0.0.1:9095",
            image,
        ]);
        container.wait_until_started();
        container
            .exec(&["/etc/kafka/docker/health"])
            .expect_success();
        let ready = container.exec(&["/etc/kafka/docker/health", "ready"]);
        assert!(ready.stderr.contains("no quorum"), "{}", ready.stderr);
    }

    #[test]
    fn each_script_of_kafka_runs_or_says_that_it_is_missing() {
        let Some(image) = image_under_test() else {
            return;
        };
        let node = Node::start(image, &[]);
        let shell = |line: &str| node.container.exec(&["sh", "-c", line]);
        shell("cub kafka-ready -b localhost:9092 1 60").expect_success();
        let too_few = shell("cub kafka-ready -b localhost:9092 3 1");
        assert!(!too_few.status.success());
        assert_eq!(too_few.stderr, "cub: expected 3 brokers, but 1 answered\n");
        let status =
            shell("kafka-metadata-quorum --bootstrap-server localhost:9092 describe --status");
        assert!(status.expect_success().text().contains("LeaderId:"));
        let missing = shell("/opt/kafka/bin/kafka-replica-verification.sh --topic t");
        assert!(!missing.status.success());
        assert!(
            missing
                .stderr
                .contains("run bin/kafka-replica-verification.sh")
        );
        let listed = shell("barnabas scripts | cut -d' ' -f1 | sort").text();
        assert!(listed.contains("kafka-topics.sh\n"));
        assert_eq!(shell("ls /opt/kafka/bin | sort").text(), listed);
    }

    #[test]
    fn a_client_that_is_sent_to_itself_leaves_a_hint() {
        let Some(image) = image_under_test() else {
            return;
        };
        let node = Node::start(image, &[ADVERTISED, LISTENERS]);
        let ip = node.container.inspect("{{.NetworkSettings.IPAddress}}");
        let list = format!("timeout 10 kafka-topics --bootstrap-server {ip}:9092 --list");
        docker(&["run", "--rm", image, "sh", "-c", &list]);
        let log = node.container.log();
        let is_hint = |line: &str| line.contains("which is its own machine or container");
        log.wait_for_line(0, is_hint, LIMIT);
    }
}
