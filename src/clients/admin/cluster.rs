//! Describes the nodes of a cluster, and removes their registrations.

use kafka_protocol::messages::{
    BrokerId, DescribeClusterRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
};

use super::client::Admin;
use super::outcome::check;
use super::transport::{Node, Transport};
use barnabas_client::{ClientError, Target};

#[derive(Clone, Debug)]
pub struct ClusterDescription {
    pub id: String,
    /// The brokers by id, or the controllers if the client is connected to these.
    pub nodes: Vec<Node>,
}

impl<T: Transport> Admin<T> {
    /// Brokers before Kafka 4.0 do not support `with_fenced` (KIP-1073).
    pub async fn describe_cluster(
        &mut self,
        with_fenced: bool,
    ) -> Result<ClusterDescription, ClientError> {
        let request = DescribeClusterRequest::default()
            .with_endpoint_type(self.endpoint_type() as i8)
            .with_include_fenced_brokers(with_fenced);
        let response = self.ask(Target::Any, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let nodes = response.brokers.iter().map(|it| Node {
            is_fenced: it.is_fenced,
            ..Node::new(it.broker_id.0, &it.host, it.port, it.rack.as_deref())
        });
        let mut nodes: Vec<Node> = nodes.collect();
        nodes.sort_by_key(|node| node.id);
        let id = response.cluster_id.to_string();
        Ok(ClusterDescription { id, nodes })
    }

    pub async fn unregister_broker(&mut self, id: i32) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
        let called = self.call(Target::Controller, &request, |it| it.error_code);
        let response = called.await?;
        check(response.error_code, response.error_message.as_deref())
    }

    pub async fn unregister_controller(&mut self, id: i32) -> Result<(), ClientError> {
        let request = UnregisterControllerRequest::default().with_controller_id(id);
        let called = self.call(Target::Controller, &request, |it| it.error_code);
        let response = called.await?;
        check(response.error_code, response.error_message.as_deref())
    }
}
