//! The parts of a controller that implement openraft's traits or call it.
//!
//! - `entry`: a record batch as a Raft entry, and openraft's type parameters
//! - `vote`: votes as openraft sees them
//! - `store`: openraft's log storage
//! - `state_machine`: openraft's state machine
//! - `network`: openraft's network
//! - `transport`: its requests to one other voter
//! - `runtime`: openraft's async runtime
//! - `journal`: proposes the appends of the controller
//! - `admission`: checks the requests of other voters
//! - `numbering`: finds their batches in this log
//! - `voter_requests`: executes them
//! - `fetching`: gets the log without appends of a leader
//! - `elections`: performs the actions of `election/`
//! - `conversions`: between the messages of voters and openraft's types
//! - `errors`: between faults and openraft's errors
//! - `voter`: starts openraft and these parts, and publishes the leader

mod admission;
mod conversions;
pub(super) mod elections;
pub(super) mod entry;
mod errors;
mod fetching;
pub(super) mod journal;
pub(super) mod network;
mod numbering;
mod runtime;
mod state_machine;
pub(super) mod store;
mod transport;
#[cfg(test)]
mod transport_test;
pub(super) mod vote;
pub(super) mod voter;
pub(super) mod voter_requests;
