//! Declared resources: topics, groups, users, ACLs and quotas that a file or a variable lists, and
//! the calls that give them to a cluster. Brokers and `barnabas apply` share it.
//!
//! - `resources`: what is declared.
//! - `yaml`: a YAML document as a tree of texts with their lines.
//! - `read_ahead`: limits what the parser of YAML holds in memory.
//! - `file`: reads and checks the file.
//! - `mistakes`: what is wrong in it.
//! - `variable`: reads `KAFKA_CREATE_TOPICS`.
//! - `state`: what a cluster has.
//! - `plan`: the difference between both.
//! - `revocation`: adds to it what has left the file.
//! - `requests`: carries a plan out.
//! - `schemas`: the same three steps for schemas, which a registry has.
//!
//! The path of declared resources:
//!
//! 1. `admin/declared/file` checks the file.
//! 2. `server/declared.rs` has `admin/declared/plan.rs` compare it with the metadata image.
//! 3. `admin/declared/requests.rs` passes the changes to the admin client.
//! 4. `server/local_transport.rs` and `api/common/local_client.rs` forward them like those of a client.
//!    `admin_tools/apply` reads a cluster over sockets instead, and shares the rest.

pub mod file;
mod mistakes;
pub mod plan;
#[cfg(test)]
mod plan_test;
mod read_ahead;
pub mod requests;
pub mod resources;
pub mod revocation;
pub mod schemas;
pub mod state;
pub mod variable;
mod yaml;
