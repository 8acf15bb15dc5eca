//! The parts of a JSON Schema that compatibility depends on. Each has one kind: keywords of several
//! kinds become an `allOf`, and a list of types becomes an `anyOf`.

use std::collections::{BTreeMap, BTreeSet};

use super::bounds::Bounds;
use crate::json::Json;

pub(super) type PartId = usize;

pub(crate) struct JsonSchema {
    pub(crate) source: Json,
    /// The referenced schemas by their names.
    pub(super) imports: Vec<(String, Json)>,
    /// The schema and all schemas nested in it. The first part is the root.
    pub(super) parts: Vec<Part>,
}

#[derive(Default)]
pub(super) struct Part {
    pub(super) kind: Kind,
    pub(super) has_default: bool,
    /// Whether `connect.type` is `bytes`. Kafka Connect has used different JSON types for bytes,
    /// and these count as compatible.
    pub(super) is_connect_bytes: bool,
}

#[derive(Default)]
pub(super) enum Kind {
    #[default]
    Anything,
    Nothing,
    /// A reference to another part, which is never a reference itself.
    Reference(PartId),
    Null,
    Boolean,
    /// The bounds of the length, and the pattern.
    String(Bounds, Option<String>),
    Number {
        is_integer: bool,
        bounds: Bounds,
        multiple_of: Option<f64>,
    },
    /// The values are in a form in which equal ones have equal text.
    Const(String),
    Enum(BTreeSet<String>),
    Not(PartId),
    Conditional,
    Combined(Criterion, Vec<PartId>),
    Object(Box<ObjectRules>),
    Array(Box<ArrayRules>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Criterion {
    All,
    Any,
    One,
}

impl Criterion {
    pub(super) fn keyword(self) -> &'static str {
        match self {
            Self::All => "allOf",
            Self::Any => "anyOf",
            Self::One => "oneOf",
        }
    }
}

/// What an object or an array allows beyond the members that it lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Others {
    Allowed,
    Refused,
    Matching(PartId),
}

/// The values of `additionalProperties` and `unevaluatedProperties`, or of their counterparts for
/// items.
pub(super) struct Openness {
    pub(super) additional: Others,
    pub(super) unevaluated: Others,
}

pub(super) struct ObjectRules {
    pub(super) properties: BTreeMap<String, PartId>,
    pub(super) patterns: Vec<(String, PartId)>,
    pub(super) required: BTreeSet<String>,
    pub(super) dependent_names: BTreeMap<String, BTreeSet<String>>,
    pub(super) dependent_schemas: BTreeMap<String, PartId>,
    pub(super) openness: Openness,
    pub(super) bounds: Bounds,
}

pub(super) struct ArrayRules {
    pub(super) items: Option<PartId>,
    pub(super) tuple: Vec<PartId>,
    pub(super) is_unique: bool,
    pub(super) openness: Openness,
    pub(super) bounds: Bounds,
}
