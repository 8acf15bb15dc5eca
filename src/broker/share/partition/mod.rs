//! A share partition: which records of a partition one share group has got, and what became of
//! them. It does no I/O; its owner passes in the time, the batches of the log and the results of
//! writes.
//!
//! | from | event | to |
//! |---|---|---|
//! | available | a fetch, which adds 1 to the delivery count | acquired |
//! | available | the record is aborted, compacted or deleted | archived |
//! | acquired | accept | acknowledged |
//! | acquired | release, or the end of the lock or the session, below the delivery limit | available |
//! | acquired | reject, or one of these at the limit | archiving with a dead-letter topic, else archived |
//! | acquired | gap, or the record is deleted | archived |
//! | archiving | the dead letter is written | archived |
//!
//! Every move but the first is stored before it takes effect: until then the records cannot be
//! acquired, and the start offset does not pass them. So a stored delivery count is never above the
//! one here, and the coordinator's rule (the higher count wins, then the higher state) keeps each
//! confirmed acknowledgement, even if a write whose outcome was unknown arrives after it.
//!
//! - `window`: the ranges of offsets and their states.
//! - `state`: the share partition, and the ends of locks.
//! - `acquire`: hands out records.
//! - `acknowledge`: checks and applies acknowledgements.
//! - `storage`: loads and writes the state.

mod acknowledge;
mod acquire;
mod state;
mod storage;
mod window;

#[cfg(test)]
mod model_test;
#[cfg(test)]
mod partition_test;
#[cfg(test)]
mod testkit;

pub use self::acknowledge::{AcknowledgeType, Acknowledgements};
pub(super) use self::acknowledge::{NOT_CACHED, Tally};
pub(super) use self::acquire::Wanted;
pub use self::acquire::{AcquireMode, Demand};
pub(super) use self::state::SharePartition;
