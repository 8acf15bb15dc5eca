//! Groups that commit offsets before an event, and fetch and commit them after it.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
    HeartbeatRequest, JoinGroupRequest, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use protocol_tests::cluster::Cluster;
use protocol_tests::wire::{FOR_EVER_MS, commit_request, group_id, str_bytes, topic_name};

use super::deployment::{Deployment, OFFSETS_TOPIC, UNRELATED_TOPIC, connect_to_leader};
use super::patience::{Obstacle, check_code, without_delay};
use super::{Outcome, Work};

/// Versions of OffsetCommit and OffsetFetch. The old one has no leader epochs.
const OLD: i16 = 2;
const NEW: i16 = 9;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Membership {
    None,
    Classic,
    Consumer,
}

/// The offsets that a group commits before and after the event.
#[derive(Clone, Copy)]
struct Offsets {
    name: &'static str,
    before: i64,
    after: i64,
    has_leader_epoch: bool,
}

/// Each is the end of the log at its time.
const INSIDE: Offsets = Offsets {
    name: "inside the log",
    before: 5,
    after: 8,
    has_leader_epoch: true,
};

const BEYOND: Offsets = Offsets {
    name: "beyond the log",
    before: 100,
    after: 101,
    has_leader_epoch: false,
};

/// A client in a group of its own.
struct Client {
    group: String,
    topics: Vec<String>,
    version: i16,
    membership: Membership,
    member_id: StrBytes,
    /// The generation or the member epoch, or -1.
    generation: i32,
}

pub(super) fn begin(deployment: &Deployment, topics: &[String]) -> Vec<Work> {
    let cluster = &deployment.cluster;
    let mut cells = Vec::new();
    let mut add = |who: &str, membership, version, topics: &[String], offsets: Offsets| {
        let group = deployment.unique_name(&format!("group-{}", cells.len()));
        let client = Client::join(cluster, group, topics, version, membership);
        cluster.wait_until("the first offsets are committed", || {
            let committed = client.commit(cluster, offsets.before, offsets.has_leader_epoch);
            committed.is_ok()
        });
        let name = format!("{who} commits {} in version {version}", offsets.name);
        cells.push(Work::new(name, move |it| client.finish(it, offsets)));
    };
    for offsets in [INSIDE, BEYOND] {
        for version in [OLD, NEW] {
            add("a non-member", Membership::None, version, topics, offsets);
            let who = "a member of a classic group";
            add(who, Membership::Classic, version, topics, offsets);
        }
        let who = "a member of a consumer group";
        add(who, Membership::Consumer, NEW, topics, offsets);
    }
    let with_unrelated = [topics, &[UNRELATED_TOPIC.to_owned()]].concat();
    let offsets = Offsets {
        name: "also for the unrelated topic",
        before: 2,
        after: 3,
        has_leader_epoch: false,
    };
    for version in [OLD, NEW] {
        let who = "a non-member";
        add(who, Membership::None, version, &with_unrelated, offsets);
    }
    cells
}

impl Client {
    fn join(
        cluster: &Cluster,
        group: String,
        topics: &[String],
        version: i16,
        membership: Membership,
    ) -> Self {
        let mut client = Self {
            group,
            topics: topics.to_vec(),
            version,
            membership,
            member_id: StrBytes::default(),
            generation: -1,
        };
        match membership {
            Membership::None => {}
            Membership::Classic => client.join_classic_group(cluster),
            Membership::Consumer => client.join_consumer_group(cluster),
        }
        client
    }

    fn join_classic_group(&mut self, cluster: &Cluster) {
        let mut coordinator = connect_to_leader(cluster, OFFSETS_TOPIC);
        let subscription = ConsumerProtocolSubscription::default()
            .with_topics(self.topics.iter().map(|it| str_bytes(it)).collect());
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(str_bytes("range"))
            .with_metadata(in_version_0(&subscription));
        let request = JoinGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_session_timeout_ms(FOR_EVER_MS)
            .with_rebalance_timeout_ms(FOR_EVER_MS)
            .with_protocol_type(str_bytes("consumer"))
            .with_protocols(vec![protocol]);
        // This version needs no second request with the member id.
        let joined = coordinator.call(3, &request);
        assert_eq!(joined.error_code, 0, "{joined:?}");
        self.member_id = joined.member_id;
        self.generation = joined.generation_id;

        let partitions = self.topics.iter().map(|topic| {
            TopicPartition::default()
                .with_topic(topic_name(topic))
                .with_partitions(vec![0])
        });
        let assignment =
            ConsumerProtocolAssignment::default().with_assigned_partitions(partitions.collect());
        let assignment = SyncGroupRequestAssignment::default()
            .with_member_id(self.member_id.clone())
            .with_assignment(in_version_0(&assignment));
        let request = SyncGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(self.member_id.clone())
            .with_generation_id(self.generation)
            .with_assignments(vec![assignment]);
        let synced = coordinator.call(3, &request);
        assert_eq!(synced.error_code, 0, "{synced:?}");
    }

    fn join_consumer_group(&mut self, cluster: &Cluster) {
        let mut coordinator = connect_to_leader(cluster, OFFSETS_TOPIC);
        self.member_id = str_bytes("member");
        let topics = self.topics.iter().map(|it| topic_name(it));
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(self.member_id.clone())
            .with_rebalance_timeout_ms(FOR_EVER_MS)
            .with_subscribed_topic_names(Some(topics.collect()))
            .with_topic_partitions(Some(Vec::new()));
        cluster.wait_until("the member has all partitions", || {
            let response = coordinator.call(1, &request);
            assert_eq!(response.error_code, 0, "{response:?}");
            request.member_epoch = response.member_epoch;
            let assignment = response.assignment;
            assignment.is_some_and(|it| it.topic_partitions.len() == self.topics.len())
        });
        self.generation = request.member_epoch;
    }

    fn finish(&self, cluster: &Cluster, offsets: Offsets) -> Outcome {
        let stored = without_delay("the first OffsetFetch", || self.fetch(cluster))?;
        without_delay("OffsetCommit", || {
            self.commit(cluster, offsets.after, offsets.has_leader_epoch)
        })?;
        let replaced = without_delay("the second OffsetFetch", || self.fetch(cluster))?;
        if self.membership == Membership::Classic {
            // A group accepts commits while it prepares a rebalance, so only this would show one.
            without_delay("Heartbeat", || self.heartbeat(cluster))?;
        }
        Ok(format!(
            "fetches {stored:?}, commits {}, fetches {replaced:?}",
            offsets.after
        ))
    }

    fn commit(
        &self,
        cluster: &Cluster,
        offset: i64,
        has_leader_epoch: bool,
    ) -> Result<(), Obstacle> {
        let mut coordinator = connect_to_leader(cluster, OFFSETS_TOPIC);
        for topic in &self.topics {
            let mut request = commit_request(&self.group, topic, offset)
                .with_member_id(self.member_id.clone())
                .with_generation_id_or_member_epoch(self.generation);
            if has_leader_epoch && self.version == NEW {
                let states = cluster.wait_for_partitions(topic, |_| true);
                request.topics[0].partitions[0].committed_leader_epoch = states[0].leader_epoch;
            }
            let response = coordinator.call(self.version, &request);
            check_code(response.topics[0].partitions[0].error_code)?;
        }
        Ok(())
    }

    /// Returns the offsets of all topics of the client, which it fetches with one request.
    fn fetch(&self, cluster: &Cluster) -> Result<Vec<i64>, Obstacle> {
        if self.version == OLD {
            self.fetch_in_old_version(cluster)
        } else {
            self.fetch_in_new_version(cluster)
        }
    }

    fn fetch_in_old_version(&self, cluster: &Cluster) -> Result<Vec<i64>, Obstacle> {
        let topics = self.topics.iter().map(|topic| {
            OffsetFetchRequestTopic::default()
                .with_name(topic_name(topic))
                .with_partition_indexes(vec![0])
        });
        let request = OffsetFetchRequest::default()
            .with_group_id(group_id(&self.group))
            .with_topics(Some(topics.collect()));
        let response = connect_to_leader(cluster, OFFSETS_TOPIC).call(OLD, &request);
        check_code(response.error_code)?;
        let rows = response.topics.iter().flat_map(|it| &it.partitions);
        rows.map(|it| check_code(it.error_code).map(|()| it.committed_offset))
            .collect()
    }

    fn fetch_in_new_version(&self, cluster: &Cluster) -> Result<Vec<i64>, Obstacle> {
        let topics = self.topics.iter().map(|topic| {
            OffsetFetchRequestTopics::default()
                .with_name(topic_name(topic))
                .with_partition_indexes(vec![0])
        });
        let mut group = OffsetFetchRequestGroup::default()
            .with_group_id(group_id(&self.group))
            .with_topics(Some(topics.collect()));
        if self.membership == Membership::Consumer {
            group.member_id = Some(self.member_id.clone());
            group.member_epoch = self.generation;
        }
        let request = OffsetFetchRequest::default()
            .with_groups(vec![group])
            .with_require_stable(true);
        let response = connect_to_leader(cluster, OFFSETS_TOPIC).call(NEW, &request);
        let group = &response.groups[0];
        check_code(group.error_code)?;
        let rows = group.topics.iter().flat_map(|it| &it.partitions);
        rows.map(|it| check_code(it.error_code).map(|()| it.committed_offset))
            .collect()
    }

    fn heartbeat(&self, cluster: &Cluster) -> Result<(), Obstacle> {
        let request = HeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(self.member_id.clone())
            .with_generation_id(self.generation);
        let response = connect_to_leader(cluster, OFFSETS_TOPIC).call(3, &request);
        check_code(response.error_code)
    }
}

/// Encodes a subscription or an assignment, which begins with its version.
fn in_version_0(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    message.encode(&mut bytes, 0).unwrap();
    bytes.freeze()
}
