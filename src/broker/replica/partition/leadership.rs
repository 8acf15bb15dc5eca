//! The role of this node in one partition, its high watermark, and the leader's decisions about the
//! in-sync replicas (kafka.cluster.Partition). A state machine without I/O.
//!
//! | the metadata names | role | the high watermark |
//! |---|---|---|
//! | this node | `Leading` | rises to the smallest log end of the ISR, if that is large enough |
//! | another node | `Following` | rises with the leader's, and falls with a truncation |
//! | no leader | `Idle` | stays |
//!
//! Only the controller changes the ISR. While a proposal is undecided, the members of the old and
//! of the new ISR count for the high watermark (KIP-497). A replaced leader therefore commits
//! nothing: its successor no longer fetches from it, and the controller refuses its proposals.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Instant;

use super::follower_progress::{FollowerFetch, FollowerProgress};
use super::isr::{IsrLimits, LeaderAndIsr};
use super::leader_contact::{LeaderContact, Referral, ResponseTime};
use super::parked_fetch::Parking;
use super::selector;
use crate::fault::PartitionFault;
use barnabas_base::{LeaderEpoch, NodeId};
use barnabas_metadata::image::brokers::Brokers;
use barnabas_metadata::record::NO_LEADER;
use barnabas_protocol::alter_partition::{IsrDecision, IsrProposal};

/// The replication state of one replica.
#[derive(Debug)]
pub(crate) struct Leadership {
    local_node: NodeId,
    state: Arc<LeaderAndIsr>,
    high_watermark: i64,
    role: Role,
    /// The number of truncations that have begun.
    truncations: u64,
    former_lead: Option<FormerLead>,
}

/// The last time in which this node was the leader, after it has ended.
#[derive(Debug)]
struct FormerLead {
    epochs: RangeInclusive<LeaderEpoch>,
    /// The high watermark at the end of these epochs.
    high_watermark: i64,
}

#[derive(Debug)]
enum Role {
    Idle,
    Following {
        /// Whether this node was the leader before the current one.
        is_predecessor: bool,
        contact: LeaderContact,
    },
    Leading(Leading),
}

#[derive(Debug)]
struct Leading {
    /// The epoch since which this node has had no other role, and so has not truncated its log.
    first_epoch: LeaderEpoch,
    /// The log end offset when the current epoch began.
    epoch_start_offset: i64,
    followers: Vec<FollowerProgress>,
    proposal: Option<IsrProposal>,
    /// Whether the partition is queued for the next check of lag.
    is_lag_watched: bool,
}

/// The end of the local log at the time of an event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogEnd {
    pub(crate) offset: i64,
    /// The end of the records that do not wait for a flush.
    pub(super) visible_offset: i64,
    pub(super) start_offset: i64,
}

/// What has to be done after an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub(crate) struct Effects {
    pub(super) high_watermark_moved: bool,
    pub(super) low_watermark_may_have_moved: bool,
    /// Whether a follower has begun to serve consumers.
    pub(super) log_verified: bool,
    /// Whether a new proposal has to be sent to the controller.
    pub(super) proposed: bool,
}

// Queries.
impl Leadership {
    pub(crate) fn new(local_node: NodeId, high_watermark: i64) -> Self {
        Self {
            local_node,
            state: Arc::new(LeaderAndIsr::unknown()),
            high_watermark,
            role: Role::Idle,
            truncations: 0,
            former_lead: None,
        }
    }

    pub(crate) fn state(&self) -> &Arc<LeaderAndIsr> {
        &self.state
    }

    pub(crate) fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    pub(super) fn is_leading(&self) -> bool {
        self.leading().is_some()
    }

    pub(crate) fn is_following(&self, epoch: LeaderEpoch) -> bool {
        matches!(self.role, Role::Following { .. }) && self.state.leader_epoch == epoch
    }

    /// Whether a client that takes this follower for the leader probably has newer metadata than
    /// this node. That is likely if this node is in the ISR, and so can have been elected. It is
    /// not if this node was the previous leader, whose clients have older metadata instead.
    pub(super) fn may_have_been_elected(&self) -> bool {
        matches!(self.role, Role::Following { is_predecessor, .. } if !is_predecessor)
            && self.state.isr.contains(&self.local_node)
    }

    pub(crate) fn has_followers(&self) -> bool {
        self.leading().is_some_and(|it| !it.followers.is_empty())
    }

    /// The change of the ISR that waits for the controller.
    pub(crate) fn proposal(&self) -> Option<&IsrProposal> {
        self.leading()?.proposal.as_ref()
    }

    /// Whether the records below `end_offset` that this node had as the leader in `epoch` are
    /// committed. Fails once other records may have replaced them.
    pub(super) fn is_committed(
        &self,
        end_offset: i64,
        epoch: LeaderEpoch,
    ) -> Result<bool, PartitionFault> {
        if self.leading().is_some_and(|it| it.first_epoch <= epoch) {
            Ok(self.high_watermark >= end_offset)
        } else {
            Err(PartitionFault::NotLeader)
        }
    }

    /// Whether this node has committed the records below `end_offset` that it had as the leader in
    /// `epoch`, even if it no longer leads.
    pub(super) fn has_committed(&self, end_offset: i64, epoch: LeaderEpoch) -> bool {
        match &self.former_lead {
            Some(lead) if lead.epochs.contains(&epoch) => lead.high_watermark >= end_offset,
            Some(_) | None => matches!(self.is_committed(end_offset, epoch), Ok(true)),
        }
    }

    /// Whether the previous leader may have reported a greater high watermark (KIP-207). That
    /// includes the previous process of an only replica, until the recovered records are flushed.
    pub(super) fn is_high_watermark_behind(&self) -> bool {
        let is_behind = |it: &Leading| self.high_watermark < it.epoch_start_offset;
        self.leading().is_some_and(is_behind)
    }

    /// The smallest log start offset of the leader and its followers on live brokers.
    pub(super) fn low_watermark(&self, log_start_offset: i64) -> Result<i64, PartitionFault> {
        let leading = self.leading().ok_or(PartitionFault::NotLeader)?;
        let alive = leading.followers.iter().filter(|it| it.is_alive);
        Ok(alive.fold(log_start_offset, |low, it| low.min(it.log_start_offset)))
    }

    /// The smallest log start offset of the replicas that can succeed the leader in `epoch`.
    /// Returns `None` if too few are in sync, because replicas outside the ISR can then be elected
    /// as well (KIP-966).
    pub(super) fn log_start_of_isr(
        &self,
        log_start_offset: i64,
        epoch: LeaderEpoch,
    ) -> Option<i64> {
        let is_known = self.state.leader_epoch == epoch && self.state.has_min_isr();
        let leading = self.leading().filter(|_| is_known)?;
        let followers = leading.followers.iter();
        let in_sync = followers.filter(|it| leading.waits_for(it, &self.state));
        Some(in_sync.fold(log_start_offset, |low, it| low.min(it.log_start_offset)))
    }

    /// Whether the deletion of the records below `offset` may be acknowledged.
    pub(super) fn is_deleted(&self, offset: i64, log_start: i64) -> Result<bool, PartitionFault> {
        let of_successors = || self.log_start_of_isr(log_start, self.state.leader_epoch);
        Ok(self.low_watermark(log_start)? >= offset
            && (!self.state.limits.keeps_deletions || of_successors() >= Some(offset)))
    }

    /// The log end offset in the last fetch of a follower, or -1; `None` unless this node leads.
    pub(super) fn follower_end_offset(&self, id: NodeId) -> Option<i64> {
        self.leading()?.follower(id).map(|it| it.log_end_offset)
    }

    /// The follower among `nearby` that should serve a consumer; `None` unless this node leads.
    pub(super) fn preferred_read_replica(
        &self,
        nearby: &[NodeId],
        offset: i64,
        now: Instant,
    ) -> Option<NodeId> {
        selector::select(&self.leading()?.followers, &self.state, nearby, offset, now)
    }

    /// Returns `None` if this replica serves a consumer, for which it may have no records yet.
    pub(super) fn referral(&self, has_records: bool, now: Instant) -> Option<Referral> {
        match &self.role {
            Role::Leading(_) => None,
            Role::Following { contact, .. } => {
                contact.referral(self.local_node, &self.state, has_records, now)
            }
            Role::Idle => Some(Referral {
                leader: None,
                is_immediate: true,
            }),
        }
    }

    pub(super) fn truncations(&self) -> u64 {
        self.truncations
    }

    /// Whether the high watermark waits for a follower.
    pub(super) fn commits_wait_for(&self, id: NodeId) -> bool {
        self.leading().is_some_and(|leading| {
            let follower = leading.follower(id);
            follower.is_some_and(|it| leading.waits_for(it, &self.state))
        })
    }

    fn leading(&self) -> Option<&Leading> {
        match &self.role {
            Role::Leading(leading) => Some(leading),
            Role::Idle | Role::Following { .. } => None,
        }
    }
}

// Events.
impl Leadership {
    /// Applies the partition's registration in the metadata.
    pub(super) fn apply_metadata(
        &mut self,
        new: LeaderAndIsr,
        brokers: &Brokers,
        end: LogEnd,
        now: Instant,
    ) -> Effects {
        let is_new_epoch =
            (new.leader, new.leader_epoch) != (self.state.leader, self.state.leader_epoch);
        if !is_new_epoch && new.partition_epoch < self.state.partition_epoch {
            // The response to an AlterPartition request has already brought a newer ISR than this
            // metadata has. Applying the older one would undo that change.
            return self.apply_brokers(brokers, end);
        }
        if let Some(leading) = self.leading().filter(|_| new.leader != self.local_node) {
            // This node stops leading. Responses that still wait need to know what it had
            // committed, because as a follower its high watermark can cover other records at the
            // same offsets.
            self.former_lead = Some(FormerLead {
                epochs: leading.first_epoch..=self.state.leader_epoch,
                high_watermark: self.high_watermark,
            });
        }
        if new.leader == NO_LEADER {
            self.role = Role::Idle;
        } else if new.leader != self.local_node {
            if is_new_epoch {
                let is_predecessor = self.leading().is_some();
                self.role = Role::Following {
                    is_predecessor,
                    contact: LeaderContact::new(now),
                };
            }
        } else if is_new_epoch {
            // All positions of followers are forgotten. A follower may have to truncate its log for
            // the new epoch, so only its next fetch shows what it has. If this node was the leader
            // already, it has truncated nothing, and `first_epoch` keeps the waiting requests of
            // earlier epochs valid.
            self.role = Role::Leading(Leading {
                first_epoch: self.leading().map_or(new.leader_epoch, |it| it.first_epoch),
                epoch_start_offset: end.offset,
                followers: Vec::new(),
                proposal: None,
                is_lag_watched: false,
            });
        }
        if let Role::Leading(leading) = &mut self.role {
            leading.assign_followers(&new, brokers);
        }
        self.replace_state(new, now);
        self.decide(end)
    }

    /// Applies changed registrations of brokers.
    pub(crate) fn apply_brokers(&mut self, brokers: &Brokers, end: LogEnd) -> Effects {
        if let Role::Leading(leading) = &mut self.role {
            leading.assign_followers(&self.state, brokers);
        }
        Effects {
            low_watermark_may_have_moved: self.has_followers(),
            ..self.decide(end)
        }
    }

    pub(crate) fn apply_limits(&mut self, limits: IsrLimits, end: LogEnd) -> Effects {
        Arc::make_mut(&mut self.state).limits = limits;
        self.decide(end)
    }

    /// Handles an append to the local log, or a flush of it.
    pub(super) fn appended(&mut self, end: LogEnd) -> Effects {
        Effects {
            high_watermark_moved: self.advance_high_watermark(end),
            ..Effects::default()
        }
    }

    /// Handles a fetch whose position was compared with the log in `epoch`.
    pub(crate) fn fetched(
        &mut self,
        fetch: &FollowerFetch,
        epoch: LeaderEpoch,
        end: LogEnd,
    ) -> Result<Effects, PartitionFault> {
        let Role::Leading(leading) = &mut self.role else {
            return Err(PartitionFault::NotLeader);
        };

        // The fetch was compared with the log without this lock. If the epoch has changed since,
        // the log may have been truncated and refilled, and the position proves nothing.
        if epoch != self.state.leader_epoch {
            return Err(PartitionFault::FencedLeaderEpoch);
        }
        let mut followers = leading.followers.iter_mut();
        let follower = followers.find(|it| it.id == fetch.follower && !it.is_stale(fetch));
        let follower = follower.ok_or(PartitionFault::NotLeader)?;
        let has_new_start = follower.log_start_offset != fetch.log_start_offset;
        follower.record_fetch(fetch, end.offset);
        follower.check_lag(end.offset, self.state.limits.lag_max, fetch.received);
        Ok(Effects {
            low_watermark_may_have_moved: has_new_start,
            ..self.decide(end)
        })
    }

    /// Lets the requests of a session repeat a fetch at the log end. Returns false unless that
    /// fetch is the recorded position of its follower.
    pub(super) fn park_follower(&mut self, fetch: &FollowerFetch, parking: &Parking) -> bool {
        let Role::Leading(leading) = &mut self.role else {
            return false;
        };
        let mut followers = leading.followers.iter_mut();
        let follower = followers.find(|it| it.id == fetch.follower);
        follower.is_some_and(|it| it.park(fetch, parking))
    }

    /// Returns true if the partition has to be queued for [`Self::check_lag`], and then false until
    /// that check has run. A follower at the log end is in sync even if it does not fetch, so an
    /// idle partition needs no check.
    pub(super) fn begin_lag_watch(&mut self, log_end_offset: i64) -> bool {
        let Role::Leading(leading) = &mut self.role else {
            return false;
        };
        let may_leave = |it: &FollowerProgress| {
            if it.is_lagging() {
                self.state.isr.contains(&it.id)
            } else {
                it.log_end_offset != log_end_offset
            }
        };
        let begins = !leading.is_lag_watched && leading.followers.iter().any(may_leave);
        leading.is_lag_watched |= begins;
        begins
    }

    /// Proposes an ISR without the followers that lag.
    pub(crate) fn check_lag(&mut self, end: LogEnd, now: Instant) -> Effects {
        let Role::Leading(leading) = &mut self.role else {
            return Effects::default();
        };
        leading.is_lag_watched = false;
        let state = &self.state;
        for follower in &mut leading.followers {
            follower.check_lag(end.offset, state.limits.lag_max, now);
        }

        // This only proposes a smaller ISR. The high watermark goes on waiting for the lagging
        // followers until the controller has accepted that, since it could still elect them.
        let stays = |it: &FollowerProgress| state.isr.contains(&it.id) && !it.is_lagging();
        Effects {
            proposed: leading.propose(state, stays),
            ..self.appended(end)
        }
    }

    /// Handles the controller's response to a proposal.
    pub(crate) fn isr_decided(
        &mut self,
        proposal: &IsrProposal,
        decision: IsrDecision,
        end: LogEnd,
        now: Instant,
    ) -> Effects {
        // The metadata or a new role may have ended the proposal while the request was under way.
        // The response is then outdated.
        let leading = match &mut self.role {
            Role::Leading(leading) if leading.proposal.as_ref() == Some(proposal) => leading,
            Role::Leading(_) | Role::Following { .. } | Role::Idle => return Effects::default(),
        };
        debug_assert_eq!(
            (proposal.leader_epoch, proposal.partition_epoch),
            (self.state.leader_epoch, self.state.partition_epoch),
            "a proposal must end with the epochs on which it is based"
        );
        match decision {
            IsrDecision::Accepted {
                leader_epoch,
                partition_epoch,
                isr,
            } if leader_epoch == proposal.leader_epoch
                && partition_epoch >= proposal.partition_epoch =>
            {
                leading.proposal = None;
                let new = LeaderAndIsr {
                    partition_epoch,
                    isr,
                    ..LeaderAndIsr::clone(&self.state)
                };
                self.replace_state(new, now);
            }

            // The controller has certainly not applied the proposal, because a new member is fenced
            // or has restarted. The candidates must fetch again before they are proposed again.
            IsrDecision::Ineligible => {
                leading.proposal = None;
                let followers = leading.followers.iter_mut();
                let outside = followers.filter(|it| !self.state.isr.contains(&it.id));
                outside.for_each(FollowerProgress::forget_position);
            }
            // The proposal may be in effect, so it counts until newer metadata arrives.
            IsrDecision::Accepted { .. } | IsrDecision::Outdated => {}
        }
        self.decide(end)
    }

    /// Handles the high watermark of the leader in `epoch`, whose log contains the local one.
    pub(crate) fn leader_committed(
        &mut self,
        high_watermark: i64,
        epoch: LeaderEpoch,
        end: LogEnd,
    ) -> Effects {
        let Some(contact) = self.contact_in(epoch) else {
            return Effects::default();
        };

        // The follower may lack some committed records, so its own log end is the limit. A new
        // leader can report a lower high watermark than the previous one did, but committed records
        // stay committed, so the value never falls here.
        let committed = high_watermark.min(end.offset);
        Effects {
            log_verified: !std::mem::replace(&mut contact.is_log_verified, true),
            ..self.set_high_watermark(self.high_watermark.max(committed))
        }
    }

    /// Like [`Self::leader_committed`], for a high watermark that does not come with a fetch
    /// response. It is ignored until a response has shown that the local log agrees with the
    /// leader's.
    pub(crate) fn leader_committed_meanwhile(
        &mut self,
        high_watermark: i64,
        epoch: LeaderEpoch,
        end: LogEnd,
    ) -> Effects {
        if self.contact_in(epoch).is_some_and(|it| it.is_log_verified) {
            self.leader_committed(high_watermark, epoch, end)
        } else {
            Effects::default()
        }
    }

    /// Lets the responses of a fetcher count as contact with the leader in `epoch`, or no longer if
    /// `is_served` is false.
    pub(crate) fn share_responses(
        &mut self,
        epoch: LeaderEpoch,
        responses: &Arc<ResponseTime>,
        is_served: bool,
    ) -> Effects {
        if let Some(contact) = self.contact_in(epoch) {
            contact.share(responses, is_served);
        }
        Effects::default()
    }

    /// Keeps consumers away from a log that is about to be truncated.
    pub(crate) fn truncating(&mut self) -> Effects {
        self.truncations += 1;
        if let Some(contact) = self.contact_in(self.state.leader_epoch) {
            contact.is_log_verified = false;
        }
        Effects::default()
    }

    /// The contact with the leader, if this node follows it in `epoch`.
    fn contact_in(&mut self, epoch: LeaderEpoch) -> Option<&mut LeaderContact> {
        match &mut self.role {
            Role::Following { contact, .. } if self.state.leader_epoch == epoch => Some(contact),
            Role::Following { .. } | Role::Leading(_) | Role::Idle => None,
        }
    }

    /// Handles a truncation, after which the log may also start at another offset.
    pub(crate) fn truncated(&mut self, local_start: i64, end: LogEnd) -> Effects {
        if let Role::Leading(leading) = &mut self.role {
            // Only a leader that is held gets here, so no follower has fetched in this epoch.
            leading.epoch_start_offset = leading.epoch_start_offset.min(end.offset);
        }
        // The log may have been cut below the high watermark, or started again above it. Everything
        // below the first local record was committed, because only committed records are deleted.
        self.set_high_watermark(self.high_watermark.max(local_start).min(end.offset))
    }

    fn set_high_watermark(&mut self, offset: i64) -> Effects {
        Effects {
            high_watermark_moved: std::mem::replace(&mut self.high_watermark, offset) != offset,
            ..Effects::default()
        }
    }

    /// Stores a new leader and ISR. A leader also drops an outdated proposal, and updates the
    /// progress of the followers that have entered or left the ISR.
    fn replace_state(&mut self, new: LeaderAndIsr, now: Instant) {
        if let Role::Leading(leading) = &mut self.role {
            // The controller refuses a proposal that is based on an older partition epoch.
            let is_obsolete = |it: &mut IsrProposal| it.partition_epoch != new.partition_epoch;
            leading.proposal.take_if(is_obsolete);
            for follower in &mut leading.followers {
                if new.isr.contains(&follower.id) {
                    follower.presume_caught_up(now);
                } else if self.state.isr.contains(&follower.id) {
                    // Its disk may have failed. The high watermark must not wait for its return.
                    follower.forget_position();
                }
            }
        }
        self.state = Arc::new(new);
    }

    /// Proposes followers for the ISR that have all committed records, and advances the high
    /// watermark.
    fn decide(&mut self, end: LogEnd) -> Effects {
        let Role::Leading(leading) = &mut self.role else {
            return Effects::default();
        };

        // A new member must have all committed records, since it can be elected. This leader's high
        // watermark may still be lower than its predecessor's, which may have committed everything
        // below the start of this epoch.
        let required = self.high_watermark.max(leading.epoch_start_offset);
        let state = &self.state;
        let has_deletions = |it: &FollowerProgress| {
            !state.limits.keeps_deletions || it.log_start_offset >= end.start_offset
        };
        let is_member = |it: &FollowerProgress| {
            state.isr.contains(&it.id)
                || (it.is_isr_candidate() && it.log_end_offset >= required && has_deletions(it))
        };
        Effects {
            proposed: leading.propose(state, is_member),
            ..self.appended(end)
        }
    }

    fn advance_high_watermark(&mut self, end: LogEnd) -> bool {
        // With too few replicas in sync nothing is committed, so that those which left last remain
        // eligible as leaders (KIP-966).
        let Some(leading) = self.leading().filter(|_| self.state.has_min_isr()) else {
            return false;
        };
        let mut committed = end.visible_offset;

        // A follower that has not fetched in this epoch has the offset -1, so nothing is committed
        // until it does or leaves the ISR.
        for it in &leading.followers {
            if leading.waits_for(it, &self.state) {
                committed = committed.min(it.log_end_offset);
            }
        }
        let rises = committed > self.high_watermark;
        if rises {
            self.high_watermark = committed;
        }
        rises
    }
}

impl Leading {
    /// Makes the list of followers match the replicas in `state`, and updates their broker states.
    fn assign_followers(&mut self, state: &LeaderAndIsr, brokers: &Brokers) {
        self.followers.retain(|it| state.replicas.contains(&it.id));
        for id in &state.replicas {
            if *id != state.leader && self.follower(*id).is_none() {
                self.followers.push(FollowerProgress::new(*id));
            }
        }
        for follower in &mut self.followers {
            follower.update_registration(brokers);
        }
    }

    fn follower(&self, id: NodeId) -> Option<&FollowerProgress> {
        self.followers.iter().find(|it| it.id == id)
    }

    /// Whether the high watermark waits for this follower.
    ///
    /// A proposed member counts, because the controller may already have accepted it. A candidate
    /// that keeps pace counts too: under constant appends, it would never reach a high watermark
    /// that does not wait for it, and so could never join.
    fn waits_for(&self, follower: &FollowerProgress, state: &LeaderAndIsr) -> bool {
        state.isr.contains(&follower.id)
            || self.proposes(follower.id)
            || follower.is_isr_candidate()
    }

    /// Whether this replica is a member of the proposed ISR.
    fn proposes(&self, id: NodeId) -> bool {
        let mut members = self.proposal.iter().flat_map(|it| &it.members);
        members.any(|(member, _)| *member == id)
    }

    /// Proposes the ISR of the leader and the selected followers, unless that is the current one or
    /// another proposal is undecided. New members come last.
    fn propose(
        &mut self,
        state: &LeaderAndIsr,
        is_member: impl Fn(&FollowerProgress) -> bool,
    ) -> bool {
        let is_unchanged = |it: &FollowerProgress| is_member(it) == state.isr.contains(&it.id);
        if self.proposal.is_some() || self.followers.iter().all(is_unchanged) {
            return false;
        }
        let outside = state.replicas.iter().filter(|id| !state.isr.contains(id));

        // The only replica without a follower's record is the leader itself, which is always a
        // member.
        let member = |id: &NodeId| match self.follower(*id) {
            Some(follower) => is_member(follower).then_some((*id, follower.broker_epoch)),
            None => Some((*id, -1)),
        };
        let members: Vec<_> = state.isr.iter().chain(outside).filter_map(member).collect();
        self.proposal = Some(IsrProposal {
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            is_expansion: members.len() > state.isr.len(),
            members,
        });
        true
    }
}
