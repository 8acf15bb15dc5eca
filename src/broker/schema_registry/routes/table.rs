//! The paths and methods of the API, each with the permission that it needs.

use percent_encoding::percent_decode_str;

use super::call::{Call, Done, Environment, Request, parse_version, unqualified};
use super::readers::readable_through;
use super::{compatibility, delete, reads, register, settings};
use crate::error::{Error, Result};
use barnabas_schemas::json::Json;
use barnabas_schemas::schema::Format;
use barnabas_security::acl::Operation::{self, AlterConfigs, Delete, Describe, Write};

/// Returns the decoded path segments and the query. A leading `/contexts/.`, the default context,
/// is removed.
fn split(request: &Request) -> (Vec<String>, &str) {
    let (path, query) = request
        .target
        .split_once('?')
        .unwrap_or((&request.target, ""));
    let parts = path.split('/').filter(|it| !it.is_empty());
    let mut parts =
        Vec::from_iter(parts.map(|it| percent_decode_str(it).decode_utf8_lossy().into_owned()));
    if matches!(&parts[..], [first, name, ..] if first == "contexts" && name.trim_matches(':') == ".")
    {
        parts.drain(..2);
    }
    (parts, query)
}

/// The result of a request that needs no schemas, so that any broker can answer it. That includes
/// unknown paths: most serializers begin with a request that gets 404.
pub(crate) fn without_state(request: &Request, cluster_id: &str) -> Option<Result<Done>> {
    let (path, _) = split(request);
    let json = match Vec::from_iter(path.iter().map(String::as_str))[..] {
        [] => Json::object([]),
        ["schemas", "types"] => Format::ALL.into_iter().map(Format::name).collect(),
        ["contexts"] => Json::from_iter(["."]),
        ["contexts", ..] => return Some(Err(Error::no_context())),
        ["v1", "metadata", "id"] => {
            let clusters = [
                ("kafka-cluster", cluster_id.into()),
                ("schema-registry-cluster", "schema-registry".into()),
            ];
            let scope = [
                ("path", Json::Array(Vec::new())),
                ("clusters", Json::object(clusters)),
            ];
            Json::object([("scope", Json::object(scope)), ("id", "".into())])
        }
        ["v1", "metadata", "version"] => Json::object([
            ("version", env!("CARGO_PKG_VERSION").into()),
            ("commitId", "barnabas".into()),
        ]),
        [
            "subjects" | "schemas" | "compatibility" | "config" | "mode",
            ..,
        ] => return None,
        _ => return Some(Err(Error::no_route())),
    };
    let is_allowed = request.method == "GET" || (request.method == "POST" && path.is_empty());
    Some(if is_allowed {
        Ok(json.into())
    } else {
        Err(Error::wrong_method())
    })
}

/// Whether a request reads one schema that it names exactly, by its id, version or text. If such a
/// request succeeds on an old state, no later registration makes that response wrong.
pub(crate) fn names_one_schema(request: &Request) -> bool {
    let (path, _) = split(request);
    match (
        request.method.as_str(),
        &Vec::from_iter(path.iter().map(String::as_str))[..],
    ) {
        ("GET", ["schemas", "ids" | "guids", _] | ["schemas", "ids", _, "schema"])
        | ("POST", ["subjects", _]) => true,
        ("GET", ["subjects", _, "versions", it] | ["subjects", _, "versions", it, "schema"]) => {
            matches!(parse_version(it), Ok(Some(_)))
        }
        _ => false,
    }
}

pub(crate) fn execute(environment: Environment<'_>, request: &Request) -> Result<Done> {
    if let Some(result) = without_state(request, environment.cluster_id) {
        return result;
    }
    let (path, query) = split(request);
    let call = &Call::new(environment, query, &request.body);
    let method = request.method.as_str();
    // Refuse a `subject` parameter that names another context, where the same id would mean another
    // schema.
    call.parameters("subject")
        .try_for_each(|it| unqualified(it).map(drop))?;
    match &Vec::from_iter(path.iter().map(String::as_str))[..] {
        ["subjects"] => get(method, || reads::subjects(call)),
        ["subjects", subject, rest @ ..] => of_subject(call, method, subject, rest),
        ["schemas"] => get(method, || reads::schemas(call)),
        ["schemas", "highest-id"] => match method {
            "PUT" => register::reserve_ids(call),
            _ => Err(Error::wrong_method()),
        },
        ["schemas", "ids", id, rest @ ..] => {
            let id = id.parse().map_err(|_| Error::no_route())?;
            match rest {
                [] => get(method, || reads::by_id(call, id)),
                ["schema"] => get(method, || reads::text_by_id(call, id)),
                ["subjects"] => get(method, || reads::subjects_of_id(call, id)),
                ["versions"] => get(method, || reads::versions_of_id(call, id)),
                _ => Err(Error::no_route()),
            }
        }
        ["schemas", "guids", guid] => get(method, || reads::by_guid(call, guid)),
        ["schemas", "guids", guid, "ids"] => get(method, || reads::ids_of_guid(call, guid)),
        [
            "compatibility",
            "subjects",
            subject,
            "versions",
            version @ ..,
        ] if version.len() < 2 => match method {
            "POST" => {
                let version = version.first().map(|it| parse_version(it)).transpose()?;
                compatibility::test(call, &aliased(call, subject, Describe)?, version)
            }
            _ => Err(Error::wrong_method()),
        },
        [kind @ ("config" | "mode"), subject @ ..] if subject.len() < 2 => {
            of_settings(call, method, kind, subject.first().copied())
        }
        _ => Err(Error::no_route()),
    }
}

fn get(method: &str, read: impl FnOnce() -> Result<Done>) -> Result<Done> {
    if method == "GET" {
        read()
    } else {
        Err(Error::wrong_method())
    }
}

/// Routes the requests under `/subjects/SUBJECT`; `rest` has the remaining path segments.
fn of_subject(call: &Call<'_>, method: &str, subject: &str, rest: &[&str]) -> Result<Done> {
    let of_version = |version| subject_of_version(call, subject, version);
    let subject = |operation| aliased(call, subject, operation);
    match (method, rest) {
        ("POST", []) => register::look_up(call, &subject(Describe)?),
        ("DELETE", []) => delete::subject(call, &subject(Delete)?),
        ("GET", ["metadata"]) => reads::by_metadata(call, &subject(Describe)?),
        ("GET", ["versions"]) => reads::versions(call, &subject(Describe)?),
        ("POST", ["versions"]) => register::register(call, check_new(&subject(Write)?)?),
        ("GET", ["versions", it]) => reads::version(call, &of_version(it)?, parse_version(it)?),
        ("DELETE", ["versions", it]) => {
            delete::version(call, &subject(Delete)?, parse_version(it)?)
        }
        ("GET", ["versions", it, "schema"]) => {
            reads::text(call, &of_version(it)?, parse_version(it)?)
        }
        ("GET", ["versions", it, "referencedby"]) => {
            reads::referrers(call, &subject(Describe)?, parse_version(it)?)
        }
        (
            _,
            []
            | ["metadata" | "versions"]
            | ["versions", _]
            | ["versions", _, "schema" | "referencedby"],
        ) => Err(Error::wrong_method()),
        _ => Err(Error::no_route()),
    }
}

/// Routes the requests under `/config` and `/mode`; `kind` is that first path segment.
fn of_settings(call: &Call<'_>, method: &str, kind: &str, subject: Option<&str>) -> Result<Done> {
    let subject = subject
        .map(unqualified)
        .transpose()?
        .filter(|it| !it.is_empty());
    match method {
        // The global settings need no permission, because the settings of any subject reveal them.
        "GET" if subject.is_none() => {}
        "GET" => call.authorize(Describe, subject)?,
        "PUT" | "DELETE" => call.authorize(AlterConfigs, subject)?,
        _ => return Err(Error::wrong_method()),
    }
    match (method, kind) {
        ("GET", "config") => settings::config(call, subject),
        ("PUT", "config") => settings::set_config(call, subject.map(check_new).transpose()?),
        (_, "config") => settings::delete_config(call, subject),
        ("GET", _) => settings::mode(call, subject),
        ("PUT", _) => settings::set_mode(call, subject.map(check_new).transpose()?),
        _ => settings::delete_mode(call, subject),
    }
}

/// Resolves a subject that is an alias of another one. The caller needs the permission for both.
fn aliased(call: &Call<'_>, subject: &str, operation: Operation) -> Result<String> {
    let subject = unqualified(subject)?;
    call.authorize(operation, Some(subject))?;
    let config = call.state.config(Some(subject));
    let Some(alias) = config
        .and_then(|it| it.get("alias")?.as_str())
        .filter(|it| !it.is_empty())
    else {
        return Ok(subject.to_owned());
    };
    let alias = unqualified(alias)?;
    call.authorize(operation, Some(alias))?;
    Ok(alias.to_owned())
}

/// Authorizes the read of one version, and returns the subject to read from. A caller that may not
/// see the subject may still read some of its versions by number (see `readers`).
fn subject_of_version(call: &Call<'_>, subject: &str, version: &str) -> Result<String> {
    let name = unqualified(subject)?;
    let number = parse_version(version)
        .ok()
        .flatten()
        .filter(|_| !call.sees(name));
    let version = number.and_then(|it| call.state.version(name, it));
    match readable_through(call, version.map(|it| (name, it)).into_iter()) {
        Some(_) => Ok(name.to_owned()),
        None => aliased(call, subject, Describe),
    }
}

/// Checks that a subject name may be stored.
fn check_new(subject: &str) -> Result<&str> {
    if subject.contains(char::is_control) {
        Err(Error::invalid_subject(
            subject,
            "it has a control character",
        ))
    } else if matches!(subject, "" | "__GLOBAL" | "__EMPTY") {
        Err(Error::invalid_subject(subject, "the name is reserved"))
    } else {
        Ok(subject)
    }
}
