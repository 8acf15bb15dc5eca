//! Measures what encryption costs: the same loads as without TLS, handshakes and idle connections.

use std::io;
use std::time::Instant;

use super::produce::cpu_per_gb;
use super::{Cell, Figure, Goal, Measurement, ProcessLifetime, fetch, measure_cpu_time, produce};
use crate::bench::contestant::{Contestant, ContestantKind};
use crate::bench::measure::{allow_many_files, resident_bytes};
use crate::load::idle;
use crate::load::stream::LoadStream;

const EXCLUDED: &[ContestantKind] = &[ContestantKind::Control];

pub(super) const FETCH: Cell = Cell {
    name: "tls-fetch-1m",
    title: "Fetch over TLS, responses of 1 MiB, one consumer",
    figures: &[cpu_per_gb(TUNED_THIRD), produce::THROUGHPUT],
    uses_tls: true,
    excluded: EXCLUDED,
    run: |contestant| {
        let tls = contestant.tls_config()?;
        fetch::measure_large(contestant, Some(tls))
    },
    ..Cell::COMMON
};

pub(super) const PRODUCE: Cell = Cell {
    name: "tls-produce-16k",
    title: "Produce over TLS, requests of 16 KiB, 5 in flight",
    figures: &[cpu_per_gb(TUNED_THIRD), produce::THROUGHPUT],
    uses_tls: true,
    excluded: EXCLUDED,
    run: |contestant| {
        let tls = contestant.tls_config()?;
        produce::measure_middle(contestant, Some(tls))
    },
    ..Cell::COMMON
};

pub(super) const HANDSHAKES: Cell = Cell {
    name: "tls-handshakes",
    title: "Full TLS 1.3 handshakes with a P-256 certificate, one after the other",
    figures: &[
        Figure::new(
            "us_per_handshake",
            "broker CPU",
            "µs per handshake",
            TUNED_THIRD,
        ),
        Figure::new("per_s", "handshakes beside it", "per second", Goal::NONE),
    ],
    uses_tls: true,
    excluded: EXCLUDED,
    run: measure_handshakes,
    ..Cell::COMMON
};

pub(super) const MEMORY: Cell = Cell {
    name: "tls-memory",
    title: "Resident memory of an idle TLS connection",
    figures: &[Figure::new(
        "kib_per_connection",
        "an idle connection",
        "KiB",
        Goal::most(20.0),
    )],
    life: ProcessLifetime::PerSample,
    daily_rounds: 2,
    is_unaffected_by_noise: true,
    uses_tls: true,
    excluded: EXCLUDED,
    run: measure_memory,
    ..Cell::COMMON
};

/// About a third of the cost of the tuned Apache Kafka.
const TUNED_THIRD: Goal = Goal {
    max_tuned_ratio: Some(0.35),
    ..Goal::NONE
};

const HANDSHAKE_COUNT: u32 = 3000;
const CONNECTIONS: usize = 3000;

fn measure_handshakes(contestant: &mut Contestant) -> io::Result<Measurement> {
    let (port, tls) = (contestant.tls_port(), contestant.tls_config()?);
    let began = Instant::now();
    let (cpu, ()) = measure_cpu_time(contestant, || {
        (0..HANDSHAKE_COUNT).try_for_each(|_| LoadStream::open(port, Some(&tls)).map(drop))
    })?;
    let count = f64::from(HANDSHAKE_COUNT);
    Ok(Measurement {
        cpu,
        figures: vec![
            ("us_per_handshake", cpu.as_secs_f64() * 1e6 / count),
            ("per_s", count / began.elapsed().as_secs_f64()),
        ],
    })
}

fn measure_memory(contestant: &mut Contestant) -> io::Result<Measurement> {
    allow_many_files()?;
    contestant.use_tls();
    contestant.start()?;
    let (port, tls) = (contestant.tls_port(), contestant.tls_config()?);
    // The first connections load code and allocate buffers that all connections share.
    let _first = idle::open_tls_connections(port, &tls, 32)?;
    let before = resident_bytes(contestant.pid())?;
    let connections = idle::open_tls_connections(port, &tls, CONNECTIONS)?;
    let after = resident_bytes(contestant.pid())?;
    drop(connections);
    let each = after.saturating_sub(before) as f64 / CONNECTIONS as f64;
    Ok(Measurement {
        cpu: std::time::Duration::ZERO,
        figures: vec![("kib_per_connection", each / 1024.0)],
    })
}
