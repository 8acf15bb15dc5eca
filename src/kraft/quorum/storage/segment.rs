//! A segment of the metadata log: a file of record batches with its sparse offset and time index,
//! written as in Kafka (org.apache.kafka.storage.internals.log.LogSegment).
//!
//! This node never reads the indexes, because it keeps the position of every batch in memory. Only
//! Kafka and its tools read them. So the indexes are neither synced nor preallocated, and opening a
//! segment rewrites them when they do not match the batches.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::reserve::with_reserve;
use crate::fault::{Fault, IoContext};
use barnabas_os::disk::{Disk, File, OpenMode};
use barnabas_protocol::records::batch::BatchHeader;

/// The bytes of batches between two index entries: Kafka's default, also used for its metadata log.
const INDEX_INTERVAL: u64 = 4096;

/// The size of a log file: a segment with its base offset, or a snapshot with its end offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileSize {
    pub(crate) offset: i64,
    pub(crate) bytes: u64,
}

#[derive(Debug)]
pub(crate) struct MetadataSegment {
    pub(crate) base_offset: i64,
    pub(crate) file: Arc<File>,
    pub(crate) path: PathBuf,
    pub(crate) size: u64,
    offset_index: IndexFile,
    time_index: IndexFile,
    max_timestamp: Option<MaxTimestamp>,
    last_indexed_timestamp: i64,
    bytes_since_index_entry: u64,
}

/// The largest timestamp in a segment, and the last offset of the batch that contains it.
#[derive(Clone, Copy, Debug)]
struct MaxTimestamp {
    timestamp: i64,
    offset: i64,
}

impl MetadataSegment {
    /// Creates the files of a new segment. Their names are durable once the directory is synced.
    pub(crate) fn create(disk: Disk, dir: &Path, base_offset: i64) -> Result<Self, Fault> {
        let path = dir.join(file_name(base_offset, "log"));
        let file =
            with_reserve(&path, || disk.open(&path, OpenMode::Write)).context("create", &path)?;
        file.set_len(0).context("truncate", &path)?;
        let mut segment = Self::with_file(disk, dir, base_offset, file)?;
        segment.repair_indexes()?;
        Ok(segment)
    }

    /// Opens an existing segment. The caller must then pass each of its batches to `index_batch`.
    pub(crate) fn open(disk: Disk, dir: &Path, base_offset: i64) -> Result<Self, Fault> {
        let path = dir.join(file_name(base_offset, "log"));
        let file =
            with_reserve(&path, || disk.open(&path, OpenMode::Write)).context("open", &path)?;
        Self::with_file(disk, dir, base_offset, file)
    }

    fn with_file(disk: Disk, dir: &Path, base_offset: i64, file: File) -> Result<Self, Fault> {
        Ok(Self {
            base_offset,
            file: Arc::new(file),
            path: dir.join(file_name(base_offset, "log")),
            size: 0,
            offset_index: IndexFile::open(disk, dir.join(file_name(base_offset, "index")))?,
            time_index: IndexFile::open(disk, dir.join(file_name(base_offset, "timeindex")))?,
            max_timestamp: None,
            last_indexed_timestamp: -1,
            bytes_since_index_entry: 0,
        })
    }

    /// Updates the indexes and the size for the next batch that the segment file already contains.
    pub(crate) fn index_batch(&mut self, header: &BatchHeader) {
        let timestamp = header.max_timestamp;
        let offset = header.last_offset();
        let newest = self.max_timestamp;
        if newest.is_none_or(|newest| timestamp > newest.timestamp) {
            self.max_timestamp = Some(MaxTimestamp { timestamp, offset });
        }
        if self.bytes_since_index_entry > INDEX_INTERVAL {
            let relative_offset = relative_offset_bytes(offset, self.base_offset);
            self.offset_index.push(&relative_offset);
            self.offset_index.push(&position_bytes(self.size));
            self.push_time_index_entry();
            self.bytes_since_index_entry = 0;
        }
        let size = header.size() as u64;
        self.size += size;
        self.bytes_since_index_entry += size;
    }

    /// Appends a batch to the segment file and writes the new index entries.
    pub(crate) fn append(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), Fault> {
        let written = with_reserve(&self.path, || self.file.write_all_at(batch, self.size));
        written.context("write", &self.path)?;
        self.index_batch(header);
        self.offset_index.write_new_entries()?;
        self.time_index.write_new_entries()
    }

    /// Adds the last entry to the time index and syncs the batches to disk.
    pub(crate) fn close(&mut self) -> Result<(), Fault> {
        self.push_time_index_entry();
        self.time_index.write_new_entries()?;
        self.sync()
    }

    pub(crate) fn file_size(&self) -> FileSize {
        FileSize {
            offset: self.base_offset,
            bytes: self.size,
        }
    }

    /// Syncs the batches of this segment to disk.
    pub(crate) fn sync(&self) -> Result<(), Fault> {
        self.file.sync_data().context("sync", &self.path)
    }

    /// Truncates the segment file to `size` bytes. No batch beyond `size` may have been indexed.
    pub(crate) fn truncate(&self, size: u64) -> Result<(), Fault> {
        self.file.set_len(size).context("truncate", &self.path)?;
        self.sync()
    }

    /// Rewrites the index files whose content does not match the batches.
    pub(crate) fn repair_indexes(&mut self) -> Result<(), Fault> {
        self.offset_index.rewrite_if_different()?;
        self.time_index.rewrite_if_different()
    }

    pub(crate) fn delete(&self, disk: Disk) -> Result<(), Fault> {
        for path in [&self.path, &self.offset_index.path, &self.time_index.path] {
            disk.remove_file(path).context("remove", path)?;
        }
        Ok(())
    }

    fn push_time_index_entry(&mut self) {
        let Some(newest) = self.max_timestamp else {
            return;
        };
        if newest.timestamp > self.last_indexed_timestamp {
            self.time_index.push(&newest.timestamp.to_be_bytes());
            let relative_offset = relative_offset_bytes(newest.offset, self.base_offset);
            self.time_index.push(&relative_offset);
            self.last_indexed_timestamp = newest.timestamp;
        }
    }
}

/// Deletes the files of a segment that is not open.
pub(crate) fn delete_files(disk: Disk, dir: &Path, base_offset: i64) -> Result<(), Fault> {
    for suffix in ["log", "index", "timeindex"] {
        let path = dir.join(file_name(base_offset, suffix));
        if disk.exists(&path) {
            disk.remove_file(&path).context("remove", &path)?;
        }
    }
    Ok(())
}

/// An index file and the content that it should have.
#[derive(Debug)]
struct IndexFile {
    path: PathBuf,
    file: File,
    content: Vec<u8>,
    /// The number of bytes of `content` that are in the file.
    written: usize,
}

impl IndexFile {
    fn open(disk: Disk, path: PathBuf) -> Result<Self, Fault> {
        Ok(Self {
            file: with_reserve(&path, || disk.open(&path, OpenMode::Write))
                .context("open", &path)?,
            path,
            content: Vec::new(),
            written: 0,
        })
    }

    fn push(&mut self, bytes: &[u8]) {
        self.content.extend_from_slice(bytes);
    }

    fn write_new_entries(&mut self) -> Result<(), Fault> {
        let new = &self.content[self.written..];
        if !new.is_empty() {
            let written = with_reserve(&self.path, || {
                self.file.write_all_at(new, self.written as u64)
            });
            written.context("write", &self.path)?;
            self.written = self.content.len();
        }
        Ok(())
    }

    fn rewrite_if_different(&mut self) -> Result<(), Fault> {
        let Self {
            path,
            file,
            content,
            ..
        } = self;
        // One more byte than expected shows whether the file is longer.
        let mut existing = vec![0; content.len() + 1];
        let read = file.read_at(&mut existing, 0).context("read", path)?;
        if existing[..read] != content[..] {
            file.set_len(0).context("truncate", path)?;
            with_reserve(path, || file.write_all_at(content, 0)).context("write", path)?;
        }
        self.written = content.len();
        Ok(())
    }
}

/// The name of a log file: the offset with twenty digits, and the suffix.
pub(crate) fn file_name(offset: i64, suffix: &str) -> String {
    format!("{offset:020}.{suffix}")
}

/// Parses the offset from the name of a log file; `None` when the name does not have this suffix.
pub(crate) fn offset_in_file_name(name: &str, suffix: &str) -> Option<i64> {
    let digits = name.strip_suffix(suffix)?.strip_suffix('.')?;
    (digits.len() == 20).then(|| digits.parse().ok())?
}

fn relative_offset_bytes(offset: i64, base_offset: i64) -> [u8; 4] {
    i32::try_from(offset - base_offset)
        .expect("the log starts a new segment before relative offsets exceed 31 bits")
        .to_be_bytes()
}

fn position_bytes(size: u64) -> [u8; 4] {
    i32::try_from(size)
        .expect("the log starts a new segment before the size exceeds 31 bits")
        .to_be_bytes()
}
