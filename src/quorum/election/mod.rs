//! The decisions of a voter about elections, without I/O. `raft::elections` carries them out.
//!
//! - `pre_vote`: what the responses to a pre-vote prove

pub(super) mod pre_vote;
