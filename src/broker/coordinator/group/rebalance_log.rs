//! Logs the rebalances of groups of all types, and passes them to the history for the console.
//!
//! A rebalance begins with its first cause, and ends when the group is stable or empty. It has one
//! line at each end; further causes are counted for the last line, and logged at the level debug.
//! Only handlers call these functions, so replayed records leave no lines.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::machine::{EventContext, GroupMachine};
use super::requests::LeavingMember;
use super::state::group::Group;
use super::state::rebalance::{Cause, Reason, Rebalance};
use barnabas_base::examples::Examples;
use barnabas_base::logging::{debug, info};
use barnabas_metadata::names::GROUP_METADATA_TOPIC;

const LOGGER: &str = "barnabas::coordinator::group::rebalance_log";

/// How often a rebalance that gets further causes is logged again.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// The most rebalances that the histories of all partitions of `__consumer_offsets` keep together.
const HISTORY_REBALANCES_MAX: usize = 20_000;

impl GroupMachine {
    /// Creates a cause for a member, including its client if the member is still in the group.
    pub(super) fn cause(&self, group: &str, member: &Arc<str>, reason: Reason) -> Cause {
        let client = self.groups.get(group).and_then(|group| match group {
            Group::Classic(group) => Some(&group.members.get(member)?.client),
            Group::Consumer(group) => Some(&group.members.get(member)?.client),
            Group::Share(group) => Some(&group.members.get(member)?.client),
            Group::Streams(group) => Some(&group.members.get(member)?.metadata.client),
        });
        Cause {
            member: Some(member.clone()),
            client: client.cloned(),
            ..Cause::new(reason)
        }
    }

    /// Creates the cause for a member in a LeaveGroup request. An empty member id means that an
    /// administrator has removed it.
    pub(super) fn cause_of_leave(
        &self,
        group: &str,
        member: &Arc<str>,
        leaving: &LeavingMember,
    ) -> Cause {
        let reason = if leaving.member.is_empty() {
            Reason::RemovedByAdministrator
        } else {
            Reason::Left
        };
        let cause = self.cause(group, member, reason);
        cause.with_client_reason(leaving.reason.as_ref())
    }

    /// Logs the start of a rebalance, or adds a cause to the current one.
    pub(super) fn log_cause(&mut self, ctx: &EventContext, id: &Arc<str>, cause: &Cause) {
        let Some(group) = self.groups.get(id) else {
            return;
        };
        let now = ctx.now.instant;
        let protocol = group.kind();
        let reason = cause.reason.text();
        let member = cause.member.as_deref();
        let client_reason = cause.client_reason.as_deref();
        let client_id = cause.client.as_ref().map(|client| &*client.id);
        let host = cause.client.as_ref().map(|client| &*client.host);
        if let Some(rebalance) = self.rebalances.get_mut(id) {
            debug!(
                group = &**id,
                protocol,
                reason,
                member,
                client_id,
                host,
                client_reason,
                "a rebalance has a further cause"
            );
            rebalance.add(cause);
            self.history.add_cause(id, cause, now);
            if rebalance.logged_at + REPEAT_AFTER <= now {
                rebalance.logged_at = now;
                log_progress(rebalance, "a rebalance continues", id, group, now);
            }
            return;
        }
        info!(
            group = &**id,
            protocol, reason, member, client_id, host, client_reason, "a rebalance begins"
        );
        let mut rebalance = Rebalance {
            since: now,
            logged_at: now,
            reason: cause.reason,
            joined: Examples::default(),
            left: Examples::default(),
            removed: Examples::default(),
        };
        rebalance.add(cause);
        self.rebalances.insert(id.clone(), rebalance);
        if self.settings.keeps_history.load(Ordering::Relaxed) {
            self.history.begin(id, cause, ctx.now);
        }
    }

    /// Calls [`Self::log_cause`] for a member whose client has sent no reason of its own.
    pub(super) fn log_member_cause(
        &mut self,
        ctx: &EventContext,
        id: &Arc<str>,
        member: &Arc<str>,
        reason: Reason,
    ) {
        let cause = self.cause(id, member, reason);
        self.log_cause(ctx, id, &cause);
    }

    /// Logs the end of the current rebalance if the group is stable or empty.
    pub(super) fn log_end_of_rebalance(&mut self, ctx: &EventContext, id: &str) {
        let now = ctx.now.instant;
        self.history.update_waits(id, &self.groups, now);
        if self.rebalances.contains_key(id)
            && let Some(group) = self.groups.get(id).filter(|it| !it.is_rebalancing())
            && let Some(rebalance) = self.rebalances.remove(id)
        {
            log_progress(&rebalance, "a rebalance has ended", id, group, now);
            let (_, epoch) = group.size_and_epoch();
            self.history.end(id, epoch, now, || {
                let image = (self.settings.view)().image;
                let topic = image.topics.topic_by_name(GROUP_METADATA_TOPIC);
                HISTORY_REBALANCES_MAX.div_ceil(topic.map_or(1, |it| it.partitions.len().max(1)))
            });
        }
    }

    /// Logs these causes once the records of this event are appended, and not at all if the log
    /// refuses them.
    pub(super) fn log_causes_once_appended(
        &mut self,
        ctx: &mut EventContext,
        id: &Arc<str>,
        mut causes: Vec<Cause>,
    ) {
        // A request may list a member twice, and two timeouts of one member may expire together.
        causes.sort_by(|cause, other| cause.member.cmp(&other.member));
        causes.dedup_by(|cause, other| cause.member == other.member);
        let id = id.clone();
        self.once_appended(ctx, move |machine, ctx| {
            for cause in &causes {
                machine.log_cause(ctx, &id, cause);
            }
            machine.log_end_of_rebalance(ctx, &id);
        });
    }

    /// Logs what the records of a heartbeat or a join do to a consumer group, once they are
    /// appended.
    pub(super) fn log_member_update(
        &mut self,
        ctx: &mut EventContext,
        id: &Arc<str>,
        member: &Arc<str>,
        client_reason: Option<&Arc<str>>,
    ) {
        if ctx.outcome.records.is_empty() {
            return;
        }
        let before = self.consumer(id);
        let (old_epoch, old_size) = before.map_or((0, 0), |it| (it.epoch, it.members.len()));
        let old = before.and_then(|group| group.members.get(member)).cloned();
        let id = id.clone();
        let member = member.clone();
        let client_reason = client_reason.cloned();
        self.once_appended(ctx, move |machine, ctx| {
            let Some(group) = machine.consumer(&id) else {
                return;
            };
            let is_new_epoch = group.epoch != old_epoch;
            let is_resubscribed = old.as_ref().zip(group.members.get(&member));
            let is_resubscribed = is_resubscribed.is_some_and(|(old, new)| {
                old.topics != new.topics
                    || old.subscribed_regex() != new.subscribed_regex()
                    || old.assignor != new.assignor
            });
            let cause = |reason| Some(machine.cause(&id, &member, reason));
            let cause = match (old.is_some(), is_new_epoch) {
                (false, _) if group.members.len() > old_size => cause(Reason::Joined),
                (false, true) => cause(Reason::StaticMemberReplaced),
                (false, false) => {
                    log_static_replacement(&id, &member);
                    None
                }
                (true, true) if is_resubscribed => cause(Reason::SubscriptionChanged),
                (true, true) => Some(Cause::new(Reason::TopicsChanged)),
                (true, false) => None,
            };
            if let Some(cause) = cause {
                machine.log_cause(ctx, &id, &cause.with_client_reason(client_reason.as_ref()));
            }
            machine.log_end_of_rebalance(ctx, &id);
        });
    }
}

/// Logs a static member that keeps its assignment under a new member id.
pub(super) fn log_static_replacement(group: &str, member: &str) {
    info!(
        group,
        member, "a static member has returned without a rebalance"
    );
}

fn log_progress(rebalance: &Rebalance, message: &str, id: &str, group: &Group, now: Instant) {
    let (members, generation) = group.size_and_epoch();
    info!(
        group = id,
        protocol = group.kind(),
        generation,
        members,
        duration_ms = (now - rebalance.since).as_millis(),
        reason = rebalance.reason.text(),
        joined = rebalance.joined.text(),
        left = rebalance.left.text(),
        removed = rebalance.removed.text(),
        "{message}"
    );
}
