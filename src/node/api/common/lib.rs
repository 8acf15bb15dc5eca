//! What the handlers of all Kafka APIs share. The crates beside this one have the handlers, by
//! subject, and `api/dispatch` leads each request to its handler.
//!
//! Declaring and serving an API:
//! - `declaration`: the macro with which each subject declares the rows of its table.
//! - `definition`: one such row.
//! - `admission`: lets a large request wait for its memory.
//! - `serve`: decodes requests and encodes responses.
//! - `boxed_response`: any response behind one type.
//! - `listing`: builds a long list in pieces.
//!
//! What a handler works with:
//! - `context`: the parts of the broker that handlers use.
//! - `controller`: the parts of the controller that handlers use.
//! - `state`: what the broker keeps between requests.
//! - `forward`: a broker passes a request to the active controller.
//! - `local_client`: a broker sends such requests on its own behalf.
//! - `auto_creation`: creates missing topics.
//! - `verification`: checks writes against their transaction.
//!
//! What a client may do:
//! - `access`: the permissions of clients.
//! - `private`: who may use the APIs that only nodes of Barnabas have.
//! - `throttle`: holds up clients that exceed their quotas.
//! - `storing`: refuses what the heaviest clients would store on a node that is short of memory.
//!
//! Errors:
//! - `refusals`: error responses that several APIs create in the same way.
//! - `errors`: Kafka's error codes for the faults of logs and partitions.
//! - `response_errors`: where responses have their error codes.
//! - `text`: names and error messages in responses.
//!
//! Observation:
//! - `summary`: what a request has cost.
//! - `stats`: counts requests for metrics.
//! - `activity`: clients, refusals and rebalances, for the console.

mod access;
pub mod activity;
pub mod admission;
pub mod auto_creation;
pub mod boxed_response;
pub mod context;
pub mod controller;
mod declaration;
pub mod definition;
pub mod errors;
pub mod forward;
pub mod listing;
mod local_client;
pub mod private;
mod refusals;
pub mod response_errors;
pub mod serve;
pub mod state;
pub mod stats;
pub mod storing;
mod summary;
pub mod text;
pub mod throttle;
pub mod verification;

pub use self::local_client::LocalClient;
