//! Prints offset indexes and time indexes, and compares their entries with the log.
//!
//! The index of an active segment is preallocated, so zeros follow its entries. Entries store
//! offsets relative to the segment, so a zeroed entry reads as the base offset.

use std::io::Write;
use std::path::Path;

use super::batches::{LogFile, StoredBatch};
use super::failure::Failure;
use super::file::{WindowedFile, base_offset, sibling};
use super::findings::{Findings, Kind};
use super::settings::Settings;
use barnabas_os::disk::Disk;

const OFFSET_ENTRY_BYTES: u64 = 8;
const TIME_ENTRY_BYTES: u64 = 12;

pub(super) fn dump_offset_index(
    path: &Path,
    settings: &Settings,
    out: &mut dyn Write,
    findings: &mut Findings,
) -> Result<(), Failure> {
    let base_offset = base_offset(path)?;
    let log_path = sibling(path, "log");
    let mut log = LogFile::open(&log_path, settings.batch_bytes_max)?;
    let mut index = Index::open(path, base_offset)?;
    let first = index.offset_entry(0)?;
    // An active segment without batches has an index of zeros, at which Kafka's tool fails.
    if first.is_none_or(|it| it.offset == base_offset && it.position == 0 && log.end() == 0) {
        return Ok(writeln!(out, "{} is empty.", path.display())?);
    }
    if settings.checks_sanity_only {
        index.check_offset_index()?;
        return Ok(writeln!(out, "{} passed sanity check.", path.display())?);
    }
    for number in 0.. {
        let entry = index.offset_entry(number)?;
        // A later entry with the base offset is the start of the preallocated zeros.
        let entry = entry.filter(|it| number == 0 || it.offset != base_offset);
        let Some(OffsetEntry { offset, position }) = entry else {
            break;
        };
        let Some(batch) = log.newest_batch_at(position)? else {
            let why = format!("the index has offset {offset} there, but the file ends too early");
            return Err(Failure::bad_batch(&log_path, position, why));
        };
        if batch.last_offset != offset {
            findings.add(Kind::OffsetMismatch, path, (offset, batch.last_offset));
        }
        if settings.prints_index_entries {
            writeln!(out, "offset: {offset} position: {position}")?;
        }
    }
    Ok(())
}

pub(super) fn dump_time_index(
    path: &Path,
    settings: &Settings,
    out: &mut dyn Write,
    findings: &mut Findings,
) -> Result<(), Failure> {
    let base_offset = base_offset(path)?;
    let mut log = LogFile::open(&sibling(path, "log"), settings.batch_bytes_max)?;
    let mut offsets = Index::open(&sibling(path, "index"), base_offset)?;
    let mut times = Index::open(path, base_offset)?;
    if settings.checks_sanity_only {
        times.check_time_index()?;
        return Ok(writeln!(out, "{} passed sanity check.", path.display())?);
    }
    let mut search = Search::default();
    let mut previous = -1;
    for number in 0.. {
        let entry = times.time_entry(number)?;
        // A later entry with the base offset is the start of the preallocated zeros.
        let entry = entry.filter(|it| number == 0 || it.offset != base_offset);
        let Some(TimeEntry { timestamp, offset }) = entry else {
            break;
        };
        match search.batch_with(offset, &mut offsets, &mut log)? {
            Some(batch) if batch.last_offset == offset => {
                let mut largest = -1;
                log.visit_records(&batch, &mut |record| {
                    largest = record.timestamp.max(largest);
                    Ok(())
                })?;
                if largest != timestamp {
                    findings.add(Kind::TimestampMismatch, path, (timestamp, largest));
                }
                if previous >= timestamp {
                    findings.add(Kind::TimestampOutOfOrder, path, (timestamp, previous));
                }
            }
            other => {
                let found = other.map_or(-1, |batch| batch.last_offset);
                findings.add(Kind::OffsetNotFound, path, (offset, found));
            }
        }
        if settings.prints_index_entries {
            writeln!(out, "timestamp: {timestamp} offset: {offset}")?;
        }
        previous = timestamp;
    }
    Ok(())
}

/// Finds the batches of ascending offsets in one pass over the offset index.
#[derive(Default)]
struct Search {
    /// The offset of the previous search. A lower one restarts the pass.
    offset: i64,
    /// The first entry of the offset index that is above `offset`.
    next_entry: u64,
    /// The position in the log from which the next search scans batches.
    position: u64,
}

impl Search {
    /// The first batch that ends at or after an offset.
    fn batch_with(
        &mut self,
        offset: i64,
        index: &mut Index,
        log: &mut LogFile,
    ) -> Result<Option<StoredBatch>, Failure> {
        if offset < self.offset {
            *self = Self::default();
        }
        self.offset = offset;
        while let Some(OffsetEntry {
            offset: indexed,
            position,
        }) = index.offset_entry(self.next_entry)?
            && indexed > index.base_offset
            && indexed <= offset
        {
            self.next_entry += 1;
            self.position = position;
        }
        while let Some(batch) = log.newest_batch_at(self.position)? {
            if batch.last_offset >= offset {
                return Ok(Some(batch));
            }
            self.position = batch.end();
        }
        Ok(None)
    }
}

/// An offset index or a time index.
struct Index {
    file: WindowedFile,
    base_offset: i64,
}

/// An entry of an offset index.
#[derive(Clone, Copy)]
struct OffsetEntry {
    offset: i64,
    position: u64,
}

/// An entry of a time index.
#[derive(Clone, Copy)]
struct TimeEntry {
    timestamp: i64,
    offset: i64,
}

impl Index {
    fn open(path: &Path, base_offset: i64) -> Result<Self, Failure> {
        let file = WindowedFile::open(path)?;
        Ok(Self { file, base_offset })
    }

    fn offset_entry(&mut self, number: u64) -> Result<Option<OffsetEntry>, Failure> {
        let entry = self.file.array::<8>(number * OFFSET_ENTRY_BYTES)?;
        Ok(entry.map(|[a, b, c, d, position @ ..]| OffsetEntry {
            offset: self.offset([a, b, c, d]),
            position: u32::from_be_bytes(position).into(),
        }))
    }

    fn time_entry(&mut self, number: u64) -> Result<Option<TimeEntry>, Failure> {
        let entry = self.file.array::<12>(number * TIME_ENTRY_BYTES)?;
        Ok(entry.map(|[timestamp @ .., a, b, c, d]| TimeEntry {
            timestamp: i64::from_be_bytes(timestamp),
            offset: self.offset([a, b, c, d]),
        }))
    }

    /// Converts the relative offset of an entry into an absolute one.
    fn offset(&self, relative: [u8; 4]) -> i64 {
        let relative = i32::from_be_bytes(relative);
        self.base_offset.wrapping_add(relative.into())
    }

    /// The check of OffsetIndex.sanityCheck.
    fn check_offset_index(&mut self) -> Result<(), Failure> {
        let last = (self.file.size()? / OFFSET_ENTRY_BYTES).saturating_sub(1);
        let path = self.absolute_path();
        let base = self.base_offset;
        match self.offset_entry(last)? {
            Some(OffsetEntry { offset, .. }) if offset < base => Err(corrupt_index(format!(
                "Corrupt index found, index file {path} has non-zero size but the last offset is \
                 {offset} which is less than the base offset {base}"
            ))),
            Some(_) | None => self.check_size("Index", OFFSET_ENTRY_BYTES),
        }
    }

    /// The check of TimeIndex.sanityCheck.
    fn check_time_index(&mut self) -> Result<(), Failure> {
        let last = (self.file.size()? / TIME_ENTRY_BYTES).saturating_sub(1);
        let path = self.absolute_path();
        let base = self.base_offset;
        let below = |field: &str, last: i64, first: i64| {
            corrupt_index(format!(
                "Corrupt time index found, time index file ({path}) has non-zero size but the last \
                 {field} is {last} which is less than the first {field} {first}"
            ))
        };
        match self.time_entry(0)?.zip(self.time_entry(last)?) {
            Some((first, last)) if last.timestamp < first.timestamp => {
                Err(below("timestamp", last.timestamp, first.timestamp))
            }
            Some((_, last)) if last.offset < base => Err(below("offset", last.offset, base)),
            Some(_) | None => self.check_size("Time index", TIME_ENTRY_BYTES),
        }
    }

    fn check_size(&self, kind: &str, entry_bytes: u64) -> Result<(), Failure> {
        let size = self.file.size()?;
        if size.is_multiple_of(entry_bytes) {
            return Ok(());
        }
        Err(corrupt_index(format!(
            "{kind} file {} is corrupt, found {size} bytes which is neither positive nor a \
             multiple of {entry_bytes}",
            self.absolute_path()
        )))
    }

    fn absolute_path(&self) -> String {
        Disk.absolute(self.file.path()).display().to_string()
    }
}

fn corrupt_index(message: String) -> Failure {
    let class = "org.apache.kafka.storage.internals.log.CorruptIndexException";
    Failure::exception(class, message)
}
