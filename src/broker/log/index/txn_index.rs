//! The transaction index: the aborted transactions of a segment, ordered by the offsets of their
//! markers (org.apache.kafka.storage.internals.log.TransactionIndex). The first aborted transaction
//! creates the file.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::fault::{Fault, WithPath};
use crate::file_cache::{FileCache, LazyFile};

/// The size of an entry: a version of 2 bytes, and the four fields of an `AbortedTxn`.
pub const ENTRY_BYTES: usize = 34;
const VERSION: i16 = 0;

/// An aborted transaction. `last_stable_offset` is the one after its marker was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: i64,
    pub first_offset: i64,
    pub last_offset: i64,
    pub last_stable_offset: i64,
}

#[derive(Debug)]
pub(crate) struct TxnIndex {
    file: LazyFile,
    /// The size of the valid entries. The file may be longer.
    bytes: AtomicU64,
    /// Whether the file may continue behind its entries.
    is_rewound: AtomicBool,
}

impl TxnIndex {
    /// Opens the transaction index at `path`. A missing file has no entries.
    pub(crate) fn open(cache: &Arc<FileCache>, path: PathBuf) -> Result<Self, Fault> {
        let file = LazyFile::new(cache, path);
        let bytes = file.len()?.unwrap_or(0);
        Ok(Self {
            file,
            is_rewound: AtomicBool::new(false),
            bytes: AtomicU64::new(bytes - bytes % ENTRY_BYTES as u64),
        })
    }

    /// The index file, which may be missing.
    pub(crate) fn file(&self) -> &LazyFile {
        &self.file
    }

    /// Whether the segment has no aborted transactions.
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.load(Ordering::Acquire) == 0
    }

    pub(crate) fn append(&self, aborted: AbortedTxn) -> Result<(), Fault> {
        let at = self.bytes.load(Ordering::Acquire);
        let file = self.file.open_for_writing()?;
        file.write_all_at(&aborted.to_bytes(), at)
            .with_path(&self.file.path())?;

        // Readers take no lock, and read only as many bytes as this counter shows. It rises after
        // the write, so they never see a part of an entry.
        self.bytes.store(at + ENTRY_BYTES as u64, Ordering::Release);
        Ok(())
    }

    pub(crate) fn all(&self) -> Result<Vec<AbortedTxn>, Fault> {
        let len = usize::try_from(self.bytes.load(Ordering::Acquire)).unwrap_or(0);
        if len == 0 {
            return Ok(Vec::new());
        }
        let mut bytes = vec![0; len];
        let file = self.file.open_for_reading()?;
        file.read_exact_at(&mut bytes, 0)
            .with_path(&self.file.path())?;
        let (entries, _) = bytes.as_chunks::<ENTRY_BYTES>();
        entries
            .iter()
            .map(|entry| AbortedTxn::parse(entry).ok_or_else(|| self.malformed()))
            .collect()
    }

    /// Adds the aborted transactions that overlap with `from..upper` to `found`. Returns `true` if
    /// the indexes of later segments cannot contain more of them.
    pub(crate) fn collect_aborted(
        &self,
        from: i64,
        upper: i64,
        found: &mut Vec<AbortedTxn>,
    ) -> Result<bool, Fault> {
        for aborted in self.all()? {
            if aborted.last_offset >= from && aborted.first_offset < upper {
                found.push(aborted);
            }
            if aborted.last_stable_offset >= upper {
                // When this marker was written, no transaction that starts below `upper` was still
                // open. So no later marker can abort one.
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the transactions whose marker is at `offset` or above.
    pub(crate) fn truncate_to(&self, offset: i64) -> Result<(), Fault> {
        let all = self.all()?;
        let keep = all.partition_point(|aborted| aborted.last_offset < offset);
        if keep == all.len() {
            return Ok(());
        }
        self.cut((keep * ENTRY_BYTES) as u64)
    }

    /// Drops the transactions from `offset` on, or all, but keeps their place in the file until
    /// [`Self::trim_file`]. A recovery then writes them again without new space.
    pub(crate) fn rewind(&self, offset: Option<i64>) -> Result<(), Fault> {
        let keep = match offset {
            Some(offset) => self.all()?.partition_point(|it| it.last_offset < offset),
            None => 0,
        };
        let bytes = (keep * ENTRY_BYTES) as u64;
        let has_shrunk = self.bytes.swap(bytes, Ordering::AcqRel) != bytes;
        // The file may also end with a part of an entry.
        if has_shrunk || (offset.is_none() && self.file.exists()) {
            self.is_rewound.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Cuts the file to its entries after [`Self::rewind`].
    pub(crate) fn trim_file(&self) -> Result<(), Fault> {
        if self.is_rewound.swap(false, Ordering::Relaxed) {
            self.cut(self.bytes.load(Ordering::Acquire))
        } else {
            Ok(())
        }
    }

    /// Removes all entries of the transaction index, including unreadable ones.
    pub(crate) fn reset(&self) -> Result<(), Fault> {
        if self.file.exists() {
            self.cut(0)?;
        }
        Ok(())
    }

    /// Whether all entries of the transaction index are in order and possible for a segment that
    /// starts at `base_offset`.
    pub(crate) fn is_plausible(&self, base_offset: i64) -> Result<bool, Fault> {
        match self.all() {
            Ok(all) => {
                let possible = |one: &AbortedTxn| {
                    one.last_offset >= base_offset && one.first_offset < one.last_offset
                };
                let grows = all.is_sorted_by(|one, next| one.last_offset < next.last_offset);
                Ok(grows && all.iter().all(possible))
            }
            Err(Fault::Malformed { .. }) => Ok(false),
            Err(fault) => Err(fault),
        }
    }

    fn cut(&self, bytes: u64) -> Result<(), Fault> {
        let file = self.file.open_for_writing()?;
        file.set_len(bytes).with_path(&self.file.path())?;
        self.bytes.store(bytes, Ordering::Release);
        Ok(())
    }

    fn malformed(&self) -> Fault {
        Fault::Malformed {
            path: self.file.path(),
            why: "an entry of the transaction index has an unknown version",
        }
    }
}

impl AbortedTxn {
    fn to_bytes(self) -> [u8; ENTRY_BYTES] {
        let mut out = [0; ENTRY_BYTES];
        out[..2].copy_from_slice(&VERSION.to_be_bytes());
        out[2..10].copy_from_slice(&self.producer_id.to_be_bytes());
        out[10..18].copy_from_slice(&self.first_offset.to_be_bytes());
        out[18..26].copy_from_slice(&self.last_offset.to_be_bytes());
        out[26..].copy_from_slice(&self.last_stable_offset.to_be_bytes());
        out
    }

    /// Decodes an entry of the index; `None` for an unknown version.
    pub fn parse(entry: &[u8; ENTRY_BYTES]) -> Option<Self> {
        let (version, fields) = entry.split_first_chunk()?;
        let (fields, _) = fields.as_chunks::<8>();
        let [a, b, c, d] = fields else {
            return None;
        };
        (i16::from_be_bytes(*version) == VERSION).then(|| Self {
            producer_id: i64::from_be_bytes(*a),
            first_offset: i64::from_be_bytes(*b),
            last_offset: i64::from_be_bytes(*c),
            last_stable_offset: i64::from_be_bytes(*d),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file_cache::FileLimits;
    use barnabas_os::disk::Disk;
    use barnabas_os::testkit::TempDir;

    #[test]
    fn a_read_gets_the_aborted_transactions_that_overlap_it() {
        let dir = TempDir::new();
        let cache = FileCache::new(Disk, FileLimits::with_slots(4));
        let path = dir.path().join("t");
        let index = TxnIndex::open(&cache, path.clone()).unwrap();
        assert!(!index.file().exists());
        let aborted = |first, last, stable| AbortedTxn {
            producer_id: first,
            first_offset: first,
            last_offset: last,
            last_stable_offset: stable,
        };
        let all = [aborted(2, 5, 6), aborted(8, 12, 7), aborted(7, 15, 16)];
        for one in all {
            index.append(one).unwrap();
        }
        let collect = |from, upper| {
            let mut found = Vec::new();
            let done = index.collect_aborted(from, upper, &mut found).unwrap();
            (found, done)
        };
        assert_eq!(collect(0, 3), (vec![all[0]], true));
        assert_eq!(collect(6, 8), (vec![all[2]], true));
        assert_eq!(collect(6, 20), (vec![all[1], all[2]], false));
        index.truncate_to(13).unwrap();
        assert_eq!(Disk.read(&path).unwrap().len(), 68);
        let again = TxnIndex::open(&cache, path).unwrap();
        assert_eq!(again.all().unwrap(), all[..2]);
        assert!(again.is_plausible(5).unwrap() && !again.is_plausible(6).unwrap());
    }
}
