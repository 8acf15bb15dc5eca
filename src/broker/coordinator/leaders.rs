//! Sends requests to the leaders of partitions on other brokers, and appends at any leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use parking_lot::Mutex;

use barnabas_base::logging::debug;
use barnabas_base::{LeaderEpoch, NodeId, TopicId};
use barnabas_client::Callable;
use barnabas_client::names::topic_name;
use barnabas_client::{ClientError, ConnectionPool, HostAndPort};
use barnabas_metadata::image::MetadataImage;
use barnabas_os::clock;
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::TransactionVerification;
use barnabas_replica::partition::{LeaderAppendError, Partition, commit};

const LOGGER: &str = "barnabas::coordinator::leaders";

/// Returns the newest cluster metadata.
pub type ImageSource = Arc<dyn Fn() -> Arc<MetadataImage> + Send + Sync>;

/// The interval at which a waiting request checks whether its receiver was fenced.
const FENCING_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A broker that still refuses requests after this time is probably not just catching up with a
/// change of the leader.
const RECONNECT_AFTER_REFUSALS: Duration = Duration::from_secs(1);

/// Connections to other brokers, which are addressed by their id in the current metadata.
pub struct LeaderConnections {
    pub(super) pool: ConnectionPool,
    pub(super) image: ImageSource,
    /// How long a request waits for its response.
    pub(super) timeout: Duration,
    /// When each broker first responded, on its present connections, that it is not the leader.
    first_refusals: Mutex<BTreeMap<NodeId, Instant>>,
    /// Logs, at a limited rate, that another broker does not authorize the requests of this node.
    pub(super) denial: NodeDenialLog,
}

/// A partition as Produce requests name it: older versions by topic name, newer ones by topic id.
#[derive(Clone, Copy)]
pub struct PartitionName<'a> {
    pub topic: &'a str,
    pub topic_id: TopicId,
    pub index: i32,
}

impl LeaderConnections {
    pub fn new(pool: ConnectionPool, image: ImageSource, timeout: Duration) -> Self {
        Self {
            pool,
            image,
            timeout,
            first_refusals: Mutex::default(),
            denial: NodeDenialLog::default(),
        }
    }

    /// Sends a request once; `None` if the broker does not respond, or is fenced before it does.
    pub async fn call<R: Callable>(&self, leader: NodeId, request: &R) -> Option<R::Response> {
        let response = self.try_call(leader, request).await?;
        let log = |error: &ClientError| debug!(%error, "a request to a broker has failed");
        response.inspect_err(log).ok()
    }

    /// Like [`Self::call`], but returns the cause of a failure; `None` if the broker is fenced or
    /// lacks the listener.
    pub async fn try_call<R: Callable>(
        &self,
        leader: NodeId,
        request: &R,
    ) -> Option<Result<R::Response, ClientError>> {
        let address = self.address(leader)?;
        // A broker that loses power does not close its connections, so the request would wait for
        // its whole timeout. It is given up when the broker is fenced. The broker epoch is compared
        // too, because the next process may already be unfenced at the next check.
        let epoch = || {
            (self.image)()
                .brokers
                .registration(leader)
                .filter(|it| !it.fenced)
                .map(|it| it.epoch)
        };
        let first = epoch()?;
        let fenced = async {
            while epoch() == Some(first) {
                clock::sleep(FENCING_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            response = self.pool.call(leader, &address, request, self.timeout) => Some(response),
            () = fenced => None,
        }
    }

    /// Like [`append_locally`] on another broker, but returns the first offset; `None` without a
    /// response.
    pub async fn append(
        &self,
        leader: NodeId,
        to: PartitionName<'_>,
        batch: Bytes,
        timeout_ms: u16,
    ) -> Option<Result<i64, ErrorCode>> {
        let partition = PartitionProduceData::default()
            .with_index(to.index)
            .with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(topic_name(to.topic))
            .with_topic_id(to.topic_id.into())
            .with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(timeout_ms.into())
            .with_topic_data(vec![topic]);
        let response = self.call(leader, &request).await?;
        let result = response.responses.first()?.partition_responses.first()?;
        Some(ErrorCode::check(result.error_code).map(|()| result.base_offset))
    }

    /// Records that a broker has responded that it is not the leader. If that happens again after
    /// `RECONNECT_AFTER_REFUSALS`, its connections are closed: they may have been opened while
    /// another broker had its address.
    pub fn record_refusal(&self, leader: NodeId) {
        let now = clock::now();
        let mut first_refusals = self.first_refusals.lock();
        if now - *first_refusals.entry(leader).or_insert(now) >= RECONNECT_AFTER_REFUSALS {
            first_refusals.remove(&leader);
            self.pool.disconnect(leader);
        }
    }

    fn address(&self, leader: NodeId) -> Option<HostAndPort> {
        let image = (self.image)();
        let node = image.alive_node(leader, self.pool.listener_name())?;
        Some(HostAndPort {
            host: node.host.to_owned(),
            port: node.port,
        })
    }
}

/// Appends a batch once with `acks=all`, and returns its last offset when it is committed in
/// `epoch`.
pub async fn append_locally(
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    batch: Bytes,
    timeout_ms: u16,
) -> Result<i64, LeaderAppendError> {
    let appended = partition.append(batch, TransactionVerification::NotRequired, true);
    let last_offset = appended.await?.last_offset;
    let timeout = clock::sleep(Duration::from_millis(timeout_ms.into()));
    commit::wait_until_committed_by(partition, last_offset + 1, epoch, timeout).await?;
    Ok(last_offset)
}
