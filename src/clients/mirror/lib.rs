//! The mirror: copies topics of any Kafka, the *source*, into a Barnabas cluster, the *target*, with
//! the same offsets. It is a client of both, and keeps no state that it cannot read from them again.
//! `docs/internals/mirror.md` has the reasons. Errors are sentences for the operator.
//!
//! The running mirror:
//!
//! - `mirror`: starts its parts, and keeps them running.
//! - `settings`: what it copies, and how.
//! - `copies`: the state that its parts share.
//! - `topics`: creates and links the topics of the target, and follows their partitions.
//! - `options`: decides the options of a copy.
//! - `copier`: moves the batches of one broker of the source.
//! - `progress`: decides the next step of one partition; without I/O.
//! - `session`: the fetch session of a copier; without I/O.
//! - `groups`: copies the offsets of groups.
//! - `reporter`: reports to the target how far it is behind.
//!
//! The steps of an operator:
//!
//! - `promotion`: makes copies writable.
//! - `planned_move`: checks beforehand that nothing is missing.
//! - `last_options`: copies the options of topics once more.
//! - `reversal`: turns the former source into the copy.
//! - `forks`: finds where the logs of two sites begin to differ.
//!
//! Below both:
//!
//! - `side`: the connections to one cluster, and its topics.
//! - `problems`: what is wrong with topics.

mod copier;
mod copies;
mod forks;
mod groups;
mod last_options;
mod mirror;
mod options;
mod planned_move;
mod problems;
mod progress;
#[cfg(test)]
mod progress_test;
mod promotion;
mod reporter;
mod reversal;
mod session;
mod settings;
mod side;
mod topics;

pub use mirror::{CopiedTopics, Mirror, MirrorHandle};
pub use planned_move::{PlannedMove, SourceState};
pub use problems::Problems;
pub use promotion::{Promotion, TopicState};
pub use reversal::{Reversal, ReversedTopic, Tail};
pub use settings::{Selection, Settings};
pub use side::mirrored_topics;
