//! Whether the brokers with the highest ids can be removed, as a smaller StatefulSet does. Any node
//! answers from its metadata, so the check also covers brokers that are down.

use std::collections::BTreeSet;

use super::answer::{Answer, HAS_REPLICAS, Question};
use super::readiness::{missing_controller, running_quorum};
use crate::view::NodeView;
use barnabas_base::NodeId;
use barnabas_base::units::counted;

/// Answers whether the brokers with the id `first` or higher have no replicas.
pub(crate) fn can_shrink(node: &NodeView, first: NodeId) -> Answer {
    Answer::unless(
        Question::CanShrink,
        Vec::from_iter(check(node, first).err()),
    )
}

fn check(node: &NodeView, first: NodeId) -> Result<(), String> {
    let quorum = running_quorum(node)?;
    missing_controller(quorum).map_or(Ok(()), Err)?;
    let metadata = quorum.image().borrow().clone();
    if !quorum.is_caught_up(&metadata) {
        return Err("metadata: the node has not caught up with the quorum yet".to_owned());
    }
    let partitions = metadata
        .image
        .topics
        .iter()
        .flat_map(|it| it.partitions.values());
    let mut brokers = BTreeSet::new();
    let mut count = 0_usize;
    for id in partitions
        .flat_map(|it| &it.replicas)
        .filter(|it| **it >= first)
    {
        brokers.insert(*id);
        count += 1;
    }
    if count == 0 {
        return Ok(());
    }
    // The suggested command names the empty brokers too, or it would move replicas to them.
    brokers.extend(
        metadata
            .image
            .alive_brokers()
            .map(|it| it.id)
            .filter(|it| *it >= first),
    );
    Err(format!(
        "{HAS_REPLICAS}the brokers to remove still hold {}; move them with `barnabas balance --drain {} --execute`",
        counted(count, "replica"),
        Vec::from_iter(brokers.iter().map(ToString::to_string)).join(",")
    ))
}
