//! Changes of the voters at run time (KIP-853).
//!
//! A change adds, removes or moves one voter, so any majority before it meets any majority after
//! it. It is one record, which takes effect when it is appended, and the next change waits for its
//! commit. A crash therefore leaves nothing to finish. The record passes through the controller,
//! which must know the offset of every record.
//!
//! - `rules`: which changes are allowed, with Kafka's messages
//! - `requested`: adds and removes a voter
//! - `auto_join`: a controller asks to be added
//! - `moved`: records the new address of a voter
//! - `probe`: asks a controller whether it can take part
//!
//! The path of a new voter:
//!
//! 1. `quorum/raft/fetching.rs` copies the log while the controller observes.
//! 2. `api/cluster/voters.rs` takes the request.
//! 3. `quorum/changes` probes all future voters.
//! 4. The record passes through the controller and `quorum/raft/journal.rs`.
//! 5. The leader sends appends to the new voter.

mod auto_join;
pub(super) mod moved;
mod probe;
pub(super) mod requested;
pub(super) mod rules;
