//! Leaders and followers that freeze, lag, stop or lose their disk.

use std::fs;
use std::time::{Duration, Instant};

use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, ProduceResponse};
use kafka_protocol::records::Record;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles, create_request_on};
use protocol_tests::log_dirs::{SmallFileSystem, checkpoint_offset, move_replica, utf8};
use protocol_tests::measure::cpu_time;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::replicas::PATIENT;
use protocol_tests::slow_disk::{HeldCalls, HeldSyncs};
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::topics::delete_records;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wire::{encode_batch, frame, list_offsets, produce, record, topic_name};
use protocol_tests::{BrokerKind, skip_unless_barnabas};

const LEADER_NOT_AVAILABLE: i16 = 5;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const OFFSET_NOT_AVAILABLE: i16 = 78;
const TWO_IN_SYNC: &[(&str, &str)] = &[("min.insync.replicas", "2")];
/// With these options, a test fails if it depends on the timeout of a follower's fetch.
const LONG_POLLS: &[(&str, &str)] = &[
    ("replica.fetch.wait.max.ms", "500000"),
    ("replica.socket.timeout.ms", "600000"),
    ("replica.fetch.backoff.ms", "600000"),
];

/// A Produce request of version 10 with acks=all that does not time out.
fn patient_produce(value: &[u8]) -> Vec<u8> {
    frame(10, 1, &produce("t", -1, &[value]).with_timeout_ms(600_000))
}

#[test]
fn a_frozen_leader_acknowledges_nothing_after_it_was_replaced() {
    let mut cluster = Cluster::start_three_brokers(QUICK_FAILOVER);
    cluster.create_topic_on("t", &[&[1, 2, 3]], &[]);
    cluster.write("t", &["before"]);
    let old = cluster.leader("t", 0);
    let mut client = cluster.connect(old);
    cluster.freeze(old);
    cluster.write("t", &["meanwhile"]);

    // Without the controller, the old leader cannot learn of its successor before it appends.
    cluster.freeze(4);
    client.send(&patient_produce(b"lost")).unwrap();
    cluster.resume(old);
    cluster.wait_until("the old leader appends", || {
        cluster
            .replica(old, "t")
            .is_some_and(|it| it.log_end_offset >= 2)
    });
    cluster.resume(4);
    let (_, response): (_, ProduceResponse) = client.receive_response(10);
    let row = &response.responses[0].partition_responses[0];
    assert_eq!(row.error_code, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(
        cluster.equal_replicas("t").values(),
        ["before", "meanwhile"]
    );
}

#[test]
fn a_new_leader_is_named_to_waiting_producers_and_withholds_its_end_offset() {
    let mut cluster = Cluster::start_three_brokers(PATIENT);
    cluster.create_topic_on("t", &[&[1, 2, 3]], &[]);
    cluster.freeze(3);
    let mut client = cluster.connect(1);
    client.send(&patient_produce(b"a")).unwrap();
    cluster.wait_until("broker 2 has the uncommitted record", || {
        cluster
            .replica(2, "t")
            .is_some_and(|it| it.log_end_offset == 1 && it.values().is_empty())
    });
    cluster.move_partition("t", &[2, 1, 3]);
    let (_, response): (_, ProduceResponse) = client.receive_response(10);
    let row = &response.responses[0].partition_responses[0];
    assert_eq!(row.error_code, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(row.current_leader.leader_id.0, 2);

    let error = |version, timestamp| {
        let response = cluster
            .connect(2)
            .call(version, &list_offsets("t", 0, timestamp));
        response.topics[0].partitions[0].error_code
    };
    cluster.wait_until("broker 2 leads", || error(7, -2) == 0);
    assert_eq!([error(7, -1), error(7, 0)], [OFFSET_NOT_AVAILABLE; 2]);
    assert_eq!(error(4, -1), LEADER_NOT_AVAILABLE);
    cluster.resume(3);
    assert_eq!(cluster.equal_replicas("t").high_watermark, 1);
}

#[test]
fn a_new_partition_does_not_wait_for_a_held_fetch() {
    // A fetcher of Apache Kafka waits for its response.
    skip_unless_barnabas!();
    let cluster = Cluster::start_three_brokers(&[PATIENT, LONG_POLLS].concat());
    for topic in ["a", "b", "c"] {
        cluster.create_topic_on(topic, &[&[1, 2, 3]], &[]);
        cluster.write(topic, &["first"]);
    }
    for topic in ["a", "b", "c"] {
        cluster.move_partition(topic, &[2, 1, 3]);
        cluster.write(topic, &["second"]);
    }
}

fn metric(port: MetricsEndpoint, name: &str) -> u64 {
    let text = port.text();
    let mut samples = text.lines().filter(|line| line.starts_with("kafka_"));
    let value = samples.find_map(|line| Some(line.split_once(&format!("_{name} "))?.1));
    value.expect("the metric exists").parse().unwrap()
}

#[test]
fn a_follower_with_a_slow_disk_leaves_the_isr_and_returns() {
    // Apache Kafka has its metrics in JMX.
    skip_unless_barnabas!();
    let mut cluster =
        Cluster::prepare_three_brokers(&[PATIENT[0], ("replica.lag.time.max.ms", "5000")]);
    let port = MetricsEndpoint::enable(cluster.node_mut(1));
    cluster.start_all();
    cluster.create_topic_on(
        "t",
        &[&[1, 2, 3]],
        &[TWO_IN_SYNC[0], ("flush.messages", "1")],
    );
    let segment = cluster
        .node(3)
        .log_dir()
        .join("t-0/00000000000000000000.log");
    let syncs = HeldSyncs::start(cluster.node(3), &[segment]);
    cluster.write("t", &["a"]);
    cluster.wait_for_isr("t", &[1, 2]);
    cluster.write("t", &["b"]);
    for name in [
        "leadercount",
        "underreplicatedpartitions",
        "atminisrpartitioncount",
        "isrshrinks_total",
    ] {
        cluster.wait_until(name, || metric(port, name) > 0);
    }
    syncs.release();
    assert_eq!(cluster.equal_replicas("t").values(), ["a", "b"]);
    cluster.wait_until("the ISR is whole", || {
        metric(port, "underreplicatedpartitions") == 0
    });
    cluster.wait_until("an expansion", || metric(port, "isrexpands_total") > 0);
}

#[test]
fn a_controller_counts_fenced_brokers_and_offline_partitions() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(&[]);
    let port = MetricsEndpoint::enable(cluster.node_mut(4));
    cluster.start_all();
    cluster.create_topic_on("t", &[&[1], &[1], &[2]], &[]);
    let counts = || {
        [
            "activecontrollercount",
            "fencedbrokercount",
            "offlinepartitionscount",
        ]
        .map(|name| metric(port, name))
    };
    assert_eq!(counts(), [1, 0, 0]);
    cluster.stop(1);
    cluster.wait_until("broker 1 is missed", || counts() == [1, 1, 2]);
}

/// This also covers `min.insync.replicas` with `acks=all`, which other brokers got wrong.
#[test]
fn below_the_minimum_isr_nothing_is_committed_and_the_last_follower_stays_eligible() {
    let mut cluster = Cluster::start_three_brokers(&[]);
    cluster.create_topic_on("t", &[&[1, 2, 3]], TWO_IN_SYNC);
    cluster.stop(3);
    cluster.write("t", &["committed"]);
    cluster.stop(2);
    cluster.wait_for_isr("t", &[1]);
    let mut leader = cluster.connect(1);
    assert_eq!(leader.try_produce("t", b"refused"), NOT_ENOUGH_REPLICAS);
    assert_eq!(leader.produce("t", 1, &[b"invisible"]), 1);
    assert_eq!(leader.end_offset("t", 0), 1);
    let topic = TopicRequest::default().with_name(topic_name("t"));
    let response = leader.call(
        0,
        &DescribeTopicPartitionsRequest::default().with_topics(vec![topic]),
    );
    let eligible = &response.topics[0].partitions[0].eligible_leader_replicas;
    assert_eq!(*eligible, Some(vec![2.into()]));

    cluster.stop(1);
    assert_eq!(
        checkpoint_offset(cluster.node(1), "replication-offset-checkpoint", "t"),
        1
    );
    cluster.restart(3);
    cluster.wait_for_partitions("t", |states| states[0].leader == -1);
    cluster.restart(2);
    assert_eq!(cluster.leader("t", 0), 2);
    cluster.write("t", &["later"]);
    cluster.restart(1);
    assert_eq!(cluster.equal_replicas("t").values(), ["committed", "later"]);
}

#[test]
fn replicas_on_a_full_disk_leave_the_isr_at_once_and_return() {
    // Apache Kafka takes the directory offline and stops.
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(PATIENT);
    let metadata = cluster.node(1).directory().join("metadata");
    cluster
        .node_mut(1)
        .set_option("metadata.log.dir", utf8(&metadata));
    let Some(disk) = SmallFileSystem::mount(&cluster.node(1).log_dir(), "16m") else {
        return;
    };
    cluster.start_all();
    let topics = [("led", [1, 2, 3]), ("followed", [2, 1, 3])];
    for (topic, replicas) in topics {
        cluster.create_topic_on(topic, &[&replicas], TWO_IN_SYNC);
        cluster.write(topic, &["small"]);
    }
    disk.fill();
    let large = "x".repeat(100_000);
    for (topic, _) in topics {
        cluster.write(topic, &[&large]);
        cluster.wait_for_isr(topic, &[2, 3]);
    }
    disk.free();
    for (topic, _) in topics {
        cluster.move_partition(topic, &[1, 2, 3]);
        cluster.write(topic, &["again"]);
        assert!(cluster.equal_replicas(topic).values() == ["small", &large, "again"]);
    }
}

#[test]
fn a_leader_that_cannot_create_its_log_is_replaced_and_returns() {
    skip_unless_barnabas!();
    let cluster = Cluster::start_three_brokers(PATIENT);
    let obstacle = cluster.node(1).log_dir().join("t-0");
    fs::write(&obstacle, "a file in the place of the directory").unwrap();
    let request = create_request_on("t", &[&[1, 2, 3]], TWO_IN_SYNC);
    assert_eq!(cluster.connect(2).call(7, &request).topics[0].error_code, 0);
    cluster.wait_for_isr("t", &[2, 3]);
    cluster.write("t", &["a"]);
    fs::remove_file(obstacle).unwrap();
    cluster.move_partition("t", &[1, 2, 3]);
    cluster.write("t", &["b"]);
    assert_eq!(cluster.equal_replicas("t").values(), ["a", "b"]);
}

/// These releases make followers use versions 13, 15 and 17 of Fetch.
#[test]
fn brokers_replicate_and_fail_over_at_older_metadata_versions() {
    for release in ["3.3-IV3", "3.6-IV2", "3.9-IV0"] {
        let mut cluster = Cluster::prepare_three_brokers(&[SHORT_SESSION]);
        cluster
            .node(4)
            .format_with_kafka_storage(&["--release-version", release]);
        cluster.start_all();
        cluster.create_topic_on("t", &[&[1, 2, 3]], TWO_IN_SYNC);
        cluster.write("t", &["a"]);
        cluster.kill(1);
        cluster.write("t", &["b"]);
        cluster.restart(1);
        cluster.move_partition("t", &[1, 2, 3]);
        assert_eq!(
            cluster.equal_replicas("t").values(),
            ["a", "b"],
            "{release}"
        );
    }
}

#[test]
fn a_broker_with_a_new_disk_fetches_everything_again() {
    let mut cluster = Cluster::start_three_brokers(&[SHORT_SESSION]);
    cluster.create_topic_on("t", &[&[1, 2, 3]], TWO_IN_SYNC);
    cluster.write("t", &["a"]);
    cluster.kill(1);
    fs::remove_dir_all(cluster.node(1).log_dir()).unwrap();
    cluster.restart(1);
    cluster.move_partition("t", &[1, 2, 3]);
    cluster.write("t", &["b"]);
    assert_eq!(cluster.equal_replicas("t").values(), ["a", "b"]);
}

#[test]
fn a_follower_whose_directory_fails_delays_no_commit() {
    // Apache Kafka would refuse the restarted broker until its long session has ended.
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(PATIENT);
    let node = cluster.node_mut(1);
    let dirs = [node.log_dir(), node.directory().join("other")];
    node.set_option(
        "log.dirs",
        &format!("{},{}", utf8(&dirs[0]), utf8(&dirs[1])),
    );
    cluster.start_all();
    cluster.create_topic_on("t", &[&[2, 1, 3]], TWO_IN_SYNC);
    cluster.write("t", &["a"]);
    assert_eq!(
        move_replica(&mut cluster.connect(1), "t", utf8(&dirs[1])),
        0
    );
    cluster.wait_until("the replica has moved", || !dirs[0].join("t-0").exists());
    let away = dirs[1].with_extension("away");
    fs::rename(&dirs[1], &away).unwrap();
    // The first batch of a new epoch needs a file in the directory.
    cluster.move_partition("t", &[3, 1, 2]);
    cluster.write("t", &["b"]);
    cluster.wait_for_isr("t", &[2, 3]);
    cluster.stop(1);
    fs::rename(&away, &dirs[1]).unwrap();
    cluster.restart(1);
    assert_eq!(cluster.equal_replicas("t").values(), ["a", "b"]);
}

#[test]
fn producers_that_wait_for_an_offline_partition_delay_no_other_transaction() {
    skip_unless_barnabas!();
    // With these times, a request that queues behind the waiting ones gets no response.
    let mut cluster = Cluster::prepare_three_brokers(&[
        ("add.partitions.to.txn.retry.backoff.max.ms", "600000"),
        ("add.partitions.to.txn.retry.backoff.ms", "200"),
        ("request.timeout.ms", "600000"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ]);
    cluster.start_nodes(&[1, 4]);
    let mut coordinator = cluster.connect(1);
    let mut init =
        |id: &str| TransactionalProducer::init(&mut coordinator, id, TransactionVersion::V2);
    let mut unrelated = init("unrelated");
    let mut producers: Vec<_> = (0..40).map(|it| init(&format!("p{it}"))).collect();
    cluster.start_all();
    cluster.create_topic_on("online", &[&[2]], &[]);
    cluster.create_topic_on("offline", &[&[3]], &[]);
    for producer in &mut producers {
        producer.send(&mut cluster.connect(3), "offline", 0, "a");
    }
    cluster.stop(3);
    let mut waiting = Vec::new();
    for producer in &mut producers {
        producer.commit(&mut coordinator);
        let mut request = produce("online", -1, &[]);
        request.transactional_id = Some(producer.transactional_id.clone());
        request.topic_data[0].partition_data[0].records = Some(encode_batch(&[Record {
            transactional: true,
            producer_id: producer.id.0,
            producer_epoch: producer.epoch,
            sequence: 0,
            ..record(0, b"b")
        }]));
        let mut client = cluster.connect(2);
        client.send(&frame(12, 1, &request)).unwrap();
        waiting.push(client);
    }
    for _ in 0..3 {
        unrelated.send(&mut cluster.connect(2), "online", 0, "c");
        unrelated.commit(&mut coordinator);
    }
}

#[test]
fn a_hanging_write_of_a_follower_does_not_stall_its_controller() {
    skip_unless_barnabas!();
    let options = [("replica.lag.time.max.ms", "3000")];
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], &options);
    for id in cluster.ids() {
        cluster.node_mut(id).set_env("TOKIO_WORKER_THREADS", "1");
    }
    cluster.start_all();
    let active = cluster.active_controller();
    let healthy = [active % 3 + 1, (active + 1) % 3 + 1];
    cluster.create_topic_on("t", &[&[healthy[0], healthy[1], active]], &[]);
    cluster.write("t", &["before"]);
    cluster.equal_replicas("t");
    let segment = cluster
        .node(active)
        .log_dir()
        .join("t-0/00000000000000000000.log");
    let held = HeldCalls::start(cluster.node(active), "pwritev,pwrite64", &[segment]);
    cluster.write("t", &["meanwhile"]);
    cluster.create_topic_on("new", &[&[active]], &[]);
    cluster.write("new", &["a"]);
    held.release();
    cluster.wait_until_in_sync("t");
}

mod release {
    use super::*;

    #[test]
    fn a_follower_does_not_hold_each_of_many_pipelined_writes() {
        const WRITES: u32 = 800;
        const HOLD: Duration = Duration::from_millis(25);
        let cluster = Cluster::start_three_brokers(PATIENT);
        cluster.create_topic_on("t", &[&[1, 2]], &[]);
        let mut follower = cluster.connect(2);
        let started = Instant::now();
        let requests: Vec<_> = (0..WRITES).flat_map(|_| patient_produce(b"a")).collect();
        follower.send(&requests).unwrap();
        for _ in 0..WRITES {
            let (_, response): (_, ProduceResponse) = follower.receive_response(10);
            let row = &response.responses[0].partition_responses[0];
            assert_eq!(row.error_code, NOT_LEADER_OR_FOLLOWER);
        }
        assert!(started.elapsed() < HOLD * WRITES);
    }
}

mod release_alone {
    use super::*;

    #[test]
    fn idle_partitions_cost_a_leader_little_and_are_replicated_when_they_change() {
        skip_unless_barnabas!();
        let cluster = Cluster::start_three_brokers(&[PATIENT, LONG_POLLS].concat());
        cluster.create_topic_on("busy", &[&[1, 2]], &[]);
        let cost_of_writes = || {
            cluster.write("busy", &["the follower has connected"]);
            let pid = cluster.node(1).process().pid();
            let mut client = cluster.connect(1);
            let before = cpu_time(pid).unwrap();
            for _ in 0..2000 {
                client.produce("busy", -1, &[b"value"]);
            }
            cpu_time(pid).unwrap() - before
        };
        let alone = cost_of_writes();
        cluster.create_topic_on("idle", &[&[1, 2][..]; 1000], &[]);
        cluster.write("idle", &["a"]);

        // Each change of the idle partition follows a time in which fetches have skipped it.
        let first = cost_of_writes();
        assert_eq!(cluster.connect(1).produce("idle", -1, &[b"b"]), 1);
        let second = cost_of_writes();
        assert_eq!(delete_records(&mut cluster.connect(1), "idle", 1), (0, 1));
        let beside_idle = first.min(second);
        println!("{alone:?} alone, {beside_idle:?} beside idle partitions");
        assert!(beside_idle < 6 * alone);
    }
}
