//! Measures transactions of version 2, and fetches of their records.

use std::io;
use std::time::{Duration, Instant};

use protocol_tests::load::{invalid, latency_histogram, record_latency};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer, wait_for_state};
use protocol_tests::wire::{Connection, fetch};

use super::{CONTROL, Cell, Figure, Measurement, latency_figures, measure_cpu_time};
use crate::bench::contestant::Contestant;

pub(super) const SMALL: Cell = Cell {
    name: "txn-1",
    title: "transactions of one batch of 1 KiB",
    figures: &[
        Figure::new("us_per_transaction", "CPU", "µs each"),
        Figure::new("p99", "p99 of a commit", "µs"),
    ],
    // The control broker has no transaction coordinator.
    excluded: CONTROL,
    run: |contestant| measure_transactions(contestant, 1),
    ..Cell::COMMON
};

pub(super) const LARGE: Cell = Cell {
    name: "txn-100",
    title: "the same of 100 batches",
    run: |contestant| measure_transactions(contestant, 100),
    ..SMALL
};

pub(super) const FETCH: Cell = Cell {
    name: "txn-fetch",
    title: "fetch of 64 KiB with `read_committed`",
    figures: &[
        Figure::new("us_committed", "CPU", "µs per request"),
        Figure::new("ratio", "the same", "× `read_uncommitted`"),
    ],
    run: measure_fetches,
    ..SMALL
};

const MEASURED: Duration = Duration::from_secs(1);

/// With this many producers, the markers of a transaction are written before its producer continues.
const PRODUCERS: usize = 32;

/// The number of transactions of the measurement with one producer.
const ALONE: u32 = 10;

fn measure_transactions(contestant: &mut Contestant, batches: usize) -> io::Result<Measurement> {
    let mut load = TransactionLoad::new(contestant)?;
    let mut latencies = latency_histogram();
    let (cpu, ()) = measure_cpu_time(contestant, || {
        let end = Instant::now() + MEASURED;
        for producer in (0..PRODUCERS).cycle().take_while(|_| Instant::now() < end) {
            record_latency(&mut latencies, load.transact(producer, batches));
        }
        Ok(())
    })?;
    let began = Instant::now();
    for _ in 0..ALONE {
        load.transact(0, batches);
    }
    let alone = began.elapsed() / ALONE;
    load.wait_for_markers(0);
    contestant.delete_topic(&load.topic)?;
    let mut figures = latency_figures(&latencies);
    figures.push((
        "us_per_transaction",
        cpu.as_secs_f64() * 1e6 / latencies.len() as f64,
    ));
    figures.push(("us_alone", alone.as_secs_f64() * 1e6));
    Ok(Measurement { cpu, figures })
}

/// The isolation levels take turns, each with this many fetches at a time.
const FETCHES: u32 = 500;
const TURNS: u32 = 6;

fn measure_fetches(contestant: &mut Contestant) -> io::Result<Measurement> {
    let mut load = TransactionLoad::new(contestant)?;
    for producer in 0..PRODUCERS {
        load.transact(producer, 20);
        load.wait_for_markers(producer);
    }
    let mut spent = [Duration::ZERO; 2];
    for _ in 0..TURNS {
        for (isolation_level, sum) in (0..).zip(&mut spent) {
            *sum += measure_cpu_time(contestant, || load.fetch(isolation_level))?.0;
        }
    }
    contestant.delete_topic(&load.topic)?;
    let [uncommitted, committed] =
        spent.map(|cpu| cpu.as_secs_f64() * 1e6 / f64::from(TURNS * FETCHES));
    Ok(Measurement {
        cpu: spent.iter().sum(),
        figures: vec![
            ("us_uncommitted", uncommitted),
            ("us_committed", committed),
            ("ratio", committed / uncommitted),
        ],
    })
}

/// Producers that share a connection and a new topic, with one request in flight.
struct TransactionLoad {
    client: Connection,
    topic: String,
    producers: Vec<TransactionalProducer>,
}

impl TransactionLoad {
    fn new(contestant: &mut Contestant) -> io::Result<Self> {
        let (topic, _) = contestant.new_topic(1)?;
        let mut client = Connection::open_to_port(contestant.port);
        let init = |number| {
            TransactionalProducer::init(
                &mut client,
                &format!("bench-{number}"),
                TransactionVersion::V2,
            )
        };
        let producers = (0..PRODUCERS).map(init).collect();
        Ok(Self {
            client,
            topic,
            producers,
        })
    }

    /// Runs a transaction and returns the latency of its commit.
    fn transact(&mut self, producer: usize, batches: usize) -> Duration {
        let producer = &mut self.producers[producer];
        let value = "v".repeat(1 << 10);
        for _ in 0..batches {
            producer.send(&mut self.client, &self.topic, 0, &value);
        }
        let began = Instant::now();
        producer.commit(&mut self.client);
        began.elapsed()
    }

    fn wait_for_markers(&mut self, producer: usize) {
        let id = &self.producers[producer].transactional_id;
        wait_for_state(&mut self.client, id, "CompleteCommit");
    }

    fn fetch(&mut self, isolation_level: i8) -> io::Result<()> {
        for offset in 0..FETCHES {
            let request = fetch(&self.topic, offset.into())
                .with_isolation_level(isolation_level)
                .with_max_bytes(64 << 10);
            let response = self.client.call(12, &request);
            let records = response.responses[0].partitions[0].records.as_ref();
            if records.is_none_or(|records| records.len() < 56 << 10) {
                return Err(invalid("a Fetch response is not full"));
            }
        }
        Ok(())
    }
}
