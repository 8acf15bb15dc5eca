//! Three nodes, of which any answers, under kills, freezes and compaction.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use protocol_tests::broker::BrokerKind;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::registry::{Registry, numbered_schema};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::set_option;
use protocol_tests::wait::{pause, wait_until};
use protocol_tests::wire::Connection;

use super::records::TOPIC;

fn start_cluster() -> (Cluster, BTreeMap<i32, Registry>) {
    let options = [
        QUICK_FAILOVER,
        &[
            ("offsets.topic.replication.factor", "3"),
            ("log.cleaner.backoff.ms", "50"),
        ],
    ]
    .concat();
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], &options);
    let registries = cluster
        .ids()
        .into_iter()
        .map(|id| (id, Registry::enable(cluster.node_mut(id))));
    let registries: BTreeMap<_, _> = registries.collect();
    cluster.start_all();
    registries.values().for_each(Registry::wait_until_open);
    (cluster, registries)
}

/// Registers schemas, and deletes every second one for good. Returns each acknowledged id with its number.
fn keep_writing(
    registry: &Registry,
    next: &AtomicUsize,
    is_over: &AtomicBool,
) -> Vec<(i64, usize)> {
    let mut acknowledged = Vec::new();
    while !is_over.load(Relaxed) {
        let number = next.fetch_add(1, Relaxed);
        let reply = registry.try_call(
            &format!("POST /subjects/s{number}/versions"),
            &json!({"schema": numbered_schema(number)}),
        );
        let Some(reply) = reply.ok().filter(|it| it.status < 500) else {
            pause(Duration::from_millis(100));
            continue;
        };
        acknowledged.push((reply.expect_success()["id"].as_i64().unwrap(), number));
        for query in ["", "?permanent=true"].iter().filter(|_| number % 2 == 1) {
            let _ = registry.try_call(&format!("DELETE /subjects/s{number}{query}"), &Value::Null);
        }
    }
    acknowledged
}

#[test]
fn writers_on_all_nodes_under_kills_and_compaction() {
    skip_unless_barnabas!();
    let (mut cluster, registries) = start_cluster();
    registries[&1].register("first", r#""int""#);
    cluster.wait_until_in_sync(TOPIC);
    let mut client = Connection::open(cluster.node(cluster.leader(TOPIC, 0)));
    for (name, value) in [
        ("segment.ms", "100"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "2000"),
    ] {
        set_option(&mut client, TOPIC, name, value);
    }
    let next = AtomicUsize::new(0);
    let is_over = AtomicBool::new(false);
    let acknowledged: Vec<_> = thread::scope(|scope| {
        let writers = Vec::from_iter(
            registries
                .values()
                .map(|it| scope.spawn(|| keep_writing(it, &next, &is_over))),
        );
        let faults = scope.spawn(|| {
            for _ in 0..4 {
                let goal = next.load(Relaxed) + 30;
                wait_until("the writers advance", || next.load(Relaxed) > goal);
                let leader = cluster.leader(TOPIC, 0);
                cluster.kill(leader);
                cluster.restart(leader);
                cluster.wait_until_in_sync(TOPIC);
            }
            cluster.ids().into_iter().for_each(|id| cluster.kill(id));
            cluster.start_all();
            let goal = next.load(Relaxed) + 60;
            wait_until("the writers advance", || next.load(Relaxed) > goal);
        });
        let ended = faults.join();
        is_over.store(true, Relaxed);
        ended.unwrap();
        writers
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    });
    assert!(cluster.ids().iter().any(|id| {
        cluster
            .node(*id)
            .output()
            .contains("a log is compacted partition=_schemas-0")
    }));
    assert_eq!(
        BTreeMap::from_iter(acknowledged.clone()).len(),
        acknowledged.len(),
        "an id was given twice"
    );
    assert!(acknowledged.len() > 30);
    registries.values().for_each(Registry::wait_until_open);
    for (id, number) in acknowledged.into_iter().filter(|it| it.1 % 2 == 0) {
        let registry = registries.values().nth(number % 3).unwrap();
        assert_eq!(
            registry.get(&format!("/schemas/ids/{id}"))["schema"],
            numbered_schema(number)
        );
    }
}

#[test]
fn a_deposed_leader_never_denies_a_schema_or_gives_its_id_again() {
    skip_unless_barnabas!();
    let (mut cluster, registries) = start_cluster();
    registries[&1].register("first", r#""int""#);
    cluster.wait_until_in_sync(TOPIC);
    let deposed = cluster.leader(TOPIC, 0);
    let mut sessions = [(); 2].map(|()| registries[&deposed].connect().unwrap());
    for session in &mut sessions {
        session
            .try_call("GET /schemas/ids/1", &Value::Null)
            .unwrap()
            .expect_success();
    }
    cluster.freeze(deposed);
    let other = &registries[&(deposed % 3 + 1)];
    wait_until("another node leads", || {
        other.code(
            "POST /subjects/second/versions",
            &json!({"schema": "\"long\""}),
        ) == 0
    });
    let [mut reader, mut writer] = sessions;
    thread::scope(|scope| {
        let read =
            scope.spawn(move || reader.try_call("GET /schemas/ids/2", &Value::Null).unwrap());
        let written = scope.spawn(move || {
            writer
                .try_call(
                    "POST /subjects/third/versions",
                    &json!({"schema": "\"bytes\""}),
                )
                .unwrap()
        });
        // The requests are then the first thing that the node sees.
        pause(Duration::from_millis(200));
        cluster.resume(deposed);
        assert_eq!(read.join().unwrap().expect_success()["schema"], "\"long\"");
        assert_eq!(written.join().unwrap().expect_success()["id"], 3);
    });
}

#[test]
fn a_leader_without_the_option_serves_the_others() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 2], &[]);
    let registry = Registry::enable(cluster.node_mut(1));
    cluster.start_all();
    cluster.create_topic_on(TOPIC, &[&[2]], &[("cleanup.policy", "compact")]);
    registry.wait_until_open();
    assert_eq!(registry.register("s", r#""int""#), 1);
    assert_eq!(registry.code("GET /schemas/ids/2", &Value::Null), 40403);
    assert!(
        cluster
            .node(2)
            .wait_for_log("registered a schema")
            .contains("User:ANONYMOUS")
    );
}
