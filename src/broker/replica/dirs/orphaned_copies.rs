//! Uses the future log of an interrupted move in place of an original that is gone.
//!
//! Such an *orphaned copy* can lack any number of records. So it waits until the replica would
//! otherwise lead with an empty log, as after an unclean election.

use std::sync::Arc;

use crate::changed_partitions::PartitionKey;
use crate::manager::ReplicaManager;
use barnabas_base::TopicPartition;
use barnabas_base::logging::warn;
use barnabas_log::config::LogConfig;
use barnabas_log::dirs::{CreateLogError, LogHandle};
use barnabas_metadata::image::topics;

const LOGGER: &str = "barnabas::replica::dirs::orphaned_copies";

impl ReplicaManager {
    /// The orphaned copy of a replica that cannot copy its log from a leader. Otherwise a new log
    /// is better, because the move may have been stuck on a full disk.
    pub(crate) fn needed_copy(
        &self,
        key: PartitionKey,
        registration: &topics::Partition,
    ) -> Option<LogHandle> {
        let copy = self.orphaned_copies.lock().get(&key)?.clone();
        let is_online = self.dirs.dir(copy.dir.id()).is_some();
        (is_online && !self.has_other_leader(registration)).then_some(copy)
    }

    /// Decides on the orphaned copy of a replica that is about to get a new log, if it has one.
    pub(crate) fn resolve_orphaned_copy(
        &self,
        (key, partition): (PartitionKey, &TopicPartition),
        registration: &topics::Partition,
        config: &Arc<LogConfig>,
    ) -> Result<(), CreateLogError> {
        if let Some(copy) = self.needed_copy(key, registration) {
            self.adopt_copy(partition, &copy, config)?;
        }
        self.orphaned_copies.lock().remove(&key);
        Ok(())
    }

    /// Makes an orphaned copy the log of its partition.
    pub(super) fn adopt_copy(
        &self,
        partition: &TopicPartition,
        copy: &LogHandle,
        config: &Arc<LogConfig>,
    ) -> Result<(), CreateLogError> {
        // The options of the topic may have changed since the start.
        copy.log.lock().set_config(config.clone());
        self.dirs.adopt_future(partition, copy)?;
        warn!(%partition, data_at_risk = true, "the original log is missing, using its future log instead");
        Ok(())
    }
}
