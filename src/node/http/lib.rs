//! The HTTP server of a node, for metrics and health checks. It runs from before the directories are
//! opened until the logs are closed.
//!
//! - `server`: accepts connections, and limits their number.
//! - `client_connection`: shows a handler that its client has left.
//! - `deadline`: limits the time that a client may take.
//! - `routes`: the paths, and the headers of responses.
//! - `view`: the parts of the node that handlers read.
//! - `health`: the health checks.
//! - `metrics`: metrics for Prometheus.
//! - `guard`: keeps foreign web pages from the console and the control API.
//! - `logins`: checks the users of the registry and of the console.
//! - `refusals`: reports their failed logins and refused requests.
//! - `registry`: the port of the schema registry, which is a second server.

mod client_connection;
mod deadline;
mod guard;
mod health;
mod logins;
mod metrics;
mod refusals;
mod registry;
mod routes;
mod server;
mod view;

pub use self::client_connection::ClientConnection;
pub use self::guard::{Forbidden, Guard, Pages, SESSION_HEADER, host_of_url, parse_host};
pub use self::health::{
    ACCEPT_UNAVOIDABLE, Answer, FREE_BYTES_MIN, FROM_ID, HAS_REPLICAS, Question,
};
pub use self::logins::{Credentials, Logins};
pub use self::metrics::metrics_as_markdown;
pub use self::refusals::PortRefusals;
pub use self::registry::RegistryPort;
pub use self::server::{HttpServer, Peer, PortTls};
pub use self::view::NodeView;
