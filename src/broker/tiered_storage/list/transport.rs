//! Reads and appends at the leader of a partition of `__remote_log_metadata`. A leader on this
//! broker is called directly, since a broker cannot always reach its own advertised address.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest};
use parking_lot::Mutex;

use crate::fault::Fault;
use barnabas_base::{LeaderEpoch, NodeId, TopicId};
use barnabas_client::names::topic_name;
use barnabas_client::{LATEST, UpToKafka41};
use barnabas_coordinator::leaders::{LeaderConnections, PartitionName, append_locally};
use barnabas_log::fault::WithPath;
use barnabas_log::read::{LookupResult, ReadRange};
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::manager::ReplicaManager;
use barnabas_replica::partition::{LeaderAppendError, Partition};

const APPEND_TIMEOUT_MS: u16 = 10_000;
/// The time for any request to another broker.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const READ_BYTES: i32 = 1 << 20;

/// A partition of `__remote_log_metadata`, and its leader in the metadata of this node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub(super) topic: TopicId,
    pub(super) index: i32,
    pub(super) leader: NodeId,
    pub(super) epoch: LeaderEpoch,
}

pub(super) enum Read {
    Batches {
        bytes: Bytes,
        high_watermark: i64,
    },
    /// The partition no longer has records that were read from it before.
    Truncated,
}

pub(crate) struct Transport {
    node: NodeId,
    replicas: Arc<ReplicaManager>,
    leaders: Arc<LeaderConnections>,
    /// For each partition, the last leader on another broker whose high watermark was found
    /// current.
    current_leaders: Mutex<BTreeMap<i32, (TopicId, LeaderEpoch)>>,
}

impl Target {
    pub(super) fn fault(&self, why: impl Display) -> Fault {
        Fault::List(format!("partition {}: {why}", self.index))
    }
}

impl Transport {
    pub(crate) fn new(
        node: NodeId,
        replicas: Arc<ReplicaManager>,
        leaders: Arc<LeaderConnections>,
    ) -> Self {
        Self {
            node,
            replicas,
            leaders,
            current_leaders: Mutex::default(),
        }
    }

    fn local(&self, target: &Target) -> Result<Arc<Partition>, Fault> {
        let partition = self.replicas.hosted_partition(target.topic, target.index);
        let leading = partition.and_then(|it| it.check_leader(target.epoch.0).map(|_| it));
        leading.map_err(|why| target.fault(why))
    }

    /// Reads committed batches from `offset` on. The batch before that offset had `last_epoch`, if
    /// that is known.
    pub(super) async fn read(
        &self,
        target: &Target,
        offset: i64,
        last_epoch: Option<i32>,
    ) -> Result<Read, Fault> {
        if target.leader != self.node {
            self.check_high_watermark(target).await?;
            return self.fetch(target, offset, last_epoch).await;
        }
        let partition = self.local(target)?;
        if partition.is_high_watermark_behind() {
            return Err(target.fault("its new leader waits for the followers"));
        }
        let log = partition.reader();
        let high_watermark = partition.high_watermark();
        let has_other_epoch = |epoch| log.epoch_at(offset - 1) != Some(LeaderEpoch(epoch));
        if offset > log.log_end_offset() || last_epoch.is_some_and(has_other_epoch) {
            return Ok(Read::Truncated);
        }
        let range = ReadRange::new(offset..high_watermark, READ_BYTES as usize);
        let bytes = match partition.locate_records(range).await {
            Ok(LookupResult::Slice(slice)) => {
                let dir = partition.dir();
                let read = partition.run_blocking_read(move || slice.read().with_path(dir.path()));
                read.await.map_err(|why| target.fault(why))?.into()
            }
            Ok(LookupResult::OutOfRange) => return Ok(Read::Truncated),
            Ok(_) => Bytes::new(),
            Err(why) => return Err(target.fault(why)),
        };
        Ok(Read::Batches {
            bytes,
            high_watermark,
        })
    }

    /// A new leader may not know yet that the last records are committed. A fetch from it would end
    /// before them without a sign, whereas ListOffsets fails (KIP-207).
    async fn check_high_watermark(&self, target: &Target) -> Result<(), Fault> {
        let leader = (target.topic, target.epoch);
        if self.current_leaders.lock().get(&target.index) == Some(&leader) {
            return Ok(());
        }
        let partition = ListOffsetsPartition::default()
            .with_partition_index(target.index)
            .with_current_leader_epoch(target.epoch.0)
            .with_timestamp(LATEST);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(REMOTE_LOG_METADATA_TOPIC))
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic]);
        let request = UpToKafka41(request);
        let response = self.leaders.call(target.leader, &request).await;
        let topics = response.into_iter().flat_map(|it| it.topics);
        let result = topics.flat_map(|it| it.partitions).next();
        let result = result.ok_or_else(|| target.fault("it has no leader that responds"))?;
        ErrorCode::check(result.error_code).map_err(|code| self.refusal(target, code))?;
        self.current_leaders.lock().insert(target.index, leader);
        Ok(())
    }

    async fn fetch(
        &self,
        target: &Target,
        offset: i64,
        last_epoch: Option<i32>,
    ) -> Result<Read, Fault> {
        let partition = FetchPartition::default()
            .with_partition(target.index)
            .with_current_leader_epoch(target.epoch.0)
            .with_fetch_offset(offset)
            .with_last_fetched_epoch(last_epoch.unwrap_or(-1))
            .with_partition_max_bytes(READ_BYTES);
        let topic = FetchTopic::default()
            .with_topic_id(target.topic.into())
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_max_bytes(READ_BYTES)
            .with_topics(vec![topic]);
        let response = self.leaders.call(target.leader, &request).await;
        let topics = response.into_iter().flat_map(|it| it.responses);
        let data = topics.flat_map(|it| it.partitions).next();
        let data = data.ok_or_else(|| target.fault("it has no leader that responds"))?;
        if data.diverging_epoch.epoch >= 0 || data.error_code == ErrorCode::OffsetOutOfRange.code()
        {
            return Ok(Read::Truncated);
        }
        ErrorCode::check(data.error_code).map_err(|code| self.refusal(target, code))?;
        Ok(Read::Batches {
            bytes: data.records.unwrap_or_default(),
            high_watermark: data.high_watermark,
        })
    }

    /// Appends a batch once, and returns one of its offsets when it is committed. After a fault it
    /// may be committed nevertheless.
    pub(super) async fn append(&self, target: &Target, batch: Bytes) -> Result<i64, Fault> {
        if target.leader != self.node {
            let to = PartitionName {
                topic: REMOTE_LOG_METADATA_TOPIC,
                topic_id: target.topic,
                index: target.index,
            };
            let result = self
                .leaders
                .append(target.leader, to, batch, APPEND_TIMEOUT_MS)
                .await;
            let result = result.ok_or_else(|| target.fault("it has no leader that responds"))?;
            return result.map_err(|code| self.refusal(target, code));
        }
        let appended = append_locally(self.local(target)?, target.epoch, batch, APPEND_TIMEOUT_MS);
        appended.await.map_err(|error| match error {
            LeaderAppendError::Unavailable(why) => target.fault(why),
            LeaderAppendError::Rejected(why) => target.fault(why.reason),
        })
    }

    fn refusal(&self, target: &Target, code: ErrorCode) -> Fault {
        if code == ErrorCode::TopicAuthorizationFailed {
            return target.fault(
                "the principal of this broker must be in super.users, or be allowed to read and \
                 write the topic",
            );
        }
        if [ErrorCode::NotLeaderOrFollower, ErrorCode::UnknownTopicId].contains(&code) {
            self.leaders.record_refusal(target.leader);
        }
        target.fault(code.message())
    }
}
