//! Requests for subjects, versions and ids. A list omits what the caller may not see.

use std::collections::BTreeSet;
use std::ops::Bound;

use uuid::Uuid;

use super::call::{Call, Done};
use super::readers::{Named, readable_through};
use super::stored;
use crate::error::{Error, Result};
use crate::subjects::content::Content;
use crate::subjects::state::Version;
use barnabas_schemas::json::Json;
use barnabas_schemas::protobuf;
use barnabas_schemas::schema::Format;
use barnabas_security::acl::Operation;

/// The most schemas in one response. As in Confluent's registry, a client gets further ones with
/// the parameter `offset`.
const LISTED_SCHEMAS_MAX: usize = 1000;
const LIST_BYTES_MAX: usize = 32 << 20;

/// The text in the format that the request asks for.
fn text_of(call: &Call<'_>, content: &Content) -> Result<String> {
    let Some(format) = call.parameter("format") else {
        return plain_text_of(call, content);
    };
    // A schema that cannot be parsed here is still served, as it is.
    let Ok(schema) = stored::parse(call.state, content, &call.budget) else {
        return if call.budget.is_spent() {
            Err(Error::too_many())
        } else {
            plain_text_of(call, content)
        };
    };
    let formatted = schema
        .formatted(format, &call.budget)
        .map_err(Error::invalid_schema)?;
    formatted.map_or_else(|| plain_text_of(call, content), Ok)
}

/// The stored text. A Protobuf text with the stray spaces in option values that release 0.5 stored
/// is printed again without them.
fn plain_text_of(call: &Call<'_>, content: &Content) -> Result<String> {
    if content.format() != Some(Format::Protobuf) {
        return Ok(content.text.clone());
    }
    match protobuf::repaired(&content.text, &call.budget) {
        None if call.budget.is_spent() => Err(Error::too_many()),
        repaired => Ok(repaired.unwrap_or_else(|| content.text.clone())),
    }
}

/// Adds the members that describe a schema to a response object.
fn with_content(call: &Call<'_>, mut json: Json, content: &Content) -> Result<Json> {
    json.set("guid", Uuid::from_bytes(content.guid).to_string());
    json.set("schemaType", content.type_name.as_str());
    content.add_to(&mut json, &text_of(call, content)?);
    Ok(json)
}

pub(super) fn describe(call: &Call<'_>, subject: Option<&str>, version: &Version) -> Result<Json> {
    let head = [
        ("subject", subject.into()),
        ("version", version.number.into()),
        ("id", version.id.into()),
    ];
    let mut json = with_content(call, Json::object(head), &version.content)?;
    json.set("deleted", version.is_deleted.then_some(true));
    Ok(json)
}

/// Whether the parameters `deleted` and `deletedOnly` let something into a list.
fn is_listed(call: &Call<'_>, is_deleted: bool) -> bool {
    if call.flag("deletedOnly") {
        is_deleted
    } else {
        !is_deleted || call.flag("deleted")
    }
}

/// The subjects that start with the parameter `subjectPrefix` and that the caller may see.
fn with_prefix<'a>(call: &'a Call<'_>) -> impl Iterator<Item = (&'a String, &'a Vec<Version>)> {
    let prefix = call.parameter("subjectPrefix").unwrap_or_default();
    // `:*:` stands for all contexts and `:.:` for the default one, which is the only one here.
    let prefix = [":*:", ":.:"]
        .iter()
        .find_map(|it| prefix.strip_prefix(it))
        .unwrap_or(prefix);
    let from = call
        .state
        .subjects
        .range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    from.take_while(move |it| it.0.starts_with(prefix))
        .filter(|it| call.sees(it.0))
}

pub(super) fn subjects(call: &Call<'_>) -> Result<Done> {
    let listed =
        with_prefix(call).filter(|it| is_listed(call, it.1.iter().all(|it| it.is_deleted)));
    Ok(Json::from_iter(call.page(listed)?.map(|it| it.0.as_str())).into())
}

pub(super) fn schemas(call: &Call<'_>) -> Result<Done> {
    let per_subject = if call.flag("latestOnly") {
        1
    } else {
        usize::MAX
    };
    let rule_type = call.parameter("ruleType");
    let listed = with_prefix(call).flat_map(|(subject, _)| {
        let versions: Vec<_> = call
            .state
            .newest_first(subject, call.flag("deleted"))
            .take(per_subject)
            .collect();
        versions.into_iter().rev().map(move |it| (subject, it))
    });
    let listed = listed.filter(|it| {
        rule_type.is_none_or(|wanted| it.1.content.annotations.has_rule_of_type(wanted))
    });
    let mut items = Vec::new();
    let mut bytes = 0;
    for (subject, version) in call.page(listed)?.take(LISTED_SCHEMAS_MAX) {
        let item = describe(call, Some(subject), version)?.to_string();
        bytes += item.len();
        if bytes > LIST_BYTES_MAX {
            return Err(Error::too_many());
        }
        items.push(item);
    }
    Ok(Done::text(format!("[{}]", items.join(","))))
}

pub(super) fn versions(call: &Call<'_>, subject: &str) -> Result<Done> {
    let is_signed = call.flag("deletedAsNegative");
    require_subject(
        call,
        subject,
        call.flag("deleted") || call.flag("deletedOnly"),
    )?;
    let listed = call
        .state
        .versions(subject)
        .iter()
        .filter(|it| is_signed || is_listed(call, it.is_deleted));
    let numbers = listed.map(|it| {
        if is_signed && it.is_deleted {
            -it.number
        } else {
            it.number
        }
    });
    Ok(Json::from_iter(call.page(numbers)?).into())
}

pub(super) fn require_subject(call: &Call<'_>, subject: &str, with_deleted: bool) -> Result<()> {
    let any = call.state.newest_first(subject, with_deleted).next();
    any.map(drop).ok_or_else(|| Error::no_subject(subject))
}

/// Finds a version by its number, or the latest one for `None`. The latest version is never a
/// soft-deleted one, even with `with_deleted`.
pub(super) fn find<'a>(
    call: &Call<'a>,
    subject: &str,
    number: Option<i32>,
    with_deleted: bool,
) -> Result<&'a Version> {
    require_subject(call, subject, with_deleted)?;
    let found = match number {
        Some(number) => call
            .state
            .version(subject, number)
            .filter(|it| with_deleted || !it.is_deleted),
        None => call.state.latest(subject),
    };
    found.ok_or_else(|| Error::no_version(number.unwrap_or(-1)))
}

pub(super) fn version(call: &Call<'_>, subject: &str, number: Option<i32>) -> Result<Done> {
    let found = find(call, subject, number, call.flag("deleted"))?;
    let done = describe(call, Some(subject), found)?.into();
    Ok(showing(call, done, (subject, found)))
}

pub(super) fn text(call: &Call<'_>, subject: &str, number: Option<i32>) -> Result<Done> {
    let found = find(call, subject, number, call.flag("deleted"))?;
    let done = Done::text(text_of(call, &found.content)?);
    Ok(showing(call, done, (subject, found)))
}

/// Records in `done` the version that makes `named` readable for the caller, so that another broker
/// can cache what it needs to serve the same request.
fn showing<'a>(call: &Call<'a>, done: Done, named: Named<'a>) -> Done {
    done.showing(readable_through(call, [named].into_iter()).unwrap_or(named))
}

/// Lists the ids of the schemas that refer to a version.
pub(super) fn referrers(call: &Call<'_>, subject: &str, number: Option<i32>) -> Result<Done> {
    let referrers = call
        .state
        .referrers(subject, find(call, subject, number, true)?.number);
    let listed = referrers.filter(|id| {
        call.state
            .uses(*id, call.flag("deleted"))
            .any(|it| call.sees(it.0))
    });
    Ok(Json::from_iter(call.page(listed)?).into())
}

/// Returns the newest version whose metadata has all `key` and `value` pairs of the query.
pub(super) fn by_metadata(call: &Call<'_>, subject: &str) -> Result<Done> {
    require_subject(call, subject, call.flag("deleted"))?;
    let wanted = BTreeSet::from_iter(call.parameters("key").zip(call.parameters("value")));
    let matches = |version: &&Version| {
        let annotations = &version.content.annotations;
        wanted
            .iter()
            .all(|&(key, value)| annotations.property(key) == Some(value))
    };
    let found = call
        .state
        .newest_first(subject, call.flag("deleted"))
        .find(matches);
    describe(
        call,
        Some(subject),
        found.ok_or_else(Error::no_equal_schema)?,
    )
    .map(Done::from)
}

/// Returns the schema with this id, and the version through which the caller may read it. Fails if
/// the caller may read none of the versions that have the schema.
fn visible<'a>(call: &Call<'a>, id: i32) -> Result<(&'a Content, Named<'a>)> {
    let registered = call
        .state
        .ids
        .get(&id)
        .ok_or_else(|| Error::no_schema(id))?;
    let Some(through) = readable_through(call, call.state.uses(id, true)) else {
        // This logs the denial. The response must not name a subject.
        let first = registered.uses.first().map(|it| it.0.as_str());
        let _ = call.authorize(Operation::Describe, first);
        return Err(Error::forbidden(format_args!(
            "User is denied operation DESCRIBE on all subjects of schema {id}"
        )));
    };
    Ok((&registered.content, through))
}

pub(super) fn by_id(call: &Call<'_>, id: i32) -> Result<Done> {
    let subject = call.parameter("subject").filter(|it| call.sees(it));
    let used = subject.and_then(|subject| Some((subject, call.state.uses_in(id, subject).next()?)));
    let head = Json::object([
        ("subject", used.map(|it| it.0).into()),
        ("version", used.map(|it| it.1.number).into()),
    ]);
    let (content, through) = visible(call, id)?;
    let mut json = with_content(call, head, content)?;
    if call.flag("fetchMaxId") {
        json.set("maxId", call.state.highest_id);
        return Ok(json.into());
    }
    Ok(Done::from(json).showing(used.unwrap_or(through)))
}

pub(super) fn text_by_id(call: &Call<'_>, id: i32) -> Result<Done> {
    let (content, through) = visible(call, id)?;
    Ok(Done::text(text_of(call, content)?).showing(through))
}

/// The subjects and versions that have this id and that the caller may see.
fn visible_uses<'a>(call: &Call<'a>, id: i32) -> Result<Vec<(&'a str, &'a Version)>> {
    visible(call, id)?;
    Ok(call
        .state
        .uses(id, call.flag("deleted"))
        .filter(|it| call.sees(it.0))
        .collect())
}

pub(super) fn subjects_of_id(call: &Call<'_>, id: i32) -> Result<Done> {
    let mut subjects: Vec<_> = visible_uses(call, id)?.iter().map(|it| it.0).collect();
    subjects.dedup();
    Ok(Json::from_iter(call.page(subjects)?).into())
}

pub(super) fn versions_of_id(call: &Call<'_>, id: i32) -> Result<Done> {
    let uses = call.page(visible_uses(call, id)?)?;
    let items =
        uses.map(|it| Json::object([("subject", it.0.into()), ("version", it.1.number.into())]));
    Ok(Json::from_iter(items).into())
}

/// An id of a schema. Sorting puts those first that the caller may see.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FoundId {
    is_hidden: bool,
    id: i32,
}

/// The ids of the schema with this GUID, sorted. An import can give one schema several ids.
fn ids_with(call: &Call<'_>, guid: &str) -> Vec<FoundId> {
    let ids = Uuid::try_parse(guid)
        .into_iter()
        .flat_map(|it| call.state.ids_with_guid(it.into_bytes()));
    let found = |id| FoundId {
        is_hidden: readable_through(call, call.state.uses(id, true)).is_none(),
        id,
    };
    let mut ids: Vec<_> = ids.map(found).collect();
    ids.sort_unstable();
    ids
}

pub(super) fn by_guid(call: &Call<'_>, guid: &str) -> Result<Done> {
    let ids = ids_with(call, guid);
    let id = ids.first().ok_or_else(|| Error::no_schema(guid))?.id;
    let (content, through) = visible(call, id)?;
    Ok(Done::from(with_content(call, Json::object([]), content)?).showing(through))
}

pub(super) fn ids_of_guid(call: &Call<'_>, guid: &str) -> Result<Done> {
    let ids = ids_with(call, guid).into_iter().filter(|it| !it.is_hidden);
    Ok(
        Json::from_iter(
            ids.map(|it| Json::object([("context", ".".into()), ("id", it.id.into())])),
        )
        .into(),
    )
}
