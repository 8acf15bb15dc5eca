//! The checks of a heartbeat that do not depend on its group (`GroupCoordinatorService`).

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::group::modern::members::is_blank;
use crate::group::state::consumer::LEAVE_GROUP_STATIC_EPOCH;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::streams::{Subtopology, Topology};
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatRequest;

/// Refuses a heartbeat that no group accepts.
pub fn check_heartbeat(req: &StreamsGroupHeartbeatRequest) -> Result<(), Refusal> {
    let mut subtopologies = req.topology.iter().flat_map(|it| &it.subtopologies);
    if subtopologies.any(|it| !it.source_topic_regex.is_empty()) {
        return invalid("Regular expressions for source topics are not supported yet.");
    }
    for (name, id) in [
        ("MemberId", Some(&req.member_id)),
        ("GroupId", Some(&req.group_id)),
        ("InstanceId", req.instance_id.as_ref()),
        ("RackId", req.rack_id.as_ref()),
    ] {
        if id.is_some_and(is_blank) {
            return invalid(format!("{name} can't be empty."));
        }
    }
    let epoch = req.member_epoch;
    let lists = [&req.active_tasks, &req.standby_tasks, &req.warmup_tasks];
    if epoch == 0 {
        check_join(req)
    } else if epoch == LEAVE_GROUP_STATIC_EPOCH && req.instance_id.is_none() {
        invalid("InstanceId can't be null.")
    } else if epoch < LEAVE_GROUP_STATIC_EPOCH {
        invalid(format!(
            "MemberEpoch is {epoch}, but must be greater than or equal to -2."
        ))
    } else if lists.iter().any(|it| it.is_some() != lists[0].is_some()) {
        invalid("If one task-type is non-null, all must be non-null.")
    } else if req.topology.is_some() {
        invalid("Topology can only be provided when (re-)joining.")
    } else {
        Ok(())
    }
}

fn check_join(req: &StreamsGroupHeartbeatRequest) -> Result<(), Refusal> {
    if req.rebalance_timeout_ms == -1 {
        return invalid("RebalanceTimeoutMs must be provided in first request.");
    }
    for (name, tasks) in [
        ("ActiveTasks", &req.active_tasks),
        ("StandbyTasks", &req.standby_tasks),
        ("WarmupTasks", &req.warmup_tasks),
    ] {
        if tasks.as_ref().is_none_or(|it| !it.is_empty()) {
            return invalid(format!("{name} must be empty when (re-)joining."));
        }
    }
    match &req.topology {
        None => invalid("Topology must be non-null when (re-)joining."),
        Some(topology) => check_topology(topology)
            .map_err(|words| Refusal::new(ErrorCode::StreamsInvalidTopology, words)),
    }
}

/// Checks that a topology is well-formed. Apache Kafka makes only the first of these checks. For
/// the other mistakes it fails with UNKNOWN_SERVER_ERROR, and with some of them in a record it
/// cannot load the group.
fn check_topology(topology: &Topology) -> Result<(), String> {
    let all = topology.subtopologies.iter();
    let mut changelogs = all.clone().flat_map(|it| &it.state_changelog_topics);
    if let Some(topic) = changelogs.find(|it| it.partitions != 0) {
        return Err(format!(
            "Changelog topic {} must have an undefined partition count, but it is set to {}.",
            topic.name, topic.partitions
        ));
    }
    if topology.epoch < 0 {
        return Err("Topology epoch must be non-negative.".to_owned());
    }
    if let Some(id) = first_repeated(all.map(|it| &it.subtopology_id)) {
        return Err(format!("Subtopology {id} is defined more than once."));
    }
    topology
        .subtopologies
        .iter()
        .try_for_each(check_subtopology)
}

fn check_subtopology(subtopology: &Subtopology) -> Result<(), String> {
    let id = &subtopology.subtopology_id;
    if let Some(name) = first_repeated(subtopology.internal_topics().map(|it| &it.name)) {
        return Err(format!("Subtopology {id} defines topic {name} twice."));
    }
    for topic in subtopology.internal_topics() {
        let name = &topic.name;
        if topic.partitions < 0 {
            return Err(format!("Topic {name} has a negative partition count."));
        }
        if let Some(key) = first_repeated(topic.topic_configs.iter().map(|it| &it.key)) {
            return Err(format!("Topic {name} has the config {key} twice."));
        }
    }
    let are_within = |indexes: &[i16], length: usize| {
        let mut indexes = indexes.iter().map(|it| usize::try_from(*it));
        indexes.all(|index| index.is_ok_and(|it| it < length))
    };
    let repartitioned = subtopology.repartition_source_topics.len();
    if subtopology.copartition_groups.iter().all(|group| {
        are_within(&group.source_topics, subtopology.source_topics.len())
            && are_within(&group.repartition_source_topics, repartitioned)
    }) {
        Ok(())
    } else {
        Err(format!(
            "A copartition group of subtopology {id} refers to a topic that it does not have."
        ))
    }
}

fn first_repeated<'a>(mut names: impl Iterator<Item = &'a Arc<str>>) -> Option<&'a Arc<str>> {
    let mut seen = BTreeSet::new();
    names.find(|name| !seen.insert(*name))
}

fn invalid(words: impl Into<String>) -> Result<(), Refusal> {
    Err(Refusal::new(ErrorCode::InvalidRequest, words.into()))
}
