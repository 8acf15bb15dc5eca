//! StreamsGroupHeartbeat: v0 (KIP-1071) · v1 a wider recovery lag, the status for missing client tags,
//! and the request for a description of the topology (KIP-1331).

use std::sync::Arc;

use super::api::api;
use super::streams::{Endpoint, KeyValue, TaskIds, TaskOffset, Topology};
use crate::codec::message;

api!(88 [0..=1] StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse);

message! {
    /// A member joins, stays or leaves. Null stands for a field that has not changed.
    pub struct StreamsGroupHeartbeatRequest {
        group_id: Arc<str>,
        member_id: Arc<str>,
        member_epoch: i32,
        endpoint_information_epoch: i32,
        instance_id: Option<Arc<str>>,
        rack_id: Option<Arc<str>>,
        rebalance_timeout_ms: i32 = -1,
        topology: Option<Topology>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        process_id: Option<Arc<str>>,
        user_endpoint: Option<Endpoint>,
        client_tags: Option<Vec<KeyValue>>,
        task_offsets: Option<Vec<TaskOffset>>,
        task_end_offsets: Option<Vec<TaskOffset>>,
        shutdown_application: bool,
    }

    /// The epoch and the tasks of a member. Null stands for a field that has not changed.
    pub struct StreamsGroupHeartbeatResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        member_id: Arc<str>,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        [0..=0] acceptable_recovery_lag_legacy: i32,
        task_offset_interval_ms: i32,
        [1..] acceptable_recovery_lag: i64 = -1,
        status: Option<Vec<Status>> = Some(Vec::new()),
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        [1..] topology_description_required: bool,
        endpoint_information_epoch: i32,
        partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>>,
    }

    /// A condition of the group or the member that is no error of the request.
    pub struct Status {
        status_code: i8,
        status_detail: String,
    }

    /// The input partitions of the tasks of one member.
    pub struct EndpointToPartitions {
        user_endpoint: Endpoint,
        active_partitions: Vec<TopicPartition>,
        standby_partitions: Vec<TopicPartition>,
    }

    /// Partitions of a topic.
    pub struct TopicPartition {
        topic: Arc<str>,
        partitions: Vec<i32>,
    }
}

/// The values of `Status::status_code`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

impl StatusCode {
    pub fn with_detail(self, detail: impl Into<String>) -> Status {
        Status {
            status_code: self as i8,
            status_detail: detail.into(),
        }
    }
}
