//! Executes one request on a state. A request that changes something returns its records, and its
//! response counts only once they are committed.
//!
//! - `table`: the paths and methods.
//! - `call`: the parameters, the body and the permissions of a request.
//! - `readers`: who may read a version without a permission for its subject.
//! - `reads`: subjects, versions and ids.
//! - `draft`: the schema in a request; `stored`: parses and finds those in the state.
//! - `matching`: the version that stands for the schema of a request.
//! - `annotations`: checks the metadata and the rules in a request.
//! - `register`: new versions; `compatibility`: their check.
//! - `delete`: both kinds of deletion.
//! - `settings`: configs and modes; `mode`: what a mode allows.

mod annotations;
mod call;
mod compatibility;
mod delete;
mod draft;
mod matching;
mod mode;
mod readers;
mod reads;
mod register;
mod settings;
mod stored;
mod table;

#[cfg(test)]
mod fuzz_targets_test;
#[cfg(test)]
mod routes_test;

pub(crate) use self::call::{Done, Environment, Permissions, topic_of};
pub use self::call::{Request, Response};
pub(crate) use self::table::{execute, names_one_schema, without_state};
