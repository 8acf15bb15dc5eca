//! The replicas of partitions and their reassignments.

use std::collections::{BTreeMap, BTreeSet};

use crate::admin::{exception, request_error};
use crate::lists::key_of;
use crate::plan_file::Assignment;
use barnabas_admin::reassignments::Reassignment;
use barnabas_admin::{Admin, Node};
use barnabas_base::TopicPartition;
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::exception::Exception;

pub(super) type Reassignments = BTreeMap<TopicPartition, Reassignment>;

/// How `current` treats a topic that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MissingTopic {
    Fails,
    IsLeftOut,
}

/// The error for a topic or a partition that does not exist.
pub(super) fn not_found(message: &str) -> Exception {
    let code = ErrorCode::UnknownTopicOrPartition.code();
    request_error(Exception::from_code(code, Some(message)))
}

/// The replicas of all partitions of some topics.
pub(super) async fn current(
    admin: &mut Admin,
    topics: &BTreeSet<&str>,
    missing: MissingTopic,
) -> Result<Assignment, Exception> {
    let names: Vec<&str> = topics.iter().copied().collect();
    let response = admin.metadata(Some(&names)).await;
    let mut assignment = Assignment::new();
    for topic in response.map_err(request_error)?.topics {
        let name = topic.name.as_str();
        if let Some(code) = topic.error {
            if code != ErrorCode::UnknownTopicOrPartition {
                return Err(request_error(exception(code)));
            } else if missing == MissingTopic::Fails {
                return Err(not_found(&format!("Topic {name} not found.")));
            }
        }
        let partitions = topic.partitions.into_iter();
        assignment.extend(partitions.map(|it| (TopicPartition::new(name, it.index), it.replicas)));
    }
    Ok(assignment)
}

/// All reassignments in progress.
pub(super) async fn list(admin: &mut Admin) -> Result<Reassignments, Exception> {
    let all = admin.list_reassignments().await.map_err(request_error)?;
    let all = all.into_iter();
    let all = all.map(|((topic, index), it)| (TopicPartition::new(topic, index), it));
    Ok(all.collect())
}

/// Starts a reassignment for each target, or cancels it if the target is `None`. Returns the
/// partitions that failed.
pub(super) async fn alter(
    admin: &mut Admin,
    targets: &[(&TopicPartition, Option<&[i32]>)],
    may_change_factor: bool,
) -> BTreeMap<TopicPartition, Exception> {
    let entries = Vec::from_iter(targets.iter().map(|(it, to)| (key_of(it), *to)));
    let results = admin.reassign(&entries, may_change_factor).await;
    let results = results.map_err(Exception::from);
    let failed = targets.iter().filter_map(|(partition, _)| {
        let error = match &results {
            Ok(results) => exception(results[&key_of(partition)].clone().err()?),
            Err(error) => error.clone(),
        };
        Some(((*partition).clone(), error))
    });
    failed.collect()
}

/// The brokers that are not stopped or fenced.
pub(super) async fn live_brokers(admin: &mut Admin) -> Result<Vec<Node>, Exception> {
    let described = admin.describe_cluster(false).await;
    Ok(described.map_err(request_error)?.nodes)
}
