//! Measures a cluster of three nodes that are both broker and controller. A sample takes all figures
//! from one cluster, since three Java virtual machines need a minute to start and compile their code.

use std::io;
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::{Duration, Instant};

use super::{Cell, Figure, Goal, Measurement, ProcessLifetime, latency_figures};
use crate::bench::contestant::{Contestant, ContestantKind};
use crate::bench::measure::{compiler_cpu_time, cpu_time, prefault, resident_bytes};
use crate::cluster::Cluster;
use crate::load::batch::Batch;
use crate::load::frames::TopicIdPartition;
use crate::load::invalid;
use crate::load::paced::{self, PacedLoad};
use crate::load::produce::{self, ProduceLoad};
use crate::topics::delete_topic;
use crate::wait::pause;
use crate::wire::{self, Connection};

pub(super) const CLUSTER: Cell = Cell {
    name: "cluster",
    title: "Three nodes, three replicas, acks=all",
    figures: &[
        Figure::new(
            "s_per_gb",
            "CPU of all nodes, requests of 16 KiB",
            "s per GB",
            TUNED_HALF,
        ),
        Figure::new(
            "large_s_per_gb",
            "CPU of all nodes, requests of 256 KiB",
            "s per GB",
            TUNED_HALF,
        ),
        Figure::new("p50", "p50 of 1 KiB, 200 a second", "µs", Goal::NONE),
        Figure::new("p99", "p99 of the same", "µs", Goal::NONE),
        Figure::new(
            "kill_ms",
            "pause when the leader is killed",
            "ms",
            TUNED_HALF,
        ),
        Figure::new(
            "kill_active_ms",
            "killed as the active controller",
            "ms",
            TUNED_HALF,
        ),
        Figure::new(
            "stop_ms",
            "pause when the leader stops",
            "ms",
            Goal::most(50.0),
        ),
        Figure::new(
            "stop_active_ms",
            "stopped as the active controller",
            "ms",
            Goal::most(50.0),
        ),
        Figure::new(
            "idle_mib",
            "memory of all idle nodes",
            "MiB",
            Goal::most(60.0),
        ),
        Figure::new(
            "start_ms",
            "first start until a record is acknowledged",
            "ms",
            Goal::most(2000.0),
        ),
    ],
    life: ProcessLifetime::PerSample,
    daily_rounds: 3,
    uses_other_processes: true,
    excluded: &[ContestantKind::Control, ContestantKind::Kafka],
    run: |contestant| measure_cluster(contestant),
    ..Cell::COMMON
};

const TUNED_HALF: Goal = Goal {
    max_tuned_ratio: Some(0.5),
    ..Goal::NONE
};

const TOPIC_OPTIONS: &[(&str, &str)] = &[("min.insync.replicas", "2")];
const LIMIT: Duration = Duration::from_secs(60);

fn measure_cluster(contestant: &Contestant) -> io::Result<Measurement> {
    let mut cluster = contestant.prepare_cluster(3);
    let began = Instant::now();
    cluster.start_all();
    cluster.create_topic_on("first", &[&[1, 2, 3]], TOPIC_OPTIONS);
    Connection::open(cluster.node(1)).produce("first", -1, &[b"first"]);
    let mut figures = vec![("start_ms", milliseconds(began.elapsed()))];

    pause(Duration::from_secs(2));
    let resident: io::Result<u64> = pids(&cluster).map(resident_bytes).sum();
    figures.push(("idle_mib", resident? as f64 / f64::from(1 << 20)));

    let (middle, large) = (Batch::new(16 << 10, 16), Batch::new(256 << 10, 256));
    // With small requests, a Java virtual machine reaches the counts at which it compiles sooner.
    measure_cost(&cluster, "warm-up", &Batch::new(1 << 10, 1), 12_000)?;
    figures.push(("s_per_gb", measure_cost(&cluster, "middle", &middle, 4000)?));
    figures.push((
        "large_s_per_gb",
        measure_cost(&cluster, "large", &large, 600)?,
    ));
    figures.extend(measure_latency(&cluster)?);
    let cpu = total_cpu_time(&cluster)?;

    for (key, is_active, end) in [
        ("stop_ms", false, Cluster::stop as fn(&mut Cluster, i32)),
        ("stop_active_ms", true, Cluster::stop),
        ("kill_ms", false, Cluster::kill),
        ("kill_active_ms", true, Cluster::kill),
    ] {
        cluster.start_all();
        let mut replicas = cluster.ids();
        let active = cluster.active_controller();
        replicas.sort_by_key(|id| (*id == active) != is_active);
        cluster.create_topic_on(key, &[&replicas], TOPIC_OPTIONS);
        figures.push((key, milliseconds(measure_pause(&mut cluster, key, end)?)));
    }
    Ok(Measurement { cpu, figures })
}

/// Sends requests to a partition on each node, five in flight each; returns CPU seconds per GB.
fn measure_cost(cluster: &Cluster, name: &str, batch: &Batch, requests: u64) -> io::Result<f64> {
    let topic = cluster.create_topic_on(name, &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]], TOPIC_OPTIONS);
    let bytes = 3 * requests * batch.bytes.len() as u64;
    prefault(3 * bytes)?;
    let before = total_cpu_time(cluster)?;
    thread::scope(|scope| {
        let producers = [0, 1, 2].map(|partition| {
            let targets = vec![TopicIdPartition { topic, partition }];
            let mut load =
                ProduceLoad::new(cluster.node(partition + 1).port(), targets, batch.clone());
            load.acks = -1;
            scope.spawn(move || produce::run(&load.with_requests(requests, 5)).map(drop))
        });
        producers
            .into_iter()
            .try_for_each(|one| one.join().expect("the load does not panic"))
    })?;
    let cpu = total_cpu_time(cluster)? - before;
    delete_topic(&mut Connection::open(cluster.any_broker()), name);
    Ok(cpu.as_secs_f64() * 1e9 / bytes as f64)
}

fn measure_latency(cluster: &Cluster) -> io::Result<Vec<(&'static str, f64)>> {
    let topic = cluster.create_topic_on("latency", &[&[1, 2, 3]], TOPIC_OPTIONS);
    let latencies = paced::run(&PacedLoad {
        port: cluster.node(1).port(),
        target: TopicIdPartition {
            topic,
            partition: 0,
        },
        batch: Batch::new(1 << 10, 1),
        acks: -1,
        rate: 200,
        requests: 1400,
        warm_up: 400,
    })?;
    Ok(latency_figures(&latencies))
}

/// Returns the longest time between two acknowledgements while `end` ends the leader of a topic.
fn measure_pause(
    cluster: &mut Cluster,
    topic: &'static str,
    end: fn(&mut Cluster, i32),
) -> io::Result<Duration> {
    /// The acknowledgements to wait for before and after the end of the leader.
    const MARGIN: usize = 100;
    let leader = cluster.leader(topic, 0);
    let addresses = cluster.bootstrap();
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || produce_steadily(&addresses, topic, &sender));
    let next = || receiver.recv_timeout(LIMIT).map_err(invalid);
    let mut last = next()?;
    for _ in 0..MARGIN {
        last = next()?;
    }
    end(cluster, leader);
    let mut times = vec![last];
    times.extend(receiver.try_iter());
    for _ in 0..MARGIN {
        times.push(next()?);
    }
    let pauses = times.windows(2).map(|pair| pair[1] - pair[0]);
    Ok(pauses.max().unwrap_or_default())
}

/// Produces one record at a time, and reports the time of each acknowledgement while there is a
/// receiver. After an error it tries the next node, so that the pause is that of the cluster: stock
/// clients add their `retry.backoff.ms`.
fn produce_steadily(addresses: &str, topic: &str, acknowledged: &Sender<Instant>) {
    let request = wire::produce(topic, -1, &[b"steady"]);
    for address in addresses.split(',').cycle() {
        let Ok(mut connection) = Connection::try_open(address, LIMIT) else {
            continue;
        };
        while let Ok(response) = connection.try_call(9, &request)
            && response.responses[0].partition_responses[0].error_code == 0
        {
            if acknowledged.send(Instant::now()).is_err() {
                return;
            }
            pause(Duration::from_millis(1));
        }
        pause(Duration::from_millis(2));
    }
}

fn pids(cluster: &Cluster) -> impl Iterator<Item = i32> {
    cluster
        .ids()
        .into_iter()
        .map(|id| cluster.node(id).process().pid())
}

/// Leaves the compilers of Java out: they are still busy during a sample, but not after hours.
fn total_cpu_time(cluster: &Cluster) -> io::Result<Duration> {
    let of_node = |pid| Ok(cpu_time(pid)?.saturating_sub(compiler_cpu_time(pid)?));
    pids(cluster).map(of_node).sum()
}

fn milliseconds(span: Duration) -> f64 {
    span.as_secs_f64() * 1e3
}
