//! What the schema registry stores; without I/O.
//!
//! A start applies every record of `_schemas`, so this crate is optimized, unlike `registry`.
//!
//! - `content`: a schema with all that belongs to its identity.
//! - `annotations`: the metadata and the rules of a schema, which only clients interpret.
//! - `record`: the keys and values in the topic.
//! - `state`: subjects, ids and settings.

pub mod annotations;
pub mod content;
pub mod record;
pub mod state;
