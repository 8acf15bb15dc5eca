//! The state machine of one partition of `__consumer_offsets`: its groups and their offsets.
//!
//! - `requests`, `consumer_requests`: the requests to the state machine and their results.
//! - `records`: the schemas of its records.
//! - `group`: classic and consumer groups, and all decisions that depend on the type of a group.
//! - `classic`: classic members join and leave.
//! - `classic_state`: the state of a classic group.
//! - `rebalance`: rebalances, syncs and heartbeats of classic groups.
//! - `consumer`: decides the outcome of a heartbeat in the consumer protocol.
//! - `consumer_members`: applies heartbeats, departures and timeouts of consumer group members.
//! - `consumer_state`: the state of a consumer group.
//! - `reconcile`: moves a member from its current to its target assignment.
//! - `assign`: the server-side assignors.
//! - `subscription`: subscribed topics, their hash, and resolved regular expressions.
//! - `migration`: converts groups between the classic and the consumer protocol.
//! - `mixed_group`: classic members of a consumer group.
//! - `offsets`: committed offsets.
//! - `describe`: lists, describes and deletes groups.
//!
//! Offsets and group records are durable. Waiting requests and a generation without an assignment
//! are not: Kafka does not write them either, and members rejoin when they are lost.

pub(crate) mod assign;
mod classic;
mod classic_state;
#[cfg(test)]
mod classic_test;
mod consumer;
mod consumer_members;
#[cfg(test)]
mod consumer_random_test;
pub(crate) mod consumer_requests;
#[cfg(test)]
mod consumer_scenario;
mod consumer_state;
#[cfg(test)]
mod consumer_test;
mod describe;
#[expect(clippy::module_inception, reason = "the field's name for it")]
mod group;
#[cfg(test)]
mod kafka_load_test;
mod migration;
#[cfg(test)]
mod migration_test;
mod mixed_group;
pub(crate) mod offsets;
#[cfg(test)]
mod offsets_test;
mod rebalance;
mod reconcile;
pub(crate) mod records;
#[cfg(test)]
mod refusal_test;
pub(crate) mod requests;
#[cfg(test)]
pub(super) mod scenario;
pub(crate) mod subscription;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use self::consumer_state::RefreshState;
use self::group::Group;
use self::offsets::Offsets;
use self::records::GroupRecord;
use self::requests::{Answer, DeleteTopicOffsets, Event, JoinResult};
use crate::base::timers::Timers;
use crate::base::{FastMap, TopicId, Uuid};
use crate::config::options::Options;
use crate::coordinator::entry;
use crate::machine::{Machine, Now, Outcome, RequestId};
use crate::metadata::image::MetadataImage;
use crate::protocol::error::ErrorCode;

/// How long an expired timer waits after the log refused its records
/// (`CoordinatorRuntime.EventBasedCoordinatorTimer`).
const TIMER_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The metadata image of this broker and its version.
#[derive(Clone, Debug)]
pub(crate) struct MetadataView {
    pub(crate) image: Arc<MetadataImage>,
    /// The offset of the last metadata record in the image.
    pub(crate) version: i64,
}

/// The configuration and the functions that a group state machine gets from outside.
pub(crate) struct Settings {
    pub(crate) options: Arc<Options>,
    /// Returns the current metadata of the cluster.
    pub(crate) view: Box<dyn Fn() -> MetadataView + Send + Sync>,
    /// Generates member ids.
    pub(crate) uuid: Box<dyn Fn() -> Uuid + Send + Sync>,
    /// Whether the topic currently accepts a record of this size.
    pub(crate) record_fits: Box<dyn Fn(&GroupRecord) -> bool + Send + Sync>,
}

/// The groups of one partition of `__consumer_offsets`.
pub(crate) struct GroupMachine {
    groups: BTreeMap<Arc<str>, Group>,
    offsets: Offsets,
    timers: Timers<Deadline>,
    /// How far each consumer group has checked the cluster metadata.
    refresh_states: FastMap<Arc<str>, RefreshState>,
    settings: Arc<Settings>,
    /// Whether the log is still being loaded. Its records then replace the groups in memory.
    is_loading: bool,
    /// The deleted topics whose offsets are not removed, because the log refused that.
    unremoved_topics: Vec<(Arc<str>, TopicId)>,
}

/// A deadline of a group, or of a member given by group id and member id.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Deadline {
    /// A member sends no heartbeat, or does not rejoin with the id it was given.
    Session(Arc<str>, Arc<str>),
    /// A consumer group member does not revoke its partitions.
    Revocation(Arc<str>, Arc<str>),
    /// A classic member of a consumer group does not rejoin.
    MemberJoin(Arc<str>, Arc<str>),
    /// A classic member of a consumer group does not sync after joining.
    MemberSync(Arc<str>, Arc<str>),
    /// The join phase of a classic rebalance ends.
    Join(Arc<str>),
    /// The sync phase of a classic rebalance ends.
    Sync(Arc<str>),
    /// The next search for expired offsets is due.
    OffsetExpiry,
    /// The removal of the offsets of deleted topics, which the log refused, is due again.
    OffsetRemoval,
}

/// An entry in the log of the group state machine.
pub(crate) type JournalEntry = entry::JournalEntry<GroupRecord>;

impl Deadline {
    /// The group id and member id of a member timeout.
    fn member(&self) -> Option<(&Arc<str>, &Arc<str>)> {
        match self {
            Self::Session(group, member)
            | Self::Revocation(group, member)
            | Self::MemberJoin(group, member)
            | Self::MemberSync(group, member) => Some((group, member)),
            Self::Join(_) | Self::Sync(_) | Self::OffsetExpiry | Self::OffsetRemoval => None,
        }
    }
}

/// All timeouts that a member may have.
fn member_deadlines(group: &Arc<str>, member: &Arc<str>) -> [Deadline; 4] {
    [
        Deadline::Session,
        Deadline::Revocation,
        Deadline::MemberJoin,
        Deadline::MemberSync,
    ]
    .map(|deadline| deadline(group.clone(), member.clone()))
}

#[derive(Clone, Debug)]
pub(crate) enum Effect {
    /// Resolves regular expressions to topics and sends [`consumer_requests::StoreResolvedRegexes`].
    ResolveRegexes {
        group: Arc<str>,
        patterns: subscription::UnresolvedPatterns,
        view: MetadataView,
    },
}

/// The current time and the outcome so far of the event that is being handled.
pub(crate) struct EventContext {
    pub(crate) now: Now,
    pub(crate) outcome: Outcome<GroupMachine>,
}

impl EventContext {
    fn new(now: Now) -> Self {
        Self {
            now,
            outcome: Outcome::default(),
        }
    }

    /// Appends a record to the outcome.
    pub(crate) fn write(&mut self, record: GroupRecord) {
        self.outcome.records.push(JournalEntry::Record(record));
    }

    /// Appends records to the outcome in this order.
    pub(crate) fn write_all(&mut self, records: impl IntoIterator<Item = GroupRecord>) {
        records.into_iter().for_each(|record| self.write(record));
    }

    /// Responds to a waiting request.
    pub(crate) fn respond(&mut self, request_id: RequestId, answer: Answer) {
        self.outcome.responses.push((request_id, answer));
    }

    /// Refuses a join request. Most errors return the id of the refused member.
    pub(crate) fn refuse_join(&mut self, request_id: RequestId, error: ErrorCode, member: &str) {
        let refused = JoinResult::refused(error, member.into());
        self.respond(request_id, Answer::JoinGroup(refused));
    }
}

impl GroupMachine {
    /// Creates a state machine that has replayed no records yet.
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        Self {
            groups: BTreeMap::new(),
            offsets: Offsets::default(),
            timers: Timers::default(),
            refresh_states: FastMap::default(),
            settings,
            is_loading: true,
            unremoved_topics: Vec::new(),
        }
    }

    /// Starts all timers after the log was replayed. This writes no records and sends no responses.
    pub(crate) fn start_timers(&mut self, now: Now) {
        self.is_loading = false;
        let mut ctx = EventContext::new(now);
        self.finish_loading_classic_groups(&mut ctx);
        self.finish_loading_consumer_groups(&ctx);
        if !self.groups.is_empty() {
            self.schedule_offset_expiration(now.instant);
        }
        debug_assert!(ctx.outcome.records.is_empty() && ctx.outcome.responses.is_empty());
    }

    /// Runs `then` with the result of appending the records of this event. Without records it runs
    /// now. Changes of the transient state belong here if they must not happen without the records.
    fn after_append(
        &mut self,
        ctx: &mut EventContext,
        then: impl FnOnce(&mut Self, &mut EventContext, Result<(), ErrorCode>) + Send + 'static,
    ) {
        if ctx.outcome.records.is_empty() {
            return then(self, ctx, Ok(()));
        }
        let step = move |machine: &mut Self, now, appended| {
            let mut ctx = EventContext::new(now);
            then(machine, &mut ctx, appended);
            ctx.outcome
        };
        ctx.outcome.after_append.push(Box::new(step));
    }

    /// Runs `then` once the records of this event are appended, and never if they are refused.
    fn once_appended(
        &mut self,
        ctx: &mut EventContext,
        then: impl FnOnce(&mut Self, &mut EventContext) + Send + 'static,
    ) {
        self.after_append(ctx, |machine, ctx, appended| {
            if appended.is_ok() {
                then(machine, ctx);
            }
        });
    }

    /// Starts or restarts a timeout of `ms` milliseconds.
    fn schedule(&mut self, ctx: &EventContext, deadline: Deadline, ms: i32) {
        let timeout = Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        self.timers.set(deadline, ctx.now.instant + timeout);
    }

    /// The current broker configuration.
    fn config(&self) -> &crate::config::BrokerConfig {
        self.settings.options.startup_config()
    }
}

impl Machine for GroupMachine {
    type Event = Event;
    type Record = JournalEntry;
    type Response = Answer;
    type Effect = Effect;

    fn handle(&mut self, now: Now, request_id: RequestId, event: Event) -> Outcome<Self> {
        let mut ctx = EventContext::new(now);
        let answer = self.answer(&mut ctx, request_id, event);
        if let Some(answer) = answer {
            ctx.respond(request_id, answer);
        }
        if !ctx.outcome.records.is_empty() {
            self.schedule_offset_expiration(now.instant);
        }
        ctx.outcome
    }

    fn replay(&mut self, entry: &JournalEntry) {
        match entry {
            JournalEntry::Record(record) => self.replay_record(record),
            JournalEntry::Transactional(producer, record) => {
                self.offsets.add_transactional_offset(producer.id, record);
                self.create_group_if_missing(record.group());
            }
            JournalEntry::EndTransaction {
                producer,
                committed,
                ..
            } => self.end_transaction(producer.id, *committed),
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    fn expire_timer(&mut self, now: Now) -> Outcome<Self> {
        let mut ctx = EventContext::new(now);
        let Some(deadline) = self.timers.pop_due(now.instant) else {
            return ctx.outcome;
        };
        let mut expired = vec![deadline.clone()];
        if let Some((group, _)) = deadline.member()
            && self.must_fence_member(&deadline)
        {
            // Members that are removed together cost the group one rebalance.
            expired.extend(self.take_due_member_deadlines(group, now.instant));
            let members = expired.iter().filter_map(Deadline::member);
            let members: Vec<_> = members.map(|(_, member)| member.clone()).collect();
            tracing::info!(%group, ?members, "removing members that missed a deadline");
            self.fence(&mut ctx, group, &members);
        } else {
            self.expire(&mut ctx, deadline);
        }
        self.after_append(&mut ctx, move |machine, ctx, appended| {
            if appended.is_err() {
                let again = ctx.now.instant + TIMER_RETRY_DELAY;
                for deadline in expired {
                    machine.timers.set(deadline, again);
                }
            }
        });
        ctx.outcome
    }
}

impl GroupMachine {
    fn expire(&mut self, ctx: &mut EventContext, deadline: Deadline) {
        match deadline {
            Deadline::Session(group, member) => self.expire_session(ctx, &group, &member),
            Deadline::Join(group) => self.expire_join_phase(ctx, &group),
            Deadline::Sync(group) => self.expire_sync_phase(ctx, &group),
            Deadline::OffsetExpiry => self.expire_offsets(ctx),
            Deadline::OffsetRemoval => {
                let topics = std::mem::take(&mut self.unremoved_topics);
                self.delete_topic_offsets(ctx, DeleteTopicOffsets { topics });
            }
            // The member has met its deadline or was removed.
            Deadline::Revocation(..) | Deadline::MemberJoin(..) | Deadline::MemberSync(..) => {}
        }
    }

    /// Removes and returns the deadlines that members of a consumer group have missed.
    fn take_due_member_deadlines(&mut self, group: &Arc<str>, now: Instant) -> Vec<Deadline> {
        let members = self.consumer(group).into_iter();
        let members = members.flat_map(|group| group.members.keys());
        let deadlines = members.flat_map(|member| member_deadlines(group, member));
        let due = deadlines.filter(|it| self.timers.is_due(it, now) && self.must_fence_member(it));
        let due: Vec<_> = due.collect();
        due.iter().for_each(|deadline| self.timers.cancel(deadline));
        due
    }

    /// Handles a request. Returns `None` if its response may have to wait.
    fn answer(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        event: Event,
    ) -> Option<Answer> {
        Some(match event {
            Event::JoinGroup(req) => {
                self.join(ctx, request_id, req);
                return None;
            }
            Event::SyncGroup(req) => {
                self.sync(ctx, request_id, req);
                return None;
            }
            Event::Heartbeat(req) => {
                // The response depends on no record. A member keeps its session even while commits
                // wait for other replicas.
                let answer = Answer::Heartbeat(self.heartbeat(ctx, &req));
                ctx.outcome.immediate_responses.push((request_id, answer));
                return None;
            }
            Event::LeaveGroup(req) => Answer::LeaveGroup(self.leave(ctx, req)),
            Event::CommitOffsets(req) => Answer::CommitOffsets(self.commit(ctx, req)),
            Event::EndOffsetTransaction(req) => {
                ctx.outcome.records.push(JournalEntry::EndTransaction {
                    producer: req.producer,
                    coordinator_epoch: req.coordinator_epoch,
                    committed: req.committed,
                });
                Answer::EndOffsetTransaction(())
            }
            Event::FetchOffsets(req) => Answer::FetchOffsets(self.fetch(&req)),
            Event::DeleteOffsets(req) => Answer::DeleteOffsets(self.delete_offsets(ctx, &req)),
            Event::ListGroups(req) => Answer::ListGroups(self.list(&req)),
            Event::DescribeGroups(req) => Answer::DescribeGroups(self.describe(&req)),
            Event::DeleteGroups(req) => Answer::DeleteGroups(self.delete_groups(ctx, &req)),
            Event::ConsumerHeartbeat(req) => {
                Answer::ConsumerHeartbeat(self.consumer_heartbeat(ctx, &req))
            }
            Event::DescribeConsumerGroups(req) => {
                Answer::DescribeConsumerGroups(self.describe_consumers(&req))
            }
            Event::StoreResolvedRegexes(req) => {
                self.store_regexes(ctx, req);
                Answer::StoreResolvedRegexes(())
            }
            Event::DeleteTopicOffsets(req) => {
                self.delete_topic_offsets(ctx, req);
                Answer::DeleteTopicOffsets(())
            }
        })
    }

    fn replay_record(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::OffsetCommit(key, value) => self.replay_commit(key, value.as_ref()),
            GroupRecord::GroupMetadata(key, value) => {
                self.replay_classic(&key.group, value.as_ref());
            }
            GroupRecord::ConsumerGroupMetadata(..)
            | GroupRecord::ConsumerGroupPartitionMetadata(..)
            | GroupRecord::ConsumerGroupMemberMetadata(..)
            | GroupRecord::ConsumerGroupTargetAssignmentMetadata(..)
            | GroupRecord::ConsumerGroupTargetAssignmentMember(..)
            | GroupRecord::ConsumerGroupCurrentMemberAssignment(..)
            | GroupRecord::ConsumerGroupRegularExpression(..) => self.replay_consumer(record),
        }
    }
}
