//! Reads the voters with which a metadata log was written, before the log is opened. Nothing is
//! written or repaired here, so a node that must not start leaves its directory as it was.

use std::collections::BTreeSet;
use std::path::Path;

use super::control;
use super::members::Members;
use super::open::PARTITION_DIR;
use super::scan;
use super::snapshot;
use super::state_files::QuorumState;
use super::voter_state::VoterFile;
use crate::fault::Fault;
use crate::second_cluster;
use barnabas_base::NodeId;
use barnabas_metadata::record::Record;
use barnabas_os::disk::Disk;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::control::ControlRecord;

/// The ids of voters.
pub type VoterIds = BTreeSet<NodeId>;

/// What a metadata directory contains about the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredVoters {
    /// The log has no batch and no snapshot.
    EmptyLog,
    /// The log or a snapshot has a voter set (kraft.version 1), which no option replaces.
    Recorded(VoterIds),
    /// The voters came from `controller.quorum.voters` (kraft.version 0).
    Configured {
        /// The voters in `quorum-state`; without that file, those of the newest leader.
        voters: VoterIds,
        /// The voters of the leader of this node's epoch, if that leader has several. They differ
        /// from `voters` if this node joined with a wrong list.
        of_leader: Option<VoterIds>,
        /// Whether an earlier leader had a voter that is not in `voters`.
        had_others: bool,
    },
    /// Only a snapshot is left, as on a broker. It names the controllers that have registered.
    Registered(VoterIds),
    /// This controller has observed a quorum whose log has no voter set.
    Observed,
}

impl StoredVoters {
    /// Reads the voters of the metadata log in `metadata_dir`. If `quorum-state` has the `expected`
    /// voters, as at nearly every start of a controller, the log is not read. The log of a second
    /// cluster is refused, because its voter belongs to another quorum.
    pub fn read(
        disk: Disk,
        metadata_dir: &Path,
        expected: Option<&VoterIds>,
    ) -> Result<Self, Fault> {
        let dir = metadata_dir.join(PARTITION_DIR);
        if !disk.exists(&dir) {
            return Ok(Self::EmptyLog);
        }
        second_cluster::check_directory(disk, &dir)?;
        let state = QuorumState::read_voters(disk, &dir)?;
        // The voters in the log may have changed since the last vote.
        let is_dynamic = VoterFile::read(disk, &dir)?.is_bound_to_directory;
        let expected = expected.filter(|_| !is_dynamic);
        if let Some((_, voters)) = state.as_ref().filter(|(_, it)| Some(it) == expected) {
            return Ok(Self::Configured {
                voters: voters.clone(),
                of_leader: None,
                had_others: false,
            });
        }
        let log = LogSummary::read(disk, &dir)?;
        if let Some(voters) = log.recorded {
            return Ok(Self::Recorded(voters));
        }
        if !log.has_records {
            return Ok(Self::EmptyLog);
        }
        if is_dynamic {
            return Ok(Self::Observed);
        }
        let Some((epoch, voters)) = state.or_else(|| log.newest_leader.clone()) else {
            return Ok(Self::Registered(log.registered));
        };
        let leader = log.newest_leader;
        let leader = leader.filter(|(since, voters)| *since >= epoch && voters.len() > 1);
        Ok(Self::Configured {
            of_leader: leader.map(|(_, voters)| voters),
            had_others: !log.of_all_leaders.is_subset(&voters),
            voters,
        })
    }
}

/// Whether one of several controllers has last written the metadata log in `metadata_dir`.
pub fn is_log_of_controller(disk: Disk, metadata_dir: &Path) -> bool {
    VoterFile::exists(disk, &metadata_dir.join(PARTITION_DIR))
}

/// What the newest snapshot and the segments that a start loads contain about the voters.
#[derive(Default)]
struct LogSummary {
    has_records: bool,
    snapshot_end: i64,
    recorded: Option<VoterIds>,
    /// The epoch and the voters of the newest LeaderChange record.
    newest_leader: Option<(i32, VoterIds)>,
    /// The voters that any LeaderChange record names.
    of_all_leaders: VoterIds,
    registered: VoterIds,
}

impl LogSummary {
    fn read(disk: Disk, dir: &Path) -> Result<Self, Fault> {
        let mut summary = Self::default();
        let newest = snapshot::list(disk, dir)?.pop();
        if let Some(id) = newest {
            let content = snapshot::read(disk, dir, id)?;
            summary.has_records = id.end_offset > 0;
            summary.snapshot_end = id.end_offset;
            summary.recorded = content.members.as_ref().map(voter_ids);
            for record in &content.records {
                if let Record::RegisterController(controller) = record {
                    summary.registered.insert(controller.controller_id);
                }
            }
        }
        let from = newest.unwrap_or_default();
        scan::for_each_stored_batch(disk, dir, from, |batch| summary.add(batch))?;
        Ok(summary)
    }

    fn add(&mut self, batch: &Batch<'_>) {
        self.has_records = true;
        if batch.header.base_offset >= self.snapshot_end
            && let Some(members) = control::membership_in(batch)
        {
            self.recorded = Some(voter_ids(&members));
        }
        for record in control::control_records(batch) {
            if let ControlRecord::LeaderChange(change) = record {
                let voters: VoterIds = change.voters.iter().map(|it| NodeId(it.id)).collect();
                self.of_all_leaders.extend(&voters);
                self.newest_leader = Some((batch.header.partition_leader_epoch, voters));
            }
        }
    }
}

fn voter_ids(members: &Members) -> VoterIds {
    members.voter_ids().map(NodeId).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::members::static_members;
    use crate::storage::segment::file_name;
    use crate::storage::state_files::{ElectionState, QuorumStateFormat};
    use barnabas_os::testkit::TempDir;

    fn ids(ids: &[i32]) -> VoterIds {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Reads a log with a leader for each list of voters, and `quorum-state` with epoch and voters.
    fn read(
        leaders: &[&[i32]],
        version: Option<i16>,
        state: Option<(i32, &[i32])>,
    ) -> StoredVoters {
        let scratch = TempDir::new();
        let dir = scratch.path().join(PARTITION_DIR);
        Disk.create_dir_all(&dir).unwrap();
        let mut log = Vec::new();
        let mut offset = 0;
        for (epoch, voters) in (1..).zip(leaders) {
            let members = static_members(&Vec::from_iter(ids(voters)));
            let mut batch = control::leader_change_batch(voters[0], &members, version, 0);
            control::set_offset_and_epoch(&mut batch, offset, epoch);
            offset = Batch::parse(&batch).unwrap().header.next_offset();
            log.extend(batch);
        }
        let segment = dir.join(file_name(0, "log"));
        Disk.write_atomically(&segment, &log).unwrap();
        if let Some((epoch, voters)) = state {
            let state = QuorumState {
                election: ElectionState::in_epoch(epoch),
                format: QuorumStateFormat::Static(Vec::from_iter(ids(voters))),
            };
            state.write(Disk, &dir).unwrap();
        }
        StoredVoters::read(Disk, scratch.path(), None).unwrap()
    }

    fn configured(voters: &[i32], of_leader: Option<&[i32]>, had_others: bool) -> StoredVoters {
        StoredVoters::Configured {
            voters: ids(voters),
            of_leader: of_leader.map(ids),
            had_others,
        }
    }

    #[test]
    fn a_vote_without_a_batch_binds_to_no_voters() {
        assert_eq!(read(&[], None, Some((1, &[1, 2]))), StoredVoters::EmptyLog);
    }

    #[test]
    fn the_newest_leader_replaces_a_missing_quorum_state() {
        let all: &[i32] = &[1, 2, 3];
        let stored = read(&[&[1], all], None, None);
        assert_eq!(stored, configured(all, Some(all), false));
    }

    #[test]
    fn quorum_state_takes_precedence_over_earlier_leaders() {
        let all: &[i32] = &[1, 2, 3];
        let grown = read(&[&[1]], None, Some((1, all)));
        assert_eq!(grown, configured(all, None, false));
        let reduced = read(&[all], None, Some((2, &[1])));
        assert_eq!(reduced, configured(&[1], None, true));
    }

    #[test]
    fn a_voter_set_in_the_log_takes_precedence_over_quorum_state() {
        let stored = read(&[&[1, 2]], Some(1), Some((1, &[1])));
        assert_eq!(stored, StoredVoters::Recorded(ids(&[1, 2])));
    }
}
