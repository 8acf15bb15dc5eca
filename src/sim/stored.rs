//! Reads the logs on the disks of nodes, unnoticed by their processes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::node::SimNode;
use super::topics::METADATA_TOPIC;
use barnabas_os::disk::Disk;
use barnabas_protocol::records::batch::{Batch, Batches};

/// The batch that contains each offset.
pub(super) type StoredLog = BTreeMap<i64, Vec<u8>>;

/// The directory of a replica.
pub(super) fn replica_dir(node: &SimNode, name: &str) -> PathBuf {
    let dir = find_replica_dir(node, name);
    dir.unwrap_or_else(|| panic!("a replica is missing: node {} lacks {name}", node.id()))
}

pub(super) fn find_replica_dir(node: &SimNode, name: &str) -> Option<PathBuf> {
    let dirs = node.config.data_dirs();
    let mut dirs = dirs.iter().map(|dir| Path::new(dir).join(name));
    dirs.find(|dir| dir.exists())
}

/// The files of a replica's segments by their base offsets.
pub(super) fn segments(node: &SimNode, name: &str) -> BTreeMap<i64, PathBuf> {
    files_by_offset(&replica_dir(node, name), ".log")
}

pub(super) fn stored_log(node: &SimNode, name: &str) -> StoredLog {
    let mut log = StoredLog::new();
    for path in segments(node, name).values() {
        for batch in Batches::new(&fs::read(path).unwrap()) {
            let batch = batch.unwrap();
            let offsets = batch.header.base_offset..batch.header.next_offset();
            log.extend(offsets.map(|offset| (offset, batch.bytes().to_vec())));
        }
    }
    log
}

/// The end of the intact batches in the first segment of a replica, which a power loss may have torn.
pub(super) fn intact_end(node: &SimNode, name: &str) -> i64 {
    let content = fs::read(&segments(node, name)[&0]).unwrap();
    let batches = Batches::new(&content).map_while(Result::ok);
    let intact = batches
        .zip(0..)
        .take_while(|(it, at)| it.check_crc().is_ok() && it.header.base_offset == *at);
    intact.last().map_or(0, |(it, _)| it.header.next_offset())
}

/// The offsets of the records that a node has set aside.
pub(super) fn stray_offsets(node: &SimNode) -> Vec<i64> {
    let batches = stray_batches(node, "").into_iter();
    batches
        .map(|it| Batch::parse(&it).unwrap().header.base_offset)
        .collect()
}

/// The batches that a node has set aside, in directories whose names begin with `prefix`.
pub(super) fn stray_batches(node: &SimNode, prefix: &str) -> Vec<Vec<u8>> {
    let mut batches = Vec::new();
    for dir in node.config.data_dirs() {
        let dir = Path::new(&dir);
        for stray in Disk
            .list(dir)
            .unwrap()
            .iter()
            .filter(|it| it.name.starts_with(prefix) && it.name.ends_with("-stray"))
        {
            for path in files_by_offset(&dir.join(&stray.name), ".log").values() {
                // A power loss may have torn the last batch.
                let content = fs::read(path).unwrap();
                let intact = Batches::new(&content).map_while(Result::ok);
                batches.extend(intact.map(|it| it.bytes().to_vec()));
            }
        }
    }
    batches
}

/// The directory of the metadata log in a data directory.
pub(super) fn metadata_log_dir(data_dir: &Path) -> PathBuf {
    data_dir.join(format!("{METADATA_TOPIC}-0"))
}

/// Whether a data directory has this batch of metadata, or a snapshot that includes its offsets.
pub(super) fn has_metadata(data_dir: &Path, batch: &Batch<'_>) -> bool {
    let dir = metadata_log_dir(data_dir);
    let is_in_segment = |(_, path): (_, &PathBuf)| {
        let content = fs::read(path).unwrap();
        // A crash may have torn the last batch.
        let mut stored = Batches::new(&content).map_while(Result::ok);
        stored.any(|stored| stored.bytes() == batch.bytes())
    };
    let segments = files_by_offset(&dir, ".log");
    let segment = segments.range(..=batch.header.base_offset).next_back();
    segment.is_some_and(is_in_segment) || {
        let newest = files_by_offset(&dir, ".checkpoint").pop_last();
        newest.is_some_and(|(end_offset, _)| end_offset >= batch.header.next_offset())
    }
}

/// The files with this suffix, by the offset at the start of their names.
fn files_by_offset(dir: &Path, suffix: &str) -> BTreeMap<i64, PathBuf> {
    let with_offset = |name: &str| {
        let offset = name.strip_suffix(suffix)?.split('-').next()?;
        Some((offset.parse().ok()?, dir.join(name)))
    };
    let files = Disk.list(dir).unwrap_or_default();
    files
        .iter()
        .filter_map(|file| with_offset(&file.name))
        .collect()
}
