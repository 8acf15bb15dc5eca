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
                let mut has_failed = false;
                for partition in this.next_partitions_of(queue).await {
                    if !this.shorten(&partition).await {
                        queue.insert(partition.key());
                        has_failed = true;
                    }
                }
                // One delay serves all failures, so that the partitions of a full or stuck disk do
                // not keep those of other disks waiting.
                if has_failed {
                    clock::sleep(RETRY_DELAY).await;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirs::hanging_test::{make_stuck, make_working};
    use crate::dirs::moves_test::{ME, TestNode};
    use crate::metadata_updates_test::{apply, creation_on, election, topic_id};
    use barnabas_base::NodeId;
    use barnabas_log::testkit::{batch, client_append, marker_batch};
    use barnabas_metadata::mirrors::{fork_record, link_record};
    use barnabas_metadata::record::Record;
    use barnabas_os::testkit::TempDir;
    use barnabas_protocol::mirror::{Fork, Link, LinkState};

    const OTHER: NodeId = NodeId(2);
    const FIRST_EPOCH: LeaderEpoch = LeaderEpoch(1);

    /// A node with two log directories.
    fn start(dir: &TempDir) -> Arc<ReplicaManager> {
        let paths = [dir.path().join("a"), dir.path().join("b")];
        Arc::new(TestNode::start_on(&paths, None, 0).manager)
    }

    /// A held leader in the log directory `dir_index`, with six records and a fork at offset 3.
    fn diverged(manager: &ReplicaManager, number: u32, dir_index: usize) -> Arc<Partition> {
        let topic = topic_id(number);
        let mut creation = creation_on(number, &[ME, OTHER]);
        if let Record::Partition(it) = &mut creation[2] {
            it.directories[0] = manager.dirs().dirs()[dir_index].id();
        }
        apply(manager, creation);
        let partition = manager.partition(topic, 0).unwrap();
        for _ in 0..2 {
            let appended = partition.with_log(|log| log.append(&batch(3, 10), client_append(0)));
            appended.unwrap();
        }
        let mut link = Link {
            state: LinkState::Copying,
            generation: 2,
            first_epoch: FIRST_EPOCH,
            first_partitions: 1,
            ..Link::default()
        };
        link.source.cluster_id = "source".into();
        let fork = Fork {
            partition: 0,
            epoch: FIRST_EPOCH,
            offset: 3,
        };
        let reversal = [
            link_record(topic, &link),
            fork_record(topic, fork, &[]),
            election(number, &[ME, OTHER]),
        ];
        apply(manager, reversal);
        assert_eq!(partition.held_fork(), Some((FIRST_EPOCH, 3)));
        partition
    }

    /// Whether a partition serves requests as the leader, and its log end offset.
    fn state(partition: &Partition) -> (bool, i64) {
        let is_serving = partition.check_leader(-1).is_ok();
        (is_serving, partition.reader().log_end_offset())
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_on_a_stuck_disk_stays_held_until_it_can_be_shortened() {
        let dir = TempDir::in_memory();
        let manager = start(&dir);
        let partition = diverged(&manager, 1, 0);
        make_stuck(&partition.dir()).await;
        let tasks = Tasks::new();
        manager.start_shortening_diverged_leaders(&tasks);
        clock::sleep(RETRY_DELAY * 3).await;
        assert_eq!(partition.held_epoch(), Some(FIRST_EPOCH));
        assert_eq!(state(&partition), (false, 6));

        make_working(&partition.dir()).await;
        clock::sleep(RETRY_DELAY * 2).await;
        assert_eq!(state(&partition), (true, 3));
        assert_eq!(partition.reader().latest_epoch(), Some(FIRST_EPOCH));
    }

    #[tokio::test]
    async fn a_leader_that_was_replaced_while_it_was_held_keeps_its_log() {
        let dir = TempDir::in_memory();
        let manager = start(&dir);
        let partition = diverged(&manager, 1, 0);
        apply(&manager, [election(1, &[OTHER, ME])]);
        let begun = manager.give_up_tail(&partition, FIRST_EPOCH, 3, None).await;
        assert!(matches!(begun, Err(PartitionFault::NotLeader)));
        assert!(manager.shorten(&partition).await, "no further attempt");
        assert_eq!(state(&partition), (false, 6));
    }

    #[tokio::test]
    async fn a_late_release_does_not_end_the_hold_of_the_next_epoch() {
        let dir = TempDir::in_memory();
        let manager = start(&dir);
        let partition = diverged(&manager, 1, 0);
        apply(&manager, [election(1, &[ME, OTHER])]);
        partition.release(FIRST_EPOCH);
        assert_eq!(state(&partition), (false, 6));
        assert!(manager.shorten(&partition).await);
        assert_eq!(state(&partition), (true, 3));
    }

    #[tokio::test]
    async fn a_held_leader_leaves_markers_to_the_source_of_its_mirror() {
        let dir = TempDir::in_memory();
        let manager = start(&dir);
        let partition = diverged(&manager, 1, 0);
        let append = |epoch| partition.append_while_held(epoch, marker_batch(7, false));
        append(FIRST_EPOCH).await.unwrap();
        let outdated = append(LeaderEpoch(0)).await;
        assert!(matches!(outdated, Err(PartitionFault::NotLeader)));
        assert_eq!(state(&partition), (false, 6));
    }

    #[tokio::test(start_paused = true)]
    async fn leaders_on_a_stuck_disk_do_not_delay_those_on_another() {
        let dir = TempDir::in_memory();
        let manager = start(&dir);
        let stuck = diverged(&manager, 1, 0);
        let healthy = diverged(&manager, 2, 1);
        make_stuck(&stuck.dir()).await;
        let tasks = Tasks::new();
        manager.start_shortening_diverged_leaders(&tasks);
        clock::sleep(RETRY_DELAY / 2).await;
        assert_eq!(state(&healthy), (true, 3));
    }
}
