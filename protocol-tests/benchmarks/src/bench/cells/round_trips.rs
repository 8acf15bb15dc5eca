//! Measures replication and transactions between three nodes in different zones or regions. Clients
//! reach each node without a delay. This needs root.

use std::time::{Duration, Instant};
use std::{io, thread};

use protocol_tests::cluster::Cluster;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::invalid;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::network::Network;
use protocol_tests::transactions::{
    TRANSACTION, TransactionVersion, TransactionalProducer, find_coordinator,
};
use protocol_tests::wire::Connection;
use uuid::Uuid;

use super::cluster::{REPLICAS, TOPIC_OPTIONS, pids, total_cpu_time};
use super::{Cell, Figure, Measurement, ProcessLifetime};
use crate::bench::contestant::{Contestant, ContestantKind};
use crate::bench::packet_delay::PacketDelay;
use crate::bench::warm_up::{COMPILER_PERCENT, measure_compiler_share, repeat_until_settled};

pub(super) const ZONES: Cell = Cell {
    name: "round-trip-2",
    title: "three nodes with round trips of 2 ms, three replicas, `acks=all`",
    figures: &[
        Figure::new("mb_per_s", "replicated", "MB/s"),
        Figure::new(
            "few_per_s",
            "transactions of 12 producers",
            "transactions/s",
        ),
        Figure::new(
            "many_per_s",
            "transactions of 300 producers",
            "transactions/s",
        ),
    ],
    life: ProcessLifetime::PerSample,
    uses_other_processes: true,
    excluded: &[ContestantKind::Control, ContestantKind::Kafka],
    once: &ContestantKind::ALL,
    run: |it| measure_in_namespaces(it, Duration::from_millis(2)),
    ..Cell::COMMON
};

pub(super) const REGIONS: Cell = Cell {
    name: "round-trip-40",
    title: "the same with round trips of 40 ms",
    run: |it| measure_in_namespaces(it, Duration::from_millis(40)),
    ..ZONES
};

const OPTIONS: &[(&str, &str)] = &[
    ("transaction.state.log.replication.factor", "3"),
    ("transaction.state.log.min.isr", "2"),
    ("transaction.state.log.num.partitions", "1"),
    // The kernel chooses the windows. Kafka's default of 64 KiB allows 1.6 MB/s at 40 ms.
    ("replica.socket.receive.buffer.bytes", "-1"),
    ("socket.send.buffer.bytes", "-1"),
    ("socket.receive.buffer.bytes", "-1"),
];
const PARTITIONS: i32 = 12;
const MEASURED: Duration = Duration::from_secs(5);
const WARM_UP_LIMIT: Duration = Duration::from_secs(60);

/// A thread cannot leave the namespace of the router again.
fn measure_in_namespaces(contestant: &Contestant, round_trip: Duration) -> io::Result<Measurement> {
    let mut cluster = contestant.prepare_cluster(3);
    thread::spawn(move || {
        let network = Network::create(&mut cluster);
        let _network = network.ok_or_else(|| invalid("there are no network namespaces"))?;
        let _delay = PacketDelay::start(round_trip)?;
        measure(cluster)
    })
    .join()
    .unwrap_or_else(|_| Err(invalid("a panic")))
}

fn measure(mut cluster: Cluster) -> io::Result<Measurement> {
    for id in cluster.ids() {
        for (name, value) in OPTIONS {
            cluster.node_mut(id).set_option(name, value);
        }
    }
    cluster.start_all();
    let replicas = REPLICAS.iter().copied().cycle().take(PARTITIONS as usize);
    let replicas = Vec::from_iter(replicas);
    let topic = cluster.create_topic_on("records", &replicas, TOPIC_OPTIONS);
    cluster.create_topic_on("transactions", &replicas, TOPIC_OPTIONS);
    let mut producers = connect_producers(&cluster, 300);
    repeat_until_settled(&pids(&cluster), WARM_UP_LIMIT, || {
        transactions_per_second(&mut producers, MEASURED / 5);
        replicated_mb_per_second(&cluster, topic, MEASURED / 20).map(drop)
    })?;
    let (compiler_percent, mut figures) = measure_compiler_share(&pids(&cluster), || {
        let few = transactions_per_second(&mut producers[..12], MEASURED);
        let many = transactions_per_second(&mut producers, MEASURED);
        let replicated = replicated_mb_per_second(&cluster, topic, MEASURED)?;
        Ok(vec![
            ("mb_per_s", replicated),
            ("few_per_s", few),
            ("many_per_s", many),
        ])
    })?;
    if compiler_percent > 0.0 {
        figures.push((COMPILER_PERCENT, compiler_percent));
    }
    let cpu = total_cpu_time(&cluster)?;
    Ok(Measurement { cpu, figures })
}

fn leader_of(partition: i32) -> i32 {
    partition % 3 + 1
}

/// Each partition has a connection with five requests of 256 KiB in flight.
fn replicated_mb_per_second(cluster: &Cluster, topic: Uuid, time: Duration) -> io::Result<f64> {
    let batch = Batch::new(256 << 10, 256);
    let began = Instant::now();
    let produce = |partition| -> io::Result<u64> {
        let leader = cluster.node(leader_of(partition));
        let targets = vec![TopicIdPartition { topic, partition }];
        let mut load = ProduceLoad::new(leader.port(), targets, batch.clone()).with_requests(20, 5);
        load.host = leader.host.clone();
        load.acks = -1;
        let mut bytes = 0;
        while began.elapsed() < time {
            bytes += produce::run(&load)?.bytes;
        }
        Ok(bytes)
    };
    let bytes: io::Result<u64> = thread::scope(|scope| {
        let running = Vec::from_iter((0..PARTITIONS).map(|it| scope.spawn(move || produce(it))));
        running.into_iter().map(|it| it.join().unwrap()).sum()
    });
    Ok(bytes? as f64 / 1e6 / began.elapsed().as_secs_f64())
}

/// A transactional producer. All have the same coordinator, and write to the same other node.
struct Producer {
    state: TransactionalProducer,
    coordinator: Connection,
    leader: Connection,
    partition: i32,
}

fn connect_producers(cluster: &Cluster, count: i32) -> Vec<Producer> {
    let connect = |number: i32| {
        let id = format!("bench-{number}");
        let node = find_coordinator(&mut Connection::open(cluster.node(1)), TRANSACTION, &id);
        let mut coordinator = Connection::open(cluster.node(node));
        let mut partitions = (number..).map(|it| it % PARTITIONS);
        let partition = partitions
            .find(|it| leader_of(*it) == node % 3 + 1)
            .unwrap();
        Producer {
            state: TransactionalProducer::init(&mut coordinator, &id, TransactionVersion::V2),
            coordinator,
            leader: Connection::open(cluster.node(leader_of(partition))),
            partition,
        }
    };
    thread::scope(|scope| {
        let running = Vec::from_iter((0..count).map(|it| scope.spawn(move || connect(it))));
        running.into_iter().map(|it| it.join().unwrap()).collect()
    })
}

/// Each producer commits transactions of one record of 1 KiB, one after the other.
fn transactions_per_second(producers: &mut [Producer], time: Duration) -> f64 {
    let value = "v".repeat(1 << 10);
    let began = Instant::now();
    let transact = |producer: &mut Producer| {
        let mut committed = 0;
        while began.elapsed() < time {
            let state = &mut producer.state;
            state.send(
                &mut producer.leader,
                "transactions",
                producer.partition,
                &value,
            );
            state.commit(&mut producer.coordinator);
            committed += 1;
        }
        committed
    };
    let committed: u32 = thread::scope(|scope| {
        let running = Vec::from_iter(producers.iter_mut().map(|it| scope.spawn(|| transact(it))));
        running.into_iter().map(|it| it.join().unwrap()).sum()
    });
    f64::from(committed) / began.elapsed().as_secs_f64()
}
