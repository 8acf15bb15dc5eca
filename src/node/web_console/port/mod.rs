//! The HTTP side of the console. `GET` returns the files of the page, and `POST /api/NAME` executes a
//! call.
//!
//! - `routes`: admits requests, and makes their responses.
//! - `settings`: what the options say about the port.
//! - `sessions`: the users who have logged in.
//! - `other_nodes`: the sessions of other nodes behind the same address.
//! - `unsent`: limits the responses that browsers have not read yet.
//! - `files`: the page.

mod files;
#[cfg(test)]
mod fuzz_targets_test;
mod other_nodes;
mod routes;
mod sessions;
mod settings;
mod unsent;

pub use self::routes::{ConsolePort, ConsoleSource};
pub use self::settings::{PortSettings, parse_base_path};
