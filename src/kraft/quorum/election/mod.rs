//! The decisions of a voter about elections: a state machine without I/O, which gets the time and
//! the jitter as arguments. `raft::elections` reports events to it and performs its actions.
//!
//! - `role`: follower, candidate or leader; the responses to pre-votes
//! - `campaign`: the pre-votes and elections of a voter without a leader
//! - `pre_vote`: what the responses to a pre-vote prove
//! - `leading`: the heartbeats of a leader, and when it resigns
//! - `facts`: what the machine reads about the voters
//! - `action`: what the machine asks its driver to do

pub(super) mod action;
mod campaign;
pub(super) mod facts;
mod leading;
pub(super) mod pre_vote;
pub(super) mod role;

#[cfg(test)]
mod role_test;
