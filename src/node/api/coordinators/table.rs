//! The APIs of groups and transactions: their versions, listeners and handlers.

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AllocateProducerIdsRequest,
    ConsumerGroupHeartbeatRequest, DeleteShareGroupStateRequest, EndTxnRequest,
    FindCoordinatorRequest, HeartbeatRequest, InitProducerIdRequest,
    InitializeShareGroupStateRequest, JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest,
    OffsetFetchRequest, ReadShareGroupStateRequest, ReadShareGroupStateSummaryRequest,
    ShareGroupHeartbeatRequest, SyncGroupRequest, TxnOffsetCommitRequest,
    WriteShareGroupStateRequest,
};

use super::{groups, transactions};
use barnabas_api_common::apis;
use barnabas_api_common::refusals;
use barnabas_api_common::text::specific_error_message;
use barnabas_coordinator::share_state::{
    DeleteState, InitializeState, ReadState, ReadSummary, WriteState,
};
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatRequest;
use barnabas_protocol::messages::txn_markers::WriteTxnMarkersRequest;

/// The subject of these APIs; see [`barnabas_api_common::serve::Refuse`].
pub enum CoordinatorApis {}

apis! {
    CoordinatorApis:
    // request                        key versions roles; handlers
    OffsetCommitRequest                 8 [2..=10] Broker; groups::offsets::commit;
    OffsetFetchRequest                  9 [1..=10] Broker repeatable; groups::offset_fetch::fetch;
    FindCoordinatorRequest             10 [0..=6]  Broker; groups::find_coordinator::find;
    JoinGroupRequest                   11 [0..=9]  Broker; groups::classic::join;
    HeartbeatRequest                   12 [0..=4]  Broker; groups::classic::heartbeat;
    LeaveGroupRequest                  13 [0..=5]  Broker; groups::classic::leave;
    SyncGroupRequest                   14 [0..=5]  Broker; groups::classic::sync;
    InitProducerIdRequest              22 [0..=5]  Broker; transactions::producers::init_producer_id;
    AddPartitionsToTxnRequest          24 [0..=5]  Broker; transactions::lifecycle::add_partitions;
    AddOffsetsToTxnRequest             25 [0..=4]  Broker; transactions::lifecycle::add_offsets;
    EndTxnRequest                      26 [0..=5]  Broker; transactions::lifecycle::end;
    WriteTxnMarkersRequest             27 [1..=2]  Broker; transactions::lifecycle::write_markers;
    TxnOffsetCommitRequest             28 [0..=6]  Broker; transactions::offsets::commit;
    AllocateProducerIdsRequest         67 [0..=0]  Controller; transactions::producers::allocate_producer_ids;
    ConsumerGroupHeartbeatRequest      68 [0..=1]  Broker; groups::consumer::heartbeat;
    ShareGroupHeartbeatRequest         76 [1..=1]  Broker; groups::share::heartbeat;
    InitializeShareGroupStateRequest   83 [0..=0]  Broker; groups::share_state::serve::<InitializeState>;
    ReadShareGroupStateRequest         84 [0..=0]  Broker; groups::share_state::serve::<ReadState>;
    WriteShareGroupStateRequest        85 [0..=1]  Broker; groups::share_state::serve::<WriteState>;
    DeleteShareGroupStateRequest       86 [0..=0]  Broker; groups::share_state::serve::<DeleteState>;
    ReadShareGroupStateSummaryRequest  87 [0..=1]  Broker; groups::share_state::serve::<ReadSummary>;
    StreamsGroupHeartbeatRequest       88 [0..=1]  Broker; groups::streams::heartbeat;
}

refusals! {
    CoordinatorApis:
    HeartbeatRequest;
    LeaveGroupRequest;
    AddOffsetsToTxnRequest;
    EndTxnRequest;
    AllocateProducerIdsRequest;
    ConsumerGroupHeartbeatRequest with specific_error_message;
    ShareGroupHeartbeatRequest with specific_error_message;
}
