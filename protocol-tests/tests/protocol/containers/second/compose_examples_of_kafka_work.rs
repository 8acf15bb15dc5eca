//! Containers with the settings of the compose files in Apache Kafka's `docker/examples`: a node with
//! TLS and a mounted configuration, three combined nodes, and controllers beside brokers with TLS.

use std::fs;

use protocol_tests::broker::free_port;

use crate::containers::project::{PASSWORD, Project};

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

mod release {
    use super::*;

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
}
