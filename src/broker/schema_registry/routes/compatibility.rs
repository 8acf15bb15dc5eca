//! Checks a new schema against the versions of its subject.

use std::collections::BTreeSet;

use super::call::{Call, Done};
use super::draft::Draft;
use super::settings::Config;
use super::stored;
use crate::error::{Error, Result};
use crate::subjects::annotations::Annotations;
use crate::subjects::state::{State, Version};
use barnabas_schemas::json::Json;
use barnabas_schemas::limits::Budget;
use barnabas_schemas::schema::Schema;

/// A check against many versions gets the budget of one comparison for each, but for at most this
/// many.
const BUDGETS_MAX: usize = 8;

/// Tests whether the schema of a request is compatible, without registering it. `version` is `None`
/// if the path names no version, and `Some(None)` if it names the latest.
pub(super) fn test(call: &Call<'_>, subject: &str, version: Option<Option<i32>>) -> Result<Done> {
    let state = call.state;
    let is_verbose = call.flag("verbose");
    let earlier = match version {
        None => state.newest_first(subject, false).collect(),
        Some(None) => Vec::from_iter(state.latest(subject)),
        Some(Some(number)) => {
            let found = state.version(subject, number).filter(|it| !it.is_deleted);
            vec![found.ok_or_else(|| Error::no_version(number))?]
        }
    };
    let draft = Draft::read(call)?;
    let config = Config::of(call, Some(subject));
    let parsed = draft
        .parse(call, &config, false)
        .and_then(|it| it.flaw.map_or(it.schema, Err));
    let problems = match parsed {
        Ok(schema) => problems(state, &schema, &draft.annotations, earlier, &config)?,
        Err(error) if is_verbose => vec![error.message],
        Err(error) => return Err(error),
    };
    let is_compatible = problems.is_empty().into();
    let messages = is_verbose.then(|| Json::from_iter(problems)).into();
    Ok(Json::object([("is_compatible", is_compatible), ("messages", messages)]).into())
}

/// Checks `schema` against the `earlier` versions, which are ordered newest first. Returns messages
/// about reserved fields and about the first incompatible version, or none if it is compatible.
pub(super) fn problems(
    state: &State,
    schema: &Schema,
    annotations: &Annotations,
    mut earlier: Vec<&Version>,
    config: &Config,
) -> Result<Vec<String>> {
    let level = config.level();
    let checks_fields = config.flag("validateFields") == Some(true);
    let mut problems = if checks_fields {
        of_reserved_fields(schema, annotations, earlier.first().copied())
    } else {
        Vec::new()
    };
    if let Some(group) = config.text("compatibilityGroup") {
        earlier.retain(|it| it.content.annotations.property(group) == annotations.property(group));
    }
    earlier.truncate(level.versions_compared());
    let budget = Budget::times(earlier.len().min(BUDGETS_MAX));
    for Version {
        number, content, ..
    } in earlier
    {
        let too_costly = |why| {
            Error::invalid_schema(format_args!("in a comparison with version {number}, {why}"))
        };
        let found = match stored::parse(state, content, &budget) {
            Ok(old) => schema
                .problems_after(&old, (level, config.policy()), &budget)
                .map_err(too_costly)?,
            Err(why) if budget.is_spent() => return Err(too_costly(why)),
            Err(why) => vec![format!(
                "Version {number} cannot be parsed, because {why}; delete it, or set the level NONE"
            )],
        };
        if !found.is_empty() {
            problems.extend(found);
            problems.push(format!("{{oldSchemaVersion: {number}}}"));
            problems.push(format!("{{oldSchema: '{}'}}", content.text));
            break;
        }
    }
    if !problems.is_empty() {
        problems.push(format!(
            "{{validateFields: '{checks_fields}', compatibility: '{}'}}",
            level.name()
        ));
    }
    Ok(problems)
}

/// Checks the field names that the metadata property `confluent:reserved` forbids. The schema must
/// not use one, and must keep reserving those that the latest version reserves.
fn of_reserved_fields(
    schema: &Schema,
    annotations: &Annotations,
    latest: Option<&Version>,
) -> Vec<String> {
    fn reserved(annotations: &Annotations) -> BTreeSet<&str> {
        let names = annotations
            .property("confluent:reserved")
            .unwrap_or_default()
            .split(',');
        names.map(str::trim).filter(|it| !it.is_empty()).collect()
    }
    let now = reserved(annotations);
    let before = latest.map(|it| reserved(&it.content.annotations));
    let dropped = before.iter().flat_map(|it| it.difference(&now));
    let dropped = dropped.map(|it| format!("The new schema has reserved field {it} removed from its metadata which is present in the old schema's metadata."));
    let used = schema
        .top_level_fields()
        .into_iter()
        .filter(|it| now.contains(it));
    dropped
        .chain(used.map(|it| {
            format!("The new schema has field that conflicts with the reserved field {it}.")
        }))
        .collect()
}
