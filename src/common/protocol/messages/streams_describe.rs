//! StreamsGroupDescribe: v0 (KIP-1071) · v1 the description of the topology (KIP-1331) and the name of
//! the assignor (KIP-1357).

use std::sync::Arc;

use super::api::api;
use super::streams::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo, nullable_structs};
use crate::codec::message;

api!(89 [0..=1] StreamsGroupDescribeRequest => StreamsGroupDescribeResponse);

/// The value of `topology_description_status` for a description that was requested and is missing.
pub const DESCRIPTION_NOT_STORED: i8 = 1;

message! {
    /// Asks for the state of streams groups.
    pub struct StreamsGroupDescribeRequest {
        group_ids: Vec<Arc<str>>,
        include_authorized_operations: bool,
        [1..] include_topology_description: bool,
    }

    /// The state of streams groups.
    pub struct StreamsGroupDescribeResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    /// The outcome for a group.
    pub struct DescribedGroup {
        error_code: i16,
        error_message: Option<String>,
        group_id: Arc<str>,
        group_state: Arc<str>,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<DescribedTopology>,
        members: Vec<DescribedMember>,
        authorized_operations: i32 = i32::MIN,
        [1..] topology_description: Option<TopologyDescription>,
        [1..] topology_description_status: i8,
        [1..] assignor_name: Option<Arc<str>>,
    }

    /// The topology of a group.
    pub struct DescribedTopology {
        epoch: i32,
        subtopologies: Option<Vec<DescribedSubtopology>>,
    }

    /// The topics of a subtopology.
    pub struct DescribedSubtopology {
        subtopology_id: Arc<str>,
        source_topics: Vec<Arc<str>>,
        repartition_sink_topics: Vec<Arc<str>>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_source_topics: Vec<TopicInfo>,
    }

    /// A member, which is one thread of an application.
    pub struct DescribedMember {
        member_id: Arc<str>,
        member_epoch: i32,
        instance_id: Option<Arc<str>>,
        rack_id: Option<Arc<str>>,
        client_id: Arc<str>,
        client_host: Arc<str>,
        topology_epoch: i32,
        process_id: Arc<str>,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
        task_offsets: Vec<TaskOffset>,
        task_end_offsets: Vec<TaskOffset>,
        assignment: Assignment,
        target_assignment: Assignment,
        is_classic: bool,
    }

    /// The tasks of a member in each role. The record of a target assignment has the same layout.
    pub struct Assignment {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }
}

message! {
    /// The graph of the processors of an application.
    pub struct TopologyDescription {
        subtopologies: Vec<TopologyDescriptionSubtopology>,
        global_stores: Vec<TopologyDescriptionGlobalStore>,
    }

    /// The processors of a subtopology.
    pub struct TopologyDescriptionSubtopology {
        subtopology_id: String,
        nodes: Vec<TopologyDescriptionNode>,
    }

    /// A source, a processor or a sink.
    pub struct TopologyDescriptionNode {
        name: String,
        node_type: i8,
        source_topics: Vec<String>,
        sink_topic: Option<String>,
        stores: Vec<String>,
        successors: Vec<String>,
    }

    /// A store that every instance has in full.
    pub struct TopologyDescriptionGlobalStore {
        source: TopologyDescriptionNode,
        processor: TopologyDescriptionNode,
    }
}

nullable_structs!(DescribedTopology, TopologyDescription);
