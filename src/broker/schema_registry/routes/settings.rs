//! The config and the mode of a subject, or of all subjects that have none of their own.

use super::annotations;
use super::call::{Call, Done, unqualified};
use super::delete;
use super::mode::Mode;
use crate::error::{Error, Result};
use crate::subjects::annotations::Annotations;
use crate::subjects::record::Key;
use barnabas_schemas::json::{Json, Object};
use barnabas_schemas::level::{Level, Policy};
use barnabas_security::acl::Operation;
use barnabas_security::audit::Change;

/// The key of the compatibility level in records and in responses to GET. PUT uses `LEVEL_IN_PUT`.
const LEVEL: &str = "compatibilityLevel";
const LEVEL_IN_PUT: &str = "compatibility";
const POLICY: &str = "compatibilityPolicy";
const FLAGS: [&str; 3] = ["normalize", "validateFields", "validateNewSchemas"];
const TEXTS: [&str; 4] = ["alias", LEVEL_IN_PUT, POLICY, "compatibilityGroup"];
const DEFAULTS: [&str; 2] = ["defaultMetadata", "defaultRuleSet"];
const OVERRIDES: [&str; 2] = ["overrideMetadata", "overrideRuleSet"];

/// The settings that apply to a subject.
pub(super) struct Config(Json);

impl Config {
    /// Merges the default level, the global config and the subject's own, with later ones taking
    /// precedence. A global `alias` is not inherited.
    pub(super) fn of(call: &Call<'_>, subject: Option<&str>) -> Self {
        let state = call.state;
        let mut merged = Json::object([(LEVEL, call.default_level.name().into())]);
        let global = state
            .config(None)
            .into_iter()
            .flatten()
            .filter(|it| subject.is_none() || it.0 != "alias");
        for (key, value) in global.chain(state.config(subject).into_iter().flatten()) {
            merged.set(key, value.clone());
        }
        Self(merged)
    }

    pub(super) fn flag(&self, key: &str) -> Option<bool> {
        self.0.get(key)?.as_bool()
    }

    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.0.text_at(key)
    }

    pub(super) fn level(&self) -> Level {
        self.text(LEVEL).and_then(Level::parse).unwrap_or_default()
    }

    pub(super) fn policy(&self) -> Policy {
        self.text(POLICY)
            .and_then(Policy::parse)
            .unwrap_or_default()
    }

    pub(super) fn defaults(&self) -> Annotations {
        Annotations::read(&self.0, DEFAULTS)
    }

    pub(super) fn overrides(&self) -> Annotations {
        Annotations::read(&self.0, OVERRIDES)
    }
}

fn name_of(subject: Option<&str>) -> &str {
    subject.unwrap_or("all subjects")
}

/// The subject's own settings, with the level that applies.
fn own_config(call: &Call<'_>, subject: Option<&str>) -> Option<Json> {
    let own = call
        .state
        .config(subject)
        .cloned()
        .or_else(|| subject.is_none().then(Object::default));
    let mut own = Json::from(own?);
    own.set(LEVEL, Config::of(call, subject).level().name());
    Some(own)
}

pub(super) fn config(call: &Call<'_>, subject: Option<&str>) -> Result<Done> {
    let config = if call.flag("defaultToGlobal") {
        Config::of(call, subject).0
    } else {
        own_config(call, subject).ok_or_else(|| Error::no_config(name_of(subject)))?
    };
    Ok(config.into())
}

/// Updates the config. A field that is missing stays as it is, and one that is null is removed.
pub(super) fn set_config(call: &Call<'_>, subject: Option<&str>) -> Result<Done> {
    let state = call.state;
    let body = call.body()?;
    let mut config = state.config(subject).cloned().unwrap_or_default();
    // Some clients send back what GET has returned.
    let given_level = body.get(LEVEL).filter(|_| body.get(LEVEL_IN_PUT).is_none());
    let given = body
        .as_object()
        .into_iter()
        .flatten()
        .map(|it| (it.0.as_str(), it.1));
    for (key, value) in given.chain(given_level.map(|it| (LEVEL_IN_PUT, it))) {
        let stored_key = if key == LEVEL_IN_PUT { LEVEL } else { key };
        match checked_setting(key, value)? {
            Some(Json::Null) => drop(config.shift_remove(stored_key)),
            Some(value) => drop(config.insert(stored_key.to_owned(), value)),
            None => {}
        }
    }
    annotations::check(&body, DEFAULTS)?;
    annotations::check(&body, OVERRIDES)?;
    if let Some(target) = body.text_at("alias").filter(|it| !it.is_empty()) {
        // An alias also redirects other users' deletions to its target, so setting one needs the
        // permission for that target.
        call.authorize(Operation::AlterConfigs, Some(unqualified(target)?))?;
    }
    Mode::of(state, subject).check_writable(subject)?;
    let mut stored = Json::object([("subject", subject.into())]);
    let mut response = Json::object([]);
    for (key, value) in &config {
        stored.set(key, value.clone());
        response.set(if key == LEVEL { LEVEL_IN_PUT } else { key }, value.clone());
    }
    let level = config.get(LEVEL).and_then(Json::as_str);
    let change = Change::new("changed the config of schemas", name_of(subject))
        .with_key(LEVEL_IN_PUT)
        .with_new(level);
    Ok(Done::changing(
        response,
        vec![Key::Config(subject.map(str::to_owned)).with_value(&stored)],
        change,
    ))
}

/// Validates one setting and returns the value to store, or `None` if the key is unknown.
fn checked_setting(key: &str, value: &Json) -> Result<Option<Json>> {
    let (is_valid, expected) = match key {
        _ if FLAGS.contains(&key) => (value.as_bool().is_some(), "a boolean"),
        _ if TEXTS.contains(&key) => (value.as_str().is_some(), "a string"),
        _ if DEFAULTS.contains(&key) || OVERRIDES.contains(&key) => {
            (value.as_object().is_some(), "an object")
        }
        _ => return Ok(None),
    };
    let text = value.as_str().unwrap_or_default();
    Ok(Some(match key {
        _ if *value == Json::Null => Json::Null,
        LEVEL_IN_PUT => Level::parse(text)
            .ok_or_else(Error::invalid_level)?
            .name()
            .into(),
        POLICY => Policy::parse(text)
            .map(|_| text.to_uppercase())
            .ok_or_else(Error::invalid_policy)?
            .into(),
        _ if is_valid => value.clone(),
        _ => return Err(Error::wrong_field(key, expected)),
    }))
}

pub(super) fn delete_config(call: &Call<'_>, subject: Option<&str>) -> Result<Done> {
    let state = call.state;
    let before = own_config(call, subject).ok_or_else(|| Error::no_subject(name_of(subject)))?;
    Mode::of(state, subject).check_writable(subject)?;
    let records = state
        .tombstones(&Key::Config(subject.map(str::to_owned)))
        .collect();
    Ok(Done::changing(
        before,
        records,
        Change::new("deleted the config of schemas", name_of(subject)),
    ))
}

pub(super) fn mode(call: &Call<'_>, subject: Option<&str>) -> Result<Done> {
    let mode = if call.flag("defaultToGlobal") {
        Mode::of(call.state, subject)
    } else {
        Mode::own(call.state, subject).ok_or_else(|| Error::no_mode(name_of(subject)))?
    };
    Ok(mode.to_json().into())
}

pub(super) fn set_mode(call: &Call<'_>, subject: Option<&str>) -> Result<Done> {
    let state = call.state;
    let body = call.body()?;
    let key = Key::Mode(subject.map(str::to_owned));
    let change = Change::new("changed the mode of schemas", name_of(subject));
    let Some(mode) = body.get("mode") else {
        return Ok(Done::changing(
            Json::object([]),
            state.tombstones(&key).collect(),
            change,
        ));
    };
    let mode = mode
        .as_str()
        .and_then(Mode::parse)
        .ok_or_else(Error::invalid_mode)?;
    let mut records = Vec::new();
    if mode == Mode::Import {
        call.authorize(Operation::AlterConfigs, None)?;
    }
    if mode == Mode::Import && Mode::of(state, subject) != Mode::Import && !call.flag("force") {
        let mut subjects = state
            .subjects
            .keys()
            .filter(|it| subject.is_none_or(|subject| subject == *it));
        if subjects.any(|it| state.latest(it).is_some()) {
            return Err(Error::not_permitted(
                "Cannot import since found existing subjects; force=true allows it",
            ));
        }
        // The import may bring other schemas under the same version numbers, so the soft-deleted
        // versions are removed permanently.
        records.push(delete::highest_id(state));
        for (name, number) in state.deleted_versions(subject) {
            call.authorize(Operation::Delete, Some(&name))?;
            delete::check_unreferenced(state, (&name, number), true, &|it| {
                subject.is_none_or(|subject| subject == it)
            })?;
            records.extend(state.tombstones(&Key::Schema(name, number)));
        }
    }
    records.push(key.with_value(&Json::object([
        ("subject", subject.into()),
        ("mode", mode.name().into()),
    ])));
    Ok(Done::changing(
        mode.to_json(),
        records,
        change.with_new(Some(mode.name())),
    ))
}

pub(super) fn delete_mode(call: &Call<'_>, subject: Option<&str>) -> Result<Done> {
    let before =
        Mode::own(call.state, subject).ok_or_else(|| Error::no_subject(name_of(subject)))?;
    let records = call
        .state
        .tombstones(&Key::Mode(subject.map(str::to_owned)))
        .collect();
    Ok(Done::changing(
        before.to_json(),
        records,
        Change::new("deleted the mode of schemas", name_of(subject)),
    ))
}
