//! A controller responds to the requests of brokers as Apache Kafka's does, also to invalid ones. The
//! test acts as the brokers 8 and 9.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use protocol_tests::BrokerKind;
use protocol_tests::broker::CLUSTER_ID;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::random::SeededRandom;
use protocol_tests::recording::{Key, assert_same_as_kafka};
use protocol_tests::stock::mask_after;
use protocol_tests::transcript::Transcript;
use protocol_tests::wire::{
    Connection, api_versions, create_topics, frame, metadata, str_bytes, topic_name,
};
use uuid::Uuid;

#[test]
fn requests_of_brokers_get_the_responses_of_kafka() {
    let key = Key::of_kafka()
        .with_source(include_str!("controller_listener_matches_kafka.rs"))
        .with_options(&[prepare(BrokerKind::ApacheKafka).node(1)]);
    assert_same_as_kafka("controller_listener", key, |kind| record(kind).1.responses);
}

#[test]
fn changed_requests_of_brokers_leave_a_log_that_starts_again() {
    let (mut cluster, client) = record(BrokerKind::Barnabas);
    let cause = "does not support finalized version 27 of metadata.version";
    cluster.wait_until("the controller logs why it refused an old broker", || {
        cluster.node(1).output().contains(cause)
    });
    let mut random = SeededRandom::from_seed(19);
    let connect = || {
        Connection::try_open(
            &cluster.node(1).controller_address(),
            Duration::from_millis(200),
        )
        .ok()
    };
    let mut connection = None;
    for request in client.requests.iter().cycle().take(4000) {
        let mut changed = request.clone();
        for _ in 0..=random.number_below(3) {
            // The size and the API key stay.
            changed[random.number_between(6, request.len())] =
                [0, 1, 2, 8, 9, 0x7f, 0x80, 0xff][random.number_below(8)];
        }
        let Some(mut open) = connection.take().or_else(connect) else {
            continue;
        };
        if open.send(&changed).is_ok() && matches!(open.receive(), Ok(Some(_))) {
            connection = Some(open);
        }
    }
    let output = cluster.node(1).output();
    assert_eq!(
        output
            .lines()
            .find(|line| line.contains("panicked") || line.contains("] ERROR")),
        None
    );
    cluster.stop(1);
    cluster.restart(1);
    cluster.active_controller();
}

fn prepare(kind: BrokerKind) -> Cluster {
    Cluster::prepare(
        &[(kind, Roles::Controller)],
        &[
            ("broker.session.timeout.ms", "600000"),
            ("broker.heartbeat.interval.ms", "60000"),
        ],
    )
}

/// Starts a controller and sends all requests to it.
fn record(kind: BrokerKind) -> (Cluster, Recorder) {
    let mut cluster = prepare(kind);
    cluster.start_all();
    let port = cluster.node(cluster.active_controller()).controller_port();
    let mut client = Recorder {
        connection: Connection::open_to_port(port),
        requests: Vec::new(),
        responses: Transcript::default(),
    };
    cluster.wait_until("the controller has its features", || {
        client
            .connection
            .call(3, &api_versions())
            .finalized_features
            .len()
            > 1
    });
    let epoch = client.register(9);
    client.register(8);
    client.register_wrongly();
    client.change_replicas(epoch);
    client.forward();
    client.fetch();
    (cluster, client)
}

struct Recorder {
    requests: Vec<Vec<u8>>,
    connection: Connection,
    responses: Transcript,
}

impl Recorder {
    fn call<R: Request<Response: Debug>>(&mut self, version: i16, request: &R) -> R::Response {
        let response = self.connection.call(version, request);
        self.requests.push(frame(version, 1, request));
        let variable = ["broker_epoch: ", "topic_id: ", "port: ", "high_watermark: "];
        self.responses.push(
            format!("request {}: API {} v{version}", self.requests.len(), R::KEY),
            variable
                .iter()
                .fold(format!("{response:?}"), |text, it| mask_after(&text, it)),
        );
        response
    }

    /// Sends `request` once with each of the changes.
    fn vary<R: Request<Response: Debug> + Clone>(
        &mut self,
        version: i16,
        request: &R,
        changes: &[fn(&mut R)],
    ) {
        for change in changes {
            let mut request = request.clone();
            change(&mut request);
            self.call(version, &request);
        }
    }

    fn register(&mut self, id: u8) -> i64 {
        let epoch = self.call(4, &registration(id)).broker_epoch;
        let heartbeat = BrokerHeartbeatRequest::default()
            .with_broker_id(BrokerId(id.into()))
            .with_broker_epoch(epoch)
            .with_current_metadata_offset(epoch);
        self.vary(
            1,
            &heartbeat,
            &[
                |it| it.current_metadata_offset = 0,
                |it| it.broker_epoch += 1,
                |it| it.broker_id = BrokerId(5),
                |it| it.want_fence = true,
            ],
        );
        assert!(!self.call(0, &heartbeat).is_fenced);
        epoch
    }

    fn register_wrongly(&mut self) {
        self.vary(
            4,
            &registration(7),
            &[
                |it| it.cluster_id = str_bytes("other"),
                |it| it.broker_id = BrokerId(9),
                |it| it.log_dirs.clear(),
                |it| it.log_dirs = vec![Uuid::from_u128(1)],
                |it| it.log_dirs = registration(9).log_dirs,
                |it| it.features.clear(),
                |it| it.features[0].max_supported_version = 20,
                |it| it.features.truncate(3),
                |it| it.is_migrating_zk_broker = true,
            ],
        );
        self.call(
            0,
            &ControllerRegistrationRequest::default().with_controller_id(4),
        );
    }

    fn change_replicas(&mut self, epoch: i64) {
        let ids = AllocateProducerIdsRequest::default()
            .with_broker_id(BrokerId(9))
            .with_broker_epoch(epoch);
        self.vary(0, &ids, &[|_| {}, |_| {}, |it| it.broker_epoch += 1]);

        let mut creation = create_topics("t", -1);
        creation.topics[0].replication_factor = -1;
        let replicas = create_topics_request::CreatableReplicaAssignment::default();
        creation.topics[0].assignments =
            vec![replicas.with_broker_ids(vec![BrokerId(9), BrokerId(8)])];
        let id = self.connection.call(7, &creation).topics[0].topic_id;
        let partition =
            alter_partition_request::PartitionData::default().with_new_isr(vec![BrokerId(9)]);
        let topic = alter_partition_request::TopicData::default()
            .with_topic_id(id)
            .with_partitions(vec![partition]);
        let change = AlterPartitionRequest::default()
            .with_broker_id(BrokerId(9))
            .with_broker_epoch(epoch)
            .with_topics(vec![topic]);
        self.vary(
            2,
            &change,
            &[
                |it| it.broker_epoch += 1,
                |it| it.topics[0].topic_id = Uuid::from_u128(77),
                |it| it.topics[0].partitions[0].partition_index = 1,
                // A newer epoch shows that the receiver is no longer active (KAFKA-14154).
                |it| it.topics[0].partitions[0].leader_epoch = 1,
                |it| it.topics[0].partitions[0].partition_epoch = 1,
                |it| it.topics[0].partitions[0].leader_epoch = -1,
                |it| it.topics[0].partitions[0].new_isr = vec![BrokerId(8)],
                |it| it.topics[0].partitions[0].new_isr.push(BrokerId(5)),
                |it| it.topics.clear(),
                |_| {},
                |_| {},
            ],
        );

        let topic = assign_replicas_to_dirs_request::TopicData::default()
            .with_topic_id(id)
            .with_partitions(vec![Default::default()]);
        let directory = assign_replicas_to_dirs_request::DirectoryData::default()
            .with_id(registration(9).log_dirs[0])
            .with_topics(vec![topic]);
        let assignment = AssignReplicasToDirsRequest::default()
            .with_broker_id(BrokerId(9))
            .with_broker_epoch(epoch)
            .with_directories(vec![directory]);
        self.vary(
            0,
            &assignment,
            &[
                |_| {},
                |it| it.broker_epoch += 1,
                |it| it.directories[0].topics[0].topic_id = Uuid::from_u128(77),
                |it| it.directories[0].topics[0].partitions[0].partition_index = 1,
            ],
        );
    }

    fn forward(&mut self) {
        let deletion = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name("unknown")])
            .with_timeout_ms(30_000);
        let envelope = EnvelopeRequest::default()
            .with_request_data(Bytes::from(frame(5, 42, &deletion)).slice(4..))
            .with_request_principal(Some(Bytes::from_static(b"\0\0\x05User\x04ann\0\0")))
            .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]));
        let inner = self.connection.call(0, &envelope).response_data;
        let inner = format!("{:?}", inner.unwrap());
        self.responses.push("a forwarded DeleteTopics", inner);
        self.vary(
            0,
            &envelope,
            &[
                |it| it.request_principal = Some(Bytes::from_static(b"\0\x09")),
                |it| it.client_host_address.truncate(3),
                |it| it.request_data.truncate(it.request_data.len() - 3),
                |it| it.request_data = Bytes::from(frame(12, 42, &metadata("t"))).slice(4..),
            ],
        );
    }

    fn fetch(&mut self) {
        let partition = fetch_request::FetchPartition::default()
            .with_current_leader_epoch(1)
            .with_last_fetched_epoch(0);
        let topic = fetch_request::FetchTopic::default()
            .with_topic_id(Uuid::from_u128(1))
            .with_partitions(vec![partition]);
        let fetch = FetchRequest::default().with_topics(vec![topic]);
        for version in 13..=18 {
            self.vary(
                version,
                &fetch,
                &[
                    |it| it.cluster_id = Some(str_bytes("other")),
                    |it| it.topics[0].topic_id = Uuid::from_u128(2),
                    |it| it.topics[0].partitions[0].fetch_offset = -1,
                    |it| it.topics[0].partitions[0].fetch_offset = 5,
                    |it| it.topics[0].partitions[0].last_fetched_epoch = 2,
                    |it| it.topics[0].partitions[0].current_leader_epoch = 0,
                    |it| it.topics[0].partitions[0].current_leader_epoch = 2,
                ],
            );
        }
        self.vary(
            1,
            &FetchSnapshotRequest::default(),
            &[|it| it.cluster_id = Some(str_bytes("other"))],
        );
    }
}

fn registration(id: u8) -> BrokerRegistrationRequest {
    let features = [
        ("metadata.version", 27),
        ("transaction.version", 2),
        ("share.version", 1),
        ("eligible.leader.replicas.version", 1),
        ("group.version", 1),
    ];
    let features = features.map(|(name, newest)| {
        broker_registration_request::Feature::default()
            .with_name(str_bytes(name))
            .with_max_supported_version(newest)
    });
    let listener = broker_registration_request::Listener::default()
        .with_name(str_bytes("PLAINTEXT"))
        .with_host(str_bytes("localhost"))
        .with_port(id.into());
    BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(id.into()))
        .with_cluster_id(str_bytes(CLUSTER_ID))
        .with_incarnation_id(Uuid::from_bytes([id; 16]))
        .with_listeners(vec![listener])
        .with_features(features.into())
        .with_log_dirs(vec![Uuid::from_bytes([id; 16])])
}
