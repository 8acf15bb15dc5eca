//! Lets a leader give up remote records when its topic becomes the copy of its former copy.
//!
//! The *fork* is the first offset that the other cluster lacks. A log can continue only after a
//! whole remote segment, so it goes back to the last one before the fork, and the mirror copies the
//! rest again. The later segments stay in the store. They are hidden like those that an unclean
//! election has replaced.

use std::sync::Arc;

use crate::cover::Cover;
use crate::fault::Fault;
use crate::list::follower::Freshness;
use crate::objects::{self, LOG};
use crate::storage::{TieredStorage, name_of};
use barnabas_base::LeaderEpoch;
use barnabas_base::logging::warn;
use barnabas_log::remote_part::History;
use barnabas_os::clock;
use barnabas_replica::partition::Partition;

const LOGGER: &str = "barnabas::tiered::reversal";

impl TieredStorage {
    /// Shortens the log of a held leader whose fork lies in its remote part, and releases it. No
    /// fault of this function is final, so the leader never serves its former tail.
    pub(crate) async fn go_back_to_fork(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        fork: i64,
    ) -> Result<(), Fault> {
        // All objects seem to be missing while a directory is not mounted.
        self.read_owner().await?;
        let cover = match self.cover(partition, Freshness::After(clock::now())).await {
            Err(fault) if fault.is_loss() || matches!(fault, Fault::Hole(_)) => Arc::default(),
            found => found?,
        };
        let history = self.history_until(partition, &cover, epoch, fork).await?;
        let kept_end = history.as_ref().map_or(0, |it| it.end_offset);
        let remote_tail = kept_end..partition.reader().local_start().0;
        let replicas = &self.links.replicas;
        replicas
            .give_up_tail(partition, epoch, fork, history)
            .await?;
        for piece in cover.within(&remote_tail) {
            let object = objects::key(&name_of(partition), &piece.segment, LOG);
            warn!(partition = %partition.name, from = piece.offsets.start, to = piece.offsets.end, fork, object, data_at_risk = true, "the reversal of a mirror has given up a remote segment, which stays until it expires");
        }
        Ok(())
    }

    /// The history of the last readable segment of this log that ends at or before the fork.
    async fn history_until(
        &self,
        partition: &Partition,
        cover: &Cover,
        epoch: LeaderEpoch,
        fork: i64,
    ) -> Result<Option<History>, Fault> {
        let whole = cover.pieces.iter().rev();
        let whole = whole.filter(|it| it.offsets.end == it.segment.offsets.end);
        for piece in whole.skip_while(|it| it.offsets.end > fork) {
            let mut history = match self.history_after(partition, &piece.segment, epoch).await {
                Err(fault) if fault.is_loss() => continue,
                read => read?,
            };
            history.log_start = history.log_start.max(partition.reader().log_start_offset());
            return Ok(Some(history));
        }
        Ok(None)
    }
}
