//! Measures the broker's CPU time for each produced byte and each Produce request.

use std::io;
use std::sync::Arc;

use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::produce::{self, ProduceLoad};
use rustls::ClientConfig;

use super::{Cell, Figure, Goal, Measurement, measure_cpu_time, throughput};
use crate::bench::contestant::Contestant;

pub(super) const LARGE: Cell = Cell {
    name: "produce-256k",
    title: "produce, requests of 256 KiB, 4 in flight",
    figures: &[CPU_PER_GB.goal(Goal::TimesControl(1.1)), THROUGHPUT],
    compares_release: true,
    written_mib: 750,
    run: |contestant| measure_produce(contestant, RequestSize::Large, None),
    ..Cell::COMMON
};

pub(super) const MIDDLE: Cell = Cell {
    name: "produce-16k",
    title: "the same of 16 KiB, 5 in flight",
    figures: &[CPU_PER_GB.goal(Goal::TimesControl(1.1))],
    written_mib: 400,
    run: |contestant| measure_middle(contestant, None),
    ..LARGE
};

pub(super) const SMALL: Cell = Cell {
    name: "produce-1k",
    title: "the same of 1 KiB, 32 in flight",
    figures: &[
        Figure::new("us_per_request", "CPU", "µs per request").goal(Goal::TimesControl(1.25))
    ],
    written_mib: 100,
    run: |contestant| measure_produce(contestant, RequestSize::Small, None),
    ..LARGE
};

pub(super) const CPU_PER_GB: Figure = Figure::new("s_per_gb", "CPU", "s per GB");
pub(super) const THROUGHPUT: Figure = Figure::new("gb_per_s", "throughput", "GB/s");

#[derive(Clone, Copy)]
enum RequestSize {
    Large,
    Middle,
    Small,
}

impl RequestSize {
    fn load(self, port: u16, targets: Vec<TopicIdPartition>) -> ProduceLoad {
        let (batch, depth, requests) = match self {
            Self::Large => (Batch::new(256 << 10, 256), 4, 3000),
            Self::Middle => (Batch::new(16 << 10, 16), 5, 25_000),
            Self::Small => (Batch::new(1 << 10, 1), 32, 60_000),
        };
        ProduceLoad::new(port, targets, batch).with_requests(requests, depth)
    }
}

/// Measures requests of 16 KiB, with or without TLS.
pub(super) fn measure_middle(
    contestant: &mut Contestant,
    tls: Option<Arc<ClientConfig>>,
) -> io::Result<Measurement> {
    measure_produce(contestant, RequestSize::Middle, tls)
}

fn measure_produce(
    contestant: &mut Contestant,
    size: RequestSize,
    tls: Option<Arc<ClientConfig>>,
) -> io::Result<Measurement> {
    let (topic, targets) = contestant.new_topic(1)?;
    let mut load = size.load(contestant.port_for(tls.as_ref()), targets);
    load.tls = tls;
    let (cpu, done) = measure_cpu_time(contestant, || produce::run(&load))?;
    contestant.delete_topic(&topic)?;
    Ok(throughput(cpu, &done))
}

pub(super) fn warm_up(contestant: &mut Contestant) -> io::Result<()> {
    let (topic, targets) = contestant.new_topic(1)?;
    // A compiler counts calls, so most of the requests are small.
    for (size, requests) in [
        (RequestSize::Large, 100),
        (RequestSize::Middle, 2000),
        (RequestSize::Small, 30_000),
    ] {
        let mut load = size.load(contestant.port, targets.clone());
        load.requests = requests;
        produce::run(&load)?;
    }
    contestant.delete_topic(&topic)
}
