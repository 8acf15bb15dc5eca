//! `--delete` and `--delete-offsets`: deletes groups, or the offsets of a group for some topics.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{DeleteGroupsRequest, OffsetDeleteRequest};

use super::super::names::topic_name;
use super::super::offsets::Partition;
use super::failure::{Failure, print_failure};
use super::list::selected_groups;
use super::partitions::{Selection, partitions_of};
use super::requests::{call_coordinator, group_id};
use barnabas_client::Cluster;
use barnabas_command::exception::{EXECUTION_EXCEPTION, Exception};
use barnabas_command::options::Options;
use barnabas_command::output::Width::{Fit, Fixed};
use barnabas_command::output::{print_line, print_table};
use barnabas_protocol::error::ErrorCode;

pub(super) async fn delete_groups(cluster: &mut Cluster, options: &Options) -> Result<(), Failure> {
    let mut results = Vec::new();
    for id in selected_groups(cluster, options).await? {
        let result = delete_group(cluster, &id).await;
        results.push((id, result));
    }
    print_deletions("consumer", results);
    Ok(())
}

/// Prints which groups of a type were deleted, and why the others were not.
pub(crate) fn print_deletions(kind: &str, results: Vec<(String, Result<(), Exception>)>) {
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for (id, result) in results {
        match result {
            Ok(()) => deleted.push(format!("'{id}'")),
            Err(error) => failed.push((id, error)),
        }
    }
    let deleted = deleted.join(", ");
    if failed.is_empty() {
        print_line(format_args!(
            "Deletion of requested {kind} groups ({deleted}) was successful."
        ));
        return;
    }
    print_failure(format_args!("Deletion of some {kind} groups failed:"));
    for (id, error) in failed {
        print_line(format_args!(
            "* Group '{id}' could not be deleted due to: {error}"
        ));
    }
    if !deleted.is_empty() {
        print_line(format_args!(
            "\nThese {kind} groups were deleted successfully: {deleted}"
        ));
    }
}

pub(crate) async fn delete_group(cluster: &mut Cluster, id: &str) -> Result<(), Exception> {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(id)]);
    let response = call_coordinator(cluster, id, &request, |response| {
        response.results.first().map_or(0, |group| group.error_code)
    });
    let mut results = response.await?.results.into_iter();
    results.try_for_each(|group| Exception::check(group.error_code, None))
}

pub(super) async fn delete_offsets(
    cluster: &mut Cluster,
    options: &Options,
) -> Result<(), Failure> {
    let id = options.value("group").unwrap_or_default();
    let selection = Selection::parse(options.values("topic"))?;
    let mut partitions = selection.partitions;
    let mut results: BTreeMap<Partition, i16> = BTreeMap::new();
    let mut missing: Vec<(&str, Exception)> = Vec::new();
    for (topic, found) in partitions_of(cluster, &selection.whole_topics).await? {
        match found {
            Ok(found) => partitions.extend(found),
            Err(error) => missing.push((topic, error)),
        }
    }
    partitions.sort();
    partitions.dedup();
    let response = {
        let request = request(id, &partitions);
        call_coordinator(cluster, id, &request, |response| response.error_code).await?
    };
    for partition in partitions {
        // An error of the group concerns all partitions.
        results.insert(partition, response.error_code);
    }
    for topic in &response.topics {
        for partition in &topic.partitions {
            let key = (topic.name.to_string(), partition.partition_index);
            results.insert(key, partition.error_code);
        }
    }

    let codes = std::iter::once(response.error_code).chain(results.values().copied());
    print_summary(id, codes.into_iter().find(|code| *code != 0).unwrap_or(0));
    let status = |result: Result<(), Exception>| match result {
        Ok(()) => "Successful".to_owned(),
        Err(error) => format!("Error: {}", error.wrap(EXECUTION_EXCEPTION).message()),
    };
    let missing = missing
        .into_iter()
        .map(|(topic, error)| [topic.to_owned(), "-".to_owned(), status(Err(error))]);
    let results = results.into_iter().map(|((topic, index), code)| {
        let status = status(Exception::check(code, None));
        [topic, index.to_string(), status]
    });
    let mut rows: Vec<Vec<String>> = missing.chain(results).map(Vec::from).collect();
    rows.sort();
    rows.insert(
        0,
        ["TOPIC", "PARTITION", "STATUS"].map(str::to_owned).into(),
    );
    print_line("");
    print_table(&[Fit(15), Fixed(10), Fixed(15)], rows);
    Ok(())
}

fn request(id: &str, partitions: &[Partition]) -> OffsetDeleteRequest {
    let mut topics: BTreeMap<&str, Vec<OffsetDeleteRequestPartition>> = BTreeMap::new();
    for (topic, index) in partitions {
        let partition = OffsetDeleteRequestPartition::default().with_partition_index(*index);
        topics.entry(topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        OffsetDeleteRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(partitions)
    });
    OffsetDeleteRequest::default()
        .with_group_id(group_id(id))
        .with_topics(topics.collect())
}

/// Prints whether offsets were deleted, given the first error code.
fn print_summary(id: &str, code: i16) {
    let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    let is_of_group = matches!(
        code,
        ErrorCode::InvalidGroupId
            | ErrorCode::GroupIdNotFound
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::NonEmptyGroup
    );
    let is_of_partition = matches!(
        code,
        ErrorCode::GroupSubscribedToTopic
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::UnknownTopicOrPartition
    );
    if code == ErrorCode::None {
        print_line(format_args!(
            "Request succeeded for deleting offsets from group {id}."
        ));
    } else if is_of_group {
        print_failure(code.message());
    } else if is_of_partition {
        print_failure("Encountered some partition-level error, see the follow-up details.");
    } else {
        print_failure(format_args!(
            "Encountered some unknown error: {}",
            code.name()
        ));
    }
}
