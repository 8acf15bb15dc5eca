//! The leader copies closed segments to the store, oldest first.
//!
//! A copy is announced in `__remote_log_metadata` before its first object is written, so that no
//! crash leaves objects that would never be deleted. It counts only after a further record declares
//! it finished.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;

use crate::fault::Fault;
use crate::indexes::{self, CHUNK_BYTES};
use crate::list::follower::Freshness;
use crate::list::record::{self, ListRecord, Origin};
use crate::list::state::RemoteSegment;
use crate::objects::{self, INDEXES, LOG, MANIFEST};
use crate::parts::Spares;
use crate::plan;
use crate::stats::Counter;
use crate::storage::{TieredStorage, is_tiered_in, name_of};
use crate::verification::PartCheck;
use barnabas_base::logging::info;
use barnabas_base::{LeaderEpoch, Uuid};
use barnabas_log::closed_segment::ClosedSegment;
use barnabas_log::config::Tiering;
use barnabas_os::{clock, random};
use barnabas_replica::partition::Partition;

const LOGGER: &str = "barnabas::tiered::upload";

/// S3 needs at least 5 MiB in each part but the last.
pub(crate) const PART_BYTES: usize = 5 << 20;
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Fails once this broker should no longer copy the partition. While it leads, nothing is
/// truncated.
fn check_duty(partition: &Partition, epoch: LeaderEpoch) -> Result<Tiering, Fault> {
    partition.check_leader(epoch.0)?;
    let tiering = partition.reader().config().tiering;
    tiering.filter(|it| !it.is_read_only).ok_or(Fault::Obsolete)
}

/// The end of the records that may be copied. Below the last stable offset they are committed, and
/// the outcome of their transactions is known. They must also be synced, or a power loss could
/// leave the log shorter than its own copy.
fn stable_end(partition: &Partition) -> i64 {
    partition
        .offsets()
        .last_stable_offset
        .min(partition.reader().durable_offset())
}

impl TieredStorage {
    pub(crate) async fn upload_segments(
        &self,
        partition: &Arc<Partition>,
        freshness: Freshness,
    ) -> Result<(), Fault> {
        let epoch = partition.check_leader(-1)?.leader_epoch;
        // `__remote_log_metadata` must exist before the first upload, because the fencing token of
        // the store is a record in it.
        self.create_list().await?;
        self.hold_if_behind(partition, epoch, freshness).await?;
        self.give_up_own_copies(partition, freshness).await?;
        let due = match partition.reader().segment_count() {
            1 => Ok(Vec::new()),
            _ => self.due(partition, epoch).await,
        };
        if !due.as_ref().is_ok_and(|it| !it.is_empty()) {
            // A partition that has nothing to try would take the turns of the others.
            self.refused_uploads.lock().remove(&partition.key());
            return due.map(drop);
        }
        if !self.may_try_upload(partition) {
            return Ok(());
        }
        let result = self.upload_due_segments(partition, epoch).await;
        if result.as_ref().is_err_and(|it| !it.is_expected()) {
            self.count(&partition.name.topic, Counter::CopyErrors, 1);
        }
        // The metrics compare the log with the last cover.
        self.cover(partition, Freshness::Loaded).await?;
        result
    }

    /// Each failed upload adds records to `__remote_log_metadata`, which on a full disk use up the
    /// reserved space. While the store refuses all writes, only about one partition in each round
    /// therefore tries again.
    fn may_try_upload(&self, partition: &Partition) -> bool {
        let refused = self.refused_uploads.lock();
        !refused.contains(&partition.key()) || random::random_below(refused.len() as u64) == 0
    }

    /// This is the only job that copies the partition, so what it finds unfinished has failed.
    async fn give_up_own_copies(
        &self,
        partition: &Partition,
        freshness: Freshness,
    ) -> Result<(), Fault> {
        let listed = self.list.read_for(partition.key(), freshness).await?;
        let records = listed.with_partition(partition.key(), |it| {
            let own = it
                .copying
                .values()
                .filter(|it| it.broker == self.links.node && it.is_in(None));
            own.map(|segment| self.give_up(&it.partition, segment.id))
                .collect()
        })?;
        self.record(partition.key(), records).await
    }

    /// The base offsets of the segments to copy now. Also starts a flush if closed segments are not
    /// synced yet, since only synced records are copied.
    async fn due(&self, partition: &Partition, epoch: LeaderEpoch) -> Result<Vec<i64>, Fault> {
        let tiering = check_duty(partition, epoch)?;
        let local = partition.local_segments().await?;
        let cover = self.cover(partition, Freshness::Loaded).await?;
        let synced = partition.reader().durable_offset();
        if local
            .last()
            .is_some_and(|active| synced < active.stats.base_offset)
        {
            partition.flush_in_background();
        }
        let stable = partition.reader().log_start_offset()..stable_end(partition);
        Ok(plan::uploads(
            &local,
            &cover,
            tiering,
            stable,
            clock::wall_ms(),
        ))
    }

    async fn upload_due_segments(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<(), Fault> {
        let store = self.verify_owner().await?;
        for base_offset in self.due(partition, epoch).await? {
            let limit = self
                .options()
                .config
                .remote_log_manager_copier_thread_pool_size;
            let _slot = self.uploads.take(limit).await;
            check_duty(partition, epoch)?;
            let buffer = self.transfer_buffer().await;
            let stable_end = stable_end(partition);
            let closed = partition
                .closed_segment(base_offset, CHUNK_BYTES, epoch)
                .await?;
            drop(buffer);
            // Retention may have deleted the segment, or a move have replaced it by a longer one.
            if let Some(closed) = closed.filter(|it| it.offsets.end <= stable_end) {
                let result = self.upload(partition, epoch, store, Arc::new(closed)).await;
                self.has_upload_failed.store(
                    matches!(result, Err(Fault::Store { .. })),
                    Ordering::Relaxed,
                );
                result?;
            }
        }
        Ok(())
    }

    pub async fn create_list(&self) -> Result<(), Fault> {
        if self.list.topic().is_some() {
            return Ok(());
        }
        (self.links.create_list)().await.map_err(Fault::List)?;
        let mut metadata = self.links.metadata.clone();
        let appears =
            async { while self.list.topic().is_none() && metadata.changed().await.is_ok() {} };
        let late = |_| Fault::List("it is being created".to_owned());
        clock::timeout(CREATION_TIMEOUT, appears)
            .await
            .map_err(late)
    }

    /// Copies one segment: announces the copy, writes its objects, and records the outcome.
    async fn upload(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        store: Uuid,
        closed: Arc<ClosedSegment>,
    ) -> Result<(), Fault> {
        let name = name_of(partition);
        let key = partition.key();
        let metadata = self.metadata();
        if !is_tiered_in(&metadata.image, key) {
            return Err(Fault::Obsolete);
        }
        let segment = RemoteSegment {
            id: random::random_uuid(),
            offsets: closed.offsets.clone(),
            size: closed.size,
            max_timestamp_ms: closed.largest_timestamp_ms,
            epochs: epochs_in(&closed),
            has_aborted: !closed.aborted.is_empty(),
            broker: self.links.node,
            started_ms: clock::wall_ms(),
            origin: Some(Origin {
                store,
                metadata_offset: metadata.end_offset,
            }),
        };
        self.count(&name.name, Counter::CopyRequests, 1);
        let started = ListRecord::Segment(segment.to_record(&name, record::COPY_STARTED));
        self.append(key, &[started]).await?;
        let written = self
            .write_objects(partition, epoch, &segment, &closed)
            .await;
        match &written {
            Ok(()) => self.refused_uploads.lock().clear(),
            Err(Fault::Store { .. }) => drop(self.refused_uploads.lock().insert(key)),
            Err(_) => {}
        }
        let outcome = match written {
            Ok(()) => self.update(&name, segment.id, record::COPY_FINISHED),
            Err(_) => self.give_up(&name, segment.id),
        };
        let listed = self.append(key, &[outcome]).await;
        let is_finished = listed
            .and_then(|it| it.with_partition(key, |it| it.finished.contains_key(&segment.id)));
        if written.is_err() || matches!(is_finished, Ok(false)) {
            // Another broker may have given this copy up, deleted its first objects and forgotten
            // it. Those that were written later would then stay for ever. This needs no permit
            // to delete: the keys have this upload's random id, and the copy does not count as
            // finished.
            let _ = self
                .objects
                .delete(objects::keys(&name, &segment).into())
                .await;
            return written.and(Err(Fault::Obsolete));
        }
        is_finished?;
        self.count(&name.name, Counter::CopyBytes, segment.size);
        let start = segment.offsets.start;
        let last = segment.offsets.end - 1;
        info!(partition = %partition.name, start, last, bytes = segment.size, "copied a segment to remote storage");
        Ok(())
    }

    async fn write_objects(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        segment: &RemoteSegment,
        closed: &Arc<ClosedSegment>,
    ) -> Result<(), Fault> {
        let name = name_of(partition);
        let key = |suffix| objects::key(&name, segment, suffix);
        let check = Mutex::new(PartCheck::new(&closed.chunks));
        let check = &check;
        let spares = &self.part_buffers.share();
        let read = |position| async move {
            let part = self
                .read_part(partition, epoch, closed.clone(), position, spares)
                .await?;
            check
                .lock()
                .add(&part)
                .then_some(part)
                .ok_or(Fault::OtherBytes)
        };
        let tag = if closed.size <= PART_BYTES as u64 {
            self.objects.put(&key(LOG), read(0).await?).await?
        } else {
            let parts = stream::iter((0..closed.size).step_by(PART_BYTES)).then(read);
            let tag = self.objects.put_parts(&key(LOG), parts.boxed()).await?;
            // Some servers end an upload with a tag that is empty, or lacks the quotes of later
            // ones.
            self.objects
                .head(&key(LOG))
                .await
                .map_or(tag, |(_, tag)| tag)
        };
        let indexes = indexes::encode(segment.id, closed, tag);
        self.objects.put(&key(INDEXES), indexes.into()).await?;
        check_duty(partition, epoch)?;
        let manifest = objects::manifest(&self.links.cluster_id, &name, segment);
        self.objects.put(&key(MANIFEST), manifest).await.map(drop)
    }

    /// Reads the part of the segment at `position`, within the limits on copy rate and memory.
    async fn read_part(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
        closed: Arc<ClosedSegment>,
        position: u64,
        spares: &Arc<Spares>,
    ) -> Result<Bytes, Fault> {
        let len =
            usize::try_from(closed.size - position).map_or(PART_BYTES, |it| it.min(PART_BYTES));
        let rate = || {
            self.options()
                .config
                .remote_log_manager_copy_max_bytes_per_second
        };
        self.copy_rate.take(len as u64, rate).await;
        let mut part = spares.take(self.transfer_buffer().await);
        check_duty(partition, epoch)?;
        part.bytes = partition
            .read_closed_segment(
                closed,
                position,
                len,
                std::mem::take(&mut part.bytes),
                epoch,
            )
            .await?;
        Ok(Bytes::from_owner(part))
    }
}

/// The leader epochs of the records in a segment, each with its first offset there.
fn epochs_in(closed: &ClosedSegment) -> Vec<(i32, i64)> {
    let all = &closed.history.epochs;
    let start = closed.offsets.start;
    let first = all
        .partition_point(|&(_, first)| first <= start)
        .saturating_sub(1);
    all[first..]
        .iter()
        .map(|&(epoch, first)| (epoch, first.max(start)))
        .collect()
}
