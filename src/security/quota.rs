//! The place where it is decided how long the clients that exceed their quotas are held up.

use super::session::Session;

/// Measures what clients do, and compares it with their quotas (ClientQuotaManager).
pub(crate) trait Quotas: Send + Sync {
    /// Records that a request was handled. Returns the milliseconds for which its client is
    /// throttled; zero if it keeps to its quotas.
    fn throttle_time_ms(&self, session: &Session, client_id: Option<&str>) -> u32;
}
