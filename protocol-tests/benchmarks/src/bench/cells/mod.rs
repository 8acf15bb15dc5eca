//! The cells of the benchmark. A cell is an entry of [`ALL`] with a function that takes one sample
//! of a contestant; a new cell needs no change elsewhere.

mod calls;
mod clients;
mod cluster;
mod compressed;
mod concurrency;
mod failover;
mod fetch;
mod footprint;
mod groups;
mod latency;
mod life;
mod many_disks;
mod orders;
mod partitions;
mod produce;
mod replay;
mod round_trips;
mod shares;
pub(super) mod side_by_side;
mod sustained;
mod tls;
mod transactions;

use std::io;
use std::time::Duration;

use hdrhistogram::Histogram;
use protocol_tests::load::LoadTotals;
use protocol_tests::measure::working_cpu_time;

use super::contestant::{Contestant, ContestantKind};

/// Whether all samples of a contestant use the same broker process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessLifetime {
    /// One process is started and warmed up before the first sample, and suspended between samples.
    Shared,
    /// Each sample starts its own process.
    PerSample,
    /// Each round starts one cluster, in which every contestant has a node (`side_by_side`).
    PerRound,
}

/// A measurement of the benchmark, which each contestant takes in turn.
pub struct Cell {
    pub name: &'static str,
    /// The title in the table of results.
    pub title: &'static str,
    pub figures: &'static [Figure],
    pub life: ProcessLifetime,
    /// Only cells with the same warm-up share a process.
    pub warm_up: WarmUp,
    /// Whether broker and load generator run with real-time priority, if that is allowed.
    pub real_time: bool,
    /// How much a sample writes to files. So much memory is touched before it.
    pub written_mib: u64,
    /// Whether the figures are counts that other load on the machine does not change.
    pub is_unaffected_by_noise: bool,
    /// Whether other processes do part of the work, so that their CPU time is no noise.
    pub uses_other_processes: bool,
    /// Whether the contestants need a listener with TLS.
    pub uses_tls: bool,
    /// Whether the build of `cargo build --release` takes part, to compare its first figure.
    pub compares_release: bool,
    /// The contestants that cannot run this cell, or would need minutes.
    pub excluded: &'static [ContestantKind],
    /// The contestants that take part in the first round only, because their sample takes long.
    pub once: &'static [ContestantKind],
    pub run: fn(&mut Contestant) -> io::Result<Measurement>,
}

impl Cell {
    /// What most cells have in common; name, title, figures and function differ.
    const COMMON: Self = Self {
        name: "",
        title: "",
        figures: &[],
        life: ProcessLifetime::Shared,
        warm_up: WarmUp::ProduceAndFetch,
        real_time: false,
        written_mib: 0,
        is_unaffected_by_noise: false,
        uses_other_processes: false,
        uses_tls: false,
        compares_release: false,
        excluded: &[],
        once: &[],
        run: |_| unreachable!("each cell has a function"),
    };

    /// The cells that compare builds get more rounds, since two rounds can differ by more than the goal.
    pub fn rounds(&self, planned: u64) -> u64 {
        if self.compares_release && planned > 1 {
            planned * 3
        } else {
            planned
        }
    }

    /// Returns whether a contestant takes a sample in a round. Rounds count from 1.
    pub fn includes(&self, kind: ContestantKind, round: u64) -> bool {
        !self.excluded.contains(&kind)
            && (kind != ContestantKind::Release || self.compares_release)
            && (round == 1 || !self.once.contains(&kind))
    }
}

const CONTROL: &[ContestantKind] = &[ContestantKind::Control];
const KAFKA: &[ContestantKind] = &[ContestantKind::KafkaTuned, ContestantKind::Kafka];
const NOT_BARNABAS: &[ContestantKind] = &[
    ContestantKind::KafkaTuned,
    ContestantKind::Kafka,
    ContestantKind::Control,
];

/// A figure of a sample that the table shows. Lower is better unless the unit is a rate.
pub struct Figure {
    pub key: &'static str,
    pub title: &'static str,
    pub unit: &'static str,
    pub goal: Option<Goal>,
}

impl Figure {
    const fn new(key: &'static str, title: &'static str, unit: &'static str) -> Self {
        Self {
            key,
            title,
            unit,
            goal: None,
        }
    }

    const fn goal(mut self, goal: Goal) -> Self {
        self.goal = Some(goal);
        self
    }

    pub fn is_rate(&self) -> bool {
        self.unit.ends_with("/s")
    }
}

/// The upper limit for a figure of Barnabas.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Goal {
    /// In the unit of the figure.
    AtMost(f64),
    /// As a ratio to the control broker.
    TimesControl(f64),
    /// As a ratio to the tuned Apache Kafka.
    TimesKafka(f64),
}

/// The most that the build of `cargo build --release` may cost, as a ratio to the measured one.
pub const RELEASE_RATIO_MAX: f64 = 1.1;

/// The figures of one sample.
pub struct Measurement {
    pub cpu: Duration,
    pub figures: Vec<(&'static str, f64)>,
}

impl Measurement {
    fn figure(&self, key: &str) -> f64 {
        let found = self.figures.iter().find(|(name, _)| *name == key);
        found.expect("the cell measures this figure").1
    }
}

fn measure_cpu_time<T>(
    contestant: &Contestant,
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<(Duration, T)> {
    let pids = [contestant.pid()];
    let before = working_cpu_time(&pids)?;
    let result = work()?;
    Ok((working_cpu_time(&pids)?.saturating_sub(before), result))
}

fn throughput(cpu: Duration, totals: &LoadTotals) -> Measurement {
    let spent = cpu.as_secs_f64();
    let gigabytes = totals.bytes as f64 / 1e9;
    Measurement {
        cpu,
        figures: vec![
            ("s_per_gb", spent / gigabytes),
            ("us_per_request", spent * 1e6 / totals.requests as f64),
            ("gb_per_s", gigabytes / totals.elapsed.as_secs_f64()),
            (
                "per_s",
                totals.requests as f64 / totals.elapsed.as_secs_f64(),
            ),
        ],
    }
}

fn latency_figures(latencies: &Histogram<u64>) -> Vec<(&'static str, f64)> {
    let at = |quantile| latencies.value_at_quantile(quantile) as f64 / 1e3;
    vec![
        ("p50", at(0.5)),
        ("p90", at(0.9)),
        ("p99", at(0.99)),
        ("p999", at(0.999)),
        ("max", latencies.max() as f64 / 1e3),
    ]
}

/// Every cell, in the order of the table.
pub const ALL: &[Cell] = &[
    side_by_side::ORDERS,
    orders::JAVA,
    orders::LIBRDKAFKA,
    orders::SINGLE,
    orders::SINGLE_LIBRDKAFKA,
    orders::GUARDED,
    orders::SECURED,
    orders::FLUSHED,
    orders::SYNCED,
    orders::WIDE,
    orders::MANY_GROUPS,
    failover::KILLED,
    failover::FROZEN,
    produce::LARGE,
    produce::MIDDLE,
    produce::SMALL,
    compressed::LZ4,
    compressed::ZSTD,
    concurrency::CLIENTS,
    concurrency::CORES,
    fetch::LARGE,
    fetch::SMALL,
    fetch::BEHIND,
    tls::FETCH,
    tls::PRODUCE,
    tls::HANDSHAKES,
    tls::MEMORY,
    latency::BUSY,
    latency::CALM,
    latency::TAIL,
    replay::REPLAY,
    groups::COMMITS,
    transactions::SMALL,
    transactions::LARGE,
    transactions::FETCH,
    shares::SMALL,
    shares::LARGE,
    shares::SINGLE,
    shares::TAIL,
    clients::LIBRDKAFKA,
    clients::JAVA,
    calls::CALLS,
    footprint::MEMORY,
    footprint::IDLE,
    life::START,
    life::CRASH,
    cluster::CLUSTER,
    sustained::SUSTAINED,
    sustained::SLOW_DISK,
    many_disks::MANY_DISKS,
    round_trips::ZONES,
    round_trips::REGIONS,
    partitions::CLUSTER,
    partitions::NODE,
];

pub fn cell_by_name(name: &str) -> Option<&'static Cell> {
    ALL.iter().find(|cell| cell.name == name)
}

/// The load that a shared process gets before its first sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WarmUp {
    ProduceAndFetch,
    ShareGroups,
}

impl WarmUp {
    pub const ALL: [Self; 2] = [Self::ProduceAndFetch, Self::ShareGroups];

    /// Runs the load once, for a few seconds at most.
    pub fn run(self, contestant: &mut Contestant) -> io::Result<()> {
        match self {
            Self::ProduceAndFetch => {
                produce::warm_up(contestant).and_then(|()| fetch::warm_up(contestant))
            }
            Self::ShareGroups => shares::warm_up(contestant),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_of_cells_and_figures_are_unique() {
        let names: BTreeSet<_> = ALL.iter().map(|cell| cell.name).collect();
        assert_eq!(names.len(), ALL.len());
        for cell in ALL {
            let keys: BTreeSet<_> = cell.figures.iter().map(|figure| figure.key).collect();
            assert_eq!(keys.len(), cell.figures.len(), "{}", cell.name);
        }
    }
}
