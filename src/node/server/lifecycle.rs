//! The heartbeats of a registered broker, with which it asks to be unfenced and to shut down
//! (BrokerLifecycleManager).
//!
//! A heartbeat is sent at each interval, and also at once when it would speed something up: there
//! is a new controller, a directory has failed or was cordoned, another broker is shutting down or
//! was fenced, or the controller has asked for the state of a log in order to elect a leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::cut_off::CutOff;
use super::parts::NodeParts;
use super::peer_checks::PeerChecks;
use super::settings::duration_from_ms;
use barnabas_base::logging::{error, info, warn};
use barnabas_base::{DirectoryId, NodeId};
use barnabas_client::{ControllerChannel, ControllerLocation};
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::broker_heartbeat::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, LeaderlessPartition,
};
use barnabas_quorum::PublishedImage;
use barnabas_replica::manager::ReplicaManager;

const LOGGER: &str = "barnabas::server::lifecycle";

/// How long a stopping broker waits until the controller has moved its leaderships away.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a stopping broker waits for any response, which is enough for an election.
const NO_CONTROLLER_TIMEOUT: Duration = Duration::from_secs(4);
/// The interval of heartbeats while the broker waits for the permission to stop.
const SHORT_INTERVAL: Duration = Duration::from_millis(20);
/// The least time that a heartbeat waits for its response, also if the interval is shorter.
const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_secs(2);
/// The longest time that a stopping broker waits for the metadata with its last changes.
const LAST_METADATA_TIMEOUT: Duration = Duration::from_secs(1);

const NOT_CONFIRMED: &str =
    "no controller confirms the controlled shutdown, the broker stops without it";

/// The state that a broker asks for. It only moves down this list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WantedState {
    Fenced,
    Unfenced,
    ShutDown,
}

/// Controls the heartbeats of a broker.
pub(super) struct Lifecycle {
    node_id: NodeId,
    wanted: watch::Sender<WantedState>,
    failed_directories: watch::Sender<Vec<DirectoryId>>,
    /// The latest heartbeat response.
    responses: watch::Receiver<BrokerHeartbeatResponse>,
    metadata: watch::Receiver<PublishedImage>,
}

impl Lifecycle {
    /// Sends heartbeats until the node stops. The broker stays fenced for now.
    pub(super) fn start(
        node: &NodeParts,
        channel: ControllerChannel,
        epoch: i64,
        replicas: Arc<ReplicaManager>,
        cut_off: CutOff,
        peer_checks: PeerChecks,
    ) -> Self {
        let config = node.options.startup_config();
        let responses = watch::Sender::default();
        let lifecycle = Self {
            node_id: node.id,
            wanted: watch::Sender::new(WantedState::Fenced),
            failed_directories: watch::Sender::default(),
            responses: responses.subscribe(),
            metadata: node.applied.subscribe(),
        };
        let heartbeats = Heartbeats {
            node_id: node.id,
            epoch,
            interval: duration_from_ms(config.broker_heartbeat_interval_ms.into()),
            channel,
            replicas,
            cut_off,
            peer_checks,
            wanted: lifecycle.wanted.subscribe(),
            failed_directories: lifecycle.failed_directories.subscribe(),
            metadata: node.applied.subscribe(),
            controllers: node.quorum.location(),
            responses,
            unreported: UnreportedFailure {
                since: None,
                timeout: duration_from_ms(config.log_dir_failure_timeout_ms),
            },
        };
        let tasks = node.tasks.clone();
        node.tasks.spawn_until_stopped("heartbeats", async move {
            if let Err(reason) = heartbeats.run().await {
                error!("the broker stops, because {reason}");
                tasks.stop();
            }
        });
        lifecycle
    }

    /// The channel for the ids of failed log directories, which heartbeats report.
    pub(super) fn failed_directories(&self) -> watch::Sender<Vec<DirectoryId>> {
        self.failed_directories.clone()
    }

    /// Asks the controller to unfence this broker, and waits until the broker has applied that.
    pub(super) async fn unfence(&mut self) {
        self.wanted.send_replace(WantedState::Unfenced);
        let id = self.node_id;
        // The wait cannot fail: the node owns the sender.
        let _ = self.metadata.wait_for(|it| !is_fenced(it, id)).await;
        info!(
            "[BrokerLifecycleManager id={id}] The broker has been unfenced. Transitioning from \
             RECOVERY to RUNNING."
        );
    }

    /// Performs a controlled shutdown: the controller first moves leaderships to other brokers.
    /// Returns whether the controller has confirmed that.
    pub(super) async fn shut_down(&mut self) -> bool {
        self.responses.mark_unchanged();
        self.wanted.send_replace(WantedState::ShutDown);
        let deadline = clock::now() + CONTROLLED_SHUTDOWN_TIMEOUT;
        loop {
            let responded = clock::timeout(NO_CONTROLLER_TIMEOUT, self.responses.changed()).await;
            let response = self.responses.borrow().clone();
            if response.should_shut_down {
                break;
            }
            let is_unregistered = response.error_code == ErrorCode::StaleBrokerEpoch.code();
            if !matches!(responded, Ok(Ok(()))) {
                // That is so for the last brokers whenever a whole cluster stops.
                info!("{NOT_CONFIRMED}");
                return false;
            }
            if is_unregistered || clock::now() >= deadline {
                warn!("{NOT_CONFIRMED}");
                return false;
            }
        }
        let applied = self.metadata.wait_for(|it| is_fenced(it, self.node_id));
        let _ = clock::timeout(LAST_METADATA_TIMEOUT, applied).await;
        true
    }
}

/// The task that sends heartbeats.
struct Heartbeats {
    node_id: NodeId,
    epoch: i64,
    interval: Duration,
    channel: ControllerChannel,
    replicas: Arc<ReplicaManager>,
    cut_off: CutOff,
    peer_checks: PeerChecks,
    wanted: watch::Receiver<WantedState>,
    failed_directories: watch::Receiver<Vec<DirectoryId>>,
    metadata: watch::Receiver<PublishedImage>,
    /// The location of the active controller.
    controllers: watch::Receiver<Option<ControllerLocation>>,
    responses: watch::Sender<BrokerHeartbeatResponse>,
    unreported: UnreportedFailure,
}

impl Heartbeats {
    /// Sends heartbeats until the controller permits the shutdown. An error is the reason why the
    /// broker must stop at once.
    async fn run(mut self) -> Result<(), &'static str> {
        let mut reported_directories = 0;
        let mut failure_log = FailureLog::default();
        loop {
            let unfenced = unfenced_epochs(&self.metadata.borrow());
            let request = self.next_request();
            if request.offline_log_dirs.len() > reported_directories {
                self.unreported.record(clock::now());
            }
            let response = self
                .channel
                .call(&request, self.interval.max(RESPONSE_TIMEOUT_MIN))
                .await;
            let is_urgent = response.is_err() || request.want_shut_down;
            let failure = match response {
                Ok(response) => {
                    let refusal = ErrorCode::check(response.error_code).err();
                    if refusal.is_none() {
                        let image = self.metadata.borrow().image.clone();
                        let witnesses = &response.unreachable_from;
                        self.peer_checks.note_witnesses(&image, witnesses);
                    }
                    self.responses.send_replace(response);
                    refusal.map(|code| code.name().to_owned())
                }
                Err(error) => Some(error.to_string()),
            };
            match &failure {
                None => {
                    self.unreported.since = None;
                    reported_directories = request.offline_log_dirs.len();
                    failure_log = FailureLog::default();
                }
                Some(reason) => failure_log.add(reason),
            }
            if self.responses.borrow().should_shut_down {
                return Ok(());
            }
            self.check_may_continue()?;
            let interval = if is_urgent {
                SHORT_INTERVAL
            } else {
                self.interval
            };
            self.wait_until_due(interval, &request, &unfenced).await;
        }
    }

    /// Builds the next heartbeat, and marks the changes that it covers as seen.
    fn next_request(&mut self) -> BrokerHeartbeatRequest {
        self.controllers.mark_unchanged();
        let wanted = *self.wanted.borrow_and_update();
        let failed = self.failed_directories.borrow_and_update();
        let metadata = self.metadata.borrow();
        let suspects = self.responses.borrow().suspects.clone();
        BrokerHeartbeatRequest {
            broker_id: self.node_id,
            broker_epoch: self.epoch,
            current_metadata_offset: metadata.end_offset - 1,
            want_fence: wanted == WantedState::Fenced || self.cut_off.is_due(),
            want_shut_down: wanted == WantedState::ShutDown,
            offline_log_dirs: failed.clone(),
            cordoned_log_dirs: cordoned_dirs(&self.replicas, &metadata),
            describes_logs: true,
            has_crashed: self.replicas.has_crashed(),
            logs: self
                .responses
                .borrow()
                .wanted_logs
                .iter()
                .filter_map(|it| self.replicas.describe_log(it))
                .collect(),
            complete_logs: self.replicas.complete_logs(),
            peer_checks: self.peer_checks.update(&metadata.image, &suspects),
        }
    }

    /// Fails if another process has taken this broker's id, or a failed directory has stayed
    /// unreported for too long.
    fn check_may_continue(&self) -> Result<(), &'static str> {
        let metadata = self.metadata.borrow();
        if metadata
            .image
            .brokers
            .registration(self.node_id)
            .is_some_and(|it| it.epoch > self.epoch)
        {
            return Err("another process has registered with its node.id");
        }
        if self.unreported.has_timed_out(clock::now()) {
            return Err(
                "it could not report a failed log directory to the controller within \
                 log.dir.failure.timeout.ms",
            );
        }
        Ok(())
    }

    /// Waits for `interval`, or until a change calls for an earlier heartbeat. `sent` is the last
    /// heartbeat, and `unfenced` has the epochs of the brokers that were unfenced then.
    async fn wait_until_due(
        &mut self,
        interval: Duration,
        sent: &BrokerHeartbeatRequest,
        unfenced: &BTreeSet<i64>,
    ) {
        let replicas = &self.replicas;
        let wanted = self.responses.borrow().wanted_logs.clone();
        // `wanted` are the leaderless partitions whose logs the controller has asked about. After a
        // failed heartbeat these are the ones that were just sent, and they must not cause a busy
        // loop.
        let is_new = |log: &LeaderlessPartition| sent.logs.iter().all(|it| it.partition != *log);
        let has_new_log = || {
            wanted
                .iter()
                .any(|it| replicas.describe_log(it).is_some() && is_new(it))
        };
        let is_awaited = |published: &PublishedImage| {
            has_new_log() || is_heartbeat_urgent(published, sent, unfenced, replicas)
        };
        tokio::select! {
            biased;
            Ok(()) = self.wanted.changed() => {}
            Ok(()) = self.failed_directories.changed() => {}
            Ok(()) = self.controllers.changed() => {}
            Ok(_) = self.metadata.wait_for(is_awaited) => {}
            () = clock::sleep(interval) => {}
        }
    }
}

/// The cordoned directories, if the metadata can store them.
fn cordoned_dirs(replicas: &ReplicaManager, metadata: &PublishedImage) -> Option<Vec<DirectoryId>> {
    let version = metadata.image.features.metadata_version();
    (version >= MetadataVersion::CORDONED_DIRECTORIES).then(|| replicas.cordoned_dirs())
}

/// Whether the metadata has changed since the heartbeat `sent` in a way that calls for the next one
/// at once. `unfenced` has the epochs of the brokers that were unfenced then.
fn is_heartbeat_urgent(
    published: &PublishedImage,
    sent: &BrokerHeartbeatRequest,
    unfenced: &BTreeSet<i64>,
    replicas: &ReplicaManager,
) -> bool {
    let is_any_stopping = || {
        published
            .image
            .alive_brokers()
            .any(|broker| broker.in_controlled_shutdown)
    };
    // The partitions of a fenced broker may get this one as their leader only after its next
    // heartbeat.
    let is_any_gone = || !unfenced.is_subset(&unfenced_epochs(published));
    let has_other_cordons = || cordoned_dirs(replicas, published) != sent.cordoned_log_dirs;
    published.end_offset - 1 > sent.current_metadata_offset
        && (is_fenced(published, sent.broker_id)
            || is_any_stopping()
            || is_any_gone()
            || has_other_cordons())
}

fn unfenced_epochs(metadata: &PublishedImage) -> BTreeSet<i64> {
    metadata.image.alive_brokers().map(|it| it.epoch).collect()
}

fn is_fenced(metadata: &PublishedImage, broker: NodeId) -> bool {
    metadata
        .image
        .brokers
        .registration(broker)
        .is_none_or(|it| it.fenced)
}

/// Logs the heartbeats that fail in a row. They do so at each election of a controller, so a reason
/// is a warning only once they have failed for longer.
#[derive(Default)]
struct FailureLog {
    since: Option<Instant>,
    /// The last reason in the log, and whether it is there as a warning.
    logged: Option<(String, bool)>,
}

impl FailureLog {
    fn add(&mut self, reason: &str) {
        let now = clock::now();
        let is_lasting = now - *self.since.get_or_insert(now) > NO_CONTROLLER_TIMEOUT;
        let entry = Some((reason.to_owned(), is_lasting));
        if self.logged == entry {
            return;
        }
        self.logged = entry;
        if is_lasting {
            warn!("heartbeats to the controller fail: {reason}");
        } else {
            info!("heartbeats to the controller fail: {reason}");
        }
    }
}

/// Tracks how long a failed log directory has gone unreported (OfflineDirEvent in Kafka).
struct UnreportedFailure {
    since: Option<Instant>,
    timeout: Duration,
}

impl UnreportedFailure {
    fn record(&mut self, now: Instant) {
        self.since.get_or_insert(now);
    }

    fn has_timed_out(&self, now: Instant) -> bool {
        self.since
            .is_some_and(|since| now.duration_since(since) >= self.timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failed_directory_must_be_reported_within_the_timeout() {
        let start = clock::now();
        let at = |secs| start + Duration::from_secs(secs);
        let mut unreported = UnreportedFailure {
            since: None,
            timeout: Duration::from_secs(30),
        };
        assert!(!unreported.has_timed_out(at(99)));
        unreported.record(at(10));
        // Another failed directory does not extend the timeout.
        unreported.record(at(30));
        assert!(!unreported.has_timed_out(at(39)));
        assert!(unreported.has_timed_out(at(40)));
        unreported.since = None;
        assert!(!unreported.has_timed_out(at(99)));
    }
}
