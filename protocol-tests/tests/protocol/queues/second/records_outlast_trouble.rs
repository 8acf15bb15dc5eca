//! A record is delivered until it is acknowledged or reaches its limit, and never after a confirmed
//! acknowledgement, whatever happens to consumers, nodes, logs and disks.

use std::time::Duration;

use kafka_protocol::records::Record;
use protocol_tests::dev::DevCluster;
use protocol_tests::log_dirs::SmallFileSystem;
use protocol_tests::share::{
    ACCEPT, EARLIEST, GAP, Member, QUICK_GROUPS, QUICK_PRUNING, RELEASE, STATE_TOPIC, Session,
    set_group_options, set_start_offset, start_offset_and_lag, stored_state_records,
};
use protocol_tests::topics::{create_topic, delete_topic};
use protocol_tests::transactions::{GROUP, find_coordinator};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{self, Connection};
use protocol_tests::{Broker, KafkaRelease, skip_unless_barnabas};
use serde_json::json;
use uuid::Uuid;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const UNKNOWN_TOPIC_ID: i16 = 100;
const INVALID_RECORD_STATE: i16 = 121;

const TOPIC: &str = "jobs";
const WORKERS: &str = "workers";

/// Locks outlast the limit of every wait, so a record that returns was released for another cause.
const LOCK_MS: &str = "600000";
const LONG_LOCKS: [(&str, &str); 3] = [
    ("group.share.max.record.lock.duration.ms", LOCK_MS),
    ("group.share.record.lock.duration.ms", LOCK_MS),
    ("share.coordinator.state.topic.num.partitions", "1"),
];

fn start_dev(nodes: u16) -> DevCluster {
    let options = LONG_LOCKS.map(|(name, value)| format!("{name}={value}"));
    let arguments = options.iter().flat_map(|it| ["--override", it]);
    DevCluster::start_with(nodes, &arguments.collect::<Vec<_>>())
}

/// Creates the topic, and the group at its first offset.
fn create_queue(client: &mut Connection, options: &[(&str, &str)]) -> (Uuid, i32) {
    create_topic(client, TOPIC, options);
    set_start_offset(client, WORKERS, (TOPIC, 0), 0);
    (client.topic_id_and_partition_count(TOPIC).0, 0)
}

/// Fetches until the record at `last` arrives, and returns all offsets with their delivery counts.
#[track_caller]
fn fetch_up_to(session: &mut Session, last: i64) -> Vec<(i64, i16)> {
    let mut deliveries = Vec::new();
    while deliveries.iter().all(|(offset, _)| *offset != last) {
        for (offsets, count) in session.fetch_some().acquired {
            deliveries.extend(offsets.map(|offset| (offset, count)));
        }
    }
    deliveries.sort_unstable();
    deliveries
}

/// Waits until the group has finished all records before `end`, while the session gets none.
#[track_caller]
fn wait_until_finished(coordinator: &mut Connection, session: &mut Session, end: i64) {
    wait_until("the group has no lag", || {
        assert_eq!(session.fetch().acquired, []);
        start_offset_and_lag(coordinator, WORKERS, (TOPIC, 0)) == Some((end, 0))
    });
}

#[test]
fn the_records_of_a_dead_consumer_go_to_another_at_once() {
    KafkaRelease::V4_4.select();
    let broker = Broker::start_with(&[QUICK_GROUPS, &LONG_LOCKS].concat());
    let mut client = Connection::open(&broker);
    let partition = create_queue(&mut client, &[]);
    client.produce(TOPIC, -1, &[b"0", b"1", b"2", b"3"]);
    let [mut ann, mut bob] = [(); 2].map(|()| Session::new(&broker, WORKERS, partition));
    assert_eq!(ann.fetch_some().acquired, [(0..=3, 1)]);
    assert_eq!(ann.acknowledge(&[(1..=2, ACCEPT)]), 0);
    assert_eq!(bob.fetch().acquired, []);
    drop(ann);
    assert_eq!(fetch_up_to(&mut bob, 3), [(0, 2), (3, 2)]);
}

#[test]
fn a_record_without_acknowledgements_is_delivered_up_to_its_limit() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(QUICK_GROUPS);
    let mut client = Connection::open(&broker);
    let partition = create_queue(&mut client, &[]);
    let options = [
        ("share.record.lock.duration.ms", "1000"),
        ("share.delivery.count.limit", "2"),
    ];
    set_group_options(&mut client, WORKERS, &options);
    client.produce(TOPIC, -1, &[b"0"]);
    let [mut ann, mut bob] = [(); 2].map(|()| Session::new(&broker, WORKERS, partition));
    assert_eq!(ann.fetch_some().acquired, [(0..=0, 1)]);
    assert_eq!(bob.fetch_some().acquired, [(0..=0, 2)]);
    assert_eq!(ann.acknowledge(&[(0..=0, ACCEPT)]), INVALID_RECORD_STATE);
    wait_until_finished(&mut client, &mut ann, 1);
}

/// Three nodes, of which 1 leads the topic, 2 is the share coordinator and 3 the group coordinator.
/// A session with the leader holds offset 1, has released 2 and accepted 0 and 3.
fn cluster_with_records_in_flight() -> (DevCluster, Member, Session) {
    let dev = start_dev(3);
    dev.create_topic_on(TOPIC, &[1, 2, 3]);
    dev.post("/leaders", json!({"group": WORKERS, "node": 3}));
    let mut coordinator = dev.connect(3);
    set_start_offset(&mut coordinator, WORKERS, (TOPIC, 0), 0);
    let member = Member::join(&mut coordinator, WORKERS, &[TOPIC]);
    move_leader(&dev, STATE_TOPIC, 2);
    dev.connect(1).produce(TOPIC, -1, &[b"0", b"1", b"2", b"3"]);
    let mut session = Session::on(dev.connect(1), WORKERS, member.assignment[0]);
    assert_eq!(session.fetch_some().acquired, [(0..=3, 1)]);
    let acks = [(0..=0, ACCEPT), (2..=2, RELEASE), (3..=3, ACCEPT)];
    assert_eq!(session.acknowledge(&acks), 0);
    (dev, member, session)
}

fn move_leader(dev: &DevCluster, topic: &str, node: i32) {
    let request = json!({"topic": topic, "partition": 0, "node": node});
    dev.post("/leaders", request);
}

fn crash(dev: &DevCluster, node: i32) {
    dev.post(&format!("/nodes/{node}/stop"), r#"{"mode":"crash"}"#);
}

#[test]
fn a_new_leader_delivers_exactly_the_unfinished_records() {
    skip_unless_barnabas!();
    let (dev, _, mut former) = cluster_with_records_in_flight();
    move_leader(&dev, TOPIC, 3);
    let mut session = Session::on(dev.connect(3), WORKERS, former.partition);
    // An acquisition is not stored, so its count repeats.
    assert_eq!(fetch_up_to(&mut session, 2), [(1, 1), (2, 2)]);
    assert_ne!(former.acknowledge(&[(1..=1, ACCEPT)]), 0);
    assert_eq!(session.acknowledge(&[(2..=2, ACCEPT)]), 0);

    // Node 1 is the next replica, and must not use the state that it once had.
    crash(&dev, 3);
    assert_eq!(dev.leader(2, TOPIC), 1);
    dev.connect(1).produce(TOPIC, -1, &[b"4"]);
    assert_eq!(fetch_up_to(&mut former, 4), [(1, 1), (4, 1)]);
}

#[test]
fn members_and_locks_outlast_their_coordinators() {
    skip_unless_barnabas!();
    let (dev, mut member, mut session) = cluster_with_records_in_flight();
    let assignment = member.assignment.clone();
    let mut check_group = |dev: &DevCluster, progress| {
        wait_until("the group coordinator responds", || {
            let mut client = dev.connect(find_coordinator(&mut dev.connect(1), GROUP, WORKERS));
            member.heartbeat(&mut client).error_code == 0
                && start_offset_and_lag(&mut client, WORKERS, (TOPIC, 0)) == Some(progress)
        });
        assert_eq!(member.assignment, assignment);
    };
    move_leader(&dev, STATE_TOPIC, 3);
    dev.post("/leaders", json!({"group": WORKERS, "node": 2}));
    check_group(&dev, (1, 2));
    assert_eq!(fetch_up_to(&mut session, 2), [(2, 2)]);
    assert_eq!(session.acknowledge(&[(2..=2, ACCEPT)]), 0);

    dev.post("/leaders", json!({"group": WORKERS, "node": 3}));
    crash(&dev, 3);
    check_group(&dev, (1, 1));
    assert_eq!(session.acknowledge(&[(1..=1, ACCEPT)]), 0);
    check_group(&dev, (4, 0));
}

fn pass_a_month(dev: &DevCluster) {
    dev.post("/clock", json!({"advance_ms": 30 * 24 * 3_600_000_i64}));
}

#[test]
fn retention_passes_acquired_records() {
    skip_unless_barnabas!();
    let dev = start_dev(1);
    let mut client = dev.connect(1);
    let partition = create_queue(&mut client, &[]);
    let [mut ann, mut bob] = [(); 2].map(|()| Session::on(dev.connect(1), WORKERS, partition));
    client.produce(TOPIC, -1, &[b"accepted", b"released", b"abandoned"]);
    assert_eq!(ann.fetch_some().acquired, [(0..=2, 1)]);
    client.produce(TOPIC, -1, &[b"never acquired"]);
    pass_a_month(&dev);
    assert_eq!(client.start_offset(TOPIC), 4);

    client.produce(TOPIC, -1, &[b"4"]);
    assert_eq!(fetch_up_to(&mut bob, 4), [(4, 1)]);
    assert_eq!(ann.acknowledge(&[(0..=0, ACCEPT), (1..=1, RELEASE)]), 0);
    drop(ann);
    assert_eq!(bob.acknowledge(&[(4..=4, ACCEPT)]), 0);
    wait_until_finished(&mut client, &mut bob, 5);
}

#[test]
fn acquired_records_return_unless_compaction_has_removed_them() {
    skip_unless_barnabas!();
    let dev = start_dev(1);
    let mut client = dev.connect(1);
    let partition = create_queue(&mut client, &[("cleanup.policy", "compact")]);
    for key in ["a", "b", "a", "c", "c", "d"] {
        let record = Record {
            key: Some(key.into()),
            ..wire::record(0, b"value")
        };
        let (error_code, _) = client.try_produce_batch(TOPIC, wire::encode_batch(&[record]));
        assert_eq!(error_code, 0);
    }
    let [mut ann, mut bob] = [(); 2].map(|()| Session::on(dev.connect(1), WORKERS, partition));
    assert_eq!(fetch_up_to(&mut ann, 5).len(), 6);
    pass_a_month(&dev);
    assert_eq!(ann.acknowledge(&[(0..=3, RELEASE), (4..=4, ACCEPT)]), 0);
    drop(ann);

    let mut delivered = Vec::new();
    wait_until("the group has no lag", || {
        let fetched = bob.fetch();
        delivered.extend(fetched.records.iter().map(|(offset, _)| *offset));
        for offset in fetched.acquired.into_iter().flat_map(|it| it.0) {
            let kind = [GAP, ACCEPT][usize::from(delivered.contains(&offset))];
            assert_eq!(bob.acknowledge(&[(offset..=offset, kind)]), 0);
        }
        start_offset_and_lag(&mut client, WORKERS, (TOPIC, 0)) == Some((6, 0))
    });
    delivered.sort_unstable();
    assert_eq!(delivered, [1, 2, 5]);
}

#[test]
fn a_topic_with_the_name_of_a_deleted_one_starts_afresh() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(&[QUICK_GROUPS, QUICK_PRUNING, &LONG_LOCKS].concat());
    let mut client = Connection::open(&broker);
    let old = create_queue(&mut client, &[]);
    set_group_options(&mut client, WORKERS, &[EARLIEST]);
    let mut member = Member::join(&mut client, WORKERS, &[TOPIC]);
    client.produce(TOPIC, -1, &[b"0", b"1"]);
    let mut ann = Session::new(&broker, WORKERS, old);
    assert_eq!(ann.fetch_some().acquired, [(0..=1, 1)]);
    assert_eq!(ann.acknowledge(&[(0..=0, ACCEPT)]), 0);

    let mut bob = Session::new(&broker, WORKERS, old);
    bob.max_wait_ms = wire::FOR_EVER_MS;
    let waiting = std::thread::spawn(move || bob.fetch().error_code);
    assert_eq!(ann.fetch().acquired, []);
    delete_topic(&mut client, TOPIC);
    let unknown = [UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID];
    let error_code = waiting.join().unwrap();
    assert!(unknown.contains(&error_code), "{error_code}");

    let new = (client.create_topic_with_leaders(TOPIC, 1), 0);
    client.produce(TOPIC, -1, &[b"new 0", b"new 1"]);
    assert_eq!(ann.acknowledge(&[(1..=1, ACCEPT)]), UNKNOWN_TOPIC_ID);
    wait_until("the member has the new topic", || {
        member.heartbeat(&mut client);
        member.assignment == [new]
    });
    ann.partition = new;
    ann.epoch = 0;
    assert_eq!(ann.fetch_some().acquired, [(0..=1, 1)]);
    wait_until("only the snapshot for the new topic is stored", || {
        stored_state_records(&mut client) == 1
    });
}

#[test]
fn a_full_disk_confirms_no_acknowledgement_that_it_has_not_stored() {
    /// More acknowledgements than the last page of the coordinator's log has room for.
    const RECORDS: usize = 200;
    // Apache Kafka takes the directory offline and stops.
    skip_unless_barnabas!();
    let small_indexes = [("log.index.size.max.bytes", "4096")];
    let mut broker = Broker::prepare(&[QUICK_GROUPS, &LONG_LOCKS, &small_indexes].concat());
    let Some(disk) = SmallFileSystem::mount(&broker.log_dir(), "16m") else {
        return;
    };
    broker.restart();
    let partition = create_queue(&mut Connection::open(&broker), &[]);
    for is_killed in [false, true] {
        let first = Connection::open(&broker).produce(TOPIC, -1, &[&b"v"[..]; RECORDS]);
        let last = first + RECORDS as i64 - 1;
        let mut ann = Session::new(&broker, WORKERS, partition);
        assert_eq!(ann.fetch_some().acquired, [(first..=last, 1)]);

        disk.fill();
        // The leader repeats a refused write for some time before it responds.
        ann.connection.set_response_timeout(Duration::from_secs(1));
        let in_doubt = (first..last).find(|&offset| {
            let outcome = ann.try_acknowledge(&[(offset..=offset, ACCEPT)]);
            let error_code = outcome.unwrap_or(COORDINATOR_NOT_AVAILABLE);
            assert!([0, COORDINATOR_NOT_AVAILABLE].contains(&error_code));
            error_code != 0
        });
        let in_doubt = in_doubt.expect("the disk refuses an acknowledgement");
        drop(ann);
        if is_killed {
            broker.kill();
        }
        disk.free();
        if is_killed {
            broker.restart();
        }

        let mut bob = Session::new(&broker, WORKERS, partition);
        let mut delivered = Vec::new();
        let mut client = Connection::open(&broker);
        wait_until("the group has no lag", || {
            let fetched = bob.fetch();
            delivered.extend(fetched.records.iter().map(|(offset, _)| *offset));
            assert_eq!(bob.acknowledge(&fetched.all(ACCEPT)), 0);
            start_offset_and_lag(&mut client, WORKERS, (TOPIC, 0)) == Some((last + 1, 0))
        });
        delivered.retain(|offset| *offset != in_doubt);
        delivered.sort_unstable();
        assert_eq!(delivered, Vec::from_iter(in_doubt + 1..=last));
        assert_eq!(bob.close(&[]), 0);
    }
}
