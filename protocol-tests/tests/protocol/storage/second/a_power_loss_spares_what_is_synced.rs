//! Nodes on disks that lose power, and the syncs that protect them.

use kafka_protocol::messages::ProduceResponse;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::power::Disks;
use protocol_tests::slow_disk::HeldSyncs;
use protocol_tests::tools::{kcat, read_with_kcat};
use protocol_tests::topics::delete_records;
use protocol_tests::transactions::TransactionVersion::{V1, V2};
use protocol_tests::transactions::{TransactionalProducer, stable_offset, wait_for_state};
use protocol_tests::wire::{Connection, frame, produce};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

const SYNC_ALL: (&str, &str) = ("log.flush.interval.messages", "1");
const TWO_IN_SYNC: (&str, &str) = ("min.insync.replicas", "2");

fn on_disks(nodes: usize, options: &[(&str, &str)], test: impl FnOnce(&mut Cluster, &Disks)) {
    skip_unless_barnabas!();
    let nodes = vec![(BrokerKind::Barnabas, Roles::Both); nodes];
    let mut cluster = Cluster::prepare(&nodes, options);
    if let Some(disks) = Disks::mount(&cluster, &cluster.ids()) {
        cluster.start_all();
        test(&mut cluster, &disks);
    }
}

#[test]
fn two_of_three_nodes_return_with_all_records_commits_and_deletions() {
    on_disks(
        3,
        &[QUICK_FAILOVER, &[SYNC_ALL, TWO_IN_SYNC]].concat(),
        |cluster, disks| {
            cluster.create_topic_on("t", &[&[3, 1, 2]], &[]);
            cluster.write("t", &["deleted", "kept"]);
            cluster.commit("g", "t", 2);
            assert_eq!(
                delete_records(&mut cluster.connect(cluster.leader("t", 0)), "t", 1),
                (0, 1)
            );
            disks.cut_power(cluster, &[1, 2, 3]);
            cluster.start_nodes(&[1, 2]);
            cluster.wait_for_isr("t", &[1, 2]);
            cluster.write("t", &["new"]);
            assert_eq!(read_with_kcat(cluster.node(1), "t", "%s "), b"kept new ");
            assert_eq!(cluster.committed("g", "t"), 2);
            assert!(
                [1, 2]
                    .iter()
                    .all(|id| !cluster.node(*id).output().contains("data_at_risk"))
            );
        },
    );
}

#[test]
fn two_nodes_serve_a_tiered_topic_that_has_the_option_itself() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let own = [
        TWO_IN_SYNC,
        ("remote.log.storage.url", &url),
        ("remote.log.manager.task.interval.ms", "50"),
    ];
    on_disks(3, &[QUICK_FAILOVER, &own].concat(), |cluster, disks| {
        let options = [
            ("flush.messages", "1"),
            ("remote.storage.enable", "true"),
            ("local.retention.ms", "1"),
        ];
        cluster.create_topic_on("t", &[&[3, 1, 2]], &options);
        cluster.write("t", &["remote"]);
        cluster.wait_until("the record has left the disk", || {
            cluster
                .connect(cluster.leader("t", 0))
                .local_start_offset("t")
                == 1
        });
        disks.cut_power(cluster, &[1, 2, 3]);
        cluster.start_nodes(&[1, 2]);
        cluster.wait_for_isr("t", &[1, 2]);
        cluster.write("t", &["new"]);
        assert_eq!(read_with_kcat(cluster.node(1), "t", "%s "), b"remote new ");
    });
}

#[test]
fn a_follower_that_has_kept_more_than_the_last_leader_is_elected() {
    on_disks(3, &[TWO_IN_SYNC], |cluster, disks| {
        cluster.create_topic_on("t", &[&[1, 2, 3]], &[]);
        cluster.write("t", &["kept"]);
        disks.write_back(3);
        disks.cut_power(cluster, &[1, 2, 3]);
        cluster.start_all();
        assert_eq!(cluster.equal_replicas("t").values(), ["kept"]);
    });
}

#[test]
fn the_option_of_a_topic_keeps_its_transactions_whole() {
    on_disks(1, &[], |cluster, disks| {
        cluster.create_topic("t", 1, 1, &[("flush.messages", "1")]);
        let client = &mut cluster.connect(1);
        let mut producer = TransactionalProducer::init(client, "p", V2);
        disks.write_back(1);
        producer.send(client, "t", 0, "old");
        producer.send_offset(client, "g", "t", 1);
        producer.commit(client);
        producer.send(client, "t", 0, "continued");
        disks.cut_power(cluster, &[1]);
        cluster.start_all();
        let client = &mut cluster.connect(1);
        assert_eq!(stable_offset(client, "g", "t"), Some(1));
        producer.commit(client);
        wait_for_state(client, "p", "CompleteCommit");
        assert_eq!(
            read_with_kcat(cluster.node(1), "t", "%s "),
            b"old continued "
        );
    });
}

#[test]
fn an_abort_of_version_1_holds_without_any_option() {
    on_disks(1, &[], |cluster, disks| {
        cluster.create_topic("t", 1, 1, &[]);
        let client = &mut cluster.connect(1);
        let mut producer = TransactionalProducer::init(client, "p", V1);
        producer.send(client, "t", 0, "aborted");
        disks.write_back(1);
        producer.abort(client);
        disks.cut_power(cluster, &[1]);
        cluster.start_all();
        let client = &mut cluster.connect(1);
        producer.send(client, "t", 0, "new");
        producer.commit(client);
        wait_for_state(client, "p", "CompleteCommit");
        assert_eq!(read_with_kcat(cluster.node(1), "t", "%s "), b"new ");
    });
}

#[test]
fn librdkafka_skips_no_record_behind_a_lost_tail() {
    on_disks(1, &[], |cluster, disks| {
        cluster.create_topic("t", 1, 1, &[]);
        cluster.write("t", &["read"]);
        cluster.commit("g", "t", 3);
        disks.write_back(1);
        cluster.write("t", &["lost", "lost"]);
        disks.cut_power(cluster, &[1]);
        cluster.start_all();
        cluster.write("t", &["a", "b", "c"]);
        assert_eq!(
            kcat(cluster.node(1), &["-G", "g", "-e", "-q", "t"]),
            b"a\nb\nc\n"
        );
    });
}

#[test]
fn the_partitions_of_a_request_and_of_a_connection_sync_side_by_side() {
    const PARTITIONS: i32 = 48;
    skip_unless_barnabas!();
    let broker = Broker::start_with(&[SYNC_ALL]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", PARTITIONS);
    let request = |indexes: std::ops::Range<i32>| {
        let mut request = produce("t", -1, &[b"x"]);
        let data = &mut request.topic_data[0].partition_data;
        *data = indexes.map(|it| data[0].clone().with_index(it)).collect();
        request
    };
    client.call(9, &request(0..PARTITIONS));
    let segment = |index| broker.log_dir().join(format!("t-{index}/{:020}.log", 0));
    let held = HeldSyncs::start(&broker, &Vec::from_iter((0..PARTITIONS).map(segment)));
    let requests = [0..46, 46..47, 47..48].map(request);
    client
        .send(&requests.map(|it| frame(9, 1, &it)).concat())
        .unwrap();
    // The line of the last call may be incomplete.
    broker.wait_until("all syncs have begun", || held.count() >= 47);
    held.release();
    for _ in 0..3 {
        let (_, response) = client.receive_response::<ProduceResponse>(9);
        let results = &response.responses[0].partition_responses;
        assert!(
            results
                .iter()
                .all(|it| (it.error_code, it.base_offset) == (0, 1))
        );
    }
}
