//! Avro schemas, printed and compared as Java's Avro library does.
//!
//! - `model`: the types of a schema.
//! - `parse`, `print`: from and to text.
//! - `compare`: whether a reader can read what a writer wrote.
//! - `decode`, `encode`: a record to and from JSON; `decimal`: that logical type.
//! - `sample`: a value that fits a schema.

mod compare;
mod decimal;
mod decode;
mod encode;
mod model;
mod parse;
mod print;
mod sample;

#[cfg(test)]
mod avro_test;
#[cfg(test)]
pub(crate) mod round_trip_test;

pub(crate) use compare::compare;
pub(crate) use decode::decode;
pub(crate) use encode::{Dialect, encode};
pub(crate) use model::Avro;
pub(crate) use parse::parse;
pub(crate) use print::{Style, print};
pub(crate) use sample::sample;
