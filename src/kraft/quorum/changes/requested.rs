//! Adds and removes a voter at the request of an operator.

use std::time::Duration;

use futures_util::future::join_all;
use openraft::rt::WatchReceiver;

use super::probe::probe;
use super::rules::{Absence, VoterChange, change_in_progress};
use crate::election::action::ResignationCause;
use crate::raft::journal::VotersVersion;
use crate::raft::voter::RunningVoter;
use crate::storage::members::{Member, Members};
use crate::view::QuorumView;
use barnabas_base::NodeId;
use barnabas_metadata::record::Record;
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// The interval at which a change looks at the progress of another controller.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The result of a change that the leader has not refused.
#[derive(Clone, Copy, Debug)]
pub enum ChangeOutcome {
    Committed,
    /// The leader is the voter to remove. It has resigned, and its successor must get the request.
    HandedOver,
}

impl QuorumView {
    /// Executes a change. `commit` passes its record through the active controller. A node that
    /// does not lead returns NOT_LEADER_OR_FOLLOWER.
    pub async fn change_voters<F: Future<Output = Result<(), Refusal>>>(
        &self,
        change: &VoterChange,
        commit: impl FnOnce(Record) -> F,
    ) -> Result<ChangeOutcome, Refusal> {
        let running = self.voter.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let version = running.proposals.voters_version();
        let version = version.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let settings = &self.shared.settings;
        change.validate(settings.connector.listener_name())?;

        // Only one change runs at a time, and only after the previous one is committed. Two changes
        // of one voter each could otherwise add up to two majorities without a common voter.
        let _turn = running
            .change
            .try_acquire()
            .map_err(|_| change_in_progress())?;
        let voters = self.committed_voters(version)?;
        let next = change.apply(&voters, self.kraft_version())?;
        let absent = self.absent_voters(running, change, &next).await;
        change.check_presence(&next, &absent)?;
        let voter = change.voter().id;
        if voter == settings.node_id {
            let is_present = |id: &NodeId| absent.iter().all(|(other, _)| other != id);
            let successors: Vec<_> = next.voter_ids().map(NodeId).filter(is_present).collect();
            self.hand_over(running, version, &successors).await;
            return Ok(ChangeOutcome::HandedOver);
        }
        let is_running = running.peers.activity(voter).failure.is_none();
        if matches!(change, VoterChange::Add(..)) {
            // The new voter has just responded to the probe. Without a recorded response it would
            // count as silent since this leader's election, and the leader could resign for lack of
            // a majority.
            running.peers.record_response(voter);
        }
        commit(version.change_record(&next)).await?;
        if matches!(change, VoterChange::Remove(_)) && is_running {
            // Give the removed voter time to fetch the record of its removal. Once it has that, the
            // operator can restart it as a broker.
            let end = *self.shared.high_watermark.borrow();
            let has_record = || self.shared.observers.lock().fetch_offset(voter) >= Some(end);
            self.wait_briefly(has_record).await;
        }
        Ok(ChangeOutcome::Committed)
    }

    /// The voters of this version, unless their record still waits for its commit.
    pub(super) fn committed_voters(&self, version: VotersVersion) -> Result<Members, Refusal> {
        if version.is_committed(*self.shared.high_watermark.borrow()) {
            Ok(self.shared.voters.borrow().members.clone())
        } else {
            Err(change_in_progress())
        }
    }

    /// Probes the voters of `next` other than this node, and returns those that cannot take part.
    async fn absent_voters(
        &self,
        running: &RunningVoter,
        change: &VoterChange,
        next: &Members,
    ) -> Vec<(NodeId, Absence)> {
        let others = next.nodes().map(|(id, member)| (NodeId(*id), member));
        let others = others.filter(|(id, _)| *id != self.shared.settings.node_id);
        let probes: Vec<_> = others
            .map(|(id, member)| async move {
                let result = if id == change.voter().id {
                    self.wait_for_new_voter(running, id, member).await
                } else {
                    probe(&running.peers, id, member).await.map(drop)
                };
                Some((id, result.err()?))
            })
            .collect();
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// Gives a controller that has just started the time of one request to copy the log.
    async fn wait_for_new_voter(
        &self,
        running: &RunningVoter,
        id: NodeId,
        member: &Member,
    ) -> Result<(), Absence> {
        let committed = *self.shared.high_watermark.borrow();
        let deadline = clock::now() + self.timeouts().request;
        loop {
            let absence = match probe(&running.peers, id, member).await {
                Ok(end_offset) if end_offset >= committed => return Ok(()),
                Ok(_) => Absence::Lagging,
                Err(absence) => absence,
            };
            if clock::now() >= deadline {
                return Err(absence);
            }
            clock::sleep(5 * POLL_INTERVAL).await;
        }
    }

    /// Resigns, so that the next leader executes the removal of this voter. If this voter appended
    /// its own removal and then crashed, it could have the only copy of that record. It could then
    /// neither stand for election, being no voter, nor vote for the others, whose logs are shorter.
    async fn hand_over(&self, running: &RunningVoter, led: VotersVersion, successors: &[NodeId]) {
        let Some(&successor) = successors.first() else {
            return;
        };
        let has_whole_log = || {
            let last = running.raft.metrics().borrow_watched().last_log_index;
            running.matched_indexes().get(&successor.0).copied() >= last
        };
        self.wait_briefly(has_whole_log).await;
        let elections = &running.elections;
        elections.resign_soon(led.epoch, ResignationCause::Removal);
        let leadership = self.leadership();
        self.wait_briefly(|| leadership.borrow().epoch.0 > led.epoch)
            .await;
    }

    /// Waits for a condition, but at most for the time of one request.
    async fn wait_briefly(&self, condition: impl Fn() -> bool) {
        let deadline = clock::now() + self.timeouts().request;
        while !condition() && clock::now() < deadline {
            clock::sleep(POLL_INTERVAL).await;
        }
    }
}
