//! ShareAcknowledge: v1 (KIP-932) · v2 renewal of locks (KIP-1222).

use super::api::api;
use crate::codec::message;
use barnabas_base::{LeaderEpoch, NodeId, TopicId};

api!(79 [1..=2] ShareAcknowledgeRequest => ShareAcknowledgeResponse);

message! {
    /// Acknowledges records that a member of a share group holds.
    pub struct ShareAcknowledgeRequest {
        group_id: Option<String>,
        member_id: Option<String> = Some(String::new()),
        share_session_epoch: i32,
        [2..] is_renew_ack: bool,
        topics: Vec<AcknowledgeTopic>,
    }

    /// A topic in ShareAcknowledge or ShareFetch.
    pub struct AcknowledgeTopic {
        topic_id: TopicId,
        partitions: Vec<AcknowledgePartition>,
    }

    /// A partition in ShareAcknowledge or ShareFetch, with its acknowledgements.
    pub struct AcknowledgePartition {
        partition_index: i32,
        acknowledgement_batches: Vec<AcknowledgementBatch>,
    }

    /// A range of offsets, with one type for all or one for each: 0 gap, 1 accept, 2 release,
    /// 3 reject, 4 renew.
    pub struct AcknowledgementBatch {
        first_offset: i64,
        last_offset: i64,
        acknowledge_types: Vec<i8>,
    }

    /// The outcome of the acknowledgements.
    pub struct ShareAcknowledgeResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        [2..] acquisition_lock_timeout_ms: i32,
        responses: Vec<ShareAcknowledgeTopicResponse>,
        node_endpoints: Vec<NodeEndpoint>,
    }

    /// The outcome for a topic.
    pub struct ShareAcknowledgeTopicResponse {
        topic_id: TopicId,
        partitions: Vec<ShareAcknowledgePartitionResponse>,
    }

    /// The outcome for a partition.
    pub struct ShareAcknowledgePartitionResponse {
        partition_index: i32,
        error_code: i16,
        error_message: Option<String>,
        current_leader: LeaderIdAndEpoch,
    }

    /// The leader of a partition. Kafka sends zeros unless the error concerns the leader.
    pub struct LeaderIdAndEpoch {
        leader_id: NodeId = NodeId(0),
        leader_epoch: LeaderEpoch = LeaderEpoch(0),
    }

    /// The address of a leader that the response names.
    pub struct NodeEndpoint {
        node_id: NodeId = NodeId(0),
        host: String,
        port: i32,
        rack: Option<String>,
    }
}
