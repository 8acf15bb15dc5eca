//! The mistakes of a file, each with its line.

use std::collections::BTreeSet;

/// The most mistakes that are reported. Further ones mostly repeat the first.
const MISTAKES_MAX: usize = 50;
/// The length at which a message is cut, since it may quote a value of any length.
const MESSAGE_CHARS_MAX: usize = 400;

/// The first mistakes in the order of their lines. Aliases repeat a mistake, which is listed once.
#[derive(Debug, Default)]
pub(super) struct Mistakes {
    first: BTreeSet<(usize, String)>,
    has_more: bool,
}

impl Mistakes {
    pub(super) fn add(&mut self, line: usize, message: impl AsRef<str>) {
        self.first.insert((line, printable(message.as_ref())));
        if self.first.len() > MISTAKES_MAX {
            self.first.pop_last();
            self.has_more = true;
        }
    }

    /// Returns the value of a check, or adds its mistake.
    pub(super) fn check<T>(&mut self, line: usize, checked: Result<T, String>) -> Option<T> {
        checked.map_err(|message| self.add(line, message)).ok()
    }

    /// One message for each mistake.
    pub(super) fn into_messages(self, file: &str) -> Vec<String> {
        let first = self.first.into_iter();
        let first = first.map(|(line, message)| format!("line {line} of {file}: {message}"));
        let more = self.has_more.then(|| format!("{file} has more mistakes"));
        first.chain(more).collect()
    }
}

/// Shortens a text, and escapes the characters that a terminal would hide or execute.
pub(super) fn printable(text: &str) -> String {
    let mut shown = String::new();
    for (count, character) in text.chars().enumerate() {
        match character {
            _ if count == MESSAGE_CHARS_MAX => return shown + "...",
            '\'' | '"' | '\\' => shown.push(character),
            _ => shown.extend(character.escape_debug()),
        }
    }
    shown
}
