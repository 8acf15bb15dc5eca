//! The configuration of the metadata quorum.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use super::addresses::address_of;
use barnabas_base::{DirectoryId, NodeId};
use barnabas_client::{ClientError, Connection, HostAndPort, NodeConnector, is_loopback};
use barnabas_metadata::record::Endpoint;
use barnabas_protocol::records::control::VoterEndpoint;

/// The most bytes in one response to a fetch, unless a single batch is larger
/// (KafkaRaftClient.MAX_FETCH_SIZE_BYTES).
pub const FETCH_BYTES_MAX: i32 = 8 << 20;

/// The warning for a voter whose options are still those of a single node.
pub const NAMES_ONLY_ITSELF: &str = "this controller's options name no other controller, so it \
     would form a second cluster on an empty disk; list the other \
     controllers in controller.quorum.bootstrap.servers, and \
     remove controller.quorum.voters";

/// The options of the metadata quorum.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The value of node.id.
    pub node_id: NodeId,
    /// The directory id in the `meta.properties` of `dir`.
    pub directory_id: DirectoryId,
    /// metadata.log.dir: the parent directory of `__cluster_metadata-0`.
    pub dir: PathBuf,
    /// The cluster id that is sent to other voters. The quorum does not write it to disk.
    pub cluster_id: String,
    /// Whether the cluster id comes neither from an option nor from `format`.
    pub has_invented_cluster_id: bool,
    /// controller.quorum.voters: the voters until the log or a snapshot contains a voter set.
    pub voters: Vec<NodeId>,
    /// The addresses in controller.quorum.voters.
    pub voter_addresses: BTreeMap<NodeId, HostAndPort>,
    /// The value of controller.quorum.bootstrap.servers.
    pub bootstrap_servers: Vec<HostAndPort>,
    /// Whether this node is a controller. Other nodes never become voters.
    pub is_controller: bool,
    /// Whether an operator has formatted the directory, and not the node itself.
    pub was_formatted: bool,
    /// Connects to the controller listeners of other nodes.
    pub connector: NodeConnector,
    /// The controller listeners of this node, written with the voter set from kraft.version 1 on.
    pub endpoints: Vec<VoterEndpoint>,
    /// The names of the listeners for which no option gives a host, and which therefore use the
    /// name of this machine.
    pub listeners_without_host: Vec<String>,
    /// The value of metadata.log.segment.bytes.
    pub segment_bytes: u64,
    /// The value of metadata.log.max.record.bytes.between.snapshots.
    pub bytes_between_snapshots: u64,
    /// The value of metadata.log.max.snapshot.interval.ms.
    pub snapshot_interval: Duration,
    /// The limits for old snapshots and segments.
    pub retention: Retention,
    /// The value of controller.quorum.fetch.max.bytes.
    pub fetch_bytes_max: i32,
    /// The value of controller.quorum.fetch.snapshot.max.bytes.
    pub snapshot_fetch_bytes_max: i32,
    pub timeouts: Timeouts,
}

/// The retention limits of the metadata log; `None` means no limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Retention {
    /// metadata.max.retention.bytes: the limit for the total size of segments and snapshots.
    pub bytes: Option<u64>,
    /// metadata.max.retention.ms: the limit for the age of a snapshot's newest record.
    pub age_ms: Option<i64>,
}

/// The times in the options `controller.quorum.*`. A single voter needs none of them.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// How long a follower waits for a request of its leader.
    pub fetch: Duration,
    /// How long a candidate waits for votes, on average.
    pub election: Duration,
    /// The longest average delay between two pre-votes.
    pub election_backoff_max: Duration,
    /// How long a node waits for a response.
    pub request: Duration,
    /// The first delay after a failed request.
    pub retry_backoff: Duration,
}

impl Timeouts {
    /// The time in which a silent leader is normally noticed and replaced, and its successor is
    /// found.
    pub(super) fn failover(self) -> Duration {
        self.fetch + self.election + self.election_backoff_max + self.request
    }
}

impl Settings {
    /// Kafka's default options for a quorum with a single voter.
    pub fn single_voter(node_id: NodeId, directory_id: DirectoryId, dir: PathBuf) -> Self {
        Self {
            node_id,
            directory_id,
            dir,
            cluster_id: String::new(),
            has_invented_cluster_id: false,
            voters: vec![node_id],
            voter_addresses: BTreeMap::new(),
            bootstrap_servers: Vec::new(),
            is_controller: true,
            was_formatted: false,
            connector: NodeConnector::new("CONTROLLER", None),
            endpoints: Vec::new(),
            listeners_without_host: Vec::new(),
            segment_bytes: 1 << 30,
            bytes_between_snapshots: 20 << 20,
            snapshot_interval: Duration::from_secs(3600),
            retention: Retention {
                bytes: Some(100 << 20),
                age_ms: Some(7 * 24 * 3600 * 1000),
            },
            fetch_bytes_max: 1 << 20,
            snapshot_fetch_bytes_max: 1 << 20,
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

    /// Whether the options name this node as the only voter, and at most one bootstrap server.
    pub(super) fn names_only_this_node(&self) -> bool {
        self.voters == [self.node_id] && self.bootstrap_servers.len() <= 1
    }

    pub(super) fn client_id(&self) -> String {
        format!("raft-client-{}", self.node_id)
    }

    /// The listeners that the log should have for this node. The result is empty if the `recorded`
    /// ones need no change.
    pub(super) fn endpoints_to_record(&self, recorded: &[VoterEndpoint]) -> Vec<VoterEndpoint> {
        let name = self.connector.listener_name();
        let configured = self.voter_addresses.get(&self.node_id);
        let mut endpoints = self.endpoints.clone();
        for own in &mut endpoints {
            let known = recorded.iter().find(|it| it.name == own.name);
            match (configured, known.or_else(|| recorded.first())) {
                // Several voters are known to reach each other at the configured addresses.
                (Some(configured), _) if self.voters.len() > 1 && own.name == name => {
                    own.host = configured.host.clone();
                    own.port = configured.port;
                }
                // Keep the recorded host if the new one is only a default. Other machines may be
                // unable to resolve this machine's name, and a loopback address would lead them to
                // themselves. The leader's probe would not notice that for its own address.
                (_, Some(known))
                    if self.listeners_without_host.contains(&own.name)
                        || (is_loopback(&own.host) && !is_loopback(&known.host)) =>
                {
                    own.host.clone_from(&known.host);
                }
                _ => {}
            }
        }
        let is_recorded =
            endpoints.len() == recorded.len() && endpoints.iter().all(|it| recorded.contains(it));
        if is_recorded || address_of(&endpoints, name).is_none() {
            endpoints.clear();
        }
        endpoints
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
    pub fn with_endpoints(mut self, endpoints: &[Endpoint]) -> Self {
        let endpoints = endpoints.iter().map(|endpoint| VoterEndpoint {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
        });
        self.endpoints = endpoints.collect();
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::Uuid;

    fn at(host: &str, port: u16) -> Vec<VoterEndpoint> {
        let name = "CONTROLLER".to_owned();
        let host = host.to_owned();
        vec![VoterEndpoint { name, host, port }]
    }

    #[test]
    fn neither_the_name_of_the_machine_nor_loopback_replaces_a_recorded_host() {
        let mut settings = Settings {
            endpoints: at("pod", 2),
            ..Settings::single_voter(NodeId(1), DirectoryId(Uuid::ONE), "unused".into())
        };
        assert_eq!(settings.endpoints_to_record(&at("pod", 2)), []);
        assert_eq!(settings.endpoints_to_record(&at("dns", 2)), at("pod", 2));
        settings.listeners_without_host = vec!["CONTROLLER".to_owned()];
        assert_eq!(settings.endpoints_to_record(&at("dns", 2)), []);
        assert_eq!(settings.endpoints_to_record(&at("dns", 1)), at("dns", 2));
        assert_eq!(settings.endpoints_to_record(&[]), at("pod", 2));
        settings.listeners_without_host.clear();
        settings.endpoints = at("localhost", 2);
        assert_eq!(settings.endpoints_to_record(&at("dns", 2)), []);
    }
}
