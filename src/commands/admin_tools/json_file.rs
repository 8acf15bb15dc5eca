//! The JSON files that tools read, with the errors of Kafka's reader
//! (org.apache.kafka.server.util.json). A file may have a byte order mark, and be in UTF-16.
//!
//! Kafka's errors give no position in the file, and Kafka silently ignores unknown and repeated
//! keys. This module reports the position (the "place"), and warns about such keys.
//!
//! Errors are "plain" (`outcome::is_plain`) when the tool runs under its short name, as
//! `barnabas NAME`. Under the name of Kafka's script, they are reported as that script does.

use std::collections::BTreeSet;

use serde_json::Value;

use super::json_places::{self, Step};
use barnabas_base::TopicPartition;
use barnabas_base::logging::warn;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::files::read_text;
use barnabas_tool_support::outcome;

const LOGGER: &str = "barnabas::tools::json_file";

/// The keys that a kind of file may have besides `version`: the key of its list, and the keys of
/// each entry in that list.
#[derive(Clone, Copy)]
pub(super) struct Keys {
    pub(super) list: &'static str,
    pub(super) entry: &'static [&'static str],
}

/// A file with valid syntax.
pub(super) struct Document {
    file: String,
    text: String,
    value: Value,
}

/// A value in a file.
#[derive(Clone, Copy)]
pub(super) struct Json<'a> {
    value: &'a Value,
    document: &'a Document,
}

/// Reads a file. The outer error is an unreadable file, and the inner one a syntax error with its
/// position.
pub(super) fn read(file: &str, keys: Keys) -> Result<Result<Document, String>, Exception> {
    let text = read_text(file).map_err(|cause| {
        let message = format!("Unable to read file {file}\nCaused by: {cause}");
        Exception::new("java.io.IOException", message).with_plain_message(cause)
    })?;
    let mut values = serde_json::Deserializer::from_str(&text).into_iter();
    let first = match values.next() {
        Some(Ok(value)) => value,
        Some(Err(why)) => return Ok(Err(format!("{file} is not valid JSON: {why}"))),
        None => return Ok(Err(format!("{file} is not valid JSON: it is empty"))),
    };
    // Kafka's tools accept such a file, so scripts may rely on it.
    if values.next().is_some() {
        warn!("{file} has text after its JSON value, which is ignored");
    }
    Ok(Ok(Document::new(file, text, first, keys)))
}

impl Document {
    /// Unlike [`read`], this refuses text after the value.
    pub(super) fn parse(file: &str, text: String, keys: Keys) -> serde_json::Result<Self> {
        let value = serde_json::from_str(&text)?;
        Ok(Self::new(file, text, value, keys))
    }

    fn new(file: &str, text: String, value: Value, keys: Keys) -> Self {
        for ignored in ignored_keys(&text, keys) {
            warn!("{file}, {ignored}");
        }
        let file = file.to_owned();
        Self { file, text, value }
    }

    pub(super) fn root(&self) -> Json<'_> {
        Json {
            value: &self.value,
            document: self,
        }
    }
}

/// Returns a warning for each unknown or repeated key, once per key, with its position.
fn ignored_keys(text: &str, keys: Keys) -> Vec<String> {
    let mut ignored = Vec::new();
    let mut named = BTreeSet::new();
    // For each object on the current path, the keys seen in it so far.
    let mut seen: Vec<BTreeSet<String>> = Vec::new();
    json_places::walk(text, &mut |path, offset| {
        seen.resize(path.len(), BTreeSet::new());
        let (key, known) = match path {
            [Step::Key(key)] => (key, &["version", keys.list][..]),
            [Step::Key(list), Step::Index(_), Step::Key(key)] if list == keys.list => {
                (key, keys.entry)
            }
            _ => return,
        };
        let why = if !known.contains(&key.as_str()) {
            format!(
                "is unknown, and is ignored; the keys here are {}",
                known.join(", ")
            )
        } else if !seen[path.len() - 1].insert(key.clone()) {
            "is repeated, and only its last value counts".to_owned()
        } else {
            return;
        };
        if named.insert((path.len(), key.clone())) {
            let place = json_places::describe(text, path, offset);
            ignored.push(format!("{place}: the key `{key}` {why}"));
        }
    });
    ignored
}

/// The error for invalid JSON. `message` is Kafka's text, and `why` the cause with its position.
pub(super) fn syntax_error(why: &str, message: &str) -> Exception {
    with_place(Exception::operation_failed(message), why)
}

/// Adds `placed`, a message with a position, to an error. Under the tool's short name it replaces
/// the error's message. When run as Kafka's script, it is logged as a warning.
fn with_place(error: Exception, placed: &str) -> Exception {
    if !outcome::is_plain() {
        warn!("{placed}");
    }
    error.with_plain_message(placed)
}

impl<'a> Json<'a> {
    /// Prefixes `remark` with the file name and the position of this value.
    fn placed(self, remark: &str) -> String {
        let Document { file, text, value } = self.document;
        let wanted = json_places::path_to(value, self.value).unwrap_or_default();
        let mut offset = 0;
        json_places::walk(text, &mut |path, at| {
            if path == wanted {
                offset = at;
            }
        });
        let place = json_places::describe(text, &wanted, offset);
        format!("{file}, {place}: {remark}")
    }

    /// The error for a value that has the wrong type or lacks a field.
    fn mapping_error(self, message: String) -> Exception {
        let placed = self.placed(&message);
        let class = "com.fasterxml.jackson.databind.JsonMappingException";
        with_place(Exception::new(class, message), &placed)
    }

    fn unexpected(self, expected: &str) -> Exception {
        self.mapping_error(format!("Expected {expected}, received {}", self.value))
    }

    /// A field of an object, if it has it.
    pub(super) fn optional(self, name: &str) -> Result<Option<Self>, Exception> {
        let object = self.value.as_object();
        let object = object.ok_or_else(|| self.unexpected("JSON object"))?;
        Ok(object.get(name).map(|value| Self { value, ..self }))
    }

    pub(super) fn field(self, name: &str) -> Result<Self, Exception> {
        let field = self.optional(name)?;
        field.ok_or_else(|| self.mapping_error(format!("No such field exists: `{name}`")))
    }

    fn array(self, expected: &str) -> Result<Vec<Self>, Exception> {
        let array = self.value.as_array();
        let array = array.ok_or_else(|| self.unexpected(expected))?;
        Ok(array.iter().map(|value| Self { value, ..self }).collect())
    }

    /// The elements of an array of objects.
    pub(super) fn elements(self) -> Result<impl Iterator<Item = Self>, Exception> {
        Ok(self.array("JSON array")?.into_iter())
    }

    /// An array of numbers or strings.
    pub(super) fn list<T>(
        self,
        element: fn(Self) -> Result<T, Exception>,
    ) -> Result<Vec<T>, Exception> {
        let elements = self.array("`JSON array` value")?;
        elements.into_iter().map(element).collect()
    }

    pub(super) fn string(self) -> Result<&'a str, Exception> {
        let text = self.value.as_str();
        text.ok_or_else(|| self.unexpected("`String` value"))
    }

    pub(super) fn integer(self) -> Result<i32, Exception> {
        let number = self
            .value
            .as_i64()
            .and_then(|number| number.try_into().ok());
        number.ok_or_else(|| self.unexpected("`Integer` value"))
    }

    pub(super) fn long(self) -> Result<i64, Exception> {
        let number = self.value.as_i64();
        number.ok_or_else(|| self.unexpected("`Long` value"))
    }

    /// Returns an error unless the field `version` of a document is 1, which is its default.
    pub(super) fn check_version(self) -> Result<(), Exception> {
        match self.optional("version")?.map(Self::integer).transpose()? {
            None | Some(1) => Ok(()),
            Some(version) => Err(Exception::operation_failed(format!(
                "Not supported version field value {version}"
            ))),
        }
    }

    /// The fields `topic` and `partition` of an object.
    pub(super) fn partition(self) -> Result<TopicPartition, Exception> {
        let topic = self.field("topic")?.string()?;
        let partition = self.field("partition")?.integer()?;
        Ok(TopicPartition::new(topic, partition))
    }
}
