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

/// Why a node is not ready.
#[derive(Default)]
struct Obstacles {
    /// What keeps it from answering clients.
    reasons: Vec<String>,
    /// What only keeps it from storing records.
    full_disks: Vec<String>,
}

impl Obstacles {
    fn of(reason: String) -> Self {
        Self {
            reasons: vec![reason],
            ..Self::default()
        }
    }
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
    pub(crate) async fn ready(&self, node: &NodeView, needs_sync: bool) -> Answer {
        let Obstacles {
            mut reasons,
            full_disks,
        } = self.obstacles(node).await;
        reasons.extend(full_disks);
        if needs_sync && reasons.is_empty() {
            reasons = self.reasons_of_sync(node);
        }
        Answer::unless(Question::Ready, reasons)
    }

    /// Like [`Self::ready`], except that a full disk alone is no reason, since reads go on.
    ///
    /// With `needs_sync`, the answer also paces restarts. A full node that has fallen behind then
    /// says no, so that no other node is stopped. It does so only while another broker is in sync
    /// everywhere: that one says yes, so a cluster whose disks are all full keeps a node in service.
    pub(crate) async fn can_serve(&self, node: &NodeView, needs_sync: bool) -> Answer {
        let Obstacles {
            mut reasons,
            full_disks,
        } = self.obstacles(node).await;
        if needs_sync && reasons.is_empty() {
            if full_disks.is_empty() {
                reasons = self.reasons_of_sync(node);
            } else if is_behind_another_broker(node) {
                reasons = full_disks;
            }
        }
        Answer::unless(Question::Ready, reasons)
    }

    fn reasons_of_sync(&self, node: &NodeView) -> Vec<String> {
        let Some(quorum) = node.quorum.get() else {
            return Vec::new();
        };
        let image = quorum.image().borrow().image.clone();
        let behind = self.catch_up.reason(&image, node.id);
        let mut reasons = Vec::from_iter(behind.filter(|_| node.roles.broker));
        if node.roles.controller && quorum.has_lost_its_vote() {
            reasons.push(
                "not voting: the quorum knows this controller by its former disk; remove the \
                 voter and add it again"
                    .to_owned(),
            );
        }
        reasons
    }

    /// All reasons why the node is not ready, apart from those of `needs_sync`.
    async fn obstacles(&self, node: &NodeView) -> Obstacles {
        let quorum = match running_quorum(node) {
            Ok(quorum) => quorum,
            Err(reason) => return Obstacles::of(reason),
        };
        let of_role = if node.roles.broker {
            broker_state(node, quorum)
        } else {
            controller_state(node, quorum)
        };
        let mut reasons = Vec::from_iter(missing_controller(quorum).into_iter().chain(of_role));
        let unreachable = node.unreachable.lock().clone();
        reasons.extend(unreachable.map(|why| format!("unreachable: {why}")));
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
        let of_directories = self.check_directories(metadata_dir, replicas).await;
        reasons.extend(of_directories.reasons);
        Obstacles {
            reasons,
            ..of_directories
        }
    }

    async fn check_directories(
        &self,
        metadata_dir: PathBuf,
        replicas: Option<Arc<ReplicaManager>>,
    ) -> Obstacles {
        let check = async {
            let permit = self.disk_access.clone().acquire_owned().await;
            let check = async move {
                let _permit = permit;
                unusable_directories(&metadata_dir, replicas.as_deref().map(ReplicaManager::dirs))
            };
            tasks::run_on_own_thread("readiness", check).await
        };
        match clock::timeout(DISK_TIMEOUT, check).await {
            Ok(Ok(found)) => found,
            Ok(Err(_)) | Err(_) => Obstacles::of("disk: a log directory does not respond".into()),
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

/// The directories that have failed or are full. Blocks on the file systems.
fn unusable_directories(metadata_dir: &Path, dirs: Option<&LogDirs>) -> Obstacles {
    let (paths, online) = dirs.map(|it| (it.paths(), it.dirs())).unwrap_or_default();
    let mut found = Obstacles::default();
    for path in paths.iter() {
        let describe = |state: &str| format!("disk: the log directory {} {state}", path.display());
        let dir = online.iter().find(|dir| dir.path() == path);
        match dir.map(|it| it.space()) {
            None => found.reasons.push(describe("has failed")),
            Some(Err(fault)) => {
                let state = format!("cannot be read: {fault}");
                found.reasons.push(describe(&state));
            }
            Some(Ok(space)) if space.usable < FREE_BYTES_MIN => {
                found.full_disks.push(describe("is full"));
            }
            Some(Ok(_)) => {}
        }
    }
    let is_separate = !paths.iter().any(|it| it == metadata_dir);
    let space = || Disk.space(metadata_dir);
    if is_separate && space().is_ok_and(|it| it.usable < FREE_BYTES_MIN) {
        let path = metadata_dir.display();
        let reason = format!("disk: the metadata directory {path} is full");
        found.full_disks.push(reason);
    }
    found
}

/// Whether this broker has a replica that is out of sync, while another active one has none.
fn is_behind_another_broker(node: &NodeView) -> bool {
    let Some(quorum) = node.quorum.get() else {
        return false;
    };
    let image = quorum.image().borrow().image.clone();
    let is_in_sync = |id| {
        let mut partitions = image.partitions_on_broker(id).map(|it| it.registration);
        partitions.all(|it| it.isr.contains(&id) || it.adding.contains(&id))
    };
    !is_in_sync(node.id) && image.alive_brokers().any(|it| is_in_sync(it.id))
}
