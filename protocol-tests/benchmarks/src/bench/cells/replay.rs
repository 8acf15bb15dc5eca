//! Measures how much a consumer that reads old records from the disk delays live traffic.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use protocol_tests::load::batch::Batch;
use protocol_tests::load::consume::{self, FetchLoad};
use protocol_tests::load::invalid;
use protocol_tests::log_dirs::{paths_in, with_suffix};
use protocol_tests::measure::proc_number;

use super::{CONTROL, Cell, Figure, Goal, Measurement, latency};
use crate::bench::contestant::Contestant;
use crate::bench::machine::use_normal_priority;

pub(super) const REPLAY: Cell = Cell {
    name: "replay",
    title: "the same beside a consumer that reads from the disk",
    figures: &[
        Figure::new("p99", "p99", "µs"),
        Figure::new("p99_ratio", "the same", "× that without it").goal(Goal::AtMost(2.0)),
        Figure::new("mb_per_s", "read from the disk", "MB/s"),
        Figure::new("p99_ratio_limited", "p99 at 125 MB/s", "× that without it")
            .goal(Goal::AtMost(2.0)),
        Figure::new("mb_per_s_limited", "read from the disk", "MB/s"),
        Figure::new(
            "p99_ratio_bare",
            "p99 beside a plain reader of the files",
            "× that without it",
        ),
    ],
    real_time: true,
    // The kernel threads of the disk are part of the load.
    uses_other_processes: true,
    // The only thread of the control broker would wait for the disk.
    excluded: CONTROL,
    run: measure_replay,
    ..Cell::COMMON
};

const BATCHES: u64 = 4096;
/// The bytes per second of a consumer behind a link of 1 Gbit/s.
const LIMITED_RATE: f64 = 125e6;

fn measure_replay(contestant: &mut Contestant) -> io::Result<Measurement> {
    let batch = Batch::new(64 << 10, 64);
    let (topic, target) = contestant.filled_topic(&batch, BATCHES)?;
    let directory = contestant.data().join(format!("{topic}-0"));
    let files = with_suffix(paths_in(&directory), ".log");
    // The kernel evicts only pages that are on the disk.
    for path in &files {
        File::open(path)?.sync_all()?;
    }
    let load = FetchLoad {
        port: contestant.port,
        tls: None,
        targets: vec![target],
        fetch_bytes: 1 << 20,
        bytes: BATCHES * batch.bytes.len() as u64,
        batch,
    };
    let alone = latency::measure_tail_latency(contestant)?.figure("p99");
    let broker = contestant.pid().to_string();
    let mut beside = |pid: &str, pass: &Pass<'_>| measure_beside(contestant, &files, pid, pass);
    let consumer = |rate, stop: &_| Ok(consume::run_until(&load, stop, rate)?.bytes);
    let (limited, limited_rate) = beside(&broker, &|stop| consumer(Some(LIMITED_RATE), stop))?;
    let (bare, _) = beside("self", &|_| read_files(&files))?;
    let (mut fastest, rate) = beside(&broker, &|stop| consumer(None, stop))?;
    fastest.figures.extend([
        ("p99_alone", alone),
        ("p99_ratio", fastest.figure("p99") / alone),
        ("mb_per_s", rate / 1e6),
        ("p99_ratio_limited", limited.figure("p99") / alone),
        ("mb_per_s_limited", limited_rate / 1e6),
        ("p99_ratio_bare", bare.figure("p99") / alone),
    ]);
    Ok(fastest)
}

/// Reads the log once, and may end early when the flag is set. Returns the number of bytes.
type Pass<'a> = dyn Fn(&AtomicBool) -> io::Result<u64> + Sync + 'a;

/// Measures live traffic while `pass` is repeated, which makes the process `pid` read from the disk.
/// Also returns the bytes that it has read in a second.
fn measure_beside(
    contestant: &mut Contestant,
    files: &[PathBuf],
    pid: &str,
    pass: &Pass<'_>,
) -> io::Result<(Measurement, f64)> {
    let disk_bytes = || proc_number(&format!("/proc/{pid}/io"), "read_bytes:");
    let before = disk_bytes()?;
    let began = Instant::now();
    let is_over = AtomicBool::new(false);
    let (beside, replayed) = thread::scope(|scope| {
        let reader = scope.spawn(|| repeat_until(pass, files, &is_over));
        let beside = {
            let _end = SetOnDrop(&is_over);
            latency::measure_tail_latency(contestant)
        };
        (beside, reader.join().expect("the load does not panic"))
    });
    let beside = beside?;
    let replayed = replayed?;
    let from_disk = disk_bytes()? - before;
    if from_disk <= replayed / 2 {
        return Err(invalid("the replay was served from the page cache"));
    }
    Ok((beside, from_disk as f64 / began.elapsed().as_secs_f64()))
}

/// Evicts the log before each pass. Returns the number of bytes read.
fn repeat_until(pass: &Pass<'_>, files: &[PathBuf], is_over: &AtomicBool) -> io::Result<u64> {
    // A real consumer is on another machine, and takes no core from the live traffic.
    use_normal_priority();
    let mut bytes = 0;
    while !is_over.load(Ordering::Relaxed) {
        for path in files {
            let advice = PosixFadviseAdvice::POSIX_FADV_DONTNEED;
            posix_fadvise(File::open(path)?, 0, 0, advice)?;
        }
        bytes += pass(is_over)?;
    }
    Ok(bytes)
}

/// Reads without the broker, which shows what the machine does to live traffic while its disk is busy.
fn read_files(files: &[PathBuf]) -> io::Result<u64> {
    let read = |path| {
        let mut file = BufReader::with_capacity(1 << 20, File::open(path)?);
        io::copy(&mut file, &mut io::sink())
    };
    files.iter().map(read).sum()
}

/// Ends the replay even after a panic, since a scope waits for its threads.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
