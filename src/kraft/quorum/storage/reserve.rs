//! `quorum-reserve`: disk space for the metadata log on a disk that records have filled.
//!
//! A start, an election, a lower retention and the deletion of a topic all write metadata, so a
//! node could not leave a full disk without it.

use std::io;
use std::path::Path;

use super::snapshot::PARTITION_DIR;
use barnabas_os::disk::{Disk, is_full};
use barnabas_os::reserve::{self, Spending};

pub(crate) const FILE: &str = "quorum-reserve";

/// Whether Barnabas has run on this metadata directory. Neither `format` nor Apache Kafka creates the
/// reserve.
pub fn has_run_on(metadata_dir: &Path) -> bool {
    Disk.exists(&metadata_dir.join(PARTITION_DIR).join(FILE))
}

/// Repeats a write to `path` while it lacks space and the reserve beside that file has some.
pub(crate) fn with_reserve<T>(
    path: &Path,
    mut write: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    let mut spending = Spending::default();
    loop {
        match write() {
            Err(error) if is_full(&error) && spending.release(&path.with_file_name(FILE)) => {}
            result => return result,
        }
    }
}

/// Restores the reserve in `dir` after writes have used it.
pub(crate) fn refill(disk: Disk, dir: &Path) {
    reserve::refill(disk, &dir.join(FILE));
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::allocation;
    use barnabas_os::testkit::TempDir;

    #[test]
    fn a_write_takes_only_what_it_lacks_and_fails_once_the_reserve_is_empty() {
        let dir = TempDir::new();
        let held = || allocation::allocated_bytes(&dir.path().join(FILE));
        let write = |kind: io::ErrorKind, failures: usize| {
            let mut errors = std::iter::repeat_n(kind, failures);
            let attempt = || errors.next().map_or(Ok(()), |it| Err(it.into()));
            with_reserve(&dir.path().join("log"), attempt).is_ok()
        };
        refill(Disk, dir.path());
        let whole = held();
        assert!(!write(io::ErrorKind::Other, 1));
        assert!(write(io::ErrorKind::StorageFull, 1));
        assert_eq!(held(), whole - 4096);
        assert!(!write(io::ErrorKind::StorageFull, usize::MAX));
        assert_eq!(held(), 0);
        refill(Disk, dir.path());
        assert_eq!(held(), whole);
    }
}
