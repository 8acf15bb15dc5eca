//! The replication of the metadata log on controller listeners: Fetch, versions 4-18, and
//! FetchSnapshot, versions 0-1, for observers and for voters that run Apache Kafka; the messages of
//! other voters.
//!
//! - Fetch: the log is named by its topic id, which needs v13 · v17 the leader's address and the
//!   broker's directory id (KIP-853) · v18 the broker's high watermark (KIP-1166)
//! - FetchSnapshot: v1 the leader's address and the broker's directory id

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::{
    FetchableTopicResponse, NodeEndpoint, PartitionData,
};
use kafka_protocol::messages::{
    BrokerId, FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse,
    fetch_snapshot_request, fetch_snapshot_response as snapshot_response,
};
use kafka_protocol::protocol::buf::ByteBuf;
use kafka_protocol::protocol::{Decodable, StrBytes};

use crate::table::DataApis;
use barnabas_api_common::controller::ControllerContext;
use barnabas_api_common::private;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_base::logging::error;
use barnabas_base::{DirectoryId, NodeId, Uuid};
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::private_apis::{PrivateResponse, VoterMessageRequest};
use barnabas_protocol::tags;
use barnabas_quorum::{FETCH_BYTES_MAX, FetchedLog, QuorumView, SnapshotId};

const LOGGER: &str = "barnabas::api::cluster::metadata_log";

/// A Fetch request to a controller. Its response holds records, while that of a broker refers to
/// files.
pub(crate) struct MetadataFetchRequest(FetchRequest);

impl Decodable for MetadataFetchRequest {
    fn decode<B: ByteBuf>(bytes: &mut B, version: i16) -> anyhow::Result<Self> {
        FetchRequest::decode(bytes, version).map(Self)
    }
}

impl Refuse<DataApis> for MetadataFetchRequest {
    type Response = FetchResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> FetchResponse {
        FetchResponse::default().with_error_code(refusal.code.code())
    }
}

pub(crate) async fn fetch(
    ctx: ControllerContext,
    request: Arc<MetadataFetchRequest>,
) -> Result<Reply<FetchResponse>, Refusal> {
    let MetadataFetchRequest(request) = &*request;
    check_sender(&ctx, request.cluster_id.as_ref())?;
    let topic = only(&request.topics)?;
    let wanted = only(&topic.partitions)?;
    // `Uuid::ONE` is the fixed topic id of the metadata log.
    if Uuid::from(topic.topic_id) != Uuid::ONE || wanted.partition != 0 {
        return Err(ErrorCode::InvalidRequest.into());
    }
    let mut partition = match read_log(&ctx, request, wanted).await {
        Ok(partition) => partition,
        Err(code) => PartitionData::default()
            .with_error_code(code.code())
            .with_log_start_offset(read_from_disk(&ctx, |it| Ok(it.log_start_offset())).await?)
            .with_high_watermark(-1),
    };
    let served = (partition.error_code == 0).then_some(wanted.current_leader_epoch);
    let leader = current_leader(&ctx, served);
    partition.current_leader.leader_id = leader.id;
    partition.current_leader.leader_epoch = leader.epoch;
    let topic = FetchableTopicResponse::default()
        .with_topic_id(topic.topic_id)
        .with_partitions(vec![partition]);
    let endpoint = leader
        .address
        .filter(|_| ctx.version >= 17)
        .map(|(host, port)| {
            NodeEndpoint::default()
                .with_node_id(leader.id)
                .with_host(host)
                .with_port(port.into())
        });
    Ok(FetchResponse::default()
        .with_responses(vec![topic])
        .with_node_endpoints(endpoint.into_iter().collect())
        .into())
}

/// Serves a fetch of the metadata log. An observer that has all committed records waits up to
/// `max_wait_ms` for more, and is read only after that wait.
async fn read_log(
    ctx: &ControllerContext,
    request: &FetchRequest,
    wanted: &FetchPartition,
) -> Result<PartitionData, ErrorCode> {
    let offset = wanted.fetch_offset;
    let last_epoch = wanted.last_fetched_epoch;
    let epoch = wanted.current_leader_epoch;
    let wait = u64::try_from(request.max_wait_ms).map_err(|_| ErrorCode::InvalidRequest)?;
    if offset < 0 || !(0..=epoch).contains(&last_epoch) {
        return Err(ErrorCode::InvalidRequest);
    }
    let quorum = &ctx.node.quorum;
    // Each version has only one of the two ids; the other is -1.
    let sender = NodeId(request.replica_id.0.max(request.replica_state.replica_id.0));
    let directory = DirectoryId(wanted.replica_directory_id.into());
    let is_controller = wanted.unknown_tagged_fields.contains_key(&tags::LEADER_LOG);
    let bytes_max = request.max_bytes;
    let wait = Duration::from_millis(wait);
    if !is_controller && quorum.is_kafka_voter(sender, directory) {
        return read_log_for_voter(ctx, sender, wanted, bytes_max, wait).await;
    }
    let mut leadership = quorum.leadership();
    let mut committed = quorum.high_watermark();
    check_leader(ctx, epoch)?;
    quorum.record_observer(sender, directory, offset);
    if last_epoch == epoch {
        tokio::select! {
            biased;
            _ = committed.wait_for(|end| *end != offset || *end > wanted.high_watermark) => {}
            _ = leadership.changed() => {}
            () = ctx.node.shutdown.stopped() => {}
            () = clock::sleep(wait) => {}
        }
    }
    let read = move |quorum: &QuorumView| {
        let fetched = quorum.fetch(offset, last_epoch, bytes_max)?;
        let next_offset = match fetched {
            FetchedLog::Snapshot(id) => id.end_offset,
            FetchedLog::Records(_) | FetchedLog::Diverging { .. } => offset,
        };
        let log = is_controller.then(|| (tags::LEADER_LOG, quorum.describe_log_at(next_offset)));
        Ok((fetched, log, quorum.log_start_offset()))
    };
    let (fetched, log, log_start_offset) = read_from_disk(ctx, read).await?;
    check_leader(ctx, epoch)?;
    let mut partition = partition_with(fetched)
        .with_high_watermark(*committed.borrow())
        .with_log_start_offset(log_start_offset);
    partition.unknown_tagged_fields.extend(log);
    Ok(partition)
}

/// Serves a voter that runs Apache Kafka. Its fetch acknowledges records, so it is read before it waits.
async fn read_log_for_voter(
    ctx: &ControllerContext,
    voter: NodeId,
    wanted: &FetchPartition,
    bytes_max: i32,
    wait: Duration,
) -> Result<PartitionData, ErrorCode> {
    let quorum = &ctx.node.quorum;
    let epoch = wanted.current_leader_epoch;
    let mut leadership = quorum.leadership();
    let mut committed = quorum.high_watermark();
    let mut log_end = quorum.log_end();
    let offset = wanted.fetch_offset;
    let last_epoch = wanted.last_fetched_epoch;
    check_elected(ctx, epoch)?;
    let read = move |quorum: &QuorumView| {
        Ok((
            quorum.fetch_as_voter(voter, epoch, offset, last_epoch, bytes_max)?,
            quorum.log_start_offset(),
        ))
    };
    // The high watermark of a new leader may be below that of the voter, and a Kafka voter exits
    // when it gets a lower one. So it is sent only once this leader is active.
    let is_active = || check_leader(ctx, epoch).is_ok();
    let (mut fetched, mut log_start_offset) = read_from_disk(ctx, read).await?;
    if matches!(&fetched, Some(FetchedLog::Records(records)) if records.is_empty()) {
        let known = if is_active() {
            wanted.high_watermark
        } else {
            i64::MAX
        };
        tokio::select! {
            biased;
            _ = log_end.wait_for(|offset| *offset > wanted.fetch_offset) => {}
            _ = committed.wait_for(|offset| *offset > known) => {}
            _ = leadership.changed() => {}
            () = ctx.node.shutdown.stopped() => {}
            () = clock::sleep(wait) => {}
        }
        (fetched, log_start_offset) = read_from_disk(ctx, read).await?;
    }
    // The offset of a later leader could cover records that differ from those of the voter.
    let was_active = is_active();
    let offset = *committed.borrow();
    let high_watermark = if was_active && is_active() {
        offset
    } else {
        -1
    };
    Ok(
        partition_with(fetched.ok_or(ErrorCode::NotLeaderOrFollower)?)
            .with_high_watermark(high_watermark)
            .with_log_start_offset(log_start_offset),
    )
}

fn partition_with(fetched: FetchedLog) -> PartitionData {
    let mut partition = PartitionData::default();
    match fetched {
        FetchedLog::Records(records) => partition.records = Some(records),
        FetchedLog::Snapshot(id) => {
            partition.snapshot_id.end_offset = id.end_offset;
            partition.snapshot_id.epoch = id.epoch;
        }
        FetchedLog::Diverging { epoch, end_offset } => {
            partition.diverging_epoch.epoch = epoch;
            partition.diverging_epoch.end_offset = end_offset;
        }
    }
    partition
}

pub(crate) async fn fetch_snapshot(
    ctx: ControllerContext,
    request: Arc<FetchSnapshotRequest>,
) -> Result<Reply<FetchSnapshotResponse>, Refusal> {
    check_sender(&ctx, request.cluster_id.as_ref())?;
    let topic = only(&request.topics)?;
    let wanted = only(&topic.partitions)?;
    let read = if topic.name.as_str() == CLUSTER_METADATA_TOPIC && wanted.partition == 0 {
        read_snapshot(&ctx, wanted, request.max_bytes).await
    } else {
        Err(ErrorCode::UnknownTopicOrPartition)
    };
    let mut partition =
        snapshot_response::PartitionSnapshot::default().with_index(wanted.partition);
    match read {
        Ok((bytes, size)) => {
            ctx.node.quorum.record_contact(NodeId(request.replica_id.0));
            partition.snapshot_id.end_offset = wanted.snapshot_id.end_offset;
            partition.snapshot_id.epoch = wanted.snapshot_id.epoch;
            partition.size = size.cast_signed();
            partition.position = wanted.position;
            partition.unaligned_records = bytes;
        }
        Err(code) => partition.error_code = code.code(),
    }
    let served = (partition.error_code == 0).then_some(wanted.current_leader_epoch);
    let leader = current_leader(&ctx, served);
    partition.current_leader.leader_id = leader.id;
    partition.current_leader.leader_epoch = leader.epoch;
    let topic = snapshot_response::TopicSnapshot::default()
        .with_name(topic.name.clone())
        .with_partitions(vec![partition]);
    let endpoint = leader
        .address
        .filter(|_| ctx.version >= 1)
        .map(|(host, port)| {
            snapshot_response::NodeEndpoint::default()
                .with_node_id(leader.id)
                .with_host(host)
                .with_port(port)
        });
    Ok(FetchSnapshotResponse::default()
        .with_topics(vec![topic])
        .with_node_endpoints(endpoint.into_iter().collect())
        .into())
}

/// Returns a part of a snapshot and the size of the whole.
async fn read_snapshot(
    ctx: &ControllerContext,
    wanted: &fetch_snapshot_request::PartitionSnapshot,
    max_bytes: i32,
) -> Result<(Bytes, u64), ErrorCode> {
    check_elected(ctx, wanted.current_leader_epoch)?;
    let id = SnapshotId {
        end_offset: wanted.snapshot_id.end_offset,
        epoch: wanted.snapshot_id.epoch,
    };
    let position = u64::try_from(wanted.position).unwrap_or(u64::MAX);
    let most = u64::try_from(max_bytes.min(FETCH_BYTES_MAX)).unwrap_or(0);
    let read = read_from_disk(ctx, move |quorum| quorum.read_snapshot(id, position, most)).await?;
    // The snapshot at offset 0 comes from formatting and is not replicated.
    match read.filter(|_| id.end_offset > 0) {
        None => Err(ErrorCode::SnapshotNotFound),
        Some((_, size)) if position >= size => Err(ErrorCode::PositionOutOfRange),
        Some(read) => Ok(read),
    }
}

impl Refuse<DataApis> for VoterMessageRequest {
    type Response = PrivateResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> PrivateResponse {
        PrivateResponse::refusing(refusal)
    }
}

pub(crate) async fn voter_message(
    ctx: ControllerContext,
    request: Arc<VoterMessageRequest>,
) -> Result<Reply<PrivateResponse>, Refusal> {
    private::admit(&ctx, &[])?;
    let peer = ctx.session.peer;
    let connection = ctx.session.end.watch();
    let quorum = &ctx.node.quorum;
    let response = quorum.handle_voter_request(request.0.clone(), peer, connection);
    let content = response
        .await
        .map_err(|reason| Refusal::new(ErrorCode::InvalidRequest, reason.message_for_sender()))?;
    Ok(PrivateResponse {
        error_code: 0,
        content,
    }
    .into())
}

fn check_sender(ctx: &ControllerContext, cluster_id: Option<&StrBytes>) -> Result<(), Refusal> {
    ctx.authorize_node()?;
    if cluster_id.is_none_or(|id| id.as_str() == ctx.node.cluster_id) {
        Ok(())
    } else {
        Err(ErrorCode::InconsistentClusterId.into())
    }
}

/// Like [`check_leader`], but also accepts a leader before its first commit.
fn check_elected(ctx: &ControllerContext, epoch: i32) -> Result<(), ErrorCode> {
    if ctx.node.quorum.is_elected_in(epoch) {
        Ok(())
    } else {
        check_leader(ctx, epoch)
    }
}

/// Fails unless this node is the active leader of the quorum in `epoch`.
fn check_leader(ctx: &ControllerContext, epoch: i32) -> Result<(), ErrorCode> {
    let leadership = *ctx.node.quorum.leadership().borrow();
    match epoch.cmp(&leadership.epoch.0) {
        Ordering::Less => Err(ErrorCode::FencedLeaderEpoch),
        Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
        Ordering::Equal if leadership.leader == Some(ctx.node.node_id) => Ok(()),
        Ordering::Equal => Err(ErrorCode::NotLeaderOrFollower),
    }
}

/// The leader of the quorum, as a response names it.
struct CurrentLeader {
    /// -1 if there is no leader.
    id: BrokerId,
    epoch: i32,
    /// The host and the port.
    address: Option<(StrBytes, u16)>,
}

/// Returns the leader to put into a response. `served` is the epoch of the request, if it has
/// succeeded. This node then names itself, even before its first commit or after its resignation,
/// because Apache Kafka exits if a response has records but no leader.
fn current_leader(ctx: &ControllerContext, served: Option<i32>) -> CurrentLeader {
    let quorum = &ctx.node.quorum;
    let this_node = ctx.node.node_id;
    let leader = quorum.leader_on(&ctx.session.listener);
    let leader = leader.filter(|it| served.is_none_or(|epoch| it.epoch.0 == epoch));
    let (id, epoch, address) = match (leader, served) {
        (Some(leader), _) => (leader.id.0, leader.epoch.0, Some(leader.address)),
        (None, Some(epoch)) => {
            let own = quorum.voters().into_iter().find(|(id, _)| *id == this_node);
            (this_node.0, epoch, own.and_then(|(_, address)| address))
        }
        (None, None) => (-1, quorum.leadership().borrow().epoch.0, None),
    };
    let address = address.map(|it| (it.host.into(), it.port));
    CurrentLeader {
        id: BrokerId(id),
        epoch,
        address,
    }
}

async fn read_from_disk<T: Send + 'static>(
    ctx: &ControllerContext,
    read: impl FnOnce(&QuorumView) -> Result<T, barnabas_quorum::Fault> + Send + 'static,
) -> Result<T, ErrorCode> {
    let quorum = ctx.node.quorum.clone();
    let result = ctx
        .node
        .quorum
        .disk_watch()
        .read(move || read(&quorum))
        .await;
    // Both a stuck disk and a panic are logged already.
    result
        .map_err(|_| ErrorCode::UnknownServerError)?
        .map_err(|fault| {
            error!(%fault, "the metadata log cannot be read for a broker");
            ErrorCode::UnknownServerError
        })
}

fn only<T>(items: &[T]) -> Result<&T, ErrorCode> {
    match items {
        [item] => Ok(item),
        _ => Err(ErrorCode::InvalidRequest),
    }
}
