//! Finds the highest rate that three nodes sustain with a p99 under 100 ms while retention deletes
//! segments, with logs that are larger than their memory or on slow disks. Both need root.

use std::time::{Duration, Instant};
use std::{io, thread};

use protocol_tests::cluster::Cluster;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::paced::PacedLoad;
use protocol_tests::load::{invalid, latency_histogram, tail};
use protocol_tests::measure::working_cpu_time;
use protocol_tests::memory_limit::MemoryLimit;
use uuid::Uuid;

use super::cluster::{REPLICAS, pids, produce_to_each_node, warm_up};
use super::{Cell, Figure, Measurement, ProcessLifetime};
use crate::bench::contestant::{Contestant, ContestantKind};
use crate::bench::slow_disk::SlowDisk;
use crate::bench::warm_up::{COMPILER_PERCENT, measure_compiler_share};

pub(super) const SUSTAINED: Cell = Cell {
    name: "sustained",
    title: "three nodes with a full page cache and retention, three replicas, one consumer",
    figures: &[
        Figure::new("mb_per_s", "highest rate with a p99 under 100 ms", "MB/s"),
        Figure::new("ms_per_mb", "CPU at that rate", "ms per MB"),
        Figure::new("p99", "p99 from send to fetch", "ms"),
        Figure::new(
            "unpaced_mb_per_s",
            "rate without a consumer or a limit on the delay",
            "MB/s",
        ),
    ],
    life: ProcessLifetime::PerSample,
    uses_other_processes: true,
    excluded: &[ContestantKind::Control, ContestantKind::Kafka],
    once: &ContestantKind::ALL,
    run: |it| measure_with_little_memory(it),
    ..Cell::COMMON
};

pub(super) const SLOW_DISK: Cell = Cell {
    name: "slow-disk",
    title: "the same with a disk of 60 MB/s and syncs of 10 ms for each node",
    run: |it| measure_on_slow_disks(it),
    ..SUSTAINED
};

const NODE_MEMORY_BYTES: u64 = 1536 << 20;
const SEGMENT_BYTES: u64 = 64 << 20;
const BATCH_BYTES: u32 = 64 << 10;
const P99_MAX: Duration = Duration::from_millis(100);
const STEP_SECONDS: u32 = 10;

fn measure_with_little_memory(contestant: &Contestant) -> io::Result<Measurement> {
    let limits = ["1", "2", "3"].map(|name| MemoryLimit::new(name, NODE_MEMORY_BYTES));
    let limits = io::Result::<Vec<_>>::from_iter(limits)?;
    let mut cluster = prepare_cluster(contestant);
    cluster.start_all();
    for (limit, pid) in limits.iter().zip(pids(&cluster)) {
        limit.add_process(pid)?;
    }
    measure(contestant, &cluster, 10 * SEGMENT_BYTES)
}

fn measure_on_slow_disks(contestant: &Contestant) -> io::Result<Measurement> {
    let disks = io::Result::<Vec<_>>::from_iter((0..3).map(|_| SlowDisk::mount()))?;
    let mut cluster = prepare_cluster(contestant);
    for (id, disk) in (1..).zip(&disks) {
        let node = cluster.node_mut(id);
        node.set_option("metadata.log.dir", &node.log_dir().display().to_string());
        node.set_option("log.dirs", &disk.log_dir());
    }
    cluster.start_all();
    measure(contestant, &cluster, 2 * SEGMENT_BYTES)
}

fn prepare_cluster(contestant: &Contestant) -> Cluster {
    let mut cluster = contestant.prepare_cluster(3);
    for id in cluster.ids() {
        let node = cluster.node_mut(id);
        node.set_option("log.retention.check.interval.ms", "1000");
        node.set_option("log.initial.task.delay.ms", "1000");
    }
    cluster
}

/// Each node has three partitions of `retention_bytes`.
fn measure(
    contestant: &Contestant,
    cluster: &Cluster,
    retention_bytes: u64,
) -> io::Result<Measurement> {
    let pids = pids(cluster);
    let batch = Batch::new(BATCH_BYTES as usize, 64);
    warm_up(cluster, &[(&Batch::new(1 << 10, 1), 3000), (&batch, 100)])?;
    let options = [
        ("min.insync.replicas", "2"),
        ("retention.bytes", &retention_bytes.to_string()),
        ("segment.bytes", &SEGMENT_BYTES.to_string()),
    ];
    let topic = cluster.create_topic_on("sustained", REPLICAS, &options);
    let retained = retention_bytes / u64::from(BATCH_BYTES);
    // The first pass is not timed: in a virtual machine, it mostly waits for memory from the host.
    produce_to_each_node(cluster, topic, &batch, retained)?;
    let began = Instant::now();
    let mut batches = 2 * retained;
    produce_to_each_node(cluster, topic, &batch, retained)?;
    let unpaced = u32::try_from(u128::from(retained) * 1000 / began.elapsed().as_millis())
        .map_err(invalid)?;
    let mb_per_s = |rate: u32| 3.0 * f64::from(rate) * f64::from(BATCH_BYTES) / 1e6;
    find_highest_rate(unpaced, |rate| {
        let before = working_cpu_time(&pids)?;
        let (compiler_percent, p99) = measure_compiler_share(&pids, || {
            // A single step can fall between two rolls of segments.
            let mut step = || run_step(cluster, topic, &batch, rate, &mut batches);
            let first = step()?;
            Ok(if first < P99_MAX {
                first.max(step()?)
            } else {
                first
            })
        })?;
        eprintln!("{:.0} MB/s: a p99 of {p99:.0?}", mb_per_s(rate));
        if p99 >= P99_MAX {
            return Ok(None);
        }
        let cpu = working_cpu_time(&pids)?;
        let megabytes = mb_per_s(rate) * f64::from(2 * STEP_SECONDS);
        let mut figures = vec![
            ("mb_per_s", mb_per_s(rate)),
            (
                "ms_per_mb",
                cpu.saturating_sub(before).as_secs_f64() * 1e3 / megabytes,
            ),
            ("p99", p99.as_secs_f64() * 1e3),
            ("unpaced_mb_per_s", mb_per_s(unpaced)),
        ];
        figures.extend(
            contestant
                .kind
                .is_java()
                .then_some((COMPILER_PERCENT, compiler_percent)),
        );
        Ok(Some(Measurement { cpu, figures }))
    })
}

/// Returns the result of the highest rate that has one, to within about 6 %.
fn find_highest_rate<T>(
    mut rate: u32,
    mut attempt: impl FnMut(u32) -> io::Result<Option<T>>,
) -> io::Result<T> {
    let mut best = None;
    let mut too_high = None;
    while rate > 0 {
        match attempt(rate)? {
            Some(result) => best = Some((rate, result)),
            None => too_high = Some(rate),
        }
        rate = match (&best, too_high) {
            (None, _) => rate * 4 / 5,
            (Some(_), None) => rate + rate.div_ceil(4),
            (Some((low, _)), Some(high)) if high - low <= low / 15 + 1 => break,
            (Some((low, _)), Some(high)) => high.midpoint(*low),
        };
    }
    best.map(|(_, result)| result)
        .ok_or_else(|| invalid("the p99 is too high at every rate"))
}

/// Sends `rate` batches a second to each partition, counts them in `batches`, and returns the p99.
fn run_step(
    cluster: &Cluster,
    topic: Uuid,
    batch: &Batch,
    rate: u32,
    batches: &mut u64,
) -> io::Result<Duration> {
    let requests = u64::from(rate * STEP_SECONDS);
    let first_offset = *batches * u64::from(batch.records);
    *batches += requests;
    thread::scope(|scope| {
        let running = [0, 1, 2].map(|partition| {
            let load = PacedLoad {
                port: cluster.node(partition + 1).port(),
                target: TopicIdPartition { topic, partition },
                batch: batch.clone(),
                acks: -1,
                rate,
                requests,
                warm_up: 0,
            };
            scope.spawn(move || tail::run_from(&load, first_offset))
        });
        let mut latencies = latency_histogram();
        for thread in running {
            latencies += thread
                .join()
                .unwrap_or_else(|_| Err(invalid("a panic")))?
                .received;
        }
        Ok(Duration::from_nanos(latencies.value_at_quantile(0.99)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_finds_a_limit_below_or_above_its_start() {
        let search = |limit| find_highest_rate(1000, |rate| Ok((rate <= limit).then_some(rate)));
        for limit in 1..3000 {
            assert!(search(limit).unwrap() >= limit * 93 / 100, "{limit}");
        }
        assert!(search(0).is_err());
    }
}
