//! Schemas in Avro, Protobuf and JSON Schema, as pure functions: their canonical text, their
//! compatibility, and their records as JSON. The rules are those of Confluent's schema registry.
//!
//! Nothing here opens a file or an address that a schema names. `limits` bounds depth, time and memory.
//!
//! - `schema`: one type for the three formats.
//! - `avro`, `protobuf`, `json_schema`: the parser, the printer and the rules of each format.
//! - `context`: what a parser needs beside the text.
//! - `level`: the levels of compatibility.
//! - `comparison`: what the rules of all formats share while they compare two schemas.
//! - `json`: JSON that keeps the order of keys and the text of numbers.
//! - `shown`: the JSON of a record.
//! - `mismatch`: where a value does not fit its schema.
//! - `sample`: a value from which a person can start to write a record.
//! - `framing`: how a record names its schema.

mod avro;
mod comparison;
mod context;
pub mod framing;
pub mod json;
mod json_schema;
pub mod level;
pub mod limits;
mod mismatch;
pub mod protobuf;
pub mod sample;
pub mod schema;
pub mod shown;

#[cfg(test)]
mod encode_test;
#[cfg(test)]
mod fuzz_targets_test;
#[cfg(test)]
mod hostile_test;
#[cfg(test)]
mod round_trip_test;
#[cfg(test)]
mod sample_test;
#[cfg(test)]
mod testkit;
