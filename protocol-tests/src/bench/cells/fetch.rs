//! Measures the broker's CPU time for each byte fetched from the page cache.

use std::io;
use std::sync::Arc;

use rustls::ClientConfig;

use super::produce::{THROUGHPUT, cpu_per_gb};
use super::{Cell, Goal, Measurement, measure_cpu_time, throughput};
use crate::bench::contestant::Contestant;
use crate::load::batch::Batch;
use crate::load::consume::{self, FetchLoad};

pub(super) const LARGE: Cell = Cell {
    name: "fetch-1m",
    title: "Fetch, responses of 1 MiB, one consumer",
    figures: &[cpu_per_gb(Goal::ratios(1.15, 0.65)), THROUGHPUT],
    run: |contestant| measure_large(contestant, None),
    ..Cell::COMMON
};

pub(super) const SMALL: Cell = Cell {
    name: "fetch-64k",
    title: "Fetch, responses of 64 KiB, one consumer",
    figures: &[cpu_per_gb(Goal::ratios(1.3, 0.45)), THROUGHPUT],
    run: |contestant| measure_fetch(contestant, NEAR, 64 << 10, 1_500_000_000),
    ..Cell::COMMON
};

pub(super) const BEHIND: Cell = Cell {
    name: "fetch-behind",
    title: "The same from a log of 65,536 batches: where most of them lie, only its index tells",
    figures: &[cpu_per_gb(Goal::ratios(1.5, 0.5)), THROUGHPUT],
    run: |contestant| measure_fetch(contestant, FAR, 64 << 10, 1_000_000_000),
    ..Cell::COMMON
};

/// The batches that fill a topic of 256 MiB.
#[derive(Clone, Copy)]
struct TopicContents {
    batch_bytes: usize,
    records: u32,
    batches: u64,
}

/// A log with so few batches that a broker can keep all their positions in memory.
const NEAR: TopicContents = TopicContents {
    batch_bytes: 16 << 10,
    records: 16,
    batches: 16 << 10,
};

const FAR: TopicContents = TopicContents {
    batch_bytes: 4 << 10,
    records: 4,
    batches: 64 << 10,
};

/// Measures responses of 1 MiB, with or without TLS.
pub(super) fn measure_large(
    contestant: &mut Contestant,
    tls: Option<Arc<ClientConfig>>,
) -> io::Result<Measurement> {
    measure_fetch_with(contestant, tls, NEAR, 1 << 20, 4_000_000_000)
}

fn measure_fetch(
    contestant: &mut Contestant,
    contents: TopicContents,
    fetch_bytes: i32,
    bytes: u64,
) -> io::Result<Measurement> {
    measure_fetch_with(contestant, None, contents, fetch_bytes, bytes)
}

fn measure_fetch_with(
    contestant: &mut Contestant,
    tls: Option<Arc<ClientConfig>>,
    contents: TopicContents,
    fetch_bytes: i32,
    bytes: u64,
) -> io::Result<Measurement> {
    let batch = Batch::new(contents.batch_bytes, contents.records);
    let load = FetchLoad {
        port: contestant.port_for(tls.as_ref()),
        tls,
        targets: vec![contestant.filled_topic(&batch, contents.batches)?],
        batch,
        fetch_bytes,
        bytes,
    };
    let (cpu, done) = measure_cpu_time(contestant, || consume::run(&load))?;
    Ok(throughput(cpu, &done))
}

/// Fetches large and small responses for about a second each.
pub(super) fn warm_up(contestant: &mut Contestant) -> io::Result<()> {
    measure_fetch(contestant, NEAR, 1 << 20, 1_000_000_000)?;
    measure_fetch(contestant, NEAR, 64 << 10, 500_000_000).map(|_| ())
}
