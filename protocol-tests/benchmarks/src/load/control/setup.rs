//! The requests with which clients begin, and other rare ones. Each group has one member, which reads
//! from the start. Nothing of a group is stored.

use std::io;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, BrokerId, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, FindCoordinatorResponse, HeartbeatResponse,
    InitProducerIdResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupResponse,
    ListOffsetsRequest, ListOffsetsResponse, MetadataResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, RequestHeader, ResponseHeader,
    SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use protocol_tests::load::frames::{FETCH_VERSION, PRODUCE_VERSION, i16_at, i32_at};
use protocol_tests::load::invalid;
use protocol_tests::wire::{str_bytes, topic_name, with_length_prefix};

use super::topics::Topics;

const HOST: &str = "127.0.0.1";
const UNSUPPORTED_VERSION: i16 = 35;

/// The highest version of each API. librdkafka needs the oldest ones to be listed too.
const VERSIONS: [(ApiKey, i16); 13] = [
    (ApiKey::Produce, PRODUCE_VERSION),
    (ApiKey::Fetch, FETCH_VERSION),
    (ApiKey::ListOffsets, 6),
    (ApiKey::Metadata, 12),
    (ApiKey::OffsetCommit, 8),
    (ApiKey::OffsetFetch, 7),
    (ApiKey::FindCoordinator, 3),
    (ApiKey::JoinGroup, 7),
    (ApiKey::Heartbeat, 4),
    (ApiKey::LeaveGroup, 4),
    (ApiKey::SyncGroup, 4),
    (ApiKey::ApiVersions, 4),
    (ApiKey::InitProducerId, 4),
];

/// Returns the frame of the response.
pub(super) fn respond(topics: &mut Topics, frame: &[u8]) -> io::Result<Vec<u8>> {
    let key = i16_at(frame, 4);
    let version = i16_at(frame, 6);
    let call = Call { frame, version };
    match ApiKey::try_from(key) {
        Ok(ApiKey::ApiVersions) if version > 4 => {
            Call { frame, version: 0 }.encode(&versions().with_error_code(UNSUPPORTED_VERSION))
        }
        Ok(ApiKey::ApiVersions) => call.encode(&versions()),
        Ok(ApiKey::Metadata) => call.encode(&metadata(topics)),
        Ok(ApiKey::CreateTopics) => call.encode(&create(topics, call.decode()?)?),
        Ok(ApiKey::DeleteTopics) => call.encode(&delete(topics, call.decode()?)?),
        Ok(ApiKey::InitProducerId) => {
            call.encode(&InitProducerIdResponse::default().with_producer_id(1.into()))
        }
        Ok(ApiKey::FindCoordinator) => call.encode(
            &FindCoordinatorResponse::default()
                .with_node_id(broker_id(topics.own))
                .with_host(str_bytes(HOST))
                .with_port(topics.ports[topics.own].into()),
        ),
        Ok(ApiKey::JoinGroup) => call.encode(&join(call.decode()?)),
        Ok(ApiKey::SyncGroup) => {
            let own = call.decode::<SyncGroupRequest>()?.assignments.pop();
            let own = own.unwrap_or_default().assignment;
            call.encode(&SyncGroupResponse::default().with_assignment(own))
        }
        Ok(ApiKey::Heartbeat) => call.encode(&HeartbeatResponse::default()),
        Ok(ApiKey::LeaveGroup) => call.encode(&LeaveGroupResponse::default()),
        Ok(ApiKey::OffsetFetch) => call.encode(&no_offsets(call.decode()?)),
        Ok(ApiKey::OffsetCommit) => call.encode(&commit(call.decode()?)),
        Ok(ApiKey::ListOffsets) => call.encode(&start_offsets(call.decode()?)),
        _ => Err(invalid(format!("version {version} of API {key}"))),
    }
}

struct Call<'a> {
    frame: &'a [u8],
    version: i16,
}

impl Call<'_> {
    fn decode<R: Request>(&self) -> io::Result<R> {
        let mut bytes = Bytes::copy_from_slice(&self.frame[4..]);
        RequestHeader::decode(&mut bytes, R::header_version(self.version))
            .and_then(|_| R::decode(&mut bytes, self.version))
            .map_err(invalid)
    }

    fn encode<T: Encodable + HeaderVersion>(&self, response: &T) -> io::Result<Vec<u8>> {
        let mut bytes = BytesMut::new();
        ResponseHeader::default()
            .with_correlation_id(i32_at(self.frame, 8))
            .encode(&mut bytes, T::header_version(self.version))
            .and_then(|()| response.encode(&mut bytes, self.version))
            .map_err(invalid)?;
        Ok(with_length_prefix(&bytes))
    }
}

fn broker_id(index: usize) -> BrokerId {
    BrokerId(i32::try_from(index + 1).expect("a few nodes"))
}

fn versions() -> ApiVersionsResponse {
    let listed = VERSIONS.map(|(key, max)| {
        ApiVersion::default()
            .with_api_key(key as i16)
            .with_max_version(max)
    });
    ApiVersionsResponse::default().with_api_keys(listed.into())
}

fn metadata(topics: &Topics) -> MetadataResponse {
    let brokers = topics.ports.iter().enumerate().map(|(index, port)| {
        MetadataResponseBroker::default()
            .with_node_id(broker_id(index))
            .with_host(str_bytes(HOST))
            .with_port((*port).into())
    });
    let replicas = Vec::from_iter((0..topics.ports.len()).map(broker_id));
    let partition = |index| {
        MetadataResponsePartition::default()
            .with_partition_index(index)
            .with_leader_id(broker_id(topics.leader_of(index)))
            .with_leader_epoch(0)
            .with_replica_nodes(replicas.clone())
            .with_isr_nodes(replicas.clone())
    };
    let listed = topics.names.iter().map(|(name, (id, partitions))| {
        MetadataResponseTopic::default()
            .with_name(Some(topic_name(name)))
            .with_topic_id(*id)
            .with_partitions((0..*partitions).map(partition).collect())
    });
    MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_topics(listed.collect())
}

fn create(topics: &mut Topics, request: CreateTopicsRequest) -> io::Result<CreateTopicsResponse> {
    let mut results = Vec::new();
    for topic in request.topics {
        let id = topics.create(&topic.name, topic.num_partitions)?;
        let result = CreatableTopicResult::default().with_name(topic.name);
        results.push(result.with_topic_id(id));
    }
    Ok(CreateTopicsResponse::default().with_topics(results))
}

fn delete(topics: &mut Topics, request: DeleteTopicsRequest) -> io::Result<DeleteTopicsResponse> {
    let mut results = Vec::new();
    for name in request.topics.into_iter().filter_map(|it| it.name) {
        topics.delete(&name)?;
        results.push(DeletableTopicResult::default().with_name(Some(name)));
    }
    Ok(DeleteTopicsResponse::default().with_responses(results))
}

fn join(request: JoinGroupRequest) -> JoinGroupResponse {
    let protocol = request.protocols.into_iter().next().unwrap_or_default();
    let member = JoinGroupResponseMember::default()
        .with_member_id(str_bytes("only"))
        .with_metadata(protocol.metadata);
    JoinGroupResponse::default()
        .with_generation_id(1)
        .with_protocol_name(Some(protocol.name))
        .with_leader(member.member_id.clone())
        .with_member_id(member.member_id.clone())
        .with_members(vec![member])
}

fn no_offsets(request: OffsetFetchRequest) -> OffsetFetchResponse {
    let topics = request.topics.into_iter().flatten().map(|topic| {
        let partitions = topic.partition_indexes.into_iter().map(|index| {
            OffsetFetchResponsePartition::default()
                .with_partition_index(index)
                .with_committed_offset(-1)
        });
        OffsetFetchResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    OffsetFetchResponse::default().with_topics(topics.collect())
}

fn commit(request: OffsetCommitRequest) -> OffsetCommitResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let indexes = topic.partitions.iter().map(|it| it.partition_index);
        let results =
            indexes.map(|it| OffsetCommitResponsePartition::default().with_partition_index(it));
        OffsetCommitResponseTopic::default()
            .with_partitions(results.collect())
            .with_name(topic.name)
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

fn start_offsets(request: ListOffsetsRequest) -> ListOffsetsResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| {
            ListOffsetsPartitionResponse::default()
                .with_partition_index(it.partition_index)
                .with_offset(0)
        });
        ListOffsetsTopicResponse::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    ListOffsetsResponse::default().with_topics(topics.collect())
}
