//! What the coordinator and the brokers exchange. A request is the number of its step, and then its
//! body.
//!
//! In each *round*, the coordinator writes a *cut*, a snapshot of the cluster. The *copy* of a log
//! is its saved batches, of which the *tail* is in packs that many logs share.

use crate::cut::{CutId, Pack, SavedLog};
use barnabas_base::{TopicId, Uuid};
use barnabas_protocol::codec::message;

/// The steps of a round, in their order. The coordinator sends a step to all brokers, and waits for
/// their responses before it sends the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Reads the start offset and the leader epoch of every partition.
    Starts,
    /// Holds back new commits of transactions, and waits for the markers of earlier ones.
    PauseCommits,
    /// Reads the high watermarks of `__consumer_offsets` and `__share_group_state`.
    EndsOfProgress,
    /// Reads the high watermarks of the ordinary topics.
    EndsOfRecords,
    /// Reads the high watermark of the schema registry's topic.
    EndsOfSchemas,
    /// Lets commits continue, and confirms that they were held back the whole time.
    ResumeCommits,
    /// Uploads the batches up to those high watermarks.
    Save,
    /// Distributes the age of the backup, and which remote segments may be deleted.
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
        // The broker for which the request is meant, or -1 from an earlier release. A connection
        // can lead to another broker if it was opened while that one had the address.
        0 receiver: i32 = -1,
    }

    /// The bounds of a log at its leader. `end` is the high watermark, or -1 if the broker should
    /// lead the partition but cannot report a reliable one yet.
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

    /// One log for a leader to save: its bounds in this cut, and its copy in the previous one.
    pub(super) struct Task {
        position: Position,
        log: SavedLog,
    }

    /// What all tasks of a round have in common.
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

    /// The body of the step `Save`: the logs of the receiver that may need work.
    pub(super) struct Save {
        context: Context,
        tasks: Vec<Task>,
    }

    /// The response to `Save`: the updated copies, and the shared pack that this broker has
    /// written.
    pub(super) struct Saved {
        logs: Vec<SavedLog>,
        shared: Pack,
        is_out_of_time: bool,
        first_failure: Option<String>,
    } tagged {
        // Whether the leader has had the time to begin every renewal that is due.
        0 has_begun_renewals: bool,
    }

    /// The body of the step `Status`.
    #[derive(Copy)]
    pub(super) struct Status {
        // The time since the last complete cut, or `NO_AGE`.
        age_ms: i64,
        // Remote segments whose deletion began before this time are in no kept cut, so their
        // objects may be deleted.
        released_before_ms: i64,
    }
}

/// The age of a backup without a complete cut.
pub(super) const NO_AGE: i64 = i64::MAX;
