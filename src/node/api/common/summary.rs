//! What a request has cost, for quotas and metrics.

use std::time::Duration;

/// The costs of a request so far; they are complete when it ends.
#[derive(Debug)]
pub(crate) struct RequestSummary {
    pub(crate) api_key: i16,
    /// Whether the request fetches records for another replica.
    pub(crate) is_replication: bool,
    /// The size of the request, with its header.
    pub(crate) bytes_in: usize,
    /// The size of the response's frame.
    pub(crate) bytes_out: usize,
    /// The time for which the request has used a thread, without its waits. It is measured only if
    /// a quota limits it.
    pub(crate) busy: Duration,
    /// The time for which the client is throttled after the request.
    pub(crate) throttle_ms: u32,
}
