//! Each kind of fault reaches Java's client, librdkafka and franz-go as what it is.

use std::thread;

use protocol_tests::dev::DevCluster;
use protocol_tests::tools::{run_go_client, run_java_source, run_python_script};
use protocol_tests::wait::wait_until;
use protocol_tests::{Broker, skip_unless_barnabas, transactions};
use serde_json::{Value, json};

/// The rules, of which each must be used up.
const RULES: &[&str] = &[
    r#"{"match":{"api":"Produce","topic":"retried","client":"shop"},"count":2,"error":"NOT_ENOUGH_REPLICAS"}"#,
    r#"{"match":{"api":"Produce","topic":"lost"},"count":1,"disconnect":"after"}"#,
    r#"{"match":{"api":"Produce","topic":"unsent"},"count":1,"disconnect":"before"}"#,
    r#"{"match":{"api":"Produce","topic":"delayed"},"count":1,"delay_ms":300}"#,
    r#"{"match":{"api":"Produce","topic":"throttled"},"count":1,"throttle_ms":200}"#,
    r#"{"match":{"api":"Produce","topic":"refused","partition":0},"count":1,"error":"INVALID_RECORD"}"#,
    r#"{"match":{"api":"InitProducerId","transactional_id":"payments"},"count":1,"error":"COORDINATOR_LOAD_IN_PROGRESS"}"#,
    r#"{"match":{"api":"EndTxn","transactional_id":"payments"},"count":1,"disconnect":"after"}"#,
    r#"{"match":{"api":"JoinGroup","group":"billing"},"count":1,"error":"NOT_COORDINATOR"}"#,
    r#"{"match":{"api":"OffsetFetch","group":"billing"},"count":1,"error":"COORDINATOR_LOAD_IN_PROGRESS"}"#,
    r#"{"match":{"api":"Fetch","topic":"retried"},"count":1,"error":"NOT_LEADER_OR_FOLLOWER"}"#,
    r#"{"match":{"api":"Fetch","topic":"retried"},"count":1,"throttle_ms":50}"#,
    r#"{"match":{"api":"OffsetCommit","group":"billing"},"count":1,"error":"OFFSET_METADATA_TOO_LARGE"}"#,
    r#"{"match":{"api":"Fetch","topic":"hidden"},"count":1,"error":"TOPIC_AUTHORIZATION_FAILED"}"#,
    r#"{"match":{"api":"CreateTopics","topic":"forbidden"},"count":1,"error":"POLICY_VIOLATION"}"#,
];

const EXPECTED: &str = "\
retried: ok
lost: ok
unsent: ok
delayed: ok
throttled: ok
refused: 87
throttle: 200
transaction: ok
read: ok
commit: 12
hidden: 29
allowed: ok
forbidden: 44
";

#[test]
fn franz_go_meets_each_fault() {
    skip_unless_barnabas!();
    check(|broker| run_go_client(broker, &["faults"]));
}

fn check(run_client: impl FnOnce(&Broker) -> String + Send) {
    let cluster = DevCluster::start(1);
    let mut client = cluster.connect(1);
    let written = ["retried", "lost", "unsent", "delayed", "throttled"];
    for topic in written.iter().chain(&["refused", "committed", "hidden"]) {
        client.create_topic(topic, 1);
    }
    for rule in RULES {
        cluster.post("/faults", rule);
    }

    // These rules are younger, so they hold the retries. The test then sees the first attempts alone.
    let [lost, unsent, commit] = [
        json!({"api": "Produce", "topic": "lost"}),
        json!({"api": "Produce", "topic": "unsent"}),
        json!({"api": "EndTxn"}),
    ]
    .map(|selection| {
        let rule = json!({"match": selection, "delay_ms": 600_000});
        format!("/faults/{}", cluster.post("/faults", rule)["id"])
    });
    let broker = cluster.broker(1);
    let output = thread::scope(|scope| {
        let program = scope.spawn(move || run_client(&broker));
        let wait_for_retry = |fault: &str| {
            let is_held = || cluster.get(fault)["hits"] != 0;
            wait_until("a retry", || is_held() || program.is_finished());
        };
        let stored = [(lost, "lost"), (unsent, "unsent")].map(|(fault, topic)| {
            wait_for_retry(&fault);
            let stored = client.end_offset(topic, 0);
            cluster.delete(&fault);
            stored
        });
        wait_for_retry(&commit);
        transactions::wait_for_state(&mut client, "payments", "CompleteCommit");
        cluster.delete(&commit);
        let output = program.join().unwrap();
        assert_eq!(stored, [1, 0], "the records before the retries");
        output
    });
    assert!(output.starts_with(EXPECTED), "{output}");

    for fault in cluster.delete("/faults")["faults"].as_array().unwrap() {
        assert_eq!(fault["hits"], fault["count"], "{fault}");
    }
    let produced = |topic: &str, field: &str| {
        let journal = cluster.get(&format!("/requests?api=Produce&topic={topic}"));
        let requests = journal["requests"].as_array().unwrap().iter();
        Value::from_iter(requests.map(|request| request[field].clone()))
    };
    let error = ["NOT_ENOUGH_REPLICAS"];
    assert_eq!(produced("retried", "errors"), json!([error, error, []]));
    for topic in ["lost", "unsent"] {
        let outcomes = produced(topic, "outcome");
        assert_eq!(outcomes, json!(["disconnected", "responded"]), "{topic}");
    }
    let sent_ms = |topic| produced(topic, "time_ms")[0].as_i64().unwrap();
    assert!(sent_ms("throttled") - sent_ms("delayed") >= 300);
    assert!(sent_ms("refused") - sent_ms("throttled") >= 200);

    for topic in written {
        assert_eq!(client.end_offset(topic, 0), 1, "{topic}");
    }
    assert_eq!(client.end_offset("refused", 0), 0);
    assert_eq!(
        client.end_offset("committed", 0),
        2,
        "a record and a marker"
    );
    client.create_topic("forbidden", 1);
}

mod release {
    use super::*;

    #[test]
    fn java_meets_each_fault() {
        skip_unless_barnabas!();
        check(|broker| run_java_source("InjectedFaults.java", broker, &[]));
    }

    #[test]
    fn librdkafka_meets_each_fault() {
        skip_unless_barnabas!();
        check(|broker| run_python_script("injected_faults.py", broker, &[]));
    }
}
