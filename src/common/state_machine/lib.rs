//! The runtime of replicated state machines.
//!
//! - `request`: typed requests to a state machine and their responses.
//! - `driver`: the task that runs a state machine: handle, append, replay, respond.
//! - `handle`: sends requests to a running state machine.
//! - `journal`: makes the records of a state machine durable.
//! - `testkit`: runs a state machine in tests, with a simulated clock.
//!
//! A state machine keeps durable state, which only `replay` changes, and transient state such as
//! timers and waiting requests. Its handlers read both and return the records to append. The records
//! are replayed once they are appended. If the log refuses them, nothing has changed, and only the
//! caller gets an error. If this node no longer leads the log, the whole state machine is discarded.

pub mod driver;
pub mod handle;
pub mod journal;
pub mod request;
#[cfg(any(test, feature = "sim"))]
pub mod testkit;

use std::time::Instant;

use barnabas_protocol::error::ErrorCode;

/// Identifies a request that waits for its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// A replicated state machine. It handles one event at a time.
pub trait Machine: Sized + 'static {
    /// An event that the state machine handles, usually a request.
    type Event;
    /// A record that the state machine appends. Replaying the same records in the same order always
    /// yields the same durable state.
    type Record;
    type Response;
    /// An action outside the state machine that runs after its records are committed.
    type Effect;

    /// Handles an event and returns the records, responses and effects that it leads to.
    fn handle(&mut self, now: Now, request_id: RequestId, event: Self::Event) -> Outcome<Self>;

    /// Applies a record. Durable state changes only here.
    fn replay(&mut self, record: &Self::Record);

    /// An estimate of the memory that the next leader needs to load the durable state. Only a state
    /// machine whose state clients can make large needs to implement this.
    fn state_bytes(&self) -> usize {
        0
    }

    /// The next time at which `expire_timer` must be called.
    fn next_deadline(&self) -> Option<Instant>;

    /// Handles the first timer that is due.
    fn expire_timer(&mut self, now: Now) -> Outcome<Self>;
}

/// The current time and log end offset that a handler may use.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The monotonic clock, for deadlines.
    pub instant: Instant,
    /// The wall clock in milliseconds since 1970, for timestamps in records.
    pub wall_ms: i64,
    /// The offset of the next record to be appended.
    pub end_offset: i64,
    /// Returns how far a test has advanced the clock since an earlier value of `wall_ms`.
    pub jumps_since_ms: fn(i64) -> i64,
}

impl Now {
    /// The age of something that was stored at an earlier value of `wall_ms`, for its expiry.
    pub fn age_ms(&self, stored_ms: i64) -> i64 {
        let real_ms = self.wall_ms.saturating_sub(stored_ms);
        real_ms.saturating_add((self.jumps_since_ms)(stored_ms))
    }
}

/// The result of handling one event.
pub struct Outcome<M: Machine> {
    /// Records to append as one batch and then to replay.
    pub records: Vec<M::Record>,
    /// Whether the records may be split into several batches if they do not fit into one. After a
    /// crash or an error, only the first of them may be left.
    pub is_divisible: bool,
    /// Responses to send once these records and all earlier ones are committed. If the append is
    /// refused, the caller gets its error instead.
    pub responses: Vec<(RequestId, M::Response)>,
    /// Responses that depend on no record. They are sent at once.
    pub immediate_responses: Vec<(RequestId, M::Response)>,
    /// Effects to run once these records and all earlier ones are committed. They do not run if the
    /// append is refused.
    pub effects: Vec<M::Effect>,
    /// Changes of the transient state that depend on the append.
    pub after_append: Vec<AfterAppend<M>>,
}

/// Runs after the records of an outcome were appended and replayed, or after their append was
/// refused, and before the next event is handled.
pub type AfterAppend<M> = Box<dyn FnOnce(&mut M, Now, Result<(), ErrorCode>) -> Outcome<M> + Send>;

impl<M: Machine> Default for Outcome<M> {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            is_divisible: false,
            responses: Vec::new(),
            immediate_responses: Vec::new(),
            effects: Vec::new(),
            after_append: Vec::new(),
        }
    }
}

impl<M: Machine> Outcome<M> {
    /// Adds the outcome of a later step of the same event.
    fn merge(&mut self, later: Self) {
        self.records.extend(later.records);
        self.is_divisible &= later.is_divisible;
        self.responses.extend(later.responses);
        self.immediate_responses.extend(later.immediate_responses);
        self.effects.extend(later.effects);
        self.after_append.extend(later.after_append);
    }
}
