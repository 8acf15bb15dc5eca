//! Stock clients that subscribed to a regular expression, and then only to topic names.

use protocol_tests::Broker;
use protocol_tests::tools::{kcat_with_input, run_java_source, run_python_script};

/// Starts a node with one record in each of the topics `matching`, `plain` and `other`.
fn start_broker() -> Broker {
    let broker = Broker::start_with(&[
        ("offsets.topic.num.partitions", "1"),
        ("group.consumer.min.heartbeat.interval.ms", "200"),
        ("group.consumer.heartbeat.interval.ms", "200"),
    ]);
    for topic in ["matching", "plain", "other"] {
        kcat_with_input(&broker, &["-P", "-t", topic], b"first\n");
    }
    broker
}

/// KAFKA-19891
#[test]
fn librdkafka_loses_the_topics_of_a_pattern_that_it_has_dropped() {
    run_python_script("dropped_pattern.py", &start_broker(), &[]);
}

/// KAFKA-19720
#[test]
fn a_static_java_member_returns_to_the_classic_protocol_without_its_pattern() {
    run_java_source("DroppedPattern.java", &start_broker(), &[]);
}
