//! Clusters whose brokers are in racks, and fetches of consumers in a rack.

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_response::PartitionData;

use crate::broker::free_port;
use crate::cluster::Cluster;
use crate::link::Link;
use crate::wire::{fetch, str_bytes};

/// The option with which leaders direct consumers to the replica in their rack.
pub const RACK_AWARE: (&str, &str) = (
    "replica.selector.class",
    "org.apache.kafka.common.replica.RackAwareReplicaSelector",
);

/// A fetch of partition 0 that does not wait.
pub fn fetch_in_rack(topic: &str, offset: i64, rack: &str) -> FetchRequest {
    fetch(topic, offset)
        .with_rack_id(str_bytes(rack))
        .with_max_wait_ms(0)
}

impl Cluster {
    /// Puts the nodes from 1 on into these racks, and starts all nodes.
    #[track_caller]
    pub fn start_in_racks(&mut self, racks: &[&str]) {
        for (id, rack) in (1..).zip(racks) {
            self.node_mut(id).set_option("broker.rack", rack);
        }
        self.start_all();
    }

    /// Gives nodes that are only brokers a listener for each other, before their first start. Returns
    /// the proxy through which followers reach `leader`.
    pub fn replicate_through_link(&mut self, leader: i32) -> Link {
        let own_address = |_| format!("127.0.0.1:{}", free_port());
        let addresses: Vec<_> = self.brokers().into_iter().map(own_address).collect();
        let mut link = None;
        for (id, address) in self.brokers().into_iter().zip(addresses) {
            let advertised = if id == leader {
                link.insert(Link::to(&address)).address()
            } else {
                address.clone()
            };
            let node = self.node_mut(id);
            let listeners = |peers| format!("PLAINTEXT://{},PEERS://{peers}", node.bootstrap());
            let bound = listeners(address);
            let advertised = listeners(advertised);
            node.set_option("listeners", &bound);
            node.set_option("advertised.listeners", &advertised);
            node.set_option("inter.broker.listener.name", "PEERS");
            node.set_option(
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,PEERS:PLAINTEXT,CONTROLLER:PLAINTEXT",
            );
        }
        link.expect("the leader is a broker")
    }

    /// Sends a fetch of version 12 to a broker, and returns the result of its only partition.
    #[track_caller]
    pub fn fetch_from(&self, id: i32, request: &FetchRequest) -> PartitionData {
        let mut response = self.connect(id).call(12, request);
        response.responses[0].partitions.remove(0)
    }

    /// Repeats a fetch until its result is as wanted, and returns that.
    #[track_caller]
    pub fn wait_for_fetch(
        &self,
        id: i32,
        request: &FetchRequest,
        is_wanted: impl Fn(&PartitionData) -> bool,
    ) -> PartitionData {
        self.wait_for("a fetch has the expected result", || {
            Some(self.fetch_from(id, request)).filter(&is_wanted)
        })
    }
}
