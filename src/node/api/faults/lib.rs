//! Faults that a test injects into the requests of clients, and the journal of these requests. Only
//! the brokers of `barnabas dev` have them; the dispatcher of a normal node never calls this code.
//!
//! - `controls`: the rules and the journal that all nodes of a process share.
//! - `selection`: the topics, groups and transactions of a request, and what selects them.
//! - `rule`: one fault, and why a rule cannot work.
//! - `table`: all rules with their hits.
//! - `journal`: the latest requests.
//! - `positions`: which members of groups have begun to read. `observe` finds that in requests.
//! - `start_offsets`: the offsets at which they have begun.
//! - `reset`: what requests meet during and after a reset of the records.
//! - `intercept`: executes a request under the rules.
//! - `client_apis`: the APIs that faults can reach.
//! - `any_api`: requests and responses behind one type each.
//! - `injection`: how an error enters a response.
//! - `apis`, `fetch`, `metadata`, `offsets`, `share`, `share_offsets`: the place of an error in each API.
//!
//! The path of an injected fault:
//!
//! 1. A broker of `barnabas dev` has another variant of the dispatcher in `api/dispatch/service.rs`.
//! 2. `api/faults/intercept.rs` finds a rule and writes the journal.
//! 3. `api/faults/apis.rs` removes the hit partitions from the request.
//! 4. The usual handler serves the rest.
//! 5. The errors are added to its response. Handlers contain no code for faults.

mod any_api;
mod apis;
mod client_apis;
mod controls;
mod fetch;
mod injection;
mod intercept;
pub mod journal;
mod metadata;
mod observe;
mod offsets;
pub mod positions;
pub mod reset;
pub mod rule;
pub mod selection;
mod share;
mod share_offsets;
mod start_offsets;
pub mod table;

pub use self::client_apis::client_api;
pub use self::controls::BrokerControls;
pub use self::controls::RequestControls;
pub use self::intercept::{PROBE_CLIENT, intercept};
pub use self::observe::{existing_partitions, is_in_log};
