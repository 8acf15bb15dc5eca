//! Whether a subject takes new schemas, none, or imported ones.

use crate::error::{Error, Result};
use crate::subjects::state::State;
use barnabas_schemas::json::Json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    ReadWrite,
    ReadOnly,
    /// As the global mode, it also applies to subjects with one of their own.
    ReadOnlyOverride,
    Import,
}

const MODES: [(Mode, &str); 4] = [
    (Mode::ReadWrite, "READWRITE"),
    (Mode::ReadOnly, "READONLY"),
    (Mode::ReadOnlyOverride, "READONLY_OVERRIDE"),
    (Mode::Import, "IMPORT"),
];

impl Mode {
    pub(super) fn parse(name: &str) -> Option<Self> {
        MODES
            .iter()
            .find(|it| it.1.eq_ignore_ascii_case(name))
            .map(|it| it.0)
    }

    pub(super) fn name(self) -> &'static str {
        MODES[self as usize].1
    }

    /// The mode that is set for a subject, or the global one for `None`. An unknown mode, which
    /// another registry may have stored, counts as read-only.
    pub(super) fn own(state: &State, subject: Option<&str>) -> Option<Self> {
        let own = state
            .mode(subject)
            .map(|it| Self::parse(it).unwrap_or(Self::ReadOnly));
        own.or_else(|| subject.is_none().then_some(Self::ReadWrite))
    }

    /// The mode in effect: the subject's own, unless it has none or the global one overrides it.
    pub(super) fn of(state: &State, subject: Option<&str>) -> Self {
        let global = Self::own(state, None).unwrap_or(Self::ReadWrite);
        Self::own(state, subject)
            .filter(|_| global != Self::ReadOnlyOverride)
            .unwrap_or(global)
    }

    pub(super) fn check_writable(self, subject: Option<&str>) -> Result<()> {
        match (self, subject) {
            (Self::ReadWrite | Self::Import, _) => Ok(()),
            (_, Some(subject)) => Err(Error::not_permitted(format_args!(
                "Subject {subject} is in read-only mode"
            ))),
            (_, None) => Err(Error::not_permitted("The registry is in read-only mode")),
        }
    }

    pub(super) fn to_json(self) -> Json {
        Json::object([("mode", self.name().into())])
    }
}
