//! Measures share groups: the CPU time for acknowledged records, and the latency of a delivery.

use std::io;
use std::ops::RangeInclusive;

use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::share::{self, ShareLoad};
use protocol_tests::share::{new_member_id, set_start_offset};
use protocol_tests::wire::Connection;

use super::latency::{self, P50, P99};
use super::{CONTROL, Cell, Figure, Goal, Measurement, WarmUp, measure_cpu_time};
use crate::bench::contestant::Contestant;

pub(super) const SMALL: Cell = Cell {
    name: "share-100b",
    title: "share group, records of 100 bytes, 500 a fetch",
    figures: &[Figure::new("s_per_million", "CPU", "s per million").goal(Goal::TimesKafka(0.3))],
    warm_up: WarmUp::ShareGroups,
    // The control broker has no share groups.
    excluded: CONTROL,
    run: |contestant| measure_backlog(contestant, SMALL_RECORDS),
    ..Cell::COMMON
};

pub(super) const LARGE: Cell = Cell {
    name: "share-1k",
    title: "the same of 1 KiB, at most 512 KiB a fetch",
    run: |contestant| measure_backlog(contestant, LARGE_RECORDS),
    ..SMALL
};

pub(super) const SINGLE: Cell = Cell {
    name: "share-single",
    title: "the same, one a fetch",
    run: |contestant| measure_backlog(contestant, SINGLE_RECORDS),
    ..SMALL
};

pub(super) const TAIL: Cell = Cell {
    name: "share-tail",
    title: "the same from produce to delivery, 1,000 a second",
    figures: &[P50, P99.goal(Goal::TimesKafka(0.5))],
    real_time: true,
    run: measure_latency,
    ..SMALL
};

const CONSUMERS: usize = 4;

/// The defaults of `max.poll.records` and `fetch.max.bytes`.
const MAX_RECORDS: i32 = 500;
const MAX_BYTES: i32 = 50 << 20;

/// The contents of a partition, and the limits of a fetch.
#[derive(Clone, Copy)]
struct Backlog {
    batch_bytes: usize,
    batch_records: u32,
    batches: u64,
    max_records: i32,
    max_bytes: i32,
}

const SMALL_RECORDS: Backlog = Backlog {
    batch_bytes: 16 << 10,
    batch_records: 160,
    batches: 6250,
    max_records: MAX_RECORDS,
    max_bytes: MAX_BYTES,
};

const LARGE_RECORDS: Backlog = Backlog {
    batch_records: 16,
    batches: 15_625,
    max_bytes: 512 << 10,
    ..SMALL_RECORDS
};

const SINGLE_RECORDS: Backlog = Backlog {
    batch_bytes: 1 << 10,
    batch_records: 1,
    batches: 10_000,
    max_records: 1,
    max_bytes: 1 << 10,
};

/// Lets a new group consume the partition.
fn measure_backlog(contestant: &mut Contestant, backlog: Backlog) -> io::Result<Measurement> {
    let batch = Batch::new(backlog.batch_bytes, backlog.batch_records);
    let (topic, target) = contestant.filled_topic(&batch, backlog.batches)?;
    let records = backlog.batches * u64::from(backlog.batch_records);
    let load = ShareLoad {
        max_records: backlog.max_records,
        max_bytes: backlog.max_bytes,
        ..new_group(contestant, (&topic, target), batch, 0..=records - 1)
    };
    let (cpu, totals) = measure_cpu_time(contestant, || share::run(&load))?;
    let micros = cpu.as_secs_f64() * 1e6;
    let figures = vec![
        ("s_per_million", micros / records as f64),
        ("us_per_request", micros / totals.requests as f64),
    ];
    Ok(Measurement { cpu, figures })
}

fn measure_latency(contestant: &mut Contestant) -> io::Result<Measurement> {
    let batch = Batch::new(1 << 10, 1);
    let (topic, producer) = latency::new_load(contestant, batch.clone(), 1000)?;
    // The first record of a new topic is not that of the producer.
    let partition = (topic.as_str(), producer.target);
    let load = new_group(contestant, partition, batch, 1..=producer.requests);
    let (cpu, latencies) = measure_cpu_time(contestant, || share::run_tail(&load, &producer))?;
    contestant.delete_topic(&topic)?;
    Ok(latency::measurement(cpu, &latencies, producer.requests))
}

/// Creates a group that has these offsets to consume.
fn new_group(
    contestant: &Contestant,
    (topic, target): (&str, TopicIdPartition),
    batch: Batch,
    offsets: RangeInclusive<u64>,
) -> ShareLoad {
    let group = format!("group-of-{}", new_member_id());
    let mut client = Connection::open_to_port(contestant.port);
    set_start_offset(
        &mut client,
        &group,
        (topic, target.partition),
        offsets.start().cast_signed(),
    );
    ShareLoad {
        port: contestant.port,
        group,
        target,
        batch,
        consumers: CONSUMERS,
        max_records: MAX_RECORDS,
        max_bytes: MAX_BYTES,
        records: offsets.end() + 1 - offsets.start(),
    }
}

/// Runs each kind of load once.
pub(super) fn warm_up(contestant: &mut Contestant) -> io::Result<()> {
    for backlog in [SMALL_RECORDS, LARGE_RECORDS, SINGLE_RECORDS] {
        measure_backlog(contestant, backlog)?;
    }
    measure_latency(contestant).map(drop)
}
