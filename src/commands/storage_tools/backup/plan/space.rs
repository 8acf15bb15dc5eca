//! The disk space that the brokers of a restored cluster need, and the check that this node has it.

use std::path::Path;

use crate::backup::RestoreArgs;
use crate::backup::text::{capped, size};
use barnabas_backup::cut::LogCopy;
use barnabas_backup::restoring::{Founding, UNFINISHED_FILE};
use barnabas_base::NodeId;
use barnabas_config::BrokerConfig;
use barnabas_os::disk::Disk;

pub(super) fn describe(founding: &Founding) -> String {
    let brokers = founding.layout.brokers.iter().map(|id| {
        let bytes = copies_on(founding, *id).map(likely_bytes).sum();
        format!("{} on broker {id}", size(bytes))
    });
    format!(
        "The records need about {}.",
        capped(&Vec::from_iter(brokers), ", ")
    )
}

/// Fails if the data directories of this node surely cannot hold its replicas.
pub(in crate::backup) fn check_space(
    args: &RestoreArgs,
    founding: &Founding,
    config: &BrokerConfig,
) -> Result<(), String> {
    if args.skip_space_check {
        return Ok(());
    }
    let needed = copies_on(founding, NodeId(config.node_id))
        .map(least_bytes)
        .sum();
    // Directories on one file system count several times. That can only prevent a refusal, and so
    // does a directory whose space is unknown.
    let dirs = config.data_dirs();
    let free = dirs
        .iter()
        .map(|it| free_bytes(&Disk.absolute(it.as_ref())));
    match free
        .sum::<Option<u64>>()
        .and_then(|it| i64::try_from(it).ok())
    {
        Some(free) if free < needed => Err(format!(
            "this node needs at least {} for its replicas, but its data directories have only {} free: give it more \
             space, or name more brokers with --brokers. If the file system compresses, add --skip-space-check",
            size(needed),
            size(free)
        )),
        Some(_) | None => Ok(()),
    }
}

fn copies_on(founding: &Founding, broker: NodeId) -> impl Iterator<Item = &LogCopy> {
    let logs = founding.cut.logs.iter().filter(move |log| {
        let partition = founding
            .image
            .partition(&log.partition.name, log.partition.partition);
        partition.is_some_and(|it| it.replicas.contains(&broker))
    });
    logs.map(|it| &it.copy)
}

/// The size of the stored batches. Some of them may lie below the start of the log.
fn likely_bytes(copy: &LogCopy) -> i64 {
    copy.own.iter().map(|it| it.pack.bytes).sum::<i64>() + copy.tail.bytes
}

/// The size of the batches that a restore certainly writes.
///
/// `batch_bytes` also counts batches that have expired since they were saved, and any part of the
/// first own pack, or of a tail without such packs, may have. All that follows that pack is loaded.
fn least_bytes(copy: &LogCopy) -> i64 {
    match copy.own.first() {
        _ if copy.start == 0 => copy.batch_bytes,
        Some(first) => copy.batch_bytes - first.batch_bytes,
        None => 0,
    }
}

/// The space that a restore can use in a directory, which need not exist yet.
fn free_bytes(dir: &Path) -> Option<u64> {
    let existing = dir.ancestors().find(|it| Disk.exists(it))?;
    let usable = Disk.space(existing).ok()?.usable;
    // The restore first removes what an interrupted attempt has left.
    let remains = if Disk.exists(&dir.join(UNFINISHED_FILE)) {
        bytes_below(dir)?
    } else {
        0
    };
    Some(usable + remains)
}

/// The sizes of all files below a directory, without what cannot be listed, such as `lost+found`.
fn bytes_below(dir: &Path) -> Option<u64> {
    let entries = Disk.list(dir).unwrap_or_default();
    let sizes = entries.iter().map(|entry| {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            bytes_below(&path)
        } else {
            Disk.file_len(&path).ok()?
        }
    });
    sizes.sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_backup::cut::OwnPack;

    #[test]
    fn batches_that_may_have_expired_do_not_count_as_certain() {
        let copy = |start, own: &[i64]| LogCopy {
            start,
            batch_bytes: 1000,
            own: Vec::from_iter(own.iter().map(|&batch_bytes| OwnPack {
                batch_bytes,
                ..OwnPack::default()
            })),
            ..LogCopy::default()
        };
        assert_eq!(least_bytes(&copy(0, &[600, 900])), 1000);
        assert_eq!(least_bytes(&copy(5, &[600, 900])), 400);
        assert_eq!(least_bytes(&copy(5, &[])), 0);
    }
}
