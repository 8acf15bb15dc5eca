//! Latency of records from their intended send time until a waiting consumer receives them.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use super::batch::Batch;
use super::consume::{Consumer, POLL};
use super::frames::i64_at;
use super::paced::{self, PacedLoad};
use super::{invalid, latency_histogram, record_latency};

pub struct TailLatencies {
    /// From the intended time to the acknowledgement.
    pub acknowledged: Histogram<u64>,
    /// From the intended time to the consumer.
    pub received: Histogram<u64>,
}

pub fn run(load: &PacedLoad) -> io::Result<TailLatencies> {
    run_from(load, 0)
}

/// The same in a partition that ends at `first_offset`.
pub fn run_from(load: &PacedLoad, first_offset: u64) -> io::Result<TailLatencies> {
    let epoch = Instant::now();
    thread::scope(|scope| {
        let consumer = scope.spawn(|| consume_at_end(load, first_offset, epoch));
        let acknowledged = paced::run_with_timestamps(load, Some(epoch))?;
        let received = consumer
            .join()
            .unwrap_or_else(|_| Err(invalid("a panic")))?;
        Ok(TailLatencies {
            acknowledged,
            received,
        })
    })
}

fn consume_at_end(
    load: &PacedLoad,
    first_offset: u64,
    epoch: Instant,
) -> io::Result<Histogram<u64>> {
    let mut consumer = Consumer::open(load.port, load.target, POLL, 1 << 20)?;
    let mut latencies = latency_histogram();
    let mut seen = 0;
    while seen < load.requests {
        let offset = first_offset + seen * u64::from(load.batch.records);
        let fetched = consumer.fetch(i64::try_from(offset).map_err(invalid)?)?;
        let records = consumer.read_records(&fetched)?;
        let now = epoch.elapsed();
        for batch in records.chunks_exact(load.batch.bytes.len()) {
            let intended = intended_time(&load.batch, batch);
            if seen >= load.warm_up {
                record_latency(&mut latencies, now.saturating_sub(intended));
            }
            seen += 1;
        }
    }
    Ok(latencies)
}

/// Reads the time that the producer has written into a copy of `original`.
pub(super) fn intended_time(original: &Batch, copy: &[u8]) -> Duration {
    Duration::from_nanos(i64_at(copy, original.first_value_position()).cast_unsigned())
}
