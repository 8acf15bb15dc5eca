//! Aborts the transactions that are open in a log, but that no coordinator has any more.
//!
//! A log stores producer ids but no transactional ids, so any coordinator could own a transaction.
//! It is therefore aborted only if all coordinators have responded, each in its current leader
//! epoch. If a coordinator has completed the transaction meanwhile, its marker is in the log, which
//! then refuses the abort. A cluster without unclean elections makes no such checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;

use crate::txn_coordinator::TxnCoordinator;
use barnabas_base::LeaderEpoch;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_protocol::messages::txn_markers::{Findings, Inquiry, OpenTransaction};
use barnabas_replica::partition::Partition;
use barnabas_replica::{ActiveProducer, TransactionVerification};

const TRANSACTIONS_PER_INQUIRY: usize = 500;

/// A transaction that was open while this broker led its partition in an epoch.
struct Suspect {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    producer: ActiveProducer,
    /// The log end offset before the coordinators were asked about the transaction.
    log_end: i64,
}

impl TxnCoordinator {
    /// Checks the open transactions of this broker's partitions at intervals, for as long as the
    /// broker runs. It sleeps while no transaction is open.
    pub(crate) async fn abort_orphans(self: Arc<Self>) {
        let markers = self.markers();
        // The log end offset of each partition at the previous check.
        let mut ends = BTreeMap::new();
        loop {
            let partitions = markers.replicas.next_check_of_transactions().await;
            let has_lost_state = has_lost_state(&(markers.leaders.image)());
            let earlier_ends = std::mem::take(&mut ends);
            let mut suspects = Vec::new();
            for partition in partitions {
                let Ok(role) = partition.check_leader(-1) else {
                    continue;
                };
                let log = partition.reader();

                // Skip a partition if neither it nor any coordinator can have lost records, or if
                // its disk hangs. A topic that is being restored or mirrored has transactions that
                // no coordinator owns, but their markers are still to come.
                if (!has_lost_state && role.unclean_elections.is_empty())
                    || role.is_mirrored()
                    || partition.dir().watch.is_hanging()
                    || (markers.leaders.image)().is_being_restored(&partition.name.topic)
                {
                    continue;
                }
                let log_end = log.log_end_offset();
                ends.insert(partition.key(), log_end);
                // Most transactions end by themselves before the next check. So only those are
                // examined that began under an earlier leader, or before the previous check.
                let epoch = role.leader_epoch;
                let inherited = log.end_offset_of_epoch(LeaderEpoch(epoch.0 - 1)).end_offset;
                let end = inherited.max(*earlier_ends.get(&partition.key()).unwrap_or(&0));
                let open = partition.with_log_async(move |log| log.open_transactions_below(end));
                suspects.extend(open.await.into_iter().flatten().map(|producer| Suspect {
                    partition: partition.clone(),
                    epoch,
                    producer,
                    log_end,
                }));
            }
            for suspects in suspects.chunks(TRANSACTIONS_PER_INQUIRY) {
                Box::pin(self.abort_unknown(suspects)).await;
            }
        }
    }

    /// Asks all coordinators about these transactions, and aborts those that none of them will end.
    async fn abort_unknown(&self, suspects: &[Suspect]) {
        let open = suspects.iter().map(|it| OpenTransaction {
            producer_id: it.producer.producer_id,
            epoch: it.producer.epoch,
            topic: it.partition.name.topic.clone(),
            partition: it.partition.name.partition,
        });
        let inquiry = Inquiry {
            transactions: open.collect(),
            ..Inquiry::default()
        };
        let image = (self.markers().leaders.image)();
        let findings = self.inquire(&image, inquiry).await;
        if !has_all_coordinators(&image, &findings) {
            return;
        }
        let known = BTreeSet::from_iter(findings.into_iter().flat_map(|it| it.known));
        let mut aborts = Vec::new();
        for (position, it) in (0..).zip(suspects) {
            if !known.contains(&position) && it.partition.check_leader(it.epoch.0).is_ok() {
                // With transaction version 1, the producer's next transaction has the same epoch,
                // and may have begun since the inquiry. The log refuses this abort if the producer
                // has written beyond the end that was noted before.
                let unchanged = TransactionVerification::EndsTransactionBelow(it.log_end);
                aborts.push(self.markers().abort(&it.partition, it.producer, unchanged));
            }
        }
        // The next check repeats those that fail.
        join_all(aborts).await;
    }
}

/// Whether a partition of `__transaction_state` has had an unclean election.
fn has_lost_state(image: &MetadataImage) -> bool {
    let topic = image.topics.topic_by_name(TRANSACTION_STATE_TOPIC);
    topic.is_some_and(|it| {
        it.partitions
            .values()
            .any(|it| !it.unclean_elections.is_empty())
    })
}

/// Whether every partition of `__transaction_state` has responded in its current leader epoch.
fn has_all_coordinators(image: &MetadataImage, findings: &[Findings]) -> bool {
    let coordinators = findings.iter().flat_map(|it| &it.coordinators);
    let answered = BTreeSet::from_iter(coordinators.map(|it| (it.partition, it.epoch)));
    let topic = image.topics.topic_by_name(TRANSACTION_STATE_TOPIC);
    topic.is_some_and(|topic| {
        topic
            .partitions
            .iter()
            .all(|(index, it)| answered.contains(&(*index, it.leader_epoch.0)))
    })
}
