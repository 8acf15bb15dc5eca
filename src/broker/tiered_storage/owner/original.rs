//! Looks for the running original of a cluster that was copied while it was idle. Such a copy has
//! the current fencing token, and with it the address of the broker that wrote the token.

use std::time::Duration;

use kafka_protocol::messages::{MetadataRequest, MetadataResponse};

use crate::storage::TieredStorage;
use barnabas_base::NodeId;
use barnabas_os::clock;

const RETRY_DELAY: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

impl TieredStorage {
    /// Whether the broker at an address is in another cluster with the id of this one. Any failure
    /// counts as no: a moved cluster must be able to go on although its old addresses are gone.
    pub(super) async fn is_original_at(&self, address: &str) -> bool {
        if !self.seems_original_at(address).await {
            return false;
        }
        // A broker of this very cluster may not have learned yet that a node has a new address.
        clock::sleep(RETRY_DELAY).await;
        self.seems_original_at(address).await
    }

    /// Two clusters with one id differ in the address of at least one node.
    async fn seems_original_at(&self, address: &str) -> bool {
        let Some(response) = self.metadata_of_other_broker(address).await else {
            return false;
        };
        let is_same_id = response.cluster_id.as_deref() == Some(&*self.links.cluster_id);
        let mut brokers = response.brokers.iter();
        is_same_id
            && brokers
                .any(|it| self.has_address(NodeId(it.node_id.0), &it.host, it.port) == Some(false))
    }

    /// Returns `None` if the address is invalid or this broker's own, or if the request fails.
    async fn metadata_of_other_broker(&self, address: &str) -> Option<MetadataResponse> {
        let (host, port) = address.rsplit_once(':')?;
        let port: u16 = port.parse().ok()?;
        if self.has_address(self.links.node, host, port.into())? {
            return None;
        }
        let host = if host.is_empty() { "localhost" } else { host };
        let client_id = format!("broker-{}-tiered", self.links.node);
        let brokers = &self.links.brokers;
        let connecting = brokers.connect(host, port, &client_id, REQUEST_TIMEOUT);
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        connecting.await.ok()?.call(&request).await.ok()
    }

    /// Whether a node has this address in this cluster; `None` if it is not registered here.
    fn has_address(&self, node: NodeId, host: &str, port: i32) -> Option<bool> {
        let image = self.metadata().image;
        let endpoints = if node == self.links.node {
            &self.links.advertised
        } else {
            &image.brokers.registration(node)?.endpoints
        };
        let mut with_port = endpoints.iter().filter(|it| i32::from(it.port) == port);
        Some(with_port.any(|it| it.host.is_empty() || it.host == host))
    }
}
