//! Shortens the log of a leader whose topic has become the copy of its former copy.
//!
//! The records after the fork never reached the other cluster, which has given their offsets to
//! other records since. The leader is held until it has set them aside. Its followers then find
//! that their logs diverge, as they do after an unclean election. If one of them is elected before
//! that, it arrives here too.

use std::sync::Arc;

use super::fetch_state::Truncation;
use crate::background_work::RETRY_DELAY;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_base::logging::error;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;

const LOGGER: &str = "barnabas::replica::replication::diverged_leaders";

impl ReplicaManager {
    pub(crate) fn start_shortening_diverged_leaders(self: &Arc<Self>, tasks: &Tasks) {
        let this = self.clone();
        tasks.spawn_until_stopped("diverged-leaders", async move {
            loop {
                let queue = &this.background.diverged_leaders;
                for partition in this.next_partitions_of(queue).await {
                    if !this.shorten(&partition).await {
                        queue.insert(partition.key());
                        clock::sleep(RETRY_DELAY).await;
                    }
                }
            }
        });
    }

    /// Returns whether the partition needs no further attempt.
    async fn shorten(self: &Arc<Self>, partition: &Arc<Partition>) -> bool {
        let Some(epoch) = partition.diverged_epoch() else {
            return true;
        };
        if let Some(fork) = partition.fork(&partition.leader_and_isr()) {
            let log = partition.reader();
            let held = (epoch, log.log_end_offset());
            let truncation = Truncation::To(fork);
            if let Err(fault) = self.truncate_held_log(partition, held, truncation).await {
                if self.background.take_warning_turn() {
                    error!(partition = %partition.name, fork, %fault, "cannot set aside the records that the source of the mirror lacks, retrying");
                }
                return false;
            }
        }
        partition.release(epoch);
        true
    }
}
