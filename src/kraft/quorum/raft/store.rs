//! The log storage for openraft: entries and the vote.
//!
//! - `append` returns after the sync. openraft would otherwise go on, and could apply an entry that
//!   only other voters have synced. A restart would then find a committed offset beyond the log.
//! - `save_vote` syncs the log, then writes and syncs the vote, before it returns.
//! - After a restart, the vote of an elected leader for itself counts as uncommitted. Otherwise
//!   openraft would lead on in the same term without a LeaderChange batch. The next election uses
//!   the next term.
//! - Every storage error is final: it stops the quorum and with it the node.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogIdOptionExt, LogState, OptionalSend, RaftLogReader};
use tokio::sync::oneshot;

use super::entry::{Entry, EntryContent, EntryId, Proposal, RaftTypes, epoch_of, log_id, term_of};
use super::errors::storage_result;
use super::vote::{Ballot, Vote};
use crate::fault::{Fault, IoContext};
use crate::shared::Shared;
use crate::storage::control;
use crate::storage::log::{IndexAndEpoch, MetadataLog};
use crate::storage::state_files::{
    ElectionState, LogStart, LogStartFile, QuorumState, QuorumStateFormat,
};
use crate::storage::voter_state::VoterState;
use barnabas_base::NodeId;
use barnabas_base::invariant::Invariant;
use barnabas_os::clock;
use barnabas_protocol::codec::RawTaggedFields;
use barnabas_protocol::records::batch::Batch;

/// The maximum size of the entries in one request to a voter, unless a single entry is larger.
const REPLICATE_BYTES: usize = 1 << 20;

#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
    /// The vote from `quorum-state` at startup, with an epoch not below that of the last batch.
    initial_election: ElectionState,
}

impl LogStore {
    pub(crate) fn new(shared: Arc<Shared>, initial_election: ElectionState) -> Self {
        Self {
            shared,
            initial_election,
        }
    }

    fn read_entries(&self, from: u64, until: u64, bytes_max: usize) -> Result<Vec<Entry>, Fault> {
        let log = self.shared.log.lock();
        let start = from.max(log.log_start().index);
        let batches = log.read(start, until, bytes_max)?;
        drop(log);
        let entries = (start..).zip(batches).map(|(index, (place, bytes))| {
            let members = Batch::parse(&bytes).ok();
            let members = members.and_then(|batch| control::membership_in(&batch));
            Entry {
                id: log_id(place.epoch, index),
                content: EntryContent::Stored(bytes, members),
            }
        });
        Ok(entries.collect())
    }

    fn append_entries(&self, entries: impl Iterator<Item = Entry>) -> Result<(), Fault> {
        let mut log = self.shared.log.lock();
        for entry in entries {
            Invariant::AppendContinuesLog
                .check_equal(log.next_index().cast_signed(), entry.id.index.cast_signed())?;

            // The state files must exist before the batch that adds a second voter does. A restart
            // would otherwise find several voters, but no origin and no committed offset.
            if entry
                .get_membership()
                .is_some_and(|it| it.voter_ids().count() > 1)
            {
                self.leave_single_voter_state(&log)?;
            }
            let is_received = matches!(entry.content, EntryContent::Stored(..));
            let start = log.end_offset();
            let bytes = self.complete_batch(&log, entry);
            log.append(&bytes)?;
            let records = log.end_offset().abs_diff(start);
            let mut counts = self.shared.counts();
            if is_received {
                counts.fetched_records += records
            } else {
                counts.appended_records += records
            }
        }
        self.shared.publish_voters(&log);
        let log_end = &self.shared.kafka_voters.log_end;
        log_end.send_replace(log.end_offset());
        Ok(())
    }

    /// Creates the files of `VoterState`, which a single voter does not have, before it adds a
    /// second voter.
    fn leave_single_voter_state(&self, log: &MetadataLog) -> Result<(), Fault> {
        let Shared {
            settings,
            disk,
            dir,
            ..
        } = &*self.shared;
        let mut state = self.shared.voter_state.lock();
        if state.is_of_single_voter() {
            *state = VoterState::before_second_voter(settings, *disk, dir, log)?;
        }
        Ok(())
    }

    /// Returns the complete batch of an entry, with its offset and leader epoch.
    fn complete_batch(&self, log: &MetadataLog, entry: Entry) -> Vec<u8> {
        let epoch = epoch_of(entry.id.leader_id.term);
        let now_ms = clock::wall_ms();
        let mut batch = match entry.content {
            EntryContent::Stored(bytes, _) => return bytes.into(),
            EntryContent::Blank => {
                let leader = self.shared.settings.node_id.0;
                let version = log.lacks_initial_voters().then(|| log.kraft_version());
                control::leader_change_batch(leader, log.members(), version, now_ms)
            }
            EntryContent::Membership(members) => {
                control::membership_batch(&members, log.kraft_version(), now_ms)
            }
            EntryContent::Proposed(proposal) => {
                batch_or_no_op(proposal, epoch, log.end_offset(), now_ms)
            }
        };
        control::set_offset_and_epoch(&mut batch, log.end_offset(), epoch);
        batch
    }

    fn write_vote(&self, vote: &Vote) -> Result<(), Fault> {
        let log = self.shared.log.lock();
        let election = election_from_vote(vote);
        let format =
            QuorumStateFormat::for_kraft_version(log.kraft_version(), &self.shared.settings);
        let state = QuorumState { election, format };
        if self.shared.is_only_voter() {
            // No other voter depends on the vote of a single voter. Its epoch is final once the
            // LeaderChange batch is durable, and an older `quorum-state` never overrides the log.
            // So the file is written after that batch, and nothing waits for it.
            *self.shared.deferred_vote.lock() = election.leader.map(|_| state);
            return Ok(());
        }

        // openraft requires that writes become durable in their order, across the log and the vote.
        // Earlier appends may still be waiting for the flusher, so the log is synced first.
        let Shared { disk, dir, .. } = &*self.shared;
        log.sync()?;
        state.write(*disk, dir)
    }

    /// Makes the flusher write the deferred vote of a single voter.
    fn write_deferred_vote(&self) {
        let Some(state) = self.shared.deferred_vote.lock().take() else {
            return;
        };
        let shared = Arc::clone(&self.shared);
        self.shared.flusher.run_later(Box::new(move || {
            if let Err(fault) = state.write(shared.disk, &shared.dir) {
                shared.report_fault(fault);
            }
        }));
    }

    /// Waits until the flusher has synced all appended batches.
    async fn sync(&self) -> Result<(), Fault> {
        let file = self.shared.log.lock().newest_file();
        let (done, synced) = oneshot::channel();
        // Sending fails if the quorum has stopped meanwhile.
        let report = Box::new(move |result| drop(done.send(result)));
        self.shared.flusher.sync_later(file, report);
        self.write_deferred_vote();
        let result = synced.await.map_err(|_| Fault::Ended)?;
        result.context("sync", &self.shared.dir)
    }

    /// Moves the log start past `last_purged`.
    fn purge_until(&self, last_purged: EntryId) -> Result<(), Fault> {
        let mut log = self.shared.log.lock();
        let Shared { disk, dir, .. } = &*self.shared;
        let end = log.end_offset();
        let offset = log.end_offset_of(last_purged.index);
        let log_start = LogStart {
            index: last_purged.index + 1,
            offset: offset.ok_or(Fault::Misplaced { end })?,
            epoch: epoch_of(last_purged.leader_id.term),
        };
        // The start is stored first, so that a restart never looks for batches in deleted segments.
        let mut file = LogStartFile::read(*disk, dir)?;
        file.current = Some(log_start);
        file.write(*disk, dir)?;
        log.purge(log_start)
    }
}

/// Empties a log that ends before `last`, the last entry of a received snapshot, and lets it start
/// after that entry.
///
/// openraft would purge such a log only after the state machine has recorded the snapshot as
/// committed, which already needs the new log and its voters. `pending` stays in the file until the
/// old log is gone, which lets a restart finish the job.
pub(crate) fn replace_log_before(shared: &Shared, last: EntryId) -> Result<(), Fault> {
    let _operation = shared.watch.begin();
    let mut log = shared.log.lock();
    if last.index < log.next_index() {
        return Ok(());
    }
    let Some((log_start, voters)) = shared.pending_install.lock().take() else {
        let start = log.end_offset();
        return Err(Fault::NoSnapshot { start });
    };
    let Shared { disk, dir, .. } = shared;
    let mut file = LogStartFile {
        current: Some(log_start),
        pending: Some(log_start),
    };
    file.write(*disk, dir)?;
    log.reset(log_start, voters)?;
    shared.publish_voters(&log);
    file.pending = None;
    file.write(*disk, dir)
}

/// Returns the proposed batch, or a no-op batch if this node's earlier leadership proposed it.
fn batch_or_no_op(proposal: Proposal, epoch: i32, end_offset: i64, now_ms: i64) -> Vec<u8> {
    // Metadata records can contain their own offset, so a batch is valid only at the offset for
    // which it was built. A record of the voters has no such dependency, and must not be replaced,
    // because openraft has already adopted those voters.
    if proposal.epoch == epoch && (proposal.base_offset == end_offset || proposal.voters.is_some())
    {
        return proposal.batch;
    }
    proposal.stale.set();
    control::no_op_batch(RawTaggedFields::default(), now_ms)
}

impl RaftLogReader<RaftTypes> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let until = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(until) => *until,
            Bound::Unbounded => u64::MAX,
        };
        let entries = self.read_entries(from, until, usize::MAX);
        storage_result(&self.shared, entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let entries = self.read_entries(start, end, REPLICATE_BYTES);
        storage_result(&self.shared, entries)
    }

    /// openraft calls this only at its start.
    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let node = self.shared.settings.node_id;
        Ok(Some(restored_vote(self.initial_election, node)))
    }
}

impl RaftLogStorage<RaftTypes> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<RaftTypes>> {
        let log = self.shared.log.lock();
        let id = |it: IndexAndEpoch| log_id(it.epoch, it.index);
        Ok(LogState {
            last_purged_log_id: log.purged_index_and_epoch().map(id),
            last_log_id: log.last_index_and_epoch().map(id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let _operation = self.shared.watch.begin();
        storage_result(&self.shared, self.write_vote(vote))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let _operation = self.shared.watch.begin_owned();
        let appended = self.append_entries(entries.into_iter());
        storage_result(&self.shared, appended)?;
        storage_result(&self.shared, self.sync().await)?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last_kept: Option<EntryId>) -> io::Result<()> {
        let from = last_kept.next_index();
        let _operation = self.shared.watch.begin();
        let mut log = self.shared.log.lock();
        if let Some(first) = log.position_of(from) {
            let applied = *self.shared.high_watermark.borrow();
            let checked = Invariant::AppliedEntriesStay.check_order(applied, first.last_offset);
            storage_result(&self.shared, checked.map_err(Fault::from))?;
        }
        let truncated = log.truncate(from);
        self.shared.publish_voters(&log);
        storage_result(&self.shared, truncated)
    }

    async fn purge(&mut self, until: EntryId) -> io::Result<()> {
        let _operation = self.shared.watch.begin();
        storage_result(&self.shared, self.purge_until(until))
    }
}

/// Converts openraft's vote: a committed vote names an accepted leader, an uncommitted one the
/// candidate that this node voted for.
pub(crate) fn election_from_vote(vote: &Vote) -> ElectionState {
    let candidate = vote.leader_id.candidate();
    ElectionState {
        epoch: epoch_of(vote.leader_id.term),
        leader: candidate.filter(|_| vote.committed),
        voted_for: candidate.filter(|_| !vote.committed),
    }
}

/// Returns the vote with which openraft starts after a restart.
pub(crate) fn restored_vote(election: ElectionState, node: NodeId) -> Vote {
    let candidate = election.leader.or(election.voted_for);
    Vote {
        leader_id: Ballot::in_term(term_of(election.epoch), candidate),
        committed: election.leader.is_some_and(|leader| leader != node),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_survives_a_restart_except_this_nodes_own_leadership() {
        for (node, committed) in [(2, true), (2, false)] {
            let mut vote = Vote::new(7, node);
            vote.committed = committed;
            assert_eq!(restored_vote(election_from_vote(&vote), NodeId(1)), vote);
        }
        let own = restored_vote(election_from_vote(&Vote::new_committed(7, 1)), NodeId(1));
        assert_eq!(own, Vote::new(7, 1));
        let vote = restored_vote(ElectionState::in_epoch(7), NodeId(1));
        assert_eq!(vote.leader_id, Ballot::in_term(7, None));
    }
}
