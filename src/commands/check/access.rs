//! Finds the files of a node that its user cannot write, as after one start as root.

use std::path::{Path, PathBuf};

use barnabas_log::layout::{LOCK, PartitionDirName};
use barnabas_os::disk::Disk;

/// The first path that is write-protected: the data directory, its lock, a partition or a file of
/// one. The other files of the directory are replaced by a rename, and need no permission.
pub(super) fn first_protected_path(dir: &Path) -> Option<PathBuf> {
    let entries = Disk.list(dir).unwrap_or_default().into_iter();
    let partitions = entries
        .filter(|it| PartitionDirName::parse(&it.name) != PartitionDirName::Other)
        .map(|it| dir.join(it.name));
    let with_files = partitions.flat_map(|partition| {
        let files = Disk.list(&partition).unwrap_or_default();
        let files = Vec::from_iter(files.into_iter().map(|it| partition.join(it.name)));
        [partition].into_iter().chain(files)
    });
    let mut paths = [dir.to_owned(), dir.join(LOCK)]
        .into_iter()
        .chain(with_files);
    paths.find(|path| Disk.is_write_protected(path))
}
