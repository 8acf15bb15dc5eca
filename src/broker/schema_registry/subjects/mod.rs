//! What the schema registry stores; without I/O.
//!
//! - `content`: a schema with all that belongs to its identity.
//! - `annotations`: the metadata and the rules of a schema, which only clients interpret.
//! - `record`: the keys and values in the topic.
//! - `state`: subjects, ids and settings.
//! - `excerpt`: the records of one schema or one deletion, for other brokers.

pub(crate) mod annotations;
pub(crate) mod content;
pub(crate) mod excerpt;
pub(crate) mod record;
pub(crate) mod state;
