//! Logs the differences between two states of a partition. The log replaces many such lines with a
//! summary.

use barnabas_base::logging::{info, warn};
use barnabas_base::{NodeId, TopicPartition};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::{LeaderRecovery, Partition};

const LOGGER: &str = "barnabas::server::event_log::partition_changes";

/// Logs a changed leader or else a changed ISR, and the steps of a reassignment. `image` is the
/// metadata that contains `after`.
pub(super) fn log_change(
    partition: &TopicPartition,
    before: &Partition,
    after: &Partition,
    image: &MetadataImage,
) {
    let isr = || NodeId::list(&after.isr);
    let leader = after.leader.0;
    let leader_epoch = after.leader_epoch.0;
    let old_leader = before.has_leader().then_some(before.leader.0);
    if after.leader != before.leader {
        let reason = reason_for_leader(before, after, image);
        match (before.has_leader(), after.has_leader()) {
            (_, false) => warn!(%partition, old_leader, reason, "a partition has lost its leader"),
            (false, true) => {
                info!(%partition, leader, leader_epoch, isr = isr(), "a partition has a leader again");
            }
            (true, true) => info!(
                %partition, old_leader, leader, leader_epoch, isr = isr(), reason,
                "the leader of a partition has changed"
            ),
        }
    } else if before.isr.iter().any(|id| !after.isr.contains(id)) {
        let old_isr = NodeId::list(&before.isr);
        info!(%partition, old_isr, isr = isr(), "the ISR of a partition has shrunk");
    } else if after.isr.len() > before.isr.len() {
        let old_isr = NodeId::list(&before.isr);
        info!(%partition, old_isr, isr = isr(), "the ISR of a partition has grown");
    }

    let is_same_target = (&before.adding, &before.removing) == (&after.adding, &after.removing);
    if after.is_reassigning() && !is_same_target {
        let adding = NodeId::list(&after.adding);
        let removing = NodeId::list(&after.removing);
        info!(%partition, adding, removing, "the reassignment of a partition begins");
    } else if !after.is_reassigning() && (!is_same_target || before.replicas != after.replicas) {
        let replicas = NodeId::list(&after.replicas);
        info!(%partition, replicas, "the reassignment of a partition has ended");
    }
}

/// Explains a change of the leader. The metadata records contain no reason, but the state of the
/// old leader shows it.
fn reason_for_leader(before: &Partition, after: &Partition, image: &MetadataImage) -> &'static str {
    let old = before.leader;
    if after.has_leader() && after.recovery == LeaderRecovery::Recovering {
        return "the election was unclean";
    }
    match image.brokers.registration(old) {
        None => "the old leader was unregistered",
        Some(broker) if broker.in_controlled_shutdown => "the old leader is shutting down",
        Some(broker) if broker.fenced => "the old leader is fenced",
        Some(_) if !after.replicas.contains(&old) => "the partition was reassigned",
        Some(_) if !after.isr.contains(&old) => "the replica of the old leader is offline",
        Some(_) if after.has_preferred_leader() => "the preferred replica was elected",
        Some(_) => "another replica was elected",
    }
}
