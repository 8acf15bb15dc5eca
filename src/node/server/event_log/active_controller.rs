//! Logs the active controller on every node, and the time for which a node has none.

use std::time::Duration;

use tokio::sync::watch;

use super::lasting::log_while_it_lasts;
use barnabas_base::NodeId;
use barnabas_base::logging::{info, warn};
use barnabas_os::tasks::Tasks;
use barnabas_quorum::{NO_MAJORITY, QuorumView};

const LOGGER: &str = "barnabas::server::event_log::active_controller";

/// An election with the default timeouts ends within this time.
const DELAY: Duration = Duration::from_secs(5);

pub(crate) fn start(node_id: NodeId, quorum: &QuorumView, tasks: &Tasks) {
    let (sender, has_controller) = watch::channel(false);
    let changes = log_changes(node_id, quorum.clone(), sender);
    tasks.spawn_until_stopped("log-active-controller", changes);

    let observed = has_controller.clone();
    let observe = move || (!*observed.borrow()).then_some(());
    let quorum = quorum.clone();
    let log = move |state, seconds: u64| match state {
        Some(()) => warn_of_no_controller(&quorum, seconds),
        None => info!(seconds, "this node has an active controller again"),
    };
    let lasting = log_while_it_lasts(has_controller, DELAY, observe, log);
    tasks.spawn_until_stopped("log-no-controller", lasting);
}

fn warn_of_no_controller(quorum: &QuorumView, seconds: u64) {
    if quorum.disk_watch().is_hanging() {
        warn!(
            seconds,
            "this node has no active controller: the disk of its metadata log does not respond"
        );
        return;
    }
    let cause = quorum.why_no_leader();
    let cause = cause.as_deref().unwrap_or(NO_MAJORITY);
    if quorum.may_lack_leader() {
        info!(seconds, "this node has no active controller: {cause}");
    } else {
        warn!(seconds, "this node has no active controller: {cause}");
    }
}

/// Logs each new active controller, and keeps `has_controller` current.
async fn log_changes(node_id: NodeId, quorum: QuorumView, has_controller: watch::Sender<bool>) {
    let mut leadership = quorum.leadership();
    let mut live_leader = quorum.live_leader();
    // A broker forgets the leader with each lost connection, and then finds the same one.
    let mut logged = None;
    loop {
        let now = *leadership.borrow_and_update();
        // A voter keeps its last leader until another one is elected, even across a restart.
        let live = live_leader.as_mut().map(|it| *it.borrow_and_update());
        let active = now
            .leader
            .filter(|_| live.is_none_or(|id| id == now.leader));
        has_controller.send_replace(active.is_some());
        // The active controller logs its own start.
        if let Some(leader) = active.filter(|id| *id != node_id)
            && logged.replace(now) != Some(now)
        {
            let controller = leader.0;
            let epoch = now.epoch.0;
            info!(controller, epoch, "another node is the active controller");
        }
        let contact_changed = async { live_leader.as_mut()?.changed().await.ok() };
        tokio::select! {
            biased;
            changed = leadership.changed() => if changed.is_err() { return },
            Some(()) = contact_changed => {}
        }
    }
}
