//! Every API version that the broker lists in ApiVersions gets a response that can be decoded.

use std::collections::BTreeMap;

use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::probes::newer;
use protocol_tests::quotas::alteration;
use protocol_tests::share::start_offset_and_lag;
use protocol_tests::share::{call_acknowledge, call_fetch};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wire::{
    Connection, api_versions, create_topics, fetch, group_id, list_offsets, metadata, produce,
    raw_frame, str_bytes, topic_name,
};

type SendRequest = Box<dyn Fn(&mut Connection, i16)>;

/// For each API key, the lowest supported version and a function that sends a request.
type RequestsByApi = BTreeMap<i16, (i16, SendRequest)>;

fn add_request<R: Request + 'static>(
    requests: &mut RequestsByApi,
    lowest_version: i16,
    build_request: impl Fn(i16) -> R + 'static,
) {
    let ask = move |client: &mut Connection, version: i16| {
        if newer::is_newer(R::KEY, version) {
            return newer::check_version(client, R::KEY, version);
        }
        client.call(version, &build_request(version));
    };
    requests.insert(R::KEY, (lowest_version, Box::new(ask)));
}

#[test]
fn every_listed_api_version_gets_a_valid_response() {
    let (broker, _) = MetricsEndpoint::start(&[]);
    let mut client = Connection::open(&broker);
    let topic_id = client.create_topic("t", 1);
    assert_eq!(client.produce("t", -1, &[b"one"]), 0);

    let mut requests = RequestsByApi::new();
    add_data_requests(&mut requests, topic_id);
    add_topic_requests(&mut requests, topic_id);
    add_config_requests(&mut requests);
    add_cluster_requests(&mut requests);
    add_classic_group_requests(&mut requests);
    add_consumer_group_requests(&mut requests);
    add_share_session_requests(&mut requests);
    add_share_group_requests(&mut requests);
    add_share_state_requests(&mut requests);
    add_offset_requests(&mut requests);
    let producer = TransactionalProducer::init(&mut client, "writer", TransactionVersion::V1);
    add_transaction_requests(&mut requests, producer.id);
    add_security_requests(&mut requests);
    add_credential_requests(&mut requests);
    add_request(&mut requests, 0, |_| {
        GetTelemetrySubscriptionsRequest::default()
    });
    add_request(&mut requests, 0, |_| PushTelemetryRequest::default());

    let listed = client.call(0, &ApiVersionsRequest::default()).api_keys;
    for row in &listed {
        let key = row.api_key;
        let ask_newer = move |client: &mut Connection, it| newer::check_version(client, key, it);
        let (lowest, ask) = requests
            .remove(&key)
            .unwrap_or_else(|| (0, Box::new(ask_newer)));
        for version in row.min_version.max(lowest)..=row.max_version {
            println!("API {} version {version}", row.api_key);
            ask(&mut client, version);
        }
    }
    assert!(
        requests.is_empty(),
        "missing in ApiVersions: {:?}",
        requests.keys()
    );
}

fn add_share_session_requests(requests: &mut RequestsByApi) {
    let fetch = |client: &mut Connection, version| {
        let flags = (version == 2).then_some([false; 2]);
        call_fetch(client, &ShareFetchRequest::default(), flags).unwrap();
    };
    requests.insert(ShareFetchRequest::KEY, (1, Box::new(fetch)));
    let acknowledge = |client: &mut Connection, version| {
        let renews = (version == 2).then_some(false);
        call_acknowledge(client, &ShareAcknowledgeRequest::default(), renews).unwrap();
    };
    requests.insert(ShareAcknowledgeRequest::KEY, (1, Box::new(acknowledge)));
}

/// Without topics, all versions of these APIs have the same bytes.
fn add_share_state_requests(requests: &mut RequestsByApi) {
    for key in InitializeShareGroupStateRequest::KEY..=ReadShareGroupStateSummaryRequest::KEY {
        let ask = move |client: &mut Connection, version| {
            client
                .send(&raw_frame(key, version, true, b"\x02g\x01\0"))
                .unwrap();
            let response = client.receive().unwrap().unwrap();
            assert_eq!(response[4..], [0, 1, 0]);
        };
        requests.insert(key, (0, Box::new(ask)));
    }
}

fn add_data_requests(requests: &mut RequestsByApi, topic_id: uuid::Uuid) {
    add_request(requests, 3, move |version| {
        let mut request = produce("t", -1, &[b"more"]);
        if version >= 13 {
            request.topic_data[0].name = Default::default();
            request.topic_data[0].topic_id = topic_id;
        }
        request
    });
    add_request(requests, 4, move |version| {
        let mut request = fetch("t", 0);
        if version >= 13 {
            request.topics[0].topic = Default::default();
            request.topics[0].topic_id = topic_id;
        }
        if version < 12 {
            request.topics[0].partitions[0].last_fetched_epoch = -1;
        }
        request
    });
    add_request(requests, 1, |_| list_offsets("t", 0, -1));
    add_request(requests, 2, |_| {
        let partition = offset_for_leader_epoch_request::OffsetForLeaderPartition::default();
        let topic = offset_for_leader_epoch_request::OffsetForLeaderTopic::default()
            .with_topic(topic_name("t"))
            .with_partitions(vec![partition]);
        OffsetForLeaderEpochRequest::default().with_topics(vec![topic])
    });
    add_request(requests, 0, |_| {
        let partition = delete_records_request::DeleteRecordsPartition::default();
        let topic = delete_records_request::DeleteRecordsTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![partition]);
        DeleteRecordsRequest::default().with_topics(vec![topic])
    });
    add_request(requests, 0, |_| {
        InitProducerIdRequest::default().with_transaction_timeout_ms(60_000)
    });
    add_request(requests, 0, |_| {
        let topic = describe_producers_request::TopicRequest::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(vec![0, 7]);
        DescribeProducersRequest::default().with_topics(vec![topic])
    });
}

fn add_topic_requests(requests: &mut RequestsByApi, topic_id: uuid::Uuid) {
    add_request(requests, 0, |version| {
        let mut request = metadata("t");
        request.allow_auto_topic_creation = version < 4;
        request
    });
    add_request(requests, 2, |version| {
        create_topics(&format!("made-{version}"), 1)
    });
    add_request(requests, 1, move |version| {
        let request = DeleteTopicsRequest::default().with_timeout_ms(5_000);
        if version < 6 {
            return request.with_topic_names(vec![topic_name("made-2"), topic_name("nobody")]);
        }
        let named = delete_topics_request::DeleteTopicState::default()
            .with_name(Some(topic_name("made-3")));
        let unknown = delete_topics_request::DeleteTopicState::default()
            .with_name(None)
            .with_topic_id(uuid::Uuid::from_u128(topic_id.as_u128() ^ 1));
        request.with_topics(vec![named, unknown])
    });
    add_request(requests, 0, |_| {
        let topic = |name, count| {
            create_partitions_request::CreatePartitionsTopic::default()
                .with_name(topic_name(name))
                .with_count(count)
                .with_assignments(None)
        };
        CreatePartitionsRequest::default()
            .with_topics(vec![topic("made-7", 2), topic("nobody", 2)])
            .with_timeout_ms(5_000)
            .with_validate_only(true)
    });
    add_request(requests, 0, |_| {
        let topic = |name| {
            describe_topic_partitions_request::TopicRequest::default().with_name(topic_name(name))
        };
        DescribeTopicPartitionsRequest::default()
            .with_topics(vec![topic("t"), topic("nobody")])
            .with_response_partition_limit(10)
            .with_cursor(None)
    });
}

fn add_config_requests(requests: &mut RequestsByApi) {
    add_request(requests, 1, |_| {
        let resource = |kind, name| {
            describe_configs_request::DescribeConfigsResource::default()
                .with_resource_type(kind)
                .with_resource_name(str_bytes(name))
                .with_configuration_keys(None)
        };
        let topics = [resource(2, "t"), resource(2, "nobody")];
        let brokers = [resource(4, "1"), resource(4, ""), resource(8, "1")];
        let others = [resource(16, "m"), resource(32, "g")];
        DescribeConfigsRequest::default()
            .with_resources([&topics[..], &brokers, &others].concat())
            .with_include_synonyms(true)
    });
    add_request(requests, 0, |_| {
        let resource = |name| {
            alter_configs_request::AlterConfigsResource::default()
                .with_resource_type(2)
                .with_resource_name(str_bytes(name))
        };
        AlterConfigsRequest::default().with_resources(vec![resource("t"), resource("nobody")])
    });
    add_request(requests, 0, |_| {
        let resource = |name| {
            incremental_alter_configs_request::AlterConfigsResource::default()
                .with_resource_type(2)
                .with_resource_name(str_bytes(name))
        };
        IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource("t"), resource("nobody")])
    });
    add_request(requests, 0, |_| ListConfigResourcesRequest::default());
}

fn add_cluster_requests(requests: &mut RequestsByApi) {
    add_request(requests, 0, |version| {
        if version < 3 {
            ApiVersionsRequest::default()
        } else {
            api_versions()
        }
    });
    add_request(requests, 0, |_| DescribeClusterRequest::default());
    add_request(requests, 1, |_| {
        let topic = alter_replica_log_dirs_request::AlterReplicaLogDirTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![0]);
        let dir = alter_replica_log_dirs_request::AlterReplicaLogDir::default()
            .with_path(str_bytes("/nowhere"))
            .with_topics(vec![topic]);
        AlterReplicaLogDirsRequest::default().with_dirs(vec![dir])
    });
    add_request(requests, 1, |_| {
        DescribeLogDirsRequest::default().with_topics(None)
    });
    add_request(requests, 0, |_| {
        ElectLeadersRequest::default()
            .with_topic_partitions(None)
            .with_timeout_ms(5_000)
    });
    add_request(requests, 0, |_| {
        let partition = alter_partition_reassignments_request::ReassignablePartition::default()
            .with_replicas(None);
        let topic = alter_partition_reassignments_request::ReassignableTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![partition]);
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
    });
    add_request(requests, 0, |_| {
        ListPartitionReassignmentsRequest::default().with_topics(None)
    });
    add_request(requests, 0, |_| {
        let partition = describe_quorum_request::PartitionData::default();
        let topic = describe_quorum_request::TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![partition]);
        DescribeQuorumRequest::default().with_topics(vec![topic])
    });
    add_request(requests, 0, |version| {
        let mut update = update_features_request::FeatureUpdateKey::default()
            .with_feature(str_bytes("group.version"))
            .with_max_version_level(1);
        if version >= 1 {
            update.upgrade_type = 1;
        }
        UpdateFeaturesRequest::default()
            .with_feature_updates(vec![update])
            .with_timeout_ms(5_000)
    });
    add_request(requests, 0, |_| {
        UnregisterBrokerRequest::default().with_broker_id(BrokerId(77))
    });
    add_request(requests, 0, |_| AddRaftVoterRequest::default());
    add_request(requests, 0, |_| RemoveRaftVoterRequest::default());
}

fn add_classic_group_requests(requests: &mut RequestsByApi) {
    add_request(requests, 0, |version| {
        let request = FindCoordinatorRequest::default();
        match version {
            4.. => request.with_coordinator_keys(vec![str_bytes("one"), str_bytes("two")]),
            _ => request.with_key(str_bytes("one")),
        }
    });
    add_request(requests, 0, |version| {
        let protocol = join_group_request::JoinGroupRequestProtocol::default()
            .with_name(str_bytes("range"))
            .with_metadata(vec![1, 2, 3].into());
        let mut request = JoinGroupRequest::default()
            // Each version uses its own group, so that the member does not wait for others.
            .with_group_id(group_id(&format!("joined in v{version}")))
            .with_session_timeout_ms(6_000)
            .with_protocol_type(str_bytes("consumer"))
            .with_protocols(vec![protocol]);
        if version >= 1 {
            request.rebalance_timeout_ms = 6_000;
        }
        if version >= 5 {
            request.group_instance_id = Some(str_bytes("instance"));
        }
        request
    });
    add_request(requests, 0, |version| {
        let mut request = SyncGroupRequest::default()
            .with_group_id(group_id("one"))
            .with_member_id(str_bytes("nobody"));
        if version >= 5 {
            request.protocol_type = Some(str_bytes("consumer"));
            request.protocol_name = Some(str_bytes("range"));
        }
        request
    });
    add_request(requests, 0, |_| {
        HeartbeatRequest::default()
            .with_group_id(group_id("one"))
            .with_member_id(str_bytes("nobody"))
    });
    add_request(requests, 0, |version| {
        let request = LeaveGroupRequest::default().with_group_id(group_id("one"));
        let member =
            leave_group_request::MemberIdentity::default().with_member_id(str_bytes("nobody"));
        match version {
            3.. => request.with_members(vec![member]),
            _ => request.with_member_id(str_bytes("nobody")),
        }
    });
    add_request(requests, 0, |version| {
        let mut request = DescribeGroupsRequest::default()
            .with_groups(vec![group_id("joined in v0"), group_id("x")]);
        request.include_authorized_operations = version >= 3;
        request
    });
    add_request(requests, 0, |_| ListGroupsRequest::default());
    add_request(requests, 0, |_| {
        DeleteGroupsRequest::default()
            .with_groups_names(vec![group_id("x"), group_id("joined in v0")])
    });
}

fn add_consumer_group_requests(requests: &mut RequestsByApi) {
    add_request(requests, 0, |version| {
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(&format!("consumers in v{version}")))
            .with_member_id(str_bytes("member"))
            .with_rebalance_timeout_ms(6_000)
            .with_subscribed_topic_names(Some(vec![topic_name("t")]))
            .with_topic_partitions(Some(Vec::new()));
        if version >= 1 {
            request.subscribed_topic_regex = Some(str_bytes("t.*"));
        }
        request
    });
    add_request(requests, 0, |version| {
        let member_of = group_id(&format!("consumers in v{version}"));
        ConsumerGroupDescribeRequest::default()
            .with_group_ids(vec![member_of, group_id("nobody")])
            .with_include_authorized_operations(true)
    });
}

fn add_share_group_requests(requests: &mut RequestsByApi) {
    add_request(requests, 1, |_| {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(group_id("queue"))
            .with_member_id(str_bytes("member"))
            .with_subscribed_topic_names(Some(vec![topic_name("t")]))
    });
    add_request(requests, 1, |_| {
        ShareGroupDescribeRequest::default().with_group_ids(vec![group_id("queue"), group_id("x")])
    });
    let describe_offsets = |client: &mut Connection, version| match version {
        0 => drop(client.call(0, &DescribeShareGroupOffsetsRequest::default())),
        _ => assert!(start_offset_and_lag(client, "queue", ("t", 0)).is_some()),
    };
    let key = DescribeShareGroupOffsetsRequest::KEY;
    requests.insert(key, (0, Box::new(describe_offsets)));
    add_request(requests, 0, |_| {
        AlterShareGroupOffsetsRequest::default().with_group_id(group_id("queue"))
    });
    add_request(requests, 0, |_| {
        DeleteShareGroupOffsetsRequest::default().with_group_id(group_id("queue"))
    });
}

fn add_offset_requests(requests: &mut RequestsByApi) {
    add_request(requests, 2, |version| {
        let mut partition = offset_commit_request::OffsetCommitRequestPartition::default()
            .with_committed_offset(7)
            .with_committed_metadata(Some(str_bytes("metadata")));
        if version >= 6 {
            partition.committed_leader_epoch = 0;
        }
        let topic = offset_commit_request::OffsetCommitRequestTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![partition]);
        OffsetCommitRequest::default()
            .with_group_id(group_id("simple"))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic])
    });
    add_request(requests, 1, |version| {
        if version >= 8 {
            let topic = offset_fetch_request::OffsetFetchRequestTopics::default()
                .with_name(topic_name("t"))
                .with_partition_indexes(vec![0, 7]);
            let one = offset_fetch_request::OffsetFetchRequestGroup::default()
                .with_group_id(group_id("simple"))
                .with_topics(Some(vec![topic]));
            let all = offset_fetch_request::OffsetFetchRequestGroup::default()
                .with_group_id(group_id("simple"))
                .with_topics(None);
            return OffsetFetchRequest::default().with_groups(vec![one, all]);
        }
        let topic = offset_fetch_request::OffsetFetchRequestTopic::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(vec![0, 7]);
        OffsetFetchRequest::default()
            .with_group_id(group_id("simple"))
            .with_topics(Some(vec![topic]))
    });
    add_request(requests, 0, |_| {
        let partition = offset_delete_request::OffsetDeleteRequestPartition::default();
        let topic = offset_delete_request::OffsetDeleteRequestTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![partition]);
        OffsetDeleteRequest::default()
            .with_group_id(group_id("simple"))
            .with_topics(vec![topic])
    });
}

fn add_transaction_requests(requests: &mut RequestsByApi, producer: ProducerId) {
    let id = || TransactionalId(str_bytes("writer"));
    add_request(requests, 0, move |version| {
        let topic = add_partitions_to_txn_request::AddPartitionsToTxnTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![0]);
        if version < 4 {
            return AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(id())
                .with_v3_and_below_producer_id(producer)
                .with_v3_and_below_topics(vec![topic]);
        }
        let transaction = add_partitions_to_txn_request::AddPartitionsToTxnTransaction::default()
            .with_transactional_id(id())
            .with_producer_id(producer)
            .with_topics(vec![topic]);
        AddPartitionsToTxnRequest::default().with_transactions(vec![transaction])
    });
    add_request(requests, 0, move |_| {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(id())
            .with_producer_id(producer)
            .with_group_id(group_id("simple"))
    });
    add_request(requests, 0, move |_| {
        EndTxnRequest::default()
            .with_transactional_id(id())
            .with_producer_id(producer)
    });
    add_request(requests, 1, move |_| {
        let topic = write_txn_markers_request::WritableTxnMarkerTopic::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(vec![0, 7]);
        let marker = write_txn_markers_request::WritableTxnMarker::default()
            .with_producer_id(producer)
            .with_topics(vec![topic]);
        WriteTxnMarkersRequest::default().with_markers(vec![marker])
    });
    add_request(requests, 0, move |_| {
        let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![Default::default()]);
        TxnOffsetCommitRequest::default()
            .with_transactional_id(id())
            .with_producer_id(producer)
            .with_group_id(group_id("simple"))
            .with_topics(vec![topic])
    });
    add_request(requests, 0, move |_| {
        DescribeTransactionsRequest::default()
            .with_transactional_ids(vec![id(), str_bytes("nobody").into()])
    });
    add_request(requests, 0, |_| ListTransactionsRequest::default());
}

fn add_security_requests(requests: &mut RequestsByApi) {
    add_request(requests, 0, |_| {
        SaslHandshakeRequest::default().with_mechanism(str_bytes("PLAIN"))
    });
    add_request(requests, 0, |_| {
        SaslAuthenticateRequest::default().with_auth_bytes("\0a\0b".into())
    });
    add_request(requests, 1, |_| {
        DescribeAclsRequest::default()
            .with_resource_type_filter(1)
            .with_pattern_type_filter(1)
            .with_operation(1)
            .with_permission_type(1)
    });
    add_request(requests, 1, |_| {
        let creation = create_acls_request::AclCreation::default()
            .with_resource_type(2)
            .with_resource_name(str_bytes("t"))
            .with_principal(str_bytes("User:u"))
            .with_host(str_bytes("*"))
            .with_operation(3)
            .with_permission_type(3);
        CreateAclsRequest::default().with_creations(vec![creation])
    });
    add_request(requests, 1, |_| {
        let filter = delete_acls_request::DeleteAclsFilter::default()
            .with_resource_type_filter(2)
            .with_operation(1)
            .with_permission_type(1);
        DeleteAclsRequest::default().with_filters(vec![filter])
    });
    add_request(requests, 0, |_| {
        let users = describe_client_quotas_request::ComponentData::default()
            .with_entity_type(str_bytes("user"))
            .with_match_type(2)
            .with_match(None);
        DescribeClientQuotasRequest::default().with_components(vec![users])
    });
    add_request(requests, 0, |_| {
        let entry = alteration(
            &[("user", Some("ann"))],
            &[("producer_byte_rate", Some(1.0))],
        );
        AlterClientQuotasRequest::default().with_entries(vec![entry])
    });
    add_request(requests, 0, |_| {
        let user = describe_user_scram_credentials_request::UserName::default();
        DescribeUserScramCredentialsRequest::default()
            .with_users(Some(vec![user.with_name(str_bytes("nobody"))]))
    });
}

fn add_credential_requests(requests: &mut RequestsByApi) {
    add_request(requests, 0, |_| {
        let credential = alter_user_scram_credentials_request::ScramCredentialUpsertion::default()
            .with_name(str_bytes("ann"))
            .with_mechanism(1)
            .with_iterations(4096)
            .with_salted_password(vec![7; 32].into());
        AlterUserScramCredentialsRequest::default()
            .with_deletions(vec![Default::default()])
            .with_upsertions(vec![credential])
    });
    add_request(requests, 1, |_| CreateDelegationTokenRequest::default());
    add_request(requests, 1, |_| RenewDelegationTokenRequest::default());
    add_request(requests, 1, |_| ExpireDelegationTokenRequest::default());
    add_request(requests, 1, |_| DescribeDelegationTokenRequest::default());
}
