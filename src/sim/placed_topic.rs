//! A topic with one partition, whose replicas and options a theme chooses.

use std::rc::Rc;

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, ProduceRequest};

use super::client::{Client, SERVER_TIMEOUT_MS, text};
use super::stored::{StoredLog, stored_log};
use super::world::World;
use super::{admin, producer};
use barnabas_metadata::image::configs::Resource;
use barnabas_os::clock;
use barnabas_protocol::records::build::BatchBuilder;

/// A segment has room for only one record with a value of this size.
pub(super) const LARGE_BYTES: usize = 600;
const SEGMENT_SIZE: (&str, &str) = ("internal.segment.bytes", "1200");

pub(super) struct PlacedTopic {
    pub(super) client: Client,
    /// The name of the partition's directory.
    pub(super) dir_name: String,
}

impl PlacedTopic {
    /// Returns when the topic is in the metadata. Its first replica leads.
    pub(super) async fn create(
        world: &Rc<World>,
        name: &'static str,
        replicas: &[i32],
        options: &[(&str, &str)],
    ) -> Self {
        let options = options.iter().chain([&SEGMENT_SIZE]).map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(text(name))
                .with_value(Some(text(value)))
        });
        let replicas = replicas.iter().copied().map(BrokerId).collect();
        let assignment = CreatableReplicaAssignment::default().with_broker_ids(replicas);
        let topic = CreatableTopic::default()
            .with_name(text(name))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![assignment])
            .with_configs(options.collect());
        let request = CreateTopicsRequest::default()
            .with_timeout_ms(SERVER_TIMEOUT_MS)
            .with_topics(vec![topic]);
        let create = async |client: &mut Client| {
            client.call(client.any_broker(), &request).await;
            world.image().topics.topic_id(name)
        };
        let mut client = Client::of_topic(world, name);
        client.retry(create).await;
        Self {
            client,
            dir_name: format!("{name}-0"),
        }
    }

    pub(super) async fn delete(&mut self) {
        let name = self.client.topic;
        let delete = async |client: &mut Client| {
            admin::delete_topic_by_name(client, name).await;
            client
                .world
                .image()
                .topics
                .topic_id(name)
                .is_none()
                .then_some(())
        };
        self.client.retry(delete).await;
    }

    pub(super) async fn set_option(&mut self, option: (&str, &str)) {
        let topic = Resource::topic(self.client.topic);
        let set = async |client: &mut Client| {
            admin::set_option(client, client.world.controller(), &topic, option).await
        };
        self.client.retry(set).await;
    }

    /// Reorders the replicas, and returns when the first one is elected.
    pub(super) async fn elect(&mut self, replicas: &[i32]) {
        let name = self.client.topic;
        let request = admin::reassignment((name, 0), Some(replicas));
        let elect = async |client: &mut Client| {
            client.call(client.any_broker(), &request).await;
            admin::elect_preferred_leaders(client).await;
            (client.world.image().partition(name, 0)?.leader.0 == replicas[0]).then_some(())
        };
        self.client.retry(elect).await;
    }

    /// A request with `acks=all` for one record. All records have the same key.
    pub(super) fn request(&self, value_bytes: usize) -> ProduceRequest {
        let mut batch = BatchBuilder::new(0);
        batch.append(
            clock::wall_ms(),
            Some(b"key"),
            Some(&vec![1; value_bytes]),
            &[],
        );
        producer::produce_request(self.client.topic, 0, batch).with_acks(-1)
    }

    /// Repeats a request until it is acknowledged, and returns the offset of its record.
    pub(super) async fn send(&mut self, request: ProduceRequest) -> i64 {
        self.client
            .retry(async |client| producer::send(client, 0, &request).await)
            .await
    }

    pub(super) async fn write(&mut self, count: usize, value_bytes: usize) {
        for _ in 0..count {
            self.send(self.request(value_bytes)).await;
        }
    }

    pub(super) fn stored_on(&self, broker: i32) -> StoredLog {
        stored_log(self.client.world.cluster.node(broker), &self.dir_name)
    }
}
