//! The file of a shared memory, in a directory to which every user can write.
//!
//! So a file counts only if it belongs to the user of this process, and a new one is never opened
//! under a name that someone else could have prepared. Its process locks it. A node that is never
//! started again leaves its file behind, so a start removes the oldest ones once there are many.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use super::mapping::{Mapping, page_bytes};
use crate::random;

const PREFIX: &str = "barnabas-shared-memory.";
/// With more files than this, the older half of them is removed, except those of running nodes.
const FILES_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct SharedFile {
    file: File,
    bytes: u64,
}

impl SharedFile {
    /// Returns a new file, and the words of the one that it replaces.
    pub(super) fn replace(dir: &Path, name: u64) -> io::Result<(Self, Vec<u64>)> {
        let path = dir.join(format!("{PREFIX}{name:016x}"));
        let temporary = dir.join(format!("{PREFIX}{}", random::random_uuid()));
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o600);
        let file = options.open(&temporary)?;
        let take_name = || -> io::Result<(u32, Vec<u64>)> {
            file.try_lock()?;
            let user = file.metadata()?.uid();
            let earlier = read_words(&path, user).unwrap_or_default();
            fs::rename(&temporary, &path)?;
            Ok((user, earlier))
        };
        let (user, earlier) = take_name().inspect_err(|_| drop(fs::remove_file(&temporary)))?;
        remove_abandoned(dir, user);
        let bytes = 0;
        Ok((Self { file, bytes }, earlier))
    }

    pub(super) fn add_page(&mut self) -> io::Result<Mapping> {
        let zeros = vec![0; page_bytes()];
        self.file.write_all_at(&zeros, self.bytes)?;
        let mapping = Mapping::new(&self.file, self.bytes)?;
        self.bytes += zeros.len() as u64;
        Ok(mapping)
    }
}

/// Opens a regular file of this user that no running process has.
fn open_abandoned(path: &Path, user: u32) -> Option<File> {
    let mut options = OpenOptions::new();
    options
        .read(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    let file = options.open(path).ok()?;
    let metadata = file.metadata().ok()?;
    let is_own = metadata.is_file() && metadata.uid() == user;
    (is_own && file.try_lock_shared().is_ok()).then_some(file)
}

/// Reads the file that an earlier process of this user has left, unless that process still runs.
fn read_words(path: &Path, user: u32) -> Option<Vec<u64>> {
    let mut bytes = Vec::new();
    open_abandoned(path, user)?.read_to_end(&mut bytes).ok()?;
    let (words, _) = bytes.as_chunks();
    Some(words.iter().copied().map(u64::from_ne_bytes).collect())
}

/// Removes the oldest files of this user that no process has locked, if there are too many.
fn remove_abandoned(dir: &Path, user: u32) {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let entries = entries.filter(|it| {
        it.file_name()
            .as_encoded_bytes()
            .starts_with(PREFIX.as_bytes())
    });
    let mut entries = Vec::from_iter(entries);
    if entries.len() <= FILES_MAX {
        return;
    }
    entries.sort_by_cached_key(|it| it.metadata().and_then(|it| it.modified()).ok());
    entries.truncate(entries.len() - FILES_MAX / 2);
    for entry in entries {
        if open_abandoned(&entry.path(), user).is_some() {
            // Another node may have removed it meanwhile.
            let _ = fs::remove_file(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;
    use std::time::SystemTime;

    use super::*;
    use crate::testkit::TempDir;

    fn write(dir: &Path, name: u64, word: u64) -> SharedFile {
        let (mut file, _) = SharedFile::replace(dir, name).unwrap();
        file.add_page().unwrap();
        file.add_page().unwrap().words()[1].store(word, Ordering::Release);
        file
    }

    fn earlier_words(dir: &Path, name: u64) -> Vec<u64> {
        SharedFile::replace(dir, name).unwrap().1
    }

    #[test]
    fn only_the_next_owner_of_a_name_reads_its_words() {
        let dir = TempDir::new();
        drop(write(dir.path(), 1, 77));
        assert!(earlier_words(dir.path(), 2).is_empty());
        let words = earlier_words(dir.path(), 1);
        assert_eq!(words.len(), 2 * page_bytes() / 8);
        assert_eq!(words[page_bytes() / 8..][..3], [0, 77, 0]);
        assert!(earlier_words(dir.path(), 1).is_empty());
    }

    #[test]
    fn the_words_of_a_running_owner_are_not_read() {
        let dir = TempDir::new();
        let _running = write(dir.path(), 1, 77);
        assert!(earlier_words(dir.path(), 1).is_empty());
    }

    #[test]
    fn a_link_with_the_name_is_neither_read_nor_written_through() {
        let dir = TempDir::new();
        let target = dir.path().join("target");
        fs::write(&target, [1; 64]).unwrap();
        let link = dir.path().join(format!("{PREFIX}0000000000000001"));
        std::os::unix::fs::symlink(&target, link).unwrap();
        let (mut file, earlier) = SharedFile::replace(dir.path(), 1).unwrap();
        file.add_page().unwrap();
        assert!(earlier.is_empty());
        assert_eq!(fs::read(&target).unwrap(), [1; 64]);
    }

    #[test]
    fn abandoned_files_are_limited() {
        let dir = TempDir::new();
        let running = write(dir.path(), 0, 77);
        running.file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        for name in 1..=2 * FILES_MAX as u64 {
            drop(write(dir.path(), name, 77));
            assert!(fs::read_dir(dir.path()).unwrap().count() <= FILES_MAX);
        }
        assert_eq!(running.file.metadata().unwrap().nlink(), 1);
    }
}
