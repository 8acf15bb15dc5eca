//! Waits for what follows the response to a client: the replication of records with acks=1, and the
//! markers of an ended transaction. Without this, a call right after such a response would miss them.
//!
//! A partition that cannot commit, because nodes are down or frozen, is not waited for.

use std::sync::Arc;
use std::time::Duration;

use super::cluster::Cluster;
use super::pending::Pending;
use crate::api::context::BrokerServices;
use crate::base::{NodeId, TopicPartition};
use crate::coordinator::txn::records::TxnState;
use crate::coordinator::txn::requests::DescribeTransaction;
use crate::os::clock;

const PAUSE: Duration = Duration::from_millis(1);

impl Cluster {
    /// Waits until the records and the ended transactions of this moment are visible to consumers.
    pub(super) async fn settle(&self) -> Result<(), Pending> {
        for node in self.running_brokers() {
            let running = self.running_ids();
            let settled = node.on_broker(|broker| async move {
                wait_for_markers(&broker, &running).await?;
                wait_for_followers(&broker, &running).await;
                Ok(())
            });
            settled.await?;
        }
        Ok(())
    }
}

async fn wait_for_markers(broker: &BrokerServices, running: &[NodeId]) -> Result<(), Pending> {
    let is_prepared = |state| matches!(state, TxnState::Prepare { .. });
    let mut prepared = broker.transactions.list().await?;
    prepared.retain(|it| is_prepared(it.state));
    for listed in prepared {
        let id: Arc<str> = listed.transactional_id;
        // The description has only the partitions that still lack their marker.
        while let Some(found) = broker
            .transactions
            .send(&id, DescribeTransaction(id.clone()))
            .await?
            && is_prepared(found.state)
            && found.started_ms == listed.started_ms
            && found
                .partitions()
                .any(|it| can_commit(broker, running, &it))
        {
            clock::sleep(PAUSE).await;
        }
    }
    Ok(())
}

async fn wait_for_followers(broker: &BrokerServices, running: &[NodeId]) {
    for partition in broker.replicas.partitions() {
        let end = partition.reader().log_end_offset();
        while partition.high_watermark() < end
            && partition.check_leader(-1).is_ok()
            && can_commit(broker, running, &partition.name)
        {
            clock::sleep(PAUSE).await;
        }
    }
}

/// Whether the high watermark of a partition will reach its log end offset without a change of nodes.
fn can_commit(broker: &BrokerServices, running: &[NodeId], name: &TopicPartition) -> bool {
    let image = broker.node.metadata.borrow().image.clone();
    let Some(partition) = image.partition(&name.topic, name.partition) else {
        return false;
    };
    let min_in_sync = broker.replicas.min_in_sync(&image, &name.topic);
    partition.has_leader()
        && partition.isr.iter().all(|id| running.contains(id))
        && partition.isr.len() >= min_in_sync.min(partition.replicas.len())
}
