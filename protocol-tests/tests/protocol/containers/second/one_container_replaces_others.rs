//! The image in the place of a broker with a registry and a console, of Redpanda, and of a CI service.

use std::collections::BTreeSet;

use protocol_tests::containers::{Container, docker, image_under_test};
use protocol_tests::installation::tests_dir;
use protocol_tests::tools::read_yaml;
use serde_json::Value;

use crate::containers::node::{LIMIT, Node};
use crate::containers::project::Project;

#[track_caller]
fn shell(container: &Container, script: &str) -> String {
    container
        .exec(&["bash", "-ec", script])
        .expect_success()
        .text()
}

#[test]
fn the_compose_example_keeps_the_addresses_of_three_services() {
    let Some(mut project) = Project::new() else {
        return;
    };
    let examples = tests_dir().join("../examples/compose");
    let [before, after] =
        ["before.yaml", "after.yaml"].map(|it| read_yaml(&examples.join(it))["services"].take());
    let ports = |services: &Value| {
        let all = services.as_object().unwrap().values();
        BTreeSet::from_iter(
            all.flat_map(|it| it["ports"].as_array().unwrap())
                .map(Value::to_string),
        )
    };
    assert_eq!(ports(&before), ports(&after));
    let text = |it: &Value| it.as_str().unwrap().to_owned();
    let variables = after["kafka"]["environment"].as_object().unwrap().iter();
    let mut options =
        Vec::from_iter(variables.map(|(name, it)| format!("--env={name}={}", text(it))));
    options.push(format!(
        "--network-alias={}",
        text(&after["kafka"]["networks"]["default"]["aliases"][0])
    ));
    project.start_with("kafka", None, options, &[]);
    project.start_with("application", None, Vec::new(), &["sleep", "600"]);
    let kafka = &project.containers[0];
    let application = &project.containers[1];
    kafka.wait_until_started();
    let former =
        |name: &str| text(&before["console"]["environment"][format!("KAFKA_CLUSTERS_0_{name}")]);
    shell(
        application,
        &format!(
            "kafka-topics --bootstrap-server {} --create --topic t",
            former("BOOTSTRAPSERVERS")
        ),
    );
    assert!(
        shell(
            application,
            &format!("curl -f {}/config", former("SCHEMAREGISTRY"))
        )
        .contains("\"FULL\"")
    );
    assert!(shell(kafka, "curl -f http://localhost:8080/").contains("Barnabas"));
}

#[test]
fn a_variable_starts_a_cluster_for_tests() {
    let Some(image) = image_under_test() else {
        return;
    };
    for (value, last_port) in [("true", ":9092"), ("--nodes 2\n--topic t", ":9093")] {
        let container = Container::start(&[&format!("--env=BARNABAS_DEV={value}"), image]);
        let servers =
            container
                .log()
                .wait_for_line(0, |it| it.starts_with("BOOTSTRAP_SERVERS="), LIMIT);
        assert!(servers.ends_with(last_port), "{servers}");
        shell(&container, "/etc/kafka/docker/health");
    }
}

#[test]
fn the_command_of_one_redpanda_node_serves_clients_and_keeps_its_data() {
    let Some(image) = image_under_test() else {
        return;
    };
    let node = Node::run(&[
        "--publish=127.0.0.1:{port}:19092",
        "--hostname=redpanda",
        "--volume=/var/lib/redpanda/data",
        image,
        "redpanda start",
        "--kafka-addr internal://0.0.0.0:9092,external://0.0.0.0:19092",
        "--advertise-kafka-addr=external://localhost:{port},internal://redpanda:9092",
        "--schema-registry-addr",
        "internal://0.0.0.0:8081,external://0.0.0.0:18081",
        "--overprovisioned --smp 1 --check=false --set redpanda.enable_sasl=false",
        "--set redpanda.default_topic_partitions=3",
    ]);
    let ready = "rpk cluster health --exit-when-healthy | grep -E 'Healthy:.+true'";
    shell(
        &node.container,
        &format!("{ready}; rpk topic create a b -r1 -X brokers=redpanda:9092; rpk cluster info"),
    );
    node.kcat(&["-P", "-t", "b", "-p", "2"], b"kept");
    docker(&["restart", node.container.id()]).expect_success();
    shell(
        &node.container,
        &format!("{ready}; test -d /var/lib/redpanda/data/barnabas/b-2"),
    );
    assert_eq!(node.kcat(&["-C", "-t", "b", "-c1"], b""), "kept\n");
    assert_eq!(
        shell(
            &node.container,
            "curl -f localhost:8081/subjects; curl -f localhost:18081/subjects"
        ),
        "[][]"
    );
}

#[test]
fn other_uses_of_redpanda_stop_with_the_lines_to_write() {
    let Some(image) = image_under_test() else {
        return;
    };
    let container = Container::start(&["--network=none", image, "sleep", "600"]);
    let with_file = |yaml: &str| {
        format!("printf '{yaml}' >/tmp/r.yaml; rpk redpanda start --config /tmp/r.yaml")
    };
    let start = |flags: &str| format!("rpk redpanda start {flags}");
    for (script, advice) in [
        (start("--seeds redpanda-0:33145"), "KAFKA_LISTENERS: "),
        (
            start("--set redpanda.enable_sasl=true"),
            "redpanda.enable_sasl",
        ),
        (start("--kafka-addr 'a://:9092|sasl'"), "authentication"),
        (start("--kafka-adr :9092"), "--kafka-adr"),
        (
            with_file(
                r"redpanda:\r\n  kafka_api:\r\n  - port: 1\r\n    authentication_method: sasl",
            ),
            "kafka_api[0].authentication_method",
        ),
        (
            with_file(r"redpanda:\n  kafka_api_tls:\n    - enabled: true # for clients"),
            "kafka_api_tls[0].enabled",
        ),
        (
            with_file("redpanda: {enable_sasl: true}"),
            "the form of the value",
        ),
        ("rpk acl user create alice".to_owned(), "barnabas configs"),
        (
            "mkdir -p /var/lib/redpanda/data/redpanda/controller; rpk redpanda start".to_owned(),
            "a new volume",
        ),
    ] {
        let output = container.exec(&["bash", "-c", &script]);
        assert!(
            !output.status.success() && output.stderr.contains(advice),
            "{script}: {}",
            output.all_text()
        );
    }
}

#[test]
fn the_host_listener_of_confluent_local_needs_no_protocol() {
    let Some(image) = image_under_test() else {
        return;
    };
    let listeners = "--env=KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092,PLAINTEXT_HOST://localhost:{port}";
    let node = Node::run(&[
        "--publish=127.0.0.1:{port}:{port}",
        listeners,
        "--env=SCHEMA_REGISTRY_HOST_NAME=x",
        image,
    ]);
    node.kcat(&["-P", "-t", "t"], b"record");
    node.container.log().wait_for_line(
        0,
        |it| it.contains("SCHEMA_REGISTRY_HOST_NAME are ignored"),
        LIMIT,
    );
}

#[test]
fn the_jaas_file_of_bitnami_is_generated() {
    let Some(image) = image_under_test() else {
        return;
    };
    let node = Node::run(&[
        "--publish=127.0.0.1:{port}:9092",
        "--env=KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:9092,PLAINTEXT://:9094",
        "--env=KAFKA_CFG_ADVERTISED_LISTENERS=SASL_PLAINTEXT://localhost:{port},PLAINTEXT://localhost:9094",
        "--env=KAFKA_CLIENT_USERS=alice,bob",
        "--env=KAFKA_CLIENT_PASSWORDS=a\"secret,bob-secret",
        "--env=KAFKA_OPTS=-Djava.security.auth.login.config=/opt/bitnami/kafka/config/kafka_jaas.conf",
        image,
    ]);
    let login = "-Xsecurity.protocol=sasl_plaintext -Xsasl.mechanism=PLAIN -Xsasl.username=bob -Xsasl.password=bob-secret";
    node.kcat(
        &Vec::from_iter(login.split(' ').chain(["-P", "-t", "t"])),
        b"record",
    );
}
