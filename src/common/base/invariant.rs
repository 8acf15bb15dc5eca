//! The invariants of offsets and epochs that every build checks.
//!
//! Only a bug or faulty memory violates one: requests and files are validated before. A violation
//! takes the replica offline until a restart. In the metadata log it stops the node, like any fault
//! of that log.

use std::fmt;
#[cfg(feature = "sim")]
use std::sync::atomic::{AtomicBool, Ordering};

/// Makes each violation in this process a panic. A simulated cluster would survive it unnoticed.
#[cfg(feature = "sim")]
pub static PANICS: AtomicBool = AtomicBool::new(false);

/// A relation between two offsets, epochs or Raft indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invariant {
    AppendContinuesLog,
    EpochsRise,
    RecoveryPointInLog,
    LogStartInLog,
    LogStartCommitted,
    HighWatermarkInLog,
    HighWatermarkRises,
    CopyComplete,
    DeletedSegmentsUploaded,
    AppliedInOrder,
    AppliedEntriesStay,
}

/// An invariant that does not hold, with its two sides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Violation {
    pub invariant: Invariant,
    left: i64,
    right: i64,
}

impl Invariant {
    /// Fails unless `left <= right`.
    #[inline]
    pub fn check_order(self, left: i64, right: i64) -> Result<(), Violation> {
        if left > right {
            return Err(self.violation(left, right));
        }
        Ok(())
    }

    /// Fails unless `left == right`.
    pub fn check_equal(self, left: i64, right: i64) -> Result<(), Violation> {
        if left != right {
            return Err(self.violation(left, right));
        }
        Ok(())
    }

    #[cold]
    fn violation(self, left: i64, right: i64) -> Violation {
        let violation = Violation {
            invariant: self,
            left,
            right,
        };
        #[cfg(feature = "sim")]
        assert!(!PANICS.load(Ordering::Relaxed), "{violation}");
        violation
    }

    fn statement(self) -> &'static str {
        match self {
            Self::AppendContinuesLog => "an append follows the log end",
            Self::EpochsRise => "latest epoch of the log <= epoch of the leader",
            Self::RecoveryPointInLog => "recovery point <= log end offset",
            Self::LogStartInLog => "log start offset <= log end offset",
            Self::LogStartCommitted => "log start offset <= high watermark",
            Self::HighWatermarkInLog => "high watermark <= log end offset",
            Self::HighWatermarkRises => "high watermark of a leader <= its next one",
            Self::CopyComplete => "end of a moved log = end of its copy",
            Self::DeletedSegmentsUploaded => "end of deleted segments <= end of uploaded ones",
            Self::AppliedInOrder => "next index to apply = index of the entry",
            Self::AppliedEntriesStay => "end of applied records <= truncated offset",
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let statement = self.invariant.statement();
        let left = self.left;
        let right = self.right;
        // A protocol test fails if the log of a node has the first four words.
        write!(
            f,
            "an invariant is violated: {statement}, with {left} and {right}"
        )
    }
}

impl std::error::Error for Violation {}
