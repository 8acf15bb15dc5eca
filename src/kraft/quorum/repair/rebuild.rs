//! Replaces the metadata log of one stopped controller by a snapshot of a chosen copy.
//!
//! The snapshot has a far higher offset and epoch than any copy, so this controller wins the next
//! election, and all other nodes fetch the snapshot as if they had fallen behind. Leader epochs and
//! producer ids in the metadata jump too, because the logs of partitions may contain values that
//! were recorded only in the lost copies.

use std::path::{Path, PathBuf};

use super::copy::MetadataCopy;
use crate::fault::{Fault, IoContext};
use crate::storage::members::static_members;
use crate::storage::open::PARTITION_DIR;
use crate::storage::origin::LogOrigin;
use crate::storage::reserve;
use crate::storage::snapshot::{self, SnapshotHeader, SnapshotId};
use crate::storage::state_files::{ElectionState, QuorumState, QuorumStateFormat};
use crate::storage::voter_history::VoterInfo;
use crate::storage::voter_state::VoterFile;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, ProducerId};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::record::Record;
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_os::{clock, random};

/// How far offsets and producer ids jump: more than an unknown copy can be ahead.
pub const OFFSET_GAP: i64 = 1_000_000_000;

/// Whether a rebuild lies between two metadata images with these end offsets.
pub fn spans_rebuild(earlier_offset: i64, later_offset: i64) -> bool {
    later_offset - earlier_offset > OFFSET_GAP / 2
}

/// The number of rebuilds before a metadata image with this end offset.
pub fn rebuilds_before(end_offset: i64) -> i64 {
    end_offset / OFFSET_GAP
}

/// The copy with which a quorum continues.
pub struct Rebuild<'a> {
    pub chosen: &'a MetadataCopy,
    /// The copies that it replaces, as far as they are at hand.
    pub replaced: Vec<&'a MetadataCopy>,
    /// The voters of the rebuilt quorum, in ascending order.
    pub voters: Vec<NodeId>,
}

impl Rebuild<'_> {
    /// Whether the rebuild changes voters that are recorded in the log. They then come from the
    /// options again, and `kraft.version` returns to 0.
    pub fn lowers_kraft_version(&self) -> bool {
        self.chosen.names_voters() && self.chosen.voters != self.voters
    }

    /// Writes the new log in a locked data directory. Returns the directory with the former files.
    /// After a crash in between, the command can be repeated.
    pub fn write(
        &self,
        disk: Disk,
        data_dir: &Path,
        directory: DirectoryId,
    ) -> Result<PathBuf, Fault> {
        let id = SnapshotId {
            end_offset: self.highest(|copy| copy.end.end_offset) + OFFSET_GAP,
            epoch: self.highest(|copy| copy.epoch) + LeaderEpoch::REBUILD_GAP,
        };
        let header = SnapshotHeader {
            last_timestamp: clock::wall_ms(),
            voters: self.voter_info(),
            metadata_version: self.chosen.image.features.metadata_version(),
        };
        let rebuilds = self.highest(|copy| copy.rebuilds) + 1;
        replace_log(
            disk,
            data_dir,
            directory,
            &NewLog {
                id,
                rebuilds,
                header,
                records: self.records(),
                voters: &self.voters,
            },
        )
    }

    /// The highest value among the chosen copy and the replaced ones.
    fn highest<T: Ord>(&self, value: impl Fn(&MetadataCopy) -> T) -> T {
        let replaced = self.replaced.iter().map(|copy| value(copy));
        replaced.fold(value(self.chosen), T::max)
    }

    fn voter_info(&self) -> VoterInfo {
        if self.chosen.names_voters() && !self.lowers_kraft_version() {
            return self.chosen.voter_info.clone();
        }
        static_voters(&self.voters)
    }

    /// The records of the chosen copy, with raised leader epochs and producer ids. A reused leader
    /// epoch would hide a divergence of replicas, and a reused producer id would make new records
    /// look like duplicates.
    fn records(&self) -> Vec<Record> {
        let mut image = self.chosen.image.clone();
        let next = self.highest(|copy| copy.image.next_producer_id.map_or(0, |id| id.0));
        image.next_producer_id = Some(ProducerId(next + OFFSET_GAP));
        let mut records = image.records();
        // A partition that still has the leader epoch of a restore keeps it, because that epoch is
        // how brokers recognize the partitions that they must load from the backup.
        let restored = image.restore().map(|it| it.epoch);
        for record in &mut records {
            if let Record::Partition(partition) = record
                && Some(partition.leader_epoch) != restored
            {
                let epoch = self.highest(|copy| {
                    let topic = copy.image.topics.topic_by_id(partition.topic_id)?;
                    let known = topic.partitions.get(&partition.partition_id)?;
                    Some(known.leader_epoch.0.max(known.partition_epoch.0))
                });
                let epoch = epoch.unwrap_or(0).saturating_add(LeaderEpoch::REBUILD_GAP);
                partition.leader_epoch.0 = epoch;
                partition.partition_epoch.0 = epoch;
            }
        }
        records
    }
}

/// Writes the log of the first controller of a restored cluster, whose counters have jumped
/// already.
pub fn found_quorum(
    disk: Disk,
    data_dir: &Path,
    directory: DirectoryId,
    image: &MetadataImage,
    end_offset: i64,
    voters: &[NodeId],
) -> Result<(), Fault> {
    let rebuilds = i32::try_from(rebuilds_before(end_offset)).unwrap_or(i32::MAX);
    let id = SnapshotId {
        end_offset,
        epoch: rebuilds.saturating_mul(LeaderEpoch::REBUILD_GAP),
    };
    let header = SnapshotHeader {
        last_timestamp: clock::wall_ms(),
        voters: static_voters(voters),
        metadata_version: image.features.metadata_version(),
    };
    let log = NewLog {
        id,
        rebuilds,
        header,
        records: image.records(),
        voters,
    };
    let former = replace_log(disk, data_dir, directory, &log)?;
    disk.remove_dir_all(&former).context("remove", &former)
}

fn static_voters(voters: &[NodeId]) -> VoterInfo {
    VoterInfo {
        voters: static_members(voters),
        from_records: false,
        kraft_version: 0,
    }
}

/// A metadata log that consists of one snapshot.
struct NewLog<'a> {
    id: SnapshotId,
    /// The number of rebuilds of the quorum, including this one.
    rebuilds: i32,
    header: SnapshotHeader,
    records: Vec<Record>,
    voters: &'a [NodeId],
}

/// Replaces the log by a new one, and returns the directory with the former files.
fn replace_log(
    disk: Disk,
    data_dir: &Path,
    directory: DirectoryId,
    log: &NewLog<'_>,
) -> Result<PathBuf, Fault> {
    let &NewLog {
        id,
        rebuilds,
        ref header,
        ref records,
        voters,
    } = log;
    let dir = data_dir.join(PARTITION_DIR);
    disk.create_dir_all(&dir).context("create", &dir)?;

    // The snapshot is written before any old file is moved, so a crash never leaves the directory
    // without metadata.
    snapshot::write(disk, &dir, id, header, records, header.last_timestamp)?;
    let former = set_other_files_aside(disk, &dir, id)?;

    let state = VoterFile {
        is_catching_up: false,
        is_bound_to_directory: false,
        newest_rebuild: rebuilds,
        origin: LogOrigin::unique(rebuilds, random::random_uuid().0),
    };
    state.write(disk, &dir)?;
    let state = QuorumState {
        election: ElectionState::in_epoch(id.epoch),
        format: match header.voters.kraft_version {
            0 => QuorumStateFormat::Static(voters.to_vec()),
            _ => QuorumStateFormat::Dynamic(directory),
        },
    };
    state.write(disk, &dir)?;
    Ok(former)
}

/// Copies the log in `dir` into a directory within it, which `quorum rebuild --from` can read.
pub(crate) fn keep_copy(disk: Disk, dir: &Path, replaced_at: i64) -> std::io::Result<PathBuf> {
    let kept = dir.join(format!("replaced-at-{replaced_at}"));

    // A partial copy is removed, because on a full disk the new snapshot needs that space.
    copy_log(disk, dir, &kept).inspect_err(|_| drop(disk.remove_dir_all(&kept)))?;
    Ok(kept)
}

/// Copies the files of the log in `dir` into the data directory `kept`, and syncs them.
fn copy_log(disk: Disk, dir: &Path, kept: &Path) -> std::io::Result<()> {
    let log = kept.join(PARTITION_DIR);
    disk.create_dir_all(&log)?;
    for entry in disk
        .list(dir)?
        .iter()
        .filter(|it| !it.is_dir && it.name != reserve::FILE)
    {
        let from = disk.open(&dir.join(&entry.name), OpenMode::Read)?;
        let to = disk.open(&log.join(&entry.name), OpenMode::Write)?;
        let mut buffer = vec![0; 1 << 16];
        let mut position = 0;
        while let len @ 1.. = from.read_at(&mut buffer, position)? {
            to.write_all_at(&buffer[..len], position)?;
            position += len as u64;
        }
        to.sync_data()?;
    }
    [&log, kept, dir]
        .into_iter()
        .try_for_each(|it| disk.sync_dir(it))
}

/// Moves all files but the new snapshot into a directory within `dir`, which nothing reads.
fn set_other_files_aside(disk: Disk, dir: &Path, kept: SnapshotId) -> Result<PathBuf, Fault> {
    let former = dir.join(format!("replaced-at-{}", kept.end_offset));
    disk.create_dir_all(&former).context("create", &former)?;
    for entry in disk.list(dir).context("list", dir)? {
        if !entry.is_dir && entry.name != kept.file_name() && entry.name != reserve::FILE {
            let path = dir.join(&entry.name);
            let moved = disk.rename(&path, &former.join(&entry.name));
            moved.context("move", &path)?;
        }
    }
    disk.sync_dir(&former).context("sync", &former)?;
    disk.sync_dir(dir).context("sync", dir)?;
    Ok(former)
}
