//! The layouts of requests, by which each request is checked before it is decoded.
//!
//! The `kafka_protocol` crate only refuses an array with more elements than there are bytes left.
//! An element of one byte can still need hundreds of bytes once it is decoded and has its result, so
//! a frame of a permitted size could exhaust the memory of a node.
//!
//! - `table`: the layouts, from `requests.txt`.
//! - `walk`: steps through a request.
//! - `check`: estimates its memory, counts repeated entries and repairs strings.
//! - `sample`, `testkit`: requests for tests.

mod check;
#[cfg(any(test, feature = "sim"))]
mod sample;
mod table;
#[cfg(any(test, feature = "sim"))]
pub mod testkit;
mod walk;

pub use self::check::{DEFAULT_BYTES_MAX, Estimate, check};
pub use self::walk::BadRequest;
pub(crate) use self::walk::{ARRAY_ELEMENTS_MAX, TAGGED_FIELDS_MAX};
