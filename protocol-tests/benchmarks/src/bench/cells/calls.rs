//! Counts the system calls of the broker for each request with strace.

use std::io;
use std::time::Duration;

use protocol_tests::load::batch::Batch;
use protocol_tests::load::consume::{self, FetchLoad};
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::measure::count_system_calls;

use super::{Cell, Figure, Measurement};
use crate::bench::contestant::{Contestant, ContestantKind};

pub(super) const CALLS: Cell = Cell {
    name: "calls",
    title: "system calls",
    figures: &[
        Figure::new("produce", "produce of 16 KiB", "calls"),
        Figure::new("pipelined", "the same, 8 in flight", "calls"),
        Figure::new("fetch", "fetch of 1 MiB", "calls"),
    ],
    is_unaffected_by_noise: true,
    once: &ContestantKind::ALL,
    run: measure_system_calls,
    ..Cell::COMMON
};

const REQUESTS: u64 = 1024;
const FETCHES: u64 = 256;

fn measure_system_calls(contestant: &mut Contestant) -> io::Result<Measurement> {
    let batch = Batch::new(16 << 10, 16);
    let (topic, targets) = contestant.new_topic(1)?;
    let load = ProduceLoad::new(contestant.port, targets, batch.clone());
    let mut load = load.with_requests(REQUESTS, 1);
    let alone = calls_per_request(contestant, REQUESTS, || produce::run(&load).map(|_| ()))?;
    load.depth = 8;
    let pipelined = calls_per_request(contestant, REQUESTS, || produce::run(&load).map(|_| ()))?;
    let fetches = FetchLoad {
        port: contestant.port,
        tls: None,
        targets: load.targets,
        batch,
        fetch_bytes: 1 << 20,
        bytes: FETCHES << 20,
    };
    let fetch = calls_per_request(contestant, FETCHES, || consume::run(&fetches).map(|_| ()))?;
    contestant.delete_topic(&topic)?;
    Ok(Measurement {
        cpu: Duration::ZERO,
        figures: vec![
            ("produce", alone),
            ("pipelined", pipelined),
            ("fetch", fetch),
        ],
    })
}

fn calls_per_request(
    contestant: &Contestant,
    requests: u64,
    work: impl FnOnce() -> io::Result<()>,
) -> io::Result<f64> {
    let (counts, ()) = count_system_calls(contestant.pid(), &contestant.directory, work)?;
    Ok(counts.values().sum::<u64>() as f64 / requests as f64)
}
