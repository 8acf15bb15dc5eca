//! The control API: JSON over HTTP under `/test`, as `docs/reference/control-api.json` describes it.
//!
//! - `server`: the port, and the table of all routes.
//! - `route`: a row of that table.
//! - `json`: the bodies of requests and responses.
//! - `error`: the errors of all routes.
//! - `nodes`: lists, stops and starts nodes, and sets their addresses.
//! - `faults`: the rules for the requests of clients.
//! - `requests`: the journal of these requests.
//! - `clock`: reads and advances the clock.
//! - `leaders`: moves leaders and coordinators.
//! - `sessions`: removes members from groups.
//! - `wait`: waits for a condition.
//! - `reset`: returns to the declared resources.
//! - `leases`: gives tests their turns, and attaches test packages.
//! - `report`: describes the cluster for a failed test.

mod clock;
mod error;
mod faults;
mod json;
mod leaders;
mod leases;
mod nodes;
mod report;
mod requests;
mod reset;
mod route;
mod server;
mod sessions;
mod wait;

pub(crate) use self::server::ControlServer;
pub(crate) use barnabas_http::parse_host;
