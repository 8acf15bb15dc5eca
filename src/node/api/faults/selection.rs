//! What a request is about, and the conditions by which a rule or a query selects requests.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use barnabas_base::NodeId;
use barnabas_metadata::names;
use barnabas_protocol::text::STRING_BYTES_MAX;

/// A request of a client, without its contents.
#[derive(Clone, Debug)]
pub struct RequestOutline {
    pub api: &'static str,
    pub version: i16,
    pub node: NodeId,
    pub client: String,
    pub parts: Vec<Part>,
}

/// A partition, a topic, a group or a transaction of a request, with the names above it. The part
/// of an OffsetCommit, for example, has a group, a topic and a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// `None` also for the id of a topic that does not exist.
    pub topic: Option<Arc<str>>,
    pub partition: Option<i32>,
    pub group: Option<Arc<str>>,
    pub transactional_id: Option<Arc<str>>,
}

impl Part {
    pub(super) fn of_topic(name: &str) -> Self {
        Self::default().with_topic(name)
    }

    pub(super) fn of_group(id: &str) -> Self {
        Self::default().with_group(id)
    }

    pub(super) fn of_transaction(id: &str) -> Self {
        Self {
            transactional_id: Some(id.into()),
            ..Self::default()
        }
    }

    pub(super) fn with_topic(&self, name: &str) -> Self {
        Self {
            topic: Some(name.into()),
            ..self.clone()
        }
    }

    pub(super) fn with_partition(&self, index: i32) -> Self {
        Self {
            partition: Some(index),
            ..self.clone()
        }
    }

    pub(super) fn with_group(&self, id: &str) -> Self {
        Self {
            group: Some(id.into()),
            ..self.clone()
        }
    }
}

/// A field of [`Part`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Topic,
    Partition,
    Group,
    TransactionalId,
}

impl Field {
    fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Partition => "partition",
            Self::Group => "group",
            Self::TransactionalId => "transactional_id",
        }
    }
}

/// The kinds of parts that the requests of an API can have, each as the list of its fields.
pub(crate) type PartKinds = &'static [&'static [Field]];

/// Conditions that a request must all meet. Those on parts must hold for the same part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Match {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactional_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
}

impl Match {
    pub(super) fn fits(&self, request: &RequestOutline) -> bool {
        holds(&self.api, Some(request.api))
            && self.node.is_none_or(|node| node == request.node.0)
            && holds(&self.client, Some(&request.client))
            && (self.fields().next().is_none() || request.parts.iter().any(|it| self.fits_part(it)))
    }

    pub(super) fn fits_part(&self, part: &Part) -> bool {
        holds(&self.topic, part.topic.as_deref())
            && self.partition.is_none_or(|it| part.partition == Some(it))
            && holds(&self.group, part.group.as_deref())
            && holds(&self.transactional_id, part.transactional_id.as_deref())
    }

    /// The fields of parts on which there is a condition.
    fn fields(&self) -> impl Iterator<Item = Field> {
        let fields = [
            self.topic.as_ref().map(|_| Field::Topic),
            self.partition.map(|_| Field::Partition),
            self.group.as_ref().map(|_| Field::Group),
            self.transactional_id
                .as_ref()
                .map(|_| Field::TransactionalId),
        ];
        fields.into_iter().flatten()
    }
}

/// Whether a condition is absent, or equals the value that was found.
fn holds(wanted: &Option<String>, found: Option<&str>) -> bool {
    wanted.as_deref().is_none_or(|it| found == Some(it))
}

/// Why no request can meet the conditions of a [`Match`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum MatchError {
    #[error("{0:?} is not an API of this broker; APIs have Kafka's names, such as OffsetCommit")]
    UnknownApi(String),
    #[error("{0} is exempt, because it serves the traffic between nodes or a login")]
    ExemptApi(&'static str),
    #[error("{api} requests cannot be selected by {fields}")]
    NoSuchPart { api: &'static str, fields: String },
    #[error("{0:?} is not a valid name of a topic; a name must match exactly")]
    InvalidTopic(String),
    #[error("the partition {0} is negative")]
    NegativePartition(i32),
    #[error("{0} has more than {STRING_BYTES_MAX} bytes, which no request can carry")]
    TooLong(&'static str),
}

/// The names of all APIs, with the parts of those that clients send.
#[derive(Clone)]
pub struct ApiCatalog(Arc<[(&'static str, Option<PartKinds>)]>);

impl ApiCatalog {
    pub fn new(apis: impl IntoIterator<Item = (&'static str, Option<PartKinds>)>) -> Self {
        Self(apis.into_iter().collect())
    }

    /// Refuses conditions that no request can meet, since a test with them would check nothing.
    pub(super) fn check(&self, wanted: &Match) -> Result<(), MatchError> {
        let texts = [
            ("api", &wanted.api),
            ("topic", &wanted.topic),
            ("group", &wanted.group),
            ("transactional_id", &wanted.transactional_id),
            ("client", &wanted.client),
        ];
        for (field, text) in texts {
            if text.as_ref().is_some_and(|it| it.len() > STRING_BYTES_MAX) {
                return Err(MatchError::TooLong(field));
            }
        }
        if let Some(topic) = &wanted.topic
            && names::validate_topic_name(topic).is_err()
        {
            return Err(MatchError::InvalidTopic(topic.clone()));
        }
        if let Some(partition @ ..0) = wanted.partition {
            return Err(MatchError::NegativePartition(partition));
        }
        let Some(name) = &wanted.api else {
            return Ok(());
        };
        let found = self.0.iter().find(|(api, _)| api == name);
        let (api, kinds) = *found.ok_or_else(|| MatchError::UnknownApi(name.clone()))?;
        let kinds = kinds.ok_or(MatchError::ExemptApi(api))?;
        let has_all = |kind: &&[Field]| wanted.fields().all(|field| kind.contains(&field));
        if wanted.fields().next().is_some() && !kinds.iter().any(has_all) {
            let fields = Vec::from_iter(wanted.fields().map(Field::name)).join(" and ");
            return Err(MatchError::NoSuchPart { api, fields });
        }
        Ok(())
    }
}
