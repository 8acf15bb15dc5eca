//! Keys and values as people read, search and write them. The console and the tools share this.
//!
//! - `lookup`: loads a schema from a registry.
//! - `internal`: the records of the coordinators; `kafka_json`: the JSON of Kafka's messages.

pub mod internal;
pub mod kafka_json;
pub mod lookup;
