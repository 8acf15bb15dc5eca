//! What a voter that may have lost its log is still allowed to take part in.

/// The end of a log, in the order in which an election compares logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EpochAndOffset {
    pub(crate) epoch: i32,
    pub(crate) offset: i64,
}

/// The upper limit of what a voter may have promised before it lost its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LostPromises {
    /// The voter may have voted in this epoch, so earlier leaders must get no acknowledgement.
    pub(crate) epoch: i32,
    /// A candidate with an older log may lack committed records.
    pub(crate) log_end: EpochAndOffset,
    /// False if a voter of an earlier release has responded, which does not send its epochs.
    pub(crate) is_proven: bool,
}
