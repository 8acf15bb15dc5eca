//! Measures compaction of many GiB of keyed records while a producer writes to another partition.

use std::io;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::paced::{self, PacedLoad};
use protocol_tests::load::produce::BatchSender;
use protocol_tests::load::{invalid, latency_histogram};
use protocol_tests::measure::{cpu_time, peak_resident_bytes, resident_bytes};
use protocol_tests::random::SeededRandom;
use protocol_tests::wait::pause;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, topics};

use super::GIB;
use super::machine::{create_topic, ms, reset_peak};

const KEYS: usize = 1_000_000;
/// The size of a value in bytes, and the number of records in a batch.
const VALUE: usize = 1000;
const RECORDS: u32 = 64;
const RATE: u32 = 500;
/// The seconds of one latency sample, and the number of samples taken without compaction.
const SAMPLE: u32 = 4;
const SAMPLES: usize = 5;
const LIMIT: Duration = Duration::from_secs(900);

pub fn run(size_gib: u64) -> io::Result<()> {
    let broker = Broker::start_with(&[("log.cleaner.backoff.ms", "100")]);
    let pid = broker.process().pid();
    let options = [
        ("cleanup.policy", "compact"),
        ("min.compaction.lag.ms", "1000000000000"),
        ("segment.bytes", "104857600"),
    ];
    let keyed = create_topic(broker.port(), "keyed", 1, &options)[0];
    let hot = create_topic(broker.port(), "hot", 1, &[])[0];
    println!("writing {size_gib} GiB of {KEYS} keys");
    produce_keyed_records(broker.port(), keyed, size_gib * GIB)?;
    // Wait until the written data is on disk, so that this does not disturb the measurement.
    std::process::Command::new("sync").status()?;
    pause(Duration::from_secs(2));

    let mut alone = latency_histogram();
    let cpu = cpu_time(pid)?;
    let began = Instant::now();
    for _ in 0..SAMPLES {
        let sample = measure_latency(broker.port(), hot)?;
        alone.add(sample).map_err(invalid)?;
    }
    let busy = cpu_time(pid)?.saturating_sub(cpu).as_secs_f64() / began.elapsed().as_secs_f64();
    let resident = resident_bytes(pid)?;
    print_latencies("without compaction", &alone);

    reset_peak(pid)?;
    let printed = broker.process().lines().len();
    let cpu = cpu_time(pid)?;
    let began = Instant::now();
    let mut admin = Connection::open(&broker);
    topics::set_option(&mut admin, "keyed", "min.compaction.lag.ms", "0");
    let mut beside = latency_histogram();
    let line = loop {
        let sample = measure_latency(broker.port(), hot)?;
        beside.add(sample).map_err(invalid)?;
        let mut lines = broker.process().lines().into_iter().skip(printed);
        if let Some(line) = lines.find(|line| line.contains("a log is compacted")) {
            break line;
        }
        if began.elapsed() > LIMIT {
            return Err(invalid("no log was compacted in time"));
        }
    };
    let took = began.elapsed().as_secs_f64();
    let cpu = cpu_time(pid)?.saturating_sub(cpu).as_secs_f64() - busy * took;
    print_latencies("beside compaction ", &beside);
    println!("{line}");
    let peak = peak_resident_bytes(pid)?;
    println!(
        "compaction: {:.2} s of CPU for each GiB of the log; {:.0} MiB of memory more than before, at \
         most; p99 of the busy partition {:.2} times that without",
        cpu / size_gib as f64,
        peak.saturating_sub(resident) as f64 / f64::from(1 << 20),
        ms(&beside, 0.99) / ms(&alone, 0.99)
    );
    Ok(())
}

fn print_latencies(label: &str, latencies: &Histogram<u64>) {
    println!(
        "{label}: p50 {:.3} p99 {:.3} p99.9 {:.3} ms of {} requests",
        ms(latencies, 0.5),
        ms(latencies, 0.99),
        ms(latencies, 0.999),
        latencies.len()
    );
}

fn measure_latency(port: u16, target: TopicIdPartition) -> io::Result<Histogram<u64>> {
    paced::run(&PacedLoad {
        port,
        target,
        batch: Batch::new(1024, 1),
        acks: -1,
        rate: RATE,
        requests: u64::from(RATE * SAMPLE),
        warm_up: u64::from(RATE) / 4,
    })
}

fn produce_keyed_records(port: u16, target: TopicIdPartition, bytes: u64) -> io::Result<()> {
    let mut random = SeededRandom::with_printed_seed("keys");
    let mut stream = BatchSender::open(port, target, -1)?;
    let mut written = 0;
    while written < bytes {
        let keys: Vec<u64> = (0..RECORDS)
            .map(|_| random.number_below(KEYS) as u64)
            .collect();
        let batch = Batch::keyed(&keys, VALUE);
        written += batch.bytes.len() as u64;
        stream.send(&batch)?;
    }
    stream.finish()
}
