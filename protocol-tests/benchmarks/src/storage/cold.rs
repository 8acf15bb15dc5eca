//! Measures producers and consumers at the end of a log while old records are read from disk,
//! because the memory limit of a control group keeps them out of the page cache.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;
use std::{io, thread};

use protocol_tests::Broker;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::consume::{self, FetchLoad};
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::paced::PacedLoad;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::load::tail::{self, TailLatencies};
use protocol_tests::log_dirs::{paths_in, with_suffix};
use protocol_tests::measure::{bytes_read, cpu_time};
use protocol_tests::memory_limit::MemoryLimit;

use super::machine::{create_topic, disk_reads_by_thread, drop_caches, median, ms};
use super::{GIB, gib};
use crate::bench::machine::RealTimePriority;

/// The bytes of records outside the page cache, and the memory limit of the control group.
const COLD: u64 = 4 * GIB;
const MEMORY: u64 = 2 * GIB;
const RATE: u32 = 500;
const REQUESTS: u64 = 3000;
/// How often `cat` reads all files, so that it does not end before the sample.
const AGAIN: usize = 30;

/// The reader of data that is not in the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reader {
    Nobody,
    Consumer,
    Bare,
}

const READERS: [Reader; 3] = [Reader::Nobody, Reader::Consumer, Reader::Bare];

struct ColdReadTest {
    // The control group can be removed once its processes have ended, so the broker is dropped first.
    broker: Broker,
    memory_limit: MemoryLimit,
    cold: TopicIdPartition,
    batch: Batch,
    files: Vec<PathBuf>,
}

/// Runs this number of rounds and prints the results.
pub fn run(rounds: usize) -> io::Result<()> {
    let memory_limit = MemoryLimit::new("cold", MEMORY)?;
    let broker = Broker::start_with(&[]);
    let pid = broker.process().pid();
    memory_limit.add_process(pid)?;
    let cold = create_topic(broker.port(), "cold", 1, &[])[0];
    let batch = Batch::new(64 << 10, 64);
    println!("writing {} GiB", gib(COLD));
    let load = ProduceLoad::new(broker.port(), vec![cold], batch.clone());
    produce::run(&load.with_requests(COLD / batch.bytes.len() as u64, 2))?;
    drop_caches()?;
    let priority = RealTimePriority::for_process(pid);
    println!("real-time priority: {}", priority.granted);
    let test = ColdReadTest {
        files: with_suffix(paths_in(&broker.log_dir().join("cold-0")), ".log"),
        broker,
        memory_limit,
        cold,
        batch,
    };
    let mut ratios = LatencyRatios::default();
    for round in 0..rounds {
        // The order changes from round to round, so that each reader comes first, second and last.
        let mut found = [None, None, None];
        for step in 0..READERS.len() {
            let at = (round + step) % READERS.len();
            found[at] = Some(test.measure_tail_latency(&format!("hot-{round}-{at}"), READERS[at])?);
        }
        if let [Some(alone), Some(consumer), Some(bare)] = found {
            ratios.add(&alone, &consumer, &bare);
        }
    }
    println!("read from the disk by threads:");
    for (name, bytes) in disk_reads_by_thread(pid)? {
        println!(
            "  {name:<16} {:>10.1} MiB",
            bytes as f64 / f64::from(1 << 20)
        );
    }
    ratios.print_medians();
    drop(priority);
    Ok(())
}

/// For each round, the 99th percentile with a reader divided by that without one.
#[derive(Default)]
struct LatencyRatios {
    consumer: (Vec<f64>, Vec<f64>),
    bare: (Vec<f64>, Vec<f64>),
}

impl LatencyRatios {
    fn add(&mut self, alone: &TailLatencies, consumer: &TailLatencies, bare: &TailLatencies) {
        let p99 = |tail: &TailLatencies| (ms(&tail.acknowledged, 0.99), ms(&tail.received, 0.99));
        let (acknowledged, received) = p99(alone);
        for (tail, into) in [(consumer, &mut self.consumer), (bare, &mut self.bare)] {
            let (a, r) = p99(tail);
            into.0.push(a / acknowledged);
            into.1.push(r / received);
        }
    }

    fn print_medians(&self) {
        for (who, ratios) in [
            ("a consumer", &self.consumer),
            ("a bare reader", &self.bare),
        ] {
            println!(
                "p99 beside {who} of what is not in memory over p99 without: acknowledged {:.2}, \
                 received {:.2}",
                median(&ratios.0),
                median(&ratios.1)
            );
        }
    }
}

/// A plain program that reads files within a control group until it is dropped.
struct FileReader(Child);

impl FileReader {
    fn start(files: &[PathBuf], group: &MemoryLimit) -> io::Result<Self> {
        let mut command = Command::new("cat");
        command.args((0..AGAIN).flat_map(|_| files));
        let child = command.stdout(Stdio::null()).spawn()?;
        let reader = Self(child);
        group.add_process(reader.pid())?;
        Ok(reader)
    }

    fn pid(&self) -> i32 {
        i32::try_from(self.0.id()).expect("a pid is positive")
    }
}

impl Drop for FileReader {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl ColdReadTest {
    fn measure_tail_latency(&self, name: &str, reader: Reader) -> io::Result<TailLatencies> {
        let broker = &self.broker;
        let hot = create_topic(broker.port(), name, 1, &[])[0];
        let bare = match reader {
            Reader::Bare => Some(FileReader::start(&self.files, &self.memory_limit)?),
            Reader::Nobody | Reader::Consumer => None,
        };
        let load = PacedLoad {
            port: broker.port(),
            target: hot,
            batch: Batch::new(1024, 1),
            acks: -1,
            rate: RATE,
            requests: REQUESTS,
            warm_up: u64::from(RATE),
        };
        let over = AtomicBool::new(false);
        let bytes = AtomicU64::new(0);
        let pid = broker.process().pid();
        let cpu = cpu_time(pid)?;
        let began = Instant::now();
        let tail = thread::scope(|scope| {
            if reader == Reader::Consumer {
                let fetches = FetchLoad {
                    port: broker.port(),
                    tls: None,
                    targets: vec![self.cold],
                    batch: self.batch.clone(),
                    fetch_bytes: 4 << 20,
                    bytes: COLD,
                };
                let over = &over;
                let bytes = &bytes;
                scope.spawn(move || {
                    while !over.load(Ordering::Relaxed) {
                        match consume::run_until(&fetches, over, None) {
                            Ok(drained) => bytes.fetch_add(drained.bytes, Ordering::Relaxed),
                            Err(error) => return eprintln!("the cold reader ended: {error}"),
                        };
                    }
                });
            }
            let tail = tail::run(&load);
            over.store(true, Ordering::Relaxed);
            tail
        })?;
        let cpu = cpu_time(pid)?.saturating_sub(cpu).as_secs_f64() / began.elapsed().as_secs_f64();
        if let Some(bare) = bare {
            bytes.store(bytes_read(bare.pid())?, Ordering::Relaxed);
        }
        println!(
            "{:<9} acknowledged p50 {:.3} p99 {:.3} ms, received p50 {:.3} p99 {:.3} ms, {:.2} GiB cold, \
         {:.0} % of a core",
            format!("{reader:?}"),
            ms(&tail.acknowledged, 0.5),
            ms(&tail.acknowledged, 0.99),
            ms(&tail.received, 0.5),
            ms(&tail.received, 0.99),
            gib(bytes.load(Ordering::Relaxed)),
            cpu * 100.0
        );
        Ok(tail)
    }
}
