//! Why a voter rejects the request of another one, and how often that is logged.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use crate::fault::Fault;
use barnabas_base::logging::warn;
use barnabas_os::clock;
use barnabas_protocol::codec::Malformed;

const LOGGER: &str = "barnabas::quorum::rpc::rejection";

/// A sender repeats its request many times a second, so a reason is logged only this often.
const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// The most rejections that are remembered to suppress repeated log lines.
const REMEMBERED_MAX: usize = 16;

/// The reason why a request of another voter is rejected.
#[derive(Debug, thiserror::Error)]
pub enum RejectedRequest {
    #[error("the request is malformed")]
    Malformed(#[from] Malformed),
    #[error("the sender has the cluster id {}, but the receiver has {ours}", .theirs.escape_debug())]
    Cluster { theirs: String, ours: String },
    #[error(
        "the request is meant for controller {meant}, but its address leads to controller {actual}: \
         check controller.quorum.voters and the host names in it"
    )]
    Receiver { meant: i32, actual: i32 },
    #[error("the request is meant for another metadata directory than that of the receiver")]
    Directory,
    #[error(
        "the sender has the voters {theirs:?}, but the receiver has {ours:?}: all controllers need \
         the same controller.quorum.voters"
    )]
    Voters { theirs: Vec<i32>, ours: Vec<i32> },
    #[error("the receiver has no other voter with node.id={0}")]
    NotVoter(i32),
    #[error(
        "the receiver has another metadata directory than the voter with its id, and only observes \
         the quorum; after a replaced disk, remove the voter and add it again"
    )]
    Observer,
    #[error(
        "the receiver may have lost records or votes, and takes part once enough other controllers \
         have responded to it"
    )]
    Passive,
    #[error("the receiver may have lost a vote in this epoch, or records that the sender lacks")]
    Candidate,
    #[error(
        "the metadata logs of sender and receiver belong to two quorums that were formed with the \
         same cluster id; {WAY_OUT}"
    )]
    Origin,
    #[error("the metadata logs of sender and receiver differ in committed records; {WAY_OUT}")]
    Diverged,
    #[error("the quorum was rebuilt, and the rebuilt metadata log replaces that of the sender")]
    Rebuilt,
    #[error(
        "the receiver has formed a second cluster on an empty disk; see docs/operate/recovery.md#a-second-cluster"
    )]
    SecondCluster,
    #[error("the logs differ: only a batch of the sender ends at offset {0}; {WAY_OUT}")]
    Offsets(i64),
    #[error("the request is invalid: {0}")]
    Invalid(&'static str),
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// The response of a voter whose node is stopping.
pub(super) const STOPPING: &str = "the receiver is stopping";

const WAY_OUT: &str = "`barnabas quorum describe` compares the copies, and `barnabas quorum rebuild` continues with one";

impl RejectedRequest {
    /// The text of the response. Faults name local files, which belong in the log of this node.
    pub fn message_for_sender(&self) -> String {
        if self.is_due_to_stop() {
            STOPPING.to_owned()
        } else if matches!(self, Self::Fault(_)) {
            "the receiver cannot store the request; its log has the cause".to_owned()
        } else {
            self.to_string()
        }
    }

    /// Whether the request failed because the quorum has stopped. openraft returns an error only
    /// then: the node is shutting down, or a fault was logged already.
    fn is_due_to_stop(&self) -> bool {
        matches!(self, Self::Fault(Fault::Ended | Fault::Consensus { .. }))
    }
}

/// The rejections that were logged lately.
#[derive(Default)]
pub(crate) struct RejectionLog(VecDeque<LoggedRejection>);

struct LoggedRejection {
    at: Instant,
    sender: IpAddr,
    reason: String,
}

impl RejectionLog {
    pub(crate) fn log(&mut self, peer: SocketAddr, rejection: &RejectedRequest) {
        // The elections of a voter that may have lost records log its state themselves.
        let is_catching_up = matches!(
            rejection,
            RejectedRequest::Passive | RejectedRequest::Candidate
        );
        if is_catching_up || rejection.is_due_to_stop() {
            return;
        }
        let now = clock::now();
        let reason = rejection.to_string();
        self.0.retain(|it| now < it.at + REPEAT_AFTER);
        let is_same = |it: &LoggedRejection| it.sender == peer.ip() && it.reason == reason;
        if self.0.iter().any(is_same) {
            return;
        }
        warn!(%peer, %reason, "the request of a controller is refused");
        self.0.truncate(REMEMBERED_MAX - 1);
        self.0.push_front(LoggedRejection {
            at: now,
            sender: peer.ip(),
            reason,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopping_voter_refers_to_no_log_line() {
        let source = "raft stopped".into();
        for fault in [Fault::Ended, Fault::Consensus { source }] {
            let rejection = RejectedRequest::Fault(fault);
            let mut log = RejectionLog::default();
            assert_eq!(rejection.message_for_sender(), STOPPING);
            log.log(([127, 0, 0, 1], 1).into(), &rejection);
            assert!(log.0.is_empty());
        }
    }
}
