//! The files into which a store in a directory writes an object before it renames them.
//!
//! Their names are the key, `#` and a number, which the crate `object_store` leaves out of each list.
//! A process that is killed during a write leaves one behind. All functions block on disk I/O.

use std::io;
use std::path::Path;

use barnabas_os::disk::{self, Disk, OpenMode};
use barnabas_os::{clock, random};

/// The crate `object_store` takes the first free number, and an object of a segment has one write.
const FIRST_SUFFIX: &str = "#1";
/// A younger file may belong to a write of another broker that still runs.
const ABANDONED_AFTER_MS: i64 = 10 * 60 * 1000;

/// Removes what killed writes of these objects have left, and the folders that are empty then.
pub(super) fn remove_leftovers(directory: &Path, keys: &[String]) {
    let staged = keys
        .iter()
        .map(|it| directory.join(format!("{it}{FIRST_SUFFIX}")));
    for file in staged.filter(|it| Disk.exists(it)) {
        let _ = Disk.remove_file(&file);
        // The removal of a folder fails unless the folder is empty.
        let folders = file.ancestors().skip(1).take_while(|it| *it != directory);
        let _ = folders.into_iter().try_for_each(std::fs::remove_dir);
    }
}

/// Replaces a file atomically and durably. Unlike a write of the crate, it creates no folder, so it
/// fails on a disk that is no longer mounted.
pub(super) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let staged = disk::with_suffix(path, &format!("#{}", random::random_below(u64::MAX)));
    let file = Disk.open(&staged, OpenMode::New)?;
    let finish = || {
        file.write_all_at(content, 0)?;
        file.sync_data()?;
        file.close()?;
        Disk.rename(&staged, path)
    };
    if let Err(error) = finish() {
        let _ = Disk.remove_file(&staged);
        return Err(error);
    }
    Disk.sync_dir(folder)?;
    remove_abandoned(folder, path);
    Ok(())
}

/// A file that is replaced again and again would otherwise collect a leftover at many kills.
fn remove_abandoned(folder: &Path, path: &Path) {
    for entry in Disk.list(folder).unwrap_or_default() {
        let is_staged = entry.name.rsplit_once('#').is_some_and(|(name, number)| {
            path.file_name() == Some(name.as_ref()) && number.parse::<u64>().is_ok()
        });
        let file = folder.join(&entry.name);
        if is_staged && age_ms(&file).is_ok_and(|age| age > ABANDONED_AFTER_MS) {
            let _ = Disk.remove_file(&file);
        }
    }
}

fn age_ms(file: &Path) -> io::Result<i64> {
    let modified_ms = Disk.open(file, OpenMode::Read)?.modified_ms()?;
    Ok(clock::wall_ms().saturating_sub(modified_ms))
}
