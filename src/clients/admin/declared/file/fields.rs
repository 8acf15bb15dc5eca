//! The shapes of values, and the fields of a mapping. A value of the wrong shape is a mistake and
//! counts as absent. Messages never quote it, since it may be a misplaced password.

use std::rc::Rc;

use crate::declared::mistakes::Mistakes;
use crate::declared::yaml::{Entry, Node, Value};

/// The longest name of a user, a client or the resource of an ACL. Each ACL repeats two of them.
const NAME_BYTES_MAX: usize = 1024;

/// The entries of a mapping with fixed keys.
pub(super) struct Fields<'a>(&'a [Entry]);

impl<'a> Fields<'a> {
    /// Reports the entries that are not `known`. `owner` is what has the fields, such as `a topic`.
    pub(super) fn new(
        entries: &'a [Entry],
        owner: &str,
        known: &[&str],
        mistakes: &mut Mistakes,
    ) -> Self {
        for entry in entries.iter().filter(|it| !known.contains(&&*it.key)) {
            // A comma in a password or a missing space before it turns the password into a key.
            let may_be_secret = known.contains(&"password") || entry.key.contains("password");
            let field = if may_be_secret {
                "a field".to_owned()
            } else {
                format!("the field '{:.80}'", entry.key)
            };
            let known = known.join(", ");
            mistakes.add(
                entry.line,
                format!("{field} is unknown; {owner} has {known}"),
            );
        }
        Self(entries)
    }

    pub(super) fn get(&self, key: &str) -> Option<&'a Entry> {
        self.0.iter().find(|entry| &*entry.key == key)
    }

    /// The line and the text of a field with a single value.
    pub(super) fn text(&self, key: &str, mistakes: &mut Mistakes) -> Option<(usize, &'a str)> {
        let entry = self.get(key)?;
        Some((entry.line, text(&entry.node, entry.line, key, mistakes)?))
    }

    /// Reads a boolean field, which is false if it is absent. Only `true` and `false` are accepted,
    /// since the versions of YAML disagree about `yes` and `no`.
    pub(super) fn flag(&self, key: &str, mistakes: &mut Mistakes) -> bool {
        let Some((line, text)) = self.text(key, mistakes) else {
            return false;
        };
        let parsed = text.to_ascii_lowercase().parse();
        let parsed = parsed.map_err(|_| format!("{key} must be true or false, not '{text}'"));
        mistakes.check(line, parsed).unwrap_or(false)
    }
}

/// The entries of a mapping, which may be left empty. `what` names the node in a message.
pub(super) fn entries<'a>(
    node: &'a Node,
    line: usize,
    what: &str,
    mistakes: &mut Mistakes,
) -> &'a [Entry] {
    match &node.value {
        Value::Map(entries) => return entries,
        Value::Null(_) => {}
        Value::Text(_) => {
            let message = format!("{what} must have the form 'key: value', with the space");
            mistakes.add(line, message);
        }
        Value::List(_) => {
            let message = format!("{what} must have the form 'key: value', and is a list here");
            mistakes.add(line, message);
        }
    }
    &[]
}

/// The items of a list, which may be left empty.
pub(super) fn items<'a>(entry: &'a Entry, mistakes: &mut Mistakes) -> &'a [Rc<Node>] {
    match &entry.node.value {
        Value::List(items) => return items,
        Value::Null(_) => {}
        Value::Text(_) | Value::Map(_) => {
            let message = format!("{} must be a list, with '- ' before each item", entry.key);
            mistakes.add(entry.line, message);
        }
    }
    &[]
}

/// A single value.
pub(super) fn text<'a>(
    node: &'a Node,
    line: usize,
    what: &str,
    mistakes: &mut Mistakes,
) -> Option<&'a str> {
    let message = match &node.value {
        Value::Text(text) => return Some(text),
        Value::Null(_) => format!(
            "{what} has no value; null, and text after # or &, need quotes, as does a comma within braces"
        ),
        Value::List(_) | Value::Map(_) => format!("{what} must be a single value"),
    };
    mistakes.add(line, message);
    None
}

/// A single value or a list of them.
pub(super) fn texts<'a>(entry: &'a Entry, mistakes: &mut Mistakes) -> Option<Vec<&'a str>> {
    let mut read = |node| text(node, entry.line, &entry.key, mistakes);
    match &entry.node.value {
        Value::List(items) => items.iter().map(|item| read(item)).collect(),
        Value::Null(_) | Value::Text(_) | Value::Map(_) => Some(vec![read(&entry.node)?]),
    }
}

/// Checks a name for which Kafka has no rules.
pub(super) fn check_name<'a>(what: &str, name: &'a str) -> Result<&'a str, String> {
    let why = if name.is_empty() {
        "is empty".to_owned()
    } else if name.len() > NAME_BYTES_MAX {
        format!("is longer than {NAME_BYTES_MAX} bytes")
    } else if name.trim() != name || name.contains(char::is_control) {
        "has a control character, or white space at an end".to_owned()
    } else {
        return Ok(name);
    };
    Err(format!("the name of the {what} {why}"))
}
