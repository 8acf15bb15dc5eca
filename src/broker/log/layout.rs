//! The names of segment files and partition directories, and the files `partition.metadata` and
//! `meta.properties` (org.apache.kafka.storage.internals.log.LogFileUtils, PartitionMetadataFile).

use std::path::{Path, PathBuf};

use super::checkpoint::WriteFile;
use crate::fault::{Fault, WithPath};
use barnabas_base::{DirectoryId, TopicId, TopicPartition, Uuid};
use barnabas_os::disk::Disk;

/// The suffix of files scheduled for deletion. They are removed at the latest at the next start.
pub(crate) const DELETED: &str = ".deleted";
/// The directory of tiered storage. It has Kafka's name, because Apache Kafka treats a directory
/// with any other name as a partition.
pub(crate) const REMOTE_CACHE_DIR: &str = "remote-log-index-cache";
/// The file in that directory which reserves disk space for appends to `__remote_log_metadata`.
pub(crate) const RESERVE: &str = "reserve";
/// The suffix of files of an unfinished compaction. They are removed at the next start.
pub(crate) const CLEANED: &str = ".cleaned";
/// The suffix of files of a finished compaction that replace the old segments.
pub(crate) const SWAP: &str = ".swap";
/// The suffix of unfinished new versions of a file. They are removed at the next start.
pub(crate) const TMP: &str = ".tmp";
/// The suffix of segments that a recovery has set aside, until they move to a `-stray` directory.
pub(crate) const STRAY: &str = ".stray";

/// The file with the topic id of a partition directory.
pub const PARTITION_METADATA: &str = "partition.metadata";
/// The file with cluster id, node id and directory id of a log directory.
pub const META_PROPERTIES: &str = "meta.properties";
/// The lock file of the process that uses a log directory.
pub const LOCK: &str = ".lock";
/// The file that exists only after a clean shutdown.
pub(crate) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// The maximum length of a file name in bytes.
const NAME_MAX: usize = 255;

/// The types of files in a partition directory whose names start with an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentFile {
    Log,
    OffsetIndex,
    TimeIndex,
    TxnIndex,
    Snapshot,
}

impl SegmentFile {
    pub(crate) const ALL: [Self; 5] = [
        Self::Log,
        Self::OffsetIndex,
        Self::TimeIndex,
        Self::TxnIndex,
        Self::Snapshot,
    ];

    fn suffix(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::OffsetIndex => "index",
            Self::TimeIndex => "timeindex",
            Self::TxnIndex => "txnindex",
            Self::Snapshot => "snapshot",
        }
    }
}

/// Returns the name of a segment file: the offset in 20 digits, and the suffix of its type.
pub(crate) fn file_name(offset: i64, kind: SegmentFile) -> String {
    format!("{offset:020}.{}", kind.suffix())
}

/// The parsed name of a file in a partition directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FileName {
    /// A file in use.
    Live { offset: i64, kind: SegmentFile },
    /// A `.swap` file of a finished compaction.
    Swap { offset: i64, kind: SegmentFile },
    /// A `.cleaned` file of an unfinished compaction.
    Cleaned { offset: i64 },
    /// A `.stray` segment, which is no longer part of the log.
    Stray { offset: i64 },
    /// A `.deleted` or `.tmp` file that can be removed.
    Leftover,
    /// Any other file.
    Other,
}

impl FileName {
    pub(crate) fn parse(name: &str) -> Self {
        if [DELETED, TMP].iter().any(|end| name.ends_with(end)) {
            return Self::Leftover;
        }
        if let Some(stem) = name.strip_suffix(CLEANED) {
            return match parse_live(stem) {
                Some((offset, _)) => Self::Cleaned { offset },
                None => Self::Leftover,
            };
        }
        if let Some((offset, SegmentFile::Log)) = name.strip_suffix(STRAY).and_then(parse_live) {
            return Self::Stray { offset };
        }
        let (stem, is_swap) = match name.strip_suffix(SWAP) {
            Some(stem) => (stem, true),
            None => (name, false),
        };
        match parse_live(stem) {
            Some((offset, kind)) if is_swap => Self::Swap { offset, kind },
            Some((offset, kind)) => Self::Live { offset, kind },
            None => Self::Other,
        }
    }
}

/// Parses a name such as `00000000000000000042.log` into its offset and its type.
fn parse_live(name: &str) -> Option<(i64, SegmentFile)> {
    let (digits, suffix) = name.split_once('.')?;
    let kind = SegmentFile::ALL
        .into_iter()
        .find(|kind| kind.suffix() == suffix)?;
    let all_digits = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    let offset = digits.parse().ok().filter(|_| all_digits)?;
    Some((offset, kind))
}

/// The parsed name of a directory in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionDirName {
    Live(TopicPartition),
    /// A deleted partition whose files still have to be removed.
    Delete,
    /// A partition that does not exist in the cluster metadata.
    Stray,
    /// A future log: the copy of a replica that is being moved to this log directory.
    Future(TopicPartition),
    /// A directory that belongs to no partition.
    Other,
}

impl PartitionDirName {
    pub fn parse(name: &str) -> Self {
        for (suffix, is) in [("-delete", Self::Delete), ("-stray", Self::Stray)] {
            if name.ends_with(suffix) && is_marked(name, suffix) {
                return is;
            }
        }
        if name.ends_with("-future") && is_marked(name, "-future") {
            let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
            return parse_partition(stem).map_or(Self::Other, Self::Future);
        }
        parse_partition(name).map_or(Self::Other, Self::Live)
    }
}

/// Whether a name that ends with `suffix` has the form `TOPIC-PARTITION.ID` before it.
fn is_marked(name: &str, suffix: &str) -> bool {
    let stem = &name[..name.len() - suffix.len()];
    stem.rsplit_once('.')
        .is_some_and(|(stem, id)| !id.is_empty() && stem.contains('-'))
}

/// Parses a directory name such as `topic-0`.
pub(crate) fn parse_partition(name: &str) -> Option<TopicPartition> {
    let (topic, partition) = name.rsplit_once('-')?;
    let digits = !partition.is_empty() && partition.bytes().all(|byte| byte.is_ascii_digit());
    if topic.is_empty() || !digits {
        return None;
    }
    Some(TopicPartition::new(topic, partition.parse().ok()?))
}

/// Returns a unique directory name with the suffix `-delete` or `-stray`. Long topic names are
/// truncated.
pub(crate) fn marked_dir_name(partition: &TopicPartition, id: Uuid, suffix: &str) -> String {
    let hex: String = id.0.iter().map(|byte| format!("{byte:02x}")).collect();
    let tail = format!("-{}.{hex}{suffix}", partition.partition);
    let room = NAME_MAX - tail.len();
    // Topic names are ASCII, so they can be truncated at any byte.
    let topic = partition.topic.get(..room).unwrap_or(&partition.topic);
    format!("{topic}{tail}")
}

/// Whether the directory name of the partition's future log is short enough. Unlike others, it
/// cannot be truncated.
pub fn fits_future_dir_name(partition: &TopicPartition) -> bool {
    future_dir_name(partition, Uuid::ZERO).len() <= NAME_MAX
}

/// Returns a unique directory name for a future log.
pub(crate) fn future_dir_name(partition: &TopicPartition, id: Uuid) -> String {
    let hex: String = id.0.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{partition}.{hex}-future")
}

/// Reads the topic id of a partition directory. Returns `None` if the file is missing, empty or all
/// zeros, which a crash can cause before the first batch is written.
pub(crate) fn read_topic_id(disk: Disk, dir: &Path) -> Result<Option<TopicId>, Fault> {
    let path = dir.join(PARTITION_METADATA);
    if !disk.exists(&path) {
        return Ok(None);
    }
    let text = disk.read(&path).with_path(&path)?;
    if text.iter().all(|byte| *byte == 0) {
        return Ok(None);
    }
    let text = String::from_utf8(text).ok();
    let id = text.as_deref().and_then(parse_topic_id);
    match id {
        Some(id) => Ok(Some(id)),
        None => Err(Fault::Malformed {
            path,
            why: "not a version and a topic id",
        }),
    }
}

fn parse_topic_id(text: &str) -> Option<TopicId> {
    let mut lines = text.lines();
    let version = lines.next()?.strip_prefix("version:")?.trim();
    let id = lines.next()?.strip_prefix("topic_id:")?.trim();
    if version != "0" {
        return None;
    }
    id.parse().ok().map(TopicId)
}

/// Whether a partition directory contains any record batches.
pub(crate) fn has_batches(disk: Disk, dir: &Path) -> Result<bool, Fault> {
    for entry in disk.list(dir).with_path(dir)? {
        let path = dir.join(&entry.name);
        if let FileName::Live { kind, .. } = FileName::parse(&entry.name)
            && kind == SegmentFile::Log
            && disk.file_len(&path).with_path(&path)? > Some(0)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a partition directory contains the file of a segment, even an empty one.
pub(crate) fn has_segments(disk: Disk, dir: &Path) -> Result<bool, Fault> {
    Ok(!segment_offsets(disk, dir)?.is_empty())
}

/// The base offsets of the segments in a partition directory, ascending.
pub(crate) fn segment_offsets(disk: Disk, dir: &Path) -> Result<Vec<i64>, Fault> {
    let mut offsets = Vec::new();
    for entry in disk.list(dir).with_path(dir)? {
        if let FileName::Live { offset, kind } = FileName::parse(&entry.name)
            && kind == SegmentFile::Log
        {
            offsets.push(offset);
        }
    }
    Ok(offsets)
}

/// Writes the topic id to a partition directory.
pub(crate) fn write_topic_id(
    disk: Disk,
    dir: &Path,
    id: TopicId,
    replace: WriteFile,
) -> Result<(), Fault> {
    let path = dir.join(PARTITION_METADATA);
    let text = format!("version: 0\ntopic_id: {id}");
    replace(disk, &path, text.as_bytes()).with_path(&path)
}

/// Creates the directory of a partition just before its first batch is written.
pub(crate) fn create_partition_dir(
    disk: Disk,
    dir: &Path,
    topic_id: Option<TopicId>,
) -> Result<(), Fault> {
    disk.create_dir_all(dir).with_path(dir)?;
    topic_id.map_or(Ok(()), |id| {
        write_topic_id(disk, dir, id, Disk::overwrite_without_sync)
    })
}

/// Removes what a failed creation of a log has left, as far as possible. Files are removed by name,
/// because a listing needs a descriptor. The next attempt can use a directory that is empty.
pub(crate) fn remove_new_partition_dir(disk: Disk, dir: &Path) {
    for kind in SegmentFile::ALL {
        let _ = disk.remove_file(&segment_file_path(dir, 0, kind));
    }
    let _ = disk.remove_file(&dir.join(PARTITION_METADATA));
    let _ = disk.remove_dir_all(dir);
}

/// The contents of `meta.properties`: the cluster and node that own a log directory, and its id.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct MetaProperties {
    pub cluster_id: Option<String>,
    pub node_id: Option<i32>,
    pub directory_id: Option<DirectoryId>,
}

impl MetaProperties {
    /// Reads `meta.properties` from a log directory, or returns `None` if it is not formatted.
    pub fn read(disk: Disk, dir: &Path) -> Result<Option<Self>, Fault> {
        let path = dir.join(META_PROPERTIES);
        if !disk.exists(&path) {
            return Ok(None);
        }
        let text = String::from_utf8(disk.read(&path).with_path(&path)?).ok();
        match text.as_deref().and_then(Self::parse) {
            Some(properties) => Ok(Some(properties)),
            None => Err(Fault::Malformed {
                path,
                why: "not the properties of a log directory",
            }),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut properties = Self::default();
        for line in text.lines().map(str::trim) {
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            let (key, value) = line.split_once(['=', ':'])?;
            // Java's Properties class escapes `:` and `=` in values.
            let value = value.trim().replace("\\:", ":").replace("\\=", "=");
            match key.trim() {
                "cluster.id" => properties.cluster_id = Some(value),
                "node.id" | "broker.id" => properties.node_id = Some(value.parse().ok()?),
                "directory.id" => {
                    properties.directory_id = Some(DirectoryId(value.parse().ok()?));
                }
                "version" if value != "0" && value != "1" => return None,
                _ => {}
            }
        }
        Some(properties)
    }

    /// Writes `meta.properties` in version 1.
    pub fn write(&self, disk: Disk, dir: &Path) -> Result<(), Fault> {
        let path = dir.join(META_PROPERTIES);
        let mut text = String::from("#\n");
        if let Some(node) = self.node_id {
            text += &format!("node.id={node}\n");
        }
        if let Some(id) = self.directory_id {
            text += &format!("directory.id={id}\n");
        }
        text += "version=1\n";
        if let Some(cluster) = &self.cluster_id {
            text += &format!("cluster.id={cluster}\n");
        }
        disk.write_atomically(&path, text.as_bytes())
            .with_path(&path)
    }
}

/// Returns the path of a segment file in a partition directory.
pub(crate) fn segment_file_path(dir: &Path, offset: i64, kind: SegmentFile) -> PathBuf {
    dir.join(file_name(offset, kind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::testkit::TempDir;

    #[test]
    fn file_names_are_read_as_they_are_written() {
        for kind in SegmentFile::ALL {
            let name = file_name(42, kind);
            assert_eq!(
                FileName::parse(&name),
                FileName::Live { offset: 42, kind },
                "{name}"
            );
            assert_eq!(FileName::parse(&(name + ".deleted")), FileName::Leftover);
        }
        let swap = FileName::parse("00000000000000000007.index.swap");
        let kind = SegmentFile::OffsetIndex;
        assert_eq!(swap, FileName::Swap { offset: 7, kind });
        let cleaned = FileName::parse("00000000000000000007.log.cleaned");
        assert_eq!(cleaned, FileName::Cleaned { offset: 7 });
        assert_eq!(FileName::parse("leader-epoch-checkpoint"), FileName::Other);
        assert_eq!(FileName::parse("7.log"), FileName::Other);
    }

    #[test]
    fn directory_names_are_split_at_the_last_dash() {
        let live =
            |topic: &str, partition| PartitionDirName::Live(TopicPartition::new(topic, partition));
        assert_eq!(PartitionDirName::parse("a-b-3"), live("a-b", 3));
        assert_eq!(
            PartitionDirName::parse("dots.and_underscores-1-0"),
            live("dots.and_underscores-1", 0)
        );
        let partition = TopicPartition::new("t", 1);
        let id = Uuid([0xab; 16]);
        let name = marked_dir_name(&partition, id, "-delete");
        assert_eq!(name, format!("t-1.{}-delete", "ab".repeat(16)));
        assert_eq!(PartitionDirName::parse(&name), PartitionDirName::Delete);
        assert_eq!(
            PartitionDirName::parse(&future_dir_name(&partition, id)),
            PartitionDirName::Future(partition)
        );
        assert_eq!(
            PartitionDirName::parse("remote-log-index-cache"),
            PartitionDirName::Other
        );
        let long = TopicPartition::new("x".repeat(249), 0);
        assert_eq!(marked_dir_name(&long, id, "-stray").len(), 255);
    }

    #[test]
    fn the_files_that_identify_directories_survive_a_round_trip() {
        let dir = TempDir::new();
        assert_eq!(MetaProperties::read(Disk, dir.path()).unwrap(), None);
        let properties = MetaProperties {
            cluster_id: Some("QmFybmFiYXNGaXh0dXJlMQ".into()),
            node_id: Some(1),
            directory_id: Some(DirectoryId(Uuid([9; 16]))),
        };
        properties.write(Disk, dir.path()).unwrap();
        let read = MetaProperties::read(Disk, dir.path()).unwrap();
        assert_eq!(read, Some(properties));
        let id = TopicId(Uuid([5; 16]));
        assert_eq!(read_topic_id(Disk, dir.path()).unwrap(), None);
        let path = dir.path().join(PARTITION_METADATA);
        for replace in [Disk::write_atomically, Disk::overwrite_without_sync] {
            write_topic_id(Disk, dir.path(), id, replace).unwrap();
            assert_eq!(read_topic_id(Disk, dir.path()).unwrap(), Some(id));
            for lost in [&b""[..], &[0; 43]] {
                Disk.overwrite_without_sync(&path, lost).unwrap();
                assert_eq!(read_topic_id(Disk, dir.path()).unwrap(), None);
            }
        }
        Disk.overwrite_without_sync(&path, b"version: 0").unwrap();
        assert!(read_topic_id(Disk, dir.path()).is_err());
    }
}
