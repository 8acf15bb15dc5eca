//! Measures how long stock producers with default options wait when one of three nodes fails.

use std::io;
use std::time::Duration;

use protocol_tests::cluster::Cluster;
use protocol_tests::load::orders::{Library, Orders, TOPIC};
use protocol_tests::wait::pause;

use super::cluster::{TOPIC_OPTIONS, total_cpu_time};
use super::{Cell, Figure, Measurement, orders};
use crate::bench::contestant::{Contestant, ContestantKind};

pub(super) const KILLED: Cell = Cell {
    name: "killed-process",
    title: "longest wait for an acknowledgement after `kill -9`",
    figures: &[
        Figure::new("java_ms", "Java", "ms"),
        Figure::new("librdkafka_ms", "librdkafka", "ms"),
    ],
    excluded: &[ContestantKind::Control, ContestantKind::Kafka],
    run: |it| measure(it, Cluster::kill),
    ..orders::JAVA
};

pub(super) const FROZEN: Cell = Cell {
    name: "dead-machine",
    title: "the same when the node falls silent",
    run: |it| measure(it, Cluster::freeze),
    ..KILLED
};

const RATE: u32 = 200;
const PHASE: Duration = Duration::from_secs(3);

fn measure(contestant: &Contestant, fail: fn(&mut Cluster, i32)) -> io::Result<Measurement> {
    let mut cluster = contestant.prepare_cluster(3);
    cluster.start_all();
    cluster.create_topic(TOPIC, 12, 3, TOPIC_OPTIONS);
    let [mut java, mut librdkafka] = [Library::Java, Library::Librdkafka].map(|library| {
        let mut orders = Orders::start(library, &cluster.bootstrap(), 0, &[]);
        orders.run(RATE, PHASE);
        orders
    });
    let cpu = total_cpu_time(&cluster)?;
    let mut figures = Vec::new();
    let follower_in_quorum = cluster.active_controller() % 3 + 1;
    let of_java = java.run_beside(RATE, PHASE, || {
        let delays = librdkafka.run_beside(RATE, PHASE, || {
            pause(PHASE / 3);
            fail(&mut cluster, follower_in_quorum);
        });
        figures.push(("librdkafka_ms", delays.longest_acknowledgement_ms));
    });
    figures.push(("java_ms", of_java.longest_acknowledgement_ms));
    Ok(Measurement { cpu, figures })
}
