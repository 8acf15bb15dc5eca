//! What a voter that may have lost its log is still allowed to take part in.

use super::origin::LogOrigin;

/// The end of a log, in the order in which an election compares logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EpochAndOffset {
    pub(crate) epoch: i32,
    pub(crate) offset: i64,
}

/// An upper bound for the votes and acknowledgements that a voter may have sent before it lost its
/// log. It is derived from the epochs and logs of the other voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LostPromises {
    /// The voter may have voted in this epoch, so earlier leaders must get no acknowledgement.
    pub(crate) epoch: i32,
    /// A candidate with an older log may lack committed records.
    pub(crate) log_end: EpochAndOffset,
    /// False if a voter of an earlier release has responded, which does not send its epochs.
    pub(crate) is_proven: bool,
}

/// The part of a voter's state that limits its votes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Eligibility {
    /// The voter may have lost records or votes, and has not yet copied all committed records.
    pub(crate) is_catching_up: bool,
    /// Known once enough other voters have responded to this process, and only while catching up.
    pub(crate) lost_promises: Option<LostPromises>,
    pub(crate) origin: LogOrigin,
    /// The highest number of rebuilds that any voter has reported for its log.
    pub(crate) newest_rebuild: i32,
}

impl Eligibility {
    /// Whether this voter must first get responses from the others before it takes part.
    pub(crate) fn is_passive(&self) -> bool {
        self.is_catching_up && self.lost_promises.is_none()
    }

    /// Whether a candidate with this log has every record that this voter may have lost.
    pub(crate) fn may_elect(&self, candidate: EpochAndOffset) -> bool {
        !self.is_passive() && self.lost_promises.is_none_or(|it| candidate >= it.log_end)
    }

    /// Whether a rebuild has replaced the logs with this origin.
    pub(crate) fn is_given_up(&self, origin: LogOrigin) -> bool {
        origin.rebuilds < self.newest_rebuild
    }
}
