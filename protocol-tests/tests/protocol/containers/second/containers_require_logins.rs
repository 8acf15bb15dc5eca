//! Containers with SASL on all their listeners for clients, as it is set up for the images of Apache,
//! Confluent and Bitnami, and the profile `secure` of `compose.yaml`.

use std::fs;
use std::process::Command;

use protocol_tests::broker::free_port;
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::containers::docker;
use protocol_tests::installation::tests_dir;
use protocol_tests::process::run;
use protocol_tests::tools::read_yaml;
use protocol_tests::wait::{LIMIT, wait_until};
use serde_json::Value;

use crate::containers::project::Project;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// A single node. `{port}` stands for the port on the host.
const NODE: &str = "
    KAFKA_NODE_ID=1
    KAFKA_PROCESS_ROLES=broker,controller
    KAFKA_CONTROLLER_QUORUM_VOTERS=1@broker:9093
    KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0
    KAFKA_LISTENERS=HOST://:9092,NETWORK://:19092,CONTROLLER://:9093
    KAFKA_ADVERTISED_LISTENERS=HOST://localhost:{port},NETWORK://broker:19092
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=HOST:SASL_PLAINTEXT,NETWORK:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
    KAFKA_INTER_BROKER_LISTENER_NAME=NETWORK
    KAFKA_SASL_ENABLED_MECHANISMS=PLAIN
    KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN";

#[test]
fn variables_have_the_jaas_entries_of_listeners() {
    // Compose files often continue the entry over several lines.
    let entries = [
        format!(
            "--env=KAFKA_LISTENER_NAME_HOST_PLAIN_SASL_JAAS_CONFIG={PLAIN_MODULE} \\\n  user_alice=\"alice-secret\";\n"
        ),
        format!(
            "--env=KAFKA_LISTENER_NAME_NETWORK_PLAIN_SASL_JAAS_CONFIG={PLAIN_MODULE} \
             username=\"node\" password=\"node-secret\" user_node=\"node-secret\";"
        ),
    ];
    for program in ["/etc/kafka/docker/run", "/etc/confluent/docker/run"] {
        let Some(mut project) = Project::new() else {
            return;
        };
        let port = free_port();
        let options = [variables(NODE, port), entries.to_vec()].concat();
        project.start_with("broker", Some((port, 9092)), options, &[program]);
        log_in(&mut project, "PLAIN alice alice-secret");
        project.check(port);
        expect_refusal(&mut project, port, "PLAIN node node-secret");
        check_log(&project, &["alice-secret", "node-secret"]);
    }
}

#[test]
fn the_image_has_authorities_for_an_issuer_with_https() {
    let Some(mut project) = Project::new() else {
        return;
    };
    let port = free_port();
    let more = "KAFKA_LISTENER_NAME_HOST_SASL_ENABLED_MECHANISMS=PLAIN,OAUTHBEARER \
         KAFKA_SASL_OAUTHBEARER_JWKS_ENDPOINT_URL=https://127.0.0.1:1/keys";
    let mut options = variables(&format!("{NODE} {more}"), port);
    options.push(format!(
        "--env=KAFKA_SASL_JAAS_CONFIG={PLAIN_MODULE} username=node password=secret user_node=secret \
         user_alice=\"alice-secret\";"
    ));
    project.start_with("broker", Some((port, 9092)), options, &[]);
    log_in(&mut project, "PLAIN alice alice-secret");
    project.check(port);
}

#[test]
fn a_mounted_jaas_file_serves_the_node_its_health_check_and_the_tools() {
    let Some(mut project) = Project::new() else {
        return;
    };
    let file = format!(
        r#"KafkaServer {{
             {PLAIN_MODULE}
             username="node" password="node-secret"
             user_node="node-secret" user_alice="alice-secret";
           }};
           KafkaClient {{ {PLAIN_MODULE} username="alice" password="alice-secret"; }};"#
    );
    fs::write(project.path("secrets/jaas.conf"), file).unwrap();
    let properties = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
    fs::write(project.path("secrets/client.properties"), properties).unwrap();
    let port = free_port();
    let more = "KAFKA_LOG_DIRS=/data KAFKA_OPTS=-Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf";
    let mut options = variables(&format!("{NODE} {more}"), port);
    options.push("--tmpfs=/data:size=4m,mode=1777".to_owned());
    project.start_with("broker", Some((port, 9092)), options, &[]);
    log_in(&mut project, "PLAIN alice alice-secret");
    project.check(port);
    expect_refusal(&mut project, port, "PLAIN alice wrong");

    let shell = |line: &str| project.containers[0].exec(&["sh", "-c", line]);
    let properties = "/etc/kafka/secrets/client.properties";
    let list = format!(
        "kafka-topics --bootstrap-server broker:19092 --command-config {properties} --list"
    );
    assert!(shell(&list).expect_success().text().contains("greetings\n"));
    shell(&format!(
        "cub kafka-ready -b broker:19092 1 20 -c {properties}"
    ))
    .expect_success();
    // Only a check that has logged in learns of the directory.
    let health =
        shell("dd if=/dev/zero of=/data/filler bs=1k 2>/dev/null; /etc/kafka/docker/health");
    assert!(
        !health.status.success() && health.stderr.contains("is full"),
        "{}",
        health.stderr
    );
}

/// The nodes log in at each other with SCRAM for replication, and with PLAIN for the quorum.
#[test]
fn bitnamis_variables_secure_a_cluster() {
    let Some(mut project) = Project::new() else {
        return;
    };
    let ports = [(); 3].map(|()| free_port());
    for (id, port) in (0..).zip(ports) {
        let variables = format!(
            "KAFKA_CFG_NODE_ID={id}
             KAFKA_CFG_PROCESS_ROLES=controller,broker
             KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka-0:9093,1@kafka-1:9093,2@kafka-2:9093
             KAFKA_CFG_LISTENERS=CLIENT://:9092,INTERNAL://:9094,CONTROLLER://:9093
             KAFKA_CFG_ADVERTISED_LISTENERS=CLIENT://localhost:{port},INTERNAL://kafka-{id}:9094
             KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
             KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
             KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INTERNAL
             KAFKA_CFG_DEFAULT_REPLICATION_FACTOR=3
             KAFKA_CFG_MIN_INSYNC_REPLICAS=3
             KAFKA_CFG_GROUP_INITIAL_REBALANCE_DELAY_MS=0
             KAFKA_CFG_OFFSETS_TOPIC_NUM_PARTITIONS=1
             KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
             KAFKA_CONTROLLER_USER=voter
             KAFKA_CONTROLLER_PASSWORD=voter-secret
             KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256
             KAFKA_INTER_BROKER_USER=replica
             KAFKA_INTER_BROKER_PASSWORD=replica-secret
             KAFKA_CLIENT_LISTENER_NAME=CLIENT
             KAFKA_CLIENT_USERS=alice,bob
             KAFKA_CLIENT_PASSWORDS=alice-secret,bob-secret"
        );
        project.start(&format!("kafka-{id}"), Some((port, 9092)), &variables);
    }
    log_in(&mut project, "SCRAM-SHA-512 alice alice-secret");
    project.check(ports[0]);
    expect_login(&mut project, ports[1], "SCRAM-SHA-256 bob bob-secret");
    expect_login(&mut project, ports[2], "PLAIN bob bob-secret");
    for wrong in [
        "PLAIN bob alice-secret",
        "PLAIN voter voter-secret",
        "PLAIN user bitnami",
        "SCRAM-SHA-256 user bitnami",
    ] {
        expect_refusal(&mut project, ports[0], wrong);
    }
    check_log(
        &project,
        &["alice-secret", "voter-secret", "replica-secret"],
    );
}

#[test]
fn bitnamis_password_files_create_scram_users_only_at_the_first_start() {
    let Some(mut project) = Project::new() else {
        return;
    };
    for name in ["client", "node"] {
        fs::write(
            project.path(&format!("secrets/{name}")),
            format!("{name}-secret\n"),
        )
        .unwrap();
    }
    let port = free_port();
    let files = "
        KAFKA_CLIENT_USERS=alice
        KAFKA_CLIENT_PASSWORDS_FILE=/etc/kafka/secrets/client
        KAFKA_INTER_BROKER_PASSWORD_FILE=/etc/kafka/secrets/node";
    let node = NODE
        .replace("KAFKA_SASL_ENABLED_MECHANISMS=PLAIN", "")
        .replace("KAFKA_", "KAFKA_CFG_");
    project.start_with(
        "broker",
        Some((port, 9092)),
        variables(&format!("{node} {files}"), port),
        &[],
    );
    log_in(&mut project, "SCRAM-SHA-256 alice client-secret");
    project.check(port);

    fs::write(project.path("secrets/client"), "changed\n").unwrap();
    docker(&["restart", project.containers[0].id()]).expect_success();
    // It waits until the node is healthy again.
    project.check(port);
    expect_login(&mut project, port, "PLAIN alice changed");
    expect_refusal(&mut project, port, "PLAIN alice client-secret");
    expect_refusal(&mut project, port, "SCRAM-SHA-256 alice changed");
}

#[test]
fn the_profile_secure_runs_with_the_files_of_scripts_secrets() {
    let Some(mut project) = Project::new() else {
        return;
    };
    let repository = tests_dir().join("..");
    let here = project.path("compose");
    fs::create_dir(&here).unwrap();
    let mut script = Command::new(repository.join("scripts/secrets"));
    run("scripts/secrets", script.current_dir(&here), b"", LIMIT).expect_success();
    let ports = start_profile(
        &mut project,
        &read_yaml(&repository.join("compose.yaml")),
        "secure",
        &here,
    );
    assert_eq!(ports.len(), 3);

    let properties = format!("{here}/secrets/admin.properties");
    let text = fs::read_to_string(&properties).unwrap();
    let password = text
        .split("password=\"")
        .nth(1)
        .unwrap()
        .split('"')
        .next()
        .unwrap();
    let log_in_with_tls = |project: &mut Project, login: &str| {
        log_in(project, login);
        let tls = [
            "-Xsecurity.protocol=SASL_SSL".to_owned(),
            format!("-Xssl.ca.location={here}/secrets/ca.pem"),
        ];
        project.client_options.extend(tls);
    };
    log_in_with_tls(&mut project, &format!("PLAIN admin {password}"));
    project.check(ports[0]);

    let address = format!("localhost:{}", ports[1]);
    let tool = |name: &str, arguments: &str| {
        let line =
            format!("--bootstrap-server {address} --command-config {properties} {arguments}");
        let output = run_built_in_tool(name, &line.split(' ').collect::<Vec<_>>(), b"");
        assert_eq!(
            output.status, "0",
            "{name}: {}{}",
            output.stdout, output.stderr
        );
    };
    tool(
        "kafka-configs",
        "--alter --entity-type users --entity-name alice --add-config SCRAM-SHA-512=[password=alice-secret]",
    );
    log_in_with_tls(&mut project, "SCRAM-SHA-512 alice alice-secret");
    let write = || project.kcat(ports[1], &["-P", "-t", "greetings"]);
    wait_until("alice may not write", || {
        write().stderr.contains("authorization failed")
    });
    tool(
        "kafka-acls",
        "--add --allow-principal User:alice --producer --topic greetings",
    );
    wait_until("alice may write", || write().status.success());
    check_log(&project, &[password, "alice-secret"]);
}

/// Starts the services of a profile, whose secrets are relative to `directory`. Returns the free
/// ports that replace their published ones.
fn start_profile(project: &mut Project, file: &Value, profile: &str, directory: &str) -> Vec<u16> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let services = file["services"].as_object().unwrap().iter();
    let start = |(name, service): (&String, &Value)| {
        let published = text(&service["ports"][0]);
        let port = free_port();
        let (outer, inner) = published.split_once(':').unwrap();
        let variables = service["environment"]
            .as_object()
            .unwrap()
            .iter()
            .map(|(name, value)| {
                let value = text(value)
                    .replace(&format!("localhost:{outer}"), &format!("localhost:{port}"));
                format!("--env={name}={value}")
            });
        let secrets = service["secrets"]
            .as_array()
            .unwrap()
            .iter()
            .map(text)
            .map(|name| {
                format!(
                    "--volume={directory}/{}:/run/secrets/{name}:ro",
                    text(&file["secrets"][&name]["file"])
                )
            });
        project.start_with(
            name,
            Some((port, inner.parse().unwrap())),
            variables.chain(secrets).collect(),
            &[],
        );
        port
    };
    services
        .filter(|(_, it)| it["profiles"][0] == profile)
        .map(start)
        .collect()
}

/// The options of `docker run` for variables that are separated by white space.
fn variables(text: &str, port: u16) -> Vec<String> {
    let text = text.replace("{port}", &port.to_string());
    text.split_whitespace()
        .map(|it| format!("--env={it}"))
        .collect()
}

/// Sets the login of kcat, which is `MECHANISM USER PASSWORD`.
fn log_in(project: &mut Project, login: &str) {
    let options = ["mechanism", "username", "password"]
        .iter()
        .zip(login.split(' '));
    project.client_options = options
        .map(|(name, value)| format!("-Xsasl.{name}={value}"))
        .collect();
    project
        .client_options
        .push("-Xsecurity.protocol=SASL_PLAINTEXT".to_owned());
}

#[track_caller]
fn expect_login(project: &mut Project, port: u16, login: &str) {
    log_in(project, login);
    let read = project.kcat(port, &["-C", "-t", "greetings", "-c", "1"]);
    assert_eq!(read.expect_success().text(), "hello\n");
}

#[track_caller]
fn expect_refusal(project: &mut Project, port: u16, login: &str) {
    log_in(project, login);
    let write = project.kcat(port, &["-P", "-t", "greetings"]);
    let is_refused = !write.status.success() && write.stderr.contains("Authentication failed");
    assert!(is_refused, "{login}: {}", write.stderr);
}

/// Checks that no log has a password, an unknown option, or a failed login of the health check.
#[track_caller]
fn check_log(project: &Project, passwords: &[&str]) {
    for container in &project.containers {
        for line in docker(&["logs", container.id()]).all_text().lines() {
            let is_local = line.contains("peer=127.0.0.1") || line.contains("peer=[::1]");
            assert!(
                !(is_local && line.contains("Failed authentication")),
                "{line}"
            );
            assert!(!line.contains("unknown option"), "{line}");
            assert!(!passwords.iter().any(|it| line.contains(it)), "{line}");
        }
    }
}
