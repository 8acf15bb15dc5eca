//! A node that is no controller follows the metadata log by Kafka's Fetch and FetchSnapshot, from
//! controllers of Barnabas or of Apache Kafka. Every response names the leader; without one, the
//! observer asks the known controllers in turn.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::{NodeEndpoint, PartitionData};
use kafka_protocol::messages::fetch_snapshot_request::{self, PartitionSnapshot, TopicSnapshot};
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchSnapshotRequest, TopicName};
use kafka_protocol::protocol::{Encodable, StrBytes};
use tracing::{info, warn};

use super::observer_log::ObserverLog;
use crate::base::{LeaderEpoch, NodeId, Uuid};
use crate::client::{ClientError, Connection, HostAndPort};
use crate::metadata::names::CLUSTER_METADATA_TOPIC;
use crate::os::clock;
use crate::os::node_denial::NodeDenialLog;
use crate::protocol::error::ErrorCode;
use crate::quorum::fault::Fault;
use crate::quorum::fetches::FETCH_BYTES_MAX;
use crate::quorum::shared::{LeaderAndEpoch, Shared};
use crate::quorum::storage::received::check_batches;
use crate::quorum::storage::snapshot::{self, SnapshotId};

/// How long the leader holds a fetch without new records (KafkaRaftClient.MAX_FETCH_WAIT_MS).
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// The delay after a failure grows up to this multiple of `controller.quorum.retry.backoff.ms`.
const BACKOFF_FACTOR_MAX: u32 = 10;
/// One of this many failures in a row is logged.
const FAILURES_PER_WARNING: u32 = 100;

pub(crate) struct Observer {
    shared: Arc<Shared>,
    log: ObserverLog,
    /// The leader epoch in the last response.
    epoch: i32,
    /// The number of failures since the last successful fetch.
    failures: u32,
    has_fetched: bool,
    denial: NodeDenialLog,
}

/// Why the observer stops fetching from a controller.
#[derive(Debug, thiserror::Error)]
enum FetchInterruption {
    #[error("the controller at {0} is the leader")]
    Redirected(HostAndPort),
    #[error("the controller responds with {}", .0.name())]
    Refused(ErrorCode),
    #[error("the response is invalid: {0}")]
    Invalid(&'static str),
    #[error(transparent)]
    Connection(#[from] ClientError),
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl Observer {
    pub(crate) fn new(shared: Arc<Shared>, log: ObserverLog) -> Self {
        let (_, epoch) = log.end();
        Self {
            shared,
            log,
            epoch,
            failures: 0,
            has_fetched: false,
            denial: NodeDenialLog::default(),
        }
    }

    /// Follows the metadata log until a fault occurs.
    pub(crate) async fn run(&mut self) -> Fault {
        let (mut turn, mut leader, mut is_retry) = (0, None, false);
        loop {
            let was_redirected = !std::mem::take(&mut is_retry) && leader.is_some();
            let address = leader.take().unwrap_or_else(|| {
                turn += 1;
                self.controller_address(turn)
            });
            let Err(interruption) = self.follow(&address).await;
            self.shared.publish_leader(
                LeaderAndEpoch {
                    leader: None,
                    epoch: LeaderEpoch(self.epoch),
                },
                None,
            );
            match interruption {
                FetchInterruption::Fault(fault) => return fault,
                FetchInterruption::Refused(ErrorCode::InconsistentClusterId)
                    if !self.has_fetched =>
                {
                    let ours = self.shared.settings.cluster_id.clone();
                    return Fault::OtherCluster { address, ours };
                }
                // Two controllers may name each other during an election.
                FetchInterruption::Redirected(next) if !was_redirected => leader = Some(next),
                // After a reset, the same leader is the best guess, and another may be frozen.
                FetchInterruption::Connection(ClientError::Disconnected { .. })
                    if self.has_fetched && self.failures == 0 =>
                {
                    self.failures += 1;
                    (leader, is_retry) = (Some(address), true);
                }
                FetchInterruption::Redirected(_)
                | FetchInterruption::Refused(_)
                | FetchInterruption::Invalid(_)
                | FetchInterruption::Connection(_) => {
                    if let FetchInterruption::Refused(ErrorCode::ClusterAuthorizationFailed) =
                        interruption
                    {
                        let controller = format_args!("the controller at {address}");
                        self.denial
                            .log(controller, "the metadata log cannot be fetched");
                    } else if self.failures.is_multiple_of(FAILURES_PER_WARNING) {
                        warn!(%address, "cannot fetch the metadata log: {interruption}");
                    }
                    self.failures += 1;
                    let backoff = self.shared.settings.timeouts.retry_backoff;
                    clock::sleep(backoff * self.failures.min(BACKOFF_FACTOR_MAX)).await;
                }
            }
        }
    }

    fn controller_address(&self, turn: usize) -> HostAndPort {
        let voters = self.shared.other_voters().into_iter();
        let mut addresses = self.shared.settings.bootstrap_servers.clone();
        addresses.extend(voters.filter_map(|voter| self.shared.voter_address(voter)));
        addresses
            .get(turn % addresses.len().max(1))
            .cloned()
            .unwrap_or_default()
    }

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
            self.epoch = partition.current_leader.leader_epoch.max(self.log.end().1);
            let advertised = self.address_of(leader, &response.node_endpoints);
            if let Err(refused) = check_code(partition.error_code) {
                return Err(advertised.map_or(refused, FetchInterruption::Redirected));
            }
            let leadership = LeaderAndEpoch {
                leader: Some(leader),
                epoch: LeaderEpoch(self.epoch),
            };
            self.shared
                .publish_leader(leadership, advertised.or_else(|| Some(address.clone())));
            self.shared
                .record_leader_contact(Some(partition.high_watermark));
            self.store(partition, &mut connection).await?;
            (self.failures, self.has_fetched) = (0, true);
            wait = FETCH_WAIT.min(self.shared.settings.timeouts.request / 2);
        }
    }

    fn address_of(&self, leader: NodeId, endpoints: &[NodeEndpoint]) -> Option<HostAndPort> {
        self.shared.voter_address(leader).or_else(|| {
            let endpoint = endpoints
                .iter()
                .find(|endpoint| endpoint.node_id.0 == leader.0)?;
            let (host, port) = (endpoint.host.to_string(), endpoint.port.try_into().ok()?);
            Some(HostAndPort { host, port })
        })
    }

    async fn store(
        &mut self,
        partition: &PartitionData,
        connection: &mut Connection,
    ) -> Result<(), FetchInterruption> {
        let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
        if diverging.epoch >= 0 {
            return Ok(self.log.truncate(diverging.epoch, diverging.end_offset)?);
        }
        if snapshot.end_offset >= 0 {
            let id = SnapshotId {
                end_offset: snapshot.end_offset,
                epoch: snapshot.epoch,
            };
            return self.fetch_snapshot(id, connection).await;
        }
        let (offset, last_epoch) = self.log.end();
        let records = partition.records.as_deref().unwrap_or_default();
        // Kafka cuts the last batch of a response at the size limit.
        let (batches, _) = check_batches(records, offset, last_epoch..=self.epoch)
            .map_err(FetchInterruption::Invalid)?;
        self.log.append(&batches, partition.high_watermark)?;
        self.shared.counts().fetched_records += self.log.end().0.abs_diff(offset);
        Ok(())
    }

    async fn fetch_snapshot(
        &mut self,
        id: SnapshotId,
        connection: &mut Connection,
    ) -> Result<(), FetchInterruption> {
        if id.end_offset < self.log.applied_offset() || id.epoch < 0 {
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
        info!(
            end_offset = id.end_offset,
            "loading a metadata snapshot from the leader"
        );
        Ok(self.log.install(id, &file, &content)?)
    }

    fn fetch_request(&self, version: i16, wait: Duration) -> FetchRequest {
        let settings = &self.shared.settings;
        let (offset, last_epoch) = self.log.end();
        let partition = FetchPartition::default()
            .with_current_leader_epoch(self.epoch)
            .with_fetch_offset(offset)
            .with_last_fetched_epoch(last_epoch)
            .with_replica_directory_id(settings.directory_id.0.into())
            .with_high_watermark(self.log.applied_offset());
        let topic = FetchTopic::default()
            .with_topic_id(Uuid::ONE.into())
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_cluster_id(Some(StrBytes::from_string(settings.cluster_id.clone())))
            .with_max_wait_ms(wait.as_millis().try_into().unwrap_or(0))
            .with_max_bytes(FETCH_BYTES_MAX)
            .with_topics(vec![topic]);
        let id = BrokerId(settings.node_id.0);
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
            .with_max_bytes(FETCH_BYTES_MAX)
            .with_topics(vec![topic])
    }
}

fn check_code(code: i16) -> Result<(), FetchInterruption> {
    ErrorCode::check(code).map_err(FetchInterruption::Refused)
}
