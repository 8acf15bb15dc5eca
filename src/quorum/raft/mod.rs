//! The parts of a voter that implement openraft's traits or call it.
//!
//! - `entry`: a record batch as a Raft entry, and openraft's type parameters
//! - `store`: openraft's log storage
//! - `state_machine`: openraft's state machine
//! - `transport`: openraft's network
//! - `runtime`: openraft's async runtime
//! - `journal`: proposes the appends of the controller
//! - `voter_requests`: checks and executes the requests of other voters
//! - `elections`: holds elections, sends heartbeats and resigns

pub(super) mod elections;
pub(super) mod entry;
pub(super) mod journal;
mod runtime;
pub(super) mod state_machine;
pub(super) mod store;
mod transport;
pub(super) mod voter_requests;
