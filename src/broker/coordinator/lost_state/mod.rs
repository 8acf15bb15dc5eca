//! Keeps transactions apart after a power loss or an unclean election, which cuts the log of the
//! coordinator and that of each partition at different points.
//!
//! | what is lost | what would follow | remedy |
//! |---|---|---|
//! | epochs of the coordinator | a new producer is fenced, or continues an old transaction | `producers` |
//! | a marker, or the coordinator's record of a transaction | a later epoch commits its records | `aborts` |
//! | the same | it stays open | `orphans` |
//!
//! With transaction version 1, the transactions of a producer share an epoch, so more rules apply. The
//! leaders sync the decision and the markers of an abort, which also goes to every partition that has
//! the transaction open. A marker has the time of its decision (`decisions`), by which a partition
//! recognizes it if the coordinator has lost the completion.
//!
//! `inquiry` has the questions that brokers ask each other for this.

mod aborts;
pub(crate) mod decisions;
mod inquiry;
mod orphans;
mod producers;

use crate::shards;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;

/// The time of the last election that may have lost state of a transactional id.
pub(super) fn last_loss_of(image: &MetadataImage, transactional_id: &str) -> Option<i64> {
    let index = shards::partition_in(image, TRANSACTION_STATE_TOPIC, transactional_id)?;
    let elections = &image
        .partition(TRANSACTION_STATE_TOPIC, index)?
        .unclean_elections;
    elections.last().map(|it| it.timestamp)
}
