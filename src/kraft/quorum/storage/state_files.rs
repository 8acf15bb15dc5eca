//! The small files beside the log: `quorum-state` (the vote) and `quorum-anchor` (the log start).
//!
//! `quorum-state` has Kafka's format (org.apache.kafka.raft.FileQuorumStateStore): version 0 at
//! kraft.version 0, version 1 from kraft.version 1 on. `leaderId` is an accepted leader and
//! `votedId` the candidate that this node voted for; both are unset for an epoch that was only
//! seen.
//!
//! `quorum-anchor` is specific to Barnabas. It contains the Raft index and offset of the first
//! batch in the Raft log, and the same values for a snapshot whose installation has started. The
//! file is synced before that deletion or installation. Without the file, the log starts with index
//! 0 at offset 0.

use std::collections::BTreeSet;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::reserve::with_reserve;
use crate::fault::{Fault, IoContext};
use crate::settings::Settings;
use barnabas_base::{DirectoryId, NodeId, Uuid};
use barnabas_os::disk::Disk;

const QUORUM_STATE: &str = "quorum-state";
const LOG_START: &str = "quorum-anchor";

/// The leader that this node follows, or the candidate that it voted for, in the newest known
/// leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) struct ElectionState {
    pub(crate) epoch: i32,
    pub(crate) leader: Option<NodeId>,
    pub(crate) voted_for: Option<NodeId>,
}

/// The content of the file `quorum-state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QuorumState {
    pub(crate) election: ElectionState,
    pub(crate) format: QuorumStateFormat,
}

/// The format version of `quorum-state`, which depends on kraft.version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QuorumStateFormat {
    /// Version 0, which contains the voters of the configuration.
    Static(Vec<NodeId>),
    /// Version 1, with the directory id of this node after a vote for itself.
    Dynamic(DirectoryId),
}

impl QuorumStateFormat {
    pub(crate) fn for_kraft_version(kraft_version: i16, settings: &Settings) -> Self {
        if kraft_version == 0 {
            Self::Static(settings.voters.clone())
        } else {
            Self::Dynamic(settings.directory_id)
        }
    }
}

impl ElectionState {
    /// An epoch in which this node knows no leader and has not voted.
    pub(crate) fn in_epoch(epoch: i32) -> Self {
        Self {
            epoch,
            ..Self::default()
        }
    }
}

impl QuorumState {
    /// Reads `quorum-state`; `None` when the file is missing, or empty after a power failure.
    pub(crate) fn read(disk: Disk, dir: &Path) -> Result<Option<ElectionState>, Fault> {
        let file: Option<QuorumStateFile> = read_json_file(disk, dir, QUORUM_STATE)?;
        Ok(file.map(|file| ElectionState {
            epoch: file.leader_epoch,
            leader: node_id(file.leader_id),
            voted_for: node_id(file.voted_id),
        }))
    }

    /// Reads the epoch and the voters of `quorum-state`; `None` unless the file has voters.
    pub(crate) fn read_voters(
        disk: Disk,
        dir: &Path,
    ) -> Result<Option<(i32, BTreeSet<NodeId>)>, Fault> {
        let file: Option<QuorumStateFile> = read_json_file(disk, dir, QUORUM_STATE)?;
        Ok(file.and_then(|file| {
            let voters = file.current_voters.filter(|voters| !voters.is_empty())?;
            let ids = voters.iter().map(|voter| NodeId(voter.voter_id));
            Some((file.leader_epoch, ids.collect()))
        }))
    }

    /// Writes `quorum-state` and syncs it to disk.
    pub(crate) fn write(&self, disk: Disk, dir: &Path) -> Result<(), Fault> {
        let path = dir.join(QUORUM_STATE);
        let written = with_reserve(&path, || {
            disk.write_atomically(&path, self.to_json().as_bytes())
        });
        written.context("write", &path)
    }

    fn to_json(&self) -> String {
        let mut file = QuorumStateFile {
            leader_id: self.election.leader.map_or(-1, |id| id.0),
            leader_epoch: self.election.epoch,
            voted_id: self.election.voted_for.map_or(-1, |id| id.0),
            ..QuorumStateFile::default()
        };
        match &self.format {
            QuorumStateFormat::Static(voters) => {
                let voters = voters.iter().map(|id| CurrentVoter { voter_id: id.0 });
                file.cluster_id = Some("");
                file.applied_offset = Some(0);
                file.current_voters = Some(voters.collect());
            }
            QuorumStateFormat::Dynamic(directory) => {
                let voted_directory = self.election.voted_for.map_or(Uuid::ZERO, |_| directory.0);
                file.voted_directory_id = Some(voted_directory.to_string());
                file.data_version = 1;
            }
        }
        serde_json::to_string(&file).expect("numbers and strings can always be written as JSON")
    }
}

/// The start of the Raft log: the index and offset of its first batch, and the leader epoch of the
/// batch before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogStart {
    pub(crate) index: u64,
    pub(crate) offset: i64,
    pub(crate) epoch: i32,
}

impl LogStart {
    /// The start of a log from which nothing was deleted.
    pub(crate) const ZERO: Self = Self {
        index: 0,
        offset: 0,
        epoch: 0,
    };

    /// The start of a log after an unknown number of deleted batches. The offset also serves as the
    /// Raft index, so that earlier batches could still have smaller indexes.
    pub(crate) fn with_offset_as_index(offset: i64, epoch: i32) -> Self {
        Self {
            index: offset.max(0).cast_unsigned(),
            offset,
            epoch,
        }
    }
}

/// The content of the file `quorum-anchor`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
pub(crate) struct LogStartFile {
    #[serde(rename = "anchor")]
    pub(crate) current: Option<LogStart>,
    /// The log start that applies once a received snapshot is installed.
    pub(crate) pending: Option<LogStart>,
}

impl LogStartFile {
    /// Reads `quorum-anchor`. A missing file means that no batch was ever deleted.
    pub(crate) fn read(disk: Disk, dir: &Path) -> Result<Self, Fault> {
        Ok(read_json_file(disk, dir, LOG_START)?.unwrap_or_default())
    }

    /// Writes `quorum-anchor` and syncs it to disk.
    pub(crate) fn write(&self, disk: Disk, dir: &Path) -> Result<(), Fault> {
        let path = dir.join(LOG_START);
        let text = serde_json::to_string(self).expect("numbers can always be written as JSON");
        let written = with_reserve(&path, || disk.write_atomically(&path, text.as_bytes()));
        written.context("write", &path)
    }
}

/// The fields of `quorum-state` in the order of Kafka. Only some of them are read, and those that
/// the format version does not have are not written.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct QuorumStateFile {
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    cluster_id: Option<&'static str>,
    leader_id: i32,
    leader_epoch: i32,
    #[serde(default = "minus_one")]
    voted_id: i32,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    applied_offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    current_voters: Option<Vec<CurrentVoter>>,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    voted_directory_id: Option<String>,
    #[serde(skip_deserializing, rename = "data_version")]
    data_version: i16,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct CurrentVoter {
    voter_id: i32,
}

fn minus_one() -> i32 {
    -1
}

fn node_id(id: i32) -> Option<NodeId> {
    (id >= 0).then_some(NodeId(id))
}

/// Reads a JSON file; `None` when it is missing or empty.
pub(crate) fn read_json_file<T: DeserializeOwned>(
    disk: Disk,
    dir: &Path,
    name: &str,
) -> Result<Option<T>, Fault> {
    let path = dir.join(name);
    if !disk.exists(&path) {
        return Ok(None);
    }
    let bytes = disk.read(&path).context("read", &path)?;
    if bytes.is_empty() {
        return Ok(None);
    }
    serde_json::from_slice(&bytes).map_err(|source| Fault::State { path, source })
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::testkit::TempDir;

    #[test]
    fn quorum_state_is_written_in_kafkas_format() {
        let election = ElectionState {
            epoch: 2,
            leader: Some(NodeId(1)),
            voted_for: None,
        };
        let format = QuorumStateFormat::Static(vec![NodeId(1)]);
        let state = QuorumState { election, format };
        assert_eq!(
            state.to_json(),
            r#"{"clusterId":"","leaderId":1,"leaderEpoch":2,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1}],"data_version":0}"#
        );
        let format = QuorumStateFormat::Dynamic(DirectoryId(Uuid::ONE));
        let state = QuorumState { election, format };
        assert_eq!(
            state.to_json(),
            r#"{"leaderId":1,"leaderEpoch":2,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#
        );
    }

    #[test]
    fn quorum_state_and_log_start_can_be_written_and_read() {
        let dir = TempDir::new();
        assert_eq!(QuorumState::read(Disk, dir.path()).unwrap(), None);
        let missing = LogStartFile::read(Disk, dir.path()).unwrap();
        assert_eq!(missing, LogStartFile::default());
        let election = ElectionState {
            epoch: 7,
            leader: None,
            voted_for: Some(NodeId(3)),
        };
        let format = QuorumStateFormat::Dynamic(DirectoryId(Uuid::ONE));
        let state = QuorumState { election, format };
        state.write(Disk, dir.path()).unwrap();
        assert_eq!(QuorumState::read(Disk, dir.path()).unwrap(), Some(election));
        let file = LogStartFile {
            current: Some(LogStart::with_offset_as_index(12, 3)),
            pending: None,
        };
        file.write(Disk, dir.path()).unwrap();
        assert_eq!(LogStartFile::read(Disk, dir.path()).unwrap(), file);
    }
}
