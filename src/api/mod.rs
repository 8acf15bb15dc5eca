//! The Kafka APIs that brokers and controllers serve, with their versions, listeners and handlers.
//!
//! From a frame to its handler:
//! - `service`: takes requests from listeners and from the node itself.
//! - `dispatch`: reads the header of a request and calls its handler.
//! - `table`: all APIs with their versions and handlers.
//! - `definition`: one row of that table.
//! - `frequent`: the handlers that are optimized.
//!
//! The handlers, by subject:
//! - `data`: writes and reads records.
//! - `groups`: groups and their offsets.
//! - `transactions`: producer ids and transactions.
//! - `admin`: topics, options, elections, reassignments and log directories.
//! - `cluster`: metadata for clients, and the requests of other nodes.
//! - `security`: SASL, ACLs and quotas.
//! - `telemetry`: the metrics that clients push.
//! - `versions`: ApiVersions.
//! - `forward`: a broker passes a request to the active controller.
//! - `local_client`: a broker sends such requests on its own behalf.
//! - `envelope`: the controller executes a forwarded request.
//!
//! What all handlers share:
//! - `serve`: decodes requests and encodes responses.
//! - `summary`: what a request has cost.
//! - `stats`: counts requests for metrics.
//! - `response_errors`: where responses have their error codes.
//! - `context`: the parts of the broker that handlers use.
//! - `workers`: references to them for each thread.
//! - `controller`: the parts of the controller that handlers use.
//! - `state`: what the broker keeps between requests.
//! - `access`: what clients may do.
//! - `throttle`: holds up clients that exceed their quotas.
//! - `faults`: injected faults and the journal of requests, only under `barnabas dev`.
//! - `auto_creation`: creates missing topics.
//! - `refusals`: error responses that several APIs create in the same way.
//! - `errors`: Kafka's error codes for the faults of logs and partitions.
//! - `text`: names and error messages in responses.

mod access;
mod admin;
pub(crate) mod auto_creation;
mod cluster;
pub(crate) mod context;
pub(crate) mod controller;
mod data;
mod definition;
mod dispatch;
mod envelope;
pub(crate) mod errors;
pub(crate) mod faults;
mod forward;
mod frequent;
mod groups;
mod interceptor;
mod local_client;
mod refusals;
mod response_errors;
mod security;
mod serve;
mod service;
pub(crate) mod state;
pub(crate) mod stats;
mod summary;
mod table;
mod telemetry;
pub(crate) mod text;
mod throttle;
mod transactions;
mod versions;
mod workers;

#[cfg(test)]
mod access_cases_test;
#[cfg(test)]
mod access_test;
#[cfg(test)]
mod faults_test;

pub(crate) use self::interceptor::{new_interceptor, new_request_controls};
pub(crate) use self::local_client::LocalClient;
pub(crate) use self::service::{ApiDispatcher, LocalDispatcher};
pub(crate) use self::table::APIS;
