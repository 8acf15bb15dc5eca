//! Measures how much a consumer that reads old records from the disk delays live traffic.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};

use super::{CONTROL, Cell, Figure, Goal, Measurement, latency};
use crate::bench::contestant::Contestant;
use crate::bench::measure::{proc_number, use_normal_priority};
use crate::load::batch::Batch;
use crate::load::consume::{self, FetchLoad};
use crate::load::invalid;
use crate::log_dirs::{paths_in, with_suffix};

pub(super) const REPLAY: Cell = Cell {
    name: "replay",
    title: "the same beside a consumer that reads from the disk",
    figures: &[
        Figure::new("p99", "p99", "µs"),
        Figure::new("p99_ratio", "the same", "× that without it").goal(Goal::AtMost(2.0)),
        Figure::new("mb_per_s", "read from the disk", "MB/s"),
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
    let alone = latency::measure_tail_latency(contestant)?;

    let statistics = format!("/proc/{}/io", contestant.pid());
    let disk_bytes = || proc_number(&statistics, "read_bytes:");
    let (before, began, is_over) = (disk_bytes()?, Instant::now(), AtomicBool::new(false));
    let (beside, replayed) = thread::scope(|scope| {
        let consumer = scope.spawn(|| replay_until(&load, &files, &is_over));
        let beside = {
            let _end = SetOnDrop(&is_over);
            latency::measure_tail_latency(contestant)
        };
        (beside, consumer.join().expect("the load does not panic"))
    });
    let (mut beside, replayed, from_disk) = (beside?, replayed?, disk_bytes()? - before);
    if from_disk <= replayed / 2 {
        return Err(invalid("the replay was served from the page cache"));
    }
    let p99 = |sample: &Measurement| sample.figure("p99");
    let ratio = p99(&beside) / p99(&alone);
    let rate = from_disk as f64 / 1e6 / began.elapsed().as_secs_f64();
    let more = [
        ("p99_alone", p99(&alone)),
        ("p99_ratio", ratio),
        ("mb_per_s", rate),
    ];
    beside.figures.extend(more);
    Ok(beside)
}

/// Reads the log as fast as possible, and evicts it before each pass. Returns the number of bytes.
fn replay_until(load: &FetchLoad, files: &[PathBuf], is_over: &AtomicBool) -> io::Result<u64> {
    // A real consumer is on another machine, and takes no core from the live traffic.
    use_normal_priority();
    let mut bytes = 0;
    while !is_over.load(Ordering::Relaxed) {
        for path in files {
            posix_fadvise(
                File::open(path)?,
                0,
                0,
                PosixFadviseAdvice::POSIX_FADV_DONTNEED,
            )?;
        }
        bytes += consume::run_until(load, is_over)?.bytes;
    }
    Ok(bytes)
}

/// Ends the replay even after a panic, since a scope waits for its threads.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
