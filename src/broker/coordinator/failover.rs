//! Keeps memory free for the state that this broker loads when another one stops.
//!
//! The size of the state on other brokers is unknown here, but keys are spread evenly over
//! partitions, so it can be estimated from this broker's own. Each replicated partition of which
//! this broker is the preferred leader reserves a multiple of its own size. A partition that it
//! leads in place of another broker uses up that reserve.
//!
//! In a rolling restart, a broker leads up to twice as many partitions as usual. The reserve covers
//! that, so no requests are refused for lack of memory. After all three replicas were stopped, it
//! may lead three times as many. That must fit into memory, but may cause refusals.

use barnabas_os::memory;
use barnabas_replica::partition::Partition;

/// The reserve is updated only when the state has changed by this much, because the counter is
/// shared by all threads.
const STEP_BYTES: usize = 16 << 10;

/// The share of one state machine in the reserve. Dropping it releases that share.
#[derive(Default)]
pub(super) struct FailoverRoom {
    /// The size of the state at the last update of the reserve.
    state_bytes: usize,
    /// The bytes that this state machine adds to the reserve; negative if it uses the reserve up.
    kept: isize,
}

impl FailoverRoom {
    /// Adjusts the reserve to the current size of the state machine of `partition`.
    #[inline]
    pub(super) fn update(&mut self, partition: &Partition, state_bytes: usize) {
        if state_bytes.abs_diff(self.state_bytes) < STEP_BYTES {
            return;
        }
        let role = partition.leader_and_isr();
        // The reserve is counted in halves of this state's size: nothing without other replicas,
        // once the size with two replicas, and one and a half times with more. A partition that is
        // led in place of another broker subtracts its size.
        let halves = match role.replicas[..] {
            [] | [_] => 0,
            [preferred, ..] if preferred != role.leader => -2,
            [_, _] => 2,
            _ => 3,
        };
        self.set(state_bytes, halves * (state_bytes / 2).cast_signed());
    }

    /// Stores the new values, and reports the differences to the node's memory accounting.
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
