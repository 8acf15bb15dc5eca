//! The memory, the files and the threads that share groups take, and what remains of them.

use std::collections::BTreeSet;
use std::fs;

use kafka_protocol::messages::{DeleteGroupsRequest, ListGroupsRequest, MetadataRequest};
use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::load::share::{self, ShareLoad};
use protocol_tests::log_dirs::{names_in, paths_in, with_suffix};
use protocol_tests::measure::open_file_count;
use protocol_tests::metrics::{MetricsEndpoint, commit};
use protocol_tests::share::{
    ACCEPT, Member, QUICK_GROUPS, QUICK_PRUNING, STATE_TOPIC, Session, set_group_options,
    set_start_offset, start_offset_and_lag, stored_state_records,
};
use protocol_tests::topics::set_option;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, group_id};
use protocol_tests::{Broker, skip_unless_barnabas};

const TOPIC: &str = "jobs";

/// Fills a new topic, and returns a load with which a new group consumes it.
fn backlog(broker: &Broker, batch: Batch, batches: u64) -> ShareLoad {
    let mut client = Connection::open(broker);
    let target = TopicIdPartition {
        topic: client.create_topic_with_leaders(TOPIC, 1),
        partition: 0,
    };
    let load = ProduceLoad::new(broker.port(), vec![target], batch.clone());
    produce::run(&load.with_requests(batches, 4)).unwrap();
    set_start_offset(&mut client, "busy", (TOPIC, 0), 0);
    ShareLoad {
        port: broker.port(),
        group: "busy".to_owned(),
        target,
        records: batches * u64::from(batch.records),
        batch,
        consumers: 2,
        max_records: 500,
        max_bytes: 1 << 20,
    }
}

#[test]
fn unfinished_records_stop_deliveries_at_the_limit_of_locks() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(QUICK_GROUPS);
    let mut load = backlog(&broker, Batch::new(16 << 10, 500), 1000);
    let options = [
        ("share.partition.max.record.locks", "1000"),
        ("share.record.lock.duration.ms", "60000"),
    ];
    set_group_options(&mut Connection::open(&broker), &load.group, &options);
    let mut sessions = [(); 3].map(|()| Session::new(&broker, &load.group, (load.target.topic, 0)));
    let [ann, bob, cid] = &mut sessions;
    assert_eq!(ann.fetch_some().acquired, [(0..=499, 1)]);
    assert_eq!(bob.fetch_some().acquired, [(500..=999, 1)]);
    assert_eq!(cid.fetch().acquired, []);

    // Finished records count as long as an unfinished one precedes them.
    assert_eq!(ann.acknowledge(&[(1..=499, ACCEPT)]), 0);
    assert_eq!(bob.acknowledge(&[(500..=999, ACCEPT)]), 0);
    assert_eq!(cid.fetch().acquired, []);

    assert_eq!(ann.acknowledge(&[(0..=0, ACCEPT)]), 0);
    let before = broker.anonymous_bytes();
    load.records -= 1000;
    share::run(&load).unwrap();
    let growth = broker.anonymous_bytes().saturating_sub(before);
    assert!(growth < 8 * load.records, "{growth} bytes");
}

/// Creates a group whose consumers end in different ways while they hold records, and deletes it.
fn live_and_end(broker: &Broker, client: &mut Connection, group: &str) {
    set_start_offset(client, group, (TOPIC, 0), 0);
    let member = Member::join(client, group, &[TOPIC]);
    let [mut ann, mut bob] = [(); 2].map(|()| Session::new(broker, group, member.assignment[0]));
    ann.max_records = 2;
    bob.max_records = 2;
    assert_eq!(ann.fetch_some().acquired, [(0..=1, 1)]);
    assert_eq!(bob.fetch_some().acquired, [(2..=3, 1)]);
    assert_eq!(ann.close(&[(1..=1, ACCEPT)]), 0);
    drop(bob);
    member.leave(client);
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)]);
    assert_eq!(client.call(2, &request).results[0].error_code, 0);
}

#[test]
fn nothing_remains_of_groups_and_sessions_that_have_ended() {
    /// With such names, one copy that remains of each is more than the allocator keeps in reserve.
    const NAME_BYTES: usize = 30_000;
    const GROUPS: usize = 150;
    skip_unless_barnabas!();
    let (broker, metrics) = MetricsEndpoint::start(&[QUICK_GROUPS, QUICK_PRUNING].concat());
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders(TOPIC, 1);
    for _ in 0..2 {
        client.produce(TOPIC, -1, &[b"a", b"b"]);
    }
    let mut run_groups = |numbers: std::ops::Range<usize>| {
        for number in numbers {
            let group = format!("ended-{number}-{}", "x".repeat(NAME_BYTES));
            live_and_end(&broker, &mut client, &group);
        }
        wait_until("the state topic is pruned", || {
            stored_state_records(&mut client) <= 1
        });
    };
    run_groups(0..20);
    let pid = broker.process().pid();
    let memory = broker.anonymous_bytes();
    let files = open_file_count(pid).unwrap();
    run_groups(20..20 + GROUPS);

    // A segment that pruning has begun has three files.
    wait_until("the connections are closed", || {
        open_file_count(pid).unwrap() <= files + 3
    });
    let growth = broker.anonymous_bytes().saturating_sub(memory);
    assert!(growth < (GROUPS * NAME_BYTES) as u64, "{growth} bytes");
    wait_until("no metric names a group", || {
        !metrics.text().contains("ended-")
    });
    assert_eq!(client.call(5, &ListGroupsRequest::default()).groups, []);
}

#[test]
fn a_node_without_share_groups_has_no_topic_file_or_thread_for_them() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    let topic_id = client.create_topic_with_leaders(TOPIC, 1);
    client.produce(TOPIC, -1, &[b"0"]);
    commit(&mut client, "readers", TOPIC, 1);
    // Monitoring tools ask about groups of all types.
    client.call(5, &ListGroupsRequest::default());
    let traces = |client: &mut Connection| {
        let topics = client.call(12, &MetadataRequest::default().with_topics(None));
        let topics = topics.topics.into_iter().flat_map(|it| it.name);
        let names = topics.map(|it| it.to_string());
        let names = names.chain(names_in(&broker.log_dir()));
        names.filter(|name| name.contains("share")).count()
    };
    assert_eq!(traces(&mut client), 0);

    let pid = broker.process().pid();
    let threads = paths_in(format!("/proc/{pid}/task").as_ref()).into_iter();
    // The first thread has the name of the program, and others may just have ended.
    let threads = threads.filter(|it| !it.ends_with(pid.to_string()));
    let names = threads.filter_map(|it| fs::read_to_string(it.join("comm")).ok());
    let mut names = BTreeSet::from_iter(names.map(|it| it.trim().to_owned()));
    for known in [
        "connections",
        "metadata-flushe",
        "metadata-quorum",
        "tokio-rt-worker",
    ] {
        names.remove(known);
    }
    assert_eq!(names, BTreeSet::new());

    // The same node serves a share group, which does leave traces.
    set_start_offset(&mut client, "workers", (TOPIC, 0), 0);
    let mut session = Session::new(&broker, "workers", (topic_id, 0));
    assert_eq!(session.fetch_some().acquired, [(0..=0, 1)]);
    broker.wait_until("the topic is listed and has a directory", || {
        traces(&mut client) >= 2
    });
}

mod release {
    use super::*;

    #[test]
    fn the_state_topic_stays_small_beside_an_idle_group() {
        skip_unless_barnabas!();
        let mut broker = Broker::start_with(&[QUICK_GROUPS, QUICK_PRUNING].concat());
        let mut load = backlog(&broker, Batch::new(100, 1), 400);
        let mut client = Connection::open(&broker);
        set_option(&mut client, STATE_TOPIC, "internal.segment.bytes", "2000");
        set_start_offset(&mut client, "idle", (TOPIC, 0), 0);
        let mut idle = Session::new(&broker, "idle", (load.target.topic, 0));
        idle.max_records = 3;
        assert_eq!(idle.fetch_some().acquired, [(0..=2, 1)]);
        assert_eq!(idle.close(&[(1..=1, ACCEPT)]), 0);

        load.consumers = 1;
        load.max_records = 1;
        share::run(&load).unwrap();
        assert!(client.end_offset(STATE_TOPIC, 0) > 400);
        let directory = broker.log_dir().join(format!("{STATE_TOPIC}-0"));
        wait_until("the state topic is pruned", || {
            stored_state_records(&mut client) < 10
                && with_suffix(paths_in(&directory), ".log").len() <= 2
        });

        broker.kill();
        broker.restart();
        let mut idle = Session::new(&broker, "idle", (load.target.topic, 0));
        idle.max_records = 3;
        let acquired = idle.fetch_some().acquired;
        assert_eq!(acquired, [(0..=0, 2), (2..=2, 2), (3..=3, 1)]);
        let mut client = Connection::open(&broker);
        wait_until("the busy group has no lag", || {
            start_offset_and_lag(&mut client, &load.group, (TOPIC, 0)) == Some((400, 0))
        });
    }
}
