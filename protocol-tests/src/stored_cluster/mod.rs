//! The cluster of three nodes that `scripts/release-folder` stores for a release, and a test opens.
//!
//! - [`store`] fills a cluster and archives its directories.
//! - [`describe`] lists what clients read from it.
//! - [`tiered`] and [`schemas`] write and describe what only releases from 0.5.0 on have.
//! - [`backup`] saves the backup that releases from 0.6.0 on have.
//!
//! Each stored transaction has an id such as `on-2.v1.open-commit.late.0`: its topic, its version, its
//! outcome, and whether it began before or after a rolling restart. It has written its id to that
//! topic, and sent [`OFFSET`] for the group of the same name.

pub mod backup;
mod contents;
pub mod schemas;
pub mod tiered;
mod writing;

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};

use kafka_protocol::messages::ListTransactionsRequest;

pub use self::contents::describe;
pub use self::writing::store;
use crate::BrokerKind;
use crate::acls::{ALLOW_EVERYONE, AUTHORIZER};
use crate::cluster::{Cluster, Discovery, Roles};
use crate::failure::time_limit;
use crate::log_dirs::names_in;
use crate::transactions::{
    TransactionVersion, TransactionalProducer, find_coordinator, wait_for_state,
};
use crate::wait::{LIMIT, poll};
use crate::wire::Connection;

/// The topics, of which each has the node with its number as the preferred leader.
pub const TOPICS: [&str; 3] = ["on-1", "on-2", "on-3"];
const INTERNAL_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
pub const OFFSET: i64 = 7;

/// Each phase has a user and a client id of its name, a topic `denied-PHASE` that only this user may
/// describe, and the groups `share-PHASE` and `streams-PHASE`. The metadata of the first phase is in
/// a snapshot, and that of the second only in the log.
pub const PHASES: [&str; 2] = ["early", "late"];
pub const PASSWORD: &str = "secret";

/// The topic of the groups. Of its records 0 to 4, each share group has released 1 and 4, rejected 3
/// and accepted the others.
pub const QUEUE: &str = "queue";

/// Below the range of [`crate::ports::free_port`].
const CONTROLLER_PORT: u16 = 7793;

/// Nothing may expire or time out, since the data is read for years.
const OPTIONS: &[(&str, &str)] = &[
    ("log.retention.ms", "-1"),
    ("log.cleaner.enable", "false"),
    ("log.index.size.max.bytes", "8192"),
    ("metadata.max.retention.ms", "-1"),
    ("offsets.retention.minutes", "2147483647"),
    ("offsets.topic.num.partitions", "3"),
    // With equal counts, the coordinators of an id would be on one node for all ids or for none.
    ("transaction.state.log.num.partitions", "4"),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "2147483647",
    ),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    AUTHORIZER,
    ALLOW_EVERYONE,
    ("auto.leader.rebalance.enable", "false"),
    ("broker.session.timeout.ms", "6000"),
    ("broker.heartbeat.interval.ms", "500"),
];

/// Returns three stopped nodes with static voters, which accept directories with any cluster id.
pub fn prepare_cluster() -> Cluster {
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], OPTIONS);
    for id in cluster.ids() {
        cluster.node_mut(id).set_env("CLUSTER_ID", "");
    }
    cluster
}

/// Makes the nodes take their voters from the metadata log. That log has their addresses, so these
/// are fixed, on loopback hosts that no other test uses. The returned socket reserves them.
pub fn use_dynamic_voters(cluster: &mut Cluster) -> UdpSocket {
    cluster.set_discovery(Discovery::InitialControllers);
    for id in cluster.ids() {
        cluster.set_host(id, &format!("127.78.0.{id}"));
        cluster.set_controller_port(id, CONTROLLER_PORT);
    }
    let reservation = poll(4 * LIMIT, || {
        UdpSocket::bind(("127.78.0.1", CONTROLLER_PORT)).ok()
    });
    reservation.unwrap_or_else(|| time_limit("another process has the addresses of the voters"))
}

pub fn archive(release: &Path, id: i32) -> PathBuf {
    release.join(format!("node-{id}.tar.gz"))
}

pub fn has_metadata_snapshot(cluster: &Cluster, id: i32) -> bool {
    let names = names_in(&cluster.node(id).log_dir().join("__cluster_metadata-0"));
    let is_snapshot = |name: &String| name.ends_with(".checkpoint");
    let mut snapshots = names.into_iter().filter(is_snapshot);
    snapshots.any(|name| !name.starts_with(&"0".repeat(20)))
}

pub fn wait_until_in_sync(cluster: &Cluster) {
    for topic in TOPICS.into_iter().chain(INTERNAL_TOPICS) {
        cluster.wait_until_in_sync(topic);
    }
}

pub fn topic_of(id: &str) -> &str {
    id.split('.').next().unwrap()
}

pub fn version_of(id: &str) -> TransactionVersion {
    if id.contains(".v1.") {
        TransactionVersion::V1
    } else {
        TransactionVersion::V2
    }
}

/// Ends a transaction as its id says, and waits for its markers.
pub fn end(client: &mut Connection, producer: &mut TransactionalProducer) {
    let id = producer.transactional_id.to_string();
    let (commits, state) = if id.contains("commit") {
        (true, "CompleteCommit")
    } else {
        (false, "CompleteAbort")
    };
    producer.end(client, commits);
    wait_for_state(client, &id, state);
}

pub fn coordinator_of(cluster: &Cluster, key_type: i8, id: &str) -> Connection {
    let node = find_coordinator(&mut Connection::open(cluster.any_broker()), key_type, id);
    Connection::open(cluster.node(node))
}

pub fn leader_of(cluster: &Cluster, topic: &str) -> Connection {
    Connection::open(cluster.node(cluster.leader(topic, 0)))
}

/// All transactional ids with their producer ids.
pub fn transactions(cluster: &Cluster) -> BTreeMap<String, i64> {
    let of_node = |id| {
        let response = cluster.wait_for("the transactions are loaded", || {
            let response = cluster.try_call(id, 0, &ListTransactionsRequest::default());
            response.filter(|it| it.error_code == 0)
        });
        response.transaction_states
    };
    let all = cluster.ids().into_iter().flat_map(of_node);
    all.map(|it| (it.transactional_id.to_string(), it.producer_id.0))
        .collect()
}
