//! Which topics belong to the nodes, and not to their clients.
//!
//! Such a topic gets its owner's settings when a request for metadata creates it, refuses DeleteRecords,
//! and counts as internal in our tools. In the rest they differ, and `controller/own_topics.rs` has those checks:
//!
//! | owner | records from clients | further partitions | deletion |
//! |---|---|---|---|
//! | a coordinator | refused | as in Kafka | as in Kafka |
//! | tiered storage | taken, as in Kafka | refused | refused while a topic is tiered |
//! | the schema registry | taken, from another registry or a backup | refused | refused |

use super::image::MetadataImage;
use super::names::{
    GROUP_METADATA_TOPIC, REMOTE_LOG_METADATA_TOPIC, SCHEMAS_TOPIC, SHARE_GROUP_STATE_TOPIC,
    TRANSACTION_STATE_TOPIC,
};

/// The part of a broker that keeps its state in a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    Coordinator,
    TieredStorage,
    SchemaRegistry,
}

impl Owner {
    /// The owner that a topic has in every cluster.
    pub fn by_name(topic: &str) -> Option<Self> {
        match topic {
            GROUP_METADATA_TOPIC | TRANSACTION_STATE_TOPIC | SHARE_GROUP_STATE_TOPIC => {
                Some(Self::Coordinator)
            }
            REMOTE_LOG_METADATA_TOPIC => Some(Self::TieredStorage),
            _ => None,
        }
    }
}

impl MetadataImage {
    /// `_schemas` has an owner while a registered broker serves the registry, even one that is down.
    /// Otherwise it is the ordinary topic of another registry.
    pub fn owner_of(&self, topic: &str) -> Option<Owner> {
        if topic != SCHEMAS_TOPIC {
            return Owner::by_name(topic);
        }
        let brokers = self.brokers.sorted();
        let is_served = brokers.iter().any(|it| it.serves_schema_registry());
        is_served.then_some(Owner::SchemaRegistry)
    }

    pub fn is_own_topic(&self, topic: &str) -> bool {
        self.owner_of(topic).is_some()
    }
}

/// Whether our tools and the console count the topic as internal. They cannot see who serves a registry.
pub fn is_internal_for_tools(topic: &str) -> bool {
    Owner::by_name(topic).is_some() || topic == SCHEMAS_TOPIC
}

/// Whether Kafka keeps clients from writing to the topic (Topic.isInternal). Responses mark no other topic
/// as internal, because MirrorMaker could then not copy the schemas.
pub fn is_coordinator_topic(topic: &str) -> bool {
    Owner::by_name(topic) == Some(Owner::Coordinator)
}

/// The options of a new `_schemas` with so many replicas.
pub fn schemas_options(replicas: usize) -> [(&'static str, &'static str); 4] {
    [
        ("cleanup.policy", "compact"),
        // Records refer to a schema by its id indefinitely, so the id must survive a power loss.
        ("flush.messages", "1"),
        ("min.insync.replicas", if replicas >= 3 { "2" } else { "1" }),
        ("unclean.leader.election.enable", "false"),
    ]
}
