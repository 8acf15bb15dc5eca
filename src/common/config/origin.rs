//! Records which line or variable sets each option, and finds values with probable mistakes.

use std::fmt;
use std::sync::Arc;

use super::broker;
use super::encoding::DecodedText;
use super::error::{ConfigError, Mistake};
use super::listeners::{self, Endpoint};
use super::properties::{self, MalformedEscape};
use super::spelling;
use super::value::{ConfigType, parse_list, trim_like_java};

/// The place that sets an option.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// A line of a properties file, counted from 1, and the name of the file.
    Line(usize, Arc<str>),
    /// An environment variable.
    Variable(String),
    /// The command line option `--override`.
    CommandLine,
    /// `barnabas dev`, which adds options for each of its nodes.
    Dev,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(line, file) => write!(f, "line {line} of {file}"),
            Self::Variable(name) => f.write_str(name),
            Self::CommandLine => f.write_str("--override"),
            Self::Dev => f.write_str("barnabas dev"),
        }
    }
}

/// An option with the place that sets it.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    pub name: String,
    pub value: String,
    /// The value that Java reads in the same place, if it differs.
    pub java_value: Option<String>,
    pub origin: Origin,
}

/// Parses a properties file; `file` is its name.
pub fn settings_from_file(text: &DecodedText, file: &str) -> Result<Vec<Setting>, MalformedEscape> {
    let file: Arc<str> = file.into();
    let properties = properties::parse(&text.text)?;
    let as_java = match &text.java_text {
        Some(text) => properties::parse(text)?,
        None => properties.clone(),
    };
    let setting = |(property, java): (properties::Property, properties::Property)| Setting {
        java_value: Some(java.value).filter(|value| *value != property.value),
        name: property.name,
        value: property.value,
        origin: Origin::Line(property.line, file.clone()),
    };
    Ok(properties.into_iter().zip(as_java).map(setting).collect())
}

/// The option that an environment variable sets, if the variable sets any.
pub fn setting_from_variable(name: &str, value: &str) -> Result<Option<Setting>, MalformedEscape> {
    let Some(option) = properties::option_of_variable(name) else {
        return Ok(None);
    };
    Ok(Some(Setting {
        name: option,
        value: properties::parse_variable_value(value)?,
        java_value: None,
        origin: Origin::Variable(name.to_owned()),
    }))
}

/// The option that a variable would set if its prefix `KAFKA_` were in upper case.
pub fn option_of_lower_case_variable(variable: &str) -> Option<&'static str> {
    let (prefix, rest) = variable.split_once('_')?;
    let lower = prefix != "KAFKA" && prefix.eq_ignore_ascii_case("KAFKA");
    lower.then(|| find_similar_option(rest))?
}

/// The last setting of an option, which is the effective one.
pub(crate) fn last_setting<'a>(settings: &'a [Setting], name: &str) -> Option<&'a Setting> {
    settings.iter().rev().find(|setting| setting.name == name)
}

/// Derives `listeners` from `KAFKA_ADVERTISED_LISTENERS` like the official image: the same names
/// and ports on every interface. The default listener stays if it can serve all advertised ones.
pub fn derive_listeners(settings: &[Setting]) -> Option<Setting> {
    let advertised = last_setting(settings, "advertised.listeners")?;
    let from_variable = matches!(advertised.origin, Origin::Variable(_));
    if !from_variable
        || last_setting(settings, "listeners").is_some_and(|setting| !setting.value.is_empty())
    {
        return None;
    }
    let endpoints = listeners::parse_endpoints(&advertised.value).ok()?;
    if endpoints.iter().all(|it| it.listener == "PLAINTEXT") {
        return None;
    }
    let everywhere = endpoints.into_iter().map(|endpoint| Endpoint {
        host: String::new(),
        ..endpoint
    });
    Some(Setting {
        name: "listeners".to_owned(),
        value: listeners::print_endpoints(&everywhere.collect::<Vec<_>>()),
        java_value: None,
        origin: advertised.origin.clone(),
    })
}

/// The state of a directory before it is opened. Later variants are preferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DirectoryState {
    Missing,
    Exists,
    /// The directory was formatted by a broker.
    Formatted,
}

/// Chooses between two readings of the names of data directories, in favour of the directory that
/// exists. Returns a message for each ambiguous name.
///
/// Java reads a UTF-8 name as ISO 8859-1, and reads quotation marks and comments as parts of the
/// name. A directory that Kafka created with such a name stays in use.
pub fn choose_directories(
    settings: &mut [Setting],
    directory_state: &dyn Fn(&str) -> DirectoryState,
) -> Vec<String> {
    let mut messages = Vec::new();
    for setting in settings {
        if !DIRECTORY_OPTIONS.contains(&setting.name.as_str()) || setting.origin == Origin::Dev {
            continue;
        }
        let java = parse_list(setting.java_value.as_ref().unwrap_or(&setting.value));
        let written = parse_list(&setting.value);
        let mut chosen = Vec::new();
        for (written, java) in written.iter().zip(&java) {
            let meant = unquoted_path(written);
            // Prefer the name without quotes and comment, unless another reading names a directory
            // in a better state.
            let mut best = meant;
            for other in [written, java] {
                if directory_state(other) > directory_state(best) {
                    best = other;
                }
            }
            if meant != java {
                let name = &setting.name;
                let origin = &setting.origin;
                let why = if best == meant {
                    String::new()
                } else {
                    format!(", and {meant} holds no data")
                };
                messages.push(format!(
                    "{name} ({origin}): the directory is {best}; Apache Kafka reads the same text \
                     as {java}{why}"
                ));
            }
            chosen.push(best.to_owned());
        }
        if chosen != written {
            setting.value = chosen.join(",");
        }
    }
    messages
}

const DIRECTORY_OPTIONS: [&str; 3] = ["log.dirs", "log.dir", "metadata.log.dir"];

/// Removes quotation marks around a path and a comment after it.
fn unquoted_path(text: &str) -> &str {
    let path = text.split(" #").next().unwrap_or(text).trim_end();
    path.trim_matches(['"', '\''])
}

/// Describes the part of a path or id that was meant to be replaced by a shell or a config provider.
pub fn unexpanded_part(value: &str) -> Option<&'static str> {
    if value.contains("${") {
        return Some(UNRESOLVED_PLACEHOLDER);
    }
    if value.starts_with('~') {
        return Some("~ is not replaced by the home directory");
    }
    let has_variable = value.split('/').any(|part| part.starts_with('$'));
    has_variable.then_some("$ does not insert an environment variable")
}

const UNRESOLVED_PLACEHOLDER: &str =
    "${...} is not replaced, because no provider in config.providers has a value for it";

/// The text of an error, with the places that set the named options and hints at mistakes.
pub fn explain_error(error: &ConfigError, settings: &[Setting]) -> String {
    let mut text = error.message.clone();
    let names = if error.mistake == Some(Mistake::AdvertisedListeners) {
        "advertised.listeners"
    } else {
        &error.message
    };
    let named = |setting: &&Setting| {
        let counts = last_setting(settings, &setting.name) == Some(*setting);
        counts && contains_name(names, &setting.name)
    };
    let notes = settings.iter().filter(named).map(|setting| {
        let odd = suspicious_part(&setting.value).map(|odd| format!(", where {odd}"));
        let place = format!("{}: {}", setting.name, setting.origin);
        place + &odd.unwrap_or_default()
    });
    let mut notes: Vec<String> = notes.collect();
    let is_odd = |setting: &Setting| suspicious_part(&setting.value).is_some();
    if error.mistake == Some(Mistake::NotANumber) && !settings.iter().filter(named).any(is_odd) {
        notes.push("a number consists of digits, without units or separators".to_owned());
    }
    if matches!(error.mistake, Some(Mistake::UnknownClass(_))) {
        notes.push(
            "no Java class can be loaded: remove the option to start without the class".to_owned(),
        );
    }
    // The error may follow from a misspelled option, of which no warning has been logged yet.
    for setting in settings {
        let name = &setting.name;
        let is_unknown =
            broker::find_option(name).is_none() && !broker::is_known_outside_table(name);
        let meant = is_unknown.then(|| spelling::resembled_option(name));
        if meant.flatten().is_some() {
            let described = describe_unknown_option(name, settings);
            notes.push(format!("unknown option {described}"));
        }
    }
    if !notes.is_empty() {
        text = format!("{} ({})", text.trim_end_matches('.'), notes.join("; "));
    }
    text
}

/// Whether a message contains the name of an option as a separate word.
fn contains_name(message: &str, name: &str) -> bool {
    let part = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    message.match_indices(name).any(|(at, _)| {
        let (before, rest) = message.split_at(at);
        let after = rest.strip_prefix(name).unwrap_or_default();
        // A full stop after the name ends the sentence, unless the name continues after it.
        let after = after.strip_prefix('.').unwrap_or(after);
        !name.is_empty() && !before.ends_with(part) && !after.starts_with(part)
    })
}

/// Warnings about values that are used unchanged although they look like mistakes.
pub fn value_warnings(settings: &[Setting]) -> Vec<String> {
    settings.iter().filter_map(value_warning).collect()
}

fn value_warning(setting: &Setting) -> Option<String> {
    let key = broker::find_option(&setting.name)?;
    let odd = if key.kind == ConfigType::Password {
        if properties::placeholder_providers(&setting.value).is_empty() {
            return None;
        }
        UNRESOLVED_PLACEHOLDER.to_owned()
    } else if DIRECTORY_OPTIONS.contains(&key.name) {
        return None;
    } else {
        suspicious_part(&setting.value)?
    };
    Some(format!("{} ({}): {odd}", setting.name, setting.origin))
}

/// Describes the part of a value that is probably a mistake.
fn suspicious_part(value: &str) -> Option<String> {
    let text = trim_like_java(value);
    let quoted = |mark: char| text.len() > 1 && text.starts_with(mark) && text.ends_with(mark);
    if quoted('"') || quoted('\'') {
        return Some("the quotation marks belong to the value".to_owned());
    }
    if text.contains(" #") || text.contains("\t#") {
        return Some("the comment belongs to the value: it needs a line of its own".to_owned());
    }
    if text.contains("${") {
        return Some(UNRESOLVED_PLACEHOLDER.to_owned());
    }
    let strange = text.chars().find(|c| LOOKALIKE_CHARACTERS.contains(c))?;
    Some(format!(
        "the character U+{:04X} is probably a mistake: it is invisible or looks like another \
         character",
        u32::from(strange)
    ))
}

/// Characters that are invisible or look like spaces, hyphens or quotation marks.
const LOOKALIKE_CHARACTERS: [char; 14] = [
    '\u{a0}', '\u{ad}', '\u{200b}', '\u{200e}', '\u{202f}', '\u{2060}', '\u{feff}', '\u{2010}',
    '\u{2013}', '\u{2014}', '\u{2212}', '\u{2018}', '\u{201c}', '\u{201d}',
];

/// Describes an unknown option, with the place that sets it and a similar known option.
pub fn describe_unknown_option(name: &str, settings: &[Setting]) -> String {
    let place = last_setting(settings, name).map(|setting| setting.origin.to_string());
    let notes: Vec<String> = place
        .into_iter()
        .chain(find_similar_option(name).map(|key| format!("did you mean {key}?")))
        .collect();
    let name: String = name.chars().flat_map(char::escape_debug).collect();
    if notes.is_empty() {
        name
    } else {
        format!("{name} ({})", notes.join(", "))
    }
}

/// Finds the option that this one resembles, or that replaced it.
fn find_similar_option(name: &str) -> Option<&'static str> {
    let replaced = REPLACED_OPTIONS.iter().find(|(old, _)| *old == name);
    let replacement = replaced.map(|(_, new)| *new);
    replacement.or_else(|| spelling::similar_option(name))
}

/// Removed options of Kafka and their replacements.
const REPLACED_OPTIONS: [(&str, &str); 4] = [
    ("advertised.host.name", "advertised.listeners"),
    ("advertised.port", "advertised.listeners"),
    ("host.name", "listeners"),
    ("port", "listeners"),
];
