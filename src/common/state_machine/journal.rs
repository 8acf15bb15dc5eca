//! The log that makes the records of a state machine durable.

use std::future::Future;
use std::pin::Pin;

use barnabas_protocol::error::ErrorCode;

/// Completes when the appended records are committed, or fails when they can no longer be.
pub type CommitFuture = Pin<Box<dyn Future<Output = Result<(), LeadershipLost>> + Send>>;

/// A log of batches that are committed in the order of their appends.
pub trait Journal: Send {
    /// The record type of the state machine.
    type Record: Send;

    /// The offset of the next record to be appended.
    fn end_offset(&self) -> i64;

    /// Appends records like `append` if that needs no waiting. Returns `None` and appends nothing
    /// otherwise.
    fn try_append(
        &mut self,
        records: &[Self::Record],
        is_divisible: bool,
    ) -> Option<Result<usize, NotAppended>>;

    /// Appends records as one batch and returns their number. If `is_divisible` is true and they do
    /// not fit into a batch, only the first of them are appended, and at least one.
    fn append(
        &mut self,
        records: &[Self::Record],
        is_divisible: bool,
    ) -> impl Future<Output = Result<usize, NotAppended>> + Send;

    /// Returns a future for the commit of all records that were appended before this call.
    fn committed(&mut self) -> CommitFuture;

    /// The driver calls this after each replay, with the value of `Machine::state_bytes`.
    fn note_state(&mut self, _bytes: usize) {}
}

/// Why records were not appended. The log is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotAppended {
    /// The log refuses these records, or all records for now. The caller gets this error.
    Refused(ErrorCode),
    /// The state machine must be dropped.
    LeadershipLost,
}

/// This node no longer leads the log. Records that were not committed may be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node no longer leads the log")]
pub struct LeadershipLost;
