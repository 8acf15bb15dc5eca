//! Directories and threads for tests.
#![allow(clippy::unwrap_used, reason = "only tests run this code")]

use std::path::{Path, PathBuf};
use std::{fs, io, thread};

use super::per_worker::become_worker;

/// A directory for a single test, removed when this value is dropped.
pub struct TempDir(PathBuf);

impl TempDir {
    pub fn new() -> Self {
        Self::new_in(&std::env::temp_dir()).unwrap()
    }

    /// Prefers a file system in memory, which is faster.
    pub fn in_memory() -> Self {
        Self::new_in("/dev/shm".as_ref()).unwrap_or_else(|_| Self::new())
    }

    fn new_in(parent: &Path) -> io::Result<Self> {
        let id = crate::random::random_uuid();
        let path = parent.join(format!("barnabas-test-{id}"));
        fs::create_dir(&path)?;
        Ok(Self(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Runs `work` on a new thread with the copies of a worker.
pub fn on_worker<T: Send>(worker: usize, work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| {
        let running = scope.spawn(|| {
            become_worker(worker);
            work()
        });
        running.join().unwrap()
    })
}

/// The steps of a loop in a test. Miri is far slower than a processor, and runs a hundredth of them.
#[cfg(test)]
pub(crate) fn steps(count: usize) -> usize {
    if cfg!(miri) { count / 100 } else { count }
}

/// The seeds of a stress test: two fixed ones, or `BARNABAS_STRESS_SEEDS` new ones.
#[cfg(test)]
pub(crate) fn stress_seeds() -> impl Iterator<Item = u64> {
    let count = std::env::var("BARNABAS_STRESS_SEEDS").map(|it| it.parse::<u64>().unwrap());
    let seeds = count.map_or(0..2, |count| {
        let first = crate::random::random_below(1 << 48);
        first..first + count
    });
    seeds.inspect(|seed| println!("seed {seed}"))
}
