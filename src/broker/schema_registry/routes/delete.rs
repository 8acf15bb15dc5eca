//! Deletes versions and subjects. A soft deletion hides versions, but their ids still resolve. Only
//! soft-deleted versions can be deleted permanently.

use super::call::{Call, Done};
use super::mode::Mode;
use super::reads;
use crate::error::{Error, Result};
use crate::subjects::record::{Key, Record};
use crate::subjects::state::{State, Version};
use barnabas_schemas::json::Json;
use barnabas_security::audit::Change;

/// Deletes one version of a subject, or the latest for `None`.
pub(super) fn version(call: &Call<'_>, subject: &str, number: Option<i32>) -> Result<Done> {
    let state = call.state;
    let is_permanent = call.flag("permanent");
    let version = reads::find(call, subject, number, true)?;
    let number = version.number;
    if version.is_deleted && !is_permanent {
        return Err(Error::version_is_deleted(subject, number));
    }
    Mode::of(state, Some(subject)).check_writable(Some(subject))?;
    check_unreferenced(state, (subject, number), is_permanent, &|_| false)?;
    let (records, action) = match (is_permanent, version.is_deleted) {
        (true, false) => return Err(Error::version_is_live(subject, number)),
        (true, true) => (
            removal(state, subject, &[number]),
            "deleted a schema permanently",
        ),
        (false, _) => {
            let deleted = Version {
                is_deleted: true,
                ..version.clone()
            };
            (vec![deleted.to_record(subject)], "deleted a schema")
        }
    };
    let change = Change::new(action, subject)
        .with_old(Some(format_args!("version {number}, id {}", version.id)));
    Ok(Done::changing(number.into(), records, change))
}

/// Deletes all versions of a subject.
pub(super) fn subject(call: &Call<'_>, subject: &str) -> Result<Done> {
    let state = call.state;
    let is_permanent = call.flag("permanent");
    let last = state
        .versions(subject)
        .last()
        .ok_or_else(|| Error::no_subject(subject))?;
    match (is_permanent, state.latest(subject)) {
        (false, None) => return Err(Error::subject_is_deleted(subject)),
        (true, Some(_)) => return Err(Error::subject_is_live(subject)),
        _ => Mode::of(state, Some(subject)).check_writable(Some(subject))?,
    }
    let mut numbers: Vec<_> = state
        .newest_first(subject, is_permanent)
        .map(|it| it.number)
        .collect();
    numbers.reverse();
    for number in &numbers {
        check_unreferenced(state, (subject, *number), is_permanent, &|it| it == subject)?;
    }
    let (records, action) = if is_permanent {
        (
            removal(state, subject, &numbers),
            "deleted a subject permanently",
        )
    } else {
        // Compaction keeps only the last of these records, so it covers the earlier ones.
        let value = Json::object([("subject", subject.into()), ("version", last.number.into())]);
        (
            vec![Key::DeleteSubject(subject.to_owned()).with_value(&value)],
            "deleted a subject",
        )
    };
    Ok(Done::changing(
        Json::from_iter(numbers),
        records,
        Change::new(action, subject),
    ))
}

/// Fails if another schema refers to this version, unless `goes_too` returns true for the subject
/// of that schema because it is being deleted as well. A soft-deleted schema can still be read by
/// its id, so it also prevents the permanent deletion of its references.
pub(super) fn check_unreferenced(
    state: &State,
    (subject, number): (&str, i32),
    is_permanent: bool,
    goes_too: &dyn Fn(&str) -> bool,
) -> Result<()> {
    let mut uses = state
        .referrers(subject, number)
        .flat_map(|id| state.uses(id, is_permanent));
    if uses.all(|it| goes_too(it.0)) {
        Ok(())
    } else {
        Err(Error::referenced(subject, number))
    }
}

/// The record with the highest id. It must precede the removal of any version, so that the id of
/// that version is not given out again after compaction.
pub(super) fn highest_id(state: &State) -> Record {
    Key::HighestId.with_value(&Json::object([("id", state.highest_id.into())]))
}

/// The records that delete versions permanently. With the last version of a subject, its config and
/// its mode are deleted too.
fn removal(state: &State, subject: &str, numbers: &[i32]) -> Vec<Record> {
    let name = || subject.to_owned();
    let mut keys: Vec<_> = numbers
        .iter()
        .rev()
        .map(|it| Key::Schema(name(), *it))
        .collect();
    if numbers.len() == state.versions(subject).len() {
        keys.push(Key::DeleteSubject(name()));
        keys.extend(
            state
                .config(Some(subject))
                .map(|_| Key::Config(Some(name()))),
        );
        keys.extend(state.mode(Some(subject)).map(|_| Key::Mode(Some(name()))));
    }
    let tombstones = keys.iter().flat_map(|it| state.tombstones(it));
    [highest_id(state)].into_iter().chain(tombstones).collect()
}
