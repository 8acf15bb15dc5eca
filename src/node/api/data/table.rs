//! The APIs that write, read and locate records: their versions, listeners and handlers.

use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeTopicPartitionsRequest, FetchRequest, FetchSnapshotRequest,
    ListOffsetsRequest, MetadataRequest, OffsetForLeaderEpochRequest, ProduceRequest,
};

use super::{fetch, list_offsets, metadata, metadata_log, produce, share};
use barnabas_api_common::apis;
use barnabas_api_common::refusals;
use barnabas_api_common::text::error_message;
use barnabas_protocol::messages::share_acknowledge::ShareAcknowledgeRequest;
use barnabas_protocol::messages::share_fetch::ShareFetchRequest;
use barnabas_protocol::private_apis::VoterMessageRequest;

/// The subject of these APIs; see [`barnabas_api_common::serve::Refuse`].
pub enum DataApis {}

// ApiVersions reports Produce from version 0, because librdkafka infers other capabilities of a
// broker from the lowest version of Produce (KAFKA-18659).
apis! {
    DataApis:
    // request                       key versions                roles; handlers
    ProduceRequest                     0 [3..=13, listed from 0] Broker pipelined; produce::produce;
    FetchRequest                       1 [4..=18]                Both pipelined_if_small; fetch::fetch, metadata_log::fetch;
    ListOffsetsRequest                 2 [1..=11]                Broker; list_offsets::list_offsets;
    MetadataRequest                    3 [0..=13]                Broker; metadata::metadata;
    OffsetForLeaderEpochRequest       23 [2..=4]                 Broker; list_offsets::offset_for_leader_epoch;
    FetchSnapshotRequest              59 [0..=1]                 Controller; metadata_log::fetch_snapshot;
    DescribeClusterRequest            60 [0..=2]                 Both; metadata::describe_cluster;
    DescribeTopicPartitionsRequest    75 [0..=0]                 Broker; metadata::describe_topic_partitions;
    ShareFetchRequest                 78 [1..=2]                 Broker; share::fetch::share_fetch;
    ShareAcknowledgeRequest           79 [1..=2]                 Broker; share::acknowledge::share_acknowledge;
    VoterMessageRequest            16962 [0..=0]                 Controller; metadata_log::voter_message;
}

refusals! {
    DataApis:
    FetchSnapshotRequest;
    DescribeClusterRequest with error_message;
}
