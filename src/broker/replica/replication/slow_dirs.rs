//! Decides which log directories get fetchers of their own.
//!
//! Directories share their fetchers, so that connections and fetch sessions do not multiply with
//! the disks. But a fetcher waits for all writes of a response, so a disk that hangs would stop the
//! replication of the others. A directory is therefore *separated* as soon as it is slow.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use barnabas_base::DirectoryId;
use barnabas_log::dirs::LogDirs;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_os::clock;

/// A separated directory is checked at this interval, and returns if it works. Each separation
/// costs new connections, which a disk that is often slow must not cause all the time.
const SEPARATION: Duration = Duration::from_secs(600);

pub(super) struct SlowDirs {
    /// Empty on a node with one directory, which can hold up no other.
    dirs: Vec<Arc<LogDir>>,
    /// The separated directories, with the time of their next check.
    separated: BTreeMap<DirectoryId, Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirChange {
    Separated,
    Returned(DirectoryId),
}

impl SlowDirs {
    pub(super) fn new(logs: &LogDirs) -> Self {
        Self {
            dirs: if logs.paths().len() > 1 {
                logs.dirs()
            } else {
                Vec::new()
            },
            separated: BTreeMap::new(),
        }
    }

    /// The position of a separated directory among all; `None` for any other.
    pub(super) fn position_if_separated(&self, dir: DirectoryId) -> Option<usize> {
        self.separated.get(&dir)?;
        self.dirs.iter().position(|it| it.id() == dir)
    }

    /// Waits for the next change, and applies it. Cancelling the wait loses nothing.
    pub(super) async fn next_change(&mut self) -> DirChange {
        loop {
            let waits = self.dirs.iter().map(|dir| self.wait_for_check(dir));
            let Some(dir) = FuturesUnordered::from_iter(waits).next().await else {
                return pending().await;
            };
            let id = dir.id();
            if dir.watch.is_working() && self.separated.remove(&id).is_some() {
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

    async fn wait_for_check(&self, dir: &Arc<LogDir>) -> Arc<LogDir> {
        match self.separated.get(&dir.id()) {
            Some(at) => clock::sleep_until(*at).await,
            None => dir.watch.wait_until(|it| !it.is_working()).await,
        }
        dir.clone()
    }
}
