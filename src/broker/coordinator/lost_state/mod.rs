//! Keeps transactions apart after a power loss or an unclean election, which cuts the log of the
//! coordinator and that of each partition at different points.
//!
//! | what is lost | what would follow | remedy |
//! |---|---|---|
//! | epochs of the coordinator | a new producer is fenced, or continues an old transaction | `producers` |
//! | a marker, or the coordinator's record of a transaction | a later epoch commits its records | `aborts` |
//! | the same | it stays open | `orphans` |
//! | the addition of a partition that is offline during an abort | the same epoch commits its records | `partial_aborts` |
//!
//! With transaction version 1, the transactions of a producer share an epoch, so only their markers
//! separate them, and more rules apply:
//!
//! - The decision and the markers of an abort are synced to disk.
//! - An abort also goes to every partition that has the transaction open, even if the coordinator
//!   has lost its addition.
//! - A marker carries the time of its decision (`decisions`). If the coordinator has lost the
//!   completion and sends the marker again, the partition recognizes it by that time.
//!
//! `inquiry` has the requests with which brokers examine each other's logs, and `search` combines
//! the responses. `docs/internals/crashes.md` explains why each repair is safe.

mod aborts;
pub(crate) mod decisions;
mod inquiry;
mod orphans;
pub(crate) mod partial_aborts;
mod producers;
#[cfg(test)]
mod producers_test;
mod search;

use crate::shards;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_metadata::record::UncleanElection;

/// An election that may have lost records of a coordinator.
pub(super) struct PossibleLoss {
    election: UncleanElection,
    /// Whether the partition is still in the epoch that began with the election.
    is_current_epoch: bool,
}

/// The last election that may have lost state of a transactional id.
pub(super) fn last_loss_of(image: &MetadataImage, transactional_id: &str) -> Option<PossibleLoss> {
    let index = shards::partition_in(image, TRANSACTION_STATE_TOPIC, transactional_id)?;
    let partition = image.partition(TRANSACTION_STATE_TOPIC, index)?;
    let election = *partition.unclean_elections.last()?;
    Some(PossibleLoss {
        election,
        is_current_epoch: election.leader_epoch == partition.leader_epoch,
    })
}
