//! Requests to the other voters over a [`VoterTransport`], and what their responses have shown.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::rejection::{RejectedRequest, STOPPING};
use super::wire::{PreVoteRequest, RequestHeader};
use crate::shared::{ABSENCE_MAX, Shared};
use crate::storage::members::{Member, Members};
use barnabas_base::logging::{info, warn};
use barnabas_base::{NodeId, Uuid};
use barnabas_client::ClientError;
use barnabas_os::clock;
use barnabas_protocol::codec::{self, Field};
use barnabas_protocol::records::control::VoterEndpoint;

const LOGGER: &str = "barnabas::quorum::rpc::peers";

/// The timeout of a request grows by one `controller.quorum.request.timeout.ms` for each this many
/// bytes that the receiver must process.
const BYTES_PER_TIMEOUT: usize = 2 << 20;

/// The encoded response of another voter.
pub(crate) type ResponseFuture = Pin<Box<dyn Future<Output = Result<Bytes, RequestError>> + Send>>;

/// Sends requests to other voters. The receiving node passes a request to
/// `QuorumView::handle_voter_request`, which returns the response.
pub trait VoterTransport: Send + Sync + 'static {
    /// Sends a request to a voter and waits for the response.
    fn send_request(&self, voter: NodeId, message: Bytes, timeout: Duration) -> ResponseFuture;

    /// Makes the next request look up the address of the voter again.
    fn disconnect(&self, voter: NodeId);
}

/// Why a request to another voter has no usable response.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error(transparent)]
    Failed(Box<dyn std::error::Error + Send + Sync>),
    /// A node runs at the address, and has sent this reason.
    #[error("{0}")]
    Refused(String),
}

impl RequestError {
    pub(crate) fn failed(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Failed(cause.into())
    }

    /// Whether the voters of a new cluster, or of a rolling restart, get this error for a while.
    fn is_ordinary(&self) -> bool {
        match self {
            Self::Failed(cause) => cause.downcast_ref().is_none_or(ClientError::is_retriable),
            // All refusals have one error code on the wire, so only the text identifies them.
            Self::Refused(reason) => {
                let catching_up = [RejectedRequest::Passive, RejectedRequest::Candidate];
                reason == STOPPING || catching_up.iter().any(|it| it.to_string() == *reason)
            }
        }
    }
}

/// The last responses of a voter to the requests of this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct VoterActivity {
    pub(crate) last_response: Option<Instant>,
    /// The time of the last accepted append, in milliseconds since 1970.
    pub(crate) last_append_ms: Option<i64>,
    /// The last time when the voter had the whole log, in milliseconds since 1970.
    pub(crate) last_caught_up_ms: Option<i64>,
    /// The id of the voter's metadata directory, once a response has contained it.
    directory: Option<Uuid>,
    /// Why the last request has failed.
    pub(crate) failure: Option<String>,
    /// Whether the last request had neither a response nor a refusal.
    pub(crate) is_unreachable: bool,
    /// Since when the voter reports that its own requests to this node fail.
    pub(crate) cannot_reach_us_since: Option<Instant>,
    /// The first failure since the last response.
    failing_since: Option<Instant>,
    /// Whether a warning has been logged since the last response.
    has_warned: bool,
}

/// How the result of a request is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogAs {
    Info,
    Warning,
}

impl VoterActivity {
    /// Records the result of a request, and returns whether and how to log it. The reason why a
    /// voter is unreachable may differ with each attempt, for example behind a proxy, so only the
    /// first one is logged. An ordinary failure becomes a warning when it lasts.
    fn record_result(&mut self, error: Option<&RequestError>, now: Instant) -> Option<LogAs> {
        let failure = error.map(ToString::to_string);
        let is_unreachable = matches!(error, Some(RequestError::Failed(_)));
        let is_new = !(is_unreachable && self.is_unreachable) && failure != self.failure;
        self.failure = failure;
        self.is_unreachable = is_unreachable;
        let Some(error) = error else {
            self.last_response = Some(now);
            self.failing_since = None;
            self.has_warned = false;
            return is_new.then_some(LogAs::Info);
        };
        let is_lasting = now >= *self.failing_since.get_or_insert(now) + ABSENCE_MAX;
        if error.is_ordinary() && !is_lasting {
            return is_new.then_some(LogAs::Info);
        }
        let has_warned = std::mem::replace(&mut self.has_warned, true);
        (is_new || !has_warned).then_some(LogAs::Warning)
    }
}

/// Sends requests to the other voters.
#[derive(Clone)]
pub(crate) struct Peers {
    transport: Arc<dyn VoterTransport>,
    pub(crate) shared: Arc<Shared>,
    activities: Arc<Mutex<BTreeMap<NodeId, VoterActivity>>>,
    /// Changes when a voter seems to be back, which ends the back-off of failed appends.
    pub(crate) returns: watch::Sender<()>,
    /// The last epoch whose leadership this node has given up on purpose, and not because of a
    /// failure.
    resigned_epoch: Arc<AtomicI32>,
}

impl Peers {
    pub(crate) fn new(transport: Arc<dyn VoterTransport>, shared: Arc<Shared>) -> Self {
        Self {
            transport,
            shared,
            activities: Arc::default(),
            returns: watch::Sender::new(()),
            resigned_epoch: Arc::default(),
        }
    }

    pub(crate) fn activity(&self, voter: NodeId) -> VoterActivity {
        self.activities
            .lock()
            .get(&voter)
            .cloned()
            .unwrap_or_default()
    }

    /// The configured voters with their directory ids and addresses, as kraft.version 1 records
    /// them. `None` until every other voter has responded to this process.
    pub(crate) fn identified_voters(&self) -> Option<Members> {
        let settings = &self.shared.settings;
        let identify = |id: &NodeId| Some((id.0, self.identified_voter(*id)?));
        let members: Option<BTreeMap<_, _>> = settings.voters.iter().map(identify).collect();
        members.filter(|it| !it.is_empty()).map(Members::from)
    }

    /// The directory id and the listeners of one voter; `None` if it has not responded yet.
    fn identified_voter(&self, id: NodeId) -> Option<Member> {
        let settings = &self.shared.settings;
        let directory = if id == settings.node_id {
            settings.directory_id.0
        } else {
            self.activity(id).directory?
        };
        let endpoints = match settings.voter_addresses.get(&id) {
            // Several voters are known to reach each other at the configured addresses.
            Some(address) if settings.voters.len() > 1 => vec![VoterEndpoint {
                name: settings.connector.listener_name().to_owned(),
                host: address.host.clone(),
                port: address.port,
            }],
            Some(_) | None => settings.endpoints.clone(),
        };
        Some(Member::new(directory, endpoints))
    }

    /// Ends the delays before failed appends are sent again.
    pub(crate) fn voter_returned(&self) {
        self.returns.send_replace(());
    }

    /// The directory id in a recent response of a voter, or zero. An older one is not used, because
    /// the voter's disk may have been replaced since, and it would take the stale id for proof that
    /// it has lost records.
    pub(crate) fn recent_directory(&self, voter: NodeId) -> Uuid {
        let activity = self.activity(voter);
        let is_recent = |at: Instant| clock::now() < at + self.shared.settings.timeouts.fetch;
        let directory = activity.directory;
        let recent = directory.filter(|_| activity.last_response.is_some_and(is_recent));
        recent.unwrap_or(Uuid::ZERO)
    }

    /// The header of a request to the voter with this id and directory.
    pub(crate) fn header(&self, voter: NodeId, directory: Uuid) -> RequestHeader {
        let origin = self.shared.voter_state.lock().origin();
        let recorded = self
            .shared
            .voters
            .borrow()
            .members
            .get_node(&voter.0)
            .map(|it| it.directory);
        RequestHeader {
            receiver: voter.0,
            recorded_directory: recorded.unwrap_or_default(),
            receiver_directory: directory,
            voters: self.shared.voter_ids(),
            rebuilds: origin.rebuilds,
            origin: origin.id,
        }
    }

    /// A pre-vote or a probe, without the end of the log.
    pub(crate) fn pre_vote(&self, voter: NodeId, is_probe: bool) -> PreVoteRequest {
        let settings = &self.shared.settings;
        PreVoteRequest {
            cluster_id: settings.cluster_id.clone(),
            candidate: settings.node_id.0,
            header: self.header(voter, self.recent_directory(voter)),
            is_probe,
            directory: settings.directory_id.0,
            endpoints: self.shared.unrecorded_endpoints(),
            ..PreVoteRequest::default()
        }
    }

    /// Closes the connections to the other voters, which then elect another leader at once.
    pub(crate) fn disconnect_after_resignation(&self, epoch: i32) {
        self.resigned_epoch.store(epoch, Ordering::Relaxed);
        let voters = self.shared.other_voters().into_iter();
        voters.for_each(|voter| self.transport.disconnect(voter));
    }

    /// Whether this node has resigned from this epoch on purpose. A late append must then not be
    /// sent: it would open a new connection, and the follower would wait for a leader that is gone.
    pub(crate) fn has_resigned(&self, epoch: i32) -> bool {
        epoch <= self.resigned_epoch.load(Ordering::Relaxed)
    }

    /// Forgets and disconnects the nodes that were among `former` and are no voters any more. A
    /// removed voter thus loses its leader, and fetches the record of its removal.
    pub(crate) fn forget_removed(&self, former: &[NodeId]) {
        let voters = self.shared.other_voters();
        for removed in former.iter().filter(|id| !voters.contains(id)) {
            self.activities.lock().remove(removed);
            self.shared.kafka_voters.remove(*removed);
            self.transport.disconnect(*removed);
        }
    }

    /// Records a response that has arrived on another connection.
    pub(crate) fn record_response(&self, voter: NodeId) {
        let activity = VoterActivity {
            last_response: Some(clock::now()),
            ..VoterActivity::default()
        };
        self.activities.lock().insert(voter, activity);
    }

    /// Sends an encoded request, and records the result in the activity of the voter. `work_bytes`
    /// is how much the receiver must process, which extends the timeout. `check` can reject the
    /// decoded response.
    pub(crate) async fn send<T: Field>(
        &self,
        voter: NodeId,
        message: Bytes,
        work_bytes: usize,
        check: impl FnOnce(&T) -> Result<(), RequestError>,
    ) -> Result<T, RequestError> {
        let factor = u32::try_from(1 + work_bytes / BYTES_PER_TIMEOUT).unwrap_or(1);
        let timeout = self.shared.settings.timeouts.request * factor;
        self.shared.counts().count_request(message.len());
        let response = self.transport.send_request(voter, message, timeout).await;
        let response = response.and_then(|bytes| {
            self.shared.counts().count_response(bytes.len());
            let response = decode_response(&bytes)?;
            check(&response).map(|()| response)
        });
        if matches!(response, Err(RequestError::Refused(_))) {
            // The address may have led to another node, and may lead to the right one by now.
            self.transport.disconnect(voter);
        }
        self.record_result(voter, response.as_ref().err());
        response
    }

    /// Fails if another voter has responded with the same directory id. Earlier releases do not
    /// check whether a request is meant for them, so with a wrong address one node would be counted
    /// twice. Either connection may be the wrong one, so both are closed.
    pub(crate) fn check_unique(&self, voter: NodeId, directory: Uuid) -> Result<(), RequestError> {
        let activities = self.activities.lock();
        let mut others = activities.iter().filter(|(id, _)| **id != voter);
        let Some((other, _)) = others.find(|(_, it)| it.directory == Some(directory)) else {
            return Ok(());
        };
        self.transport.disconnect(*other);
        Err(RequestError::Refused(format!(
            "the same node responds at the address of controller {other}"
        )))
    }

    /// Records the directory id in a response. Earlier releases send zero, which is ignored.
    pub(crate) fn record_directory(&self, voter: NodeId, directory: Uuid) {
        if directory != Uuid::ZERO {
            self.activities.lock().entry(voter).or_default().directory = Some(directory);
        }
    }

    pub(crate) fn record_append(&self, voter: NodeId, has_whole_log: bool) {
        let mut activities = self.activities.lock();
        let activity = activities.entry(voter).or_default();
        activity.last_append_ms = Some(clock::wall_ms());
        if has_whole_log {
            activity.last_caught_up_ms = activity.last_append_ms;
        }
    }

    /// Records whether the requests of a voter reach this node.
    pub(crate) fn record_way_back(&self, voter: NodeId, is_open: bool) {
        let mut activities = self.activities.lock();
        let since = &mut activities.entry(voter).or_default().cannot_reach_us_since;
        *since = (!is_open).then(|| since.unwrap_or_else(clock::now));
    }

    /// Records a request that was given up before its time limit.
    pub(crate) fn record_silence(&self, voter: NodeId) {
        if !self.activity(voter).is_unreachable {
            self.record_result(voter, Some(&RequestError::failed("it does not respond")));
        }
    }

    fn record_result(&self, voter: NodeId, error: Option<&RequestError>) {
        let mut activities = self.activities.lock();
        let activity = activities.entry(voter).or_default();
        let Some(level) = activity.record_result(error, clock::now()) else {
            return;
        };
        drop(activities);
        match (error, level) {
            (None, _) => info!("controller {voter} responds"),
            (Some(why), LogAs::Info) => info!("requests to {} fail: {why}", self.describe(voter)),
            (Some(why), LogAs::Warning) => {
                warn!("requests to {} fail: {why}", self.describe(voter))
            }
        }
    }

    /// The id and the address of a voter, for the log.
    pub(crate) fn describe(&self, voter: NodeId) -> String {
        match self.shared.voter_address(voter) {
            Some(address) => format!("controller {voter} at {address}"),
            None => format!("controller {voter}"),
        }
    }
}

pub(crate) fn decode_response<T: Field>(bytes: &[u8]) -> Result<T, RequestError> {
    codec::decode(bytes, 0, true).map_err(RequestError::failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_voter_is_logged_once_until_it_responds_or_refuses() {
        let failed = |reason: &str| Some(RequestError::failed(reason));
        let refused = |reason: &str| Some(RequestError::Refused(reason.to_owned()));
        let mut activity = VoterActivity::default();
        for (error, is_logged) in [
            (failed("not connected"), true),
            (failed("reset"), false),
            (failed("not connected"), false),
            (None, true),
            (None, false),
            (failed("reset"), true),
            (refused("another cluster"), true),
            (refused("another cluster"), false),
            (refused("other voters"), true),
            (failed("reset"), true),
        ] {
            let logs = activity.record_result(error.as_ref(), clock::now());
            assert_eq!(logs.is_some(), is_logged, "{error:?}");
            assert_eq!(activity.failure, error.map(|it| it.to_string()));
        }
    }

    #[test]
    fn a_missing_voter_becomes_a_warning_only_when_it_stays_away() {
        let start = clock::now();
        let absent = RequestError::failed("not connected");
        let mut activity = VoterActivity::default();
        let mut record = |error, time| activity.record_result(Some(error), start + time);
        assert_eq!(record(&absent, Duration::ZERO), Some(LogAs::Info));
        assert_eq!(record(&absent, ABSENCE_MAX / 2), None);
        assert_eq!(record(&absent, ABSENCE_MAX), Some(LogAs::Warning));
        assert_eq!(record(&absent, ABSENCE_MAX * 2), None);

        let refusal = RequestError::Refused("another cluster".to_owned());
        let logged = VoterActivity::default().record_result(Some(&refusal), start);
        assert_eq!(logged, Some(LogAs::Warning));
    }
}
