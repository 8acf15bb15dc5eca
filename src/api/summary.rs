//! What a request has cost, for quotas.

use std::time::Duration;

/// The costs of a request so far; they are complete when it ends.
#[derive(Debug)]
pub(super) struct RequestSummary {
    pub(super) api_key: i16,
    /// The size of the request, with its header.
    pub(super) bytes_in: usize,
    /// The size of the response's frame.
    pub(super) bytes_out: usize,
    /// The time for which the request has used a thread, without its waits. It is measured only if
    /// a quota limits it.
    pub(super) busy: Duration,
}
