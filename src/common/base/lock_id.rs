//! The id of a directory lock, by which a process proves that an earlier one has ended.

use super::Uuid;

/// Identifies the lock file of one directory in one running kernel, which one process at a time can
/// hold. A copy of the directory, a replaced file, another machine and a reboot all give another id.
///
/// A process puts it into the second half of its incarnation id, so the metadata log keeps it
/// without a record that Apache Kafka could not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockId(pub i64);

impl LockId {
    /// Creates the incarnation id of a process that holds this lock, by replacing the second half
    /// of a random id.
    pub fn mark(self, mut random: Uuid) -> Uuid {
        random.0[8..].copy_from_slice(&self.0.to_be_bytes());
        random
    }

    /// Whether the process with this incarnation id held this lock.
    pub fn was_held_by(self, incarnation_id: Uuid) -> bool {
        incarnation_id.0.ends_with(&self.0.to_be_bytes())
    }
}
