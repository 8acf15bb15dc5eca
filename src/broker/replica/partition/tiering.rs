//! The changes that tiered storage makes to the log of a partition. Its own crate decides on them.

use std::sync::Arc;

use super::partition::Partition;
use crate::fault::PartitionFault;
use barnabas_base::LeaderEpoch;
use barnabas_base::logging::{info, warn};
use barnabas_log::closed_segment::{ClosedSegment, LocalSegment};
use barnabas_log::fault::Fault;
use barnabas_log::log::Log;
use barnabas_log::record_ages::RecordAges;
use barnabas_os::clock;

const LOGGER: &str = "barnabas::replica::partition::tiering";

impl Partition {
    /// The segments on the disk with their ages, oldest first.
    pub async fn local_segments(&self) -> Result<Vec<LocalSegment>, PartitionFault> {
        self.check_online()?;
        let reader = self.reader().clone();
        let now_ms = clock::wall_ms();
        let ages = RecordAges::of(&self.name, &reader);
        let list = move || {
            match reader.verify_segment_ages(now_ms, &ages) {
                // The largest timestamp in the index counts then, as for other logs.
                Err(fault) if fault.is_not_found() || fault.is_corruption() => {}
                verified => verified?,
            }
            reader.local_segments(&ages, now_ms)
        };
        self.run_blocking_read(list).await
    }

    /// Reads and checks a whole segment for its copy; `None` if the log no longer has it.
    pub async fn closed_segment(
        &self,
        base_offset: i64,
        chunk_bytes: usize,
        epoch: LeaderEpoch,
    ) -> Result<Option<ClosedSegment>, PartitionFault> {
        let reader = self.reader().clone();

        // Reading a whole segment takes long on a healthy disk too, so the monitor of the directory
        // must not count it as one operation.
        let read = move || reader.closed_segment(base_offset, chunk_bytes);
        let read = barnabas_os::tasks::spawn_blocking(read).await;
        let read = read.map_err(|_| PartitionFault::Panicked)?;

        // The role is checked after the read and before its result. If this node has become a
        // follower meanwhile, a truncation may have changed the segment or caused the error.
        self.check_leader(epoch.0)?;
        read.map_err(|fault| self.read_failed(fault))
    }

    /// Reads a part of a segment that is being copied by the leader in `epoch`.
    pub async fn read_closed_segment(
        &self,
        segment: Arc<ClosedSegment>,
        position: u64,
        len: usize,
        buffer: Vec<u8>,
        epoch: LeaderEpoch,
    ) -> Result<Vec<u8>, PartitionFault> {
        let read = self
            .dir()
            .watch
            .read(move || segment.read(position, len, buffer))
            .await?;
        // A follower may have truncated the file, which is no fault of the disk.
        self.check_leader(epoch.0)?;
        read.map_err(|fault| self.read_failed(fault))
    }

    /// Raises the log start offset, as the leader in `epoch`.
    pub async fn expire_below(
        self: &Arc<Self>,
        offset: i64,
        epoch: LeaderEpoch,
    ) -> Result<(), PartitionFault> {
        self.close_segment_below(offset).await?;
        let this = self.clone();
        let raise = move || {
            this.write_locked(|log| {
                this.check_leader(epoch.0)?;
                this.raise_log_start(log, offset.min(this.high_watermark()))
            })
        };
        self.run_blocking_write(raise).await??
    }

    /// Begins a new segment if the active one has records, and all of them are below `offset`.
    pub async fn close_segment_below(self: &Arc<Self>, offset: i64) -> Result<(), PartitionFault> {
        let has_rolled = self.change_log(move |log| {
            let is_due = log.log_end_offset() <= offset && log.has_active_records();
            if is_due {
                log.roll(log.log_end_offset(), clock::wall_ms())?;
            }
            Ok(is_due)
        });
        match has_rolled.await {
            Ok(true) => self.flush_in_background(),
            // On a full disk, the deletion that follows makes the space.
            Err(PartitionFault::Write(fault)) if fault.is_transient() => {}
            result => drop(result?),
        }
        Ok(())
    }

    /// Deletes the local segments below `offset`, whose copies the caller has found for a log that
    /// has `last_epoch` just below that offset.
    pub async fn delete_copied_segments(
        self: &Arc<Self>,
        offset: i64,
        last_epoch: Option<LeaderEpoch>,
    ) -> Result<(), PartitionFault> {
        let this = self.clone();
        let delete = move |log: &mut Log| {
            // After a crash, nothing else raises the recovery point of a quiet follower.
            if log.recovery_point() < offset {
                this.flush_in_background();
            }
            match log.reader().config().tiering.filter(|_| !this.is_pinned()) {
                Some(_) => log.delete_copied_segments(offset, last_epoch).map(Some),
                None => Ok(None),
            }
        };
        if let Some(files) = self.change_log(delete).await?.filter(|it| !it.is_empty()) {
            let local_start = self.reader().local_start().0;
            info!(partition = %self.name, local_start, "deleting local segments: they are in remote storage");
            self.delete_files_later(files);
        }
        Ok(())
    }

    /// The log start offset that a successor of the leader in `epoch` has at least: it is on the
    /// disk here, and each in-sync replica has reported it. `None` while too few are in sync.
    pub async fn replicated_log_start(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
    ) -> Result<Option<i64>, PartitionFault> {
        let store = |log: &mut Log| log.store_log_start().map(|()| log.log_start_offset());

        // Remote segments below the result will be deleted. A leader with a lower log start offset
        // would still offer their records, so the start must survive both a crash and an election.
        let stored = self.change_log(store).await?;
        Ok(self.leadership().log_start_of_isr(stored, epoch))
    }

    /// See [`Log::restore_epochs`].
    pub async fn restore_epochs(
        self: &Arc<Self>,
        remote: Vec<(i32, i64)>,
    ) -> Result<(), PartitionFault> {
        self.change_log(move |log| log.restore_epochs(&remote))
            .await?;
        warn!(partition = %self.name, "restored the leader epochs of the remote records from the store");
        Ok(())
    }

    /// Lets the log begin with its local segments if its topic is no longer tiered. Blocks on disk
    /// I/O.
    pub(crate) fn end_tiering(&self) {
        if !self.reader().has_remote_part() || self.reader().config().tiering.is_some() {
            return;
        }
        if !self.reader().config().deletes_remote_part {
            return warn!(partition = %self.name, "the topic is not tiered, but has remote records; set remote.storage.enable=true to keep them, or remote.log.delete.on.disable=true to give them up");
        }
        if let Err(fault) = self.with_log(Log::end_tiering) {
            self.report_fault(&fault);
        }
        let log_start = self.reader().log_start_offset();
        info!(partition = %self.name, log_start, "giving up the remote records: remote.storage.enable is false");
        self.background.request_checkpoint();
        self.wake_all();
    }

    /// Runs `change` on the blocking pool under the lock of the log, if the replica is online, and
    /// reports its fault.
    async fn change_log<T: Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut Log) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, PartitionFault> {
        let this = self.clone();
        let locked = move || {
            this.write_locked(|mut log| {
                this.check_online()?;
                change(&mut log).map_err(|fault| this.write_failed(fault))
            })
        };
        self.run_blocking_write(locked).await??
    }
}
