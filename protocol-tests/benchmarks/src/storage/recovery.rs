//! Compares a start after kill -9, with nothing cached or flushed, with plainly reading the files.

use std::io;

use protocol_tests::Broker;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::log_dirs::{files_below, with_suffix};
use protocol_tests::measure::cpu_time;

use super::machine::{create_topic, drop_caches, median, read_and_sum};
use super::{GIB, gib};

const PARTITIONS: i32 = 5;
const ROUNDS: usize = 3;

pub fn run(size_gib: u64) -> io::Result<()> {
    let mut broker = Broker::start_with(&[]);
    // Such large segments are not flushed before the broker is killed.
    let options = [("segment.bytes", "2147483647")];
    let targets = create_topic(broker.port(), "killed", PARTITIONS, &options);
    let batch = Batch::new(256 << 10, 256);
    let requests = size_gib * GIB / batch.bytes.len() as u64 / targets.len() as u64;
    println!("writing {size_gib} GiB");
    let load = ProduceLoad::new(broker.port(), targets, batch);
    produce::run(&load.with_requests(requests, 2))?;
    let mut ratios = Vec::new();
    let mut seconds = Vec::new();
    for round in 0..ROUNDS {
        broker.kill();
        let logs = with_suffix(files_below(&broker.log_dir()), ".log");
        drop_caches()?;
        let (plain, bytes) = read_and_sum(&logs)?;
        drop_caches()?;
        let launched = std::time::Instant::now();
        broker.restart();
        let recovered = launched.elapsed();
        let per_gib = |took: std::time::Duration| took.as_secs_f64() / gib(bytes);
        println!(
            "round {round}: {:.2} GiB, read plainly {:.2} s per GiB, recovered {:.2} s per GiB, {:.2} \
             s of CPU per GiB",
            gib(bytes),
            per_gib(plain),
            per_gib(recovered),
            per_gib(cpu_time(broker.process().pid())?),
        );
        ratios.push(recovered.as_secs_f64() / plain.as_secs_f64());
        seconds.push(per_gib(recovered));
    }
    println!(
        "recovery: {:.2} s per GiB, {:.2} times a plain cold read with its checksum",
        median(&seconds),
        median(&ratios)
    );
    Ok(())
}
