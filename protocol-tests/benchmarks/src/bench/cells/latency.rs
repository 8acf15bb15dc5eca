//! Measures latency at a fixed rate, from the intended send time of each request.

use std::io;
use std::time::Duration;

use hdrhistogram::Histogram;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::paced::{self, PacedLoad};
use protocol_tests::load::tail;

use super::{Cell, Figure, Measurement, latency_figures, measure_cpu_time};
use crate::bench::contestant::Contestant;

pub(super) const BUSY: Cell = Cell {
    name: "latency-16k",
    title: "produce of 16 KiB, 5,000 a second",
    figures: &[P50, P99],
    real_time: true,
    written_mib: 200,
    run: |contestant| measure_produce_latency(contestant, Batch::new(16 << 10, 16), 5000),
    ..Cell::COMMON
};

pub(super) const CALM: Cell = Cell {
    name: "latency-1k",
    title: "produce of 1 KiB, 1,000 a second",
    written_mib: 0,
    run: |contestant| measure_produce_latency(contestant, Batch::new(1 << 10, 1), 1000),
    ..BUSY
};

pub(super) const TAIL: Cell = Cell {
    name: "tail-1k",
    title: "the same until a consumer has the record",
    run: measure_tail_latency,
    ..CALM
};

pub(super) const P50: Figure = Figure::new("p50", "p50", "µs");
pub(super) const P99: Figure = Figure::new("p99", "p99", "µs");

/// The measured time, which follows a warm-up.
const MEASURED_MS: u64 = 1500;
const WARM_UP_MS: u64 = 200;

pub(super) fn new_load(
    contestant: &mut Contestant,
    batch: Batch,
    rate: u32,
) -> io::Result<(String, PacedLoad)> {
    let (topic, targets) = contestant.new_topic(1)?;
    let warm_up = u64::from(rate) * WARM_UP_MS / 1000;
    let load = PacedLoad {
        port: contestant.port,
        target: targets[0],
        batch,
        acks: 1,
        rate,
        requests: u64::from(rate) * MEASURED_MS / 1000 + warm_up,
        warm_up,
    };
    Ok((topic, load))
}

fn measure_produce_latency(
    contestant: &mut Contestant,
    batch: Batch,
    rate: u32,
) -> io::Result<Measurement> {
    let (topic, load) = new_load(contestant, batch, rate)?;
    let (cpu, latencies) = measure_cpu_time(contestant, || paced::run(&load))?;
    contestant.delete_topic(&topic)?;
    Ok(measurement(cpu, &latencies, load.requests))
}

pub(super) fn measure_tail_latency(contestant: &mut Contestant) -> io::Result<Measurement> {
    let (topic, load) = new_load(contestant, Batch::new(1 << 10, 1), 1000)?;
    let (cpu, tail) = measure_cpu_time(contestant, || tail::run(&load))?;
    contestant.delete_topic(&topic)?;
    Ok(measurement(cpu, &tail.received, load.requests))
}

pub(super) fn measurement(cpu: Duration, latencies: &Histogram<u64>, requests: u64) -> Measurement {
    let mut figures = latency_figures(latencies);
    figures.push(("us_per_request", cpu.as_secs_f64() * 1e6 / requests as f64));
    Measurement { cpu, figures }
}
