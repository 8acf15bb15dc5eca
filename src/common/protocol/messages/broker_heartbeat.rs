//! BrokerHeartbeat: v1 failed log directories (KIP-858) · v2 cordoned log directories (KIP-1066).
//!
//! The tags from 1001 on are ours. With them, the controller asks for the logs that it has to
//! compare before an election, and the broker describes them in its next heartbeat. The controller
//! thus needs no credentials for the listeners of the brokers. In the same way, brokers report
//! whether they can connect to each other.

use super::api::api;
use crate::codec::message;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, TopicId, Uuid};

api!(63 [0..=2] BrokerHeartbeatRequest => BrokerHeartbeatResponse);

message! {
    /// The state of a broker. Null for `cordoned_log_dirs` changes nothing.
    pub struct BrokerHeartbeatRequest {
        broker_id: NodeId = NodeId(0),
        broker_epoch: i64 = -1,
        current_metadata_offset: i64,
        want_fence: bool,
        want_shut_down: bool,
    } tagged {
        [1..] 0 offline_log_dirs: Vec<DirectoryId>,
        [2..] 1 cordoned_log_dirs: Option<Vec<DirectoryId>>,
        1001 describes_logs: bool,
        1002 has_crashed: bool,
        1003 logs: Vec<LogDescription>,
        // The broker has proof that its replicas of these partitions have all committed records.
        1004 complete_logs: Vec<LeaderlessPartition>,
        1005 peer_checks: Vec<PeerCheck>,
    }

    /// The state of the broker according to the controller.
    pub struct BrokerHeartbeatResponse {
        throttle_time_ms: i32,
        error_code: i16,
        is_caught_up: bool,
        is_fenced: bool = true,
        should_shut_down: bool,
    } tagged {
        1001 wanted_logs: Vec<LeaderlessPartition>,
        // The brokers to which the receiver should try to connect.
        1002 suspects: Vec<NodeId>,
        // The brokers on whose evidence the receiver counts as unreachable.
        1003 unreachable_from: Vec<NodeId>,
    }

    /// The last attempt to connect to another broker. `failed_ms` is for how long all have failed.
    pub struct PeerCheck {
        broker_id: NodeId = NodeId(0),
        broker_epoch: i64 = -1,
        is_reached: bool,
        failed_ms: i64,
    }

    /// A partition in an epoch without a leader, during which its logs get no records.
    pub struct LeaderlessPartition {
        topic_id: TopicId = TopicId(Uuid::ZERO),
        index: i32,
        leader_epoch: LeaderEpoch = LeaderEpoch(-1),
    }

    /// A log with the last of its epochs that have records. The end is -1 if the replica is offline.
    pub struct LogDescription {
        partition: LeaderlessPartition,
        start_offset: i64,
        end_offset: i64 = -1,
        last_epochs: Vec<EpochStart>,
    } tagged {
        // The broker has crashed, and this replica has not been in sync since.
        0 is_unconfirmed: bool,
    }

    /// The first offset of a leader epoch.
    pub struct EpochStart {
        epoch: i32,
        offset: i64,
    }
}
