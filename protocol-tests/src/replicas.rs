//! Steps of tests in which replicas fail and return. All of them concern partition 0 of a topic.

use bytes::Bytes;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest, FindCoordinatorRequest,
    OffsetFetchRequest,
};
use kafka_protocol::records::RecordBatchDecoder;

use crate::BrokerKind;
use crate::cluster::{Cluster, Roles};
use crate::wire::{
    Connection, commit_request, fetch, group_id, list_offsets, produce, str_bytes, topic_name,
};

/// The replica id with which a client reads from any replica.
const DEBUGGING_REPLICA: BrokerId = BrokerId(-2);

/// The options of a topic whose replicas diverge without a race, if they are stopped in turn.
pub const UNCLEAN: &[(&str, &str)] = &[("unclean.leader.election.enable", "true")];

/// Options with which a frozen broker stays in the ISR.
pub const PATIENT: &[(&str, &str)] = &[
    ("broker.session.timeout.ms", "600000"),
    ("replica.lag.time.max.ms", "600000"),
];

/// What one broker has stored of a partition.
#[derive(Debug, PartialEq, Eq)]
pub struct Replica {
    pub log_start_offset: i64,
    pub high_watermark: i64,
    pub log_end_offset: i64,
    batches: Bytes,
}

impl Replica {
    /// The committed values, without the repetitions that retries cause.
    pub fn values(&self) -> Vec<String> {
        let sets =
            RecordBatchDecoder::decode_all(&mut self.batches.clone()).expect("whole batches");
        let records = sets.into_iter().flat_map(|set| set.records);
        let mut values: Vec<String> = records
            .filter(|record| record.offset >= self.log_start_offset)
            .map(|record| String::from_utf8_lossy(&record.value.unwrap_or_default()).into())
            .collect();
        values.dedup();
        values
    }
}

impl Cluster {
    /// Prepares the brokers 1 to 3 and the controller 4, so that any number of brokers may fail.
    pub fn prepare_three_brokers(options: &[(&str, &str)]) -> Self {
        let roles = [
            Roles::Broker,
            Roles::Broker,
            Roles::Broker,
            Roles::Controller,
        ];
        Self::prepare(&roles.map(|roles| (BrokerKind::from_env(), roles)), options)
    }

    #[track_caller]
    pub fn start_three_brokers(options: &[(&str, &str)]) -> Self {
        let mut cluster = Self::prepare_three_brokers(options);
        cluster.start_all();
        cluster
    }

    #[track_caller]
    pub fn connect(&self, id: i32) -> Connection {
        Connection::open(self.node(id))
    }

    /// Sends one batch with acks=all to the current leader, until it is acknowledged.
    #[track_caller]
    pub fn write(&self, topic: &str, values: &[&str]) {
        let values: Vec<_> = values.iter().map(|value| value.as_bytes()).collect();
        self.wait_until("a batch is acknowledged", || {
            let mut leader = self.connect(self.leader(topic, 0));
            let response = leader.call(9, &produce(topic, -1, &values));
            response.responses[0].partition_responses[0].error_code == 0
        });
    }

    /// Reads the replica on a broker, up to the end of its first segment.
    pub fn replica(&self, id: i32, topic: &str) -> Option<Replica> {
        let offset = |timestamp| {
            let request = list_offsets(topic, 0, timestamp).with_replica_id(DEBUGGING_REPLICA);
            Some(self.try_call(id, 7, &request)?.topics[0].partitions[0].offset)
        };
        let start = offset(-2)?;
        let log_end_offset = offset(-1)?;
        let request = fetch(topic, start).with_replica_id(DEBUGGING_REPLICA);
        let response = self.try_call(id, 12, &request.with_max_wait_ms(0))?;
        let row = &response.responses[0].partitions[0];
        (row.error_code == 0).then(|| Replica {
            log_start_offset: start,
            high_watermark: row.high_watermark,
            log_end_offset,
            batches: row.records.clone().unwrap_or_default(),
        })
    }

    /// Waits until all replicas are in sync and have the same bytes, all of them committed.
    #[track_caller]
    pub fn equal_replicas(&self, topic: &str) -> Replica {
        self.wait_until_in_sync(topic);
        let ids = &self.wait_for_partitions(topic, |_| true)[0].replicas;
        self.wait_for("all replicas are equal", || {
            let mut replicas = ids.iter().map(|id| self.replica(*id, topic));
            let first = replicas
                .next()?
                .filter(|it| it.high_watermark == it.log_end_offset)?;
            replicas
                .all(|other| other.as_ref() == Some(&first))
                .then_some(first)
        })
    }

    #[track_caller]
    pub fn wait_for_isr(&self, topic: &str, isr: &[i32]) {
        self.wait_for_partitions(topic, |states| states[0].isr == isr);
    }

    /// Reassigns the partition to these replicas, and elects the first of them.
    #[track_caller]
    pub fn move_partition(&self, topic: &str, replicas: &[i32]) {
        let target = replicas.iter().copied().map(BrokerId).collect();
        let moved = ReassignableTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![
                ReassignablePartition::default().with_replicas(Some(target)),
            ]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![moved]);
        let mut client = Connection::open(self.any_broker());
        let response = client.call(0, &request);
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
        let elected = TopicPartitions::default()
            .with_topic(topic_name(topic))
            .with_partitions(vec![0]);
        let election = ElectLeadersRequest::default().with_topic_partitions(Some(vec![elected]));
        self.wait_until("the first replica is elected", || {
            client.call(2, &election);
            let states = self.wait_for_partitions(topic, |states| states[0].replicas == replicas);
            states[0].leader == replicas[0]
        });
    }

    /// Waits until a running broker is named as the coordinator of a group.
    #[track_caller]
    pub fn coordinator(&self, group: &str) -> i32 {
        let request = FindCoordinatorRequest::default().with_key(str_bytes(group));
        self.wait_for("the group has a coordinator", || {
            let running = self.running_brokers();
            let id = self.try_call(running[0], 3, &request)?.node_id.0;
            running.contains(&id).then_some(id)
        })
    }

    /// Commits an offset for a group without members, until that is acknowledged.
    #[track_caller]
    pub fn commit(&self, group: &str, topic: &str, offset: i64) {
        self.wait_until("a commit is acknowledged", || {
            self.try_commit(self.coordinator(group), group, topic, offset) == 0
        });
    }

    /// Sends a commit to one broker and returns the error code.
    #[track_caller]
    pub fn try_commit(&self, id: i32, group: &str, topic: &str, offset: i64) -> i16 {
        let request = commit_request(group, topic, offset);
        self.connect(id).call(8, &request).topics[0].partitions[0].error_code
    }

    /// The committed offset in the first response of the coordinator that has no error.
    #[track_caller]
    pub fn committed(&self, group: &str, topic: &str) -> i64 {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(vec![0]);
        let request = OffsetFetchRequest::default()
            .with_group_id(group_id(group))
            .with_topics(Some(vec![topic]));
        self.wait_for("the coordinator returns offsets", || {
            let response = self.try_call(self.coordinator(group), 7, &request)?;
            (response.error_code == 0).then(|| response.topics[0].partitions[0].committed_offset)
        })
    }
}
