//! The topics of a consumer, and their partitions.

use std::collections::BTreeMap;

use kafka_protocol::messages::MetadataResponse;
use regex_lite::Regex;
use uuid::Uuid;

use crate::Cluster;
use crate::consumer::error::ConsumerError;
use crate::consumer::records::PartitionKey;
use barnabas_protocol::error::ErrorCode;

/// The topics that a consumer reads.
#[derive(Clone, Debug)]
pub enum Subscription {
    Topic(String),
    Pattern { names: Regex, with_internal: bool },
}

/// The id and the number of partitions of each topic.
pub(crate) type Topics = BTreeMap<String, (Uuid, i32)>;

impl Subscription {
    /// The partitions that exist now. It is an error if there is none.
    pub async fn partitions(
        &self,
        cluster: &mut Cluster,
    ) -> Result<Vec<PartitionKey>, ConsumerError> {
        let topics = self.existing_topics(cluster, false).await?;
        if topics.is_empty() {
            return Err(ConsumerError::MissingTopic(match self {
                Self::Topic(name) => name.clone(),
                Self::Pattern { names, .. } => names.to_string(),
            }));
        }
        let partitions = topics
            .iter()
            .flat_map(|(name, (_, count))| (0..*count).map(|index| (name.clone(), index)));
        Ok(partitions.collect())
    }

    pub(crate) async fn existing_topics(
        &self,
        cluster: &mut Cluster,
        creates_topics: bool,
    ) -> Result<Topics, ConsumerError> {
        match self {
            Self::Topic(name) => {
                let metadata = cluster.metadata_with(Some(&[name]), creates_topics).await?;
                match ErrorCode::check(metadata.topics.first().map_or(0, |it| it.error_code)) {
                    Err(ErrorCode::TopicAuthorizationFailed) => {
                        Err(ConsumerError::Unauthorized(name.clone()))
                    }
                    Err(ErrorCode::InvalidTopicException) => {
                        Err(ConsumerError::InvalidTopic(name.clone()))
                    }
                    Ok(()) | Err(_) => Ok(topics_of(&metadata)),
                }
            }
            Self::Pattern {
                names,
                with_internal,
            } => {
                let mut metadata = cluster.metadata(None).await?;
                metadata
                    .topics
                    .retain(|it| *with_internal || !it.is_internal);
                let mut topics = topics_of(&metadata);
                topics.retain(|name, _| names.is_match(name));
                Ok(topics)
            }
        }
    }

    /// The topic names to send to the coordinator. A topic that is subscribed by name is included
    /// even if it does not exist yet.
    pub(crate) fn names<'a>(&'a self, existing: &'a Topics) -> Vec<&'a str> {
        match self {
            Self::Topic(name) => vec![name],
            Self::Pattern { .. } => existing.keys().map(String::as_str).collect(),
        }
    }
}

pub(crate) fn topics_of(metadata: &MetadataResponse) -> Topics {
    let existing = metadata.topics.iter().filter(|topic| topic.error_code == 0);
    let topics = existing.filter_map(|topic| {
        let count = i32::try_from(topic.partitions.len()).ok()?;
        Some((topic.name.as_ref()?.to_string(), (topic.topic_id, count)))
    });
    topics.collect()
}
