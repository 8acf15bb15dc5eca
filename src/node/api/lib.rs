//! The handlers of the Kafka APIs on brokers and controllers, and the path of a request to them.
//!
//! From a frame to its handler:
//! - `service`: takes requests from listeners and from the node itself.
//! - `dispatch`: reads the header of a request and calls its handler.
//! - `admission`: lets a large request wait for its memory.
//! - `storing`: refuses what the heaviest clients would store on a node that is short of memory.
//! - `table`: all APIs with their versions, listeners and handlers.
//! - `relay_table`: the APIs that carry a request of another API.
//! - `declaration`: the macro with which each subject declares its rows.
//! - `definition`: one row of a table.
//! - `faults`: injected faults and the journal of requests, only under `barnabas dev`.
//! - `interceptor`: passes the requests of clients to these.
//!
//! The handlers, by subject:
//! - `data`: writes and reads records.
//! - `coordinators`: groups, their offsets, and transactions.
//! - `admin`: topics, options, elections, reassignments and log directories.
//! - `cluster`: metadata for clients, and the requests of other nodes.
//! - `forward`: a broker passes a request to the active controller.
//! - `local_client`: a broker sends such requests on its own behalf.
//! - `console`: a broker acts for the user of a console.
//! - `envelope`: the controller executes a forwarded request.
//!
//! What all handlers share:
//! - `serve`: decodes requests and encodes responses.
//! - `boxed_response`: any response behind one type.
//! - `listing`: builds a long list in pieces.
//! - `summary`: what a request has cost.
//! - `stats`: counts requests for metrics.
//! - `activity`: clients, refusals and rebalances, for the console.
//! - `route`: how soon a request gets memory while that is tight.
//! - `response_errors`: where responses have their error codes.
//! - `context`: the parts of the broker that handlers use.
//! - `workers`: references to them for each thread.
//! - `controller`: the parts of the controller that handlers use.
//! - `state`: what the broker keeps between requests.
//! - `access`: what clients may do.
//! - `private`: who may use the APIs that only nodes of Barnabas have.
//! - `throttle`: holds up clients that exceed their quotas.
//! - `auto_creation`: creates missing topics.
//! - `refusals`: error responses that several APIs create in the same way.
//! - `errors`: Kafka's error codes for the faults of logs and partitions.
//! - `text`: names and error messages in responses.
//! - `verification`: checks writes against their transaction.

mod access;
pub mod activity;
mod admin;
mod admission;
pub mod auto_creation;
mod boxed_response;
mod cluster;
pub mod console;
pub mod context;
pub mod controller;
mod coordinators;
mod data;
mod declaration;
pub mod definition;
mod dispatch;
mod envelope;
mod errors;
pub mod faults;
mod forward;
mod interceptor;
mod listing;
mod local_client;
mod private;
mod refusals;
mod relay_table;
mod response_errors;
mod route;
mod serve;
mod service;
pub mod state;
pub mod stats;
mod storing;
mod summary;
mod table;
pub mod text;
mod throttle;
mod verification;
mod workers;

#[cfg(test)]
mod access_cases_test;
#[cfg(test)]
mod access_test;
#[cfg(test)]
mod faults_test;

pub use self::interceptor::{new_interceptor, new_request_controls};
pub use self::local_client::LocalClient;
pub use self::service::{ApiDispatcher, LocalDispatcher};
pub use self::table::all_apis;
