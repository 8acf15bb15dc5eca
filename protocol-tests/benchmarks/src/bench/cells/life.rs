//! Measures the first start of a broker, and its start after a kill with much unflushed data.

use std::io;
use std::time::{Duration, Instant};

use protocol_tests::load::batch::Batch;
use protocol_tests::load::consume::{self, FetchLoad};
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::measure::cpu_time;
use protocol_tests::wait::pause;
use protocol_tests::wire::Connection;

use super::{Cell, Figure, KAFKA, Measurement, ProcessLifetime};
use crate::bench::contestant::{Contestant, ContestantKind};

pub(super) const START: Cell = Cell {
    name: "start",
    title: "first start",
    figures: &[Figure::new("ms", "until a record is consumed", "ms")],
    life: ProcessLifetime::PerSample,
    // A sample is too short to measure other load.
    uses_other_processes: true,
    once: KAFKA,
    run: measure_first_start,
    ..Cell::COMMON
};

pub(super) const CRASH: Cell = Cell {
    name: "crash",
    title: "start after `kill -9` with 2 GiB in 8 partitions",
    figures: &[Figure::new("s", "until the last records are fetched", "s")],
    once: &ContestantKind::ALL,
    run: measure_start_after_kill,
    ..START
};

/// How long to wait after a failed connection before the next attempt.
const AGAIN: Duration = Duration::from_micros(500);
const LIMIT: Duration = Duration::from_secs(240);

fn measure_first_start(contestant: &mut Contestant) -> io::Result<Measurement> {
    let formatted = contestant.format()?;
    let began = contestant.launch()?;
    wait_for_connection(contestant.port, began)?;
    let (_, targets) = contestant.new_topic(1)?;
    consume::run(&FetchLoad {
        port: contestant.port,
        tls: None,
        targets,
        batch: Batch::new(200, 1),
        fetch_bytes: 1 << 20,
        bytes: 1,
    })?;
    let elapsed = began.elapsed() + formatted;
    Ok(Measurement {
        cpu: cpu_time(contestant.pid())?,
        figures: vec![
            ("ms", elapsed.as_secs_f64() * 1e3),
            ("format_ms", formatted.as_secs_f64() * 1e3),
        ],
    })
}

const PARTITIONS: i32 = 8;
const BYTES: u64 = 2 << 30;

fn measure_start_after_kill(contestant: &mut Contestant) -> io::Result<Measurement> {
    contestant.start()?;
    let (_, targets) = contestant.new_topic(PARTITIONS)?;
    let batch = Batch::new(256 << 10, 256);
    let requests = BYTES / (256 << 10) / targets.len() as u64;
    let load = ProduceLoad::new(contestant.port, targets.clone(), batch.clone());
    produce::run(&load.with_requests(requests, 2))?;
    contestant.kill();
    let began = contestant.launch()?;
    wait_for_connection(contestant.port, began)?;
    // Each partition has one record more, so this offset is close to the end of its log.
    let records = requests * u64::from(batch.records);
    let last = i64::try_from(records).expect("few records") - i64::from(batch.records);
    for target in targets {
        wait_until_fetched(contestant.port, target, last, began)?;
    }
    let cpu = cpu_time(contestant.pid())?;
    Ok(Measurement {
        cpu,
        figures: vec![
            ("s", began.elapsed().as_secs_f64()),
            ("cpu_s", cpu.as_secs_f64()),
        ],
    })
}

fn wait_for_connection(port: u16, began: Instant) -> io::Result<()> {
    while let Err(error) = std::net::TcpStream::connect(("127.0.0.1", port)) {
        if began.elapsed() > LIMIT {
            return Err(error);
        }
        pause(AGAIN);
    }
    Connection::open_to_port(port).check_api_versions();
    Ok(())
}

pub(super) fn wait_until_fetched(
    port: u16,
    target: TopicIdPartition,
    offset: i64,
    began: Instant,
) -> io::Result<()> {
    loop {
        match consume::fetch_once(port, target, offset) {
            Ok(bytes) if bytes > 0 => return Ok(()),
            Err(error) if began.elapsed() > LIMIT => return Err(error),
            Ok(_) | Err(_) => pause(AGAIN * 4),
        }
    }
}
