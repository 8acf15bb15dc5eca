//! The state that a controller stores about its log, unless it is the only voter. After a restart,
//! it keeps the controller from counting as a reliable voter too early, and from overwriting
//! committed records. Kafka ignores both files.
//!
//! - `quorum-voter` (JSON, synced) has the origin of the log, and whether the voter is catching up:
//!   it may have lost records or votes, and has not yet copied all committed records from a leader.
//! - `quorum-committed` has a committed offset and its checksum. It is not synced, because any
//!   earlier value is true as well.
//!
//! The *origin* identifies the history of a log, including how often an operator has rebuilt the
//! quorum. A controller is *bound* to its directory if it counts as a voter only where the log
//! names that directory id, and not by its node id alone.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::eligibility::{Eligibility, LostPromises};
use super::log::MetadataLog;
use super::origin::LogOrigin;
use super::reserve::with_reserve;
use super::state_files::{QuorumState, read_json_file};
use crate::fault::{Fault, IoContext};
use crate::settings::Settings;
use barnabas_base::Uuid;
use barnabas_os::disk::{Disk, File, OpenMode};
use barnabas_protocol::records::checksum::crc32c;

const VOTER_FILE: &str = "quorum-voter";
const COMMITTED_FILE: &str = "quorum-committed";

/// The content of `quorum-voter`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct VoterFile {
    pub(crate) is_catching_up: bool,
    pub(crate) origin: LogOrigin,
    /// The highest number of rebuilds that any voter has reported. A log with fewer was replaced by
    /// the operator, and must not lead again.
    pub(crate) newest_rebuild: i32,
    /// Whether this controller is a voter only where the log names its directory (KIP-853). One
    /// that has joined by `controller.quorum.voters` on a new disk is a voter by its id alone,
    /// until it is removed.
    #[serde(default)]
    pub(crate) is_bound_to_directory: bool,
}

impl VoterFile {
    pub(crate) fn read(disk: Disk, dir: &Path) -> Result<Self, Fault> {
        Ok(read_json_file(disk, dir, VOTER_FILE)?.unwrap_or_default())
    }

    pub(crate) fn exists(disk: Disk, dir: &Path) -> bool {
        disk.exists(&dir.join(VOTER_FILE))
    }

    /// Removes the state of a former controller, which goes on as a broker.
    pub(crate) fn remove(disk: Disk, dir: &Path) -> Result<(), Fault> {
        if !Self::exists(disk, dir) {
            return Ok(());
        }
        let paths = [COMMITTED_FILE, VOTER_FILE].map(|name| dir.join(name));
        for path in paths.iter().filter(|path| disk.exists(path)) {
            disk.remove_file(path).context("remove", path)?;
        }
        disk.sync_dir(dir).context("sync", dir)
    }

    pub(crate) fn write(&self, disk: Disk, dir: &Path) -> Result<(), Fault> {
        let path = dir.join(VOTER_FILE);
        let text = serde_json::to_string(self).expect("numbers can always be written as JSON");
        let written = with_reserve(&path, || disk.write_atomically(&path, text.as_bytes()));
        written.context("write", &path)
    }
}

/// The state of this voter. A single voter and a broker store nothing.
#[derive(Debug, Default)]
pub(crate) struct VoterState {
    /// `None` for a single voter and for a broker.
    files: Option<Files>,
    stored: VoterFile,
    /// Known once enough other voters have responded to this process, and only while catching up.
    lost_promises: Option<LostPromises>,
    committed_offset: i64,
}

#[derive(Debug)]
struct Files {
    disk: Disk,
    dir: PathBuf,
    committed: File,
}

impl VoterState {
    /// Reads the state of a controller, and compares it with the opened log in `dir`.
    pub(crate) fn open(
        settings: &Settings,
        disk: Disk,
        dir: &Path,
        log: &MetadataLog,
    ) -> Result<Self, Fault> {
        let stored = match log.end_offset() {
            0 => VoterFile::default(),
            _ => VoterFile::read(disk, dir)?,
        };
        let single = Self {
            stored,
            ..Self::default()
        };
        if single.is_voter(log, settings) && log.members().voter_ids().count() == 1 {
            Ok(single)
        } else {
            Self::open_files(settings, disk, dir, log)
        }
    }

    /// Whether this is the state of a single voter, which has no files.
    pub(crate) fn is_of_single_voter(&self) -> bool {
        self.files.is_none()
    }

    /// Creates the state of a single voter that is about to add a second one.
    pub(crate) fn before_second_voter(
        settings: &Settings,
        disk: Disk,
        dir: &Path,
        log: &MetadataLog,
    ) -> Result<Self, Fault> {
        let mut state = Self::open_files(settings, disk, dir, log)?;
        state.caught_up()?;
        state.keep_log_of_single_voter(settings, log)?;
        Ok(state)
    }

    /// Opens the state files, and marks the voter as catching up if its log is empty or has lost
    /// committed records.
    fn open_files(
        settings: &Settings,
        disk: Disk,
        dir: &Path,
        log: &MetadataLog,
    ) -> Result<Self, Fault> {
        let end = log.end_offset();
        let committed_offset = read_committed_offset(disk, dir);
        let path = dir.join(COMMITTED_FILE);
        let mut state = Self {
            files: Some(Files {
                disk,
                dir: dir.to_owned(),
                committed: with_reserve(&path, || disk.open(&path, OpenMode::Write))
                    .context("open", &path)?,
            }),
            stored: VoterFile::read(disk, dir)?,
            lost_promises: None,
            committed_offset,
        };

        // An empty log may belong to a new cluster or to a replaced disk, and the node cannot
        // distinguish the two. It assumes the worse case until the other voters have responded.
        if end == 0 {
            state.store(VoterFile {
                is_catching_up: true,
                ..VoterFile::default()
            })?;
        }

        // The log ends before an offset that was once committed in it, so it has lost records. The
        // flag is synced before the offset is lowered, or a crash in between would erase the
        // evidence.
        if committed_offset > end {
            state.start_catching_up()?;
            state.write_committed_offset(end)?;
        }
        state.update_binding(log, settings)?;
        // An operator has added static voters to the options of a single voter. Its log must win
        // against their empty ones.
        let last_voters = QuorumState::read_voters(disk, dir)?;
        let was_single = last_voters.is_some_and(|(_, it)| it == [settings.node_id].into());
        if end > 0 && was_single && log.kraft_version() == 0 {
            state.keep_log_of_single_voter(settings, log)?;
        }
        Ok(state)
    }

    /// Protects the log of a voter that has been alone so far. All its records are committed, and
    /// no other voter has a copy, so it stores that offset and an origin before any other voter can
    /// lead.
    fn keep_log_of_single_voter(
        &mut self,
        settings: &Settings,
        log: &MetadataLog,
    ) -> Result<(), Fault> {
        self.record_commit(log.end_offset(), log, settings)?;
        if !self.stored.origin.is_known() {
            self.set_origin(LogOrigin::unique(0, settings.directory_id.0.0))?;
        }
        self.files.as_ref().map_or(Ok(()), |files| {
            let synced = files.committed.sync_data();
            synced.context("sync", &files.dir.join(COMMITTED_FILE))
        })
    }

    /// Whether this node is a voter at the end of its log.
    pub(crate) fn is_voter(&self, log: &MetadataLog, settings: &Settings) -> bool {
        let Some(listed) = log.members().get_node(&settings.node_id.0) else {
            return false;
        };
        let is_this_node = [Uuid::ZERO, settings.directory_id.0].contains(&listed.directory)
            || !self.stored.is_bound_to_directory;
        // While a log is being copied, it can end at the time when the cluster's first voter was
        // alone. If that voter is this node on a new disk, it must not conclude that it is the only
        // voter and elect itself.
        let is_history = self.is_catching_up()
            && log.kraft_version() > 0
            && log.members().voter_ids().count() == 1;
        settings.is_controller && is_this_node && !is_history
    }

    pub(crate) fn is_bound_to_directory(&self) -> bool {
        self.stored.is_bound_to_directory
    }

    /// Lets this controller count by its id again, because a rebuild has chosen the voters anew.
    pub(crate) fn unbind(&mut self) -> Result<(), Fault> {
        self.store(VoterFile {
            is_bound_to_directory: false,
            ..self.stored
        })
    }

    /// Updates `is_bound_to_directory` from the committed voters. Static voters have no
    /// directories, so there the id is enough. Once the voters name this directory, or no longer
    /// contain this id, the id alone is not enough any more. While they name another directory,
    /// nothing changes.
    fn update_binding(&mut self, log: &MetadataLog, settings: &Settings) -> Result<(), Fault> {
        let last = log.index_of_offset(self.committed_offset).checked_sub(1);
        let (_, committed) = log.voter_history().at(last);
        let is_bound_to_directory = match committed.voters.get_node(&settings.node_id.0) {
            Some(listed) if listed.directory == Uuid::ZERO => false,
            Some(listed) if listed.directory != settings.directory_id.0 => return Ok(()),
            Some(_) | None => true,
        };
        self.store(VoterFile {
            is_bound_to_directory,
            ..self.stored
        })
    }

    pub(crate) fn origin(&self) -> LogOrigin {
        self.stored.origin
    }

    pub(crate) fn is_catching_up(&self) -> bool {
        self.stored.is_catching_up
    }

    pub(crate) fn eligibility(&self) -> Eligibility {
        Eligibility {
            is_catching_up: self.stored.is_catching_up,
            lost_promises: self.lost_promises,
            origin: self.stored.origin,
            newest_rebuild: self.stored.newest_rebuild,
        }
    }

    /// The offset before which the log is known to be committed, also from before a restart.
    pub(crate) fn committed_offset(&self) -> i64 {
        self.committed_offset
    }

    /// Records the origin of another voter's log.
    pub(crate) fn origin_seen(&mut self, origin: LogOrigin) -> Result<(), Fault> {
        self.store(VoterFile {
            newest_rebuild: self.stored.newest_rebuild.max(origin.rebuilds),
            ..self.stored
        })
    }

    pub(crate) fn start_catching_up(&mut self) -> Result<(), Fault> {
        self.store(VoterFile {
            is_catching_up: true,
            ..self.stored
        })
    }

    /// Records what a pre-vote has shown about the votes and records that this voter may have lost.
    ///
    /// Every proven result is a valid bound by itself, so the parts that block least are kept. The
    /// epoch stays that of the first result, because a later epoch may be that of an election which
    /// needs this voter. The log end is that of the latest result, because the voter with a longer
    /// log may be gone for good.
    pub(crate) fn learn(&mut self, promises: LostPromises) {
        self.lost_promises = match self.lost_promises {
            _ if !self.is_catching_up() => None,
            Some(first) if first.is_proven && !promises.is_proven => Some(first),
            Some(first) if first.is_proven => Some(LostPromises {
                epoch: first.epoch,
                ..promises
            }),
            Some(_) | None => Some(promises),
        };
    }

    /// Records that the log has every committed record.
    pub(crate) fn caught_up(&mut self) -> Result<(), Fault> {
        self.lost_promises = None;
        self.store(VoterFile {
            is_catching_up: false,
            ..self.stored
        })
    }

    pub(crate) fn set_origin(&mut self, origin: LogOrigin) -> Result<(), Fault> {
        self.store(VoterFile {
            origin,
            ..self.stored
        })
    }

    /// Records that the batches before `offset` are committed. They must be durable in `log`.
    pub(crate) fn record_commit(
        &mut self,
        offset: i64,
        log: &MetadataLog,
        settings: &Settings,
    ) -> Result<(), Fault> {
        if self.files.is_none() {
            return Ok(());
        }
        // A voter derives the origin from the first batch. An observer does not, and adopts the
        // leader's instead, which may have another source if the leader no longer has that batch.
        if !self.stored.origin.is_known()
            && self.is_voter(log, settings)
            && let Some(first) = log.position_of(0).filter(|it| it.base_offset == 0)
        {
            self.set_origin(LogOrigin::of_first_batch(first.checksum))?;
        }
        if offset > self.committed_offset {
            self.write_committed_offset(offset)?;
        }
        self.update_binding(log, settings)
    }

    fn write_committed_offset(&mut self, offset: i64) -> Result<(), Fault> {
        self.committed_offset = offset;
        self.files.as_ref().map_or(Ok(()), |files| {
            let line = committed_line(offset);
            let path = files.dir.join(COMMITTED_FILE);
            let written = with_reserve(&path, || files.committed.write_all_at(line.as_bytes(), 0));
            written.context("write", &path)
        })
    }

    /// Writes and syncs `quorum-voter` if `next` differs. Without files, `next` is ignored.
    fn store(&mut self, next: VoterFile) -> Result<(), Fault> {
        if let Some(files) = self.files.as_ref().filter(|_| next != self.stored) {
            next.write(files.disk, &files.dir)?;
            self.stored = next;
        }
        Ok(())
    }
}

/// The content of `quorum-committed`. It always has the same length, so it can be overwritten in
/// place.
fn committed_line(offset: i64) -> String {
    format!("{offset:020} {:08x}\n", crc32c(&offset.to_be_bytes()))
}

/// The offset in `quorum-committed`; 0 if the file is missing or a power loss has torn it.
pub(crate) fn read_committed_offset(disk: Disk, dir: &Path) -> i64 {
    let bytes = disk.read(&dir.join(COMMITTED_FILE)).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let offset = text.split_once(' ').and_then(|(it, _)| it.parse().ok());
    offset.filter(|it| committed_line(*it) == text).unwrap_or(0)
}
