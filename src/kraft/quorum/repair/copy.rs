//! Reads one copy of the metadata log without changing it, for an operator who must choose among
//! several. A damaged copy is read as far as it is intact.

use std::collections::HashMap;
use std::path::Path;

use crate::fault::{Fault, IoContext};
use crate::metadata_loader::{ImagePublisher, MetadataLoader};
use crate::storage::open::PARTITION_DIR;
use crate::storage::scan::{self, ExpectedBatch};
use crate::storage::segment::{file_name, offset_in_file_name};
use crate::storage::snapshot::{self, SnapshotContent, SnapshotId};
use crate::storage::state_files::QuorumState;
use crate::storage::voter_history::{VoterHistory, VoterInfo};
use crate::storage::voter_state::{VoterFile, read_committed_offset};
use barnabas_base::NodeId;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_protocol::records::batch::Batch;

/// What one directory holds of the metadata, including records that may not have been committed.
#[derive(Debug)]
pub struct MetadataCopy {
    pub image: MetadataImage,
    /// The end offset and the leader epoch of the last readable batch.
    pub end: SnapshotId,
    /// The time of that batch, in milliseconds since 1970.
    pub last_timestamp: i64,
    /// The offset before which the records are known to be committed.
    pub committed_offset: i64,
    /// The voters; empty if the copy does not name them, as that of a broker.
    pub voters: Vec<NodeId>,
    /// Whether the controller was still copying the log from its leader.
    pub is_catching_up: bool,
    /// What could not be read.
    pub damage: Vec<String>,
    /// The newest leader epoch that the node has seen.
    pub(super) epoch: i32,
    /// The number of rebuilds that the node has seen.
    pub(super) rebuilds: i32,
    pub(super) voter_info: VoterInfo,
    /// The leader epoch and the checksum of each batch, by its end offset.
    batches: HashMap<i64, BatchIdentity>,
}

/// What two batches with the same end offset share if they are the same batch.
#[derive(Debug, PartialEq, Eq)]
struct BatchIdentity {
    epoch: i32,
    checksum: u32,
}

impl MetadataCopy {
    /// Reads the metadata log in a data directory. A missing log is an empty copy.
    pub fn read(disk: Disk, data_dir: &Path) -> Result<Self, Fault> {
        let dir = data_dir.join(PARTITION_DIR);
        let mut reader = CopyReader::new();
        if disk.exists(&dir) {
            reader.read_snapshot(disk, &dir)?;
            reader.read_segments(disk, &dir)?;
        }
        let mut damage = reader.damage;
        let mut note = |fault: Fault| damage.push(fault.to_string());
        let state = VoterFile::read(disk, &dir).map_err(&mut note);
        let election = QuorumState::read(disk, &dir).map_err(&mut note);
        let state = state.unwrap_or_default();
        let position = reader.loader.position();
        let voter_info = reader.voters.newest().clone();
        let configured = QuorumState::read_voters(disk, &dir).ok().flatten();
        let voters: Vec<NodeId> = match configured {
            Some((_, voters)) if !voter_info.from_records => voters.into_iter().collect(),
            Some(_) | None => voter_info.voters.voter_ids().map(NodeId).collect(),
        };
        let committed_offset = match voters.len() {
            1 => position.id.end_offset,
            _ => read_committed_offset(disk, &dir).max(reader.snapshot_end),
        };
        let epoch = election.ok().flatten().map_or(0, |election| election.epoch);
        Ok(Self {
            image: reader.loader.into_image(),
            end: position.id,
            last_timestamp: position.last_timestamp,
            committed_offset,
            voters,
            is_catching_up: state.is_catching_up,
            damage,
            epoch: epoch.max(position.id.epoch),
            rebuilds: state.newest_rebuild,
            voter_info,
            batches: reader.batches,
        })
    }

    /// Whether the log itself names the voters and their addresses (kraft.version 1).
    pub fn names_voters(&self) -> bool {
        self.voter_info.kraft_version > 0
    }

    /// Whether the batches prove that this copy has every record of the other one.
    pub fn continues(&self, other: &Self) -> bool {
        let end = other.end.end_offset;
        let last = other.batches.get(&end);
        end == 0 || (end <= self.end.end_offset && last.is_some() && last == self.batches.get(&end))
    }
}

/// The state of a `MetadataCopy` while its snapshot and segments are read.
struct CopyReader {
    loader: MetadataLoader,
    snapshot_end: i64,
    voters: VoterHistory,
    batches: HashMap<i64, BatchIdentity>,
    damage: Vec<String>,
}

impl CopyReader {
    fn new() -> Self {
        Self {
            loader: MetadataLoader::new(ImagePublisher::new()),
            snapshot_end: 0,
            voters: VoterHistory::new(SnapshotContent::default().voter_info(&[])),
            batches: HashMap::new(),
            damage: Vec::new(),
        }
    }

    /// Loads the newest snapshot that is intact.
    fn read_snapshot(&mut self, disk: Disk, dir: &Path) -> Result<(), Fault> {
        for id in snapshot::list(disk, dir)?.into_iter().rev() {
            match snapshot::read(disk, dir, id) {
                Ok(content) => {
                    self.snapshot_end = id.end_offset;
                    self.voters.reset(content.voter_info(&[]));
                    return self.loader.load_snapshot(id, &content);
                }
                Err(fault @ Fault::Snapshot { .. }) => self.damage.push(fault.to_string()),
                Err(fault) => return Err(fault),
            }
        }
        Ok(())
    }

    /// Replays the batches after the snapshot, and notes gaps and invalid batches in `damage`.
    fn read_segments(&mut self, disk: Disk, dir: &Path) -> Result<(), Fault> {
        let files = disk.list(dir).context("list", dir)?;
        let offsets = files.iter().map(|it| offset_in_file_name(&it.name, "log"));
        for offset in offsets.flatten() {
            let end = self.loader.position().id.end_offset;
            if offset > end {
                self.damage.push(format!(
                    "the records from offset {end} to {offset} are missing, so later ones are unusable"
                ));
                break;
            }
            let path = dir.join(file_name(offset, "log"));
            let file = disk.open(&path, OpenMode::Read).context("open", &path)?;
            // The length is taken first, since a running node may append meanwhile.
            let length = file.len().context("read", &path)?;
            let mut new = Vec::new();
            let first = ExpectedBatch { offset, epoch: 0 };
            let valid = scan::for_each_valid_batch(&file, first, |batch| {
                self.add(batch, end, &mut new);
            });
            let valid = valid.context("read", &path)?;
            let new: Vec<&[u8]> = new.iter().map(Vec::as_slice).collect();
            self.loader.replay_batches(&new)?;
            if valid < length {
                let path = path.display();
                self.damage
                    .push(format!("{path} has no valid batch at byte {valid}"));
            }
        }
        Ok(())
    }

    /// Records a batch, and adds it to `new` if it follows the offset `applied`.
    fn add(&mut self, batch: &Batch<'_>, applied: i64, new: &mut Vec<Vec<u8>>) {
        let header = &batch.header;
        let end = batch.header.next_offset();
        // A batch at or after the end of the snapshot cannot have an older epoch than the snapshot.
        // It is left from a log that a fetched snapshot has replaced, and that the node was about
        // to delete when it was killed.
        if end >= applied && header.partition_leader_epoch < self.loader.position().id.epoch {
            return;
        }
        let identity = BatchIdentity {
            epoch: header.partition_leader_epoch,
            checksum: header.crc,
        };
        self.batches.insert(end, identity);
        if end > applied {
            self.voters.append(end.cast_unsigned(), batch);
            new.push(batch.bytes().to_vec());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::testkit::{batches, snapshot_id, write_segment, write_snapshot};
    use barnabas_os::testkit::TempDir;

    #[test]
    fn an_older_snapshot_and_the_log_stand_in_for_a_damaged_snapshot() {
        let dir = TempDir::new();
        write_snapshot(dir.path(), snapshot_id(2, 1));
        let newest = write_snapshot(dir.path(), snapshot_id(4, 2));
        write_segment(dir.path(), 2, &batches(2, &[1, 2, 3]));
        fs::write(newest, b"damaged").unwrap();
        let copy = MetadataCopy::read(Disk, dir.path()).unwrap();
        assert_eq!(copy.end, snapshot_id(5, 3));
        assert_eq!(copy.committed_offset, 2);
        assert_eq!(copy.damage.len(), 1);
        assert!(copy.damage[0].contains("4-0000000002.checkpoint"));
    }

    #[test]
    fn a_copy_ends_at_its_first_gap() {
        let dir = TempDir::new();
        write_segment(dir.path(), 0, &batches(0, &[1, 1]));
        write_segment(dir.path(), 3, &batches(3, &[2]));
        write_segment(dir.path(), 4, &batches(4, &[2]));
        let copy = MetadataCopy::read(Disk, dir.path()).unwrap();
        assert_eq!(copy.end, snapshot_id(2, 1));
        assert_eq!(copy.damage.len(), 1);
        assert!(copy.damage[0].contains("from offset 2 to 3 are missing"));
    }
}
