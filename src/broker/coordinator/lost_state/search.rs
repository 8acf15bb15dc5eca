//! Searches the logs of all brokers for a producer.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::txn_coordinator::TxnCoordinator;
use barnabas_base::{NodeId, ProducerId, TopicPartition};
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::messages::txn_markers::{Findings, Inquiry, OpenTransaction};

/// What the running brokers have found of one producer.
pub(super) struct Search {
    image: Arc<MetadataImage>,
    findings: BTreeMap<NodeId, Findings>,
}

impl TxnCoordinator {
    pub(super) async fn search_logs(&self, producer: ProducerId) -> Search {
        let image = (self.markers().leaders.image)();
        let inquiry = Inquiry {
            producer_id: producer.0,
            transactions: Vec::new(),
        };
        let findings = self.inquire(&image, inquiry).await;
        let brokers = image.alive_brokers().map(|it| it.id);
        let findings = brokers.zip(findings).collect();
        Search { image, findings }
    }
}

impl Search {
    /// Whether the search has covered every partition: all unfenced brokers have searched all their
    /// logs, and no partition is without a leader while one of its replicas is offline.
    pub(super) fn is_complete(&self) -> bool {
        let topics = self.image.topics.iter();
        let mut partitions = topics.flat_map(|topic| topic.partitions.values());
        partitions.all(|it| it.has_leader() || self.image.offline_replicas(it).is_empty())
            && self.findings.values().all(|it| it.is_complete)
    }

    /// The highest epoch of the producer in any log, or -1.
    pub(super) fn highest_epoch(&self) -> i16 {
        let epochs = self.findings.values().map(|it| it.highest_epoch);
        epochs.max().unwrap_or(-1)
    }

    /// The open transactions of the producer in all replicas, including those that are behind.
    pub(super) fn open_transactions(&self) -> impl Iterator<Item = &OpenTransaction> {
        self.findings.values().flat_map(|it| &it.open)
    }

    /// Whether the leader of a partition has an open transaction with this epoch; `None` if no
    /// leader has responded.
    pub(super) fn is_open_at_leader(&self, name: &TopicPartition, epoch: i16) -> Option<bool> {
        let Some(partition) = self.image.partition(&name.topic, name.partition) else {
            return Some(false);
        };
        let findings = self.findings.get(&partition.leader)?;
        let mut open = findings.open.iter().filter(|it| it.epoch == epoch);
        let is_open = open.any(|it| it.topic == name.topic && it.partition == name.partition);
        (is_open || findings.is_complete).then_some(is_open)
    }
}
