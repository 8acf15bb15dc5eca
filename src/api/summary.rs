//! What a request has cost, for quotas and metrics.

use std::time::Duration;

/// The costs of a request so far; they are complete when it ends.
#[derive(Debug)]
pub(super) struct RequestSummary {
    pub(super) api_key: i16,
    /// Whether the request fetches records for another replica.
    pub(super) is_replication: bool,
    /// The size of the request, with its header.
    pub(super) bytes_in: usize,
    /// The size of the response's frame.
    pub(super) bytes_out: usize,
    /// The time for which the request has used a thread, without its waits. It is measured only if
    /// a quota limits it.
    pub(super) busy: Duration,
    /// The time for which the client is throttled after the request.
    pub(super) throttle_ms: u32,
}
