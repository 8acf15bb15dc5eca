//! The files into which a store in a directory writes an object before it renames them.
//!
//! Their names are the key, `#` and a number, which the crate `object_store` leaves out of each
//! list. A process that is killed during a write leaves one behind. All functions block on disk
//! I/O.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use barnabas_os::disk::{self, Disk, OpenMode};
use barnabas_os::random;

/// The crate `object_store` takes the first free number, and an object of a segment has one write.
const FIRST_SUFFIX: &str = "#1";

/// Removes what killed writes and deletions of these objects have left: staged files and empty
/// folders. The crate `object_store` removes a folder only right after it has deleted its last
/// object, so a repeated deletion would leave it.
pub(super) fn remove_leftovers(directory: &Path, keys: &[String]) {
    let mut folders = BTreeSet::new();
    for key in keys {
        let staged = directory.join(format!("{key}{FIRST_SUFFIX}"));
        if Disk.exists(&staged) {
            let _ = Disk.remove_file(&staged);
        }
        let above = Path::new(key).ancestors().skip(1);
        folders.extend(above.filter(|it| !it.as_os_str().is_empty()));
    }
    // In reverse order, each folder comes before its parent.
    for folder in folders.into_iter().rev() {
        // This fails unless the folder is empty.
        let _ = std::fs::remove_dir(directory.join(folder));
    }
}

/// Replaces a file atomically and durably if it has the content `former`, and returns whether it
/// did. Unlike a write of the crate, it creates no folder, so it fails on a disk that is no longer
/// mounted.
///
/// A lock would let a frozen writer stop all others. Instead, each writer removes the staged files
/// of the others before it compares, so a writer that was overtaken has nothing left to rename.
pub(super) fn replace(path: &Path, former: &[u8], content: &[u8]) -> io::Result<bool> {
    let staged = stage(path, former, content)?;
    staged.map_or(Ok(false), |staged| commit(&staged, path))
}

/// Returns `None` if the file has another content than `former`.
fn stage(path: &Path, former: &[u8], content: &[u8]) -> io::Result<Option<PathBuf>> {
    let staged = disk::with_suffix(path, &format!("#{}", random::random_below(u64::MAX)));
    let file = Disk.open(&staged, OpenMode::New)?;
    let prepare = || {
        file.write_all_at(content, 0)?;
        file.sync_data()?;
        file.close()?;
        remove_other_staged(path, &staged)?;
        Ok(Disk.read(path)? == former)
    };
    match prepare() {
        Ok(true) => Ok(Some(staged)),
        outcome => {
            let _ = Disk.remove_file(&staged);
            outcome.map(|_| None)
        }
    }
}

fn commit(staged: &Path, path: &Path) -> io::Result<bool> {
    match Disk.rename(staged, path) {
        Ok(()) => Disk.sync_dir(folder_of(path)?).map(|()| true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// This also removes what killed writes have left.
fn remove_other_staged(path: &Path, own: &Path) -> io::Result<()> {
    let folder = folder_of(path)?;
    for entry in Disk.list(folder)? {
        let is_staged = entry.name.rsplit_once('#').is_some_and(|(name, number)| {
            path.file_name() == Some(name.as_ref()) && number.parse::<u64>().is_ok()
        });
        let file = folder.join(&entry.name);
        if is_staged
            && file != own
            && let Err(error) = Disk.remove_file(&file)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
    }
    Ok(())
}

fn folder_of(path: &Path) -> io::Result<&Path> {
    Ok(path.parent().ok_or(io::ErrorKind::InvalidInput)?)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use barnabas_os::testkit::TempDir;

    fn names_in(folder: &Path) -> Vec<String> {
        Vec::from_iter(Disk.list(folder).unwrap().into_iter().map(|it| it.name))
    }

    #[test]
    fn empty_folders_go_wherever_a_kill_has_left_them() {
        let store = TempDir::new();
        for folder in ["staged/0", "emptied/0", "half-removed", "used/0"] {
            fs::create_dir_all(store.path().join(folder)).unwrap();
        }
        for file in ["staged/0/object#1", "used/0/other"] {
            fs::write(store.path().join(file), "").unwrap();
        }
        let keys = ["staged", "emptied", "half-removed", "used"].map(|it| format!("{it}/0/object"));
        remove_leftovers(store.path(), &keys);
        assert_eq!(names_in(store.path()), ["used"]);
        assert_eq!(names_in(&store.path().join("used/0")), ["other"]);
    }

    #[test]
    fn a_writer_that_was_overtaken_changes_nothing() {
        let folder = TempDir::new();
        let path = folder.path().join("owner");
        fs::write(&path, "first").unwrap();
        let frozen = stage(&path, b"first", b"late").unwrap().unwrap();
        assert!(replace(&path, b"first", b"second").unwrap());
        assert!(!commit(&frozen, &path).unwrap());
        assert!(!replace(&path, b"first", b"late").unwrap());
        assert_eq!(Disk.read(&path).unwrap(), b"second");
        assert_eq!(names_in(folder.path()), ["owner"]);
    }

    #[test]
    fn a_replacement_removes_what_killed_ones_have_left() {
        let folder = TempDir::new();
        for name in ["other#1", "owner", "owner#1", "owner#copy"] {
            fs::write(folder.path().join(name), "").unwrap();
        }
        assert!(replace(&folder.path().join("owner"), b"", b"new").unwrap());
        assert_eq!(names_in(folder.path()), ["other#1", "owner", "owner#copy"]);
    }
}
