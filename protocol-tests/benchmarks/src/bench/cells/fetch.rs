//! Measures the broker's CPU time for each byte fetched from the page cache, by a consumer with
//! a session.

use std::io;
use std::sync::Arc;

use protocol_tests::load::batch::Batch;
use protocol_tests::load::consume::FetchLoad;
use rustls::ClientConfig;

use super::produce::{CPU_PER_GB, THROUGHPUT};
use super::{Cell, Goal, Measurement, measure_cpu_time, throughput};
use crate::bench::contestant::Contestant;
use crate::load::sessions;

pub(super) const LARGE: Cell = Cell {
    name: "fetch-1m",
    title: "fetch of four partitions in a session, responses of 1 MiB",
    figures: &[CPU_PER_GB, THROUGHPUT],
    compares_release: true,
    run: |contestant| measure_large(contestant, None, 3_000_000_000),
    ..Cell::COMMON
};

pub(super) const SMALL: Cell = Cell {
    name: "fetch-64k",
    title: "the same of 64 KiB",
    figures: &[CPU_PER_GB.goal(Goal::TimesControl(1.15))],
    run: |contestant| measure_fetch(contestant, NEAR, 64 << 10, 1_000_000_000),
    ..LARGE
};

pub(super) const BEHIND: Cell = Cell {
    name: "fetch-behind",
    title: "the same from logs of 65,536 batches",
    figures: &[CPU_PER_GB.goal(Goal::TimesControl(1.25))],
    run: |contestant| measure_fetch(contestant, FAR, 64 << 10, 1_000_000_000),
    ..LARGE
};

const PARTITIONS: i32 = 4;

/// The batches that fill each partition.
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
    batches: 4 << 10,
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
    bytes: u64,
) -> io::Result<Measurement> {
    measure_fetch_with(contestant, tls, NEAR, 1 << 20, bytes)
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
        targets: contestant
            .filled_partitions(&batch, PARTITIONS, contents.batches)?
            .1,
        batch,
        fetch_bytes,
        bytes,
    };
    let (cpu, done) = measure_cpu_time(contestant, || sessions::run(&load, contents.batches))?;
    Ok(throughput(cpu, &done))
}

pub(super) fn warm_up(contestant: &mut Contestant) -> io::Result<()> {
    measure_fetch(contestant, NEAR, 1 << 20, 200_000_000)?;
    measure_fetch(contestant, NEAR, 64 << 10, 500_000_000).map(|_| ())
}
