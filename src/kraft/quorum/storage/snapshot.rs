//! Snapshots of the metadata image: `.checkpoint` files with the image's records between a header
//! and a footer (KIP-630, org.apache.kafka.snapshot.Snapshots).
//!
//! The file name contains the end offset and the leader epoch of the last batch in the snapshot. A
//! snapshot is written under a temporary name, synced and then renamed, so a file with the final
//! name is always complete.

use std::io;
use std::path::{Path, PathBuf};

use super::control::{self, INFLATE_MAX, set_offset_and_epoch};
use super::members::{Members, static_members};
use super::reserve::with_reserve;
use super::voter_history::VoterInfo;
use crate::fault::{Fault, IoContext};
use barnabas_base::NodeId;
use barnabas_metadata::record::Record;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::clock;
use barnabas_os::disk::{Disk, OpenMode, with_suffix};
use barnabas_os::node_threads;
use barnabas_protocol::codec::Malformed;
use barnabas_protocol::records::batch::{Batch, Batches};
use barnabas_protocol::records::control::{ControlRecord, Voter};
use barnabas_protocol::records::record::Records;

/// The directory of the metadata log in a data directory.
pub const PARTITION_DIR: &str = "__cluster_metadata-0";
pub(super) const BOOTSTRAP: &str = "bootstrap.checkpoint";
const SUFFIX: &str = ".checkpoint";
const TEMPORARY_SUFFIX: &str = ".part";
const DELETED_SUFFIX: &str = ".deleted";
/// The file that marks a metadata log of `barnabas dev`. It has the name of an unfinished snapshot,
/// so that every other node deletes it, of whatever release and also in Apache Kafka.
pub const DEV_MARK: &str = "00000000000000000000-0000000000-barnabas-dev.checkpoint.part";
/// The bytes to read for a snapshot's first batch, which contains the header and the voters.
const HEADER_BYTES: usize = 64 << 10;
/// The maximum number of records per batch, as in Kafka's RaftSnapshotWriter.
const BATCH_RECORDS: usize = 1024;

/// The id of a snapshot, which contains all records before `end_offset`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// The offset after the last record in the snapshot.
    pub end_offset: i64,
    /// The leader epoch of the last record in the snapshot.
    pub epoch: i32,
}

/// The decoded records of a snapshot file.
#[derive(Debug, Default)]
pub(crate) struct SnapshotContent {
    pub(crate) records: Vec<Record>,
    pub(crate) last_timestamp: i64,
    /// The voters; `None` when the snapshot contains no voter set.
    pub(crate) members: Option<Members>,
    pub(crate) kraft_version: i16,
}

/// The values for a snapshot's header records.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotHeader {
    /// The timestamp of the newest batch that the snapshot covers.
    pub(crate) last_timestamp: i64,
    /// The voters and the kraft.version. Voters from the configuration are not written.
    pub(crate) voters: VoterInfo,
    /// The metadata.version that determines the versions of the written records.
    pub(crate) metadata_version: MetadataVersion,
}

impl SnapshotContent {
    /// The voters of this snapshot, or those of the configuration if it contains no voter set.
    pub(crate) fn voter_info(&self, configured: &[NodeId]) -> VoterInfo {
        let members = self.members.clone();
        VoterInfo {
            from_records: members.is_some(),
            voters: members.unwrap_or_else(|| static_members(configured)),
            kraft_version: self.kraft_version,
        }
    }
}

impl SnapshotId {
    pub(crate) fn file_name(self) -> String {
        format!("{:020}-{:010}{SUFFIX}", self.end_offset, self.epoch)
    }

    fn from_file_name(name: &str) -> Option<Self> {
        let (offset, epoch) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        let is_valid = offset.len() == 20 && epoch.len() == 10;
        let end_offset = offset.parse().ok()?;
        let epoch = epoch.parse().ok()?;
        is_valid.then_some(Self { end_offset, epoch })
    }
}

/// Lists the snapshots in a directory, oldest first.
pub(crate) fn list(disk: Disk, dir: &Path) -> Result<Vec<SnapshotId>, Fault> {
    let files = disk.list(dir).context("list", dir)?;
    let names = files.iter().map(|entry| entry.name.as_str());
    Ok(names.filter_map(SnapshotId::from_file_name).collect())
}

/// Deletes temporary files that a crash of Barnabas or Kafka left in the log directory.
pub(crate) fn delete_temporary_files(disk: Disk, dir: &Path) -> Result<(), Fault> {
    for entry in disk.list(dir).context("list", dir)? {
        let temporary = [TEMPORARY_SUFFIX, DELETED_SUFFIX, ".tmp"];
        let is_own_mark = || entry.name == DEV_MARK && node_threads::current().is_some();
        if temporary.iter().any(|suffix| entry.name.ends_with(suffix)) && !is_own_mark() {
            let path = dir.join(&entry.name);
            disk.remove_file(&path).context("remove", &path)?;
        }
    }
    Ok(())
}

pub(crate) fn remove(disk: Disk, dir: &Path, id: SnapshotId) -> Result<(), Fault> {
    let path = dir.join(id.file_name());
    let deleted = with_suffix(&path, DELETED_SUFFIX);
    with_reserve(&path, || disk.rename(&path, &deleted)).context("rename", &path)?;
    disk.remove_file(&deleted).context("remove", &deleted)
}

/// Reads the timestamp of the newest record in a snapshot from its header, if that is readable.
pub(crate) fn last_timestamp(disk: Disk, dir: &Path, id: SnapshotId) -> Option<i64> {
    let file = disk.open(&dir.join(id.file_name()), OpenMode::Read).ok()?;
    let mut first = vec![0; HEADER_BYTES];
    let read = file.read_at(&mut first, 0).ok()?;
    let batch = Batches::new(&first[..read]).next()?.ok()?;
    let header = control::control_records(&batch).into_iter().next()?;
    let ControlRecord::SnapshotHeader {
        last_contained_log_timestamp,
    } = header
    else {
        return None;
    };
    Some(last_contained_log_timestamp)
}

/// Writes a snapshot, syncs it to disk and returns its path.
pub(crate) fn write(
    disk: Disk,
    dir: &Path,
    id: SnapshotId,
    header: &SnapshotHeader,
    records: &[Record],
    now_ms: i64,
) -> Result<PathBuf, Fault> {
    let path = dir.join(id.file_name());
    let part = write_part(disk, &path, id.epoch, header, records, now_ms)?;
    disk.make_read_only(&part).context("chmod", &part)?;
    disk.rename(&part, &path).context("rename", &part)?;
    disk.sync_dir(dir).context("sync", dir)?;
    Ok(path)
}

/// Deletes what a failed [`write()`] has left.
pub(crate) fn remove_part(disk: Disk, dir: &Path, id: SnapshotId) -> Result<(), Fault> {
    let part = with_suffix(&dir.join(id.file_name()), TEMPORARY_SUFFIX);
    if disk.exists(&part) {
        disk.remove_file(&part).context("remove", &part)
    } else {
        Ok(())
    }
}

/// Writes the records with which the controller of a new cluster starts, instead of the defaults.
pub fn write_bootstrap_records(
    disk: Disk,
    dir: &Path,
    metadata_version: MetadataVersion,
    records: &[Record],
) -> Result<(), Fault> {
    let header = SnapshotHeader {
        last_timestamp: 0,
        voters: VoterInfo {
            voters: static_members(&[]),
            from_records: false,
            kraft_version: 0,
        },
        metadata_version,
    };
    let path = dir.join(BOOTSTRAP);
    let part = write_part(disk, &path, 0, &header, records, clock::wall_ms())?;
    disk.rename(&part, &path).context("rename", &part)?;
    disk.sync_dir(dir).context("sync", dir)
}

/// Writes the first snapshot of a metadata log, which contains only the voters (KIP-853). `dir` is
/// the directory of the log.
pub fn write_initial_voters(disk: Disk, dir: &Path, voters: &[Voter]) -> Result<(), Fault> {
    disk.create_dir_all(dir).context("create", dir)?;
    let now_ms = clock::wall_ms();
    let header = SnapshotHeader {
        last_timestamp: now_ms,
        voters: VoterInfo {
            voters: control::membership_from_voters(voters),
            from_records: true,
            kraft_version: 1,
        },
        metadata_version: MetadataVersion::NEWEST,
    };
    write(disk, dir, SnapshotId::default(), &header, &[], now_ms)?;
    Ok(())
}

/// Writes a snapshot under a temporary name, syncs it to disk and returns its path.
fn write_part(
    disk: Disk,
    path: &Path,
    epoch: i32,
    header: &SnapshotHeader,
    records: &[Record],
    now_ms: i64,
) -> Result<PathBuf, Fault> {
    let part = with_suffix(path, TEMPORARY_SUFFIX);
    let file = disk.open(&part, OpenMode::Write).context("create", &part)?;
    file.set_len(0).context("truncate", &part)?;
    let mut position = 0;
    let mut offset = 0;
    let mut append = |mut batch: Vec<u8>, count: usize| -> Result<(), Fault> {
        set_offset_and_epoch(&mut batch, offset, epoch);
        let written = file.write_all_at(&batch, position);
        written.context("write", &part)?;
        position += batch.len() as u64;
        offset += i64::try_from(count).expect("the number of records fits into 63 bits");
        Ok(())
    };
    let first = header_records(header);
    append(control::control_batch(&first, now_ms), first.len())?;
    for chunk in records.chunks(BATCH_RECORDS) {
        let batch = control::metadata_batch(chunk, header.metadata_version, now_ms);
        append(batch, chunk.len())?;
    }
    let footer = ControlRecord::SnapshotFooter;
    let last = [(footer.key(), footer.value())];
    append(control::control_batch(&last, now_ms), last.len())?;
    file.sync_data().context("sync", &part)?;
    Ok(part)
}

/// The keys and values of the control records in the first batch of a snapshot.
fn header_records(values: &SnapshotHeader) -> Vec<([u8; 4], Vec<u8>)> {
    let header = ControlRecord::SnapshotHeader {
        last_contained_log_timestamp: values.last_timestamp,
    };
    let members = &values.voters.voters;
    if values.voters.kraft_version == 0 {
        let mut value = header.value();
        if values.voters.from_records {
            control::add_membership_tag(&mut value, members);
        }
        return vec![(header.key(), value)];
    }
    let version = ControlRecord::KraftVersion(values.voters.kraft_version);
    vec![
        (header.key(), header.value()),
        (version.key(), version.value()),
        control::voters_record(members),
    ]
}

/// Reads a snapshot and verifies that it is complete and that all checksums match.
pub(crate) fn read(disk: Disk, dir: &Path, id: SnapshotId) -> Result<SnapshotContent, Fault> {
    let path = dir.join(id.file_name());
    let bytes = disk.read(&path).context("read", &path)?;
    parse(&bytes).map_err(|reason| Fault::Snapshot { path, reason })
}

/// Reads the bootstrap records (features and SCRAM credentials) that `kafka-storage format` wrote,
/// if any. From Kafka 4.4 on they are in the snapshot at offset 0 (KIP-1170).
pub fn read_bootstrap_records(disk: Disk, dir: &Path) -> Result<Option<Vec<Record>>, Fault> {
    let first_snapshot = SnapshotId::default().file_name();
    match read_records(disk, dir.join(PARTITION_DIR).join(first_snapshot))? {
        Some(records) if !records.is_empty() => Ok(Some(records)),
        Some(_) | None => read_records(disk, dir.join(BOOTSTRAP)),
    }
}

/// Reads the metadata records of a snapshot; `None` if the file does not exist.
fn read_records(disk: Disk, path: PathBuf) -> Result<Option<Vec<Record>>, Fault> {
    let bytes = match disk.read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes.context("read", &path)?,
    };
    match parse(&bytes) {
        Ok(content) => Ok(Some(content.records)),
        Err(reason) => Err(Fault::Snapshot { path, reason }),
    }
}

/// Parses the bytes of a snapshot file. The error is the reason why the snapshot is invalid.
pub(crate) fn parse(bytes: &[u8]) -> Result<SnapshotContent, &'static str> {
    let mut content = SnapshotContent::default();
    let mut ended = false;
    let mut batches = Batches::new(bytes);
    for batch in &mut batches {
        let batch = batch.map_err(|_| "a batch does not have message format 2")?;
        batch.check_crc().map_err(|_| "a batch checksum is wrong")?;
        if ended {
            return Err("a batch follows the footer");
        }
        if batch.header.is_control() {
            ended = read_control_batch(&batch, &mut content)?;
        } else {
            read_metadata_batch(&batch, &mut content.records)?;
        }
    }
    if ended && batches.remaining().is_empty() {
        Ok(content)
    } else {
        Err("the file ends before the footer")
    }
}

/// Reads a control batch into `content`. Returns `true` for the footer, which ends the snapshot.
fn read_control_batch(
    batch: &Batch<'_>,
    content: &mut SnapshotContent,
) -> Result<bool, &'static str> {
    let mut ended = false;
    let records = Records::decompress(batch, INFLATE_MAX);
    for record in records.map_err(|_| "a control batch is malformed")?.iter() {
        let record = record.map_err(|_| "a control record is malformed")?;
        let (Some(key), Some(value)) = (record.key, record.value) else {
            return Err("a control record has no key or no value");
        };
        let control = ControlRecord::read(key, value);
        let control = control.map_err(|_| "a control record is malformed")?;
        match control {
            ControlRecord::SnapshotHeader {
                last_contained_log_timestamp,
            } => {
                content.last_timestamp = last_contained_log_timestamp;
                content.members = control::read_membership_tag(&control, value);
            }
            ControlRecord::SnapshotFooter => ended = true,
            ControlRecord::KraftVersion(version) => content.kraft_version = version,
            ControlRecord::Voters(_) => {
                content.members = control::membership_in_control_record(key, value)
            }
            ControlRecord::EndTransaction { .. }
            | ControlRecord::LeaderChange(_)
            | ControlRecord::Other(_) => {}
        }
    }
    Ok(ended)
}

fn read_metadata_batch(batch: &Batch<'_>, output: &mut Vec<Record>) -> Result<(), &'static str> {
    let records = Records::decompress(batch, INFLATE_MAX).map_err(|_| "a batch is malformed")?;
    for record in records.iter() {
        let value = record.ok().and_then(|record| record.value);
        output.push(match value.map(Record::decode) {
            Some(Ok(record)) => record,
            Some(Err(Malformed::Unknown)) => return Err("a record is of a newer release of Kafka"),
            Some(Err(_)) | None => return Err("a record cannot be read"),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::Uuid;
    use barnabas_metadata::record::{ConfigRecord, NoOpRecord};
    use barnabas_os::testkit::TempDir;
    use barnabas_protocol::records::build::BatchBuilder;

    fn snapshot_header(kraft_version: i16, from_records: bool) -> SnapshotHeader {
        SnapshotHeader {
            last_timestamp: 77,
            voters: VoterInfo {
                voters: static_members(&[NodeId(1), NodeId(2)]),
                from_records,
                kraft_version,
            },
            metadata_version: MetadataVersion::NEWEST,
        }
    }

    fn snapshot_id(end_offset: i64) -> SnapshotId {
        let epoch = 3;
        SnapshotId { end_offset, epoch }
    }

    #[test]
    fn a_written_snapshot_can_be_read_back() {
        let dir = TempDir::new();
        let config = |value: usize| {
            let value = Some(value.to_string());
            Record::from(ConfigRecord {
                value,
                ..Default::default()
            })
        };
        let records: Vec<_> = (0..2500).map(config).collect();
        for (kraft_version, from_records) in [(0, false), (0, true), (1, false)] {
            let id = snapshot_id(100 + i64::from(kraft_version));
            let header = snapshot_header(kraft_version, from_records);
            write(Disk, dir.path(), id, &header, &records, 99).unwrap();
            let content = read(Disk, dir.path(), id).unwrap();
            assert_eq!(content.records, records);
            assert_eq!(content.last_timestamp, 77);
            assert_eq!(content.kraft_version, kraft_version);
            let written = kraft_version == 1 || from_records;
            assert_eq!(content.members, written.then_some(header.voters.voters));
        }
    }

    #[test]
    fn the_files_of_a_formatted_node_can_be_read() {
        let dir = TempDir::new();
        let records = [Record::from(ConfigRecord::default())];
        write_bootstrap_records(Disk, dir.path(), MetadataVersion::NEWEST, &records).unwrap();
        let read_records = read_bootstrap_records(Disk, dir.path()).unwrap();
        assert_eq!(read_records.unwrap(), records);

        let voter = Voter {
            id: 3,
            directory: Uuid::ONE,
            endpoints: Vec::new(),
            ..Voter::default()
        };
        let log = dir.path().join("__cluster_metadata-0");
        write_initial_voters(Disk, &log, &[voter]).unwrap();
        let content = read(Disk, &log, SnapshotId::default()).unwrap();
        assert_eq!(content.kraft_version, 1);
        let voters: Vec<i32> = content.members.unwrap().voter_ids().collect();
        assert_eq!(voters, [3]);
        let read_records = || read_bootstrap_records(Disk, dir.path()).unwrap();
        assert_eq!(read_records().unwrap(), records);

        let header = snapshot_header(0, false);
        let newer = [NoOpRecord::default().into()];
        write(Disk, &log, SnapshotId::default(), &header, &newer, 1).unwrap();
        assert_eq!(read_records().unwrap(), newer);
    }

    #[test]
    fn a_truncated_snapshot_is_rejected() {
        let dir = TempDir::new();
        let header = snapshot_header(0, false);
        let records = [NoOpRecord::default().into()];
        let path = write(Disk, dir.path(), snapshot_id(5), &header, &records, 1).unwrap();
        let bytes = Disk.read(&path).unwrap();
        assert!(parse(&bytes).is_ok());
        for cut in 1..bytes.len() {
            assert!(parse(&bytes[..bytes.len() - cut]).is_err(), "{cut}");
        }
    }

    #[test]
    fn the_last_timestamp_is_read_from_the_snapshot_header() {
        let dir = TempDir::new();
        let id = snapshot_id(3);
        write(Disk, dir.path(), id, &snapshot_header(1, false), &[], 99).unwrap();
        assert_eq!(last_timestamp(Disk, dir.path(), id), Some(77));
        remove(Disk, dir.path(), id).unwrap();
        assert_eq!(last_timestamp(Disk, dir.path(), id), None);
        assert!(list(Disk, dir.path()).unwrap().is_empty());
    }

    #[test]
    fn a_snapshot_is_rejected_for_a_batch_after_its_footer_or_a_record_that_cannot_be_read() {
        let dir = TempDir::new();
        let header = snapshot_header(0, false);
        let path = write(Disk, dir.path(), snapshot_id(5), &header, &[], 1).unwrap();
        let intact = Disk.read(&path).unwrap();
        let with_value = |value: Option<&[u8]>| {
            let mut batch = BatchBuilder::new(0);
            batch.append(0, None, value, &[]);
            batch.build().unwrap()
        };
        let no_op = Record::from(NoOpRecord::default()).encode(MetadataVersion::NEWEST);
        let followed = [intact.clone(), with_value(Some(&no_op))].concat();
        assert_eq!(parse(&followed).err(), Some("a batch follows the footer"));

        let rejection =
            |value: Option<&[u8]>| parse(&[with_value(value), intact.clone()].concat()).err();
        assert_eq!(rejection(Some(&no_op)), None);
        assert_eq!(
            rejection(Some(&no_op[..2])),
            Some("a record cannot be read")
        );
        assert_eq!(rejection(None), Some("a record cannot be read"));
        // A value begins with the frame version, the record type and its version.
        let newer = rejection(Some(&[1, 120, 0, 0]));
        assert_eq!(newer, Some("a record is of a newer release of Kafka"));
    }
}
