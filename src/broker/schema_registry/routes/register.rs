//! Registers a schema under a subject, or finds it there.

use std::sync::Arc;

use super::call::{Call, Done, number_at};
use super::draft::{Draft, Parsed};
use super::matching::{HAS_ALL_OPTIONS, Match, Wanted};
use super::mode::Mode;
use super::settings::Config;
use super::{compatibility, reads, stored};
use crate::error::{Error, Result};
use crate::subjects::annotations::Annotations;
use crate::subjects::content::Content;
use crate::subjects::record::Key;
use crate::subjects::state::{State, Version};
use barnabas_schemas::json::Json;
use barnabas_security::acl::Operation;
use barnabas_security::audit::Change;

/// Finds the version of `subject` that matches the schema in the request, without registering it.
pub(super) fn look_up(call: &Call<'_>, subject: &str) -> Result<Done> {
    let state = call.state;
    let with_deleted = call.flag("deleted");
    let draft = Draft::read(call)?;
    let config = Config::of(call, Some(subject));
    reads::require_subject(call, subject, with_deleted)?;
    if !draft.has_text() {
        return Err(Error::no_equal_schema());
    }
    let parsed = draft.parse(
        call,
        &config,
        Mode::of(state, Some(subject)) == Mode::Import,
    )?;
    let candidates = [
        draft.annotations.clone(),
        inherited(state, subject, &draft, &config),
    ];
    let find = |limit| {
        candidates.iter().find_map(|it| {
            parsed
                .wanted(it.clone(), limit)
                .find_in(state, subject, with_deleted)
        })
    };
    // The `apply` command and the console set `exact` to ask whether a registration would change
    // anything, so it matches as strictly as a registration does.
    let Some(found) = find(if call.flag("exact") {
        Match::Abridged
    } else {
        Match::Usable
    }) else {
        let close = find(Match::Misleading).filter(|_| !call.flag("exact"));
        parsed.schema?;
        return Err(close.map_or_else(Error::no_equal_schema, |it| {
            Error::other_positions(it.number)
        }));
    };
    Ok(Done::from(reads::describe(call, Some(subject), found)?).showing((subject, found)))
}

/// The annotations of a new version: those of the request or else of the latest version, merged
/// with the defaults and overrides in the config.
fn inherited(state: &State, subject: &str, draft: &Draft, config: &Config) -> Annotations {
    let own = match state.latest(subject) {
        Some(latest) => draft.annotations.or(&latest.content.annotations),
        None => draft.annotations.clone(),
    };
    config.defaults().merged(&own).merged(&config.overrides())
}

/// Returns the version of `subject` that matches the request, or registers a new one.
pub(super) fn register(call: &Call<'_>, subject: &str) -> Result<Done> {
    let state = call.state;
    let mut draft = Draft::read(call)?;
    let config = Config::of(call, Some(subject));
    let mut mode = Mode::of(state, Some(subject));
    if mode == Mode::ReadWrite && call.flag("import") {
        // The mirror imports in this way, so that it leaves no mode behind if it is killed.
        mode = Mode::Import;
    }
    let is_import = mode == Mode::Import;
    // Some clients send 0 for no id.
    draft.id = draft.id.filter(|it| is_import || *it != 0);
    if !draft.has_text()
        && !is_import
        && let Some(latest) = state.latest(subject)
    {
        draft.take_schema_of(&latest.content);
    }
    let parsed = draft.parse(call, &config, is_import)?;
    let has_settings = (config.defaults(), config.overrides()) != Default::default();

    // An existing schema is looked up before the mode is checked, so that a serializer gets its id
    // even from a read-only subject.
    if !has_settings
        && let Some(found) = existing(
            state,
            subject,
            &draft,
            &parsed.wanted(draft.annotations.clone(), Match::Abridged),
        )
    {
        return Ok(Done::from(reads::describe(call, None, found)?).showing((subject, found)));
    }
    let next = state
        .versions(subject)
        .last()
        .map_or(Some(1), |it| it.number.checked_add(1));
    let next =
        next.ok_or_else(|| Error::not_permitted("The subject has the highest possible version"))?;
    let mut annotations = if is_import {
        draft.annotations.clone()
    } else {
        inherited(state, subject, &draft, &config)
    };
    // A request that names a version, or metadata with `confluent:version`, gets the new version
    // number stored in that property. The search for an existing version leaves it out.
    let is_numbered = !is_import && (draft.version.is_some() || annotations.version().is_some());
    let unnumbered = if is_numbered {
        annotations.with_version(None)
    } else {
        annotations.clone()
    };
    if let Some(found) = existing(
        state,
        subject,
        &draft,
        &parsed.wanted(unnumbered, Match::Abridged),
    )
    .filter(|_| draft.annotations.version().is_none())
    {
        return Ok(Done::from(reads::describe(call, None, found)?).showing((subject, found)));
    }
    if is_numbered {
        annotations = annotations.with_version(Some(next));
    }
    check_mode(call, subject, mode, &draft)?;
    let number = draft.version.filter(|it| *it > 0).unwrap_or(next);
    if number != next && !is_import {
        return Err(Error::invalid_schema(
            "Version is not one more than previous version",
        ));
    }
    let content = checked(call, subject, &parsed, annotations, &config, is_import)?;
    let mark = parsed
        .forms
        .is_descriptor()
        .then(|| (HAS_ALL_OPTIONS.to_owned(), true.into()));
    add(
        call,
        subject,
        number,
        draft.id,
        content,
        Vec::from_iter(mark),
    )
}

/// Returns the live version that makes this registration unnecessary. It must match `wanted`, and
/// have the version and the id that the request names, if any.
fn existing<'a>(
    state: &'a State,
    subject: &'a str,
    draft: &Draft,
    wanted: &Wanted<'_>,
) -> Option<&'a Version> {
    let found = match draft.version {
        None => wanted.find_in(state, subject, false),
        Some(-1) => state
            .latest(subject)
            .filter(|it| wanted.compare(state, it).is_some()),
        Some(number) => state
            .version(subject, number)
            .filter(|it| !it.is_deleted && wanted.compare(state, it).is_some()),
    };
    found.filter(|it| draft.id.is_none_or(|id| id == it.id))
}

/// Checks that the mode allows the registration. A request must name an id in import mode, and must
/// not otherwise.
fn check_mode(call: &Call<'_>, subject: &str, mode: Mode, draft: &Draft) -> Result<()> {
    mode.check_writable(Some(subject))?;
    match (mode == Mode::Import, draft.id) {
        // An import chooses its id, and all subjects share the ids. So it needs the permission for
        // the whole registry.
        (true, Some(_)) => call.authorize(Operation::AlterConfigs, None),
        (true, None) => Err(Error::not_permitted(format_args!(
            "Subject {subject} is not in read-write mode: an import needs an id"
        ))),
        (false, Some(_)) => Err(Error::not_permitted(format_args!(
            "Subject {subject} is not in import mode"
        ))),
        (false, None) => Ok(()),
    }
}

/// Returns the content to store, after checking that the schema is valid as a new version and
/// compatible with the earlier ones.
fn checked(
    call: &Call<'_>,
    subject: &str,
    parsed: &Parsed,
    annotations: Annotations,
    config: &Config,
    is_import: bool,
) -> Result<Content> {
    if let Some(flaw) = &parsed.flaw {
        return Err(flaw.clone());
    }
    if call.flag("force") {
        // `force` skips the compatibility check. It needs the permission with which the caller
        // could also switch that check off, by setting the level NONE.
        call.authorize(Operation::AlterConfigs, Some(subject))?;
    } else if !is_import {
        let schema = parsed.schema.as_ref().map_err(Error::clone)?;
        let earlier = call.state.newest_first(subject, false).collect();
        let problems = compatibility::problems(call.state, schema, &annotations, earlier, config)?;
        if !problems.is_empty() {
            return Err(Error::incompatible(subject, problems.join(", ")));
        }
    }
    Ok(parsed.content(annotations))
}

/// Builds the records and the response for a new version. Without a given `id`, it reuses the id of
/// an identical schema, or else takes the next free one.
fn add(
    call: &Call<'_>,
    subject: &str,
    number: i32,
    id: Option<i32>,
    content: Content,
    other_fields: Vec<(String, Json)>,
) -> Result<Done> {
    let state = call.state;
    let id = id
        .or_else(|| stored::ids_of(state, &content).next())
        .or_else(|| state.highest_id.max(call.lost_ids_max).checked_add(1));
    let id = id.ok_or_else(|| Error::not_permitted("The highest possible id is taken"))?;
    let content = match state.ids.get(&id) {
        None => Arc::new(content),
        // The id keeps its text, in the way in which it was first printed.
        Some(known) if stored::is_identical(state, &known.content, &content) => {
            known.content.clone()
        }
        Some(_) => {
            return Err(Error::not_permitted(format_args!(
                "Overwrite new schema with id {id} is not permitted."
            )));
        }
    };
    if state.version(subject, number).is_some_and(|it| it.id != id) {
        return Err(Error::not_permitted(format_args!(
            "Version {number} of subject {subject} has another id, and must be deleted permanently first"
        )));
    }
    let version = Version {
        number,
        id,
        content,
        is_deleted: false,
        other_fields,
    };
    if call.flag("import") && call.flag("dryRun") {
        return Ok(reads::describe(call, None, &version)?.into());
    }
    let mut records = vec![version.to_record(subject)];

    // If this schema had earlier versions in the subject that are soft-deleted, they are now
    // deleted for good, unless another schema refers to them.
    for replaced in state
        .uses_in(id, subject)
        .filter(|it| it.is_deleted && it.number < number)
    {
        if state.referrers(subject, replaced.number).next().is_none() {
            records.extend(state.tombstones(&Key::Schema(subject.to_owned(), replaced.number)));
        }
    }
    let change = Change::new("registered a schema", subject)
        .with_new(Some(format_args!("version {number}, id {id}")));
    let body = reads::describe(call, None, &version)?;
    Ok(Done::changing(body, records, change).showing((subject, &version)))
}

/// Keeps the ids up to the one in the request for imports, so that registrations get higher ones.
pub(super) fn reserve_ids(call: &Call<'_>) -> Result<Done> {
    call.authorize(Operation::AlterConfigs, None)?;
    let id: Option<i32> = number_at(&call.body()?, "id")?;
    let id = id.ok_or_else(|| Error::wrong_field("id", "a number"))?;
    let highest = Json::object([("id", id.max(call.state.highest_id).into())]);
    if id <= call.state.highest_id {
        return Ok(highest.into());
    }
    Mode::of(call.state, None).check_writable(None)?;
    let records = vec![Key::HighestId.with_value(&highest)];
    let change = Change::new("reserved ids of schemas", "all subjects").with_new(Some(id));
    Ok(Done::changing(highest, records, change))
}
