//! Measures a cluster of three nodes that are both broker and controller. A sample takes all figures
//! from one cluster, since three Java virtual machines need a minute to start and compile their code.

use std::sync::mpsc::{self, Sender};
use std::time::{Duration, Instant};
use std::{io, thread};

use protocol_tests::cluster::Cluster;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::invalid;
use protocol_tests::load::paced::{self, PacedLoad};
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::measure::{prefault, resident_bytes, wait_until_quiet, working_cpu_time};
use protocol_tests::topics::delete_topic;
use protocol_tests::wait::pause;
use protocol_tests::wire::{self, Connection};
use uuid::Uuid;

use super::latency::P99;
use super::{Cell, Figure, Measurement, ProcessLifetime, latency_figures};
use crate::bench::contestant::{Contestant, ContestantKind};
use crate::bench::warm_up::{COMPILER_PERCENT, measure_compiler_share, repeat_until_settled};

pub(super) const CLUSTER: Cell = Cell {
    name: "cluster",
    title: "three nodes, three replicas, `acks=all`",
    figures: &[
        Figure::new("s_per_gb", "CPU, requests of 16 KiB", "s per GB"),
        Figure::new("large_s_per_gb", "CPU, requests of 256 KiB", "s per GB"),
        Figure::new("p50", "p50 of 1 KiB, 200 a second", "µs"),
        P99,
        Figure::new("kill_ms", "pause when the leader is killed", "ms"),
        Figure::new("kill_active_ms", "the same as active controller", "ms"),
        Figure::new("stop_ms", "pause when the leader stops", "ms"),
        Figure::new("stop_active_ms", "the same as active controller", "ms"),
        Figure::new("idle_mib", "memory of the new nodes", "MiB"),
        Figure::new(
            "start_ms",
            "first start until a record is acknowledged",
            "ms",
        ),
    ],
    life: ProcessLifetime::PerSample,
    uses_other_processes: true,
    excluded: &[ContestantKind::Control, ContestantKind::Kafka],
    once: &[ContestantKind::Earlier, ContestantKind::KafkaTuned],
    run: |contestant| measure_cluster(contestant),
    ..Cell::COMMON
};

pub(super) const TOPIC_OPTIONS: &[(&str, &str)] = &[("min.insync.replicas", "2")];
const LIMIT: Duration = Duration::from_secs(60);
const WARM_UP_LIMIT: Duration = Duration::from_secs(100);

/// Each node leads one partition.
pub(super) const REPLICAS: &[&[i32]] = &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];

fn measure_cluster(contestant: &Contestant) -> io::Result<Measurement> {
    let mut cluster = contestant.prepare_cluster(3);
    let began = Instant::now();
    cluster.start_all();
    cluster.create_topic_on("first", &[&[1, 2, 3]], TOPIC_OPTIONS);
    Connection::open(cluster.node(1)).produce("first", -1, &[b"first"]);
    let mut figures = vec![("start_ms", milliseconds(began.elapsed()))];

    pause(Duration::from_secs(2));
    let resident: io::Result<u64> = pids(&cluster).into_iter().map(resident_bytes).sum();
    figures.push(("idle_mib", resident? as f64 / f64::from(1 << 20)));

    let middle = Batch::new(16 << 10, 16);
    let large = Batch::new(256 << 10, 256);
    warm_up(
        &cluster,
        &[
            (&Batch::new(1 << 10, 1), 3000),
            (&middle, 300),
            (&large, 10),
        ],
    )?;
    let (compiler_percent, ()) = measure_compiler_share(&pids(&cluster), || {
        figures.push(("s_per_gb", measure_cost(&cluster, "middle", &middle, 3000)?));
        figures.push((
            "large_s_per_gb",
            measure_cost(&cluster, "large", &large, 300)?,
        ));
        Ok(())
    })?;
    if contestant.kind.is_java() {
        figures.push((COMPILER_PERCENT, compiler_percent));
    }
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

/// Repeats loads, each a batch and its number of requests, until the compilers have settled.
pub(super) fn warm_up(cluster: &Cluster, loads: &[(&Batch, u64)]) -> io::Result<()> {
    let topic = cluster.create_topic_on("warm-up", REPLICAS, TOPIC_OPTIONS);
    repeat_until_settled(&pids(cluster), WARM_UP_LIMIT, || {
        loads.iter().try_for_each(|(batch, requests)| {
            produce_to_each_node(cluster, topic, batch, *requests)
        })
    })?;
    remove_topic(cluster, "warm-up")
}

/// Returns the CPU seconds of all nodes for each produced GB.
fn measure_cost(cluster: &Cluster, name: &str, batch: &Batch, requests: u64) -> io::Result<f64> {
    let topic = cluster.create_topic_on(name, REPLICAS, TOPIC_OPTIONS);
    let bytes = 3 * requests * batch.bytes.len() as u64;
    prefault(3 * bytes)?;
    let before = total_cpu_time(cluster)?;
    produce_to_each_node(cluster, topic, batch, requests)?;
    let cpu = total_cpu_time(cluster)? - before;
    remove_topic(cluster, name)?;
    Ok(cpu.as_secs_f64() * 1e9 / bytes as f64)
}

fn remove_topic(cluster: &Cluster, name: &str) -> io::Result<()> {
    delete_topic(&mut Connection::open(cluster.any_broker()), name);
    wait_until_quiet(&pids(cluster), Duration::from_secs(2))
}

/// Sends requests to a partition on each node, five in flight each.
pub(super) fn produce_to_each_node(
    cluster: &Cluster,
    topic: Uuid,
    batch: &Batch,
    requests: u64,
) -> io::Result<()> {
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
    })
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
        requests: 600,
        warm_up: 100,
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

pub(super) fn pids(cluster: &Cluster) -> Vec<i32> {
    let pid = |id| cluster.node(id).process().pid();
    cluster.ids().into_iter().map(pid).collect()
}

pub(super) fn total_cpu_time(cluster: &Cluster) -> io::Result<Duration> {
    working_cpu_time(&pids(cluster))
}

fn milliseconds(span: Duration) -> f64 {
    span.as_secs_f64() * 1e3
}
