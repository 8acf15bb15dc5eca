//! A table of ordinary events against ordinary work. No event loses data, so each piece of work must
//! end as it does with Apache Kafka 4.4, and without a delay.
//!
//! A test runs the rows of one layout in turn. All work of a row begins before its event and is
//! finished after it. Node 1 leads all partitions of that work, and is every coordinator, when the
//! event begins. Another topic, which the work does not write to, goes offline in some rows.

mod commits;
mod deployment;
mod patience;
mod shares;
mod transactions;

use std::thread;

use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::recording::{Key, assert_same_as_kafka};
use protocol_tests::transcript::Transcript;
use protocol_tests::{BrokerKind, KafkaRelease};

use deployment::Step::{FailDisk, Kill, Start, Stop};
use deployment::{Deployment, Layout, OPTIONS, Step};

#[test]
fn on_a_single_node() {
    let layout = Layout {
        roles: &[Roles::Both],
        replicas: &[1],
        unrelated_broker: 1,
        has_second_disk: false,
    };
    let rows = [
        Row::new("restart", &[Stop(&[1]), Start(&[1])]),
        Row::new("kill", &[Kill(&[1]), Start(&[1])]),
    ];
    check("single_node", layout, &rows);
}

#[test]
fn beside_a_failed_disk() {
    let layout = Layout {
        roles: &[Roles::Both],
        replicas: &[1],
        unrelated_broker: 1,
        has_second_disk: true,
    };
    let rows = [
        Row::new(
            "restart during which a disk fails",
            &[Stop(&[1]), FailDisk, Start(&[1])],
        ),
        Row::new("restart", &[Stop(&[1]), Start(&[1])]),
        Row::new("kill", &[Kill(&[1]), Start(&[1])]),
    ];
    check("failed_disk", layout, &rows);
}

#[test]
fn with_one_replica_beside_a_stopped_broker() {
    let layout = Layout {
        roles: &[Roles::Both, Roles::Broker],
        replicas: &[1],
        unrelated_broker: 2,
        has_second_disk: false,
    };
    let rows = [
        Row::new("restart", &[Stop(&[2, 1]), Start(&[1])]),
        Row::new("kill", &[Kill(&[1]), Start(&[1])]),
        Row::new(
            "kill before the other broker stops",
            &[Start(&[2]), Kill(&[1]), Start(&[1]), Stop(&[2])],
        ),
    ];
    check("one_replica", layout, &rows);
}

#[test]
fn on_three_nodes() {
    let layout = Layout {
        roles: &[Roles::Both; 3],
        replicas: &[1, 2, 3],
        unrelated_broker: 3,
        has_second_disk: false,
    };
    let rows = [
        Row::new("restart of one", &[Stop(&[1]), Start(&[1])]),
        Row::new("kill of one", &[Kill(&[1]), Start(&[1])]),
        Row::new("kill of all", &[Kill(&[1, 2, 3]), Start(&[1, 2, 3])]),
    ];
    check("three_nodes", layout, &rows);
}

/// The controller is a node of its own, because a broker of Apache Kafka needs a quorum to stop.
#[test]
fn with_three_replicas_beside_a_stopped_broker() {
    let layout = Layout {
        roles: &[
            Roles::Broker,
            Roles::Broker,
            Roles::Broker,
            Roles::Controller,
        ],
        replicas: &[1, 2, 3],
        unrelated_broker: 3,
        has_second_disk: false,
    };
    let rows = [
        Row::new(
            "restart of all before a broker is stopped",
            &[Stop(&[1, 2, 3, 4]), Start(&[1, 2, 3, 4])],
        ),
        Row::new("restart of one", &[Stop(&[3, 1]), Start(&[1])]),
        Row::new("restart of all", &[Stop(&[1, 2, 4]), Start(&[1, 2, 4])]),
        Row::new("kill of one", &[Kill(&[1]), Start(&[1])]),
        Row::new("kill of all", &[Kill(&[4, 1, 2]), Start(&[1, 2, 4])]),
    ];
    check("three_replicas", layout, &rows);
}

/// An event. It finds the nodes and disks as the row before it has left them.
#[derive(Debug)]
struct Row {
    name: &'static str,
    steps: &'static [Step],
}

impl Row {
    fn new(name: &'static str, steps: &'static [Step]) -> Self {
        Self { name, steps }
    }
}

/// What a client has seen of its work, or the request that has failed or was delayed.
type Outcome = Result<String, String>;

/// A cell of the table: work that has begun before an event.
struct Work {
    name: String,
    finish: Box<dyn FnOnce(&Cluster) -> Outcome + Send>,
}

impl Work {
    fn new(name: String, finish: impl FnOnce(&Cluster) -> Outcome + Send + 'static) -> Self {
        Self {
            name,
            finish: Box::new(finish),
        }
    }
}

/// The records that each topic of the consumers has before the event, and those that follow it.
const OLD_RECORDS: [&str; 5] = ["0", "1", "2", "3", "4"];
const NEW_RECORDS: [&str; 3] = ["5", "6", "7"];

/// Recording Kafka takes minutes, so the key has the table and the names of the cells, but no code.
fn check(name: &str, layout: Layout, rows: &[Row]) {
    KafkaRelease::V4_4.select();
    let key = Key::of_kafka().with_data(format!("{OPTIONS:?} {layout:?} {rows:?}"));
    assert_same_as_kafka(&format!("ordinary_restarts_{name}"), key, |kind| {
        run_rows(kind, layout, rows)
    });
}

fn run_rows(kind: BrokerKind, layout: Layout, rows: &[Row]) -> Transcript {
    let mut deployment = Deployment::start(kind, layout);
    let mut transcript = Transcript::default();
    for (number, row) in rows.iter().enumerate() {
        println!("{kind:?}: {}", row.name);
        deployment.begin_row(number);
        let topics = deployment.create_topics("records");
        for topic in &topics {
            deployment.cluster.write(topic, &OLD_RECORDS);
        }
        let mut cells = commits::begin(&deployment, &topics);
        cells.extend(shares::begin(&deployment, &topics));
        cells.extend(transactions::begin(&mut deployment));

        for step in row.steps {
            deployment.take(*step);
        }
        deployment.wait_until_loaded();

        for topic in &topics {
            deployment.cluster.write(topic, &NEW_RECORDS);
        }
        finish(&deployment.cluster, row, cells, &mut transcript);
    }
    transcript
}

/// Finishes all work at the same time, so that no delay can pass while another cell is waiting.
fn finish(cluster: &Cluster, row: &Row, cells: Vec<Work>, transcript: &mut Transcript) {
    thread::scope(|scope| {
        let mut running = Vec::new();
        for Work { name, finish } in cells {
            running.push((name, scope.spawn(move || finish(cluster))));
        }
        for (name, thread) in running {
            let outcome = thread.join().expect("the work does not panic");
            let text = outcome.unwrap_or_else(|failure| format!("FAILED: {failure}"));
            transcript.push(format!("{}: {name}", row.name), text);
        }
    });
}
