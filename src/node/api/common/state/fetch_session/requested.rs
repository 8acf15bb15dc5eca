//! The partitions of fetch requests, without references to the buffers of the requests.

use std::sync::Arc;

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::ForgottenTopic;

use barnabas_base::TopicId;
use barnabas_metadata::image::MetadataImage;

/// The name or id by which a fetch request refers to a topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicKey {
    Name(Arc<str>),
    Id(TopicId),
}

/// The topic and index by which a fetch request refers to a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RequestedKey {
    pub topic: TopicKey,
    pub index: i32,
}

/// Where to start reading a partition, and how much, as given by the fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    pub fetch_offset: i64,
    /// The log start offset of a follower.
    pub log_start_offset: i64,
    pub current_leader_epoch: i32,
    pub last_fetched_epoch: i32,
    pub max_bytes: i32,
}

/// One partition of a fetch request, without references to the request's buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestedPartition {
    pub key: RequestedKey,
    /// The topic's name, even after its deletion; `None` while the topic id is unknown.
    pub topic_name: Option<Arc<str>>,
    pub position: FetchPosition,
    /// Orders the partitions of a session for reading; 0 outside of a session.
    pub rank: u64,
}

impl RequestedPartition {
    /// Looks up the topic's name if only the topic id is known.
    pub(crate) fn resolve_topic_name(&mut self, image: &MetadataImage) {
        if let (None, TopicKey::Id(id)) = (&self.topic_name, &self.key.topic) {
            let topic = image.topics.topic_by_id(*id);
            self.topic_name = topic.map(|topic| topic.name.clone());
        }
    }
}

/// Returns the partitions that a request removes from its fetch session.
pub(crate) fn forgotten_partitions(
    request: &FetchRequest,
    uses_topic_ids: bool,
) -> impl Iterator<Item = RequestedKey> {
    let topics = request.forgotten_topics_data.iter();
    topics.flat_map(move |topic| forgotten_keys(topic, uses_topic_ids))
}

fn forgotten_keys(
    topic: &ForgottenTopic,
    uses_topic_ids: bool,
) -> impl Iterator<Item = RequestedKey> {
    let key = if uses_topic_ids {
        TopicKey::Id(TopicId(topic.topic_id.into()))
    } else {
        TopicKey::Name(topic.topic.as_str().into())
    };
    let indexes = topic.partitions.clone().into_iter();
    indexes.map(move |index| RequestedKey {
        topic: key.clone(),
        index,
    })
}
