//! Where each response has its error codes, so that metrics can count them and the console can
//! explain them.

// The imports by name replace the responses that `barnabas_protocol` declares itself.
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use barnabas_base::TopicId;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::fetch::FetchResponseFrame;
use barnabas_protocol::messages::broker_heartbeat::BrokerHeartbeatResponse;
use barnabas_protocol::messages::share_acknowledge::ShareAcknowledgeResponse;
use barnabas_protocol::messages::share_fetch::ShareFetchResponse;
use barnabas_protocol::messages::streams_describe::StreamsGroupDescribeResponse;
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatResponse;
use barnabas_protocol::private_apis::PrivateResponse;
use barnabas_protocol::produce::ProduceResponseFrame;
use barnabas_protocol::share_fetch_frame::ShareFetchFrame;
use barnabas_protocol::simple_fetch::SimpleFetchResponse;

/// A response with error codes.
pub trait ResponseErrors {
    /// Calls `visit` with each error: of the response, its topics and its partitions.
    fn visit_errors(&self, visit: &mut dyn FnMut(&ResponseError<'_>));
}

/// An error code other than NONE, with the topic, group and message that the response has for it.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct ResponseError<'a> {
    pub code: i16,
    pub(crate) topic: Option<&'a str>,
    pub(crate) topic_id: Option<TopicId>,
    pub(crate) group: Option<&'a str>,
    pub(crate) message: Option<&'a str>,
}

impl ResponseError<'_> {
    pub(crate) fn new(code: i16) -> Self {
        Self {
            code,
            ..Self::default()
        }
    }
}

/// The errors of entries that are encoded already, each with the number of its repetitions.
#[derive(Default)]
pub(crate) struct KeptErrors(Vec<(KeptError, usize)>);

/// An owned copy of a `ResponseError`.
struct KeptError {
    code: i16,
    topic_id: Option<TopicId>,
    /// The topic, the group and the message.
    texts: [Option<Box<str>>; 3],
}

impl KeptError {
    fn as_error(&self) -> ResponseError<'_> {
        let [topic, group, message] = self.texts.each_ref().map(Option::as_deref);
        ResponseError {
            code: self.code,
            topic,
            topic_id: self.topic_id,
            group,
            message,
        }
    }
}

impl KeptErrors {
    pub(crate) fn push(&mut self, error: &ResponseError<'_>) {
        if let Some((_, count)) = self.0.last_mut().filter(|it| it.0.as_error() == *error) {
            *count += 1;
            return;
        }
        let kept = KeptError {
            code: error.code,
            topic_id: error.topic_id,
            texts: [error.topic, error.group, error.message].map(|it| it.map(Box::from)),
        };
        self.0.push((kept, 1));
    }
}

impl ResponseErrors for KeptErrors {
    fn visit_errors(&self, visit: &mut dyn FnMut(&ResponseError<'_>)) {
        for (kept, count) in &self.0 {
            (0..*count).for_each(|_| visit(&kept.as_error()));
        }
    }
}

/// A field that explains an error. Its type decides what it is.
trait Detail {
    fn add_to<'a>(&'a self, error: &mut ResponseError<'a>);
}

/// Implements `Detail` for each type. The closure stores the field in the error.
macro_rules! details {
    ($($kind:ty: |$field:ident, $error:ident| $body:expr;)+) => { $(
        impl Detail for $kind {
            fn add_to<'a>(&'a self, $error: &mut ResponseError<'a>) {
                let $field = self;
                $body;
            }
        }
    )+ };
}

details! {
    TopicName: |name, error| error.topic = Some(name.as_str());
    Option<TopicName>: |name, error| error.topic = name.as_ref().map(|it| it.as_str());
    TopicId: |id, error| error.topic_id = Some(*id);
    uuid::Uuid: |id, error| error.topic_id = Some(TopicId((*id).into()));
    GroupId: |id, error| error.group = Some(id.as_str());
    Option<StrBytes>: |message, error| error.message = message.as_deref();
    Option<String>: |message, error| error.message = message.as_deref();
    // The name of a resource of any kind.
    StrBytes: |name, error| match ErrorCode::from_code(error.code) {
        Some(ErrorCode::GroupAuthorizationFailed) => error.group = Some(name.as_str()),
        Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::UnknownTopicOrPartition) => {
            error.topic = Some(name.as_str());
        }
        Some(_) | None => {}
    };
}

/// Calls `$visit` with each non-zero error code at a path such as
/// `topics[name].partitions.error_code`, by looping over each list on the path. The fields in
/// brackets are added to the error as a `Detail`. `$outer` collects those of the enclosing lists.
macro_rules! visit_path {
    ($visit:ident, $owner:ident, ($($outer:expr,)*), $code:ident $([$($detail:ident)+])?) => {
        if $owner.$code != 0 {
            let error = &mut ResponseError::new($owner.$code);
            $(Detail::add_to($outer, error);)*
            $($(Detail::add_to(&$owner.$detail, error);)+)?
            $visit(error);
        }
    };
    ($visit:ident, $owner:ident, ($($outer:expr,)*),
        $list:ident $([$($detail:ident)+])? . $($rest:tt)+) => {
        for item in &$owner.$list {
            visit_path!($visit, item, ($($outer,)* $($(&item.$detail,)+)?), $($rest)+);
        }
    };
}

/// Implements `ResponseErrors` for each response from the paths to its error codes, in the syntax
/// of `visit_path`.
macro_rules! error_paths {
    ($($response:ident: $($($field:ident $([$($detail:ident)+])?).+),+;)+) => { $(
        impl ResponseErrors for $response {
            fn visit_errors(&self, visit: &mut dyn FnMut(&ResponseError<'_>)) {
                $(visit_path!(visit, self, (), $($field $([$($detail)+])?).+);)+
            }
        }
    )+ };
}

// The messages about options of nodes, credentials and ACLs are omitted, since they may repeat secrets
// or the names of other resources.
error_paths! {
    AddOffsetsToTxnResponse: error_code;
    AddPartitionsToTxnResponse: error_code,
        results_by_topic_v3_and_below[name].results_by_partition.partition_error_code,
        results_by_transaction.topic_results.results_by_partition.partition_error_code;
    AddRaftVoterResponse: error_code;
    AllocateProducerIdsResponse: error_code;
    AlterClientQuotasResponse: entries.error_code;
    AlterConfigsResponse: responses[resource_name].error_code;
    AlterPartitionResponse: error_code, topics.partitions.error_code;
    AlterPartitionReassignmentsResponse: error_code,
        responses[name].partitions.error_code[error_message];
    AlterReplicaLogDirsResponse: results.partitions.error_code;
    AlterShareGroupOffsetsResponse: error_code[error_message],
        responses[topic_name].partitions.error_code[error_message];
    AlterUserScramCredentialsResponse: results.error_code;
    ApiVersionsResponse: error_code;
    AssignReplicasToDirsResponse: error_code, directories.topics.partitions.error_code;
    BrokerHeartbeatResponse: error_code;
    BrokerRegistrationResponse: error_code;
    ConsumerGroupDescribeResponse: groups[group_id].error_code;
    ConsumerGroupHeartbeatResponse: error_code[error_message];
    ControllerRegistrationResponse: error_code;
    CreateAclsResponse: results.error_code;
    CreateDelegationTokenResponse: error_code;
    CreatePartitionsResponse: results[name].error_code[error_message];
    CreateTopicsResponse: topics[name].error_code[error_message];
    DeleteAclsResponse: filter_results.error_code, filter_results.matching_acls.error_code;
    DeleteGroupsResponse: results[group_id].error_code;
    DeleteRecordsResponse: topics[name].partitions.error_code;
    DeleteShareGroupOffsetsResponse: error_code, responses[topic_name].error_code;
    DeleteShareGroupStateResponse: results.partitions.error_code;
    DeleteTopicsResponse: responses[name topic_id].error_code[error_message];
    DescribeAclsResponse: error_code;
    DescribeClientQuotasResponse: error_code;
    DescribeClusterResponse: error_code;
    DescribeConfigsResponse: results[resource_name].error_code;
    DescribeDelegationTokenResponse: error_code;
    DescribeGroupsResponse: groups[group_id].error_code;
    DescribeLogDirsResponse: error_code, results.error_code;
    DescribeProducersResponse: topics[name].partitions.error_code;
    DescribeQuorumResponse: error_code, topics.partitions.error_code;
    DescribeShareGroupOffsetsResponse: groups.error_code, groups.topics.partitions.error_code;
    DescribeTopicPartitionsResponse: topics[name].error_code, topics[name].partitions.error_code;
    DescribeTransactionsResponse: transaction_states.error_code;
    DescribeUserScramCredentialsResponse: error_code, results.error_code;
    ElectLeadersResponse: error_code, replica_election_results[topic].partition_result.error_code;
    EndTxnResponse: error_code;
    EnvelopeResponse: error_code;
    ExpireDelegationTokenResponse: error_code;
    FetchResponse: error_code, responses[topic topic_id].partitions.error_code;
    FetchSnapshotResponse: error_code, topics.partitions.error_code;
    FindCoordinatorResponse: error_code, coordinators[key].error_code;
    GetTelemetrySubscriptionsResponse: error_code;
    HeartbeatResponse: error_code;
    IncrementalAlterConfigsResponse: responses[resource_name].error_code;
    InitProducerIdResponse: error_code;
    InitializeShareGroupStateResponse: results.partitions.error_code;
    JoinGroupResponse: error_code;
    LeaveGroupResponse: error_code, members.error_code;
    ListConfigResourcesResponse: error_code;
    ListGroupsResponse: error_code;
    ListOffsetsResponse: topics[name].partitions.error_code;
    ListPartitionReassignmentsResponse: error_code;
    ListTransactionsResponse: error_code;
    MetadataResponse: error_code,
        topics[name topic_id].error_code,
        topics[name topic_id].partitions.error_code;
    OffsetCommitResponse: topics[name topic_id].partitions.error_code;
    OffsetDeleteResponse: error_code, topics[name].partitions.error_code;
    OffsetFetchResponse: error_code,
        groups[group_id].error_code,
        topics[name].partitions.error_code,
        groups[group_id].topics[name topic_id].partitions.error_code;
    OffsetForLeaderEpochResponse: topics[topic].partitions.error_code;
    PrivateResponse: error_code;
    ProduceResponse: responses[name topic_id].partition_responses.error_code[error_message];
    PushTelemetryResponse: error_code;
    ReadShareGroupStateResponse: results.partitions.error_code;
    ReadShareGroupStateSummaryResponse: results.partitions.error_code;
    RemoveRaftVoterResponse: error_code;
    RenewDelegationTokenResponse: error_code;
    SaslAuthenticateResponse: error_code;
    SaslHandshakeResponse: error_code;
    ShareAcknowledgeResponse: error_code[error_message],
        responses[topic_id].partitions.error_code[error_message];
    ShareFetchResponse: error_code[error_message],
        responses[topic_id].partitions.error_code[error_message],
        responses[topic_id].partitions.acknowledge_error_code;
    ShareGroupDescribeResponse: groups[group_id].error_code;
    ShareGroupHeartbeatResponse: error_code[error_message];
    StreamsGroupDescribeResponse: groups.error_code;
    StreamsGroupHeartbeatResponse: error_code[error_message];
    StreamsGroupTopologyDescriptionUpdateResponse: error_code;
    SyncGroupResponse: error_code;
    TxnOffsetCommitResponse: topics[name topic_id].partitions.error_code;
    UnregisterBrokerResponse: error_code;
    UnregisterControllerResponse: error_code;
    UpdateFeaturesResponse: error_code, results.error_code;
    WriteShareGroupStateResponse: results.partitions.error_code;
    WriteTxnMarkersResponse: markers.topics.partitions.error_code;
}

impl ResponseErrors for ProduceResponseFrame {
    fn visit_errors(&self, visit: &mut dyn FnMut(&ResponseError<'_>)) {
        self.0.visit_errors(visit);
    }
}

impl ResponseErrors for FetchResponseFrame {
    fn visit_errors(&self, visit: &mut dyn FnMut(&ResponseError<'_>)) {
        self.response.visit_errors(visit);
    }
}

impl ResponseErrors for ShareFetchFrame {
    fn visit_errors(&self, visit: &mut dyn FnMut(&ResponseError<'_>)) {
        self.response.visit_errors(visit);
    }
}

impl ResponseErrors for SimpleFetchResponse {
    fn visit_errors(&self, _: &mut dyn FnMut(&ResponseError<'_>)) {}
}
