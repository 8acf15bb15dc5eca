//! Measures the memory and CPU time of an idle broker.

use std::io;
use std::time::Duration;

use protocol_tests::load::batch::Batch;
use protocol_tests::load::consume;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::measure::{allow_many_files, proc_number, resident_bytes};
use protocol_tests::wait::pause;

use super::{CONTROL, Cell, Figure, Measurement, ProcessLifetime, measure_cpu_time};
use crate::bench::contestant::{Contestant, ContestantKind};
use crate::load::idle;

pub(super) const MEMORY: Cell = Cell {
    name: "memory",
    title: "resident memory",
    figures: &[
        Figure::new("idle_mib", "a new node", "MiB"),
        Figure::new("idle_anonymous_mib", "the anonymous part of that", "MiB"),
        Figure::new("used_mib", "after its first record", "MiB"),
        Figure::new("anonymous_mib", "the anonymous part of that", "MiB"),
        Figure::new("kib_per_connection", "an idle connection", "KiB"),
    ],
    life: ProcessLifetime::PerSample,
    is_unaffected_by_noise: true,
    compares_release: true,
    once: &[
        ContestantKind::Release,
        ContestantKind::Earlier,
        ContestantKind::KafkaTuned,
        ContestantKind::Kafka,
        ContestantKind::Control,
    ],
    run: measure_memory,
    ..Cell::COMMON
};

pub(super) const IDLE: Cell = Cell {
    name: "idle",
    title: "9,000 partitions and connections, 1,000 of them in a long poll",
    figures: &[Figure::new("percent", "idle CPU", "% of a core")],
    life: ProcessLifetime::PerSample,
    // Other load on the machine does not change such a small percentage noticeably.
    is_unaffected_by_noise: true,
    excluded: CONTROL,
    once: &ContestantKind::ALL,
    run: measure_idle_cpu,
    ..Cell::COMMON
};

const CONNECTIONS: usize = 9000;
const POLLS: usize = 1000;
const TOPICS: usize = 9;
const PARTITIONS: i32 = 1000;

/// How long to wait until a broker counts as idle, and how long to measure its CPU time.
const SETTLED: Duration = Duration::from_secs(4);
const WATCHED: Duration = Duration::from_secs(5);

fn measure_memory(contestant: &mut Contestant) -> io::Result<Measurement> {
    allow_many_files()?;
    contestant.start()?;
    pause(SETTLED);
    let idle = resident_bytes(contestant.pid())?;
    let status = format!("/proc/{}/status", contestant.pid());
    let idle_anonymous = proc_number(&status, "RssAnon:")?;
    let (_, targets) = contestant.new_topic(1)?;
    let port = contestant.port;
    let first = targets[0];
    produce::run(&ProduceLoad::new(port, targets, Batch::new(1 << 10, 1)))?;
    consume::fetch_once(port, first, 0)?;
    let used = resident_bytes(contestant.pid())?;
    let anonymous = proc_number(&status, "RssAnon:")?;
    // The first connections load code and allocate pools that all connections share.
    let _first = idle::open_connections(contestant.port, 32)?;
    let before = resident_bytes(contestant.pid())?;
    let connections = idle::open_connections(contestant.port, CONNECTIONS)?;
    let after = resident_bytes(contestant.pid())?;
    drop(connections);
    let each = after.saturating_sub(before) as f64 / CONNECTIONS as f64;
    Ok(Measurement {
        cpu: Duration::ZERO,
        figures: vec![
            ("idle_mib", idle as f64 / f64::from(1 << 20)),
            ("idle_anonymous_mib", idle_anonymous as f64 / 1024.0),
            ("used_mib", used as f64 / f64::from(1 << 20)),
            ("anonymous_mib", anonymous as f64 / 1024.0),
            ("kib_per_connection", each / 1024.0),
        ],
    })
}

fn measure_idle_cpu(contestant: &mut Contestant) -> io::Result<Measurement> {
    allow_many_files()?;
    contestant.start()?;
    let mut targets = Vec::new();
    for _ in 0..TOPICS {
        targets.extend(contestant.new_topic(PARTITIONS)?.1);
    }
    // The last partition of each topic contains the record that showed that it has a leader.
    targets.retain(|target| target.partition < PARTITIONS - 1);
    let mut connections = idle::open_connections(contestant.port, CONNECTIONS)?;
    idle::start_long_polls(
        &mut connections[..POLLS],
        &targets,
        Duration::from_secs(600),
    )?;
    pause(SETTLED);
    let (cpu, ()) = measure_cpu_time(contestant, || {
        pause(WATCHED);
        Ok(())
    })?;
    Ok(Measurement {
        cpu,
        figures: vec![("percent", cpu.as_secs_f64() / WATCHED.as_secs_f64() * 100.0)],
    })
}
