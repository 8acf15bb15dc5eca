//! The handlers of the Kafka APIs on brokers and controllers, and the path of a request to them.
//!
//! From a frame to its handler:
//! - `service`: takes requests from listeners and from the node itself.
//! - `dispatch`: reads the header of a request and calls its handler.
//! - `definition`: one row of the table of APIs, which `router` has.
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
//! - `auto_creation`: creates missing topics.
//! - `refusals`: error responses that several APIs create in the same way.
//! - `errors`: Kafka's error codes for the faults of logs and partitions.
//! - `text`: names and error messages in responses.

mod access;
pub(crate) mod admin;
pub(crate) mod auto_creation;
pub(crate) mod cluster;
pub(crate) mod context;
pub(crate) mod controller;
pub(crate) mod data;
pub(crate) mod definition;
mod dispatch;
pub(crate) mod envelope;
pub(crate) mod errors;
pub(crate) mod forward;
pub(crate) mod frequent;
pub(crate) mod groups;
mod local_client;
mod refusals;
pub(crate) mod response_errors;
pub(crate) mod security;
pub(crate) mod serve;
mod service;
pub(crate) mod state;
pub(crate) mod stats;
mod summary;
pub(crate) mod telemetry;
pub(crate) mod text;
pub(crate) mod throttle;
pub(crate) mod transactions;
pub(crate) mod versions;
mod workers;

pub(crate) use self::local_client::LocalClient;
pub(crate) use self::service::{ApiDispatcher, LocalDispatcher};
