//! Measures the throughput of stock clients, which use most of the CPU time of a small machine: the
//! results hardly depend on the broker's own cost.

use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io};

use protocol_tests::load::invalid;
use protocol_tests::process::run;
use protocol_tests::tools::java;

use super::{CONTROL, Cell, Figure, Measurement, measure_cpu_time};
use crate::bench::contestant::{Contestant, ContestantKind};

pub(super) const LIBRDKAFKA: Cell = Cell {
    name: "librdkafka",
    title: "kcat, 300,000 records of 1 KiB",
    figures: &[
        Figure::new("produce_mb_per_s", "produced", "MB/s"),
        Figure::new("consume_mb_per_s", "consumed", "MB/s"),
    ],
    uses_other_processes: true,
    excluded: CONTROL,
    written_mib: 600,
    run: measure_kcat,
    ..Cell::COMMON
};

pub(super) const JAVA: Cell = Cell {
    name: "java",
    title: "the same with Kafka's Java tools",
    once: &ContestantKind::ALL,
    run: measure_java_clients,
    ..LIBRDKAFKA
};

const LIMIT: Duration = Duration::from_secs(120);
const RECORD: usize = 1024;
const RECORDS: usize = 300_000;

fn measure_kcat(contestant: &mut Contestant) -> io::Result<Measurement> {
    let (topic, _) = contestant.new_topic(1)?;
    let lines = contestant.directory.join("lines");
    let line = [&[b'a'; RECORD - 1][..], b"\n"].concat();
    fs::write(&lines, line.repeat(RECORDS))?;
    let lines = lines.display().to_string();
    let server = contestant.bootstrap();
    let kcat = |arguments: &[&str]| {
        let began = Instant::now();
        let mut command = Command::new("kcat");
        command
            .args(["-b", &server, "-t", &topic, "-p", "0"])
            .args(arguments);
        run("kcat", &mut command, b"", LIMIT).expect_success();
        Ok(began.elapsed())
    };
    let count = RECORDS.to_string();
    let (produce_cpu, produced) =
        measure_cpu_time(contestant, || kcat(&["-P", "-l", &lines, "-X", "acks=1"]))?;
    let consume = ["-C", "-q", "-o", "1", "-c", &count, "-f", ""];
    let (consume_cpu, consumed) = measure_cpu_time(contestant, || kcat(&consume))?;
    contestant.delete_topic(&topic)?;
    let megabytes = (RECORDS * RECORD) as f64 / 1e6;
    let produced = megabytes / produced.as_secs_f64();
    Ok(measurement(
        megabytes,
        (produce_cpu, produced),
        (consume_cpu, consumed),
    ))
}

/// The CPU time and MB/s of the producer, and the CPU time and duration of the consumer.
fn measurement(
    megabytes: f64,
    (produce_cpu, produced): (Duration, f64),
    (consume_cpu, consumed): (Duration, Duration),
) -> Measurement {
    let per_gb = |cpu: Duration| cpu.as_secs_f64() / megabytes * 1e3;
    Measurement {
        cpu: produce_cpu + consume_cpu,
        figures: vec![
            ("produce_mb_per_s", produced),
            ("consume_mb_per_s", megabytes / consumed.as_secs_f64()),
            ("produce_s_per_gb", per_gb(produce_cpu)),
            ("consume_s_per_gb", per_gb(consume_cpu)),
        ],
    }
}

fn measure_java_clients(contestant: &mut Contestant) -> io::Result<Measurement> {
    let (topic, _) = contestant.new_topic(1)?;
    let server = contestant.bootstrap();
    let count = RECORDS.to_string();
    let record = RECORD.to_string();
    let produce = [
        "--topic",
        &topic,
        "--num-records",
        &count,
        "--record-size",
        &record,
        "--throughput",
        "-1",
        "--bootstrap-server",
        &server,
        "--command-property",
        "acks=1",
    ];
    let consume = [
        "--bootstrap-server",
        &server,
        "--topic",
        &topic,
        "--partition",
        "0",
        "--offset",
        "1",
        "--max-messages",
        &count,
        "--formatter",
        "org.apache.kafka.tools.consumer.NoOpMessageFormatter",
    ];
    let (produce_cpu, output) = measure_cpu_time(contestant, || {
        run_java_tool("org.apache.kafka.tools.ProducerPerformance", &produce)
    })?;
    let (consume_cpu, consumed) = measure_cpu_time(contestant, || {
        let began = Instant::now();
        run_java_tool("org.apache.kafka.tools.consumer.ConsoleConsumer", &consume)?;
        Ok(began.elapsed())
    })?;
    contestant.delete_topic(&topic)?;
    let megabytes = (RECORDS * RECORD) as f64 / 1e6;
    let mib = producer_throughput_mib(&output)
        .ok_or_else(|| invalid(format!("no throughput in: {output}")))?;
    let produced = mib * f64::from(1 << 20) / 1e6;
    Ok(measurement(
        megabytes,
        (produce_cpu, produced),
        (consume_cpu, consumed),
    ))
}

fn run_java_tool(class: &str, arguments: &[&str]) -> io::Result<String> {
    let options = ["-Xms256m", "-Xmx512m", "-XX:+UseG1GC"];
    let mut command = java("log4j2-tools.properties", &options, class, arguments);
    Ok(run(class, &mut command, b"", LIMIT).expect_success().text())
}

fn producer_throughput_mib(output: &str) -> Option<f64> {
    let line = output.lines().rev().find(|line| line.contains("MB/sec)"))?;
    let (before, _) = line.split_once(" MB/sec)")?;
    before.rsplit('(').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_throughput_of_the_last_line_counts() {
        let printed = "\
100 records sent, 1.0 records/sec (0.50 MB/sec), 3 ms avg latency.
500000 records sent, 212134.068 records/sec (207.16 MB/sec), 2.11 ms avg latency, 200 ms max.
";
        assert_eq!(producer_throughput_mib(printed), Some(207.16));
        assert_eq!(producer_throughput_mib("nothing"), None);
    }
}
