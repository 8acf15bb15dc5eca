//! MirrorMaker 2 with Barnabas as its source and as its target.

use protocol_tests::broker::free_port;
use protocol_tests::mirror_maker;

use super::kills::{check_copy, start_cluster, start_producer};

#[test]
fn it_copies_each_record_once_while_nodes_are_killed() {
    let mut cluster = start_cluster(&["input", "a.input"]);
    let directory = tempfile::tempdir().unwrap();
    // Both names stand for the same cluster, so that each kill hits both sides.
    let properties = format!(
        "clusters = a, b
        a.bootstrap.servers = {servers}
        b.bootstrap.servers = {servers}
        a->b.enabled = true
        a->b.topics = input
        emit.heartbeats.enabled = false
        b.exactly.once.source.support = enabled
        a.consumer.isolation.level = read_committed
        dedicated.mode.enable.internal.rest = true
        listeners = http://127.0.0.1:{port}
        ",
        servers = cluster.bootstrap(),
        port = free_port(),
    );
    let copier = mirror_maker::start(directory.path(), &properties, 3);
    let producer = start_producer(&cluster, "input");
    check_copy(
        &mut cluster,
        producer,
        |it| it.to_string(),
        &copier,
        "a.input",
    );
}
