//! Protects the topics in which the nodes keep their own data, such as `_schemas` and
//! `__remote_log_metadata`, from changes that would lose this data. Kafka allows these changes.

use std::borrow::Cow;

use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::image::topics::Topic;
use barnabas_metadata::own_topics::{Owner, schemas_options};
use barnabas_metadata::record::ConfigRecord;
use barnabas_protocol::error::{ErrorCode, Refusal};

use super::requests::NewTopic;
use super::state::ControllerState;

const ONE_PARTITION: &str = "The topic of the schema registry must have one partition.";
/// The default of `offsets.topic.replication.factor`, which only brokers know.
const SCHEMAS_REPLICAS: usize = 3;

impl ControllerState {
    /// Gives `_schemas` the registry's settings where the request leaves them open.
    pub(super) fn with_owners_settings<'a>(
        &self,
        topic: &'a NewTopic,
    ) -> Result<Cow<'a, NewTopic>, Refusal> {
        if self.image.owner_of(&topic.name) != Some(Owner::SchemaRegistry) {
            return Ok(Cow::Borrowed(topic));
        }
        if topic.num_partitions > 1 || topic.assignments.len() > 1 {
            return Err(Refusal::new(ErrorCode::InvalidPartitions, ONE_PARTITION));
        }
        let mut topic = topic.clone();
        let replicas = match topic.assignments.first() {
            Some(assignment) => assignment.replicas.len(),
            None => {
                if topic.num_partitions == -1 {
                    topic.num_partitions = 1;
                }
                if topic.replication_factor == -1 {
                    topic.replication_factor = self.schemas_replication_factor();
                }
                topic.replication_factor.try_into().unwrap_or(0)
            }
        };
        // The defaults go first, so that the request overrides them: the last value of a name wins.
        let defaults = schemas_options(replicas);
        let defaults = defaults.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
        topic.configs.splice(..0, defaults);
        Ok(Cow::Owned(topic))
    }

    fn schemas_replication_factor(&self) -> i16 {
        let brokers = self.usable_brokers().len().min(SCHEMAS_REPLICAS);
        let brokers = i16::try_from(brokers).unwrap_or(1);
        brokers.max(self.settings.default_replication_factor)
    }

    pub(super) fn check_deletion_of_own_topic(&self, topic: &Topic) -> Result<(), Refusal> {
        let is_tiered = |it: &str| self.image.is_tiered(it);
        let message = match self.image.owner_of(&topic.name) {
            Some(Owner::TieredStorage)
                if self.image.topics.iter().any(|it| is_tiered(&it.name)) =>
            {
                "__remote_log_metadata lists the remote segments of tiered topics. Delete those topics first."
            }
            // If the topic has several partitions, the registry does not write to it. Deleting it
            // is then allowed, because that is the only repair.
            Some(Owner::SchemaRegistry) if topic.partitions.len() == 1 => {
                "_schemas has the schemas of the registry, whose ids would be given out again. To \
                 delete it, first restart all brokers without schema.registry.address."
            }
            _ => return Ok(()),
        };
        Err(Refusal::new(ErrorCode::InvalidRequest, message))
    }

    /// Refuses to add partitions to a topic whose owner depends on their number.
    pub(super) fn check_growth_of_own_topic(&self, name: &str) -> Result<(), Refusal> {
        let message = match self.image.owner_of(name) {
            Some(Owner::TieredStorage) => {
                "Remote segments are found by the number of partitions of this topic."
            }
            Some(Owner::SchemaRegistry) => ONE_PARTITION,
            Some(Owner::Coordinator) | None => return Ok(()),
        };
        Err(Refusal::new(ErrorCode::InvalidRequest, message))
    }

    pub(super) fn check_option_of_own_topic(
        &self,
        resource: &Resource,
        change: &ConfigRecord,
    ) -> Result<(), Refusal> {
        if resource.kind != ResourceType::Topic
            || self.image.owner_of(&resource.name) != Some(Owner::SchemaRegistry)
        {
            return Ok(());
        }
        let name = &change.name;
        let value = change.value.as_deref().unwrap_or_default();
        let needed = match name.as_str() {
            "cleanup.policy" if value.split(',').any(|it| it.trim() != "compact") => "compact",
            "unclean.leader.election.enable" if value.trim().eq_ignore_ascii_case("true") => {
                "false"
            }
            _ => return Ok(()),
        };
        let message =
            format!("The topic of the schema registry needs {name}={needed}, or it loses schemas.");
        Err(Refusal::new(ErrorCode::InvalidConfig, message))
    }
}
