//! A node that is no voter follows the metadata log by Kafka's Fetch and FetchSnapshot, from
//! controllers of Barnabas or of Apache Kafka. Every response names the leader; without one, the
//! observer asks the known controllers in turn.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::{NodeEndpoint, PartitionData};
use kafka_protocol::messages::fetch_snapshot_request::{self, PartitionSnapshot, TopicSnapshot};
use kafka_protocol::messages::{
    BrokerId, FetchRequest, FetchSnapshotRequest, TopicName, VoteRequest,
};
use kafka_protocol::protocol::{Encodable, StrBytes};

use super::log_copy::{FetchInterruption, FetchSource, LogCopy};
use crate::fault::Fault;
use crate::rpc::peers::decode_response;
use crate::shared::{LeaderAndEpoch, Shared};
use crate::storage::received::check_batches;
use crate::storage::snapshot::{self, SnapshotId};
use barnabas_base::logging::{info, warn};
use barnabas_base::{LeaderEpoch, NodeId, Uuid};
use barnabas_client::{ClientError, Connection, HostAndPort};
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_metadata::support::check_levels;
use barnabas_os::clock;
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::tags;

const LOGGER: &str = "barnabas::quorum::observer::fetcher";

/// How long the leader holds a fetch without new records (KafkaRaftClient.MAX_FETCH_WAIT_MS).
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// The delay after a failure grows up to this multiple of `controller.quorum.retry.backoff.ms`.
const BACKOFF_FACTOR_MAX: u32 = 10;
/// One of this many failures in a row is logged.
const FAILURES_PER_WARNING: u32 = 100;
/// An election can cause this many failures in a row, so the periodic warning begins after them.
const FAILURES_OF_ELECTION: u32 = 25;

/// Finds the leader of the quorum, and fetches the metadata log from it into the copy `C`.
pub(crate) struct Observer<C> {
    shared: Arc<Shared>,
    log: C,
    /// The leader epoch in the last response.
    epoch: i32,
    /// The number of failures since the last successful fetch.
    failures: u32,
    has_fetched: bool,
    has_logged_leader: bool,
    /// Whether the leader's address is taken from a response although the options have one. It
    /// alternates while the leader cannot be reached, since either address may be outdated.
    distrusts_options: bool,
    denial: NodeDenialLog,
}

impl<C: LogCopy> Observer<C> {
    pub(crate) fn new(shared: Arc<Shared>, log: C) -> Self {
        let epoch = log.end().epoch;
        Self {
            shared,
            log,
            epoch,
            failures: 0,
            has_fetched: false,
            has_logged_leader: false,
            distrusts_options: false,
            denial: NodeDenialLog::default(),
        }
    }

    /// Follows the metadata log until a fault occurs.
    pub(crate) async fn run(&mut self) -> Fault {
        let mut turn = 0;
        let mut leader = None;
        let mut is_retry = false;
        loop {
            let was_redirected = !std::mem::take(&mut is_retry) && leader.is_some();
            let address = leader.take().unwrap_or_else(|| {
                turn += 1;
                self.controller_address(turn)
            });
            let Err(interruption) = self.follow(&address).await;
            self.log.follow(
                LeaderAndEpoch {
                    leader: None,
                    epoch: LeaderEpoch(self.epoch),
                },
                None,
            );
            if was_redirected && matches!(interruption, FetchInterruption::Connection(_)) {
                // Try the other source of the leader's address next time. With static voters
                // (kraft.version 0), the options are the only valid one.
                self.distrusts_options = !self.distrusts_options && self.shared.kraft_version() > 0;
            }
            match interruption {
                FetchInterruption::Fault(fault) => return fault,
                FetchInterruption::Refused(ErrorCode::InconsistentClusterId)
                    if !self.has_fetched =>
                {
                    let ours = self.shared.settings.cluster_id.clone();
                    return Fault::OtherCluster { address, ours };
                }
                // A redirection is followed at once, but a second one in a row only leads to the
                // back-off below. During an election, two controllers may name each other as the
                // leader.
                FetchInterruption::Redirected(next) if !was_redirected => leader = Some(next),
                // If a working connection is closed, try the same leader once more. It has probably
                // not changed, and asking a controller that hangs would cost a whole timeout.
                FetchInterruption::Connection(ClientError::Disconnected { .. })
                    if self.has_fetched && self.failures == 0 =>
                {
                    self.failures += 1;
                    leader = Some(address);
                    is_retry = true;
                }
                FetchInterruption::Redirected(_)
                | FetchInterruption::Refused(_)
                | FetchInterruption::Invalid(_)
                | FetchInterruption::Unusable(_)
                | FetchInterruption::Connection(_) => {
                    if self.log.depends_on_fetches() {
                        self.log_failure(&address, &interruption);
                    }
                    self.failures += 1;
                    let backoff = self.shared.settings.timeouts.retry_backoff;
                    clock::sleep(backoff * self.failures.min(BACKOFF_FACTOR_MAX)).await;
                }
            }
        }
    }

    fn log_failure(&mut self, address: &HostAndPort, interruption: &FetchInterruption) {
        if let FetchInterruption::Refused(ErrorCode::ClusterAuthorizationFailed) = interruption {
            let controller = format_args!("the controller at {address}");
            self.denial
                .log(controller, "the metadata log cannot be fetched");
            return;
        }
        // If the leader is unusable, that is the real cause. Other failures, such as redirections,
        // usually come before it, so its first occurrence is logged whatever the count.
        let is_of_leader = matches!(interruption, FetchInterruption::Unusable(_));
        let is_first = is_of_leader && !std::mem::replace(&mut self.has_logged_leader, true);
        let is_election = matches!(
            interruption,
            FetchInterruption::Refused(
                ErrorCode::NotLeaderOrFollower
                    | ErrorCode::FencedLeaderEpoch
                    | ErrorCode::UnknownLeaderEpoch
            )
        );
        let is_due = self.failures % FAILURES_PER_WARNING == FAILURES_OF_ELECTION;
        // A single failure is what each restart of the active controller causes.
        if is_first || (is_due && !self.shared.may_lack_leader()) {
            warn!(%address, "cannot fetch the metadata log: {interruption}");
        } else if is_due || (self.failures == 0 && !is_election) {
            info!(%address, "cannot fetch the metadata log: {interruption}");
        }
    }

    /// The address to try when no leader is known. `turn` cycles through the bootstrap servers and
    /// the voters. This node's own addresses are skipped, unless there are no others.
    fn controller_address(&self, turn: usize) -> HostAndPort {
        let voters = self.shared.other_voters().into_iter();
        let mut addresses = self.shared.settings.bootstrap_servers.clone();
        addresses.extend(voters.flat_map(|voter| self.shared.addresses_of(voter)));
        let own = &self.shared.settings.endpoints;
        let is_own = |at: &HostAndPort| {
            own.iter()
                .any(|it| (&it.host, it.port) == (&at.host, at.port))
        };
        if !addresses.iter().all(is_own) {
            addresses.retain(|address| !is_own(address));
        }
        addresses
            .get(turn % addresses.len().max(1))
            .cloned()
            .unwrap_or_default()
    }

    /// Fetches from one address until a request fails or is redirected.
    async fn follow(
        &mut self,
        address: &HostAndPort,
    ) -> Result<std::convert::Infallible, FetchInterruption> {
        let mut connection = self.shared.settings.connect(address).await?;
        let version = connection.version_of::<FetchRequest>().unwrap_or(0);
        // The first response comes at once, so that the leader is known without delay.
        let mut wait = Duration::ZERO;
        loop {
            let request = self.fetch_request(version, wait);
            let request_bytes = request.compute_size(version).unwrap_or(0);
            self.shared.counts().count_request(request_bytes);
            let response = connection.call(&request).await?;
            let response_bytes = response.compute_size(version).unwrap_or(0);
            self.shared.counts().count_response(response_bytes);
            check_code(response.error_code)?;
            let partition = response
                .responses
                .first()
                .and_then(|topic| topic.partitions.first());
            let partition = partition.ok_or(FetchInterruption::Invalid("it has no partition"))?;
            let leader = NodeId(partition.current_leader.leader_id.0);
            // A controller that lags may name an older epoch than the local log has.
            self.epoch = partition
                .current_leader
                .leader_epoch
                .max(self.log.end().epoch);
            let advertised = self.address_of(leader, &response.node_endpoints);
            if let Err(refused) = check_code(partition.error_code) {
                // A controller that does not lead refuses the fetch, and may name the leader.
                return Err(advertised.map_or(refused, FetchInterruption::Redirected));
            }
            if !self.has_fetched {
                // Before the first records are stored, check that this release supports the feature
                // levels of the cluster. Only the leader is sure to have the current ones.
                check_levels(connection.finalized_levels())
                    .map_err(|cause| Fault::unsupported_cluster(address, cause))?;
            }
            self.record_leader(leader, address, advertised);
            self.shared
                .record_leader_contact(Some(partition.high_watermark));
            // Barnabas does not serve the Vote API, so a controller that lists it runs Apache
            // Kafka.
            let log = partition.unknown_tagged_fields.get(&tags::LEADER_LOG);
            let source = FetchSource {
                leader: leader.0,
                epoch: partition.current_leader.leader_epoch,
                high_watermark: partition.high_watermark,
                is_apache_kafka: connection.version_of::<VoteRequest>().is_some(),
                log: log.and_then(|field| decode_response(field).ok()),
            };
            self.store(&source, partition, &mut connection).await?;
            self.failures = 0;
            self.has_fetched = true;
            wait = FETCH_WAIT.min(self.shared.settings.timeouts.request / 2);
        }
    }

    /// Publishes the leader that has answered at `connected`, with an address that leads to it.
    fn record_leader(
        &mut self,
        leader: NodeId,
        connected: &HostAndPort,
        advertised: Option<HostAndPort>,
    ) {
        let address = match advertised {
            // The address of a bootstrap server may be a load balancer that leads to another
            // controller next time.
            Some(advertised) if !self.shared.addresses_of(leader).contains(connected) => advertised,
            Some(_) | None => connected.clone(),
        };
        let leadership = LeaderAndEpoch {
            leader: Some(leader),
            epoch: LeaderEpoch(self.epoch),
        };
        self.log.follow(leadership, Some(address));
    }

    /// The address of the leader: from the options, else from the response, else from the log. The
    /// response ranks above the log, which may still lack the leader's last move.
    fn address_of(&self, leader: NodeId, endpoints: &[NodeEndpoint]) -> Option<HostAndPort> {
        let configured = self.shared.settings.voter_addresses.get(&leader).cloned();
        let reported = || {
            let mut usable = endpoints.iter().filter(|it| !it.host.is_empty());
            let endpoint = usable.find(|it| it.node_id.0 == leader.0)?;
            let host = endpoint.host.to_string();
            let port = endpoint.port.try_into().ok()?;
            Some(HostAndPort { host, port })
        };
        let known = configured
            .filter(|_| !self.distrusts_options)
            .or_else(reported);
        known.or_else(|| self.shared.voter_address(leader))
    }

    /// Acts on a fetch response: truncates the log, downloads a snapshot, or appends the batches.
    async fn store(
        &mut self,
        source: &FetchSource,
        partition: &PartitionData,
        connection: &mut Connection,
    ) -> Result<(), FetchInterruption> {
        self.log.check_source(source)?;
        let diverging = &partition.diverging_epoch;
        let snapshot = &partition.snapshot_id;
        if diverging.epoch >= 0 {
            return self.log.truncate(diverging.epoch, diverging.end_offset);
        }
        if snapshot.end_offset >= 0 {
            let id = SnapshotId {
                end_offset: snapshot.end_offset,
                epoch: snapshot.epoch,
            };
            return self.fetch_snapshot(source, id, connection).await;
        }
        let end = self.log.end();
        let records = partition.records.clone().unwrap_or_default();
        // Kafka cuts the last batch of a response at the size limit.
        let (batches, _) = check_batches(&records, end.offset, end.epoch..=self.epoch)
            .map_err(FetchInterruption::Invalid)?;
        self.log.append(source, &records, &batches).await
    }

    async fn fetch_snapshot(
        &mut self,
        source: &FetchSource,
        id: SnapshotId,
        connection: &mut Connection,
    ) -> Result<(), FetchInterruption> {
        // Installing this snapshot would undo records that this node has already applied.
        if id.end_offset < self.log.committed_offset() || id.epoch < 0 {
            return Err(FetchInterruption::Invalid(
                "its snapshot is older than the metadata of this node",
            ));
        }
        let mut file = Vec::new();
        let len = |file: &[u8]| i64::try_from(file.len()).unwrap_or(i64::MAX);
        loop {
            let request = self.snapshot_request(id, len(&file));
            let response = connection.call(&request).await?;
            check_code(response.error_code)?;
            let part = response
                .topics
                .first()
                .and_then(|topic| topic.partitions.first());
            let part = part.ok_or(FetchInterruption::Invalid("it has no partition"))?;
            check_code(part.error_code)?;
            if part.position != len(&file) || part.unaligned_records.is_empty() {
                return Err(FetchInterruption::Invalid(
                    "it does not continue the snapshot",
                ));
            }
            self.shared.record_leader_contact(None);
            file.extend_from_slice(&part.unaligned_records);
            if len(&file) >= part.size {
                break;
            }
        }
        let content = snapshot::parse(&file).map_err(FetchInterruption::Invalid)?;
        self.log.install(source, id, file.into(), content).await
    }

    fn fetch_request(&self, version: i16, wait: Duration) -> FetchRequest {
        let settings = &self.shared.settings;
        let end = self.log.end();
        let mut partition = FetchPartition::default()
            .with_current_leader_epoch(self.epoch)
            .with_fetch_offset(end.offset)
            .with_last_fetched_epoch(end.epoch)
            .with_replica_directory_id(settings.directory_id.0.into())
            .with_high_watermark(self.log.committed_offset());
        if C::NEEDS_LEADER_LOG {
            let fields = &mut partition.unknown_tagged_fields;
            fields.insert(tags::LEADER_LOG, Bytes::new());
        }
        let topic = FetchTopic::default()
            .with_topic_id(Uuid::ONE.into())
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_cluster_id(Some(StrBytes::from_string(settings.cluster_id.clone())))
            .with_max_wait_ms(wait.as_millis().try_into().unwrap_or(0))
            .with_max_bytes(settings.fetch_bytes_max)
            .with_topics(vec![topic]);
        let id = BrokerId(settings.node_id.0);
        // Fetch version 15 has moved the replica id into `ReplicaState` (KIP-903).
        match version {
            ..15 => request.with_replica_id(id),
            _ => request.with_replica_state(ReplicaState::default().with_replica_id(id)),
        }
    }

    fn snapshot_request(&self, id: SnapshotId, position: i64) -> FetchSnapshotRequest {
        let settings = &self.shared.settings;
        let id = fetch_snapshot_request::SnapshotId::default()
            .with_end_offset(id.end_offset)
            .with_epoch(id.epoch);
        let partition = PartitionSnapshot::default()
            .with_current_leader_epoch(self.epoch)
            .with_snapshot_id(id)
            .with_position(position)
            .with_replica_directory_id(settings.directory_id.0.into());
        let topic = TopicSnapshot::default()
            .with_name(TopicName(StrBytes::from_static_str(CLUSTER_METADATA_TOPIC)))
            .with_partitions(vec![partition]);
        FetchSnapshotRequest::default()
            .with_cluster_id(Some(StrBytes::from_string(settings.cluster_id.clone())))
            .with_replica_id(BrokerId(settings.node_id.0))
            .with_max_bytes(settings.snapshot_fetch_bytes_max)
            .with_topics(vec![topic])
    }
}

fn check_code(code: i16) -> Result<(), FetchInterruption> {
    ErrorCode::check(code).map_err(FetchInterruption::Refused)
}
