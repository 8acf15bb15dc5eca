//! Shortens the log of a leader whose topic has become the copy of its former copy.
//!
//! The records after the fork never reached the other cluster, which has given their offsets to
//! other records since. The leader is held until it has set them aside. Its followers then find
//! that their logs diverge, as they do after an unclean election. If one of them is elected before
//! that, it arrives here too.
//!
//! If the fork lies in the remote part of the log, tiered storage takes the leader over, and finds
//! the remote segment after which the log continues.

use std::sync::Arc;

use super::fetch_state::Truncation;
use crate::background_work::RETRY_DELAY;
use crate::fault::PartitionFault;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_base::LeaderEpoch;
use barnabas_base::logging::error;
use barnabas_log::remote_part::History;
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
        let Some((epoch, fork)) = partition.held_fork() else {
            return true;
        };
        let log = partition.reader();
        let remote_part = log.log_start_offset()..log.local_start().0;
        if remote_part.contains(&fork) && log.config().tiering.is_some() {
            self.background.held_leaders.insert(partition.key());
            return true;
        }
        let shortened = self.give_up_tail(partition, epoch, fork, None).await;
        if let Err(fault) = &shortened
            && self.background.take_warning_turn()
        {
            error!(partition = %partition.name, fork, %fault, "cannot set aside the records that the source of the mirror lacks, retrying");
        }
        shortened.is_ok()
    }

    /// Sets aside the local records of a held leader from its fork on, and releases it. If the fork
    /// lies in the remote part, the log continues `history`. Without one, it begins again at its
    /// log start offset.
    pub async fn give_up_tail(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        fork: i64,
        history: Option<History>,
    ) -> Result<(), PartitionFault> {
        let truncation = match history {
            Some(history) => Truncation::BehindRemotePart(Arc::new(history)),
            None => Truncation::To(fork),
        };
        let held = (epoch, partition.reader().log_end_offset());
        self.truncate_held_log(partition, held, truncation).await?;
        partition.release(epoch);
        Ok(())
    }
}
