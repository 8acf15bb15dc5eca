//! Helpers of the storage measurements: topics, files and the page cache.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::measure::proc_number;
use protocol_tests::topics;
use protocol_tests::wire::Connection;

/// The buffer size for reading whole files.
const READ: usize = 1 << 20;

/// Creates a topic with these options and returns its partitions.
pub(super) fn create_topic(
    port: u16,
    name: &str,
    partitions: i32,
    options: &[(&str, &str)],
) -> Vec<TopicIdPartition> {
    let request = topics::create_request(name, partitions, options).with_timeout_ms(60_000);
    let mut connection = Connection::open_to_port(port);
    connection.set_response_timeout(Duration::from_secs(60));
    let response = connection.call(7, &request);
    let made = &response.topics[0];
    assert_eq!(made.error_code, 0, "{name}: {:?}", made.error_message);
    let topic = made.topic_id;
    (0..partitions)
        .map(|partition| TopicIdPartition { topic, partition })
        .collect()
}

pub(super) fn ms(latencies: &Histogram<u64>, quantile: f64) -> f64 {
    latencies.value_at_quantile(quantile) as f64 / 1e6
}

pub(super) fn median(figures: &[f64]) -> f64 {
    let mut sorted = figures.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Writes all modified pages to disk and empties the page cache.
pub(super) fn drop_caches() -> io::Result<()> {
    Command::new("sync").status()?;
    fs::write("/proc/sys/vm/drop_caches", "1")
}

/// Reads and checksums files as a recovering broker does; returns the time and their size.
pub(super) fn read_and_sum(files: &[PathBuf]) -> io::Result<(Duration, u64)> {
    let began = Instant::now();
    let mut buffer = vec![0; READ];
    let mut bytes = 0;
    for path in files {
        let mut file = File::open(path)?;
        let mut sum = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
        loop {
            match file.read(&mut buffer)? {
                0 => break,
                read => {
                    sum.update(&buffer[..read]);
                    bytes += read as u64;
                }
            }
        }
        std::hint::black_box(sum.finalize());
    }
    Ok((began.elapsed(), bytes))
}

/// Resets the peak resident memory that the kernel reports for a process.
pub(super) fn reset_peak(pid: i32) -> io::Result<()> {
    fs::write(format!("/proc/{pid}/clear_refs"), "5")
}

/// Returns the bytes that the threads of a process have read from disk, summed by thread name.
pub(super) fn disk_reads_by_thread(pid: i32) -> io::Result<Vec<(String, u64)>> {
    let mut sums: Vec<(String, u64)> = Vec::new();
    for entry in fs::read_dir(format!("/proc/{pid}/task"))? {
        let directory = entry?.path();
        // A thread may end while its files are read.
        let io = directory.join("io").display().to_string();
        let (Ok(name), Ok(bytes)) = (
            fs::read_to_string(directory.join("comm")),
            proc_number(&io, "read_bytes:"),
        ) else {
            continue;
        };
        let name = name.trim().to_owned();
        match sums.iter_mut().find(|(known, _)| *known == name) {
            Some((_, sum)) => *sum += bytes,
            None => sums.push((name, bytes)),
        }
    }
    Ok(sums)
}
