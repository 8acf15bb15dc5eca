//! The health checks, init commands, paths and entry points that compose files use with the images
//! of Apache, Confluent, Bitnami and wurstmeister. The containers have no network but loopback.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use protocol_tests::containers::{Container, docker, image_under_test};
use protocol_tests::process::Output;
use protocol_tests::wait::poll;

use crate::containers::node::LIMIT;

const HEALTH: &str = "/etc/kafka/docker/health";

/// Health checks of a node with the port `{port}`.
const CHECKS: &[&str] = &[
    "nc -z localhost {port}",
    "nc -vz localhost {port} -w 30 2>&1 | grep -q succeeded",
    "timeout 30s nc -zw30 localhost {port}",
    "env A=b sh -c 'ports=({1..2} {port}); : </dev/tcp/localhost/${ports[2]}'",
    "ss -ltn | grep -q :{port}",
    "dub wait localhost {port} 0",
];

/// Commands for a node with metrics on the port 7071, each with its output.
const COMMANDS: &[(&str, &str)] = &[
    ("./opt/kafka/bin/kafka-topics.sh $S --list", "orders\n"),
    ("$KAFKA_HOME/bin/kafka-topics.sh $S --list", "orders\n"),
    (
        "/opt/bitnami/kafka/bin/kafka-topics.sh $S --list",
        "orders\n",
    ),
    (
        "kafka-broker-api-versions $S | grep -o '^127[^ ]*'",
        "127.0.0.2:9094\n",
    ),
    ("ub kafka-ready 1 60 --bootstrap-servers=localhost:9094", ""),
    ("dub http-ready http://localhost:7071/healthz 60", ""),
    ("dub path /tmp writable && ub ensure HOME", ""),
    ("curl -fsS localhost:7071/healthz", "live\n"),
    (
        "curl -so /dev/null -w '%{http_code}' -XPOST -d a localhost:7071/healthz",
        "405",
    ),
    ("curl -sf http://localhost:7071/absent; echo $?", "22\n"),
    ("curl -s localhost:1; echo $?", "7\n"),
    ("pgrep -f '^[^ ]*kafka.Kafka' && jps", "1\n1 Kafka\n"),
];

/// Commands that cannot work, each with a part of its remedy.
const REFUSED: &[(&str, &str)] = &[
    ("keytool -genkey", "create the key stores beforehand"),
    ("apt-get install jq", "another image"),
    ("curl https://localhost:7071", "curlimages/curl"),
    ("cub kafka-ready -z localhost:1 1 5", "-b HOST:PORT"),
    ("cub sr-ready localhost 7071 0", "/config is not ready"),
    ("dub template a b", "set KAFKA_* variables"),
];

fn start(arguments: &[&str]) -> Container {
    Container::start(&[&["--network=none"], arguments].concat())
}

#[track_caller]
fn shell(container: &Container, line: &str) -> Output {
    container.exec(&["/bin/sh", "-c", line])
}

#[track_caller]
fn wait_until_healthy(container: &Container) {
    container.wait_until_started();
    let health = || container.exec(&[HEALTH]);
    let passed = poll(LIMIT, || Some(health()).filter(|it| it.status.success()));
    passed.unwrap_or_else(health).expect_success();
}

#[test]
fn health_checks_and_init_commands_work_or_name_their_remedy() {
    let Some(image) = image_under_test() else {
        return;
    };
    let node = start(&[
        "--env=HOSTNAME_COMMAND=echo 127.0.0.2",
        "--env=KAFKA_PORT=9094",
        "--env=KAFKA_CREATE_TOPICS=orders:1:1",
        "--env=KAFKA_OPTS=-javaagent:/opt/jmx_prometheus_javaagent.jar=7071:/opt/rules.yml",
        "--env=S=--bootstrap-server localhost:9094",
        image,
        "start-kafka.sh",
    ]);
    wait_until_healthy(&node);
    for check in CHECKS {
        shell(&node, &check.replace("{port}", "9094")).expect_success();
        let closed = shell(&node, &check.replace("{port}", "9095"));
        assert!(!closed.status.success(), "{check}");
    }
    for (command, output) in COMMANDS {
        let printed = shell(&node, command).expect_success().text();
        assert_eq!(printed, *output, "{command}");
    }
    for (command, remedy) in REFUSED {
        let output = shell(&node, command);
        let has_remedy = !output.status.success() && output.stderr.contains(remedy);
        assert!(has_remedy, "{command}: {}", output.stderr);
    }
}

#[test]
fn bitnamis_entry_point_runs_init_scripts_and_keeps_data_in_a_volume() {
    let Some(image) = image_under_test() else {
        return;
    };
    let scripts = tempfile::tempdir().unwrap();
    fs::set_permissions(scripts.path(), Permissions::from_mode(0o755)).unwrap();
    let script = "echo ran >/opt/bitnami/kafka/config/mark; exit 0";
    fs::write(scripts.path().join("first.sh"), script).unwrap();
    // Neither a script nor a command that needs the other image prevents the start.
    let failing = ". /opt/bitnami/scripts/libkafka.sh";
    fs::write(scripts.path().join("second.sh"), failing).unwrap();
    let path = scripts.path().display();
    let node = start(&[
        "--env=HOSTNAME_COMMAND=absent-command",
        &format!("--volume={path}:/docker-entrypoint-initdb.d"),
        "--volume=/var/lib/kafka",
        "--user=1001",
        "--entrypoint=/entrypoint.sh",
        image,
        "/opt/bitnami/scripts/kafka/run.sh",
    ]);
    wait_until_healthy(&node);
    let files = "ls /opt/bitnami/kafka/config/mark /var/lib/kafka/data/meta.properties";
    shell(&node, files).expect_success();

    let scripts = format!("--volume={path}:/docker-entrypoint-initdb.d");
    let open = "--env=KAFKA_CFG_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true";
    let output = docker(&["run", "--rm", "--network=none", &scripts, open, image]);
    let is_refused = !output.status.success() && output.all_text().contains("added no ACL");
    assert!(is_refused, "{}", output.all_text());
}

/// The default of the module of Testcontainers for .NET.
#[test]
fn voters_beside_zookeeper_need_no_roles() {
    let Some(image) = image_under_test() else {
        return;
    };
    wait_until_healthy(&start(&[
        "--env=KAFKA_ZOOKEEPER_CONNECT=localhost:2181",
        "--env=KAFKA_LISTENERS=PLAINTEXT://:9095,BROKER://:9093,CONTROLLER://:9094",
        "--env=KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9095,BROKER://localhost:9093,",
        "--env=KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        "--env=KAFKA_INTER_BROKER_LISTENER_NAME=BROKER",
        "--env=KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094",
        image,
        "/etc/confluent/docker/run",
    ]));
}

#[test]
fn a_second_broker_with_zookeeper_stops_with_lines_that_work() {
    let Some(image) = image_under_test() else {
        return;
    };
    let own = [
        "--env=KAFKA_BROKER_ID=2",
        "--env=KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.2:9092",
        "--env=KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
    ];
    let refused = start(&[&own[..], &["-eKAFKA_ZOOKEEPER_CONNECT=localhost:1", image]].concat());
    let is_outcome = |line: &str| line.contains("fatal exception") || line.contains("started");
    let message = refused.log().wait_for_line(0, is_outcome, LIMIT);
    let (_, lines) = message.split_once("on all: ").expect(&message);
    let lines = lines.replace(",ID@HOST:9190", "");
    let variables: Vec<_> = lines.split(' ').map(|it| format!("--env={it}")).collect();
    let variables: Vec<_> = variables.iter().map(String::as_str).collect();
    let node = start(&[&own[..], &variables, &[image]].concat());
    wait_until_healthy(&node);
    shell(&node, "nc -z localhost 9190").expect_success();
}

#[test]
fn a_volume_whose_source_is_named_kafka_keeps_the_data() {
    let Some(image) = image_under_test() else {
        return;
    };
    // The source of this mount appears as /kafka among the mounts of the container.
    let script = "mkdir /dev/shm/kafka && mount --bind /dev/shm/kafka /var/lib/barnabas && exec /etc/kafka/docker/run";
    let node = start(&["--user=0", "--cap-add=SYS_ADMIN", image, "sh", "-c", script]);
    wait_until_healthy(&node);
    shell(&node, "ls /dev/shm/kafka/data/meta.properties").expect_success();
}

mod release {
    use super::*;

    #[test]
    fn curl_sends_a_body_with_its_length_in_bytes() {
        let Some(image) = image_under_test() else {
            return;
        };
        let script = r#"
        mkdir -p /tmp/www/cgi-bin && cd /tmp/www
        printf '#!/bin/sh\necho; echo $REQUEST_METHOD $CONTENT_TYPE; cat' >cgi-bin/echo
        chmod +x cgi-bin/echo && httpd -p 127.0.0.1:8083
        printf '{"name":\n"é"}' | curl -sf -H 'Content-Type: application/json' --data @- localhost:8083/cgi-bin/echo"#;
        let output = docker(&["run", "--rm", "--network=none", image, "sh", "-c", script]);
        let expected = "POST application/json\n{\"name\":\"é\"}";
        assert_eq!(output.expect_success().text(), expected);
    }

    #[test]
    fn kafkas_quick_start_gets_queues() {
        let Some(image) = image_under_test() else {
            return;
        };
        let guide = "cd /opt/kafka && bin/kafka-storage.sh format --standalone \
             -t $(bin/kafka-storage.sh random-uuid) -c config/server.properties && \
             bin/kafka-server-start.sh config/server.properties";
        let node = start(&[image, "sh", "-c", guide]);
        wait_until_healthy(&node);
        let features = "kafka-features --bootstrap-server localhost:9092";
        let level = format!("{features} describe | grep 'share.version.*FinalizedVersionLevel: 1'");
        shell(&node, &level).expect_success();

        let format = "kafka-storage format -t id -c /etc/kafka/kraft/controller.properties";
        let note = shell(&node, format).expect_success().stderr;
        assert!(note.contains("--feature streams.version=1"), "{note}");
    }

    #[test]
    fn server_stop_signals_only_the_chosen_nodes() {
        let Some(image) = image_under_test() else {
            return;
        };
        // The first process has the words of a node, but is none.
        let container = start(&[image, "sh", "-c", "sleep 600; : barnabas start"]);
        let run = |line: &str| shell(&container, line);
        let nothing = run("kafka-server-stop.sh");
        let outcome = (nothing.status.code(), nothing.text());
        assert_eq!(outcome, (Some(1), "No kafka server to stop\n".to_owned()));

        let nodes = "cd /opt/kafka/config/kraft && export CLUSTER_ID=5L6g3nShT-eMCtK--X86sw
        kafka-server-start -daemon controller.properties
        kafka-server-start -daemon broker.properties
        KAFKA_NODE_ID=7 barnabas start --override listeners=PLAINTEXT://:9097 \
                --override log.dirs=/tmp/7 >/dev/null 2>&1 &
        for port in 9092 9093 9097; do dub wait localhost $port 50 || exit; done";
        run(nodes).expect_success();
        let wait_for_ports = |expected: &str| {
            let list = "for port in 9092 9093 9097; do nc -z localhost $port && echo $port; done";
            let found = poll(LIMIT, || (run(list).text() == expected).then_some(()));
            assert!(found.is_some(), "the open ports are not {expected}");
        };
        assert!(!run("kafka-server-stop --node 7").status.success());
        assert!(!run("SIGNAL=NONE kafka-server-stop").status.success());
        run("kafka-server-stop --node-id=8").expect_success();
        run("kafka-server-stop --process-role=broker").expect_success();
        wait_for_ports("9093\n9097\n");
        run("barnabas server-stop --node-id 7 --process-role controller").expect_success();
        wait_for_ports("9093\n");
        run("SIGNAL=KILL kafka-server-stop").expect_success();
        wait_for_ports("");
        // A container that was meant to run a node needs one to be healthy.
        assert!(!run(HEALTH).status.success());
    }

    #[test]
    fn an_init_container_is_healthy_without_a_node() {
        let Some(image) = image_under_test() else {
            return;
        };
        let container = start(&["--env=KAFKA_BROKER_ID=ignored", image, "sleep", "infinity"]);
        let is_healthy = || container.exec(&[HEALTH]).status.success().then_some(());
        assert!(poll(LIMIT, is_healthy).is_some());
    }

    #[test]
    fn a_container_whose_script_has_yet_to_start_its_node_is_not_healthy() {
        let Some(image) = image_under_test() else {
            return;
        };
        let write = r"printf 'sleep 600\nkafka-server-%s.sh a\n' start >/tmp/boot.sh && exec sh /tmp/boot.sh";
        let container = start(&[image, "sh", "-c", write]);
        let is_waiting = || {
            shell(&container, "pgrep -f '^sleep 600'")
                .status
                .success()
                .then_some(())
        };
        assert!(poll(LIMIT, is_waiting).is_some());
        assert!(!container.exec(&[HEALTH]).status.success());
    }
}
