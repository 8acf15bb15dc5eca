//! Test kit for consumer groups: sends heartbeats and reads results. The tests are in the `_test`
//! files.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::subscription::resolve_regexes;
use crate::group::machine::Effect;
use crate::group::modern::assignment::Assignment;
use crate::group::requests::{
    CommittedPartition, CommittedTopic, ConsumerHeartbeat, DescribeConsumerGroups,
    DescribedConsumerGroup, StoreResolvedRegexes, TopicFilter,
};
use crate::group::scenario::{GroupScenario, arc, group_shard, group_shard_at, test_client};
use crate::testkit::{new_topic_records, remove_topic_record};
use barnabas_base::{TopicId, Uuid};
use barnabas_metadata::record::{ConfigRecord, Record};
use barnabas_metadata::version::MetadataVersion;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// Starts a group state machine in a cluster with the topic `t` of four partitions.
pub(in crate::group) fn group_with_topic(options: &[(&str, &str)]) -> GroupScenario {
    let group = group_shard(options);
    group.grow_topic("t", 4);
    group
}

/// Like [`group_with_topic`], for a rule that depends on the level of `metadata.version`.
pub(super) fn group_with_topic_at(level: i16, options: &[(&str, &str)]) -> GroupScenario {
    let group = group_shard_at(MetadataVersion(level), options);
    group.grow_topic("t", 4);
    group
}

/// A heartbeat without changes.
pub(in crate::group) fn heartbeat_request(member: &str, epoch: i32) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        group: arc("g"),
        member: arc(member),
        epoch,
        instance: None,
        rack: None,
        rebalance_timeout_ms: None,
        topics: None,
        regex: None,
        assignor: None,
        owned: None,
        client: test_client(),
        must_have_id: true,
        visible_topics: TopicFilter::default(),
    }
}

/// The first heartbeat of a member that subscribes to these topics.
pub(in crate::group) fn join_request(member: &str, topics: &[&str]) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        rebalance_timeout_ms: Some(30_000),
        topics: Some(topics.iter().map(|name| arc(name)).collect()),
        owned: Some(Vec::new()),
        ..heartbeat_request(member, 0)
    }
}

/// Derives the topic id from the topic name.
pub(in crate::group) fn topic_id(name: &str) -> TopicId {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    TopicId(Uuid(id))
}

fn topic_name(id: TopicId) -> String {
    let name = id.0.0.iter().take_while(|byte| **byte != 0);
    String::from_utf8(name.copied().collect()).unwrap()
}

/// Formats an assignment as `t:0,1 u:2`; empty without partitions.
pub(in crate::group) fn format_assignment(assignment: &Assignment) -> String {
    let topics: BTreeMap<String, _> = assignment
        .iter()
        .map(|(id, partitions)| (topic_name(*id), partitions))
        .collect();
    let topics = topics.into_iter().map(|(name, partitions)| {
        let partitions: Vec<_> = partitions.iter().map(ToString::to_string).collect();
        format!("{name}:{}", partitions.join(","))
    });
    topics.collect::<Vec<_>>().join(" ")
}

/// Parses partitions in the format `t:0,1 u:2`.
pub(super) fn parse_assignment(text: &str) -> Vec<(TopicId, Vec<i32>)> {
    let topics = text.split(' ').filter(|topic| !topic.is_empty());
    let read = topics.map(|topic| {
        let (name, partitions) = topic.split_once(':').unwrap();
        let partitions = partitions.split(',').map(|p| p.parse().unwrap());
        (topic_id(name), partitions.collect())
    });
    read.collect()
}

impl GroupScenario {
    /// Applies metadata records to the cluster of the test.
    pub(in crate::group) fn change_metadata(&self, records: Vec<Record>) {
        let mut view = self.metadata.lock();
        for record in records {
            Arc::make_mut(&mut view.image).replay(&record).unwrap();
            view.version += 1;
        }
    }

    /// Creates a topic or adds partitions to it.
    pub(in crate::group) fn grow_topic(&self, name: &str, partitions: i32) {
        let image = self.metadata.lock().image.clone();
        let topic = image.topics.topic_by_name(name);
        let known_records = topic.map_or(0, |topic| 1 + topic.partitions.len());
        let records = new_topic_records(name, topic_id(name), partitions).into_iter();
        self.change_metadata(records.skip(known_records).collect());
    }

    pub(in crate::group) fn delete_topic(&self, name: &str) {
        self.change_metadata(vec![remove_topic_record(topic_id(name))]);
    }

    /// Commits offsets of partitions such as `t:0,1 u:2`, which the request names without their
    /// ids.
    pub(super) fn commits_partitions(
        &mut self,
        member: &str,
        epoch: i32,
        partitions: &str,
    ) -> Result<(), ErrorCode> {
        let mut request = self.commit_request(member, epoch, 7);
        let example = request.topics.remove(0).partitions.remove(0);
        let committed = |partition| CommittedPartition {
            partition,
            ..example.clone()
        };
        let topics = parse_assignment(partitions).into_iter();
        request
            .topics
            .extend(topics.map(|(id, partitions)| CommittedTopic {
                name: topic_name(id).into(),
                id: TopicId::ZERO,
                partitions: partitions.into_iter().map(committed).collect(),
            }));
        self.requests(request).map(drop)
    }

    /// Sets a config of the group.
    pub(in crate::group) fn set_group_config(&self, name: &str, value: &str) {
        let record = ConfigRecord {
            resource_type: 32,
            resource_name: "g".into(),
            name: name.into(),
            value: Some(value.into()),
        };
        self.change_metadata(vec![record.into()]);
    }

    /// Sends a heartbeat and returns its result as text: `5 = t:0,1` is an epoch with a new
    /// assignment, `5` an unchanged assignment, anything else an error code.
    pub(in crate::group) fn sends_heartbeat(&mut self, request: ConsumerHeartbeat) -> String {
        match self.requests(request) {
            Ok(heartbeat) => match heartbeat.assignment {
                Some(assigned) => format!("{} = {}", heartbeat.epoch, format_assignment(&assigned)),
                None => heartbeat.epoch.to_string(),
            },
            Err(refusal) => refusal.code.name().to_owned(),
        }
    }

    /// Joins a member that subscribes to these topics.
    pub(in crate::group) fn joins_consumer(&mut self, member: &str, topics: &[&str]) -> String {
        self.sends_heartbeat(join_request(member, topics))
    }

    /// Sends a heartbeat without changes.
    pub(in crate::group) fn consumer_heartbeats(&mut self, member: &str, epoch: i32) -> String {
        self.sends_heartbeat(heartbeat_request(member, epoch))
    }

    /// Sends a heartbeat with the partitions that the member owns.
    pub(super) fn reports_owned(&mut self, member: &str, epoch: i32, owned: &str) -> String {
        self.sends_heartbeat(ConsumerHeartbeat {
            owned: Some(parse_assignment(owned)),
            ..heartbeat_request(member, epoch)
        })
    }

    pub(in crate::group) fn consumer_group_description(
        &mut self,
    ) -> Result<DescribedConsumerGroup, Refusal> {
        let groups = vec![self.group.clone()];
        self.requests(DescribeConsumerGroups { groups }).remove(0)
    }

    /// The state and epoch of the group, such as `Stable 3`.
    pub(in crate::group) fn state_and_epoch(&mut self) -> String {
        match self.consumer_group_description() {
            Ok(group) => format!("{} {}", group.state, group.epoch),
            Err(refusal) => refusal.code.name().to_owned(),
        }
    }

    /// Resolves the requested regular expressions, and returns the requests that store the results.
    pub(in crate::group) fn take_resolved_regexes(&mut self) -> Vec<StoreResolvedRegexes> {
        let requests = self.scenario.take_effects().into_iter().map(|effect| {
            let Effect::ResolveRegexes {
                group,
                patterns,
                view,
            } = effect
            else {
                panic!("{effect:?} is no resolution");
            };
            StoreResolvedRegexes {
                group,
                version: view.version,
                resolved: resolve_regexes(&patterns, &view.image, &|| false).unwrap(),
            }
        });
        requests.collect()
    }

    /// Resolves and stores the requested regular expressions. Returns whether there were any.
    pub(in crate::group) fn resolves_regexes(&mut self) -> bool {
        let requests = self.take_resolved_regexes();
        let any = !requests.is_empty();
        for request in requests {
            self.requests(request);
        }
        any
    }

    /// The error code and message of a refused heartbeat.
    pub(in crate::group) fn refusal_of(
        &mut self,
        request: ConsumerHeartbeat,
    ) -> (ErrorCode, String) {
        let refusal = self.requests(request).unwrap_err();
        (refusal.code, refusal.message_or_default().to_owned())
    }
}
