//! Measures the contestants at the same time, as the three brokers of one cluster.
//!
//! They get equal shares of the same load, and whatever disturbs the machine disturbs them alike. A
//! single Apache Kafka also leaves two cores enough room for its compiler to settle.

use std::time::{Duration, Instant};
use std::{fs, io};

use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::load::orders::{Library, Orders, TOPIC};
use protocol_tests::measure::{prefault, working_cpu_time};

use super::orders::memory_figures;
use super::{Cell, Figure, Goal, Measurement, ProcessLifetime};
use crate::bench::contestant::{ContestantKind, Programs};
use crate::bench::warm_up::{
    COMPILER_PERCENT, SETTLED_PERCENT, measure_compiler_share, repeat_until_settled,
};

const GOAL: Goal = Goal::TimesKafka(0.27);

pub(super) const ORDERS: Cell = Cell {
    name: "side-by-side",
    title: "one broker of each contestant in the cluster of `orders`",
    figures: &[
        Figure::new("java", "CPU at 2,000 records a second, Java", "cores").goal(GOAL),
        Figure::new("busy_java", "at 20,000", "cores").goal(GOAL),
        Figure::new("librdkafka", "at 2,000, librdkafka", "cores").goal(GOAL),
        Figure::new("busy_librdkafka", "at 20,000", "cores").goal(GOAL),
        Figure::new("resident_mib", "resident memory", "MiB"),
        Figure::new("anonymous_mib", "anonymous memory", "MiB"),
    ],
    life: ProcessLifetime::PerRound,
    uses_other_processes: true,
    excluded: &[ContestantKind::Kafka, ContestantKind::Control],
    ..Cell::COMMON
};

const BROKERS: usize = 3;
const RATES: [u32; 2] = [2000, 20_000];
const PHASE: Duration = Duration::from_secs(10);
const WARM_UP_LIMIT: Duration = Duration::from_secs(600);
/// Every order of the brokers, so that each leads and follows as much as the others.
const REPLICAS: [&[i32]; 6] = [
    &[1, 2, 3],
    &[2, 3, 1],
    &[3, 1, 2],
    &[1, 3, 2],
    &[2, 1, 3],
    &[3, 2, 1],
];

/// Returns one measurement for each contestant. Barnabas takes the places that remain.
pub(in crate::bench) fn measure(
    contestants: &[ContestantKind],
    round: u64,
    programs: &Programs,
) -> io::Result<Vec<Measurement>> {
    let ids = Vec::from_iter(broker_ids(round).take(contestants.len()));
    let kind_of = |id| {
        let place = ids.iter().position(|it| *it == id);
        place.map_or(ContestantKind::Barnabas, |at| contestants[at])
    };
    let brokers = [1, 2, 3].map(|id| (kind_of(id), Roles::Broker));
    let controller = [(ContestantKind::Barnabas, Roles::Controller)];
    let mut cluster = programs.prepare_cluster(&[&brokers[..], &controller].concat());
    for id in cluster.ids() {
        let node = cluster.node_mut(id);
        node.set_option("group.initial.rebalance.delay.ms", "0");
        // Nodes that run the same file keep its code in the caches for each other, and seem 4 % cheaper.
        let copy = node.directory().join("barnabas");
        if let Some(binary) = &mut node.binary {
            fs::copy(&binary, &copy)?;
            *binary = copy;
        }
    }
    cluster.start_all();
    cluster.create_topic_on(TOPIC, &REPLICAS.repeat(2), &[]);
    let pids = Vec::from_iter(ids.iter().map(|id| cluster.node(*id).process().pid()));
    let kafka = contestants.iter().position(|it| it.is_java());
    let (cores, compiler_percent) = run_loads(&cluster, &pids, kafka.map(|at| pids[at]))?;
    let measurements = pids.iter().enumerate().map(|(at, pid)| {
        let figures = ORDERS
            .figures
            .iter()
            .zip(&cores)
            .map(|(it, cores)| (it.key, cores[at]));
        let compiler = (kafka == Some(at)).then_some((COMPILER_PERCENT, compiler_percent));
        Ok(Measurement {
            cpu: working_cpu_time(&[*pid])?,
            figures: figures
                .chain(memory_figures(*pid)?)
                .chain(compiler)
                .collect(),
        })
    });
    measurements.collect()
}

/// Clients serve the brokers in a fixed order, so the contestants move on by one in each round.
fn broker_ids(round: u64) -> impl Iterator<Item = i32> {
    let first = usize::try_from(round).unwrap_or(0) % BROKERS;
    (1..=3).cycle().skip(first).take(BROKERS)
}

/// Returns the cores of the processes for each figure, and the largest share of Kafka's compiler.
fn run_loads(
    cluster: &Cluster,
    pids: &[i32],
    kafka: Option<i32>,
) -> io::Result<(Vec<Vec<f64>>, f64)> {
    let times = || io::Result::<Vec<_>>::from_iter(pids.iter().map(|it| working_cpu_time(&[*it])));
    let mut cores = Vec::new();
    let mut compiler_percent = 0.0;
    for library in [Library::Java, Library::Librdkafka] {
        let mut orders = Orders::start(library, &cluster.bootstrap(), 3, &[]);
        for rate in RATES {
            // Each load takes other paths through Kafka's code. The last pass is the one that counts.
            orders.run(rate, PHASE / 3);
            let mut percent = 0.0;
            let mut used = Vec::new();
            let began = Instant::now();
            repeat_until_settled(kafka.as_slice(), WARM_UP_LIMIT, || {
                prefault(1000 * u64::from(rate) * PHASE.as_secs() * BROKERS as u64)?;
                let before = times()?;
                (percent, _) =
                    measure_compiler_share(kafka.as_slice(), || Ok(orders.run(rate, PHASE)))?;
                let spent = times()?.into_iter().zip(before);
                used = spent
                    .map(|(end, start)| end.saturating_sub(start).div_duration_f64(PHASE))
                    .collect();
                Ok(())
            })?;
            if began.elapsed() > WARM_UP_LIMIT && percent >= SETTLED_PERCENT {
                return Err(io::Error::other("the compiler of Kafka has not settled"));
            }
            cores.push(used);
            compiler_percent = percent.max(compiler_percent);
        }
        orders.finish();
    }
    Ok((cores, compiler_percent))
}
