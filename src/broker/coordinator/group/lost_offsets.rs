//! Decides whether an offset commit refers to records that were lost in an unclean election.
//! `docs/internals/crashes.md` has an example.
//!
//! New records get the offsets of lost ones. A commit beyond the surviving records is therefore
//! either a position in the new records, which is valid, or one in the lost records, from which the
//! group would skip new ones. It counts as lost in these cases:
//!
//! | the commit | which commits are lowered |
//! |---|---|
//! | lies beyond the end of the log | all |
//! | names a leader epoch from before the election | the first and its repetitions, since some clients never update the epoch |
//! | names no epoch, and comes from a member that is known to be ahead | in a classic group, all until it has rebalanced; otherwise the first and its repetitions |
//!
//! A member is known to be *ahead* if its group's stored offset is beyond the surviving records,
//! and the member has not fetched that offset since the election. A client without a membership
//! never counts as ahead, because its commit looks like a reset by an operator.
//!
//! Such a commit is stored as one from before the election, so `lost_tails` lowers it whenever it
//! is fetched. If the judgment is wrong, the next commit replaces it, and at worst records are read
//! twice.

use std::sync::Arc;

use super::machine::{EventContext, GroupMachine};
use super::requests::{CommitOffsets, CommittedPartition, FetchOffsets, FetchedTopic, Loss};
use super::state::classic::ClassicGroupState;
use super::state::group::Group;
use super::state::offsets::{SinceLoss, StoredOffset};
use super::state::rebalance::{Cause, Reason};
use barnabas_base::LeaderEpoch;
use barnabas_base::logging::warn;
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::coordinator::lost_tails";

/// A partition whose commit counts as lost.
pub(super) struct LoweredCommit {
    topic: Arc<str>,
    partition: i32,
    since_loss: SinceLoss,
}

/// How the sender of a commit takes part in its group.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Committer {
    /// A member that fetches its offsets in each generation.
    ClassicMember,
    /// A member of a consumer group or a streams group, which keeps its position in a rebalance.
    OtherMember,
    /// A client without a membership, such as a tool or a consumer that assigns its own partitions.
    Outsider,
}

/// Whether a commit beyond the surviving records is a position in new records or in lost ones.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Valid,
    /// The commit itself shows that it is a position in lost records.
    Lost,
    /// Only the group's earlier commit suggests that.
    ProbablyLost,
}

impl GroupMachine {
    /// Marks the offsets of a request that lie in lost records, and rebalances a classic group
    /// whose member has not noticed the loss. The caller passes the result to [`Self::remember`].
    pub(super) fn lower_commits_of_lost_records(
        &mut self,
        ctx: &mut EventContext,
        req: &mut CommitOffsets,
    ) -> Result<Vec<LoweredCommit>, ErrorCode> {
        let mut lowered = Vec::new();
        let mut partitions = req.topics.iter().flat_map(|it| &it.partitions);
        if partitions.all(|it| it.loss.is_none()) {
            return Ok(lowered);
        }
        let committer = self.committer(req);
        let is_transactional = req.producer.is_some();
        let mut needs_rebalance = false;
        let mut refusal = None;
        for topic in &mut req.topics {
            for commit in &mut topic.partitions {
                let Some(loss) = commit.loss.take() else {
                    continue;
                };
                if (0..=loss.surviving_end).contains(&commit.offset) {
                    // This offset is within the surviving records, and needs no lowering. But it
                    // does not show that the client has noticed the loss either. So it is stored as
                    // one from before the election, and the next commit is checked too.
                    commit.current_leader_epoch = loss.election.previous_epoch();
                    continue;
                }
                let stored = self.offsets.get(&req.group, &topic.name, commit.partition);
                let stored = stored.filter(|it| !it.is_stale(topic.id));
                let epoch = stated_epoch(commit, committer, is_transactional);
                let verdict = judge(commit.offset, epoch, &loss, stored, committer);
                if verdict == Verdict::Valid {
                    continue;
                }
                let mut since_loss = stored.map(|it| it.since_loss).unwrap_or_default();
                if !since_loss.has_lowered_commit {
                    warn!(
                        group = &*req.group,
                        partition = %format_args!("{}-{}", topic.name, commit.partition),
                        committed = commit.offset,
                        end = loss.surviving_end,
                        "a commit lies beyond a loss of records, and is lowered to the first new record"
                    );
                }
                since_loss.has_lowered_commit = true;
                // A rebalance makes the members fetch their offsets, and so move back to the first
                // new record. A client that tracks leader epochs detects the truncation without
                // that.
                needs_rebalance |= committer == Committer::ClassicMember
                    && epoch.is_none()
                    && !since_loss.is_fetched;
                if verdict == Verdict::ProbablyLost && is_transactional {
                    // If the position is valid after all, the transaction would commit its results
                    // without it, and process the records twice. So it has to abort.
                    refusal = Some(ErrorCode::IllegalGeneration);
                } else if commit.offset < 0 {
                    // A negative offset cannot be lowered, and would erase the position of the
                    // group.
                    refusal = Some(ErrorCode::RebalanceInProgress);
                }
                commit.current_leader_epoch = loss.election.previous_epoch();
                lowered.push(LoweredCommit {
                    topic: topic.name.clone(),
                    partition: commit.partition,
                    since_loss,
                });
            }
        }
        let state = self.classic(&req.group).map(|it| it.state);
        if needs_rebalance && state == Some(ClassicGroupState::Stable) {
            self.log_cause(ctx, &req.group, &Cause::new(Reason::RecordsLost));
            self.prepare_rebalance(ctx, &req.group);
        }
        if let Some(code) = refusal {
            self.remember(req, lowered);
            return Err(code);
        }
        Ok(lowered)
    }

    /// Records in the stored offsets that these commits were lowered or refused, which changes how
    /// the next commit is judged.
    pub(super) fn remember(&mut self, req: &CommitOffsets, lowered: Vec<LoweredCommit>) {
        let offsets = &mut self.offsets;
        for commit in lowered {
            if let Some(stored) = offsets.get_mut(&req.group, &commit.topic, commit.partition) {
                stored.since_loss = commit.since_loss;
            }
            // The pending offset replaces the stored one when its transaction commits.
            if let Some(producer) = req.producer
                && let Some(pending) =
                    offsets.pending_mut(producer.id, &req.group, &commit.topic, commit.partition)
            {
                pending.since_loss = commit.since_loss;
            }
        }
    }

    /// Records that a member has fetched its offsets, and so continues at the lowered ones. Fetches
    /// of a classic group do not count, because they do not name their sender; see
    /// [`Self::mark_all_fetched`].
    pub(super) fn mark_fetched(&mut self, req: &FetchOffsets, fetched: &[FetchedTopic]) {
        // A fetch of all topics probably comes from a monitoring tool, since consumers name their
        // partitions.
        if req.topics.is_none() || matches!(self.groups.get(&req.group), Some(Group::Classic(_))) {
            return;
        }
        for topic in fetched {
            for (index, offset) in &topic.partitions {
                if offset.as_ref().is_ok_and(|it| it.next_election.is_some())
                    && let Some(stored) = self.offsets.get_mut(&req.group, &topic.name, *index)
                {
                    stored.since_loss.is_fetched = true;
                }
            }
        }
    }

    /// Records that a classic group begins a new generation, in which all members fetch their
    /// offsets.
    pub(super) fn mark_all_fetched(&mut self, group: &str) {
        let image = (self.settings.view)().image;
        for (name, offsets) in self.offsets.committed.get_mut(group).into_iter().flatten() {
            let Some(topic) = image.topics.topic_by_name(name) else {
                continue;
            };
            for (index, stored) in offsets {
                let partition = topic.partitions.get(index);
                if partition.is_some_and(|it| stored.next_election(it).is_some()) {
                    stored.since_loss.is_fetched = true;
                }
            }
        }
    }

    /// Classifies the sender of a commit.
    fn committer(&self, req: &CommitOffsets) -> Committer {
        let Some(group) = self.groups.get(&req.group).filter(|it| !it.is_empty()) else {
            return Committer::Outsider;
        };
        // Before version 3, the commit of a transaction cannot name its member.
        if req.generation < 0 && req.producer.is_none() {
            Committer::Outsider
        } else if matches!(group, Group::Classic(_)) {
            Committer::ClassicMember
        } else {
            Committer::OtherMember
        }
    }
}

/// Judges a commit outside of the surviving records. `stored` is the offset that it replaces, which
/// counts as one from before the election.
fn judge(
    offset: i64,
    epoch: Option<LeaderEpoch>,
    loss: &Loss,
    stored: Option<&StoredOffset>,
    committer: Committer,
) -> Verdict {
    if loss.log_end.is_some_and(|end| offset > end) {
        return Verdict::Lost;
    }
    let is_first_or_repeated =
        stored.is_none_or(|it| !it.since_loss.has_lowered_commit || it.offset == offset);
    // The epoch is from before the election, because commits with a later one never get here.
    if offset >= 0 && epoch.is_some() {
        return if is_first_or_repeated {
            Verdict::Lost
        } else {
            Verdict::Valid
        };
    }
    let is_ahead = |stored: &&StoredOffset| {
        stored.offset > loss.surviving_end && !stored.since_loss.is_fetched
    };
    let Some(stored) = stored.filter(is_ahead) else {
        return Verdict::Valid;
    };
    let is_lost = match committer {
        // Even a lower offset can skip new records: a client whose position is out of range resets
        // it to the end of the log. KafkaJS commits a negative offset for that.
        Committer::ClassicMember => true,
        // The clients of these groups check leader epochs, so a lower offset shows that they have
        // gone back to the first new record.
        Committer::OtherMember => is_first_or_repeated && offset >= stored.offset,
        Committer::Outsider => false,
    };
    if is_lost {
        Verdict::ProbablyLost
    } else {
        Verdict::Valid
    }
}

/// The leader epoch of a commit, or `None` if the client may not have set it. Some Go clients send
/// 0 instead of -1 for an unset epoch: kafka-go in commits without a membership, and Sarama in
/// every transaction.
fn stated_epoch(
    commit: &CommittedPartition,
    committer: Committer,
    is_transactional: bool,
) -> Option<LeaderEpoch> {
    let may_be_unset = is_transactional || committer == Committer::Outsider;
    let lowest = if may_be_unset { 1 } else { 0 };
    (commit.leader_epoch >= lowest).then_some(LeaderEpoch(commit.leader_epoch))
}
