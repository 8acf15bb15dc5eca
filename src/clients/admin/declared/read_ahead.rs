//! Limits the text that the YAML parser reads without returning an event.
//!
//! A collection in brackets may turn out to be a key, so the parser queues all its tokens until the
//! closing bracket. Each token takes 100 bytes, and time for each open bracket. Limits on events
//! would apply only after that.

use std::cell::Cell;

/// The most characters that the YAML parser may read to produce one event. White space and comment
/// lines do not count.
pub(super) const CHARS_MAX: usize = 64 << 10;

/// The number of characters that the parser has read for its next event.
#[derive(Default)]
pub(super) struct ReadAhead(Cell<usize>);

/// The part of a line that a character belongs to. Only `Content` counts against the limit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Indentation,
    Comment,
    Content,
}

impl ReadAhead {
    /// Passes characters on, and ends them early if the limit is exceeded.
    pub(super) fn limit(&self, chars: impl Iterator<Item = char>) -> impl Iterator<Item = char> {
        let mut place = Place::Indentation;
        chars.take_while(move |character| {
            place = match (place, character) {
                (_, ' ' | '\t') => return true,
                (_, '\n' | '\r') => Place::Indentation,
                // A line with # may be the rest of a quoted value, after which tokens follow.
                (_, '"' | '\'') => Place::Content,
                (Place::Indentation, '#') | (Place::Comment, _) => Place::Comment,
                (Place::Indentation | Place::Content, _) => Place::Content,
            };
            self.0
                .update(|it| it + usize::from(place == Place::Content));
            !self.is_exceeded()
        })
    }

    /// Begins the count for the next event.
    pub(super) fn restart(&self) {
        self.0.set(0);
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.0.get() > CHARS_MAX
    }
}
