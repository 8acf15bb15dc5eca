//! Reaches the controller, the leaders and the coordinators of the cluster. No request passes a
//! listener, so logins, ACLs, quotas, injected faults and the journal do not apply.

use std::sync::Arc;

use super::cluster::Cluster;
use super::node::{DevNode, NotRunning};
use super::pending::Pending;
use barnabas_api_common::context::BrokerServices;
use barnabas_base::{NodeId, TopicId, TopicPartition};
use barnabas_controller::Controller;
use barnabas_coordinator::group::GroupMachine;
use barnabas_coordinator::shards;
use barnabas_coordinator::txn::TxnMachine;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::Topic;
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};
use barnabas_protocol::error::Refusal;
use barnabas_replica::partition::Partition;
use barnabas_state_machine::request::Request;

/// A partition with its leader at one moment.
#[derive(Clone, Debug)]
pub(super) struct LedPartition {
    pub(super) name: TopicPartition,
    pub(super) topic_id: TopicId,
    pub(super) leader: NodeId,
}

impl LedPartition {
    pub(super) fn all_of(topic: &Topic) -> impl Iterator<Item = Self> {
        topic.partitions.iter().map(|(index, it)| Self {
            name: TopicPartition::new(topic.name.clone(), *index),
            topic_id: topic.id,
            leader: it.leader,
        })
    }

    /// Distinguishes the partition from that of a later topic of the same name.
    pub(super) fn key(&self) -> (TopicId, i32) {
        (self.topic_id, self.name.partition)
    }
}

impl DevNode {
    /// Runs `work` as a task of a broker.
    pub(super) async fn on_broker<T, F>(
        &self,
        work: impl FnOnce(Arc<BrokerServices>) -> F + Send + 'static,
    ) -> Result<T, Pending>
    where
        F: Future<Output = Result<T, Pending>> + Send,
        T: Send + 'static,
    {
        let id = self.id;
        let done = self.run(move |view| async move {
            let broker = view.broker.get().ok_or(NotRunning(id))?.clone();
            work(broker).await
        });
        done.await?
    }
}

impl Cluster {
    /// The metadata that the controller has committed.
    pub(super) fn image(&self) -> Result<Arc<MetadataImage>, NotRunning> {
        Ok(self.controller()?.metadata()?.borrow().image.clone())
    }

    pub(super) async fn send_to_controller<T, A>(&self, request: A) -> Result<T, Pending>
    where
        A: Request<Controller, Response = Result<T, Refusal>> + Send + 'static,
        T: Send + 'static,
    {
        let node = self.controller()?;
        let id = node.id;
        let sent = node.run(move |view| async move {
            let active = view.controller.get().ok_or(NotRunning(id))?.active.clone();
            Ok(active.send(request).await?)
        });
        sent.await?
    }

    /// Runs `work` on the leader of a partition.
    pub(super) async fn on_leader<T, F>(
        &self,
        of: &LedPartition,
        work: impl FnOnce(Arc<Partition>) -> F + Send + 'static,
    ) -> Result<T, Pending>
    where
        F: Future<Output = Result<T, Pending>> + Send,
        T: Send + 'static,
    {
        let no_leader = |_| Pending::new(format_args!("{} has no leader", of.name));
        let node = self.node(of.leader).map_err(no_leader)?;
        let (topic, index) = of.key();
        let done = node.on_broker(move |broker| async move {
            let partition = broker.replicas.hosted_partition(topic, index)?;
            // -1 accepts any leader epoch.
            partition.check_leader(-1)?;
            work(partition).await
        });
        done.await
    }

    /// Sends a request to the coordinator of a group. Returns `None` if the offsets topic does not
    /// exist yet, so that there is no group at all.
    pub(super) async fn send_to_group<A>(
        &self,
        group: &Arc<str>,
        request: A,
    ) -> Result<Option<A::Response>, Pending>
    where
        A: Request<GroupMachine, Response: Send + 'static> + Send + 'static,
    {
        let image = self.image()?;
        let group = group.clone();
        if image.topics.topic_by_name(GROUP_METADATA_TOPIC).is_none() {
            return Ok(None);
        }
        let leader = shards::leader_of(&image, GROUP_METADATA_TOPIC, &group);
        let node =
            self.node(leader.ok_or_else(|| Pending::new("the group has no coordinator"))?)?;
        let sent = node.on_broker(move |broker| async move {
            Ok(Some(broker.groups.send(&group, request).await?))
        });
        sent.await
    }

    /// Sends a request to the coordinator of a transactional id.
    pub(super) async fn send_to_transaction<A>(
        &self,
        id: &Arc<str>,
        request: A,
    ) -> Result<A::Response, Pending>
    where
        A: Request<TxnMachine, Response: Send + 'static> + Send + 'static,
    {
        let leader = shards::leader_of(&*self.image()?, TRANSACTION_STATE_TOPIC, id);
        let id = id.clone();
        let node =
            self.node(leader.ok_or_else(|| Pending::new("the transaction has no coordinator"))?)?;
        node.on_broker(
            move |broker| async move { Ok(broker.transactions.send(&id, request).await?) },
        )
        .await
    }
}
