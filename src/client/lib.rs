//! This process as a client of brokers: it connects, negotiates versions and sends requests. Brokers
//! must run Kafka 3.0 or later.
//!
//! - `connection`: one connection to one broker.
//! - `security`: its TLS and SASL.
//! - `call`: a request of any API with its response.
//! - `names`: names in requests.
//! - `encoding`: requests and responses as bytes.
//! - `error`: why a request got no response.
//! - `cluster`: finds the right broker of a cluster.
//! - `producer`: writes records to a topic.
//! - `consumer`: reads records from partitions.
//! - `group_member`: a member of a consumer group.
//! - `group_coordinator`: the connection of a member to its coordinator.
//! - `share_consumer`: reads and acknowledges records in a share group.
//! - `share_member`, `share_session`: its membership, and its session with a broker.
//! - `node`: connects to other nodes of this node's cluster.
//! - `controller`: reaches its active controller.
//! - `pool`: reuses connections.

mod call;
mod cluster;
mod connection;
mod consumer;
mod controller;
pub mod encoding;
mod error;
mod group_coordinator;
mod group_member;
pub mod names;
mod node;
mod pool;
mod producer;
mod security;
mod share_consumer;
mod share_member;
mod share_session;

pub use call::Callable;
pub use cluster::{Cluster, ClusterOptions, EndpointType, Retries, Target};
pub use connection::{Connection, api_versions_request};
pub use consumer::{
    Consumer, ConsumerError, ConsumerOptions, EARLIEST, IsolationLevel, LATEST, NextOffset,
    ReceivedRecord,
};
pub use controller::{ControllerChannel, ControllerLocation, ControllerRoute, LocalController};
pub use error::ClientError;
pub use group_coordinator::GroupError;
pub use group_member::{GroupMember, GroupOptions, Subscription};
pub use node::{HostAndPort, NodeConnector, TlsSource};
pub use pool::ConnectionPool;
pub use producer::{FailedBatch, Headers, NewRecord, Producer, ProducerOptions};
pub use security::Security;
pub use share_consumer::{ShareConsumer, ShareError, ShareOptions};
pub use share_session::Acknowledgement;
