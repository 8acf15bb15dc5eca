//! `--delete` and `--delete-offsets`: deletes groups, or the offsets of a group for some topics.
//!
//! Errors are "plain" (`outcome::is_plain`) when the tool runs under its short name, as
//! `barnabas NAME`. Under the name of Kafka's script, they are reported as that script does.

use super::failure::{Failure, print_failure};
use super::list::selected_groups;
use super::partitions::{Selection, partitions_of};
use crate::admin::exception;
use barnabas_admin::Admin;
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::exception::{EXECUTION_EXCEPTION, Exception};
use barnabas_tool_support::options::Options;
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::Width::{Fit, Fixed};
use barnabas_tool_support::output::{print_line, print_single_line, print_table};

pub(super) async fn delete_groups(admin: &mut Admin, options: &Options) -> Result<(), Failure> {
    let mut results = Vec::new();
    for id in selected_groups(admin, options).await? {
        let result = admin.delete_group(&id).await.map_err(Exception::from);
        results.push((id, result));
    }
    print_deletions("consumer", results, "");
    Ok(())
}

/// Prints which groups were deleted, and why the others were not. `kind` is the group type for the
/// messages, and `ending` is the text after the list of deleted groups if some have failed.
pub(crate) fn print_deletions(
    kind: &str,
    results: Vec<(String, Result<(), Exception>)>,
    ending: &str,
) {
    let mut deleted = Vec::new();
    let mut failed = Vec::new();
    for (id, result) in results {
        match result {
            Ok(()) => deleted.push(format!("'{id}'")),
            Err(error) => failed.push((id, error)),
        }
    }
    let deleted = deleted.join(", ");
    if failed.is_empty() {
        print_single_line(format_args!(
            "Deletion of requested {kind} groups ({deleted}) was successful."
        ));
        return;
    }
    if !outcome::is_plain() {
        print_failure(format_args!("Deletion of some {kind} groups failed:"));
    }
    for (id, error) in failed {
        outcome::report_or(
            format_args!("cannot delete the group '{id}': {error}"),
            || {
                print_single_line(format_args!(
                    "* Group '{id}' could not be deleted due to: {error}"
                ));
            },
        );
    }
    if !deleted.is_empty() {
        print_line("");
        print_single_line(format_args!(
            "These {kind} groups were deleted successfully: {deleted}{ending}"
        ));
    }
}

pub(super) async fn delete_offsets(admin: &mut Admin, options: &Options) -> Result<(), Failure> {
    let id = options.value("group").unwrap_or_default();
    delete_selected(admin, id, Selection::parse(options.values("topic"))?).await
}

/// Deletes the offsets of the group `id` in the selected partitions, and prints the results.
pub(crate) async fn delete_selected(
    admin: &mut Admin,
    id: &str,
    selection: Selection<'_>,
) -> Result<(), Failure> {
    let mut partitions = selection.partitions;
    let mut missing: Vec<(&str, Exception)> = Vec::new();
    for (topic, found) in partitions_of(admin, &selection.whole_topics).await? {
        match found {
            Ok(found) => partitions.extend(found),
            Err(error) => missing.push((topic, error)),
        }
    }
    partitions.sort();
    partitions.dedup();
    let (of_group, mut results) = admin.delete_offsets(id, &partitions).await?;
    // Under the tool's short name, failures are reported as errors and the table lists only
    // successes. Kafka's script lists both in the table.
    if outcome::is_plain() {
        of_group.clone().map_err(exception)?;
        for (topic, error) in missing.drain(..) {
            report_kept_offsets(topic, &error);
        }
        for ((topic, index), result) in &results {
            if let Err(refusal) = result {
                report_kept_offsets(&format!("{topic}-{index}"), &exception(refusal.clone()));
            }
        }
        results.retain(|_, result| result.is_ok());
        if outcome::has_failed() && results.is_empty() {
            return Ok(());
        }
    }
    let mut outcomes = std::iter::once(&of_group).chain(results.values());
    let first = outcomes.find_map(|outcome| outcome.as_ref().err());
    if !outcome::has_failed() {
        print_summary(id, first.map_or(ErrorCode::None, |refusal| refusal.code));
    }
    let status = |result: Result<(), Exception>| match result {
        Ok(()) => "Successful".to_owned(),
        Err(error) => format!("Error: {}", error.wrap(EXECUTION_EXCEPTION).message()),
    };
    let missing = missing
        .into_iter()
        .map(|(topic, error)| [topic.to_owned(), "-".to_owned(), status(Err(error))]);
    let results = results.into_iter().map(|((topic, index), result)| {
        let status = status(result.map_err(exception));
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

/// Reports that offsets were not deleted, unless the tool runs as Kafka's script, which shows the
/// error in its table instead.
pub(crate) fn report_kept_offsets(name: &str, error: &Exception) {
    outcome::report_if_plain(format_args!("cannot delete the offsets of {name}: {error}"));
}

/// Prints whether offsets were deleted, given the first error code.
fn print_summary(id: &str, code: ErrorCode) {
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
        print_single_line(format_args!(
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
