//! Whether this node can do its job. The check reads only the state of this node, and so needs no
//! other node to respond.
//!
//! A loading coordinator never makes a broker unready, and a replica that is catching up does so
//! only with the query `?sync`. Both are normal work, and a load balancer would otherwise take the
//! broker away from the clients of all its other partitions.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use super::answer::{Answer, Question};
use super::catch_up::CatchUp;
use crate::view::NodeView;
use barnabas_api_common::context::BrokerServices;
use barnabas_log::dirs::LogDirs;
use barnabas_os::disk::Disk;
use barnabas_os::disk_watch::DiskState;
use barnabas_os::{clock, tasks};
use barnabas_quorum::{LeaderContact, QuorumView};
use barnabas_replica::manager::ReplicaManager;

/// The free space that a log directory needs: a batch of the default `max.message.bytes`.
pub const FREE_BYTES_MIN: u64 = 1 << 20;
/// How long the file systems may take to report their free space.
const DISK_TIMEOUT: Duration = Duration::from_secs(3);

/// The state between checks.
pub(crate) struct ReadinessCheck {
    /// Has one permit, so that a disk that hangs blocks only one thread, however many checks ask
    /// for its space.
    disk_access: Arc<Semaphore>,
    catch_up: CatchUp,
}

impl ReadinessCheck {
    pub(crate) fn new() -> Self {
        Self {
            disk_access: Arc::new(Semaphore::new(1)),
            catch_up: CatchUp::default(),
        }
    }

    /// With `needs_sync`, a broker's replicas must also have caught up since its start, and a
    /// controller must not have lost its vote.
    pub(crate) async fn answer(&self, node: &NodeView, needs_sync: bool) -> Answer {
        let mut reasons = self.reasons(node).await;
        if needs_sync
            && reasons.is_empty()
            && let Some(quorum) = node.quorum.get()
        {
            let image = quorum.image().borrow().image.clone();
            reasons.extend(
                self.catch_up
                    .reason(&image, node.id)
                    .filter(|_| node.roles.broker),
            );
            if node.roles.controller && quorum.has_lost_its_vote() {
                reasons.push(
                    "not voting: the quorum knows this controller by its former disk; remove the \
                     voter and add it again"
                        .to_owned(),
                );
            }
        }
        Answer::unless(Question::Ready, reasons)
    }

    /// All reasons why the node is not ready, apart from those of `needs_sync`.
    async fn reasons(&self, node: &NodeView) -> Vec<String> {
        let quorum = match running_quorum(node) {
            Ok(quorum) => quorum,
            Err(reason) => return vec![reason],
        };
        let of_role = if node.roles.broker {
            broker_state(node, quorum)
        } else {
            controller_state(node, quorum)
        };
        let mut reasons = Vec::from_iter(missing_controller(quorum).into_iter().chain(of_role));
        reasons.extend(quorum.rival_leader().map(|leader| {
            format!(
                "no quorum: the node is the only voter of its own cluster, but controller {leader} \
                 leads a quorum that counts on it; `barnabas quorum describe` compares the two"
            )
        }));
        let stuck = node
            .disk_states()
            .into_iter()
            .filter(|it| it.1 == DiskState::Stuck);
        reasons.extend(
            stuck.map(|(path, _)| format!("disk: the directory {} is stuck", path.display())),
        );
        let metadata_dir = quorum.data_directory().into();
        let replicas = node.replicas.get().cloned();
        reasons.extend(self.check_directories(metadata_dir, replicas).await);
        reasons
    }

    async fn check_directories(
        &self,
        metadata_dir: PathBuf,
        replicas: Option<Arc<ReplicaManager>>,
    ) -> Vec<String> {
        let check = async {
            let permit = self.disk_access.clone().acquire_owned().await;
            let check = async move {
                let _permit = permit;
                unusable_directories(&metadata_dir, replicas.as_deref().map(ReplicaManager::dirs))
            };
            tasks::run_on_own_thread("readiness", check).await
        };
        match clock::timeout(DISK_TIMEOUT, check).await {
            Ok(Ok(reasons)) => reasons,
            Ok(Err(_)) | Err(_) => vec!["disk: a log directory does not respond".to_owned()],
        }
    }
}

/// The quorum of a node that has opened its metadata log and is not stopping, or else the reason.
pub(super) fn running_quorum(node: &NodeView) -> Result<&QuorumView, String> {
    let reason = match (node.stopping.get(), node.options.get(), node.quorum.get()) {
        (Some(()), _, _) => "stopping: the node is shutting down",
        (None, _, Some(quorum)) => return Ok(quorum),
        (None, Some(_), None) => "starting: the node reads its metadata log",
        (None, None, None) => "starting: the node opens its data directories",
    };
    Err(reason.to_owned())
}

/// The reason if this node has been without an active controller for longer than a normal election.
pub(super) fn missing_controller(quorum: &QuorumView) -> Option<String> {
    let since = match quorum.leader_contact() {
        LeaderContact::Current => return None,
        LeaderContact::LostFor(silence) => format!("for {} s", silence.as_secs()),
        LeaderContact::Never => "since its start".to_owned(),
    };
    Some(format!(
        "no quorum: the node has had no contact with an active controller {since}"
    ))
}

/// The reason why a controller is not ready, if any.
fn controller_state(node: &NodeView, quorum: &QuorumView) -> Option<String> {
    let Some(controller) = node.controller.get() else {
        return Some("starting: the controller does not listen yet".to_owned());
    };
    let applied = controller.applied.borrow().clone();
    if !quorum.is_caught_up(&applied) {
        return Some("metadata: the controller has not caught up with the quorum yet".to_owned());
    }
    metadata_lag(node, quorum, applied.end_offset)
}

/// The reason why a broker is not ready, if any: the step of its start, or its state since.
fn broker_state(node: &NodeView, quorum: &QuorumView) -> Option<String> {
    let Some(replicas) = node.replicas.get() else {
        return Some("not registered: the broker waits for a controller to accept it".to_owned());
    };
    match node.broker.get() {
        Some(broker) => running_broker_state(node, quorum, broker),
        None if node.applies_resources.get().is_some() => Some(
            "resources: the broker applies the declared resources, or waits for the brokers that \
             they need"
                .to_owned(),
        ),
        None => recovery(node, quorum, replicas)
            .or_else(|| Some("fenced: the broker waits until the controller unfences it".into())),
    }
}

/// The progress of a broker that is opening its logs; `None` at other times.
fn recovery(node: &NodeView, quorum: &QuorumView, replicas: &ReplicaManager) -> Option<String> {
    let progress = replicas.load_progress()?;
    let image = quorum.image().borrow().image.clone();
    let open = progress.open;
    let assigned = image.partitions_on_broker(node.id).count();
    // The directories may also have logs that the metadata no longer assigns to this broker.
    let mut reason = format!("recovering: {open} of {} logs are open", assigned.max(open));
    if let Some((partition, recovered)) = progress.recovering {
        let done = recovered.bytes_done >> 20;
        let total = recovered.bytes_total >> 20;
        reason += &format!("; {partition} is at {done} of {total} MiB");
    }
    Some(reason)
}

fn running_broker_state(
    node: &NodeView,
    quorum: &QuorumView,
    broker: &BrokerServices,
) -> Option<String> {
    let image = quorum.image().borrow().image.clone();
    let registration = image.brokers.registration(node.id);
    match registration.filter(|it| it.epoch == broker.broker_epoch) {
        None => Some("not registered: the broker was unregistered; restart it".to_owned()),
        Some(it) if it.fenced => Some("fenced: the controller has fenced the broker".to_owned()),
        Some(_) => {
            let end_offset = broker.node.metadata.borrow().end_offset;
            metadata_lag(node, quorum, end_offset)
        }
    }
}

/// The reason if the metadata at `end_offset` lags by more than `replica.lag.time.max.ms`, which is
/// what a follower of any other log is allowed.
fn metadata_lag(node: &NodeView, quorum: &QuorumView, end_offset: i64) -> Option<String> {
    let lag_max_ms = node.options.get()?.startup_config().replica_lag_time_max_ms;
    let lag = quorum.lag_of(end_offset);
    (lag > Duration::from_millis(lag_max_ms.try_into().unwrap_or(0))).then(|| {
        let seconds = lag.as_secs();
        format!("metadata: the node has not applied changes that were committed {seconds} s ago")
    })
}

/// A reason for each directory that has failed or is full. Blocks on the file systems.
fn unusable_directories(metadata_dir: &Path, dirs: Option<&LogDirs>) -> Vec<String> {
    let (paths, online) = dirs.map(|it| (it.paths(), it.dirs())).unwrap_or_default();
    let is_full = || {
        Disk.space(metadata_dir)
            .is_ok_and(|it| it.usable < FREE_BYTES_MIN)
    };
    let of_metadata = (!paths.iter().any(|it| it == metadata_dir) && is_full()).then(|| {
        format!(
            "disk: the metadata directory {} is full",
            metadata_dir.display()
        )
    });
    let reasons = paths.iter().filter_map(|path| {
        let state = match online.iter().find(|dir| dir.path() == path) {
            None => "has failed".to_owned(),
            Some(dir) => match dir.space() {
                Ok(space) if space.usable >= FREE_BYTES_MIN => return None,
                Ok(_) => "is full".to_owned(),
                Err(fault) => format!("cannot be read: {fault}"),
            },
        };
        let path = path.display();
        Some(format!("disk: the log directory {path} {state}"))
    });
    reasons.chain(of_metadata).collect()
}
