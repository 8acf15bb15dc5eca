//! Makes a deletion of records durable in logs that sync every record. Other logs leave their new
//! start to the periodic checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::fault::PartitionFault;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_base::{FastMap, TopicId};
use barnabas_log::dirs::Checkpoints;

impl ReplicaManager {
    /// Syncs the log start offsets where that is required, with one checkpoint for each directory.
    /// Returns the partitions for which it has failed.
    pub async fn sync_log_starts(
        self: &Arc<Self>,
        mut partitions: Vec<Arc<Partition>>,
    ) -> Vec<Arc<Partition>> {
        partitions.retain(|it| it.reader().config().syncs_every_record());
        let mut by_dir = BTreeMap::<_, Vec<_>>::new();
        let mut failed = Vec::new();
        for partition in partitions {
            by_dir
                .entry(partition.dir().id())
                .or_default()
                .push(partition);
        }
        for partitions in by_dir.into_values() {
            let this = self.clone();
            let all = partitions.clone();
            let synced = partitions[0].run_blocking_write(move || this.sync_starts_in_dir(&all));
            if synced.await.flatten().is_err() {
                failed.extend(partitions);
            }
        }
        failed
    }

    /// Deletes the committed records below these offsets from leaders and followers alike, whatever
    /// their cleanup policy. Blocks on disk I/O.
    pub fn delete_records_below(
        &self,
        ends: &FastMap<(TopicId, i32), i64>,
    ) -> Result<(), PartitionFault> {
        for ((topic, index), end) in ends {
            let found = self.partition(*topic, *index);
            if let Some(it) = found.filter(|it| it.reader().log_start_offset() < *end) {
                it.flush_before_pruning()?;
                it.write_locked(|log| it.raise_log_start(log, it.high_watermark().min(*end)))??;
            }
        }
        // Otherwise a crash would bring the records back.
        let dirs = self.dirs.dirs();
        self.handle_failed_dirs(
            dirs.iter()
                .filter_map(|it| self.dirs.checkpoint_starts(it))
                .collect(),
        );
        Ok(())
    }

    /// Makes the deleted segments and the log start offsets of these partitions durable. All of
    /// them must be in the same log directory.
    fn sync_starts_in_dir(&self, partitions: &[Arc<Partition>]) -> Result<(), PartitionFault> {
        let dir = partitions[0].dir();
        for partition in partitions {
            let synced = partition.with_log(|log| log.sync_deleted_segments());
            synced.map_err(|fault| partition.write_failed(fault))?;
        }
        let _operation = dir.watch.begin();
        self.handle_failed_dirs(Vec::from_iter(self.dirs.checkpoint_starts(&dir)));

        // `checkpoint_starts` returns no error for a full disk or an offline directory, so both are
        // checked here. The deletion must not be acknowledged in either case.
        if Checkpoints::outdated(&dir).log_start_offsets || self.dirs.dir(dir.id()).is_none() {
            return Err(PartitionFault::Offline);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::dirs::moves_test::TestNode;
    use barnabas_log::fault::Fault;
    use barnabas_os::sim_disk::{self, Lack};
    use barnabas_os::testkit::TempDir;

    #[test]
    fn a_deletion_is_acknowledged_only_with_its_checkpoint() {
        let root = TempDir::in_memory();
        let node = TestNode::start(root.path(), None, 0);
        node.append(3);
        let partition = node.partition();
        let delete_below = |offset| {
            let raised = partition.with_log(|log| log.advance_log_start_offset(offset));
            assert!(raised.unwrap());
            node.manager.sync_starts_in_dir(&[node.partition()])
        };
        sim_disk::start_recording_in(root.path()).unwrap();
        sim_disk::set_lack(Some(Lack::Space));
        assert!(delete_below(1).is_err());
        sim_disk::stop_recording();
        delete_below(2).unwrap();

        let dir = partition.dir();
        let path = dir.path().to_owned();
        node.manager
            .take_dir_offline(&dir, Fault::Malformed { path, why: "test" });
        assert!(delete_below(3).is_err());
    }
}
