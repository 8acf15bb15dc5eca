//! The values of the records of streams groups. A topology and a target assignment are stored in
//! the layouts of their messages.

use std::sync::Arc;

use barnabas_protocol::codec::message;
use barnabas_protocol::messages::streams::{Endpoint, KeyValue};

/// The topology epoch of a group whose topics are missing or do not fit.
pub(crate) const NOT_VALIDATED: i32 = -1;

message! {
    /// The epoch of a streams group, and the inputs of its assignment at that epoch. The last two
    /// fields belong to a plug-in of Kafka, and are only preserved.
    pub struct StreamsGroupMetadataValue {
        epoch: i32,
        metadata_hash: i64,
    } tagged {
        0 validated_topology_epoch: i32 = NOT_VALIDATED,
        1 last_assignment_configs: Option<Vec<KeyValue>>,
        2 stored_description_topology_epoch: i32 = -1,
        3 failed_description_topology_epoch: i32 = -1,
    }

    pub struct StreamsGroupMemberMetadataValue {
        instance_id: Option<Arc<str>>,
        rack_id: Option<Arc<str>>,
        client_id: Arc<str>,
        client_host: Arc<str>,
        rebalance_timeout_ms: i32 = -1,
        topology_epoch: i32,
        process_id: Arc<str>,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
    }

    pub struct StreamsGroupTargetAssignmentMetadataValue {
        assignment_epoch: i32,
    } tagged {
        0 assignment_timestamp: i64,
    }

    pub struct StreamsGroupCurrentMemberAssignmentValue {
        member_epoch: i32,
        previous_member_epoch: i32,
        state: i8,
        active_tasks: Vec<CurrentTaskIds>,
        standby_tasks: Vec<CurrentTaskIds>,
        warmup_tasks: Vec<CurrentTaskIds>,
        active_tasks_pending_revocation: Vec<CurrentTaskIds>,
        standby_tasks_pending_revocation: Vec<CurrentTaskIds>,
        warmup_tasks_pending_revocation: Vec<CurrentTaskIds>,
    }

    /// Tasks of one subtopology. Active tasks have the member epoch at which each was assigned.
    pub struct CurrentTaskIds {
        subtopology_id: Arc<str>,
        partitions: Vec<i32>,
    } tagged {
        0 assignment_epochs: Option<Vec<i32>>,
    }
}
