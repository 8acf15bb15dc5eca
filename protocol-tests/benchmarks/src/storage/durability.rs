//! Compares acknowledgements that wait for a flush (`flush.messages=1`) with a plain fdatasync.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{io, thread};

use hdrhistogram::Histogram;
use protocol_tests::Broker;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::paced::{self, PacedLoad};
use protocol_tests::load::{invalid, latency_histogram, record_latency};
use protocol_tests::wait::pause;

use super::machine::{create_topic, median, ms};
use crate::bench::machine::RealTimePriority;

const SIZE: usize = 1024;
/// Requests per second of each producer, and the requests in a sample.
const RATE: u32 = 40;
const REQUESTS: u64 = 400;
const WARM_UP: u64 = 20;
const ROUNDS: usize = 4;

/// Prints the ratio of the latencies for one producer and for `producers` producers.
pub fn run(producers: usize) -> io::Result<()> {
    let broker = Broker::start_with(&[]);
    let priority = RealTimePriority::for_process(broker.process().pid());
    println!("real-time priority: {}", priority.granted);
    let mut ratios = (Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        let bare = measure_fdatasync(&broker.directory().join(format!("bare-{round}")))?;
        let one = measure_produce(&broker, &format!("one-{round}"), 1)?;
        let many = measure_produce(&broker, &format!("many-{round}"), producers)?;
        let again = measure_fdatasync(&broker.directory().join(format!("again-{round}")))?;
        let base = f64::midpoint(ms(&bare, 0.99), ms(&again, 0.99));
        let ratio = |found: &Histogram<u64>| ms(found, 0.99) / base;
        println!(
            "round {round}: fdatasync p50 {:.2} p99 {:.2} and {:.2} ms, one producer p50 {:.2} p99 \
             {:.2} ms ({:.2} times), {producers} producers p50 {:.2} p99 {:.2} ms ({:.2} times)",
            ms(&bare, 0.5),
            ms(&bare, 0.99),
            ms(&again, 0.99),
            ms(&one, 0.5),
            ms(&one, 0.99),
            ratio(&one),
            ms(&many, 0.5),
            ms(&many, 0.99),
            ratio(&many),
        );
        ratios.0.push(ratio(&one));
        ratios.1.push(ratio(&many));
    }
    println!(
        "p99 of an acknowledgement over p99 of one fdatasync: {:.2} with one producer, {:.2} with \
         {producers} on one partition",
        median(&ratios.0),
        median(&ratios.1)
    );
    Ok(())
}

/// Appends to a file and calls fdatasync, which is the minimum that the broker has to do.
fn measure_fdatasync(path: &Path) -> io::Result<Histogram<u64>> {
    let file = OpenOptions::new().create_new(true).write(true).open(path)?;
    let content = [7; SIZE];
    let mut found = latency_histogram();
    let gap = Duration::from_secs(1) / RATE;
    for number in 0..REQUESTS {
        let began = Instant::now();
        file.write_all_at(&content, number * SIZE as u64)?;
        file.sync_data()?;
        if number >= WARM_UP {
            record_latency(&mut found, began.elapsed());
        }
        pause(gap.saturating_sub(began.elapsed()));
    }
    Ok(found)
}

fn measure_produce(broker: &Broker, name: &str, producers: usize) -> io::Result<Histogram<u64>> {
    let target = create_topic(broker.port(), name, 1, &[("flush.messages", "1")])[0];
    let load = PacedLoad {
        port: broker.port(),
        target,
        batch: Batch::new(SIZE, 1),
        acks: -1,
        rate: RATE,
        requests: REQUESTS,
        warm_up: WARM_UP,
    };
    let mut all = latency_histogram();
    thread::scope(|scope| {
        let running: Vec<_> = (0..producers)
            .map(|_| scope.spawn(|| paced::run(&load)))
            .collect();
        for producer in running {
            let latencies = producer
                .join()
                .unwrap_or_else(|_| Err(invalid("a panic")))?;
            all.add(latencies).map_err(invalid)?;
        }
        Ok(all)
    })
}
