//! Twenty share consumers of each library read one partition while they and the brokers are killed.
//! Every record is delivered, and none after a confirmed acknowledgement.

use std::collections::BTreeSet;

use protocol_tests::KafkaRelease;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER};
use protocol_tests::share::{EARLIEST, QUICK_GROUPS, set_group_options, start_offset_and_lag};
use protocol_tests::transactions::{GROUP, find_coordinator};
use protocol_tests::wire::Connection;

use crate::queues::libraries::{Consumers, EXPLICIT, IMPLICIT, Library};

const TOPIC: &str = "jobs";
const CONSUMERS: usize = 20;
const JOBS: [&str; 5] = ["a", "b", "release", "d", "e"];

#[test]
fn on_three_nodes() {
    read_under_kills(3);
}

fn read_under_kills(nodes: u8) {
    KafkaRelease::V4_4.select();
    let replicas = nodes.to_string();
    let in_sync = nodes.min(2).to_string();
    let replication = [
        ("offsets.topic.replication.factor", &*replicas),
        (
            "share.coordinator.state.topic.replication.factor",
            &replicas,
        ),
        ("share.coordinator.state.topic.min.isr", &in_sync),
        ("group.share.max.delivery.count.limit", "25"),
        // The locks of killed consumers may have to expire.
        ("group.share.record.lock.duration.ms", "30000"),
        ("group.share.heartbeat.interval.ms", "5000"),
    ];
    let options = [QUICK_FAILOVER, QUICK_GROUPS, &replication].concat();
    let mut cluster = Cluster::start_combined(nodes.into(), &options);
    cluster.create_topic(TOPIC, 1, nodes.into(), &[]);
    let mut client = Connection::open(cluster.any_broker());
    // The sockets of a killed process close one by one, so its consumers may each lock a record.
    let limit = ("share.delivery.count.limit", "25");
    for library in Library::ALL {
        set_group_options(&mut client, &library.group(TOPIC), &[EARLIEST, limit]);
    }

    // Each group has a record that a consumer holds when its process is killed.
    let killed = Library::ALL.map(|library| start_consumers(library, &cluster));
    let held = produce(&cluster, &["hold"], 1) - 1;
    produce(&cluster, &JOBS, 20);
    let earlier = killed.map(|consumers| {
        consumers.wait_for(TOPIC, "records are held and accepted", |report| {
            report.deliveries.contains_key(&held) && !report.accepted.is_empty()
        });
        consumers.kill();
        consumers.report(TOPIC)
    });

    let running = Library::ALL.map(|library| start_consumers(library, &cluster));
    let mut end = produce(&cluster, &JOBS, 1);
    for consumers in &running {
        consumers.wait_for(TOPIC, "each consumer gets a record", |report| {
            let is_done = report.consumers.len() == CONSUMERS;
            if !is_done && report.deliveries.keys().last() >= Some(&(end - 1)) {
                end = produce(&cluster, &JOBS, CONSUMERS);
            }
            is_done
        });
    }
    // Each node is killed once, and so are the leader and both coordinators.
    for id in cluster.ids() {
        let start = produce(&cluster, &JOBS, 1);
        end = produce(&cluster, &JOBS, 3 * CONSUMERS);
        let is_busy = |it: &Consumers| it.report(TOPIC).accepted.iter().any(|at| *at >= start);
        cluster.wait_until("consumers are at work", || running.iter().any(is_busy));
        cluster.kill(id);
        if nodes > 1 {
            wait_until_finished(&cluster, end);
        }
        cluster.restart(id);
        for topic in [TOPIC, "__consumer_offsets", "__share_group_state"] {
            cluster.wait_until_in_sync(topic);
        }
    }
    end = produce(&cluster, &JOBS, 1);
    wait_until_finished(&cluster, end);

    for (consumers, earlier) in running.iter().zip(earlier) {
        let library = consumers.library;
        let later = consumers.wait_for(TOPIC, "every record is delivered", |later| {
            let reports = [&earlier, later];
            (0..end).all(|offset| reports.iter().any(|it| it.deliveries.contains_key(&offset)))
        });

        let mut again = earlier.accepted.clone();
        again.retain(|offset| later.deliveries.contains_key(offset));
        assert_eq!(
            again, [0; 0],
            "{library:?}: delivered after the confirmation"
        );
        // Clients read ahead, so the order of their lines proves nothing. But a consumer accepts
        // what it gets, so a delivery after the confirmation leads to a second one.
        let mut once = BTreeSet::new();
        let mut twice = [earlier.accepted, later.accepted].concat();
        twice.retain(|offset| !once.insert(*offset));
        assert_eq!(twice, [0; 0], "{library:?}: confirmed twice");
        println!("{library:?}: {end} delivered, {} confirmed", once.len());
    }
}

fn start_consumers(library: Library, cluster: &Cluster) -> Consumers {
    let mut consumers = library.start(&cluster.bootstrap());
    // Java 4.1 keeps the acknowledgements of a fetch that a restarted broker has refused, and reports
    // them as confirmed with the next response. Only its `commitSync` is reliable under kills.
    let second = match library {
        Library::Java41 => EXPLICIT,
        Library::Java44 | Library::FranzGo | Library::Librdkafka => IMPLICIT,
    };
    for mode in [EXPLICIT, second] {
        consumers.subscribe(TOPIC, CONSUMERS / 2, &format!("{mode} max.poll.records=5"));
    }
    consumers
}

/// Writes batches with these values, and returns the offset after them.
fn produce(cluster: &Cluster, values: &[&str], batches: usize) -> i64 {
    let mut leader = Connection::open(cluster.node(cluster.leader(TOPIC, 0)));
    let values: Vec<_> = values.iter().map(|it| it.as_bytes()).collect();
    for _ in 0..batches {
        leader.produce(TOPIC, -1, &values);
    }
    leader.end_offset(TOPIC, 0)
}

/// Waits until each group has finished all records.
fn wait_until_finished(cluster: &Cluster, end: i64) {
    for group in Library::ALL.map(|library| library.group(TOPIC)) {
        cluster.wait_until(&format!("{group} finishes {end} records"), || {
            let id = find_coordinator(&mut Connection::open(cluster.any_broker()), GROUP, &group);
            cluster.running_brokers().contains(&id) && {
                let mut coordinator = Connection::open(cluster.node(id));
                let progress = start_offset_and_lag(&mut coordinator, &group, (TOPIC, 0));
                progress.is_some_and(|(_, lag)| lag == 0)
            }
        });
    }
}

mod release {
    use super::*;

    #[test]
    fn on_one_node() {
        read_under_kills(1);
    }
}
