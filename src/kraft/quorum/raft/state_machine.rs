//! openraft's state machine: applies committed batches to the metadata image and writes snapshots.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use futures_util::{Stream, TryStreamExt};
use openraft::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};

use super::entry::{Entry, EntryId, RaftTypes, log_id};
use super::errors::storage_result;
use super::store::replace_log_before;
use crate::fault::Fault;
use crate::metadata_loader::MetadataLoader;
use crate::shared::{ElectedLeader, Shared};
use crate::storage::control;
use crate::storage::retention;
use crate::storage::snapshot::{self, SnapshotHeader, SnapshotId};
use barnabas_base::invariant::Invariant;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::{clock, tasks};
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::control::ControlRecord;

/// A snapshot file, and what openraft needs to know about it.
pub(crate) type RaftSnapshot = SnapshotOf<RaftTypes, SnapshotId>;
type RaftSnapshotMeta = SnapshotMetaOf<RaftTypes>;
type StoredMembers = StoredMembershipOf<RaftTypes>;

#[derive(Debug)]
pub(crate) struct StateMachine {
    shared: Arc<Shared>,
    loader: MetadataLoader,
    applied: Option<EntryId>,
    bytes_since_snapshot: u64,
    last_snapshot: Instant,
    last_cleaning: Instant,
}

impl StateMachine {
    /// Starts with the newest snapshot if the loader has one, otherwise with an empty image.
    pub(super) fn new(shared: Arc<Shared>, loader: MetadataLoader) -> Self {
        let end = loader.position().id.end_offset;
        let before = shared.log.lock().index_and_epoch_before(end);
        shared.high_watermark.send_replace(end);
        Self {
            applied: before.map(|it| log_id(it.epoch, it.index)),
            shared,
            loader,
            bytes_since_snapshot: 0,
            last_snapshot: clock::now(),
            last_cleaning: clock::now(),
        }
    }

    fn apply_entries(&mut self, entries: &[Entry]) -> Result<(), Fault> {
        if let Some(first) = entries.first() {
            let next = self.applied.map_or(0, |id| id.index + 1);
            Invariant::AppliedInOrder
                .check_equal(next.cast_signed(), first.id.index.cast_signed())?;
        }
        let batches: Vec<_> = entries.iter().filter_map(Entry::stored_batch).collect();
        self.loader.replay_batches(&batches)?;
        self.bytes_since_snapshot += batches.iter().map(|batch| batch.len() as u64).sum::<u64>();
        self.applied = entries.last().map(|entry| entry.id).or(self.applied);
        let end = self.loader.position().id.end_offset;
        if self.loader.needs_snapshot() {
            // After a downgrade, the operator may stop the node at once to start the older release,
            // and a stop does not wait for openraft's snapshot task. So the snapshot is written
            // here, before the downgrade is acknowledged.
            self.snapshot_writer().write_now()?;
            self.shared.snapshot_due.notify_one();
        }
        self.shared.record_commit(end)?;
        if let Some(leader) = batches.into_iter().rev().find_map(leader_change_in) {
            self.shared.applied_leader.send_replace(leader);
        }
        if self.is_snapshot_due() {
            self.shared.snapshot_due.notify_one();
        }
        let now = clock::now();
        if now.saturating_duration_since(self.last_cleaning) >= retention::CHECK_INTERVAL {
            self.last_cleaning = now;
            self.shared.cleaning_due.notify_one();
        }
        Ok(())
    }

    /// Continues from a received snapshot, whose last entry is `last`.
    fn install(&mut self, id: SnapshotId, last: Option<EntryId>) -> Result<(), Fault> {
        if let Some(last) = last {
            replace_log_before(&self.shared, last)?;
        }
        let content = snapshot::read(self.shared.disk, &self.shared.dir, id)?;
        self.loader.load_snapshot(id, &content)?;
        self.applied = last;
        self.shared.record_commit(id.end_offset)
    }

    /// Captures the current image for a snapshot, and restarts the count towards the next one.
    /// During a metadata transaction there is no such image, and the snapshot stays due.
    fn snapshot_writer(&mut self) -> SnapshotWriter {
        let image = self.loader.image_for_snapshot();
        if image.is_some() {
            self.bytes_since_snapshot = 0;
            self.last_snapshot = clock::now();
        }
        let position = self.loader.position();
        SnapshotWriter {
            shared: Arc::clone(&self.shared),
            image,
            id: position.id,
            last_timestamp: position.last_timestamp,
            applied: self.applied,
            members: members_at(&self.shared, self.applied),
        }
    }

    /// Whether enough bytes or time have accumulated for a snapshot. This is checked only after a
    /// commit, because an idle log needs no new one.
    fn is_snapshot_due(&self) -> bool {
        let waited = clock::now().saturating_duration_since(self.last_snapshot);
        self.shared
            .settings
            .is_snapshot_due(self.bytes_since_snapshot, waited)
    }
}

/// Returns the voters as of a log id, and the id of the entry that contains them.
fn members_at(shared: &Shared, applied: Option<EntryId>) -> StoredMembers {
    let log = shared.log.lock();
    let (index, info) = log.voter_history().at(applied.map(|id| id.index));
    let id = index.and_then(|at| log.position_of(at).map(|place| log_id(place.epoch, at)));
    StoredMembers::new(id, info.voters.clone())
}

fn leader_change_in(bytes: &[u8]) -> Option<ElectedLeader> {
    let batch = Batch::parse(bytes).ok()?;
    let epoch = batch.header.partition_leader_epoch;
    let mut records = control::control_records(&batch).into_iter();
    records.find_map(|record| {
        let ControlRecord::LeaderChange(change) = record else {
            return None;
        };
        let leader = change.leader_id;
        Some(ElectedLeader { leader, epoch })
    })
}

impl RaftStateMachine<RaftTypes> for StateMachine {
    type SnapshotData = SnapshotId;
    type SnapshotBuilder = SnapshotWriter;

    async fn applied_state(&mut self) -> io::Result<(Option<EntryId>, StoredMembers)> {
        Ok((self.applied, members_at(&self.shared, self.applied)))
    }

    async fn apply<S>(&mut self, committed: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<RaftTypes>>> + Unpin + OptionalSend,
    {
        let (entries, responders): (Vec<_>, Vec<_>) = committed.try_collect().await?;
        let applied = self.apply_entries(&entries);
        storage_result(&self.shared, applied)?;
        for responder in responders.into_iter().flatten() {
            responder.send(());
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotWriter {
        self.snapshot_writer()
    }

    async fn install_snapshot(
        &mut self,
        meta: &RaftSnapshotMeta,
        id: SnapshotId,
    ) -> io::Result<()> {
        let installed = self.install(id, meta.last_log_id);
        storage_result(&self.shared, installed)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        storage_result(&self.shared, newest_snapshot(&self.shared))
    }
}

/// Returns the newest snapshot in the log directory, unless it covers no batches.
fn newest_snapshot(shared: &Shared) -> Result<Option<RaftSnapshot>, Fault> {
    let newest = snapshot::list(shared.disk, &shared.dir)?.pop();
    let Some(id) = newest.filter(|id| id.end_offset > 0) else {
        return Ok(None);
    };
    let before = shared.log.lock().index_and_epoch_before(id.end_offset);
    let last = before.map(|it| log_id(it.epoch, it.index));
    Ok(Some(raft_snapshot(id, last, members_at(shared, last))))
}

pub(super) fn raft_snapshot(
    id: SnapshotId,
    last: Option<EntryId>,
    members: StoredMembers,
) -> RaftSnapshot {
    let meta = RaftSnapshotMeta {
        last_log_id: last,
        last_membership: members,
    };
    RaftSnapshot { meta, snapshot: id }
}

/// Writes one snapshot while the state machine continues to apply entries.
#[derive(Debug)]
pub(crate) struct SnapshotWriter {
    shared: Arc<Shared>,
    image: Option<MetadataImage>,
    id: SnapshotId,
    last_timestamp: i64,
    applied: Option<EntryId>,
    members: StoredMembers,
}

impl RaftSnapshotBuilder<RaftTypes> for SnapshotWriter {
    type SnapshotData = SnapshotId;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let snapshot = self.build().await;
        storage_result(&self.shared, snapshot)
    }
}

impl SnapshotWriter {
    async fn build(&mut self) -> Result<RaftSnapshot, Fault> {
        let Some(image) = self.image.take() else {
            // A snapshot cannot contain an open metadata transaction. The next commit requests one
            // again.
            return self.previous_snapshot();
        };
        let header = self.snapshot_header(image.features.metadata_version());
        let shared = Arc::clone(&self.shared);
        let id = self.id;
        let write = move || shared.write_snapshot(id, &header, &image);
        let written = tasks::spawn_blocking(write).await;
        if !written.unwrap_or(Err(Fault::Ended))? {
            return self.previous_snapshot();
        }
        Ok(raft_snapshot(id, self.applied, self.members.clone()))
    }

    fn previous_snapshot(&self) -> Result<RaftSnapshot, Fault> {
        let newest = newest_snapshot(&self.shared)?;
        let none = || raft_snapshot(SnapshotId::default(), None, self.members.clone());
        Ok(newest.unwrap_or_else(none))
    }

    /// Writes the snapshot on this thread, unless a metadata transaction is open or the disk is
    /// full.
    fn write_now(&self) -> Result<(), Fault> {
        self.image.as_ref().map_or(Ok(()), |image| {
            let header = self.snapshot_header(image.features.metadata_version());
            self.shared
                .write_snapshot(self.id, &header, image)
                .map(drop)
        })
    }

    fn snapshot_header(&self, metadata_version: MetadataVersion) -> SnapshotHeader {
        let log = self.shared.log.lock();
        let (_, voters) = log.voter_history().at(self.applied.map(|id| id.index));
        SnapshotHeader {
            last_timestamp: self.last_timestamp,
            voters: voters.clone(),
            metadata_version,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum_test::option_record;
    use crate::raft::entry::EntryContent;
    use crate::testkit::{open_shared, settings, snapshot_id, write_segment};
    use barnabas_metadata::record::{BeginTransactionRecord, EndTransactionRecord, Record};
    use barnabas_os::testkit::TempDir;

    #[tokio::test]
    async fn a_snapshot_that_is_due_in_a_metadata_transaction_follows_its_end() {
        let records: [Record; 3] = [
            BeginTransactionRecord::default().into(),
            option_record("a", "x".repeat(1000)),
            EndTransactionRecord::default().into(),
        ];
        let mut log = Vec::new();
        let mut entries = Vec::new();
        for (index, record) in (0_u64..).zip(records) {
            let mut batch = control::metadata_batch(&[record], MetadataVersion::NEWEST, 0);
            control::set_offset_and_epoch(&mut batch, index.cast_signed(), 1);
            log.extend_from_slice(&batch);
            entries.push(Entry {
                id: log_id(1, index),
                content: EntryContent::Stored(batch.into(), None),
            });
        }
        let dir = TempDir::new();
        write_segment(dir.path(), 0, &log);
        let mut settings = settings(dir.path());
        settings.bytes_between_snapshots = 1000;
        let shared = open_shared(&settings);
        let loader = MetadataLoader::new(shared.images.clone());
        let mut machine = StateMachine::new(shared.clone(), loader);

        machine.apply_entries(&entries[..2]).unwrap();
        assert!(machine.is_snapshot_due());
        let built = machine.snapshot_writer().build().await.unwrap();
        assert_eq!(built.meta.last_log_id, None);
        assert_eq!(snapshot::list(shared.disk, &shared.dir).unwrap(), []);

        machine.apply_entries(&entries[2..]).unwrap();
        assert!(machine.is_snapshot_due());
        let built = machine.snapshot_writer().build().await.unwrap();
        assert_eq!(built.snapshot, snapshot_id(3, 1));
        assert!(!machine.is_snapshot_due());
    }
}
