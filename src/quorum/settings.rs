//! The configuration of the metadata quorum.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crate::base::{DirectoryId, NodeId};
use crate::client::{ClientError, Connection, HostAndPort, NodeConnector};
use crate::metadata::record::Endpoint;
use crate::protocol::records::control::VoterEndpoint;

/// The options of the metadata quorum.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// The value of node.id.
    pub(crate) node_id: NodeId,
    /// The directory id in the `meta.properties` of `dir`.
    pub(crate) directory_id: DirectoryId,
    /// metadata.log.dir: the parent directory of `__cluster_metadata-0`.
    pub(crate) dir: PathBuf,
    /// The cluster id that is sent to other voters. The quorum does not write it to disk.
    pub(crate) cluster_id: String,
    /// controller.quorum.voters: the voters until the log or a snapshot contains a voter set.
    pub(crate) voters: Vec<NodeId>,
    /// The addresses in controller.quorum.voters.
    pub(crate) voter_addresses: BTreeMap<NodeId, HostAndPort>,
    /// The value of controller.quorum.bootstrap.servers.
    pub(crate) bootstrap_servers: Vec<HostAndPort>,
    /// Whether this node is a controller. Other nodes only observe the log.
    pub(crate) is_voter: bool,
    /// Whether an operator has formatted the directory, and not the node itself.
    pub(crate) was_formatted: bool,
    /// Connects to the controller listeners of other nodes.
    pub(crate) connector: NodeConnector,
    /// The controller listeners of this node, written with the voter set from kraft.version 1 on.
    pub(crate) endpoints: Vec<VoterEndpoint>,
    /// The value of metadata.log.segment.bytes.
    pub(crate) segment_bytes: u64,
    /// The value of metadata.log.max.record.bytes.between.snapshots.
    pub(crate) bytes_between_snapshots: u64,
    /// The value of metadata.log.max.snapshot.interval.ms.
    pub(crate) snapshot_interval: Duration,
    /// The limits for old snapshots and segments.
    pub(crate) retention: Retention,
    pub(crate) timeouts: Timeouts,
}

/// The retention limits of the metadata log; `None` means no limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retention {
    /// metadata.max.retention.bytes: the limit for the total size of segments and snapshots.
    pub(crate) bytes: Option<u64>,
    /// metadata.max.retention.ms: the limit for the age of a snapshot's newest record.
    pub(crate) age_ms: Option<i64>,
}

/// The times in the options `controller.quorum.*`. A single voter needs none of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// How long a follower waits for a request of its leader.
    pub(crate) fetch: Duration,
    /// How long a candidate waits for votes, on average.
    pub(crate) election: Duration,
    /// The longest average delay between two pre-votes.
    pub(crate) election_backoff_max: Duration,
    /// How long a node waits for a response.
    pub(crate) request: Duration,
    /// The first delay after a failed request.
    pub(crate) retry_backoff: Duration,
}

impl Timeouts {
    /// The time in which a silent leader is normally noticed and replaced, and its successor is found.
    pub(super) fn failover(self) -> Duration {
        self.fetch + self.election + self.election_backoff_max + self.request
    }
}

impl Settings {
    /// Kafka's default options for a quorum with a single voter.
    pub(crate) fn single_voter(node_id: NodeId, directory_id: DirectoryId, dir: PathBuf) -> Self {
        Self {
            node_id,
            directory_id,
            dir,
            cluster_id: String::new(),
            voters: vec![node_id],
            voter_addresses: BTreeMap::new(),
            bootstrap_servers: Vec::new(),
            is_voter: true,
            was_formatted: false,
            connector: NodeConnector::new("CONTROLLER", None),
            endpoints: Vec::new(),
            segment_bytes: 1 << 30,
            bytes_between_snapshots: 20 << 20,
            snapshot_interval: Duration::from_secs(3600),
            retention: Retention {
                bytes: Some(100 << 20),
                age_ms: Some(7 * 24 * 3600 * 1000),
            },
            timeouts: Timeouts {
                fetch: Duration::from_secs(2),
                election: Duration::from_secs(1),
                election_backoff_max: Duration::from_secs(1),
                request: Duration::from_secs(2),
                retry_backoff: Duration::from_millis(20),
            },
        }
    }

    /// Whether a snapshot is due after this many bytes of records and this time since the last one.
    pub(super) fn is_snapshot_due(&self, bytes: u64, age: Duration) -> bool {
        let is_old = !self.snapshot_interval.is_zero() && age >= self.snapshot_interval;
        bytes >= self.bytes_between_snapshots || (bytes > 0 && is_old)
    }

    pub(super) fn client_id(&self) -> String {
        format!("raft-client-{}", self.node_id)
    }

    /// Opens a connection to a controller.
    pub(super) async fn connect(&self, address: &HostAndPort) -> Result<Connection, ClientError> {
        let client_id = self.client_id();
        self.connector
            .connect(
                &address.host,
                address.port,
                &client_id,
                self.timeouts.request,
            )
            .await
    }

    /// Sets the controller listeners of this node.
    pub(crate) fn with_endpoints(mut self, endpoints: &[Endpoint]) -> Self {
        let endpoints = endpoints.iter().map(|endpoint| VoterEndpoint {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
        });
        self.endpoints = endpoints.collect();
        self
    }
}
