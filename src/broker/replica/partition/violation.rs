//! Stops a replica that has violated an invariant of its offsets or epochs.

use std::sync::atomic::Ordering;

use super::Partition;
use crate::background_work::{FailedOperation, FailureKind};
use crate::fault::PartitionFault;
use barnabas_base::invariant::{Invariant, Violation};
use barnabas_base::logging::error;

const LOGGER: &str = "barnabas::replica::partition::violation";

impl Partition {
    /// Refuses all requests from now on, and returns the fault for the current one. The caller may
    /// hold any lock of the partition: the maintenance wakes waiting requests and withdraws the
    /// replica.
    #[cold]
    pub fn stop(&self, violation: Violation) -> PartitionFault {
        self.is_offline.store(true, Ordering::Release);
        if !self.has_violation.swap(true, Ordering::AcqRel) {
            error!(partition = %self.name, fault = %violation, "the replica is offline until the node is restarted");
            let failure = FailedOperation {
                path: self.dir().path().to_owned(),
                kind: FailureKind::Invariant(self.topic_id),
            };
            self.background.queue_failure(&self.name, failure);
        }
        PartitionFault::Offline
    }

    pub(crate) fn has_violation(&self) -> bool {
        self.has_violation.load(Ordering::Relaxed)
    }

    /// Checks the next high watermark of a leader before readers see it.
    pub(super) fn check_commit(&self, next: i64) -> Result<(), Violation> {
        Invariant::HighWatermarkRises.check_order(self.high_watermark(), next)?;
        Invariant::HighWatermarkInLog.check_order(next, self.reader().log_end_offset())
    }
}
