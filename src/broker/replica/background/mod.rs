//! Work on logs that no request waits for.
//!
//! - `maintenance`: checkpoints, flushes and the removal of files.
//! - `dir_jobs`: keeps the work of each log directory apart.
//! - `rounds`: visits the partitions that need periodic work.
//! - `retention`: deletes old segments.
//! - `log_cleaner`: compacts logs.
//! - `compaction_queue`: shares the threads of the cleaner among all directories.
//! - `producer_expiry`: removes the state of inactive producers.
//! - `write_behind`: keeps the queue of a slow disk short.
//! - `on_demand`: retention, compaction and expiry at once, after a jump of the clock.
//! - `late_transactions`: warns of transactions that hang.

pub(crate) mod compaction_queue;
mod dir_jobs;
mod late_transactions;
mod log_cleaner;
mod maintenance;
mod on_demand;
mod producer_expiry;
mod retention;
mod rounds;
mod write_behind;

#[cfg(test)]
mod cleanup_test;
