//! Finds the running original of a cluster that was copied while the original was idle. Such a copy has
//! the last mark of the store, and with it the address of the broker that has written that mark.

use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;

use crate::storage::TieredStorage;
use barnabas_base::NodeId;
use barnabas_os::clock;

const RETRY_DELAY: Duration = Duration::from_secs(1);
const QUESTION_TIMEOUT: Duration = Duration::from_secs(5);

impl TieredStorage {
    /// Whether the broker at an address belongs to a cluster with the id of this one, in which a node
    /// has another address than here.
    pub(crate) async fn has_twin(&self, address: &str) -> bool {
        let is_at =
            |node: NodeId, host: &str, port: i32| {
                let registration = self.metadata().image.brokers.registration(node).cloned();
                let endpoints = if node == self.links.node {
                    &self.links.advertised
                } else {
                    &registration.as_ref()?.endpoints
                };
                let mut endpoints = endpoints.iter();
                Some(endpoints.any(|it| {
                    i32::from(it.port) == port && (it.host.is_empty() || it.host == host)
                }))
            };
        let ask = || async {
            let (host, port) = address.rsplit_once(':')?;
            let port: u16 = port.parse().ok()?;
            if is_at(self.links.node, host, port.into())? {
                return None;
            }
            let host = if host.is_empty() { "localhost" } else { host };
            let client_id = format!("broker-{}-tiered", self.links.node);
            let connecting = self
                .links
                .brokers
                .connect(host, port, &client_id, QUESTION_TIMEOUT);
            let request = MetadataRequest::default().with_topics(Some(Vec::new()));
            let response = connecting.await.ok()?.call(&request).await.ok()?;
            let mut brokers = response.brokers.iter();
            let has_twin =
                brokers.any(|it| is_at(NodeId(it.node_id.0), &it.host, it.port) == Some(false));
            let is_same_id = response.cluster_id.as_deref() == Some(&*self.links.cluster_id);
            (is_same_id && has_twin).then_some(())
        };
        // A broker of this cluster may not know yet that a node has a new address.
        if ask().await.is_none() {
            return false;
        }
        clock::sleep(RETRY_DELAY).await;
        ask().await.is_some()
    }
}
