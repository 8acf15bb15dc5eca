//! The replicas in their log directories.
//!
//! - `startup`: loads the existing logs.
//! - `recovery_progress`: logs the progress of a recovery.
//! - `assignments`: reports the log directory of each replica to the controller.
//! - `moves`: moves replicas between log directories.
//! - `orphaned_copies`: uses the copy of a move whose original is gone.
//! - `cordoning`: directories that get no new replicas.
//! - `failures`: takes failed log directories offline.
//! - `hanging`: takes replicas on a hanging disk out of service until it responds.
//! - `syncing`: records which topics lose nothing in a crash.
//! - `log_starts`: makes deletions of records durable.
//! - `lost_logs`: keeps replicas that have lost their log from leading.

pub mod assignments;
mod cordoning;
pub(super) mod failures;
mod hanging;
mod log_starts;
mod lost_logs;
mod moves;
mod orphaned_copies;
mod recovery_progress;
mod startup;
mod syncing;

#[cfg(test)]
mod failures_test;
#[cfg(test)]
pub(super) mod hanging_test;
#[cfg(test)]
mod invariants_test;
#[cfg(test)]
mod lost_tails_test;
#[cfg(test)]
pub(super) mod moves_test;
#[cfg(test)]
mod startup_test;
#[cfg(test)]
mod syncing_test;
