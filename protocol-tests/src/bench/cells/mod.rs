//! The cells of the benchmark. A cell is an entry of [`ALL`] with a function that takes one sample
//! of a contestant; a new cell needs no change elsewhere.

mod calls;
mod clients;
mod cluster;
mod fetch;
mod footprint;
mod groups;
mod latency;
mod life;
mod produce;
mod tls;
mod transactions;

use std::io;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use super::contestant::{Contestant, ContestantKind};
use super::measure::cpu_time;
use crate::load::LoadTotals;

/// Whether all samples of a contestant use the same broker process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessLifetime {
    /// One process is started and warmed up before the first sample, and suspended between samples.
    Shared,
    /// Each sample starts its own process.
    PerSample,
}

/// A measurement of the benchmark, which each contestant takes in turn.
pub struct Cell {
    pub name: &'static str,
    /// The title in the table of results.
    pub title: &'static str,
    pub figures: &'static [Figure],
    pub life: ProcessLifetime,
    /// Whether broker and load generator run with real-time priority, if that is allowed.
    pub real_time: bool,
    /// The number of rounds in a daily run; all cells together take half an hour.
    pub daily_rounds: usize,
    /// Whether the figures are counts that other load on the machine does not change.
    pub is_unaffected_by_noise: bool,
    /// Whether other processes do part of the work, so that their CPU time is no noise.
    pub uses_other_processes: bool,
    /// Whether the contestants need a listener with TLS, which an earlier build may not support.
    pub uses_tls: bool,
    /// The contestants that cannot run this cell.
    pub excluded: &'static [ContestantKind],
    pub run: fn(&mut Contestant) -> io::Result<Measurement>,
}

impl Cell {
    /// What most cells have in common; name, title, figures and function differ.
    const COMMON: Self = Self {
        name: "",
        title: "",
        figures: &[],
        life: ProcessLifetime::Shared,
        real_time: false,
        daily_rounds: 4,
        is_unaffected_by_noise: false,
        uses_other_processes: false,
        uses_tls: false,
        excluded: &[],
        run: |_| unreachable!("each cell has a function"),
    };
}

/// A figure of a sample and its goal. Lower is better unless the goal says otherwise.
pub struct Figure {
    pub key: &'static str,
    pub title: &'static str,
    pub unit: &'static str,
    pub goal: Goal,
}

impl Figure {
    const fn new(key: &'static str, title: &'static str, unit: &'static str, goal: Goal) -> Self {
        Self {
            key,
            title,
            unit,
            goal,
        }
    }
}

/// The limits that a figure of Barnabas has to meet.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Goal {
    /// The maximum ratio to the control broker.
    pub max_control_ratio: Option<f64>,
    /// The maximum ratio to the tuned Apache Kafka.
    pub max_tuned_ratio: Option<f64>,
    /// The maximum value, in the unit of the figure.
    pub max_value: Option<f64>,
    /// More is better: the ratio to the tuned Apache Kafka must reach 1, within its error.
    pub not_below_tuned: bool,
}

impl Goal {
    const NONE: Self = Self {
        max_control_ratio: None,
        max_tuned_ratio: None,
        max_value: None,
        not_below_tuned: false,
    };

    const fn ratios(control: f64, tuned: f64) -> Self {
        Self {
            max_control_ratio: Some(control),
            max_tuned_ratio: Some(tuned),
            ..Self::NONE
        }
    }

    const fn most(most: f64) -> Self {
        Self {
            max_value: Some(most),
            ..Self::NONE
        }
    }

    const fn most_and_tuned(most: f64, tuned: f64) -> Self {
        Self {
            max_value: Some(most),
            max_tuned_ratio: Some(tuned),
            ..Self::NONE
        }
    }
}

/// The figures of one sample.
pub struct Measurement {
    pub cpu: Duration,
    pub figures: Vec<(&'static str, f64)>,
}

fn measure_cpu_time<T>(
    contestant: &Contestant,
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<(Duration, T)> {
    let before = cpu_time(contestant.pid())?;
    let result = work()?;
    Ok((cpu_time(contestant.pid())?.saturating_sub(before), result))
}

fn throughput(cpu: Duration, totals: &LoadTotals) -> Measurement {
    let (spent, gigabytes) = (cpu.as_secs_f64(), totals.bytes as f64 / 1e9);
    Measurement {
        cpu,
        figures: vec![
            ("s_per_gb", spent / gigabytes),
            ("us_per_request", spent * 1e6 / totals.requests as f64),
            ("gb_per_s", gigabytes / totals.elapsed.as_secs_f64()),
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
    produce::LARGE,
    produce::MIDDLE,
    produce::SMALL,
    fetch::LARGE,
    fetch::SMALL,
    fetch::BEHIND,
    latency::BUSY,
    latency::CALM,
    latency::TAIL,
    groups::COMMITS,
    transactions::SMALL,
    transactions::LARGE,
    transactions::FETCH,
    calls::CALLS,
    footprint::MEMORY,
    footprint::IDLE,
    life::START,
    life::CRASH,
    clients::LIBRDKAFKA,
    clients::JAVA,
    tls::FETCH,
    tls::PRODUCE,
    tls::HANDSHAKES,
    tls::MEMORY,
    cluster::CLUSTER,
];

pub fn cell_by_name(name: &str) -> Option<&'static Cell> {
    ALL.iter().find(|cell| cell.name == name)
}

/// Runs Produce and Fetch requests for this long, so that a Java virtual machine compiles its code.
pub fn warm_up(contestant: &mut Contestant, span: Duration) -> io::Result<()> {
    let end = Instant::now() + span;
    loop {
        produce::warm_up(contestant)?;
        fetch::warm_up(contestant)?;
        if Instant::now() > end {
            return Ok(());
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
