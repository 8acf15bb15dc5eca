//! ShareFetch: v1 (KIP-932) · v2 acquire modes (KIP-1206) and renewal of locks (KIP-1222).

use bytes::Bytes;

use super::api::api;
use super::share_acknowledge::{AcknowledgeTopic, LeaderIdAndEpoch, NodeEndpoint};
use crate::codec::message;
use barnabas_base::TopicId;

api!(78 [1..=2] ShareFetchRequest => ShareFetchResponse);

message! {
    /// Acknowledges records and acquires others. The acquire mode is 0 for whole batches and 1 for
    /// at most `max_records`.
    pub struct ShareFetchRequest {
        group_id: Option<String>,
        member_id: Option<String> = Some(String::new()),
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        max_records: i32,
        batch_size: i32,
        [2..] share_acquire_mode: i8,
        [2..] is_renew_ack: bool,
        topics: Vec<AcknowledgeTopic>,
        forgotten_topics_data: Vec<ForgottenTopic>,
    }

    /// Partitions that leave the share session.
    pub struct ForgottenTopic {
        topic_id: TopicId,
        partitions: Vec<i32>,
    }

    /// The acquired records, and the outcome of the acknowledgements.
    pub struct ShareFetchResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<ShareFetchTopicResponse>,
        node_endpoints: Vec<NodeEndpoint>,
    }

    /// The outcome for a topic.
    pub struct ShareFetchTopicResponse {
        topic_id: TopicId,
        partitions: Vec<ShareFetchPartitionResponse>,
    }

    /// The outcome for a partition. Clients of Kafka 4.4 refuse null for `records`.
    pub struct ShareFetchPartitionResponse {
        partition_index: i32,
        error_code: i16,
        error_message: Option<String>,
        acknowledge_error_code: i16,
        acknowledge_error_message: Option<String>,
        current_leader: LeaderIdAndEpoch,
        records: Option<Bytes> = Some(Bytes::new()),
        acquired_records: Vec<AcquiredRecords>,
    }

    /// A range of offsets that the member now holds.
    pub struct AcquiredRecords {
        first_offset: i64,
        last_offset: i64,
        delivery_count: i16,
    }
}
