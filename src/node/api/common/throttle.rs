//! Throttles the clients that exceed their quotas. As in Kafka, the response is sent at once and
//! contains the throttle time, and the connection then reads no requests for that time.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnResponse, AddRaftVoterResponse,
    AllocateProducerIdsResponse, AlterConfigsResponse, AlterPartitionReassignmentsResponse,
    AlterPartitionResponse, AlterReplicaLogDirsResponse, AlterShareGroupOffsetsResponse,
    AlterUserScramCredentialsResponse, ApiVersionsResponse, AssignReplicasToDirsResponse,
    BrokerRegistrationResponse, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatResponse,
    ControllerRegistrationResponse, CreateAclsResponse, CreateDelegationTokenResponse,
    CreatePartitionsResponse, CreateTopicsResponse, DeleteAclsResponse, DeleteGroupsResponse,
    DeleteRecordsResponse, DeleteShareGroupOffsetsResponse, DeleteShareGroupStateResponse,
    DeleteTopicsResponse, DescribeAclsResponse, DescribeClientQuotasResponse,
    DescribeClusterResponse, DescribeConfigsResponse, DescribeDelegationTokenResponse,
    DescribeGroupsResponse, DescribeLogDirsResponse, DescribeProducersResponse,
    DescribeQuorumResponse, DescribeShareGroupOffsetsResponse, DescribeTopicPartitionsResponse,
    DescribeTransactionsResponse, DescribeUserScramCredentialsResponse, ElectLeadersResponse,
    EndTxnResponse, EnvelopeResponse, ExpireDelegationTokenResponse, FetchResponse,
    FetchSnapshotResponse, FindCoordinatorResponse, GetTelemetrySubscriptionsResponse,
    HeartbeatResponse, IncrementalAlterConfigsResponse, InitProducerIdResponse,
    InitializeShareGroupStateResponse, JoinGroupResponse, LeaveGroupResponse,
    ListConfigResourcesResponse, ListGroupsResponse, ListOffsetsResponse,
    ListPartitionReassignmentsResponse, ListTransactionsResponse, MetadataResponse,
    OffsetCommitResponse, OffsetDeleteResponse, OffsetFetchResponse, OffsetForLeaderEpochResponse,
    PushTelemetryResponse, ReadShareGroupStateResponse, ReadShareGroupStateSummaryResponse,
    RemoveRaftVoterResponse, RenewDelegationTokenResponse, SaslAuthenticateResponse,
    SaslHandshakeResponse, ShareGroupDescribeResponse, ShareGroupHeartbeatResponse,
    StreamsGroupTopologyDescriptionUpdateResponse, SyncGroupResponse, TxnOffsetCommitResponse,
    UnregisterBrokerResponse, UnregisterControllerResponse, UpdateFeaturesResponse,
    WriteShareGroupStateResponse, WriteTxnMarkersResponse,
};
use kafka_protocol::messages::{AlterClientQuotasResponse, ProduceRequest};
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;

use super::summary::RequestSummary;
use barnabas_base::logging::debug;
use barnabas_os::clock;
use barnabas_os::two_queues::TimeMeter;
use barnabas_protocol::fetch::FetchResponseFrame;
use barnabas_protocol::messages::broker_heartbeat::BrokerHeartbeatResponse;
use barnabas_protocol::messages::share_acknowledge::ShareAcknowledgeResponse;
use barnabas_protocol::messages::streams_describe::StreamsGroupDescribeResponse;
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatResponse;
use barnabas_protocol::private_apis::MirrorRecordsRequest;
use barnabas_protocol::private_apis::PrivateResponse;
use barnabas_protocol::produce::ProduceResponseFrame;
use barnabas_protocol::share_fetch_frame::ShareFetchFrame;
use barnabas_protocol::simple_fetch::SimpleFetchResponse;
use barnabas_security::quota::clients::{ClientQuotas, THROTTLING_MAX};
use barnabas_security::quota::mutations::MutationQuota;
use barnabas_security::session::Session;

const LOGGER: &str = "barnabas::api::throttle";

/// A response that may carry a throttle time.
pub trait ThrottledResponse {
    /// The field for the throttle time in milliseconds, if the response has one.
    fn throttle_time_ms(&mut self) -> Option<&mut i32>;
}

macro_rules! with_throttle_time {
    ($($response:ident)+) => { $(
        impl ThrottledResponse for $response {
            fn throttle_time_ms(&mut self) -> Option<&mut i32> {
                Some(&mut self.throttle_time_ms)
            }
        }
    )+ };
}

macro_rules! without_throttle_time {
    ($($response:ident)+) => { $(
        impl ThrottledResponse for $response {
            fn throttle_time_ms(&mut self) -> Option<&mut i32> {
                None
            }
        }
    )+ };
}

with_throttle_time! {
    AlterShareGroupOffsetsResponse DeleteShareGroupOffsetsResponse DescribeShareGroupOffsetsResponse
    ShareGroupDescribeResponse ShareGroupHeartbeatResponse
    StreamsGroupDescribeResponse StreamsGroupHeartbeatResponse
    StreamsGroupTopologyDescriptionUpdateResponse
    AlterClientQuotasResponse
    AlterConfigsResponse AlterPartitionReassignmentsResponse AlterReplicaLogDirsResponse
    ApiVersionsResponse ConsumerGroupDescribeResponse ConsumerGroupHeartbeatResponse
    CreateAclsResponse CreatePartitionsResponse CreateTopicsResponse DeleteAclsResponse
    DeleteGroupsResponse DeleteRecordsResponse DeleteTopicsResponse DescribeAclsResponse
    DescribeClientQuotasResponse DescribeClusterResponse DescribeConfigsResponse
    DescribeGroupsResponse DescribeLogDirsResponse DescribeProducersResponse
    DescribeTopicPartitionsResponse DescribeUserScramCredentialsResponse ElectLeadersResponse
    FindCoordinatorResponse HeartbeatResponse IncrementalAlterConfigsResponse
    InitProducerIdResponse JoinGroupResponse LeaveGroupResponse ListConfigResourcesResponse
    ListGroupsResponse ListOffsetsResponse ListPartitionReassignmentsResponse MetadataResponse
    OffsetCommitResponse OffsetDeleteResponse OffsetFetchResponse OffsetForLeaderEpochResponse
    SyncGroupResponse UnregisterBrokerResponse UpdateFeaturesResponse
    AddRaftVoterResponse RemoveRaftVoterResponse ShareAcknowledgeResponse
    AllocateProducerIdsResponse AlterPartitionResponse AssignReplicasToDirsResponse
    BrokerHeartbeatResponse BrokerRegistrationResponse ControllerRegistrationResponse
    FetchResponse FetchSnapshotResponse AddPartitionsToTxnResponse AddOffsetsToTxnResponse
    EndTxnResponse TxnOffsetCommitResponse DescribeTransactionsResponse ListTransactionsResponse
    AlterUserScramCredentialsResponse CreateDelegationTokenResponse DescribeDelegationTokenResponse
    ExpireDelegationTokenResponse RenewDelegationTokenResponse
    GetTelemetrySubscriptionsResponse PushTelemetryResponse UnregisterControllerResponse
}

without_throttle_time! {
    DescribeQuorumResponse SaslAuthenticateResponse SaslHandshakeResponse
    EnvelopeResponse PrivateResponse WriteTxnMarkersResponse
    InitializeShareGroupStateResponse ReadShareGroupStateResponse WriteShareGroupStateResponse
    DeleteShareGroupStateResponse ReadShareGroupStateSummaryResponse
}

impl ThrottledResponse for ProduceResponseFrame {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        Some(&mut self.0.throttle_time_ms)
    }
}

impl ThrottledResponse for FetchResponseFrame {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        Some(&mut self.response.throttle_time_ms)
    }
}

impl ThrottledResponse for ShareFetchFrame {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        Some(&mut self.response.throttle_time_ms)
    }
}

/// Clients with a quota never get this response.
impl ThrottledResponse for SimpleFetchResponse {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        None
    }
}

/// Applies the quotas of a client to one of its requests. The longest of their delays applies.
pub struct ClientThrottle {
    quotas: ClientQuotas,
    session: Arc<Session>,
    progress: Mutex<Progress>,
}

/// The state of the quota accounting for one request.
#[derive(Default)]
struct Progress {
    /// The part of the request's time that its quota has counted.
    counted_time: Duration,
    /// The delay that the bytes of a Produce request have caused.
    produce_delay: Duration,
    /// Whether neither the time of the request nor the bytes of its response count.
    is_exempt: bool,
    /// Whether a Fetch response may have records, and therefore gets no throttle time.
    is_fetch_admitted: bool,
}

impl ClientThrottle {
    pub fn new(quotas: ClientQuotas, session: Arc<Session>) -> Self {
        Self {
            quotas,
            session,
            progress: Mutex::default(),
        }
    }

    /// Whether the time of the request must be measured.
    pub(crate) fn is_timed(&self) -> bool {
        self.quotas.limits_request_time()
    }

    /// Exempts the request from all quotas but that of produced bytes.
    pub fn exempt(&self) {
        self.progress.lock().is_exempt = true;
    }

    pub fn mutation_quota(&self, is_strict: bool) -> MutationQuota {
        if self.progress.lock().is_exempt {
            MutationQuota::default()
        } else {
            self.quotas.mutation_quota(is_strict)
        }
    }

    /// The most bytes of records that a Fetch response may have.
    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
    pub fn fetch_bytes_max(&self) -> i32 {
        if self.progress.lock().is_exempt {
            i32::MAX
        } else {
            self.quotas.fetch_bytes_max() as i32
        }
    }

    /// Decides whether a Fetch response may carry `bytes` of records. If not, returns the throttle
    /// time. Otherwise marks the fetch as admitted, so that its bytes are counted when it ends.
    pub fn hold_back_records(&self, bytes: usize) -> Option<i32> {
        let mut progress = self.progress.lock();
        if progress.is_exempt {
            return None;
        }
        let now = clock::now();
        let of_time = self.quotas.record_time(now, Duration::ZERO);
        let millis = throttle_time_ms(self.quotas.fetch_delay(now, bytes).max(of_time));
        progress.is_fetch_admitted = millis == 0;
        (millis > 0).then_some(millis)
    }

    /// Counts a request whose handler has returned. Its response may still wait, and later requests
    /// of the connection must not be executed meanwhile if its bytes have exceeded the quota.
    pub(crate) fn request_executed(&self, summary: &RequestSummary) {
        let mut progress = self.progress.lock();
        self.count_time(&mut progress, summary);
        if [ProduceRequest::KEY, MirrorRecordsRequest::KEY].contains(&summary.api_key) {
            progress.produce_delay = self.quotas.record_produced(clock::now(), summary.bytes_in);
            self.pause(throttle_time_ms(progress.produce_delay));
        }
    }

    /// Sets the throttle time of a response, and pauses the connection. The handler or the
    /// controller may have set a throttle time already. Returns that time in milliseconds.
    pub(crate) fn response_ready(&self, summary: &RequestSummary, field: Option<&mut i32>) -> u32 {
        let mut progress = self.progress.lock();
        if progress.is_fetch_admitted {
            return 0;
        }
        let delay = self.count_time(&mut progress, summary);
        let mut millis = throttle_time_ms(delay.max(progress.produce_delay));
        if let Some(field) = field {
            millis = millis.max(*field);
            *field = millis;
        }
        if millis > 0 {
            let Session {
                listener,
                peer,
                principal,
                ..
            } = &*self.session;
            let user = principal.name();
            let api_key = summary.api_key;
            debug!(%listener, %peer, user, api_key, millis, "a client is throttled");
            self.pause(millis);
        }
        millis.max(0).unsigned_abs()
    }

    /// Counts what the response has cost.
    pub(crate) fn request_ended(&self, summary: &RequestSummary) {
        let mut progress = self.progress.lock();
        self.count_time(&mut progress, summary);
        if progress.is_fetch_admitted {
            self.quotas.record_fetched(clock::now(), summary.bytes_out);
        }
    }

    /// Charges the request quota for the time that was not charged yet, and returns the delay.
    fn count_time(&self, progress: &mut Progress, summary: &RequestSummary) -> Duration {
        if progress.is_exempt || !self.is_timed() {
            return Duration::ZERO;
        }
        let counted = std::mem::replace(&mut progress.counted_time, summary.busy);
        self.quotas
            .record_time(clock::now(), summary.busy - counted)
    }

    /// Makes the connection read no requests for this time.
    fn pause(&self, millis: i32) {
        let millis = millis.min(throttle_time_ms(THROTTLING_MAX));
        self.session.read_pause.set_ms(millis.unsigned_abs());
    }
}

/// Counts the time that the request has taken on another thread.
impl TimeMeter for ClientThrottle {
    fn count(&self, time: Duration) {
        if self.is_timed() && !self.progress.lock().is_exempt {
            self.quotas.record_time(clock::now(), time);
        }
    }
}

/// Rounds a delay up, so that a client that has waited for it is within its quota.
pub fn throttle_time_ms(delay: Duration) -> i32 {
    i32::try_from(delay.as_nanos().div_ceil(1_000_000)).unwrap_or(i32::MAX)
}
