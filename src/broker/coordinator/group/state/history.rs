//! The latest rebalances of the groups of one state machine, for the console. They are only in
//! memory, and are lost when the groups move to another coordinator.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::classic::ClassicGroupState;
use super::group::Group;
use super::rebalance::Cause;
use crate::group::requests::{Client, LateMember, ListedRebalance, NamedMember};
use barnabas_base::FastMap;
use barnabas_base::text::shorten;
use barnabas_state_machine::Now;

const REBALANCES_OF_GROUP_MAX: usize = 20;
/// The most late members that are listed for one rebalance.
const LATE_MEMBERS_MAX: usize = 5;
/// A member counts as late if a rebalance has waited this long for it. Shorter waits are just the
/// time of a few requests.
const LATE_AFTER: Duration = Duration::from_millis(500);
/// Longer member ids and client ids are shortened in the history.
const ID_BYTES_MAX: usize = 200;
const CLIENT_REASON_BYTES_MAX: usize = 255;

#[derive(Debug, Default)]
pub(crate) struct History {
    /// The unfinished rebalance of each group, by group id.
    current: BTreeMap<Arc<str>, CurrentRebalance>,
    /// The finished rebalances, each with the id of its group, oldest first.
    ended: VecDeque<(Arc<str>, ListedRebalance)>,
    /// Whether a record has deleted a group since the last event.
    has_deletions: bool,
}

#[derive(Debug)]
struct CurrentRebalance {
    since: Instant,
    listed: ListedRebalance,
    /// The members that have to act before the rebalance can go on.
    awaited: FastMap<Arc<str>, Wait>,
}

/// Since when a rebalance waits for one member, and the client of that member.
#[derive(Debug)]
struct Wait {
    since: Instant,
    client: Client,
}

impl History {
    /// Starts the entry of a new rebalance of the group `id`.
    pub(crate) fn begin(&mut self, id: &Arc<str>, cause: &Cause, now: Now) {
        let client = cause.client.clone().unwrap_or_default();
        let client_reason = cause.client_reason.as_ref();
        let listed = ListedRebalance {
            at_ms: now.wall_ms,
            end: None,
            reason: cause.reason.text(),
            client_reason: client_reason.map(|text| shorten(text, CLIENT_REASON_BYTES_MAX)),
            member: cause.member.as_ref().map(|it| named_member(it, &client)),
            late: Vec::new(),
        };
        let current = CurrentRebalance {
            since: now.instant,
            listed,
            awaited: FastMap::default(),
        };
        self.current.insert(id.clone(), current);
    }

    /// Ends the wait for a member that a further cause removes.
    pub(crate) fn add_cause(&mut self, id: &str, cause: &Cause, now: Instant) {
        if let Some(current) = self.current.get_mut(id)
            && let Some(member) = cause.member.as_ref().filter(|_| cause.reason.is_removal())
            && let Some(wait) = current.awaited.remove(member)
        {
            add_late(&mut current.listed.late, member, &wait, now, true);
        }
    }

    /// Begins and ends the waits for members after a change of their group.
    pub(crate) fn update_waits(&mut self, id: &str, groups: &Groups, now: Instant) {
        let Some(current) = self.current.get_mut(id) else {
            return;
        };
        let mut before = std::mem::take(&mut current.awaited);
        for (member, client) in groups.get(id).map(awaited_members).unwrap_or_default() {
            let wait = before.remove(member).unwrap_or_else(|| Wait {
                since: now,
                client: client.clone(),
            });
            current.awaited.insert(member.clone(), wait);
        }
        for (member, wait) in &before {
            add_late(&mut current.listed.late, member, wait, now, false);
        }
    }

    /// Stores the current rebalance of a group. `count_max` returns the limit for all groups.
    pub(crate) fn end(
        &mut self,
        id: &str,
        epoch: i32,
        now: Instant,
        count_max: impl FnOnce() -> usize,
    ) {
        let Some((id, mut current)) = self.current.remove_entry(id) else {
            return;
        };
        current.listed.end = Some((now - current.since, epoch));
        let is_own = |(group, _): &(Arc<str>, ListedRebalance)| *group == id;
        if self.ended.iter().filter(|it| is_own(it)).count() >= REBALANCES_OF_GROUP_MAX
            && let Some(oldest) = self.ended.iter().position(is_own)
        {
            self.ended.remove(oldest);
        }
        self.ended.push_back((id, current.listed));
        let excess = self.ended.len().saturating_sub(count_max());
        self.ended.drain(..excess);
    }

    /// The rebalances of a group, newest first.
    pub(crate) fn list(&self, id: &str, now: Instant) -> Vec<ListedRebalance> {
        let current = self.current.get(id).map(|current| {
            let mut listed = current.listed.clone();
            for (member, wait) in &current.awaited {
                add_late(&mut listed.late, member, wait, now, false);
            }
            listed
        });
        let ended = self.ended.iter().rev().filter(|(group, _)| **group == *id);
        let ended = ended.map(|(_, listed)| listed.clone());
        current.into_iter().chain(ended).collect()
    }

    /// Notes whether a record has deleted its group.
    pub(crate) fn record_replayed(&mut self, id: &str, groups: &Groups) {
        self.has_deletions |= !groups.contains_key(id);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ended.is_empty() && self.current.is_empty()
    }

    /// Drops the history of deleted groups. This runs between events and not for each tombstone,
    /// because a change of the protocol deletes a group and creates it again within one event.
    pub(crate) fn forget_deleted_groups(&mut self, groups: &Groups) {
        if std::mem::take(&mut self.has_deletions) {
            self.ended.retain(|(id, _)| groups.contains_key(id));
            self.current.retain(|id, _| groups.contains_key(id));
        }
    }
}

type Groups = BTreeMap<Arc<str>, Group>;

/// The members for which a group waits. One that has the target epoch and waits for partitions of
/// others is not among them.
fn awaited_members(group: &Group) -> Vec<(&Arc<str>, &Client)> {
    let mut awaited = Vec::new();
    match group {
        Group::Classic(group) => {
            for (id, member) in &group.members {
                let is_awaited = match group.state {
                    ClassicGroupState::PreparingRebalance => member.waiting_join.is_none(),
                    ClassicGroupState::CompletingRebalance => group.is_leader(id),
                    ClassicGroupState::Empty | ClassicGroupState::Stable => false,
                };
                awaited.extend(is_awaited.then_some((id, &member.client)));
            }
        }
        Group::Consumer(group) => {
            for (id, member) in group.members.iter() {
                awaited.extend((member.epoch < group.target_epoch).then_some((id, &member.client)));
            }
        }
        Group::Share(group) => {
            for (id, member) in &group.members {
                awaited.extend((member.epoch < group.target_epoch).then_some((id, &member.client)));
            }
        }
        Group::Streams(group) => {
            for (id, member) in &group.members {
                let is_awaited = member.current.epoch < group.target.assignment_epoch;
                awaited.extend(is_awaited.then_some((id, &member.metadata.client)));
            }
        }
    }
    if !group.is_rebalancing() {
        awaited.clear();
    }
    awaited
}

/// Adds a wait to the slowest members. Removed members come first, since they explain the most.
fn add_late(late: &mut Vec<LateMember>, id: &str, wait: &Wait, now: Instant, is_removed: bool) {
    let mut waited = now - wait.since;
    if waited < LATE_AFTER && !is_removed {
        return;
    }
    let member = named_member(id, &wait.client);
    if let Some(earlier) = late.iter().position(|it| it.member.id == member.id) {
        waited += late.remove(earlier).waited;
    }
    late.push(LateMember {
        member,
        waited,
        is_removed,
    });
    late.sort_by(|a, b| {
        let slowest = (b.is_removed, b.waited).cmp(&(a.is_removed, a.waited));
        slowest.then_with(|| a.member.id.cmp(&b.member.id))
    });
    late.truncate(LATE_MEMBERS_MAX);
}

fn named_member(id: &str, client: &Client) -> NamedMember {
    NamedMember {
        id: shorten(id, ID_BYTES_MAX),
        client: Client {
            id: shorten(&client.id, ID_BYTES_MAX),
            host: client.host.clone(),
        },
    }
}
