//! Runs the monitor of each data directory, and passes its states on to the parts of the node.
//!
//! A disk is `Hanging` when one operation has not returned within a short timeout, and `Stuck`
//! after a longer one, when other nodes should take over its work.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::parts::NodeParts;
use super::settings::duration_from_ms;
use barnabas_base::logging::{error, info, warn};
use barnabas_os::disk_watch::DiskState::{self, Hanging, Slow, Stuck, Working};
use barnabas_os::disk_watch::{DiskTimeouts, DiskWatch};
use barnabas_os::tasks;
use barnabas_replica::manager::ReplicaManager;

const LOGGER: &str = "barnabas::server::disks";

/// A log directory counts as hanging after one operation has taken this long. Metadata updates stop
/// waiting for it then.
const HANGING_AFTER: Duration = Duration::from_secs(3);

/// Monitors the disk of the metadata log, and gives up the leadership of the quorum while it hangs.
pub(super) fn watch_metadata_dir(node: &NodeParts) {
    let quorum = node.quorum.clone();
    // After this time, the other voters elect a new leader.
    let hanging = quorum.timeouts().fetch;
    let dir = (quorum.data_directory().into(), quorum.disk_watch().clone());
    start_monitor(node, dir, hanging, move |_, state| {
        if state >= Hanging {
            quorum.abandon_leadership();
        }
    });
}

/// Monitors each log directory, and has its replicas reviewed when it gets stuck or recovers.
pub(super) fn watch_log_dirs(node: &NodeParts, replicas: &Arc<ReplicaManager>) {
    for dir in replicas.dirs().dirs() {
        let replicas = replicas.clone();
        let watched = (dir.path().into(), dir.watch.clone());
        start_monitor(node, watched, HANGING_AFTER, move |previous, state| {
            if state != previous && (state == Stuck || previous >= Hanging) {
                let replicas = replicas.clone();
                let dir = dir.clone();
                tasks::spawn_blocking(move || replicas.review_dir(&dir));
            }
        });
    }
}

/// Starts the task that monitors one directory. `react` gets the previous and the current state at
/// each check.
fn start_monitor(
    node: &NodeParts,
    (path, watch): (PathBuf, Arc<DiskWatch>),
    hanging: Duration,
    react: impl Fn(DiskState, DiskState) + Send + 'static,
) {
    let config = node.options.startup_config();
    let workers = node.workers.clone();
    // An operator who lowers `replica.lag.time.max.ms` does not mean to give up a disk at its first
    // pause, so the timeout has lower bounds.
    let half_session = duration_from_ms(config.broker_session_timeout_ms.into()) / 2;
    let stuck = duration_from_ms(config.replica_lag_time_max_ms)
        .max(half_session)
        .max(hanging);
    let timeouts = DiskTimeouts { hanging, stuck };
    let mut on_tick = move |previous, state| {
        if state == Working {
            workers.note_polls();
        } else {
            workers.replace_blocked_threads();
        }
        log_change(&path, timeouts, previous, state);
        react(previous, state);
    };
    node.tasks.spawn_until_stopped("disk-monitor", async move {
        watch.monitor(timeouts, &mut on_tick).await;
    });
}

fn log_change(path: &Path, timeouts: DiskTimeouts, previous: DiskState, state: DiskState) {
    let dir = path.display();
    match (previous, state) {
        (Working | Slow, Hanging) => {
            warn!(%dir, seconds = timeouts.hanging.as_secs(), "the disk of a directory does not respond");
        }
        (Working | Slow | Hanging, Stuck) => {
            error!(%dir, seconds = timeouts.stuck.as_secs(), "the disk of a directory is stuck, other nodes take over its work where they can");
        }
        (Hanging | Stuck, Working | Slow) => info!(%dir, "the disk of a directory responds again"),
        _ => {}
    }
}
