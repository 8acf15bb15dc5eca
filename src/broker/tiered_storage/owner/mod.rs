//! Decides whether a broker may upload to the store and delete from it.
//!
//! A configuration can repeat the id of a cluster, and a copy of its disks repeats everything. So
//! the store has an *owner record* with a *fencing token*: the random id of a recent record in the
//! owner's `__remote_log_metadata`. A cluster that lacks this record is fenced, and only reads. A
//! copy that has it deletes nothing while its original may return.
//!
//! docs/internals/store-ownership.md has the table of moves, and explains why the rules suffice.
//!
//! The decisions, without I/O:
//! - `machine`: the state machine of one broker.
//! - `record`: the owner record and its JSON.
//! - `clusters`: the part of that record that shows copies and moves.
//!
//! The I/O around them:
//! - `checks`: runs the state machine, and makes the requests that it asks for.
//! - `stored`: reads and writes the owner record, the records of tokens, and fingerprints.
//! - `original`: looks for the running original of a copied cluster.
//! - `renewal`: decides when a broker checks the owner record and renews the token.

mod checks;
mod clusters;
mod machine;
mod original;
mod record;
mod renewal;
mod stored;

#[cfg(test)]
mod clusters_test;
#[cfg(test)]
mod machine_test;
#[cfg(test)]
mod sequences_test;
#[cfg(test)]
mod testkit;

pub(crate) use self::checks::OwnerChecks;
pub use self::clusters::{Clusters, Fingerprint, OtherCluster, Sharing, Wait};
pub use self::machine::{BEHIND, ReadOnly};
pub use self::record::{FencingToken, OWNER_KEY, Owner, Usage};
pub use self::stored::{TOKEN_PARTITION, token_record};
pub(crate) use self::stored::{is_ahead_of, parse_token};
