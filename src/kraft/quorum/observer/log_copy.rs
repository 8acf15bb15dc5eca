//! Where an observer stores what it fetches: a broker in its log, a controller through openraft.

use bytes::Bytes;

use crate::fault::Fault;
use crate::rpc::wire::LeaderLog;
use crate::shared::LeaderAndEpoch;
use crate::storage::eligibility::EpochAndOffset;
use crate::storage::snapshot::{SnapshotContent, SnapshotId};
use barnabas_client::{ClientError, HostAndPort};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::Batch;

/// A copy of the metadata log that fetches extend.
pub(crate) trait LogCopy {
    /// Whether responses must describe the leader's Raft log.
    const NEEDS_LEADER_LOG: bool;

    /// The offset of the next fetch, and the leader epoch of the batch before it.
    fn end(&self) -> EpochAndOffset;

    /// The offset up to which this copy is known to be committed.
    fn committed_offset(&self) -> i64;

    /// Whether failed fetches are logged as warnings. A voter does not log them, because its
    /// elections already warn of a missing leader.
    fn depends_on_fetches(&self) -> bool;

    /// Records from which leader the log is fetched, if from any.
    fn follow(&mut self, leadership: LeaderAndEpoch, address: Option<HostAndPort>);

    /// Fails if this copy cannot accept anything from that leader. It is checked first, so that no
    /// snapshot is downloaded in vain.
    fn check_source(&self, _source: &FetchSource) -> Result<(), FetchInterruption> {
        Ok(())
    }

    /// Stores checked batches, which are the start of `records`, and applies the committed ones.
    async fn append(
        &mut self,
        source: &FetchSource,
        records: &Bytes,
        batches: &[Batch<'_>],
    ) -> Result<(), FetchInterruption>;

    /// Removes what the leader's log does not contain, in which `epoch` ends at `end_offset`.
    fn truncate(&self, epoch: i32, end_offset: i64) -> Result<(), FetchInterruption>;

    /// Replaces the log and the metadata image by a snapshot; `content` is what `file` contains.
    async fn install(
        &mut self,
        source: &FetchSource,
        id: SnapshotId,
        file: Bytes,
        content: SnapshotContent,
    ) -> Result<(), FetchInterruption>;
}

/// What a response contains about the leader that has sent it.
pub(crate) struct FetchSource {
    pub(crate) leader: i32,
    pub(crate) epoch: i32,
    pub(crate) high_watermark: i64,
    pub(crate) is_apache_kafka: bool,
    /// `None` from Apache Kafka and from earlier releases.
    pub(crate) log: Option<LeaderLog>,
}

/// Why the observer stops fetching from a controller.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchInterruption {
    #[error("the controller at {0} is the leader")]
    Redirected(HostAndPort),
    #[error("{}", describe_refusal(*.0))]
    Refused(ErrorCode),
    #[error("the response is invalid: {0}")]
    Invalid(&'static str),
    #[error("this controller cannot follow the leader: {0}")]
    Unusable(String),
    #[error(transparent)]
    Connection(#[from] ClientError),
    #[error(transparent)]
    Fault(#[from] Fault),
}

fn describe_refusal(code: ErrorCode) -> String {
    let name = code.name();
    if matches!(
        code,
        ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition
    ) {
        format!(
            "this port is a broker's, and has no metadata log ({name}): name the controller listener of that node"
        )
    } else {
        format!("the controller responds with {name}")
    }
}
