//! Runs a state machine in tests: send an event, expect a response, advance the time, reload from
//! records.
//!
//! Records are committed as soon as they are appended. The clock moves only when the test advances
//! it.

use std::collections::HashMap;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use super::{Machine, Now, Outcome, RequestId};
use barnabas_protocol::error::ErrorCode;

/// A state machine whose durable state can be compared and rebuilt from its records.
pub trait ReplayableMachine: Machine {
    /// The state that is derived from records alone.
    type DurableState: PartialEq + Debug;

    fn durable_state(&self) -> Self::DurableState;

    /// Builds a state machine with the same settings from these records alone.
    fn rebuilt(&self, records: &[Self::Record], now: Now) -> Self;
}

/// A state machine under test with its clock, log, responses and effects.
pub struct Scenario<M: Machine> {
    pub machine: M,
    now: Now,
    next_request_id: u64,
    responses: HashMap<RequestId, M::Response>,
    effects: Vec<M::Effect>,
    log: Vec<M::Record>,
    records_returned: usize,
    /// The error with which the log refuses all appends.
    refusal: Option<ErrorCode>,
    /// The requests whose records were refused, with the error.
    refused: HashMap<RequestId, ErrorCode>,
}

impl<M: Machine> Scenario<M> {
    /// Builds the state machine with `make` at the initial time of the clock.
    pub fn new(make: impl FnOnce(Now) -> M) -> Self {
        #[expect(clippy::disallowed_methods, reason = "an arbitrary origin")]
        let instant = Instant::now();
        let now = Now {
            instant,
            wall_ms: 1_700_000_000_000,
            end_offset: 0,
            jumps_since_ms: |_| 0,
        };
        Self {
            machine: make(now),
            now,
            next_request_id: 0,
            responses: HashMap::new(),
            effects: Vec::new(),
            log: Vec::new(),
            records_returned: 0,
            refusal: None,
            refused: HashMap::new(),
        }
    }

    /// Makes the log refuse all appends with this error, or accept them again.
    pub fn refuses_appends(&mut self, error: Option<ErrorCode>) {
        self.refusal = error;
    }

    /// Returns the error with which the records of a request were refused.
    pub fn refusal_of(&mut self, request_id: RequestId) -> Option<ErrorCode> {
        self.refused.remove(&request_id)
    }

    /// Appends records that no event led to, such as bootstrap records.
    pub fn appends(&mut self, records: Vec<M::Record>) {
        let outcome = Outcome {
            records,
            ..Outcome::default()
        };
        self.apply_outcome(None, outcome);
    }

    /// Handles an event and returns its request id, under which the response is stored.
    pub fn sends(&mut self, event: M::Event) -> RequestId {
        let request_id = RequestId(self.next_request_id);
        self.next_request_id += 1;
        let outcome = self.machine.handle(self.now, request_id, event);
        self.apply_outcome(Some(request_id), outcome);
        request_id
    }

    /// Removes and returns the response to a request.
    pub fn take_response(&mut self, request_id: RequestId) -> Option<M::Response> {
        self.responses.remove(&request_id)
    }

    /// Returns the records appended since the last call.
    pub fn take_records(&mut self) -> Vec<M::Record>
    where
        M::Record: Clone,
    {
        let records = self.log[self.records_returned..].to_vec();
        self.records_returned = self.log.len();
        records
    }

    /// Returns the effects since the last call.
    pub fn take_effects(&mut self) -> Vec<M::Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Advances the clock. Timers that become due on the way expire at their exact time.
    pub fn sleeps(&mut self, span: Duration) {
        let end = self.now.instant + span;
        while let Some(at) = self.machine.next_deadline().filter(|at| *at <= end) {
            self.advance_to(at);
            let outcome = self.machine.expire_timer(self.now);
            self.apply_outcome(None, outcome);
        }
        self.advance_to(end);
    }

    /// Sets the wall clock back, while the monotonic one goes on.
    pub fn steps_back_ms(&mut self, millis: i64) {
        self.now.wall_ms -= millis;
    }

    /// Sets the jumps of the clock, which let no timer expire.
    pub fn jumps(&mut self, since_ms: fn(i64) -> i64) {
        self.now.jumps_since_ms = since_ms;
    }

    /// Rebuilds the state machine from its records and asserts that its durable state is unchanged.
    pub fn reloads(&mut self)
    where
        M: ReplayableMachine,
    {
        let rebuilt = self.machine.rebuilt(&self.log, self.now);
        assert_eq!(rebuilt.durable_state(), self.machine.durable_state());
        self.machine = rebuilt;
    }

    pub fn now(&self) -> Now {
        self.now
    }

    pub fn end_offset(&self) -> i64 {
        self.now.end_offset
    }

    fn advance_to(&mut self, at: Instant) {
        let passed = at.saturating_duration_since(self.now.instant);
        self.now.wall_ms +=
            i64::try_from(passed.as_millis()).expect("tests cover less than a few million years");
        self.now.instant = self.now.instant.max(at);
    }

    fn apply_outcome(&mut self, caller: Option<RequestId>, outcome: Outcome<M>) {
        let refusal = self.refusal.filter(|_| !outcome.records.is_empty());
        if let (Some(code), Some(caller)) = (refusal, caller) {
            self.refused.insert(caller, code);
        }
        if refusal.is_none() {
            for record in outcome.records {
                self.machine.replay(&record);
                self.log.push(record);
                self.now.end_offset += 1;
            }
            self.effects.extend(outcome.effects);
        }
        let responses = outcome.responses.into_iter();
        let responses = responses.filter(|(to, _)| refusal.is_none() || Some(*to) != caller);
        for (request_id, response) in outcome.immediate_responses.into_iter().chain(responses) {
            let before = self.responses.insert(request_id, response);
            assert!(before.is_none(), "{request_id:?} got two responses");
        }
        for step in outcome.after_append {
            let next = step(&mut self.machine, self.now, refusal.map_or(Ok(()), Err));
            self.apply_outcome(caller, next);
        }
    }
}
