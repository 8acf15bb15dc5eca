//! Opens the log directory `__cluster_metadata-0`, or creates it. A directory written by Apache
//! Kafka is used as it is.
//!
//! The voters come from the newest snapshot or the log (kraft.version 1), otherwise from the
//! configuration. openraft receives them as already applied state and never initializes the cluster
//! itself, so the first batch of a new log is a LeaderChange batch, as in Kafka.

use std::path::{Path, PathBuf};

use super::log::{MetadataLog, MetadataLogConfig};
use super::reserve::with_reserve;
use super::snapshot::{self, SnapshotContent, SnapshotId};
use super::state_files::{ElectionState, LogStart, LogStartFile, QuorumState, QuorumStateFormat};
use super::voter_history::VoterInfo;
use super::voter_state::{VoterFile, VoterState};
use crate::fault::{Fault, IoContext};
use crate::settings::Settings;
use barnabas_base::logging::info;
use barnabas_os::disk::{Disk, with_suffix};

pub use super::snapshot::PARTITION_DIR;

const LOGGER: &str = "barnabas::quorum::storage::open";

const PARTITION_METADATA: &str = "partition.metadata";
/// The content of `partition.metadata`; the topic id is the same in every cluster.
const PARTITION_METADATA_TEXT: &str = "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ";

/// The opened metadata log, with the vote and the newest snapshot stored beside it.
#[derive(Debug)]
pub(crate) struct OpenedLog {
    pub(crate) dir: PathBuf,
    pub(crate) log: MetadataLog,
    pub(crate) election: ElectionState,
    pub(crate) voter_state: VoterState,
    pub(crate) snapshot: Option<(SnapshotId, SnapshotContent)>,
}

pub(crate) fn open(settings: &Settings, disk: Disk) -> Result<OpenedLog, Fault> {
    let dir = settings.dir.join(PARTITION_DIR);
    disk.create_dir_all(&dir).context("create", &dir)?;
    snapshot::delete_temporary_files(disk, &dir)?;
    write_partition_metadata(disk, &dir)?;
    let newest = snapshot::list(disk, &dir)?.pop();
    let read = |id| snapshot::read(disk, &dir, id);
    let content = newest.map(read).transpose()?;
    let no_content = SnapshotContent::default();
    let initial = content.as_ref().unwrap_or(&no_content);
    let voters = initial.voter_info(&settings.voters);
    let config = MetadataLogConfig {
        disk,
        dir: dir.clone(),
        segment_bytes: settings.segment_bytes,
    };
    let saved = LogStartFile::read(disk, &dir)?;
    let mut log = MetadataLog::open(config, voters.clone(), first_offset_to_load(saved, newest))?;

    // A controller that is not a voter has the file `quorum-voter`. A log with records but without
    // that file was therefore written while this node was a broker.
    let is_listed = log.members().get_node(&settings.node_id.0).is_some();
    let is_of_broker = !is_listed && log.end_offset() > 0 && !VoterFile::exists(disk, &dir);
    if settings.is_controller && is_of_broker {
        drop(log);
        set_copy_of_broker_aside(disk, settings, &dir)?;
        return open(settings, disk);
    }
    if log.members().nodes().count() > 1 || !is_listed {
        // Other voters count everything in this log as durable, but data read back after a restart
        // may never have been synced. A single voter needs no sync here: its first batch is synced,
        // and with it all earlier ones.
        log.sync()?;
    }
    apply_log_start(&mut log, voters, saved, newest, disk, &dir)?;
    log.write_epoch_checkpoint()?;
    log.delete_stale_producer_snapshots()?;
    let stored_election = QuorumState::read(disk, &dir)?;
    let election = restored_election(&log, newest, stored_election);
    let mut voter_state = VoterState::default();
    if settings.is_controller {
        voter_state = VoterState::open(settings, disk, &dir, &log)?;
    } else {
        VoterFile::remove(disk, &dir)?
    }
    if stored_election.is_none() && !voter_state.is_of_single_voter() {
        // As in Kafka, a voter has this file before its first vote.
        let format = QuorumStateFormat::for_kraft_version(log.kraft_version(), settings);
        QuorumState { election, format }.write(disk, &dir)?;
    }
    Ok(OpenedLog {
        dir,
        log,
        election,
        voter_state,
        snapshot: newest.zip(content),
    })
}

/// Moves the log of a broker that has become a controller into a directory within a new `dir`. A
/// controller may not vote with it, but it may be the last copy for a rebuild.
fn set_copy_of_broker_aside(disk: Disk, settings: &Settings, dir: &Path) -> Result<(), Fault> {
    // A directory cannot be moved into itself, so it gets a temporary name first. That name has the
    // form of a deleted partition, so after a crash a broker removes it instead of failing on it.
    let moving = with_suffix(dir, &format!(".{:032x}-delete", 0));
    if disk.exists(&moving) {
        disk.remove_dir_all(&moving).context("remove", &moving)?;
    }
    disk.rename(dir, &moving).context("move", dir)?;
    let former = dir.join("copy-of-broker");
    disk.create_dir_all(&former).context("create", &former)?;
    let moved = disk.rename(&moving, &former.join(PARTITION_DIR));
    moved.context("move", &moving)?;
    for changed in [&former, dir, &settings.dir] {
        disk.sync_dir(changed).context("sync", changed)?;
    }
    info!(
        former = %former.display(),
        "this node has been a broker; as a controller it copies the metadata log again"
    );
    Ok(())
}

/// Writes `partition.metadata` without a sync; an empty file is rewritten at the next start.
fn write_partition_metadata(disk: Disk, dir: &Path) -> Result<(), Fault> {
    let path = dir.join(PARTITION_METADATA);
    let text = PARTITION_METADATA_TEXT.as_bytes();
    if disk.read(&path).is_ok_and(|content| !content.is_empty()) {
        return Ok(());
    }
    with_reserve(&path, || disk.replace_without_sync(&path, text)).context("write", &path)
}

/// Returns the offset from which on to load batches; 0 when a full scan must find the log start.
fn first_offset_to_load(saved: LogStartFile, newest: Option<SnapshotId>) -> i64 {
    let log_start = saved.current.filter(|_| saved.pending.is_none());
    let snapshot_end = newest.map_or(0, |id| id.end_offset);
    log_start.map_or(0, |log_start| log_start.offset.min(snapshot_end))
}

/// Determines and saves the start of the Raft log. A log that ends before its newest snapshot is
/// replaced by an empty log that starts at the end of the snapshot.
fn apply_log_start(
    log: &mut MetadataLog,
    voters: VoterInfo,
    saved: LogStartFile,
    newest: Option<SnapshotId>,
    disk: Disk,
    dir: &Path,
) -> Result<(), Fault> {
    let ChosenStart {
        log_start,
        replaces_log,
    } = choose_log_start(log, saved, newest);
    let start = log_start.offset;
    // The records before the log start exist only in a snapshot. Without one that reaches the
    // start, the image would silently lack them.
    if start > newest.map_or(0, |id| id.end_offset) {
        return Err(Fault::NoSnapshot { start });
    }
    let settled = LogStartFile {
        current: (log_start != LogStart::ZERO).then_some(log_start),
        pending: None,
    };
    if replaces_log {
        // An installation stays marked as pending until the old log is deleted, so that a crash
        // during this step leads to the same decision at the next start.
        let mut replacing = settled;
        replacing.pending = saved.pending.map(|_| log_start);
        write_if_changed(disk, dir, saved, replacing)?;
        log.reset(log_start, voters)?;
        return write_if_changed(disk, dir, replacing, settled);
    }
    write_if_changed(disk, dir, saved, settled)?;
    log.set_log_start(log_start);
    Ok(())
}

fn write_if_changed(
    disk: Disk,
    dir: &Path,
    from: LogStartFile,
    to: LogStartFile,
) -> Result<(), Fault> {
    if from == to {
        Ok(())
    } else {
        to.write(disk, dir)
    }
}

/// Where the Raft log starts after it was opened.
struct ChosenStart {
    log_start: LogStart,
    /// Whether the existing log files must be deleted.
    replaces_log: bool,
}

/// Decides where the Raft log starts, from its files, the saved start and the newest snapshot.
fn choose_log_start(
    log: &MetadataLog,
    saved: LogStartFile,
    newest: Option<SnapshotId>,
) -> ChosenStart {
    let is_after = |log_start: &LogStart, id: SnapshotId| log_start.offset == id.end_offset;
    let Some(first) = log.first_segment_offset() else {
        let log_start = newest.map_or(LogStart::ZERO, |id| {
            let known = [saved.pending, saved.current].into_iter().flatten();
            let mut known = known.filter(|log_start| is_after(log_start, id));
            known.next().unwrap_or_else(|| log_start_after_snapshot(id))
        });
        return ChosenStart {
            log_start,
            replaces_log: true,
        };
    };
    if let Some(id) = newest {
        // A crash may have interrupted the installation of a received snapshot, so that the old log
        // still exists. A log that contains the end of the snapshot is kept: either the
        // installation was refused or the log has caught up.
        let pending = saved.pending.filter(|pending| is_after(pending, id));
        if let Some(pending) = pending.filter(|pending| !log.has_batch_ending_at(pending)) {
            // The crash may also have come after the old log was replaced. A log that begins
            // exactly at the end of the snapshot, in no earlier epoch, is the new one. It may
            // contain acknowledged records, and must be kept.
            let is_later = log.first_epoch().is_none_or(|epoch| epoch >= pending.epoch);
            return ChosenStart {
                log_start: pending,
                replaces_log: first != pending.offset || !is_later,
            };
        }
        // Apache Kafka stores a fetched snapshot and then deletes its log, without a mark in
        // between. The log that it was about to delete ends before the snapshot, or is longer but
        // ends in an earlier epoch.
        let is_outdated = log.first_epoch().is_some() && log.last_epoch() < id.epoch;
        if id.end_offset > log.end_offset() || is_outdated {
            let known = saved.current.filter(|current| is_after(current, id));
            return ChosenStart {
                log_start: known.unwrap_or_else(|| log_start_after_snapshot(id)),
                replaces_log: true,
            };
        }
    }
    let is_in_log = |current: &LogStart| (first..=log.end_offset()).contains(&current.offset);
    let log_start = match saved.current.filter(is_in_log) {
        Some(current) => current,
        None if first == 0 => LogStart::ZERO,
        None => log_start_after_deleted_segments(log, first, newest),
    };
    ChosenStart {
        log_start,
        replaces_log: false,
    }
}

/// Returns the start of a log whose segments before `first` Apache Kafka has deleted. Other voters
/// compare the epoch before the log start, which only a snapshot has.
fn log_start_after_deleted_segments(
    log: &MetadataLog,
    first: i64,
    newest: Option<SnapshotId>,
) -> LogStart {
    let is_in_log = |start: &LogStart| start.offset == first || log.has_batch_ending_at(start);
    let after_snapshot = newest.map(log_start_after_snapshot).filter(is_in_log);
    let first_epoch = log.first_epoch().unwrap_or(0);
    after_snapshot.unwrap_or_else(|| LogStart::with_offset_as_index(first, first_epoch))
}

/// Returns the log start after a snapshot. A snapshot with end offset 0, written by `kafka-storage
/// format`, replaces no batches.
fn log_start_after_snapshot(id: SnapshotId) -> LogStart {
    if id.end_offset == 0 {
        LogStart::ZERO
    } else {
        LogStart::with_offset_as_index(id.end_offset, id.epoch)
    }
}

/// Returns the vote from `quorum-state`, but never one with an epoch below the newest batch. With
/// an older epoch this node could vote again in an epoch whose leader it already followed.
fn restored_election(
    log: &MetadataLog,
    newest: Option<SnapshotId>,
    found: Option<ElectionState>,
) -> ElectionState {
    let epoch = log.last_epoch().max(newest.map_or(0, |id| id.epoch));
    let found = found.filter(|found| found.epoch >= epoch);
    found.unwrap_or_else(|| ElectionState::in_epoch(epoch))
}
