//! Keys and values as people read, search and write them. The console and the tools share this.
//!
//! - `scalar`: numbers and UUIDs.
//! - `schemas`: decodes with the schemas that records name; `encoder`: encodes with a chosen one.
//! - `decoder`: the text of a whole record; `filter`: the conditions of a search in it.
//! - `scan`: applies both to fetched batches.
//! - `lookup`: loads a schema from a registry.
//! - `internal`: the records of the coordinators; `kafka_json`: the JSON of Kafka's messages.

pub mod decoder;
pub mod encoder;
pub mod filter;
pub mod internal;
pub mod kafka_json;
pub mod lookup;
pub mod scalar;
pub mod scan;
pub mod schemas;
