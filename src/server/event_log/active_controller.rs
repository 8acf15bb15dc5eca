//! Logs the active controller on every node, and the time for which a node has none.

use std::time::Duration;

use tracing::{info, warn};

use super::lasting::log_while_it_lasts;
use crate::base::NodeId;
use crate::os::tasks::Tasks;
use crate::quorum::QuorumView;

/// An election with the default timeouts ends within this time.
const DELAY: Duration = Duration::from_secs(5);

pub(in crate::server) fn start(node_id: NodeId, quorum: &QuorumView, tasks: &Tasks) {
    let mut leadership = quorum.leadership();
    tasks.spawn_until_stopped("log-active-controller", async move {
        // A broker forgets the leader with each lost connection, and then finds the same one.
        let mut logged = None;
        loop {
            let now = *leadership.borrow_and_update();
            // The active controller logs its own start.
            if let Some(leader) = now.leader.filter(|id| *id != node_id)
                && logged.replace(now) != Some(now)
            {
                let (controller, epoch) = (leader.0, now.epoch.0);
                info!(controller, epoch, "another node is the active controller");
            }
            if leadership.changed().await.is_err() {
                return;
            }
        }
    });

    let leadership = quorum.leadership();
    let observe = move || leadership.borrow().leader.is_none().then_some(());
    let log = |state, seconds: u64| match state {
        Some(()) => warn!(
            seconds,
            "this node has no active controller: a majority of the controllers is down or \
             unreachable, so no leader is elected and no metadata changes"
        ),
        None => info!(seconds, "this node has an active controller again"),
    };
    let lasting = log_while_it_lasts(quorum.leadership(), DELAY, observe, log);
    tasks.spawn_until_stopped("log-no-controller", lasting);
}
