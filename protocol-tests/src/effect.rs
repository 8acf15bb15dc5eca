//! Waits until the running brokers of a cluster show the effect of a set-up call.
//!
//! Barnabas applies a change before it responds. The node that took the request is therefore not
//! asked, so that the following steps of a test check this guarantee. Other nodes, and each node of
//! Apache Kafka, apply the change later. A node that refuses the test's connection or question
//! cannot show anything, and is left out.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use uuid::Uuid;

use crate::BrokerKind;
use crate::failure::time_limit;
use crate::wait::{LIMIT, poll};
use crate::wire::{Connection, NOT_YET, api_versions, list_offsets, metadata};

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

/// The listener of a node for clients.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) id: i32,
    pub(crate) kind: BrokerKind,
    pub(crate) address: String,
}

/// The nodes of one cluster that have started, and have neither been stopped nor frozen.
#[derive(Clone, Default)]
pub(crate) struct RunningNodes(Arc<Mutex<BTreeMap<String, Endpoint>>>);

impl RunningNodes {
    pub(crate) fn insert(&self, node: Endpoint) {
        self.lock().insert(node.address.clone(), node);
    }

    pub(crate) fn remove(&self, address: &str) {
        self.lock().remove(address);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Endpoint>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection {
    /// Waits until `is_shown` returns true for each running broker. Only a connection from
    /// [`Connection::open`] has a cluster.
    #[track_caller]
    pub(crate) fn wait_for_effect(
        &self,
        effect: &str,
        is_shown: impl Fn(&mut Self, &Endpoint) -> io::Result<bool>,
    ) {
        let Some((own_address, cluster)) = &self.cluster else {
            return;
        };
        let nodes = cluster.lock().clone();
        for node in nodes.values() {
            if node.kind == BrokerKind::ApacheKafka || node.address != *own_address {
                wait_at(node.kind, &node.address, effect, |client| {
                    is_shown(client, node)
                });
            }
        }
    }

    /// Waits until each broker lists a new topic, and serves the partitions that it leads.
    #[track_caller]
    pub(crate) fn wait_for_topic(&self, topic: &str, id: Uuid) {
        self.wait_for_effect(&format!("the topic {topic}"), |client, node| {
            let row = client.try_call(12, &metadata(topic))?.topics.remove(0);
            if row.topic_id != id {
                return Ok(row.error_code == TOPIC_AUTHORIZATION_FAILED);
            }
            Ok(node.kind == BrokerKind::Barnabas || serves_its_partitions(client, node.id, &row)?)
        });
    }
}

/// Apache Kafka logs its start before it has published its metadata and leads its partitions.
#[track_caller]
pub(crate) fn wait_for_kafka_broker(node: &Endpoint) {
    let all_topics = MetadataRequest::default().with_topics(None);
    wait_at(node.kind, &node.address, "its partitions", |client| {
        let metadata = client.try_call(12, &all_topics)?;
        for topic in &metadata.topics {
            if !serves_its_partitions(client, node.id, topic)? {
                return Ok(false);
            }
        }
        Ok(metadata.brokers.iter().any(|it| it.node_id.0 == node.id))
    });
}

/// A controller of Apache Kafka publishes its levels only after it has logged its start.
#[track_caller]
pub(crate) fn wait_for_kafka_controller(address: &str) {
    wait_at(
        BrokerKind::ApacheKafka,
        address,
        "the levels of features",
        |client| {
            Ok(client
                .try_call(4, &api_versions())?
                .finalized_features_epoch
                >= 0)
        },
    );
}

fn serves_its_partitions(
    client: &mut Connection,
    id: i32,
    topic: &MetadataResponseTopic,
) -> io::Result<bool> {
    let name = topic.name.clone().unwrap_or_default();
    for partition in topic.partitions.iter().filter(|it| it.leader_id.0 == id) {
        let response = client.try_call(7, &list_offsets(&name, partition.partition_index, -2))?;
        if NOT_YET.contains(&response.topics[0].partitions[0].error_code) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[track_caller]
fn wait_at(
    kind: BrokerKind,
    address: &str,
    effect: &str,
    is_shown: impl Fn(&mut Connection) -> io::Result<bool>,
) {
    let outcome = Connection::try_open(address, LIMIT).and_then(|mut client| {
        let shown = poll(LIMIT, || match is_shown(&mut client) {
            Ok(false) => None,
            other => Some(other),
        });
        // A node that keeps responding without an acknowledged change has lost it.
        assert!(
            shown.is_some() || kind == BrokerKind::ApacheKafka,
            "the node at {address} lacks {effect}"
        );
        shown.unwrap_or_else(|| Err(ErrorKind::TimedOut.into()))
    });
    if outcome.is_err_and(|it| matches!(it.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)) {
        time_limit(format!(
            "the node at {address} does not show {effect} within {LIMIT:?}"
        ));
    }
}
