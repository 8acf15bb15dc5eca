//! Measures what encryption costs: the same loads as without TLS, handshakes and idle connections.

use std::io;
use std::time::Instant;

use protocol_tests::load::stream::LoadStream;
use protocol_tests::measure::{allow_many_files, resident_bytes};

use super::produce::{CPU_PER_GB, THROUGHPUT};
use super::{
    CONTROL, Cell, Figure, Measurement, NOT_BARNABAS, ProcessLifetime, fetch, measure_cpu_time,
    produce,
};
use crate::bench::contestant::{Contestant, ContestantKind};
use crate::load::idle;

pub(super) const FETCH: Cell = Cell {
    name: "tls-fetch-1m",
    title: "`fetch-1m` over TLS",
    figures: &[CPU_PER_GB, THROUGHPUT],
    uses_tls: true,
    compares_release: true,
    excluded: CONTROL,
    run: |contestant| {
        let tls = contestant.tls_config()?;
        fetch::measure_large(contestant, Some(tls), 1_000_000_000)
    },
    ..Cell::COMMON
};

pub(super) const PRODUCE: Cell = Cell {
    name: "tls-produce-16k",
    title: "`produce-16k` over TLS",
    figures: &[CPU_PER_GB],
    written_mib: produce::MIDDLE.written_mib,
    run: |contestant| {
        let tls = contestant.tls_config()?;
        produce::measure_middle(contestant, Some(tls))
    },
    ..FETCH
};

pub(super) const HANDSHAKES: Cell = Cell {
    name: "tls-handshakes",
    title: "full TLS 1.3 handshakes with P-256",
    figures: &[Figure::new("us_per_handshake", "CPU", "µs each")],
    run: measure_handshakes,
    ..FETCH
};

pub(super) const MEMORY: Cell = Cell {
    name: "tls-memory",
    title: "an idle TLS connection",
    figures: &[Figure::new("kib_per_connection", "memory", "KiB")],
    life: ProcessLifetime::PerSample,
    is_unaffected_by_noise: true,
    uses_tls: true,
    // Apache Kafka keeps its connections in a heap that is resident from the start.
    excluded: NOT_BARNABAS,
    once: &ContestantKind::ALL,
    run: measure_memory,
    ..Cell::COMMON
};

const HANDSHAKE_COUNT: u32 = 500;
const CONNECTIONS: usize = 3000;

fn measure_handshakes(contestant: &mut Contestant) -> io::Result<Measurement> {
    let port = contestant.tls_port();
    let tls = contestant.tls_config()?;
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
    let port = contestant.tls_port();
    let tls = contestant.tls_config()?;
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
