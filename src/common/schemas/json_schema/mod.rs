//! JSON Schema, from draft 4 to 2020-12.
//!
//! - `model`: the parts of a schema that compatibility depends on.
//! - `parse`: reads them, and `documents` finds the target of a `$ref`.
//! - `compare`: the rules for types and their combinations; `containers`: those for objects and arrays.
//! - `bounds`: the rules for lengths, numbers and counts.
//! - `validate`: whether a document fits a schema.
//! - `sample`: a document that fits; `sample_scalars`: its strings and numbers.
//! - `record`: a record to and from its text.

mod bounds;
mod compare;
mod containers;
mod documents;
mod model;
mod parse;
mod record;
mod sample;
mod sample_scalars;
mod validate;

#[cfg(test)]
pub(crate) mod json_schema_test;
#[cfg(test)]
mod round_trip_test;

pub(crate) use compare::compare;
pub(crate) use model::JsonSchema;
pub(crate) use parse::parse;
pub(crate) use record::{decode, encode};
pub(crate) use sample::sample;
