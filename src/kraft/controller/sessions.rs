//! The sessions of the registered brokers: when each one sent its last heartbeat, and how far it
//! has read the metadata log (BrokerHeartbeatManager). Sessions are kept in memory only.
//!
//! ```text
//!            caught up                  wants to stop, leads a partition
//! fenced ───────────────> unfenced ──────────────────────────────────────> controlled shutdown
//!   │  ^    wants fence      │ │ ^                                            │          │
//!   │  └─────────────────────┘ │ └── (a new incarnation starts fenced)        │          │
//!   │       session expires    │ wants to stop, leads no partition            │          │
//!   └───────── wants to stop ──┴──────────> shutdown now <────────────────────┘          │
//!   ^         leads no partition, and all active brokers have read the metadata          │
//!   └────────────────────────────── session expires ─────────────────────────────────────┘
//! ```
//!
//! An unfenced broker is *in doubt* while it may have failed together with another node: from the
//! start of this controller, or from the failure of another broker, until its next sign of life. It
//! keeps its session and its partitions, but is not elected to replace another leader. Otherwise
//! leadership would pass through brokers that are down, and the last of them would count as the
//! last leader.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use barnabas_base::NodeId;
use barnabas_base::timers::Timers;

use super::requests::Heartbeat;

/// How long a controlled shutdown waits for a successor in doubt. A broker that runs sends a
/// heartbeat as soon as it sees a new controller or a fenced broker.
const POSTPONEMENT_MAX: Duration = Duration::from_secs(1);

/// The timers of the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Deadline {
    Session(NodeId),
    /// Leadership returns to the preferred replicas.
    BalanceLeaders,
    /// Partitions without a leader get one by unclean election where their topic allows it.
    UncleanElection,
    /// Partitions whose replicas have described their logs get a leader.
    LogComparison,
    /// Expired delegation tokens are removed. The timer runs only while there are tokens.
    TokenExpiry,
}

/// The state of a broker from the controller's point of view (Kafka's BrokerControlState).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BrokerControlState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

#[derive(Debug)]
pub(super) struct BrokerSessions {
    pub(super) timers: Timers<Deadline>,
    timeout: Duration,
    brokers: HashMap<NodeId, BrokerSession>,
}

#[derive(Debug)]
struct BrokerSession {
    fenced: bool,
    metadata_offset: i64,
    /// The last metadata offset when the controlled shutdown began, or `None` if the broker is not
    /// stopping. The broker may stop once all active brokers have read up to this offset.
    shutdown_offset: Option<i64>,
    /// When the broker first asked for a controlled shutdown.
    shutdown_wanted_since: Option<Instant>,
    /// The end of the broker's session, or `None` if it has none.
    valid_until: Option<Instant>,
    /// The time of the last sign of life, or `None` if the broker is in doubt.
    last_seen: Option<Instant>,
}

impl BrokerSession {
    fn control_state(&self) -> BrokerControlState {
        if self.shutdown_offset.is_some() {
            BrokerControlState::ControlledShutdown
        } else if self.fenced {
            BrokerControlState::Fenced
        } else {
            BrokerControlState::Unfenced
        }
    }
}

impl BrokerControlState {
    pub(super) fn is_fenced(self) -> bool {
        matches!(self, Self::Fenced | Self::ShutdownNow)
    }
}

impl BrokerSessions {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timers: Timers::default(),
            timeout,
            brokers: HashMap::new(),
        }
    }

    /// Adds a registered broker. A new incarnation of a known broker starts without a session.
    pub(super) fn register_broker(&mut self, id: NodeId, fenced: bool, new_incarnation: bool) {
        if new_incarnation {
            self.remove_broker(id);
        }
        let session = self.brokers.entry(id).or_insert(BrokerSession {
            fenced,
            metadata_offset: -1,
            shutdown_offset: None,
            shutdown_wanted_since: None,
            valid_until: None,
            last_seen: None,
        });
        session.fenced = fenced;
    }

    pub(super) fn remove_broker(&mut self, id: NodeId) {
        self.timers.cancel(&Deadline::Session(id));
        self.brokers.remove(&id);
    }

    pub(super) fn extend_session(&mut self, id: NodeId, now: Instant) {
        if let Some(session) = self.brokers.get_mut(&id) {
            let until = now + self.timeout;
            session.valid_until = Some(until);
            self.timers.set(Deadline::Session(id), until);
        }
    }

    /// Records a sign of life, and returns whether the broker was in doubt.
    pub(super) fn confirm(&mut self, id: NodeId, now: Instant) -> bool {
        let session = self.brokers.get_mut(&id);
        session.is_some_and(|session| session.last_seen.replace(now).is_none())
    }

    /// Puts all brokers in doubt.
    pub(super) fn doubt_all(&mut self) {
        for session in self.brokers.values_mut() {
            session.last_seen = None;
        }
    }

    /// Puts the brokers in doubt that have been silent for half a session.
    pub(super) fn doubt_silent(&mut self, now: Instant) {
        for session in self.brokers.values_mut() {
            session
                .last_seen
                .take_if(|seen| *seen + self.timeout / 2 < now);
        }
    }

    pub(super) fn is_in_doubt(&self, id: NodeId) -> bool {
        self.brokers
            .get(&id)
            .is_some_and(|session| session.last_seen.is_none())
    }

    /// Whether the controlled shutdown of a broker may begin later. The first call starts the time.
    pub(super) fn may_postpone_shutdown(&mut self, id: NodeId, now: Instant) -> bool {
        let Some(session) = self.brokers.get_mut(&id) else {
            return false;
        };
        let since = session.shutdown_wanted_since.get_or_insert(now);
        now < *since + POSTPONEMENT_MAX
    }

    pub(super) fn has_session(&self, id: NodeId) -> bool {
        self.brokers
            .get(&id)
            .is_some_and(|session| session.valid_until.is_some())
    }

    pub(super) fn has_valid_session(&self, id: NodeId, now: Instant) -> bool {
        let session = self.brokers.get(&id);
        session.is_some_and(|session| session.valid_until.is_some_and(|until| now < until))
    }

    /// Ends the session of a broker and returns whether the broker was unfenced.
    pub(super) fn expire_session(&mut self, id: NodeId) -> bool {
        let Some(session) = self.brokers.get_mut(&id) else {
            return false;
        };
        let was_unfenced = !session.fenced;
        session.valid_until = None;
        session.fenced = true;
        session.shutdown_offset = None;
        was_unfenced
    }

    /// Returns the current state of a broker and the state that follows from its heartbeat
    /// (BrokerHeartbeatManager.calculateNextBrokerState).
    pub(super) fn current_and_next_state(
        &self,
        heartbeat: &Heartbeat,
        leads_any_partition: impl FnOnce() -> bool,
    ) -> (BrokerControlState, BrokerControlState) {
        use BrokerControlState::{ControlledShutdown, Fenced, ShutdownNow, Unfenced};
        let Some(session) = self.brokers.get(&heartbeat.broker_id) else {
            return (Fenced, Fenced);
        };
        let want_fence = heartbeat.want_fence;
        let want_shut_down = heartbeat.want_shut_down;
        let stop_unless = |busy| {
            if busy {
                ControlledShutdown
            } else {
                ShutdownNow
            }
        };
        let current = session.control_state();
        let next = match current {
            Fenced if want_shut_down => ShutdownNow,
            Fenced if !want_fence && is_caught_up(heartbeat) => Unfenced,
            Fenced => Fenced,
            Unfenced if want_fence && want_shut_down => ShutdownNow,
            Unfenced if want_fence => Fenced,
            Unfenced if want_shut_down => stop_unless(leads_any_partition()),
            Unfenced => Unfenced,
            ControlledShutdown => {
                let is_behind = session.shutdown_offset > Some(self.lowest_active_offset());
                stop_unless(leads_any_partition() || is_behind)
            }
            ShutdownNow => ShutdownNow,
        };
        (current, next)
    }

    /// Updates a broker's session after its heartbeat. `last_written_offset` is the offset of the
    /// last metadata record, including those that this heartbeat leads to.
    pub(super) fn apply_heartbeat(
        &mut self,
        heartbeat: &Heartbeat,
        next: BrokerControlState,
        last_written_offset: i64,
    ) {
        let Some(session) = self.brokers.get_mut(&heartbeat.broker_id) else {
            return;
        };
        session.fenced = next.is_fenced();
        if next == BrokerControlState::ShutdownNow {
            // The next process with this id may register at once.
            session.valid_until = None;
        }
        session.metadata_offset = heartbeat.metadata_offset;
        match next {
            BrokerControlState::ControlledShutdown => {
                session.shutdown_offset.get_or_insert(last_written_offset);
            }
            BrokerControlState::Fenced | BrokerControlState::ShutdownNow => {
                session.shutdown_offset = None
            }
            BrokerControlState::Unfenced => {}
        }
    }

    /// The lowest metadata offset of all active brokers, or `i64::MAX` if there are none.
    fn lowest_active_offset(&self) -> i64 {
        let is_active = |s: &&BrokerSession| s.control_state() == BrokerControlState::Unfenced;
        let active = self.brokers.values().filter(is_active);
        active.map(|s| s.metadata_offset).min().unwrap_or(i64::MAX)
    }
}

/// Whether a broker has read its own registration, whose offset is the broker epoch.
pub(super) fn is_caught_up(heartbeat: &Heartbeat) -> bool {
    heartbeat.metadata_offset >= heartbeat.broker_epoch
}
