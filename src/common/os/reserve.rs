//! A file that holds disk space for the writes without which a node could not leave a full disk.
//! The file has no content, and its size is its only state.

use std::path::Path;

use super::allocation;
use super::disk::Disk;

/// The full size of a reserve.
const BYTES: u64 = 8 << 20;
/// On tmpfs the reserve takes memory, and the time to allocate each page.
const BYTES_IN_MEMORY: u64 = 512 << 10;
/// The reserve takes at most `1 / PARTS` of the size of its file system.
const PARTS: u64 = 16;
/// The space that the first step of a `Spending` frees. A refill allocates multiples of it.
const STEP_BYTES_MIN: u64 = 4 << 10;
/// The most space that one step frees.
const STEP_BYTES_MAX: u64 = 256 << 10;

/// Releases reserved space for one write. The steps start small and double, because producers would
/// use up whatever that write leaves.
pub struct Spending {
    step: u64,
}

impl Default for Spending {
    fn default() -> Self {
        Self {
            step: STEP_BYTES_MIN,
        }
    }
}

impl Spending {
    /// Frees some space for the next attempt of the write. Returns false if the reserve is empty.
    pub fn release(&mut self, reserve: &Path) -> bool {
        let held = allocation::allocated_bytes(reserve);
        let step = self.step;
        self.step = STEP_BYTES_MAX.min(2 * step);
        held > 0 && allocation::shrink(reserve, held.saturating_sub(step)).is_ok()
    }
}

/// Creates a reserve or brings it back to its size, with at most half of the free space.
pub fn refill(disk: Disk, reserve: &Path) {
    if !allocation::is_useful() {
        return;
    }
    let held = allocation::allocated_bytes(reserve);
    if held < BYTES
        && let Some(dir) = reserve.parent()
        && let Ok(space) = disk.space(dir)
    {
        let size = if allocation::is_in_memory(dir) {
            BYTES_IN_MEMORY
        } else {
            BYTES
        };
        let wanted = size.min(space.total / PARTS).min(held + space.usable / 2);
        if wanted >= held + STEP_BYTES_MIN {
            // Writes work without a reserve, and the next call tries again.
            let _ = allocation::allocate(reserve, wanted - wanted % STEP_BYTES_MIN);
        }
    }
}
