//! Creates and deletes topics, and adds partitions (ReplicationControlManager, ControllerApis).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use barnabas_base::{LeaderEpoch, NodeId, PartitionEpoch, TopicId};
use barnabas_config::release::Release;
use barnabas_metadata::image::configs::{DynamicOptions, Resource};
use barnabas_metadata::image::topics::{LeaderRecovery, Partition};
use barnabas_metadata::names;
use barnabas_metadata::placement::{UsableBroker, check_broker_count, place_replicas};
use barnabas_metadata::record::{Record, RemoveTopicRecord, TopicRecord};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::Now;

use super::decision::{ControllerResult, Decision, MAX_RECORDS, too_many_records};
use super::requests::{
    CreatePartitions, CreateTopics, CreatedTopic, DeleteTopicResult, DeleteTopics, NewPartitions,
    NewTopic, ReplicaAssignment, TopicNameOrId,
};
use super::state::ControllerState;

/// The maximum number of partitions that one request may create (ReplicationControlManager).
const MAX_PARTITIONS_PER_REQUEST: usize = 10_000;

type ResultsByTopicName<T> = Vec<(String, Result<T, Refusal>)>;

impl ControllerState {
    /// Handles CreateTopics. An invalid topic does not prevent the creation of the others.
    pub(super) fn create_topics(
        &self,
        now: Now,
        request: &CreateTopics,
    ) -> ControllerResult<ResultsByTopicName<CreatedTopic>> {
        let duplicates = duplicate_names(request.topics.iter().map(|topic| topic.name.as_str()));
        let wanted = || {
            let topics = request.topics.iter();
            topics.filter(|t| !duplicates.contains(t.name.as_str()))
        };
        self.check_total_partitions(wanted())?;
        let mut records = Vec::new();
        let mut reply = Vec::new();
        for topic in wanted() {
            let take_quota = |partitions| request.quota.take(now.instant, partitions);
            let created = self.create_topic(topic, take_quota, &mut records);
            reply.push((topic.name.clone(), created));
        }
        for name in duplicates {
            reply.push((name.to_owned(), Err(duplicate_topic_name())));
        }
        Ok(Decision::new(records, reply)?.without_records_if(request.validate_only))
    }

    fn check_total_partitions<'a>(
        &self,
        topics: impl Iterator<Item = &'a NewTopic>,
    ) -> Result<(), Refusal> {
        let count = |topic: &NewTopic| {
            if !topic.assignments.is_empty() {
                return topic.assignments.len();
            }
            let count = self.partitions_or_default(topic.num_partitions);
            usize::try_from(count).unwrap_or(0)
        };
        let total = topics.map(count).fold(0usize, usize::saturating_add);
        if total <= MAX_PARTITIONS_PER_REQUEST {
            return Ok(());
        }
        let message = "Excessively large number of partitions per request.";
        Err(Refusal::new(ErrorCode::PolicyViolation, message))
    }

    fn partitions_or_default(&self, count: i32) -> i32 {
        if count == -1 {
            self.settings.num_partitions
        } else {
            count
        }
    }

    /// Validates one topic and adds its records to `records`. `take_quota` charges a number of
    /// partitions to the client's controller mutation quota, and fails if the quota is exceeded.
    fn create_topic(
        &self,
        topic: &NewTopic,
        take_quota: impl FnOnce(usize) -> Result<(), Refusal>,
        records: &mut Vec<Record>,
    ) -> Result<CreatedTopic, Refusal> {
        self.check_new_name(&topic.name)?;
        let topic = &*self.with_owners_settings(topic)?;
        let configs = creation_configs(topic)?;
        let config_records = self.new_topic_configs(&Resource::topic(&topic.name), &configs)?;
        let partitions = if topic.assignments.is_empty() {
            self.automatic_partitions(topic)?
        } else {
            self.manual_partitions(topic)?
        };
        take_quota(partitions.len())?;
        let topic_id = self.new_topic_id();
        let first = partitions.first().map_or(0, |p| p.replicas.len());
        let created = CreatedTopic {
            topic_id,
            num_partitions: i32::try_from(partitions.len()).expect("a request's limit"),
            replication_factor: i16::try_from(first).unwrap_or(i16::MAX),
            configs,
        };
        records.push(Record::Topic(TopicRecord {
            name: topic.name.as_str().into(),
            topic_id,
        }));
        records.extend(config_records);
        push_partition_records(records, topic_id, 0, partitions);
        Ok(created)
    }

    fn check_new_name(&self, name: &str) -> Result<(), Refusal> {
        if name == names::CLUSTER_METADATA_TOPIC {
            let message = format!("Creation of internal topic {name} is prohibited.");
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        names::validate_topic_name(name)?;
        if self.image.topics.topic_by_name(name).is_some() {
            let message = format!("Topic '{name}' already exists.");
            return Err(Refusal::new(ErrorCode::TopicAlreadyExists, message));
        }
        if let Some(other) = self.image.topics.colliding_name(name) {
            let message = format!("Topic '{name}' collides with existing topic: {other}");
            return Err(Refusal::new(ErrorCode::InvalidTopicException, message));
        }
        Ok(())
    }

    fn new_topic_id(&self) -> TopicId {
        loop {
            let id = TopicId((self.settings.random_uuid)());
            if self.image.topics.topic_by_id(id).is_none() {
                return id;
            }
        }
    }

    /// Creates the partitions of a new topic whose replicas the controller places.
    fn automatic_partitions(&self, topic: &NewTopic) -> Result<Vec<Partition>, Refusal> {
        let count = self.partitions_or_default(topic.num_partitions);
        let factor = match topic.replication_factor {
            -1 => self.settings.default_replication_factor,
            factor => factor,
        };
        if topic.replication_factor < -1 || topic.replication_factor == 0 {
            let message =
                "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
        }
        let Some(count @ 1..) = usize::try_from(count).ok() else {
            let message = "Number of partitions was set to an invalid non-positive value.";
            return Err(Refusal::new(ErrorCode::InvalidPartitions, message));
        };
        self.place_partitions(count, factor).map_err(|refusal| {
            let why = refusal.message_or_default();
            let message = format!("Unable to replicate the partition {factor} time(s): {why}");
            Refusal::new(ErrorCode::InvalidReplicationFactor, message)
        })
    }

    fn place_partitions(&self, count: usize, factor: i16) -> Result<Vec<Partition>, Refusal> {
        let brokers = self.usable_brokers();
        if let Ok(replicas @ 1..) = usize::try_from(factor) {
            check_broker_count(&brokers, replicas, self.supports_cordoning())?;
        }
        let below = |bound| (self.settings.random_below)(bound);
        let placed = place_replicas(&brokers, count, factor, &below)?;
        let new_partition = |replicas| self.new_partition(replicas);
        let partitions: Option<_> = placed.into_iter().map(new_partition).collect();
        partitions.ok_or_else(|| {
            let message = "All brokers are currently fenced or in controlled shutdown.";
            Refusal::new(ErrorCode::InvalidReplicationFactor, message)
        })
    }

    /// The brokers on which new replicas can be placed: all except those in controlled shutdown or
    /// with only cordoned directories.
    pub(super) fn usable_brokers(&self) -> Vec<UsableBroker<'_>> {
        let brokers = self.image.brokers.sorted().into_iter();
        let usable = brokers.filter(|broker| broker.fenced || !broker.in_controlled_shutdown);
        let usable = usable.filter(|broker| !broker.is_cordoned());
        let usable = usable.map(|broker| UsableBroker {
            id: broker.id,
            rack: broker.rack.as_deref(),
            fenced: broker.fenced,
        });
        usable.collect()
    }

    /// Creates the partitions of a new topic from the replica assignment in the request.
    fn manual_partitions(&self, topic: &NewTopic) -> Result<Vec<Partition>, Refusal> {
        let invalid = |message: &'static str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
        if topic.replication_factor != -1 {
            return invalid(
                "A manual partition assignment was specified, but replication factor was not set \
                 to -1.",
            );
        }
        if topic.num_partitions != -1 {
            return invalid(
                "A manual partition assignment was specified, but numPartitions was not set to \
                 -1.",
            );
        }
        let mut partitions = BTreeMap::new();
        let mut factor = None;
        for ReplicaAssignment {
            partition,
            replicas,
        } in &topic.assignments
        {
            if partitions.contains_key(partition) {
                return Err(invalid_assignment(format!(
                    "Found multiple manual partition assignments for partition {partition}"
                )));
            }
            self.check_assignment(replicas, factor)?;
            factor = Some(replicas.len());
            let made = self.manual_partition(*partition, replicas.clone())?;
            partitions.insert(*partition, made);
        }
        let mut numbered = (0..).zip(partitions.keys());
        if numbered.any(|(index, partition)| index != *partition) {
            let message = "partitions should be a consecutive 0-based integer sequence";
            return Err(invalid_assignment(message));
        }
        Ok(partitions.into_values().collect())
    }

    fn manual_partition(&self, index: i32, replicas: Vec<NodeId>) -> Result<Partition, Refusal> {
        self.new_partition(replicas).ok_or_else(|| {
            invalid_assignment(format!(
                "All brokers specified in the manual partition assignment for partition {index} \
                 are fenced or in controlled shutdown."
            ))
        })
    }

    /// Checks that the replicas are distinct brokers that take new replicas, and have the
    /// replication factor.
    pub(super) fn check_assignment(
        &self,
        replicas: &[NodeId],
        replication_factor: Option<usize>,
    ) -> Result<(), Refusal> {
        if replicas.is_empty() {
            let message = "The manual partition assignment includes an empty replica list.";
            return Err(invalid_assignment(message));
        }
        let mut sorted = replicas.to_vec();
        sorted.sort_by(Ord::cmp);
        let mut before = None;
        for id in &sorted {
            let Some(broker) = self.image.brokers.registration(*id) else {
                return Err(invalid_assignment(format!(
                    "The manual partition assignment includes broker {id}, but no such broker is \
                     registered."
                )));
            };
            if broker.is_cordoned() {
                return Err(invalid_assignment(format!(
                    "The manual partition assignment includes broker {id}, but all its log \
                     directories are cordoned."
                )));
            }
            if before == Some(id) {
                return Err(invalid_assignment(format!(
                    "The manual partition assignment includes the broker {id} more than once."
                )));
            }
            before = Some(id);
        }
        match replication_factor {
            Some(factor) if factor != replicas.len() => Err(invalid_assignment(format!(
                "The manual partition assignment includes a partition with {} replica(s), but this \
                 is not consistent with previous partitions, which have {factor} replica(s).",
                replicas.len()
            ))),
            _ => Ok(()),
        }
    }

    /// Creates a partition with all active replicas in the ISR, or returns `None` without any.
    fn new_partition(&self, replicas: Vec<NodeId>) -> Option<Partition> {
        let active = |id: &NodeId| self.image.brokers.is_active(*id);
        let isr: Vec<_> = replicas.iter().copied().filter(active).collect();
        let leader = *isr.first()?;
        let directories = replicas.iter().map(|id| self.default_directory(*id));
        Some(Partition {
            directories: directories.collect(),
            replicas,
            isr,
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            unclean_elections: Box::default(),
            removing: Vec::new(),
            adding: Vec::new(),
            leader,
            recovery: LeaderRecovery::Recovered,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
        })
    }

    pub(super) fn delete_topics(
        &self,
        now: Now,
        request: &DeleteTopics,
    ) -> ControllerResult<Vec<DeleteTopicResult>> {
        let mut reply = Vec::new();
        let mut found: BTreeMap<TopicId, Vec<TopicNameOrId>> = BTreeMap::new();
        for (topic, times) in count_occurrences(&request.topics) {
            match self.topic_id_to_delete(&topic, times) {
                Ok(id) => found.entry(id).or_default().push(topic),
                Err(refusal) => {
                    let result = Err(refusal);
                    reply.push(DeleteTopicResult { topic, result });
                }
            }
        }
        let mut records = Vec::new();
        for (topic_id, refs) in found {
            let topic = self.image.topics.topic_by_id(topic_id);
            let name = topic.map(|topic| topic.name.to_string());
            let result = if refs.len() > 1 {
                let message = "The provided topic name maps to an ID that was already supplied.";
                Err(Refusal::new(ErrorCode::InvalidRequest, message))
            } else if let Some(Err(refusal)) = topic.map(|it| self.check_deletion_of_own_topic(it))
            {
                Err(refusal)
            } else {
                let partitions = topic.map_or(0, |topic| topic.partitions.len());
                request.quota.take(now.instant, partitions)
            };
            if result.is_ok() {
                records.push(Record::RemoveTopic(RemoveTopicRecord { topic_id }));
            }
            let topic_id = Some(topic_id);
            let topic = TopicNameOrId { name, topic_id };
            reply.push(DeleteTopicResult { topic, result });
        }
        Decision::new(records, reply)
    }

    /// Resolves one entry of a DeleteTopics request, which lists it `occurrences` times.
    fn topic_id_to_delete(
        &self,
        topic: &TopicNameOrId,
        occurrences: usize,
    ) -> Result<TopicId, Refusal> {
        let invalid = |message: &'static str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
        match (&topic.name, topic.topic_id) {
            (None, None) => invalid("Neither topic name nor id were specified."),
            (Some(_), Some(_)) => invalid("You may not specify both topic name and topic id."),
            (Some(_), None) if occurrences > 1 => invalid("Duplicate topic name."),
            (None, Some(_)) if occurrences > 1 => invalid("Duplicate topic id."),
            (Some(name), None) => {
                let id = self.image.topics.topic_id(name);
                id.ok_or(Refusal::from_code(ErrorCode::UnknownTopicOrPartition))
            }
            (None, Some(id)) => match self.image.topics.topic_by_id(id) {
                Some(_) => Ok(id),
                None => Err(ErrorCode::UnknownTopicId.into()),
            },
        }
    }

    pub(super) fn create_partitions(
        &self,
        now: Now,
        request: &CreatePartitions,
    ) -> ControllerResult<ResultsByTopicName<()>> {
        let duplicates = duplicate_names(request.topics.iter().map(|topic| topic.name.as_str()));
        let mut reply: ResultsByTopicName<()> = Vec::new();
        for name in &duplicates {
            reply.push(((*name).to_owned(), Err(duplicate_topic_name())));
        }
        let mut records = Vec::new();
        for topic in &request.topics {
            if duplicates.contains(topic.name.as_str()) {
                continue;
            }
            let take_quota = |partitions| request.quota.take(now.instant, partitions);
            let result = self.add_partitions(topic, take_quota, &mut records);
            reply.push((topic.name.clone(), result));
            if records.len() > MAX_RECORDS {
                break;
            }
        }
        Ok(Decision::new(records, reply)?.without_records_if(request.validate_only))
    }

    /// Validates the new partitions of one topic and adds their records to `records`. `take_quota`
    /// charges their number to the client's controller mutation quota.
    fn add_partitions(
        &self,
        request: &NewPartitions,
        take_quota: impl FnOnce(usize) -> Result<(), Refusal>,
        records: &mut Vec<Record>,
    ) -> Result<(), Refusal> {
        let topic = self.image.topics.topic_by_name(&request.name);
        let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.check_growth_of_own_topic(&request.name)?;
        let first = topic.partitions.values().next();
        let first = first.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let current_count = topic.partitions.len();
        let current_count = i32::try_from(current_count).expect("partitions are counted by int32");
        let additional = additional_partition_count(request, current_count)?;
        // At a lower metadata.version, such a request is refused further down, with the message of
        // the matching Kafka release.
        if additional > MAX_RECORDS && self.image.features.release() >= Release::V4_4 {
            let message = "Excessively large number of additional partitions per request.";
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        let factor = first.replicas.len();
        let partitions = match &request.assignments {
            None if additional > MAX_RECORDS => return Err(too_many_records()),
            None => self.place_partitions(additional, i16::try_from(factor).unwrap_or(i16::MAX))?,
            Some(assignments) if assignments.len() != additional => {
                return Err(invalid_assignment(format!(
                    "Attempted to add {additional} additional partition(s), but only {} \
                     assignment(s) were specified.",
                    assignments.len()
                )));
            }
            Some(assignments) => {
                let partitions = (current_count..).zip(assignments).map(|(index, replicas)| {
                    self.check_assignment(replicas, Some(factor))?;
                    self.manual_partition(index, replicas.clone())
                });
                partitions.collect::<Result<_, _>>()?
            }
        };
        take_quota(additional)?;
        push_partition_records(records, topic.id, current_count, partitions);
        Ok(())
    }
}

fn additional_partition_count(
    request: &NewPartitions,
    current_count: i32,
) -> Result<usize, Refusal> {
    let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    if request.count == current_count {
        return refuse(format!("Topic already has {current_count} partition(s)."));
    }
    match usize::try_from(i64::from(request.count) - i64::from(current_count)) {
        Ok(additional) => Ok(additional),
        Err(_) => refuse(format!(
            "The topic {} currently has {current_count} partition(s); {} would not be an increase.",
            request.name, request.count
        )),
    }
}

fn push_partition_records(
    records: &mut Vec<Record>,
    topic_id: TopicId,
    first_index: i32,
    partitions: Vec<Partition>,
) {
    let numbered = (first_index..).zip(partitions);
    records.extend(numbered.map(|(index, p)| Record::from(p.to_record(topic_id, index))));
}

/// The configs of a new topic. If a name appears more than once, its last value wins.
fn creation_configs(topic: &NewTopic) -> Result<DynamicOptions, Refusal> {
    let mut configs = DynamicOptions::new();
    let mut nulls = Vec::new();
    for (name, value) in &topic.configs {
        match value {
            Some(value) => {
                configs.insert(name.clone(), value.clone());
            }
            None => nulls.push(name.as_str()),
        }
    }
    if nulls.is_empty() {
        return Ok(configs);
    }
    let nulls = nulls.join(",");
    let message = format!("Null value not supported for topic configs: {nulls}");
    Err(Refusal::new(ErrorCode::InvalidConfig, message))
}

pub(super) fn duplicate_names<'a>(names: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    names.filter(|name| !seen.insert(*name)).collect()
}

/// Returns each distinct entry with its number of occurrences, in order of appearance.
fn count_occurrences(topics: &[TopicNameOrId]) -> Vec<(TopicNameOrId, usize)> {
    let mut counts: Vec<(TopicNameOrId, usize)> = Vec::new();
    let mut places: HashMap<(Option<&str>, Option<TopicId>), usize> = HashMap::new();
    for topic in topics {
        let key = (topic.name.as_deref(), topic.topic_id);
        // An entry with both name and id, or with neither, is invalid and gets a result of its own.
        let wrong = key.0.is_some() == key.1.is_some();
        match places.get(&key) {
            Some(place) if !wrong => counts[*place].1 += 1,
            _ => {
                places.insert(key, counts.len());
                counts.push((topic.clone(), 1));
            }
        }
    }
    counts
}

fn duplicate_topic_name() -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name.")
}

fn invalid_assignment(message: impl Into<Cow<'static, str>>) -> Refusal {
    Refusal::new(ErrorCode::InvalidReplicaAssignment, message)
}
