//! Decides which log directories get fetchers of their own.
//!
//! Directories share their fetchers, so that connections and fetch sessions do not multiply with
//! the disks. But a fetcher waits for all writes of a response, so a disk that hangs would stop the
//! replication of the others. A directory is therefore *separated* as soon as it is slow, or
//! has kept a shared fetcher waiting.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;

use super::leader_link::FetcherId;
use crate::partition::Partition;
use barnabas_base::DirectoryId;
use barnabas_log::dirs::LogDirs;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_os::clock;

/// A separated directory is checked at this interval, and returns if it works. Each separation
/// costs new connections, which a disk that is often slow must not cause all the time.
const SEPARATION: Duration = Duration::from_secs(600);

/// Truncations wait for compactions and copies, which the monitor of a disk does not count.
const WAIT_MAX: Duration = Duration::from_millis(500);

pub(super) struct SlowDirs {
    /// Empty on a node with one directory, which can hold up no other.
    dirs: Vec<Arc<LogDir>>,
    /// The separated directories, with the time of their next check.
    separated: BTreeMap<DirectoryId, Instant>,
    /// The directories for which a shared fetcher has waited too long.
    reports: mpsc::UnboundedReceiver<DirectoryId>,
    reporter: mpsc::UnboundedSender<DirectoryId>,
}

/// Watches how long a fetcher waits for directories, if it serves several.
#[derive(Clone)]
pub(super) struct DiskWaits(Option<mpsc::UnboundedSender<DirectoryId>>);

impl DiskWaits {
    /// Runs `work`, and has the directories of these partitions separated if it takes long.
    pub(super) async fn watch<T>(
        &self,
        partitions: &[Arc<Partition>],
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        if let Some(reporter) = &self.0 {
            tokio::select! {
                biased;
                output = &mut work => return output,
                // The block is lazy, so work that need not wait sets no timer.
                () = async { clock::sleep(WAIT_MAX).await } => {}
            }
            for partition in partitions {
                // The receiver ends when the node stops.
                let _ = reporter.send(partition.dir().id());
            }
        }
        work.await
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirChange {
    Separated,
    Returned(DirectoryId),
}

impl SlowDirs {
    pub(super) fn new(logs: &LogDirs) -> Self {
        let (reporter, reports) = mpsc::unbounded_channel();
        Self {
            reporter,
            reports,
            dirs: if logs.paths().len() > 1 {
                logs.dirs()
            } else {
                Vec::new()
            },
            separated: BTreeMap::new(),
        }
    }

    pub(super) fn waits_of(&self, fetcher: &FetcherId) -> DiskWaits {
        let is_shared = fetcher.dir.is_none() && !self.dirs.is_empty();
        DiskWaits(is_shared.then(|| self.reporter.clone()))
    }

    /// The position of a separated directory among all; `None` for any other.
    pub(super) fn position_if_separated(&self, dir: DirectoryId) -> Option<usize> {
        self.separated.get(&dir)?;
        self.dirs.iter().position(|it| it.id() == dir)
    }

    /// Waits for the next change, and applies it. Cancelling the wait loses nothing.
    pub(super) async fn next_change(&mut self) -> DirChange {
        loop {
            let checks = self
                .dirs
                .iter()
                .map(|dir| wait_for_check(dir, self.separated.get(&dir.id()).copied()));
            let mut checks = FuturesUnordered::from_iter(checks);
            let (id, is_slow) = tokio::select! {
                biased;
                Some(dir) = checks.next() => (dir.id(), !dir.watch.is_working()),
                Some(id) = self.reports.recv() => (id, true),
            };
            drop(checks);
            if !is_slow && self.separated.remove(&id).is_some() {
                return DirChange::Returned(id);
            }
            if self
                .separated
                .insert(id, clock::now() + SEPARATION)
                .is_none()
            {
                return DirChange::Separated;
            }
        }
    }
}

/// `due` is the time of the next check if the directory is separated.
async fn wait_for_check(dir: &LogDir, due: Option<Instant>) -> &LogDir {
    match due {
        Some(at) => clock::sleep_until(at).await,
        None => dir.watch.wait_until(|it| !it.is_working()).await,
    }
    dir
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirs::moves_test::TestNode;
    use barnabas_os::testkit::TempDir;

    #[tokio::test(start_paused = true)]
    async fn a_directory_that_keeps_a_fetcher_waiting_is_separated_and_returns_later() {
        let root = TempDir::new();
        let node = TestNode::start_on(&["a", "b"].map(|it| root.path().join(it)), None, 0);
        let partitions = [node.partition()];
        let dir = partitions[0].dir().id();
        let mut slow_dirs = SlowDirs::new(node.manager.dirs());
        let waits = DiskWaits(Some(slow_dirs.reporter.clone()));
        waits.watch(&partitions, clock::sleep(WAIT_MAX / 2)).await;
        assert!(slow_dirs.reports.is_empty());
        waits.watch(&partitions, clock::sleep(WAIT_MAX * 2)).await;
        assert_eq!(slow_dirs.next_change().await, DirChange::Separated);
        assert!(slow_dirs.position_if_separated(dir).is_some());
        let began = clock::now();
        assert_eq!(slow_dirs.next_change().await, DirChange::Returned(dir));
        assert!(clock::now() - began >= SEPARATION);
    }
}
