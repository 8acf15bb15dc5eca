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
