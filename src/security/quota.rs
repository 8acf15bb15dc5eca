//! The place where it is decided how long the clients that exceed their quotas are held up.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::session::Session;

/// Measures what clients do, and compares it with their quotas (ClientQuotaManager).
pub(crate) trait Quotas: Send + Sync {
    /// Records that a request was handled. Returns the milliseconds for which its client is
    /// throttled; zero if it keeps to its quotas.
    fn throttle_time_ms(&self, session: &Session, client_id: Option<&str>) -> u32;
}

/// The time for which a connection reads no further requests, because its client is throttled.
#[derive(Debug, Default)]
pub(crate) struct ReadPause(AtomicU32);

impl ReadPause {
    /// Sets the pause, unless a longer one is set. It begins once all responses are sent.
    pub(crate) fn set_ms(&self, millis: u32) {
        self.0.fetch_max(millis, Ordering::Relaxed);
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }

    /// Returns the pause and resets it.
    pub(crate) fn take(&self) -> Duration {
        Duration::from_millis(self.0.swap(0, Ordering::Relaxed).into())
    }
}

impl Clone for ReadPause {
    fn clone(&self) -> Self {
        Self(AtomicU32::new(self.0.load(Ordering::Relaxed)))
    }
}
