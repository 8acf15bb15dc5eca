//! Queries on the metadata image for request handlers, which check permissions themselves.

use std::sync::Arc;

use barnabas_base::{NodeId, TopicId};

use super::image::MetadataImage;
use super::image::brokers::BrokerRegistration;
use super::image::configs::{Resource, ResourceType};
use super::image::topics::{Partition, Topic};
use super::record::Endpoint;

/// The address of a broker on one listener.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BrokerAddress<'a> {
    pub id: NodeId,
    pub host: &'a str,
    pub port: u16,
    pub rack: Option<&'a str>,
    pub fenced: bool,
}

/// A partition that the metadata assigns to a broker.
#[derive(Clone, Copy, Debug)]
pub struct AssignedPartition<'a> {
    pub topic: &'a Arc<Topic>,
    pub index: i32,
    pub registration: &'a Arc<Partition>,
}

/// The reason why a response cannot contain the leader of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoLeader {
    /// The partition has no leader, or its leader is fenced.
    NotAvailable,
    /// The leader does not have the requested listener.
    ListenerNotFound,
}

impl MetadataImage {
    /// The brokers that are not fenced, sorted by id. A broker in controlled shutdown is included.
    pub fn alive_brokers(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.brokers.sorted().into_iter().filter(|b| !b.fenced)
    }

    /// Returns whether a broker is registered and not fenced.
    pub fn is_alive(&self, id: NodeId) -> bool {
        self.brokers.registration(id).is_some_and(|b| !b.fenced)
    }

    /// The addresses of all unfenced brokers that have this listener.
    pub fn alive_broker_addresses<'a>(
        &'a self,
        listener: &'a str,
    ) -> impl Iterator<Item = BrokerAddress<'a>> {
        self.alive_brokers()
            .filter_map(move |b| broker_address(b, listener))
    }

    /// The addresses of all brokers that have this listener, including fenced brokers.
    pub fn all_broker_addresses<'a>(
        &'a self,
        listener: &'a str,
    ) -> impl Iterator<Item = BrokerAddress<'a>> {
        let brokers = self.brokers.sorted().into_iter();
        brokers.filter_map(move |b| broker_address(b, listener))
    }

    /// The address of an unfenced broker on this listener.
    pub fn alive_node<'a>(&'a self, id: NodeId, listener: &str) -> Option<BrokerAddress<'a>> {
        let broker = self.brokers.registration(id)?;
        broker_address(broker, listener).filter(|node| !node.fenced)
    }

    /// Whether a topic has `remote.storage.enable`.
    pub fn is_tiered(&self, topic: &str) -> bool {
        let topic = Resource::topic(topic);
        self.configs
            .options_of(&topic)
            .is_some_and(|options| topic.is_tiered(options))
    }

    pub fn partition(&self, topic: &str, partition: i32) -> Option<&Arc<Partition>> {
        self.topics.topic_by_name(topic)?.partitions.get(&partition)
    }

    pub fn partition_by_id(&self, topic: TopicId, partition: i32) -> Option<&Arc<Partition>> {
        self.topics.topic_by_id(topic)?.partitions.get(&partition)
    }

    /// The address of a partition's leader for clients of this listener.
    pub fn leader_address<'a>(
        &'a self,
        partition: &Partition,
        listener: &str,
    ) -> Result<BrokerAddress<'a>, NoLeader> {
        let leader = self.brokers.registration(partition.leader);
        let leader = leader.filter(|b| !b.fenced).ok_or(NoLeader::NotAvailable)?;
        broker_address(leader, listener).ok_or(NoLeader::ListenerNotFound)
    }

    /// Returns the replicas whose broker is unregistered or fenced, or whose directory is offline.
    pub fn offline_replicas(&self, partition: &Partition) -> Vec<NodeId> {
        let is_offline = |(replica, directory): (&NodeId, _)| {
            let broker = self.brokers.registration(*replica);
            broker.is_none_or(|b| b.fenced || !b.has_online_directory(directory))
        };
        let directories = partition.directories.iter().copied();
        let replicas = partition.replicas.iter().zip(directories);
        let offline = replicas.filter(|replica| is_offline(*replica));
        offline.map(|(id, _)| *id).collect()
    }

    /// All partitions with a replica on this broker.
    pub fn partitions_on_broker(&self, id: NodeId) -> impl Iterator<Item = AssignedPartition<'_>> {
        self.topics.iter().flat_map(move |topic| {
            let partitions = topic.partitions.iter();
            partitions
                .filter(move |(_, partition)| partition.replicas.contains(&id))
                .map(move |(index, partition)| AssignedPartition {
                    topic,
                    index: *index,
                    registration: partition,
                })
        })
    }

    /// The dynamic value of a topic option: the first one set on the topic, on this broker, or for
    /// all brokers.
    pub fn topic_option(&self, topic: &str, broker: NodeId, name: &str) -> Option<&str> {
        let broker = Resource::new(ResourceType::Broker, broker.0.to_string());
        [Resource::topic(topic), broker, Resource::all_brokers()]
            .iter()
            .find_map(|resource| self.configs.option_value(resource, name))
    }
}

fn broker_address<'a>(broker: &'a BrokerRegistration, listener: &str) -> Option<BrokerAddress<'a>> {
    let Endpoint { host, port, .. } = broker.endpoint(listener)?;
    Some(BrokerAddress {
        id: broker.id,
        host,
        port: *port,
        rack: broker.rack.as_deref(),
        fenced: broker.fenced,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{BrokerRegistrationChangeRecord, Record};
    use crate::testkit::{CLEAN_LOG, replay_hex_log};

    #[test]
    fn a_fenced_broker_has_no_address_and_leads_nothing() {
        let mut image = replay_hex_log(CLEAN_LOG);
        assert_eq!(image.alive_broker_addresses("PLAINTEXT").count(), 0);
        assert_eq!(image.all_broker_addresses("PLAINTEXT").count(), 1);
        let partition = image.partition("keys", 0).unwrap().clone();
        assert_eq!(image.offline_replicas(&partition), [NodeId(1)]);
        let leader = image.leader_address(&partition, "PLAINTEXT");
        assert_eq!(leader, Err(NoLeader::NotAvailable));

        let broker_epoch = image.brokers.registration(NodeId(1)).unwrap().epoch;
        let unfence = BrokerRegistrationChangeRecord {
            broker_id: NodeId(1),
            broker_epoch,
            fenced: -1,
            ..Default::default()
        };
        image.replay(&Record::from(unfence)).unwrap();
        let node = image.alive_node(NodeId(1), "SASL").unwrap();
        assert_eq!((node.port, node.rack), (25101, Some("rack-a")));
        assert_eq!(image.alive_node(NodeId(1), "NOWHERE"), None);
        assert!(image.offline_replicas(&partition).is_empty());
    }

    #[test]
    fn a_topic_option_is_looked_up_on_the_topic_first() {
        let image = replay_hex_log(CLEAN_LOG);
        let option = |topic, name| image.topic_option(topic, NodeId(1), name);
        assert_eq!(option("keys", "retention.ms"), Some("-1"));
        assert_eq!(option("keys", "min.insync.replicas"), Some("1"));
        assert_eq!(option("keys", "max.message.bytes"), None);
    }
}
