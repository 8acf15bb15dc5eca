//! Keeps memory free for the state that this broker loads when another one stops.
//!
//! Keys are spread evenly. So each replicated partition of which this broker is the preferred leader keeps
//! a multiple of its own size free, and each other one that it leads uses that room.
//!
//! In a rolling restart, a broker leads up to twice as many partitions as usual, which changes nobody's
//! admission. After a stop of all three replicas it may lead three times as many, which must only fit.

use barnabas_os::memory;
use barnabas_replica::partition::Partition;

/// Smaller changes are not worth a write to memory that all threads share.
const STEP_BYTES: usize = 16 << 10;

/// The part of one state machine in that room, until it is dropped.
#[derive(Default)]
pub(super) struct FailoverRoom {
    state_bytes: usize,
    kept: isize,
}

impl FailoverRoom {
    #[inline]
    pub(super) fn update(&mut self, partition: &Partition, state_bytes: usize) {
        if state_bytes.abs_diff(self.state_bytes) < STEP_BYTES {
            return;
        }
        let role = partition.leader_and_isr();
        let halves = match role.replicas[..] {
            [] | [_] => 0,
            [preferred, ..] if preferred != role.leader => -2,
            [_, _] => 2,
            _ => 3,
        };
        self.set(state_bytes, halves * (state_bytes / 2).cast_signed());
    }

    fn set(&mut self, state_bytes: usize, kept: isize) {
        memory::keep_for_failover(kept - self.kept);
        match state_bytes.checked_sub(self.state_bytes) {
            Some(growth) => memory::expect_growth(growth),
            None => memory::note_freed(self.state_bytes - state_bytes),
        }
        self.state_bytes = state_bytes;
        self.kept = kept;
    }
}

impl Drop for FailoverRoom {
    fn drop(&mut self) {
        self.set(0, 0);
    }
}
