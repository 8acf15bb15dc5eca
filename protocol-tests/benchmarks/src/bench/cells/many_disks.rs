//! Measures the start after a kill and the orderly stop of a node with eight slow disks.

use std::io;
use std::time::Instant;

use protocol_tests::cluster::Cluster;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::produce::{self, ProduceLoad};

use super::cluster::total_cpu_time;
use super::life::wait_until_fetched;
use super::{Cell, Figure, Goal, Measurement, ProcessLifetime};
use crate::bench::contestant::{Contestant, ContestantKind};
use crate::bench::slow_disk::SlowDisk;

pub(super) const MANY_DISKS: Cell = Cell {
    name: "eight-disks",
    title: "eight slow disks with 20 partitions and 40 MiB of new records each",
    figures: &[
        Figure::new("start_s", "start after `kill -9`", "s").goal(Goal::TimesKafka(0.5)),
        Figure::new("stop_s", "orderly stop", "s").goal(Goal::TimesKafka(0.5)),
    ],
    life: ProcessLifetime::PerSample,
    uses_other_processes: true,
    excluded: &[ContestantKind::Control, ContestantKind::Kafka],
    run: |it| measure(it),
    ..Cell::COMMON
};

const DISKS: usize = 8;
const PARTITIONS: i32 = 160;
const BATCH_RECORDS: u32 = 64;
const BATCHES: u32 = 32;

fn measure(contestant: &Contestant) -> io::Result<Measurement> {
    let disks = io::Result::<Vec<_>>::from_iter((0..DISKS).map(|_| SlowDisk::mount()))?;
    let mut cluster = contestant.prepare_cluster(1);
    let node = cluster.node_mut(1);
    let log_dirs = Vec::from_iter(disks.iter().map(SlowDisk::log_dir));
    node.set_option("metadata.log.dir", &node.log_dir().display().to_string());
    node.set_option("log.dirs", &log_dirs.join(","));
    cluster.start_all();
    let topic = cluster.create_topic_on("disks", &[&[1][..]; PARTITIONS as usize], &[]);
    let targets = (0..PARTITIONS).map(|partition| TopicIdPartition { topic, partition });
    let targets = Vec::from_iter(targets);

    fill(&cluster, &targets)?;
    cluster.kill(1);
    // After a kill, Kafka waits until its old session has expired.
    let node = cluster.node_mut(1);
    node.set_option("broker.session.timeout.ms", "2000");
    node.set_option("broker.heartbeat.interval.ms", "200");
    let began = Instant::now();
    cluster.launch(&[1]);
    let last_batch = i64::from((BATCHES - 1) * BATCH_RECORDS);
    for target in &targets {
        wait_until_fetched(cluster.node(1).port(), *target, last_batch, began)?;
    }
    let start = began.elapsed();
    cluster.wait_until_in_sync("disks");

    fill(&cluster, &targets)?;
    let cpu = total_cpu_time(&cluster)?;
    let began = Instant::now();
    cluster.stop(1);
    let stop = began.elapsed();
    let figures = vec![
        ("start_s", start.as_secs_f64()),
        ("stop_s", stop.as_secs_f64()),
    ];
    Ok(Measurement { cpu, figures })
}

fn fill(cluster: &Cluster, targets: &[TopicIdPartition]) -> io::Result<()> {
    let batch = Batch::new(64 << 10, BATCH_RECORDS);
    let load = ProduceLoad::new(cluster.node(1).port(), targets.to_vec(), batch);
    let load = load.with_requests(BATCHES.into(), 2);
    // With its short session, a node of Kafka that has just started may be fenced for a moment.
    produce::run(&load)
        .or_else(|_| {
            cluster.wait_until_in_sync("disks");
            produce::run(&load)
        })
        .map(drop)
}
