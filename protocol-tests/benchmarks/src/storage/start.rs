//! Measures a start with many partitions and segments: time, bytes read, open files and memory.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use protocol_tests::Broker;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::produce::{self as load, ProduceLoad};
use protocol_tests::measure::{
    bytes_read, cpu_time, open_file_count, peak_resident_bytes, proc_number, resident_bytes,
};
use protocol_tests::wait::pause;
use protocol_tests::wire::{Connection, produce};

use super::machine::{create_topic, drop_caches};

const TOPICS: i32 = 10;
const PARTITIONS: i32 = 1000;
const SEGMENTS: u64 = 5;
/// The maximum number of open files that a node may need.
const DESCRIPTORS: u64 = 20_000;

pub fn run() -> io::Result<()> {
    let mut broker = Broker::prepare(&[]);
    broker.restart();
    println!(
        "making {} partitions of {SEGMENTS} segments",
        TOPICS * PARTITIONS
    );
    // Three batches of this size fill a segment of 1 MiB.
    let segments = [("segment.bytes", "1048576")];
    let template = create_topic(broker.port(), "template", 1, &segments);
    let load = ProduceLoad::new(broker.port(), template, Batch::new(300 << 10, 3));
    load::run(&load.with_requests(SEGMENTS * 3, 1))?;
    for number in 0..TOPICS {
        create_topic(broker.port(), &format!("many-{number}"), PARTITIONS, &[]);
    }
    broker.stop();
    copy_template_partition(&broker.log_dir())?;
    for how in [
        "after an orderly stop",
        "after kill -9",
        "after kill -9, a record in each",
    ] {
        drop_caches()?;
        let began = Instant::now();
        broker.restart();
        let took = began.elapsed();
        let pid = broker.process().pid();
        let cpu = cpu_time(pid)?;
        let read = bytes_read(pid)?;
        pause(Duration::from_secs(2));
        println!(
            "start {how}: {:.2} s, {:.2} s of CPU, {:.0} MiB read, {} descriptors open, {:.0} MiB resident, {:.0} at \
             most",
            took.as_secs_f64(),
            cpu.as_secs_f64(),
            mib(read),
            open_file_count(pid)?,
            mib(resident_bytes(pid)?),
            mib(peak_resident_bytes(pid)?),
        );
        // The broker starts, so it needs no more descriptors than its limit allows.
        let limit = proc_number(&format!("/proc/{pid}/limits"), "Max open files")?;
        assert!(limit <= DESCRIPTORS);
        if how == "after kill -9" {
            append_to_each(&broker);
        }
        broker.kill();
    }
    Ok(())
}

fn append_to_each(broker: &Broker) {
    let mut connection = Connection::open(broker);
    connection.set_response_timeout(Duration::from_secs(60));
    for number in 0..TOPICS {
        let mut request = produce(&format!("many-{number}"), 1, &[b"one more"]);
        let data = &mut request.topic_data[0].partition_data;
        let first = data[0].clone();
        let all = (0..PARTITIONS).map(|index| first.clone().with_index(index));
        *data = all.collect();
        let response = connection.call(9, &request);
        let rows = &response.responses[0].partition_responses;
        assert!(rows.iter().all(|row| row.error_code == 0));
    }
}

fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// Copies the template partition to every other partition; closed segments are hard links.
fn copy_template_partition(data: &Path) -> io::Result<()> {
    let template = data.join("template-0");
    let mut names: Vec<PathBuf> = fs::read_dir(&template)?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<_, _>>()?;
    names.sort();
    let mut logs = names.iter().filter(|path| has_extension(path, &["log"]));
    let active = logs.next_back().and_then(|path| path.file_stem());
    for number in 0..TOPICS {
        for partition in 0..PARTITIONS {
            let directory = data.join(format!("many-{number}-{partition}"));
            for from in &names {
                let name = from.file_name().unwrap_or_default();
                if name == "partition.metadata" {
                    continue;
                }
                let to = directory.join(name);
                let _ = fs::remove_file(&to);
                let is_segment = has_extension(from, &["log", "index", "timeindex", "snapshot"]);
                if is_segment && from.file_stem() != active {
                    fs::hard_link(from, &to)?;
                } else {
                    fs::copy(from, &to)?;
                }
            }
        }
    }
    for name in [
        "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint",
    ] {
        copy_template_offset(&data.join(name))?;
    }
    Ok(())
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str());
    extension.is_some_and(|extension| extensions.contains(&extension))
}

/// Copies the template's offset in a checkpoint file to every other partition.
fn copy_template_offset(path: &Path) -> io::Result<()> {
    let text = fs::read_to_string(path)?;
    let lines: Vec<&str> = text
        .lines()
        .skip(2)
        .filter(|line| !line.starts_with("many-"))
        .collect();
    let mut offsets = lines
        .iter()
        .filter_map(|line| line.strip_prefix("template 0 "));
    let offset = offsets.next().unwrap_or("0");
    let mut all: Vec<String> = lines.iter().map(|line| (*line).to_owned()).collect();
    for number in 0..TOPICS {
        all.extend((0..PARTITIONS).map(|partition| format!("many-{number} {partition} {offset}")));
    }
    fs::write(path, format!("0\n{}\n{}\n", all.len(), all.join("\n")))
}
