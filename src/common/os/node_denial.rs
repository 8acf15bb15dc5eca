//! Logs that another node denies the requests of this one, which repeats them many times a second.

use std::fmt::Display;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::clock;
use barnabas_base::logging::warn;

const LOGGER: &str = "barnabas::os::node_denial";

const INTERVAL: Duration = Duration::from_secs(60);

/// The time of the last warning about one kind of request.
#[derive(Debug, Default)]
pub struct NodeDenialLog(Mutex<Option<Instant>>);

impl NodeDenialLog {
    /// Logs the consequence of a denial and the way out, at most once a minute.
    pub fn log(&self, receiver: impl Display, consequence: &str) {
        if !self.is_due() {
            return;
        }
        warn!(
            "{consequence}, because {receiver} denies this node the operation ClusterAction; add \
             the principal of this node to super.users there, or allow it in an ACL on the cluster"
        );
    }

    /// Returns true at most once a minute, and then counts the warning as logged.
    pub fn is_due(&self) -> bool {
        let now = clock::now();
        let mut logged = self.0.lock();
        let is_due = logged.is_none_or(|at| now >= at + INTERVAL);
        if is_due {
            *logged = Some(now);
        }
        is_due
    }
}
