//! Keys and values as people read, search and write them. The console and the tools share this.
//!
//! - `scalar`: numbers and UUIDs.
//! - `schemas`: decodes with the schemas that records name; `encoder`: encodes with a chosen one.
//! - `lookup`: loads a schema from a registry.
//! - `internal`: the records of the coordinators; `kafka_json`: the JSON of Kafka's messages.

pub mod encoder;
pub mod internal;
pub mod kafka_json;
pub mod lookup;
pub mod scalar;
pub mod schemas;
