//! The leader of a mirrored partition: it takes the batches of another cluster with their offsets,
//! and nothing else. `docs/internals/mirror.md` has the reasons.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::Partition;
use super::copy_times::CopyTimes;
use super::isr::LeaderAndIsr;
use crate::fault::PartitionFault;
use crate::traffic::Traffic;
use barnabas_base::logging::warn;
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_log::log::Log;
use barnabas_log::producers::AppendOrigin;
use barnabas_log::read::{LookupResult, ReadRange};
use barnabas_metadata::image::MetadataImage;
use barnabas_os::clock;
use barnabas_protocol::mirror::{Append, Fingerprint, Fork, Link, LinkState, Position};
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_protocol::records::copies::{self, ProducerMap};

const LOGGER: &str = "barnabas::replica::partition::mirror";

/// The link of a topic with the forks of its partitions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MirrorConfig {
    link: Link,
    forks: BTreeMap<i32, Vec<Fork>>,
}

/// Why a leader has not taken the batches of a mirror.
#[derive(Debug, thiserror::Error)]
pub enum MirrorFault {
    #[error("the topic is not mirrored in this way any more, or not yet")]
    OtherLink,
    #[error("the partition has records of its own")]
    OwnRecords,
    #[error("a batch is corrupt")]
    Corrupt,
    #[error("a batch overlaps the end of the copy at offset {0}")]
    Overlap(i64),
    #[error(
        "a transaction has been open in the copy for longer than delete.retention.ms, so the source \
         may have compacted its end away, and aborted records could become visible. Raise that \
         option at the source, and delete the copy"
    )]
    MissedMarker,
    #[error(transparent)]
    Partition(#[from] PartitionFault),
}

impl MirrorConfig {
    pub(super) fn of(image: &MetadataImage, topic: &str) -> Option<Arc<Self>> {
        let id = image.topics.topic_id(topic)?;
        let link = image.mirror_link(id)?;
        let forks = image.mirror_forks(id, &link);
        Some(Arc::new(Self { link, forks }))
    }

    fn producer_map(&self, topic: TopicId) -> ProducerMap {
        ProducerMap::between(self.link.source.topic_id, topic, self.link.is_return())
    }
}

impl LeaderAndIsr {
    /// Whether the partition is closed to producers, since it is the copy of another one.
    pub fn is_mirrored(&self) -> bool {
        let mirror = self.mirror.as_ref();
        mirror.is_some_and(|it| it.link.state != LinkState::Promoted)
    }
}

impl Partition {
    /// Whether a mirrored partition takes a batch of this cluster. Even the marker of a coordinator
    /// would take the offset of a record that is still to be copied. It is needed only if a producer
    /// was quicker than the link: the mirror then copies nothing, and the transaction must end.
    pub(super) fn mirror_admits(&self, role: &LeaderAndIsr, origin: AppendOrigin) -> bool {
        let mirror = role.mirror.as_deref();
        origin == AppendOrigin::Coordinator
            && mirror.is_some_and(|it| self.has_own_records(&it.link))
    }

    /// Whether the log ends with records that a producer has written before its first link.
    fn has_own_records(&self, link: &Link) -> bool {
        !link.is_return()
            && self.name.partition < link.first_partitions
            && self.last_epoch().is_some_and(|it| it < link.first_epoch)
            && (self.reader().size() > 0 || self.reader().has_remote_part())
    }

    /// The leader epoch of the last batch. Only that one is certain: a mirrored log has gaps, and the
    /// list of epochs counts each gap to the epoch before it.
    fn last_epoch(&self) -> Option<LeaderEpoch> {
        let log = self.reader();
        log.epoch_at(log.log_end_offset() - 1)
    }

    /// The first offset that this partition has given up to become the copy of its former copy.
    pub(crate) fn fork(&self, role: &LeaderAndIsr) -> Option<i64> {
        let mirror = role.mirror.as_deref()?;
        Some(mirror.forks.get(&self.name.partition)?.first()?.offset)
    }

    /// Whether a leader may continue its log after a remote segment that ends with this offset and
    /// leader epoch. It never does after one that a reversal has given up. Another segment from before
    /// a reversal may have been replaced after an unclean election, which the shortened log no longer
    /// shows. So it counts only for an empty log, and only once no mirror can copy its records.
    pub fn may_continue_after(&self, end_offset: i64, last_epoch: LeaderEpoch) -> bool {
        let role = self.leader_and_isr();
        let Some(mirror) = role.mirror.as_deref() else {
            return true;
        };
        let Some(forks) = mirror.forks.get(&self.name.partition) else {
            return true;
        };
        let is_given_up = forks.iter().any(|it| it.gives_up(end_offset, last_epoch));
        let is_empty = self.reader().log_start_offset() == self.reader().log_end_offset();
        last_epoch >= mirror.link.first_epoch || (is_empty && !is_given_up && !role.is_mirrored())
    }

    /// Whether the log still goes beyond its fork as it did before the link.
    pub(crate) fn has_diverged(&self, role: &LeaderAndIsr) -> bool {
        let Some((mirror, fork)) = role.mirror.as_deref().zip(self.fork(role)) else {
            return false;
        };
        // An empty log may not show its age. While the mirror copies, it is harmless to take it for
        // an old one, since the mirror then moves its end again.
        let epoch = self.last_epoch().or_else(|| self.reader().latest_epoch());
        let is_old = epoch.map_or(mirror.link.state == LinkState::Copying, |it| {
            it < mirror.link.first_epoch
        });
        is_old && fork < self.reader().log_end_offset()
    }

    /// Carries out an append of a mirror. Returns the leader epoch in which it did.
    pub async fn append_mirrored(
        self: &Arc<Self>,
        append: &Append,
        batches: Bytes,
    ) -> Result<LeaderEpoch, MirrorFault> {
        let role = self.check_leader(-1)?;
        let is_wanted = |it: &Arc<MirrorConfig>| {
            it.link.generation == append.generation && it.link.state == append.state
        };
        let mirror = role.mirror.clone().filter(is_wanted);
        let mirror = mirror.filter(|_| role.is_mirrored());
        let mirror = mirror.ok_or(MirrorFault::OtherLink)?;
        let epoch = role.leader_epoch;
        let is_stopped = append.state == LinkState::Stopped;
        if self.has_own_records(&mirror.link) {
            // A promotion is the way to give such a topic back to its producers.
            return is_stopped.then_some(epoch).ok_or(MirrorFault::OwnRecords);
        }
        let has_work = if is_stopped {
            append.aborts_transactions && self.reader().first_open_txn_offset().is_some()
        } else {
            !batches.is_empty() || append.log_start > self.reader().log_end_offset()
        };
        if !has_work {
            return Ok(epoch);
        }
        if !role.has_min_isr() {
            return Err(PartitionFault::NotEnoughReplicas.into());
        }
        let this = self.clone();
        let append = append.clone();
        let write = move || this.write_mirrored(&role, &mirror, &append, &batches);
        self.run_blocking_write(write).await??;
        self.watch_open_transaction();
        Ok(epoch)
    }

    /// Blocks on disk I/O.
    fn write_mirrored(
        &self,
        role: &LeaderAndIsr,
        mirror: &MirrorConfig,
        append: &Append,
        batches: &[u8],
    ) -> Result<(), MirrorFault> {
        let epoch = role.leader_epoch;
        if append.state == LinkState::Stopped {
            return self.append_copies(Some(role), |log| {
                let free = log.log_end_offset()..i64::MAX;
                Ok(log.abort_markers(free, epoch, clock::wall_ms()).into())
            });
        }
        let producers = mirror.producer_map(self.topic_id);
        let adopted = copies::adopt(batches, epoch, |id| producers.map(id));
        let adopted = adopted.ok_or(MirrorFault::Corrupt)?.into();
        self.append_copies(Some(role), |log| {
            self.continuation(log, role, append, adopted)
        })
    }

    /// The batches that continue the locked log: those that it lacks, after what bridges a gap.
    fn continuation(
        &self,
        log: &Log,
        role: &LeaderAndIsr,
        append: &Append,
        batches: Bytes,
    ) -> Result<Bytes, MirrorFault> {
        let end = log.log_end_offset();
        if end < append.after {
            // An earlier leader had more. The sender sees that in the response.
            return Ok(Bytes::new());
        }
        let new = batches.slice(copies::bytes_below(&batches, end)..);
        let first = AnyBatches::new(&new).flatten().next();
        let first_offset = first.map(|it| it.header(end).base_offset);
        if first_offset.is_some_and(|it| it < end) {
            return Err(MirrorFault::Overlap(end));
        }
        let new = new.slice(..bytes_within_segment(&new));
        let has_gap = (end + 1..copies::OFFSET_MAX).contains(&append.log_start);
        if !has_gap && self.may_lack_marker(log, role, &new) {
            return Err(MirrorFault::MissedMarker);
        }
        self.count_copies(&new);
        let Some(resumption) = first_offset.or_else(|| has_gap.then_some(append.log_start)) else {
            return Ok(new);
        };
        let epoch = role.leader_epoch;
        let mut bridge = Vec::new();
        if has_gap {
            if end > 0 {
                warn!(partition = %self.name, from = end, to = append.log_start, "the source of a mirror has deleted records before they were copied");
            }
            // The markers of the open transactions may be among the deleted records. All their
            // records in this log are about to be deleted too, so it does no harm to abort them.
            bridge = log.abort_markers(end..resumption, epoch, clock::wall_ms());
        }
        if bridge.is_empty() && end < resumption && self.fork(role).is_some_and(|it| end <= it) {
            // Followers note where an epoch begins by its first batch. Without this one, a replica
            // that is down could later keep its old records from the fork up to the next batch.
            bridge = copies::empty_batch(end, epoch);
        }
        let last = AnyBatches::new(&bridge).flatten().last();
        if new.is_empty() && last.is_none_or(|it| it.last_offset() + 1 < resumption) {
            bridge.extend(copies::empty_batch(resumption - 1, epoch));
        }
        if bridge.is_empty() {
            return Ok(new);
        }
        bridge.extend_from_slice(&new);
        Ok(bridge.into())
    }

    /// Whether these batches may lack the marker of an open transaction, which would then end with the
    /// outcome of a later one. The source keeps a marker for `delete.retention.ms` after it has
    /// removed the records. So only a transaction that was copied at least so long ago is at risk.
    fn may_lack_marker(&self, log: &Log, role: &LeaderAndIsr, batches: &[u8]) -> bool {
        let config = log.config();
        if !config.compact {
            return false;
        }
        let end = log.log_end_offset();
        let now_ms = clock::wall_ms();
        let recent_from = self
            .copy_times
            .lock()
            .get_or_insert_with(|| self.first_copy_times(log, role, now_ms).into())
            .note_append(end, now_ms, config.delete_retention_ms);
        let suspects = self.suspects(end, recent_from, batches);
        suspects.is_some_and(|it| it.are_among(&log.active_producers()))
    }

    /// A new leader does not know when its open transactions were copied, and assumes the earliest
    /// possible time. Records outside of them do not matter.
    fn first_copy_times(&self, log: &Log, role: &LeaderAndIsr, now_ms: i64) -> CopyTimes {
        let Some(first_open) = self.reader().first_open_txn_offset() else {
            return CopyTimes::since(now_ms);
        };
        let began_ms = role.mirror.as_ref().map(|it| it.link.began_ms);
        CopyTimes::since(log.write_ms_before(first_open).max(began_ms).unwrap_or(0))
    }

    fn count_copies(&self, batches: &[u8]) {
        self.traffic.add(Traffic::BytesIn, batches.len() as u64);
        for batch in AnyBatches::new(batches).flatten() {
            let header = batch.header(batch.last_offset());
            if !header.is_control() {
                let records = header.records_count.max(0).unsigned_abs();
                self.traffic.add(Traffic::BatchesIn, 1);
                self.traffic.add(Traffic::RecordsIn, records.into());
            }
        }
    }

    /// Where the log of this leader is, for a mirror that continues it.
    pub async fn mirror_position(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        with_last_record: bool,
    ) -> Result<Position, PartitionFault> {
        let offsets = self.offsets();
        let mut position = Position {
            log_start: offsets.log_start_offset,
            high_watermark: offsets.high_watermark,
            log_end: offsets.log_end_offset,
            ..Position::default()
        };
        if with_last_record && position.log_end > self.reader().local_start().0 {
            let this = self.clone();
            let end = position.log_end;
            let read = self.dir().watch.read(move || this.last_record(end)).await?;
            position.last_record = read?.unwrap_or_default();
        }
        if with_last_record && self.reader().first_open_txn_offset().is_some() {
            let open = self.with_log_async(|log| log.open_transactions_below(i64::MAX).len());
            position.open_transactions = open.await?.try_into().unwrap_or(i32::MAX);
        }
        // A follower may have truncated the log meanwhile.
        self.check_leader(epoch.0)?;
        Ok(position)
    }

    /// The last record of the batch that ends at `end`, if there is one. Blocks on disk I/O.
    fn last_record(&self, end: i64) -> Result<Option<Fingerprint>, PartitionFault> {
        let range = ReadRange::new(end - 1..end, 1);
        let found = self.reader().locate(&range).map_err(PartitionFault::read)?;
        let LookupResult::Slice(slice) = found else {
            return Ok(None);
        };
        let bytes = slice.read().map_err(|_| PartitionFault::Offline)?;
        Ok(copies::last_fingerprint(&bytes))
    }
}

/// The size of the leading batches whose offsets fit into one segment. A few bytes could otherwise
/// create any number of files. The mirror finds that the log ends earlier, and sends the rest again.
fn bytes_within_segment(batches: &[u8]) -> usize {
    let first = AnyBatches::new(batches).flatten().next();
    let limit = first.map_or(0, |it| it.last_offset() + i64::from(i32::MAX));
    copies::bytes_below(batches, limit)
}

#[cfg(test)]
#[path = "mirror_test.rs"]
mod tests;
