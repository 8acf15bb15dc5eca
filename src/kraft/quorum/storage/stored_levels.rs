//! Checks that this release supports the levels and the records of a metadata log, before the log
//! is opened. Nothing is written here, so the release that wrote the log finds it as it left it.
//!
//! Records that may not be committed count too. Damage is left to the opening of the log.

use std::io;
use std::path::Path;

use super::control::{self, INFLATE_MAX};
use super::open::PARTITION_DIR;
use super::scan;
use super::snapshot::{self, BOOTSTRAP, SnapshotId};
use crate::fault::{Fault, IoContext};
use barnabas_metadata::image::features::KRAFT_VERSION;
use barnabas_metadata::support::LevelScan;
use barnabas_os::disk::Disk;
use barnabas_protocol::records::batch::{Batch, Batches};
use barnabas_protocol::records::control::ControlRecord;
use barnabas_protocol::records::record::Records;

/// Fails if the metadata log in `metadata_dir` needs another release. Without metadata in the log,
/// the records of `format` decide.
pub fn check_stored_levels(disk: Disk, metadata_dir: &Path) -> Result<(), Fault> {
    let dir = metadata_dir.join(PARTITION_DIR);
    let mut levels = LevelScan::default();
    if disk.exists(&dir) {
        let newest = snapshot::list(disk, &dir)?.pop().unwrap_or_default();
        let end = newest.end_offset;
        if end > 0 {
            add_snapshot(&mut levels, disk, &dir.join(newest.file_name()))?;
        }
        scan::for_each_stored_batch(disk, &dir, newest, |batch| {
            if batch.header.next_offset() > end {
                add_batch(&mut levels, batch);
            }
        })?;
    }
    levels.check().map_err(|cause| Fault::Unsupported {
        place: format!("{} cannot be used, and is unchanged", dir.display()),
        cause,
    })?;
    if levels.has_metadata_version() {
        return Ok(());
    }
    let first_snapshot = dir.join(SnapshotId::default().file_name());
    for path in [metadata_dir.join(BOOTSTRAP), first_snapshot] {
        add_snapshot(&mut levels, disk, &path)?;
    }
    levels.check().map_err(|cause| Fault::UnsupportedFormat {
        path: metadata_dir.to_owned(),
        cause,
    })
}

/// Adds the intact batches of a snapshot, if the file exists.
fn add_snapshot(levels: &mut LevelScan, disk: Disk, path: &Path) -> Result<(), Fault> {
    let bytes = match disk.read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        bytes => bytes.context("read", path)?,
    };
    let batches = Batches::new(&bytes).map_while(Result::ok);
    for batch in batches.take_while(|batch| batch.check_crc().is_ok()) {
        add_batch(levels, &batch);
    }
    Ok(())
}

fn add_batch(levels: &mut LevelScan, batch: &Batch<'_>) {
    if batch.header.is_control() {
        for record in control::control_records(batch) {
            if let ControlRecord::KraftVersion(level) = record {
                levels.set_level(KRAFT_VERSION, level);
            }
        }
    } else if let Ok(records) = Records::decompress(batch, INFLATE_MAX) {
        for record in records.iter().map_while(Result::ok) {
            levels.add_record(record.value.unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::segment::file_name;
    use barnabas_metadata::bootstrap::feature_records;
    use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
    use barnabas_os::testkit::TempDir;

    /// Batches that each finalize one metadata.version, from offset 0 on.
    fn batches(levels: &[i16]) -> Vec<u8> {
        let batch = |(offset, level): (i64, &i16)| {
            let records = feature_records(&[(METADATA_VERSION, *level)]);
            let mut batch = control::metadata_batch(&records, MetadataVersion::NEWEST, 0);
            control::set_offset_and_epoch(&mut batch, offset, 1);
            batch
        };
        (0..).zip(levels).flat_map(batch).collect()
    }

    fn segment(content: Vec<u8>) -> (String, Vec<u8>) {
        (format!("{PARTITION_DIR}/{}", file_name(0, "log")), content)
    }

    fn checkpoint(end_offset: i64, level: i16) -> (String, Vec<u8>) {
        let epoch = i32::from(end_offset > 0);
        let name = SnapshotId { end_offset, epoch }.file_name();
        (format!("{PARTITION_DIR}/{name}"), batches(&[level]))
    }

    fn check(files: &[(String, Vec<u8>)]) -> Result<(), String> {
        let dir = TempDir::new();
        let log = dir.path().join(PARTITION_DIR);
        Disk.create_dir_all(&log).unwrap();
        for (name, content) in files {
            let path = dir.path().join(name);
            Disk.write_atomically(&path, content).unwrap();
        }
        check_stored_levels(Disk, dir.path()).map_err(|fault| fault.to_string())
    }

    #[track_caller]
    fn assert_refused(files: &[(String, Vec<u8>)], words: &str) {
        let message = check(files).unwrap_err();
        assert!(message.contains(words), "{message}");
    }

    #[test]
    fn the_last_level_after_the_newest_snapshot_decides() {
        assert_refused(&[segment(batches(&[33, 34]))], "metadata.version 34");
        assert_refused(&[checkpoint(5, 34)], "metadata.version 34");
        assert_refused(&[checkpoint(1, 33), segment(batches(&[33, 35]))], "n 35");
        assert_eq!(check(&[checkpoint(1, 34), checkpoint(2, 33)]), Ok(()));
        assert_eq!(check(&[segment(batches(&[34, 33]))]), Ok(()));
        let covered = [checkpoint(2, 33), segment(batches(&[33, 34]))];
        assert_eq!(check(&covered), Ok(()));
    }

    #[test]
    fn a_level_in_a_log_that_a_snapshot_has_replaced_does_not_count() {
        let end_offset = 1;
        let epoch = 2;
        let name = SnapshotId { end_offset, epoch }.file_name();
        let fetched = (format!("{PARTITION_DIR}/{name}"), batches(&[33]));
        assert_eq!(check(&[fetched, segment(batches(&[33, 34]))]), Ok(()));
    }

    #[test]
    fn the_records_of_format_count_only_while_the_log_has_no_level() {
        for formatted in [checkpoint(0, 34), (BOOTSTRAP.to_owned(), batches(&[34]))] {
            let files = [formatted, segment(batches(&[33]))];
            assert_refused(&files[..1], "--release-version 4.4");
            assert_eq!(check(&files), Ok(()));
        }
        assert_eq!(check(&[checkpoint(0, 33)]), Ok(()));
    }

    #[test]
    fn a_newer_kraft_version_is_found_in_its_control_record() {
        let record = ControlRecord::KraftVersion(2);
        let mut batch = control::control_batch(&[(record.key(), record.value())], 0);
        control::set_offset_and_epoch(&mut batch, 0, 1);
        assert_refused(&[segment(batch)], "kraft.version 2");
    }

    #[test]
    fn damage_is_not_taken_for_a_newer_release() {
        let (name, mut content) = checkpoint(5, 33);
        let level = content.len() - 3;
        content[level] += 1;
        assert_eq!(check(&[(name, content)]), Ok(()));
    }
}
