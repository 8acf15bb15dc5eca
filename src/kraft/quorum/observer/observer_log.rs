//! The copy of the metadata log on a node that is no controller. Apache Kafka's controllers also
//! send records that are not committed, so only those below the high watermark are applied.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;

use super::log_copy::{FetchInterruption, FetchSource, LogCopy};
use crate::fault::{Fault, IoContext};
use crate::metadata_loader::MetadataLoader;
use crate::settings::FETCH_BYTES_MAX;
use crate::shared::{LeaderAndEpoch, Shared};
use crate::storage::eligibility::EpochAndOffset;
use crate::storage::reserve::with_reserve;
use crate::storage::retention;
use crate::storage::snapshot::{self, SnapshotContent, SnapshotHeader, SnapshotId};
use crate::storage::state_files::{LogStart, LogStartFile};
use crate::storage::voter_history::VoterInfo;
use barnabas_base::logging::info;
use barnabas_client::HostAndPort;
use barnabas_os::clock;
use barnabas_protocol::records::batch::Batch;

const LOGGER: &str = "barnabas::quorum::observer::observer_log";

/// The metadata log of a broker. It applies the committed records, and writes its own snapshots.
pub(crate) struct ObserverLog {
    shared: Arc<Shared>,
    loader: MetadataLoader,
    bytes_since_snapshot: u64,
    last_snapshot: Instant,
}

impl ObserverLog {
    pub(crate) fn new(shared: Arc<Shared>, loader: MetadataLoader) -> Self {
        shared
            .high_watermark
            .send_replace(loader.position().id.end_offset);
        Self {
            shared,
            loader,
            bytes_since_snapshot: 0,
            last_snapshot: clock::now(),
        }
    }

    /// The offset after the last record in the metadata image.
    fn applied_offset(&self) -> i64 {
        self.loader.position().id.end_offset
    }

    /// Appends checked batches, and applies everything below the leader's high watermark.
    fn append_and_apply(
        &mut self,
        batches: &[Batch<'_>],
        high_watermark: i64,
    ) -> Result<(), Fault> {
        for batch in batches {
            let _operation = self.shared.watch.begin();
            let mut log = self.shared.log.lock();
            log.append(batch.bytes())?;
            self.shared.publish_voters(&log);
        }
        // A new leader of Apache Kafka reports -1 until its first commit.
        if high_watermark > 0 {
            self.shared.record_leader_commit(high_watermark);
        }
        self.apply_until(high_watermark)?;
        if !batches.is_empty() {
            let _operation = self.shared.watch.begin();
            // Sync before the next fetch. A start repairs a torn write only within the last append,
            // and treats earlier damage as corruption.
            self.shared.log.lock().sync()?;
        }
        self.write_snapshot_if_due()
    }

    /// Truncates the log to where it agrees with the leader's, in which `epoch` ends at
    /// `end_offset`.
    fn truncate_log(&self, epoch: i32, end_offset: i64) -> Result<(), Fault> {
        let mut log = self.shared.log.lock();
        let start = log.log_start().offset;
        let own_end = log
            .end_offset_for_epoch(epoch)
            .map_or(start, |it| it.offset);
        let offset = own_end.min(end_offset);
        let applied = self.applied_offset();

        // Applied records were committed, so a leader that lacks them has lost data. And a
        // truncation that removes nothing would be demanded again by every fetch.
        if offset < applied || offset >= log.end_offset() {
            return Err(Fault::Diverged { offset, applied });
        }
        let index = log.index_of_offset(offset);
        let _operation = self.shared.watch.begin_owned();
        log.truncate(index)?;
        self.shared.publish_voters(&log);
        Ok(())
    }

    fn install_snapshot(
        &mut self,
        id: SnapshotId,
        file: &[u8],
        content: &SnapshotContent,
    ) -> Result<(), Fault> {
        let Shared {
            disk,
            dir,
            settings,
            ..
        } = &*self.shared;
        let _operation = self.shared.watch.begin_owned();
        let log_start = LogStart::with_offset_as_index(id.end_offset, id.epoch);
        // After a crash, the pending log start makes the next start finish the installation.
        let mut anchor = LogStartFile::read(*disk, dir)?;
        anchor.pending = Some(log_start);
        anchor.write(*disk, dir)?;
        let path = dir.join(id.file_name());
        with_reserve(&path, || disk.write_atomically(&path, file)).context("write", &path)?;
        let mut log = self.shared.log.lock();
        log.reset(log_start, content.voter_info(&settings.voters))?;
        self.shared.publish_voters(&log);
        drop(log);
        anchor.current = anchor.pending.take();
        anchor.write(*disk, dir)?;
        self.loader.load_snapshot(id, content)?;
        self.shared.high_watermark.send_replace(id.end_offset);
        Ok(())
    }

    /// Applies the stored batches below `high_watermark` to the metadata image.
    fn apply_until(&mut self, high_watermark: i64) -> Result<(), Fault> {
        loop {
            let log = self.shared.log.lock();
            let from = log.index_of_offset(self.applied_offset());
            let read = log.read(
                from,
                log.index_of_offset(high_watermark),
                FETCH_BYTES_MAX as usize,
            )?;
            drop(log);
            if read.is_empty() {
                return Ok(());
            }
            let batches: Vec<&[u8]> = read.iter().map(|(_, bytes)| &bytes[..]).collect();
            self.loader.replay_batches(&batches)?;
            self.bytes_since_snapshot +=
                batches.iter().map(|batch| batch.len() as u64).sum::<u64>();
            self.shared
                .high_watermark
                .send_replace(self.applied_offset());
        }
    }

    fn write_snapshot_if_due(&mut self) -> Result<(), Fault> {
        let age = clock::now().saturating_duration_since(self.last_snapshot);
        if !self
            .shared
            .settings
            .is_snapshot_due(self.bytes_since_snapshot, age)
            && !self.loader.needs_snapshot()
        {
            return Ok(());
        }
        let Some(image) = self.loader.image_for_snapshot() else {
            return Ok(());
        };
        self.bytes_since_snapshot = 0;
        self.last_snapshot = clock::now();
        let position = self.loader.position();
        let header = SnapshotHeader {
            last_timestamp: position.last_timestamp,
            voters: self.applied_voters(),
            metadata_version: image.features.metadata_version(),
        };
        let _operation = self.shared.watch.begin_owned();
        if !self.shared.write_snapshot(position.id, &header, &image)? {
            return Ok(());
        }
        self.move_log_start()?;
        self.shared.delete_expired()
    }

    fn applied_voters(&self) -> VoterInfo {
        let log = self.shared.log.lock();
        let index = log.index_of_offset(self.applied_offset()).checked_sub(1);
        let (_, voters) = log.voter_history().at(index);
        voters.clone()
    }

    /// Moves the log start to the end of the second-newest snapshot.
    fn move_log_start(&self) -> Result<(), Fault> {
        let Shared { disk, dir, .. } = &*self.shared;
        let snapshots = snapshot::list(*disk, dir)?;
        let mut log = self.shared.log.lock();
        let first = retention::log_start_snapshot(&snapshots);
        let Some(id) = first.filter(|id| id.end_offset > log.log_start().offset) else {
            return Ok(());
        };
        let log_start = LogStart {
            index: log.index_of_offset(id.end_offset),
            offset: id.end_offset,
            epoch: id.epoch,
        };
        // The new start is stored before any segment can be deleted, so that a restart never looks
        // for batches that are gone.
        LogStartFile {
            current: Some(log_start),
            pending: None,
        }
        .write(*disk, dir)?;
        log.purge(log_start)
    }
}

impl LogCopy for ObserverLog {
    const NEEDS_LEADER_LOG: bool = false;

    fn end(&self) -> EpochAndOffset {
        let log = self.shared.log.lock();
        EpochAndOffset {
            epoch: log.last_epoch(),
            offset: log.end_offset(),
        }
    }

    fn committed_offset(&self) -> i64 {
        self.applied_offset()
    }

    fn depends_on_fetches(&self) -> bool {
        true
    }

    fn follow(&mut self, leadership: LeaderAndEpoch, address: Option<HostAndPort>) {
        self.shared.publish_leader(leadership, address);
    }

    async fn append(
        &mut self,
        source: &FetchSource,
        _records: &Bytes,
        batches: &[Batch<'_>],
    ) -> Result<(), FetchInterruption> {
        let offset = self.end().offset;
        self.append_and_apply(batches, source.high_watermark)?;
        let records = self.end().offset.abs_diff(offset);
        self.shared.counts().fetched_records += records;
        Ok(())
    }

    fn truncate(&self, epoch: i32, end_offset: i64) -> Result<(), FetchInterruption> {
        Ok(self.truncate_log(epoch, end_offset)?)
    }

    async fn install(
        &mut self,
        _source: &FetchSource,
        id: SnapshotId,
        file: Bytes,
        content: SnapshotContent,
    ) -> Result<(), FetchInterruption> {
        info!(
            end_offset = id.end_offset,
            "loading a metadata snapshot from the leader"
        );
        Ok(self.install_snapshot(id, &file, &content)?)
    }
}
