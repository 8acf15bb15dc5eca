//! This process as a client of brokers: it connects, negotiates versions and sends requests. Brokers
//! must run Kafka 3.0 or later, except that the calls of the mirror also work with 2.8.
//!
//! - `connection`: one connection to one broker.
//! - `security`: its TLS and SASL.
//! - `relay`: a connection without a socket.
//! - `call`: a request of any API with its response.
//! - `versions`: limits the version of a request.
//! - `names`: names in requests.
//! - `offsets`: offsets in requests.
//! - `encoding`: requests and responses as bytes.
//! - `error`: why a request got no response.
//! - `cluster`: finds the right broker of a cluster.
//! - `node`: connects to other nodes of this node's cluster.
//! - `controller`: reaches its active controller.
//! - `pool`: reuses connections.
//! - `producer`, `consumer`: write and read records, for the tools and the console.

mod call;
mod cluster;
mod connection;
pub mod consumer;
mod controller;
pub mod encoding;
mod error;
pub mod names;
mod node;
mod offsets;
mod pool;
pub mod producer;
mod relay;
mod security;
mod versions;

pub use call::Callable;
pub use cluster::{Cluster, ClusterOptions, EndpointType, Retries, Target};
pub use connection::{Connection, api_versions_request};
pub use controller::{ControllerChannel, ControllerLocation, ControllerRoute, LocalController};
pub use error::{ClientError, RETURNED_ERROR_EVENT};
pub use node::{HostAndPort, NodeConnector, TlsSource, is_loopback};
pub use offsets::{EARLIEST, LATEST, NextOffset};
pub use pool::ConnectionPool;
pub use relay::Relay;
pub use security::Security;
pub use versions::UpToKafka41;
