//! The voters and the kraft.version at each point of the metadata log
//! (KRaftControlRecordStateMachine).
//!
//! A batch changes both as soon as it is appended, so a truncation must undo the change, and a
//! snapshot must not include a change that follows it.

use std::sync::Arc;
use std::sync::atomic::{AtomicI16, Ordering};

use super::control;
use super::members::Members;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::control::ControlRecord;

/// The voters and the kraft.version at one point of the log, such as the end of a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct VoterInfo {
    pub(crate) voters: Members,
    /// Whether the voters come from the log or a snapshot instead of the configuration.
    pub(crate) from_records: bool,
    pub(crate) kraft_version: i16,
}

/// The changes of the voters and of the kraft.version since the log start.
#[derive(Debug)]
pub(crate) struct VoterHistory {
    at_log_start: VoterInfo,
    /// The Raft index of each batch with a change, and the state after that batch.
    changes: Vec<(u64, VoterInfo)>,
    /// The newest kraft.version, for readers that do not lock the log.
    shared_kraft_version: Arc<AtomicI16>,
}

impl VoterHistory {
    pub(crate) fn new(at_log_start: VoterInfo) -> Self {
        Self {
            shared_kraft_version: Arc::new(at_log_start.kraft_version.into()),
            at_log_start,
            changes: Vec::new(),
        }
    }

    pub(crate) fn newest(&self) -> &VoterInfo {
        let (_, info) = self.at(Some(u64::MAX));
        info
    }

    /// Returns the state as of this Raft index, and the index of the batch that has led to it.
    pub(crate) fn at(&self, index: Option<u64>) -> (Option<u64>, &VoterInfo) {
        let mut newest_first = self.changes.iter().rev();
        match newest_first.find(|(at, _)| Some(*at) <= index) {
            Some((at, info)) => (Some(*at), info),
            None => (None, &self.at_log_start),
        }
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    pub(crate) fn shared_kraft_version(&self) -> Arc<AtomicI16> {
        Arc::clone(&self.shared_kraft_version)
    }

    /// Records the change in the batch with this Raft index, if it has one.
    pub(crate) fn append(&mut self, index: u64, batch: &Batch<'_>) {
        let voters = control::membership_in(batch);
        let mut version = None;
        for record in control::control_records(batch) {
            if let ControlRecord::KraftVersion(level) = record {
                version = Some(level);
            }
        }
        if voters.is_none() && version.is_none() {
            return;
        }
        let before = self.newest();
        let after = VoterInfo {
            from_records: before.from_records || voters.is_some(),
            voters: voters.unwrap_or_else(|| before.voters.clone()),
            kraft_version: version.unwrap_or(before.kraft_version),
        };
        self.changes.push((index, after));
        self.share_kraft_version();
    }

    /// Undoes the changes from this Raft index on.
    pub(crate) fn truncate(&mut self, index: u64) {
        self.changes.retain(|(at, _)| *at < index);
        self.share_kraft_version();
    }

    /// Starts again for an empty log.
    pub(crate) fn reset(&mut self, at_log_start: VoterInfo) {
        self.at_log_start = at_log_start;
        self.truncate(0);
    }

    /// Moves the log start to the batch with the Raft index `first`, which becomes `new_index`.
    pub(crate) fn move_start(&mut self, first: u64, new_index: u64) {
        let old = self.changes.partition_point(|(at, _)| *at < first);
        if let Some((_, info)) = self.changes.drain(..old).next_back() {
            self.at_log_start = info;
        }
        for (at, _) in &mut self.changes {
            *at = *at - first + new_index;
        }
    }

    fn share_kraft_version(&self) {
        let version = self.newest().kraft_version;
        self.shared_kraft_version.store(version, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::members::static_members;
    use barnabas_base::NodeId;

    /// Three configured voters, of which the batch with index 5 records two at kraft.version 1.
    fn upgraded_at_index_5() -> VoterHistory {
        let mut history = VoterHistory::new(VoterInfo {
            voters: static_members(&[1, 2, 3].map(NodeId)),
            from_records: false,
            kraft_version: 0,
        });
        let recorded = static_members(&[1, 2].map(NodeId));
        let batch = control::leader_change_batch(1, &recorded, Some(1), 0);
        history.append(5, &Batch::parse(&batch).unwrap());
        history
    }

    fn summary(info: &VoterInfo) -> (usize, bool, i16) {
        let count = info.voters.voter_ids().count();
        (count, info.from_records, info.kraft_version)
    }

    #[test]
    fn a_truncation_undoes_an_upgrade() {
        let mut history = upgraded_at_index_5();
        let shared = history.shared_kraft_version();
        history.truncate(6);
        assert_eq!(summary(history.newest()), (2, true, 1));
        assert_eq!(shared.load(Ordering::Acquire), 1);
        history.truncate(5);
        assert_eq!(summary(history.newest()), (3, false, 0));
        assert_eq!(shared.load(Ordering::Acquire), 0);
    }

    #[test]
    fn the_state_before_an_upgrade_lasts_until_the_log_start_passes_it() {
        let mut history = upgraded_at_index_5();
        history.move_start(3, 10);
        assert_eq!(summary(history.at(Some(11)).1), (3, false, 0));
        assert_eq!(history.at(Some(12)).0, Some(12));
        history.move_start(13, 13);
        assert_eq!(summary(history.at(None).1), (2, true, 1));
    }
}
