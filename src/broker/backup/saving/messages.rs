//! What the coordinator and the brokers exchange. A request is the number of its step, and then its body.

use crate::cut::{CutId, Pack, SavedLog};
use barnabas_base::{TopicId, Uuid};
use barnabas_protocol::codec::message;

/// The steps of a round, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Starts,
    PauseCommits,
    EndsOfProgress,
    EndsOfRecords,
    EndsOfSchemas,
    ResumeCommits,
    Save,
    Status,
}

impl Step {
    pub(super) const ALL: [Self; 8] = [
        Self::Starts,
        Self::PauseCommits,
        Self::EndsOfProgress,
        Self::EndsOfRecords,
        Self::EndsOfSchemas,
        Self::ResumeCommits,
        Self::Save,
        Self::Status,
    ];
}

message! {
    /// The body of all steps before `Save`.
    #[derive(Copy)]
    pub(super) struct Round {
        id: Uuid,
        key_fingerprint: Uuid,
    } tagged {
        // A connection may lead to a broker that had the address of this one for a moment.
        0 receiver: i32 = -1,
    }

    /// The bounds of a log at its leader. `end` is -1 while that cannot serve it.
    #[derive(Copy)]
    pub(super) struct Position {
        topic: TopicId,
        index: i32,
        epoch: i32,
        log_start: i64,
        local_start: i64,
        end: i64,
        compactions: i64,
    }

    pub(super) struct Task {
        position: Position,
        log: SavedLog,
    }

    #[derive(Copy)]
    pub(super) struct Context {
        cut: CutId,
        store_id: Uuid,
        time_ms: i64,
        changed_ms: i64,
        // The time since the last complete cut.
        age_ms: i64,
        // Tails and compacted copies from before this time are written anew.
        renew_before_ms: i64,
    }

    pub(super) struct Save {
        context: Context,
        tasks: Vec<Task>,
    }

    pub(super) struct Saved {
        logs: Vec<SavedLog>,
        shared: Pack,
        is_out_of_time: bool,
        first_failure: Option<String>,
    }

    #[derive(Copy)]
    pub(super) struct Status {
        age_ms: i64,
        // No cut needs a remote segment that was given up before this time.
        released_before_ms: i64,
    }
}

/// The age of a backup without a complete cut.
pub(super) const NO_AGE: i64 = i64::MAX;
