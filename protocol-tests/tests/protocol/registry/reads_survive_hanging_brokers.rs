//! Reads while nodes are frozen. No session and no replica expires in these tests, so a read that
//! waits for such a node fails.

use std::thread;

use serde_json::{Value, json};

use protocol_tests::broker::BrokerKind;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::wait_until;

use super::records::TOPIC;

const NONE: &Value = &Value::Null;
const NO_EXPIRY: [(&str, &str); 2] = [
    ("broker.session.timeout.ms", "600000"),
    ("replica.lag.time.max.ms", "600000"),
];

/// Three brokers, of which the first is the controller and leads the topic.
fn prepare(options: &[(&str, &str)]) -> (Cluster, [Registry; 3]) {
    let nodes = [Roles::Both, Roles::Broker, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, &[&NO_EXPIRY[..], options].concat());
    let registries = [1, 2, 3].map(|id| Registry::enable(cluster.node_mut(id)));
    (cluster, registries)
}

fn start(cluster: &mut Cluster, registries: &[Registry], replicas: &[i32]) {
    cluster.start_all();
    let options = [("cleanup.policy", "compact"), ("min.insync.replicas", "2")];
    cluster.create_topic_on(TOPIC, &[replicas], &options);
    registries.iter().for_each(Registry::wait_until_open);
}

#[test]
fn the_leader_reads_beside_a_write_that_waits_for_its_followers() {
    skip_unless_barnabas!();
    let (mut cluster, registries) = prepare(&[]);
    start(&mut cluster, &registries, &[1, 2, 3]);
    let [leader, follower, _] = &registries;
    assert_eq!(leader.register("a", r#""int""#), 1);
    let log = cluster
        .node(1)
        .log_dir()
        .join(format!("{TOPIC}-0/{:020}.log", 0));
    let size = || log.metadata().unwrap().len();
    let before = size();

    cluster.freeze(3);
    thread::scope(|scope| {
        let write = scope.spawn(|| leader.register("b", r#""long""#));
        wait_until("the leader has appended the schema", || size() > before);
        assert_eq!(follower.get("/subjects"), json!(["a"]));
        assert_eq!(follower.code("GET /schemas/ids/2", NONE), 40403);
        cluster.freeze(2);
        assert_eq!(leader.get("/subjects/a/versions/latest")["id"], 1);
        cluster.resume(2);
        cluster.resume(3);
        assert_eq!(write.join().unwrap(), 2);
    });
}
