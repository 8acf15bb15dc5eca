//! The files in `__cluster_metadata-0`, which voters and observers store in the same way.
//!
//! - `open`: opens or creates the directory
//! - `log`: the record batches, by offset and by Raft index
//! - `segment`: one file of batches with its indexes
//! - `scan`: finds the valid batches of a segment
//! - `flusher`: the thread that syncs appended batches
//! - `received`: checks the batches of another node
//! - `control`: the control batches that the quorum writes itself
//! - `snapshot`: the `.checkpoint` files
//! - `retention`: deletes old snapshots and segments
//! - `reserve`: space for writes on a full disk
//! - `state_files`: `quorum-state` and `quorum-anchor`
//! - `members`: the voters and learners
//! - `voter_history`: the voters and the kraft.version at each point of the log
//! - `stored_levels`: checks the levels of features in a log that is not open
//! - `stored_voters`: reads the voters of a log that is not open
//! - `voter_state`: whether this voter is catching up, and what is committed
//! - `eligibility`: whom a voter may elect after it has lost records
//! - `origin`: how a log began
//!
//! Beside Kafka's files, the directory has up to five that Kafka ignores:
//!
//! | file | content |
//! |---|---|
//! | `quorum-anchor` | the offset at which the log starts, and its Raft index on this node |
//! | `quorum-voter` | the origin of the log, and whether the voter is catching up |
//! | `quorum-committed` | an offset up to which the log is known to be committed |
//! | `quorum-reserve` | nothing; it holds space for a full disk, and a backup may omit it |
//! | `second-cluster` | the leader that has proved this log to be that of a second cluster |

pub(super) mod control;
pub(super) mod eligibility;
pub(super) mod flusher;
pub(super) mod log;
#[cfg(test)]
mod log_test;
pub(super) mod members;
pub(super) mod open;
pub(super) mod origin;
pub(super) mod received;
pub(super) mod reserve;
pub(super) mod retention;
pub(super) mod scan;
pub(super) mod segment;
pub(super) mod snapshot;
pub(super) mod state_files;
pub(super) mod stored_levels;
pub(super) mod stored_voters;
pub(super) mod voter_history;
pub(super) mod voter_state;
