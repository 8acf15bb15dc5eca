//! Bounds for the work that a schema can cause.

use std::cell::Cell;

/// The deepest nesting of JSON, and so of any recursion here. It fits the stack of any thread.
pub(crate) const DEPTH_MAX: usize = 300;
/// The values in one JSON text, or the tokens in one Protobuf file.
pub(crate) const PARTS_MAX: usize = 200_000;
pub(crate) const NAME_BYTES_MAX: usize = 1024;
/// The steps in one budget.
const STEPS: usize = 4_000_000;
/// The most that is quoted of a name or a value in a message.
const QUOTE_CHARS_MAX: usize = 200;

/// Why a schema or a record is refused, as a clause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// A Protobuf schema imports this file, which it does not have as a reference.
    #[error("the import {0} is not among the references")]
    MissingImport(String),
    /// No caller distinguishes the other reasons.
    #[error("{0}")]
    Other(String),
}

pub(crate) fn invalid<T>(why: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid::Other(why.into()))
}

/// The work that one request may still do, so that a hostile schema cannot exhaust time or memory.
/// It is counted in steps; a step is about one comparison or 8 bytes of memory.
pub struct Budget(Cell<usize>);

impl Budget {
    pub fn new() -> Self {
        Self::times(1)
    }

    /// A budget that is `count` times the usual one.
    pub fn times(count: usize) -> Self {
        Self(Cell::new(count * STEPS))
    }

    pub fn is_spent(&self) -> bool {
        self.0.get() == 0
    }

    pub(crate) fn spend(&self, steps: usize) -> Result<(), Invalid> {
        let left = self.0.get().checked_sub(steps);
        self.0.set(left.unwrap_or(0));
        left.map(drop)
            .ok_or_else(|| Invalid::Other("it is too complex to be checked".to_owned()))
    }

    /// Charges for reading or storing `text`.
    pub(crate) fn spend_on(&self, text: &str) -> Result<(), Invalid> {
        self.spend(1 + text.len() / 8)
    }
}

/// Returns `depth + 1`, or fails if that exceeds `DEPTH_MAX`.
pub(crate) fn deeper(depth: usize) -> Result<usize, Invalid> {
    if depth < DEPTH_MAX {
        Ok(depth + 1)
    } else {
        invalid(format!("it is nested more than {DEPTH_MAX} levels deep"))
    }
}

pub(crate) fn check_name_length(name: &str) -> Result<(), Invalid> {
    if name.len() > NAME_BYTES_MAX {
        let name = shortened(name);
        return invalid(format!(
            "the name {name} has more than {NAME_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

/// Truncates a client's text for quoting in an error message.
pub fn shortened(text: &str) -> String {
    match text.char_indices().nth(QUOTE_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// The most bytes of JSON that this record may be decoded to. The factor is large because field
/// names and defaults take no room in the binary encoding.
pub(crate) fn output_bytes_max(record: &[u8]) -> usize {
    (1 << 20) + 100 * record.len()
}
