//! Logs why a topic cannot be created automatically.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use barnabas_base::logging::{info, warn};
use barnabas_metadata::names;
use barnabas_os::clock;
use barnabas_os::log_limit::LogLimit;
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::api::state::creation_failures";

/// The time between two warnings about one internal topic. Clients retry several times a second.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The time of the last warning about each internal topic, and the rate limit for log lines about
/// all other topics.
#[derive(Default)]
pub struct CreationFailures(Mutex<BTreeMap<&'static str, Instant>>, LogLimit);

impl CreationFailures {
    /// Logs a failure; that of an internal topic as a warning, since it blocks all its users.
    pub fn log(&self, topic: &str, code: ErrorCode, reason: Option<&str>) {
        let error = code.name();
        let (users, prefix) = match topic {
            names::GROUP_METADATA_TOPIC => ("consumer group", "offsets.topic"),
            names::TRANSACTION_STATE_TOPIC => ("transaction", "transaction.state.log"),
            names::SHARE_GROUP_STATE_TOPIC => ("share group", "share.coordinator.state.topic"),
            _ => {
                if let Some(line) = self.1.admit() {
                    info!(
                        topic,
                        error,
                        reason,
                        omitted = line.omitted,
                        "cannot create a topic automatically"
                    );
                }
                return;
            }
        };
        let mut warned = self.0.lock();
        let now = clock::now();
        if warned
            .get(users)
            .is_some_and(|at| now < *at + WARNING_INTERVAL)
        {
            return;
        }
        warned.insert(users, now);
        drop(warned);
        let remedy = if code == ErrorCode::InvalidReplicationFactor {
            format!(": start more brokers, or lower {prefix}.replication.factor")
        } else {
            String::new()
        };
        warn!(
            topic,
            error, reason, "cannot create a topic automatically, so no {users} works{remedy}"
        );
    }
}
