//! Has the appends to a slow disk written in small pieces, soon after they are made.
//!
//! Left alone, the kernel collects dirty pages and writes them in bursts, as does the flush of a
//! closed segment. An append changes the size of its file, and so may wait for a commit of the file
//! system's journal. That commit queues behind the burst, which a slow disk needs seconds for.
//! Small pieces keep the queue of the disk short.
//!
//! This makes nothing durable. It begins only once a directory has been slow, because it costs CPU
//! time, and writes records that retention might have deleted first. It then goes on until the node
//! stops, since its success would otherwise end it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::rounds::RoundDelays;
use crate::changed_partitions::WallClockMs;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_os::tasks::Tasks;

/// A disk of 50 MB/s writes this in 10 ms. Smaller pieces would scatter the files.
const PIECE_BYTES: usize = 512 << 10;

impl Partition {
    /// Counts appended bytes, and queues the partition once they make a piece.
    pub(crate) fn count_for_write_behind(&self, bytes: usize) {
        let counted = &self.durability.bytes_since_write_behind;
        if counted.fetch_add(bytes, Ordering::Relaxed) + bytes < PIECE_BYTES {
            return;
        }
        counted.store(0, Ordering::Relaxed);
        if self.dir().watch.has_been_slow() {
            self.background.write_behind.insert(self.key());
        }
    }

    /// May block while the queue of the disk is full.
    fn write_behind(&self) -> Option<WallClockMs> {
        // Nothing is lost if this fails: a failed write is reported to the next flush.
        if let Ok(pages) = self.with_log(|log| log.filled_pages()) {
            pages.start_writing();
        }
        None
    }
}

impl ReplicaManager {
    pub(super) fn start_write_behind(self: &Arc<Self>, tasks: &Tasks) {
        let this = self.clone();
        let group = tasks.clone();
        tasks.spawn("write-behind", async move {
            let delays = RoundDelays {
                first: Duration::ZERO,
                between: Duration::ZERO,
            };
            let changed = &this.background.write_behind;
            this.run_rounds(changed, &group, delays, Partition::write_behind)
                .await;
        });
    }
}
