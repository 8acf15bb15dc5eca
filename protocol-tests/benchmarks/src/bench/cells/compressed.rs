//! Measures the broker's CPU time for compressed batches, which it decompresses to validate them.

use std::io;
use std::process::Command;

use protocol_tests::SeededRandom;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::i16_at;
use protocol_tests::load::invalid;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::process::run;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{Connection, fetch};

use super::{CONTROL, Cell, Figure, Measurement, measure_cpu_time};
use crate::bench::contestant::Contestant;

pub(super) const LZ4: Cell = Cell {
    name: "produce-lz4",
    title: "produce, batches of 200 JSON records with lz4",
    figures: &[Figure::new(
        "s_per_gb",
        "CPU",
        "s per GB before compression",
    )],
    compares_release: true,
    // The control broker does not decompress.
    excluded: CONTROL,
    written_mib: 200,
    run: |contestant| measure_compressed(contestant, "lz4", 3),
    ..Cell::COMMON
};

pub(super) const ZSTD: Cell = Cell {
    name: "produce-zstd",
    title: "the same with zstd",
    run: |contestant| measure_compressed(contestant, "zstd", 4),
    ..LZ4
};

const RECORDS: u32 = 200;
const REQUESTS: u64 = 5000;

/// The position of the attributes in a batch. Their lowest three bits are the id of the codec.
const ATTRIBUTES: usize = 21;

fn measure_compressed(
    contestant: &mut Contestant,
    codec: &str,
    id: i16,
) -> io::Result<Measurement> {
    let (topic, targets) = contestant.new_topic(1)?;
    let lines = events();
    let batch = compress_with_kcat(contestant, &topic, codec, &lines)?;
    if batch.records != RECORDS || i16_at(&batch.bytes, ATTRIBUTES) & 7 != id {
        return Err(invalid(format!("kcat has not sent one batch with {codec}")));
    }
    let ratio = lines.len() as f64 / batch.bytes.len() as f64;
    let load = ProduceLoad::new(contestant.port, targets, batch).with_requests(REQUESTS, 5);
    let (cpu, done) = measure_cpu_time(contestant, || produce::run(&load))?;
    contestant.delete_topic(&topic)?;
    let per_gb = cpu.as_secs_f64() * 1e9 / (done.bytes as f64 * ratio);
    let figures = vec![("s_per_gb", per_gb), ("compression_ratio", ratio)];
    Ok(Measurement { cpu, figures })
}

/// Lets a stock client compress the lines, and fetches its batch from the broker.
fn compress_with_kcat(
    contestant: &Contestant,
    topic: &str,
    codec: &str,
    lines: &str,
) -> io::Result<Batch> {
    let mut command = Command::new("kcat");
    command.args(["-P", "-b", &contestant.bootstrap(), "-t", topic, "-p", "0"]);
    command.args(["-z", codec, "-X", "linger.ms=5000", "-X"]);
    command.arg(format!("batch.num.messages={RECORDS}"));
    run("kcat", &mut command, lines.as_bytes(), LIMIT).expect_success();
    // A new topic has one record already.
    let response = Connection::open_to_port(contestant.port).try_call(12, &fetch(topic, 1))?;
    let records = response.responses[0].partitions[0].records.as_deref();
    Batch::from_fetched(records.unwrap_or_default())
}

/// Lines of JSON as a web shop might log them: constant keys, few distinct words, and random ids.
fn events() -> String {
    let mut random = SeededRandom::from_seed(1);
    let line = |number| {
        format!(
            "{{\"id\":\"{:016x}{:016x}\",\"time\":{},\"type\":\"{}\",\"user\":{},\"country\":\"{}\",\
             \"url\":\"https://shop.example/{}/{}\",\"agent\":\"Mozilla/5.0 ({})\",\"cents\":{}}}\n",
            random.next_u64(),
            random.next_u64(),
            1_700_000_000_000 + 7 * u64::from(number),
            random.one_of(&["view", "search", "add_to_cart", "checkout", "review"]),
            random.number_below(1_000_000),
            random.one_of(&["BR", "DE", "FR", "IN", "JP", "US"]),
            random.one_of(&["books", "garden", "kitchen", "music", "shoes", "toys"]),
            random.number_below(100_000),
            random.one_of(&[
                "X11; Linux x86_64",
                "Windows NT 10.0; Win64",
                "iPhone",
                "Android 14"
            ]),
            random.number_below(50_000),
        )
    };
    (0..RECORDS).map(line).collect()
}
