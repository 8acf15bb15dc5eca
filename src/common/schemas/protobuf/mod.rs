//! Protobuf schemas, in proto2 and proto3. The crate protox parses them, and prost-reflect links them.
//!
//! - `guard`: refuses files on which those crates would use too much stack, time or memory.
//! - `link`: a file with its imports, and `binary`: one that arrives as a descriptor in base64.
//! - `print`, `normalize`: the canonical and the normalized text.
//! - `literal`, `options`: the values of options, and their one spelling.
//! - `names`: names that those crates would refuse; `bare_defaults`: defaults without quotes.
//! - `meaning`: what all forms of a file have in common.
//! - `walk`: visits the parts of a file.
//! - `compare`: whether a reader can read what a writer wrote.
//! - `decode`, `encode`: a record to and from JSON; `choice`: the message of JSON that names none.
//! - `write_json`, `read_json`: a message to and from JSON; `scalar`: reads one number or string.
//! - `json_mapping`: what both directions agree on.
//! - `sample`: a value that fits a schema.

mod bare_defaults;
mod binary;
mod choice;
mod compare;
mod decode;
mod encode;
mod guard;
mod json_mapping;
mod link;
mod literal;
mod meaning;
mod names;
mod normalize;
mod options;
mod print;
mod read_json;
mod sample;
mod scalar;
mod walk;
mod write_json;

#[cfg(test)]
mod protobuf_test;
#[cfg(test)]
pub(crate) mod round_trip_test;

pub(crate) use compare::compare;
pub(crate) use decode::decode;
pub(crate) use encode::encode;
pub(crate) use link::parse;
pub use link::{Protobuf, is_built_in, repaired};
pub use meaning::{KeptOptions, Positions};
pub use normalize::camel_case;
pub(crate) use sample::sample;
