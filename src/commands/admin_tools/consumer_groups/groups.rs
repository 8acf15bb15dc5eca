//! The groups of consumers with the names of their types and states, and their offsets.

use std::collections::BTreeMap;

use crate::admin::exception;
use crate::json_output;
use barnabas_admin::groups::{Group, GroupFilter, ListedGroup};
use barnabas_admin::{Admin, Partition, Results};
use barnabas_base::logging::warn;
use barnabas_protocol::error::Refusal;
use barnabas_protocol::subscription::PROTOCOL_TYPE;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::outcome;

const LOGGER: &str = "barnabas::tools::consumer_groups";

/// The types and the states of groups of consumers, in the order of Kafka's messages.
pub(super) const GROUP_TYPES: [&str; 2] = ["Consumer", "Classic"];
pub(super) const STATES: [&str; 7] = [
    "Dead",
    "PreparingRebalance",
    "Assigning",
    "Empty",
    "Reconciling",
    "CompletingRebalance",
    "Stable",
];

/// The name of a type or state that this tool does not know.
pub(super) const UNKNOWN: &str = "Unknown";

/// Returns the spelling of `name` in `known`, ignoring case, or `UNKNOWN`.
fn known_name(name: &str, known: &[&str]) -> String {
    let found = known.iter().find(|it| it.eq_ignore_ascii_case(name));
    found.copied().unwrap_or(UNKNOWN).to_owned()
}

/// Whether a group with this protocol type is a consumer group. A group that has only committed
/// offsets has no protocol type.
fn has_consumers(protocol_type: &str) -> bool {
    protocol_type.is_empty() || protocol_type == PROTOCOL_TYPE
}

/// The groups of consumers that have one of the states and types, sorted by id. An empty list
/// selects all.
pub(super) async fn list_groups(
    admin: &mut Admin,
    states: &[&str],
    types: &[&str],
) -> Result<Vec<ListedGroup>, Exception> {
    let mut groups = admin.list_groups(GroupFilter { states, types }).await?;
    groups.retain(|group| has_consumers(&group.protocol_type));
    for group in &mut groups {
        group.kind = known_name(&group.kind, &GROUP_TYPES);
        group.state = known_name(&group.state, &STATES);
    }
    Ok(groups)
}

pub(super) async fn describe_group(admin: &mut Admin, id: &str) -> Result<Group, Exception> {
    let mut group = admin.describe_group(id).await?;
    if !has_consumers(&group.protocol_type) {
        return Err(Exception::illegal_argument(format!(
            "GroupId {id} is not a consumer group ({}).",
            group.protocol_type
        )));
    }
    group.state = known_name(&group.state, &STATES);
    Ok(group)
}

/// Keeps the offsets that could be read, and reports each partition that has failed, as Kafka's
/// `--describe` does.
pub(crate) fn without_failed<T>(results: Results<T>) -> BTreeMap<Partition, T> {
    let mut known = BTreeMap::new();
    for ((topic, index), result) in results {
        match result {
            Ok(offset) => _ = known.insert((topic, index), offset),
            Err(refusal) => {
                let error = refusal.code.name();
                let cause = refusal.message_or_default();
                let message = format!("the offset of {topic}-{index} is not known: {cause}");
                outcome::report_or(message, || {
                    warn!("Skipping return offset for {topic}-{index} due to error {error}.");
                });
                json_output::note_failure();
            }
        }
    }
    known
}

/// Returns the offsets, or an error if any could not be read. A reset needs this, because it would
/// skip such a partition or move it to the end of the log.
pub(crate) fn all_known<T>(results: Results<T>) -> Result<BTreeMap<Partition, T>, Exception> {
    let known = results
        .into_iter()
        .map(|((topic, index), result)| match result {
            Ok(offset) => Ok(((topic, index), offset)),
            Err(refusal) => {
                let cause = refusal.message_or_default();
                let message =
                    format!("The current offset of {topic}-{index} is not known: {cause}");
                Err(exception(Refusal::new(refusal.code, message)))
            }
        });
    known.collect()
}

/// The first error of a change of offsets, with the names of all partitions that have failed.
pub(crate) fn first_failure(results: &Results) -> Option<(&Refusal, String)> {
    let first = results.values().find_map(|it| it.as_ref().err())?;
    let failed = results.iter().filter(|(_, result)| result.is_err());
    let names = failed.map(|((topic, index), _)| format!("{topic}-{index}"));
    Some((first, Vec::from_iter(names).join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_protocol::error::ErrorCode;

    #[test]
    fn an_unreadable_offset_stops_a_reset_but_no_description() {
        let unreadable = Err(ErrorCode::CoordinatorNotAvailable.into());
        let results = Results::from([(("t".into(), 0), Ok(5)), (("t".into(), 1), unreadable)]);
        let error = all_known(results.clone()).unwrap_err();
        assert!(error.message().contains("offset of t-1 is not known"));
        assert_eq!(without_failed(results), [(("t".into(), 0), 5)].into());
    }
}
