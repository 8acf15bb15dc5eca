//! The state of the group state machine, its timers and effects, and what all its handlers use.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::records::GroupRecord;
use super::requests::{Answer, JoinResult, UnresolvedPatterns};
use super::state::consumer::RefreshState;
use super::state::group::Group;
use super::state::history::History;
use super::state::offsets::Offsets;
use super::state::rebalance::Rebalance;
use crate::entry;
use crate::share_state::{InitializeState, SharePartitionKey};
use barnabas_base::timers::Timers;
use barnabas_base::{FastMap, TopicId, Uuid};
use barnabas_config::options::Options;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::{Now, Outcome, RequestId};

/// How long an expired timer waits after the log refused its records
/// (`CoordinatorRuntime.EventBasedCoordinatorTimer`).
pub(super) const TIMER_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The metadata image of this broker and its version.
#[derive(Clone, Debug)]
pub struct MetadataView {
    pub image: Arc<MetadataImage>,
    /// The offset of the last metadata record in the image.
    pub version: i64,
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
    /// Whether the node has the memory for the content of these records.
    pub(crate) has_memory_for: Box<RecordsCheck>,
    /// Whether rebalances are kept for the console.
    pub(crate) keeps_history: Arc<AtomicBool>,
}

type RecordsCheck = dyn Fn(&[GroupRecord]) -> bool + Send + Sync;

/// The groups of one partition of `__consumer_offsets`.
pub struct GroupMachine {
    pub(super) groups: BTreeMap<Arc<str>, Group>,
    pub(super) offsets: Offsets,
    pub(super) timers: Timers<Deadline>,
    /// How far each consumer group has checked the cluster metadata.
    pub(super) refresh_states: FastMap<Arc<str>, RefreshState>,
    /// The running rebalances whose start has been logged, by group id.
    pub(super) rebalances: BTreeMap<Arc<str>, Rebalance>,
    pub(super) history: History,
    pub(super) settings: Arc<Settings>,
    /// Whether the log is still being loaded. Its records then replace the groups in memory.
    pub(super) is_loading: bool,
    /// Deleted topics whose offsets still exist, because the log has refused the tombstones. A
    /// timer retries the removal.
    pub(super) unremoved_topics: Vec<(Arc<str>, TopicId)>,
}

/// A deadline of a group, or of a member given by group id and member id.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Deadline {
    /// A member sends no heartbeat, or does not rejoin with the id it was given.
    Session(Arc<str>, Arc<str>),
    /// A consumer group member does not revoke its partitions.
    Revocation(Arc<str>, Arc<str>),
    /// A classic member of a consumer group does not rejoin.
    MemberJoin(Arc<str>, Arc<str>),
    /// A classic member of a consumer group does not sync after joining.
    MemberSync(Arc<str>, Arc<str>),
    /// A share group member sends no heartbeat.
    ShareSession(Arc<str>, Arc<str>),
    /// A streams group member sends no heartbeat.
    StreamsSession(Arc<str>, Arc<str>),
    /// A streams group member does not revoke its tasks.
    StreamsRevocation(Arc<str>, Arc<str>),
    /// The first assignment of a streams group is due.
    StreamsInitialDelay(Arc<str>),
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
    /// The group id and member id of a timeout in a classic group or a consumer group.
    pub(super) fn member(&self) -> Option<(&Arc<str>, &Arc<str>)> {
        match self {
            Self::Session(group, member)
            | Self::Revocation(group, member)
            | Self::MemberJoin(group, member)
            | Self::MemberSync(group, member) => Some((group, member)),
            Self::ShareSession(..)
            | Self::StreamsSession(..)
            | Self::StreamsRevocation(..)
            | Self::StreamsInitialDelay(_)
            | Self::Join(_)
            | Self::Sync(_)
            | Self::OffsetExpiry
            | Self::OffsetRemoval => None,
        }
    }
}

/// All timeouts that a member may have.
pub(super) fn member_deadlines(group: &Arc<str>, member: &Arc<str>) -> [Deadline; 4] {
    [
        Deadline::Session,
        Deadline::Revocation,
        Deadline::MemberJoin,
        Deadline::MemberSync,
    ]
    .map(|deadline| deadline(group.clone(), member.clone()))
}

/// Work that the state machine cannot do itself. It starts once the records of its event are
/// committed, and its result arrives as another request.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Resolves regular expressions to topics and sends `StoreResolvedRegexes`.
    ResolveRegexes {
        group: Arc<str>,
        patterns: UnresolvedPatterns,
        view: MetadataView,
    },
    /// Sends a change to the share coordinator, and then `FinishShareChange`.
    ChangeShareStates {
        group: Arc<str>,
        change: StateChange,
    },
}

/// A change of the states that the share coordinator stores for one group.
#[derive(Clone, Debug)]
pub enum StateChange {
    Initialize(Vec<InitializeState>),
    Delete(Vec<SharePartitionKey>),
    /// Initializes those of these states that the share coordinator has lost.
    Restore(Vec<SharePartitionKey>),
}

impl StateChange {
    pub(crate) fn keys(&self) -> Vec<SharePartitionKey> {
        match self {
            Self::Initialize(states) => states.iter().map(|it| it.key.clone()).collect(),
            Self::Delete(keys) | Self::Restore(keys) => keys.clone(),
        }
    }
}

/// The current time and the outcome so far of the event that is being handled.
pub(crate) struct EventContext {
    pub(crate) now: Now,
    pub(crate) outcome: Outcome<GroupMachine>,
}

impl EventContext {
    pub(super) fn new(now: Now) -> Self {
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
            rebalances: BTreeMap::new(),
            history: History::default(),
            settings,
            is_loading: true,
            unremoved_topics: Vec::new(),
        }
    }

    /// Runs `then` with the result of appending the records of this event. Without records it runs
    /// now. Changes of the transient state belong here if they must not happen without the records.
    pub(super) fn after_append(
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
    pub(super) fn once_appended(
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
    pub(super) fn schedule(&mut self, ctx: &EventContext, deadline: Deadline, ms: i32) {
        let timeout = Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        self.timers.set(deadline, ctx.now.instant + timeout);
    }

    /// Fails if one of the records is too large for `__consumer_offsets`, or all of them for the
    /// free memory. The caller must not have applied any of them.
    pub(super) fn check_size(&self, records: &[GroupRecord]) -> Result<(), Refusal> {
        if !records.is_empty() && !(self.settings.has_memory_for)(records) {
            return Err(ErrorCode::CoordinatorNotAvailable.into());
        }
        if records.iter().all(|record| self.fits(record)) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownServerError.into())
        }
    }

    /// Whether a record is within the size limit of a batch in `__consumer_offsets`.
    pub(super) fn fits(&self, record: &GroupRecord) -> bool {
        (self.settings.record_fits)(record)
    }

    /// The options of the broker that cannot change at run time.
    pub(super) fn config(&self) -> &barnabas_config::BrokerConfig {
        self.settings.options.startup_config()
    }
}
