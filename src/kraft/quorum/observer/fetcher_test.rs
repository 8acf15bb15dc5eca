//! Tests of a node that follows the metadata log of controllers which run Apache Kafka.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::api_versions_response::FinalizedFeatureKey;
use kafka_protocol::messages::fetch_response::{
    FetchableTopicResponse, NodeEndpoint, PartitionData,
};
use kafka_protocol::messages::fetch_snapshot_response::{PartitionSnapshot, TopicSnapshot};
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, VoteRequest,
    VoteResponse,
};
use kafka_protocol::protocol::Request;

use crate::storage::snapshot::SnapshotId;
use crate::testkit::{
    self, KafkaControllers, Received, TIMEOUT, batches, kafka_versions, snapshot_id, write_snapshot,
};
use crate::{Fault, PARTITION_DIR, Quorum, Settings, write_initial_voters};
use barnabas_base::{NodeId, Uuid};
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::tasks::Tasks;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::control::Voter;

const LEADER: i32 = 2;

/// The settings of broker 1, whose options have the first of the controllers as the leader's
/// address.
fn settings(dir: &Path, controllers: &KafkaControllers) -> Settings {
    let mut settings = Settings {
        is_controller: false,
        voters: vec![NodeId(LEADER)],
        voter_addresses: [(NodeId(LEADER), controllers.addresses[0].clone())].into(),
        ..testkit::settings(dir)
    };
    settings.timeouts.request = TIMEOUT;
    settings.timeouts.retry_backoff = Duration::ZERO;
    settings
}

async fn start(settings: Settings) -> Quorum {
    let started = Quorum::start(settings, Disk, &Tasks::new(), None).await;
    started.unwrap()
}

async fn wait_for_fault(broker: Quorum) -> Arc<Fault> {
    let mut fault = broker.first_fault();
    let stopped = clock::timeout(TIMEOUT, fault.wait_for(Option::is_some)).await;
    drop(stopped.expect("the broker stops").unwrap());
    broker.stop().await.unwrap_err()
}

fn read_log(dir: &Path) -> Vec<u8> {
    fs::read(dir.join(PARTITION_DIR).join("00000000000000000000.log")).unwrap()
}

/// A node and the only voter, with the fetch that waits for a response.
struct Story {
    node: Quorum,
    controllers: KafkaControllers,
    fetch: Option<Received<FetchRequest>>,
    dir: TempDir,
}

impl Story {
    async fn begin() -> Self {
        Self::with(KafkaControllers::start(1)).await
    }

    async fn with(controllers: KafkaControllers) -> Self {
        let dir = TempDir::new();
        Self {
            node: start(settings(dir.path(), &controllers)).await,
            controllers,
            fetch: None,
            dir,
        }
    }

    /// The node is a controller that is no voter.
    async fn of_controller(controllers: KafkaControllers) -> Self {
        let dir = TempDir::new();
        let mut settings = settings(dir.path(), &controllers);
        settings.is_controller = true;
        settings.timeouts.fetch = 10 * TIMEOUT;
        Self {
            node: start(settings).await,
            controllers,
            fetch: None,
            dir,
        }
    }

    /// Waits for the next fetch, and returns its offset and the epoch of the batch before it.
    async fn log_end(&mut self) -> (i64, i32) {
        if self.fetch.is_none() {
            self.fetch = Some(self.controllers.receive().await);
        }
        let partition = &self.fetch.as_ref().unwrap().request.topics[0].partitions[0];
        (partition.fetch_offset, partition.last_fetched_epoch)
    }

    async fn respond(&mut self, response: FetchResponse) -> FetchRequest {
        self.log_end().await;
        self.fetch.take().unwrap().respond(&response)
    }

    /// Responds to a FetchSnapshot with a part of `file`, and returns the requested position.
    async fn send_part(&mut self, file: &[u8], start: usize, end: usize) -> i64 {
        let part = PartitionSnapshot::default()
            .with_size(file.len().try_into().unwrap())
            .with_position(start.try_into().unwrap())
            .with_unaligned_records(file[start..end].to_vec().into());
        let topic = TopicSnapshot::default().with_partitions(vec![part]);
        let response = FetchSnapshotResponse::default().with_topics(vec![topic]);
        let received = self.controllers.receive::<FetchSnapshotRequest>().await;
        received.respond(&response).topics[0].partitions[0].position
    }

    fn applied_offset(&self) -> i64 {
        self.node.image().borrow().end_offset
    }
}

/// A response that names the leader of `epoch`.
fn response(epoch: i32, mut partition: PartitionData) -> FetchResponse {
    partition.current_leader.leader_id = LEADER.into();
    partition.current_leader.leader_epoch = epoch;
    let topic = FetchableTopicResponse::default().with_partitions(vec![partition]);
    FetchResponse::default().with_responses(vec![topic])
}

/// Batches from the leader of the last of their epochs.
fn records(start: i64, epochs: &[i32], high_watermark: i64) -> FetchResponse {
    let partition = PartitionData::default()
        .with_records(Some(batches(start, epochs).into()))
        .with_high_watermark(high_watermark);
    response(*epochs.last().unwrap(), partition)
}

fn diverging(epoch: i32, end_offset: i64) -> FetchResponse {
    let mut partition = PartitionData::default();
    partition.diverging_epoch.epoch = epoch;
    partition.diverging_epoch.end_offset = end_offset;
    response(9, partition)
}

fn snapshot(id: SnapshotId) -> FetchResponse {
    let mut partition = PartitionData::default();
    partition.snapshot_id.epoch = id.epoch;
    partition.snapshot_id.end_offset = id.end_offset;
    response(9, partition)
}

#[tokio::test]
async fn a_broker_applies_only_committed_records_and_truncates_what_a_new_leader_lacks() {
    let mut story = Story::begin().await;
    story.respond(records(0, &[1, 1, 1, 3, 3], 1)).await;
    assert_eq!(story.log_end().await, (5, 3));
    assert_eq!(story.applied_offset(), 1);

    // The broker has no batch of epoch 2, so all after its epoch 1 goes.
    story.respond(diverging(2, 5)).await;
    assert_eq!(story.log_end().await, (3, 1));
    story.respond(diverging(1, 1)).await;
    assert_eq!(story.log_end().await, (1, 1));
    story.respond(records(1, &[2, 9], 3)).await;
    assert_eq!(story.log_end().await, (3, 9));
    assert_eq!(story.applied_offset(), 3);
    assert_eq!(story.node.counts().fetched_records, 7);
    story.node.stop().await.unwrap();
    assert_eq!(read_log(story.dir.path()), batches(0, &[1, 2, 9]));
}

#[tokio::test]
async fn a_broker_stops_if_a_truncation_would_remove_applied_records_or_nothing() {
    for end_offset in [1, 3] {
        let mut story = Story::begin().await;
        story.respond(records(0, &[1, 1, 1], 2)).await;
        story.respond(diverging(1, end_offset)).await;
        let shared = story.node.shared.clone();
        let fault = wait_for_fault(story.node).await;
        assert!(
            matches!(*fault, Fault::Diverged { offset, applied: 2 } if offset == end_offset),
            "{fault}"
        );
        assert_eq!(shared.log.lock().end_offset(), 3);
    }
}

#[tokio::test]
async fn a_snapshot_is_installed_only_from_parts_that_follow_each_other() {
    let leader_dir = TempDir::new();
    let id = snapshot_id(40, 7);
    let file = fs::read(write_snapshot(leader_dir.path(), id)).unwrap();
    let mut story = Story::begin().await;
    for (start, end) in [(20, 30), (10, 10)] {
        story.respond(snapshot(id)).await;
        story.send_part(&file, 0, 10).await;
        story.send_part(&file, start, end).await;
        assert_eq!(story.log_end().await, (0, 0));
    }
    story.respond(snapshot(id)).await;
    assert_eq!(story.send_part(&file, 0, 10).await, 0);
    assert_eq!(story.send_part(&file, 10, file.len()).await, 10);
    assert_eq!(story.log_end().await, (40, 7));
    assert_eq!(story.applied_offset(), 40);

    // The broker does not even download a snapshot that would undo applied records.
    for older in [snapshot_id(39, 7), snapshot_id(41, -1)] {
        story.respond(snapshot(older)).await;
        assert_eq!(story.log_end().await, (40, 7));
    }
    story.node.stop().await.unwrap();
}

#[tokio::test]
async fn a_broker_stores_nothing_of_a_cluster_with_unsupported_levels() {
    let level = FinalizedFeatureKey::default()
        .with_name("metadata.version".into())
        .with_max_version_level(999);
    let versions = kafka_versions(18).with_finalized_features(vec![level]);
    let mut story = Story::with(KafkaControllers::with_versions(1, &versions)).await;
    story.respond(records(0, &[1], 1)).await;
    let shared = story.node.shared.clone();
    let fault = wait_for_fault(story.node).await;
    assert!(matches!(*fault, Fault::Unsupported { .. }), "{fault}");
    assert_eq!(shared.log.lock().end_offset(), 0);
}

#[tokio::test]
async fn another_cluster_id_stops_a_broker_only_before_its_first_fetch() {
    let code = ErrorCode::InconsistentClusterId.code();
    let refusal = FetchResponse::default().with_error_code(code);
    let mut story = Story::begin().await;
    story.respond(refusal.clone()).await;
    let fault = wait_for_fault(story.node).await;
    assert!(matches!(*fault, Fault::OtherCluster { .. }), "{fault}");

    let mut story = Story::begin().await;
    story.respond(records(0, &[1], 1)).await;
    story.respond(refusal).await;
    assert_eq!(story.log_end().await, (1, 1));
    story.node.stop().await.unwrap();
}

#[tokio::test]
async fn the_id_of_the_broker_is_where_the_version_of_the_fetch_has_it() {
    for (version, ids) in [(14, (1, -1)), (15, (-1, 1))] {
        let controllers = KafkaControllers::with_versions(1, &kafka_versions(version));
        let mut story = Story::with(controllers).await;
        let fetch = story.respond(records(0, &[1], 1)).await;
        assert_eq!((fetch.replica_id.0, fetch.replica_state.replica_id.0), ids);
        story.node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_controller_continues_behind_uncommitted_records_only_with_the_same_leader() {
    let mut story = Story::of_controller(KafkaControllers::start(1)).await;
    story.respond(records(0, &[1, 1, 1], 1)).await;
    assert_eq!(story.log_end().await, (3, 1));
    story.respond(diverging(1, 2)).await;
    assert_eq!(story.log_end().await, (1, 1));

    // A new leader reports no high watermark until its first commit.
    story.respond(records(1, &[1, 9], -1)).await;
    assert_eq!(story.log_end().await, (3, 9));
    assert!(story.applied_offset() <= 1);
    story.respond(records(3, &[9], 4)).await;
    let mut image = story.node.image();
    let applied = clock::timeout(TIMEOUT, image.wait_for(|it| it.end_offset == 4)).await;
    drop(applied.expect("the records are applied").unwrap());
    story.node.stop().await.unwrap();
    assert_eq!(read_log(story.dir.path()), batches(0, &[1, 1, 9, 9]));
}

#[tokio::test]
async fn a_controller_stores_nothing_from_an_earlier_release_or_a_leader_with_its_own_id() {
    let mut of_namesake = records(0, &[1], 1);
    let partition = &mut of_namesake.responses[0].partitions[0];
    partition.current_leader.leader_id = 1.into();
    // Barnabas does not list Vote, and an earlier release does not describe its Raft log either.
    let mut earlier_release = kafka_versions(18);
    let apis = &mut earlier_release.api_keys;
    apis.retain(|it| it.api_key != VoteRequest::KEY);
    for (versions, response) in [
        (kafka_versions(18), of_namesake),
        (earlier_release, records(0, &[1], 1)),
    ] {
        let controllers = KafkaControllers::with_versions(1, &versions);
        let mut story = Story::of_controller(controllers).await;
        story.respond(response).await;
        assert_eq!(story.log_end().await, (0, 0));
        story.node.stop().await.unwrap();
        assert!(read_log(story.dir.path()).is_empty());
    }
}

#[tokio::test]
async fn a_controller_sends_its_later_epoch_to_a_leader_instead_of_storing_its_batches() {
    let mut story = Story::of_controller(KafkaControllers::start(1)).await;
    story.respond(response(9, PartitionData::default())).await;
    let mut leadership = story.node.leadership();
    let entered = clock::timeout(TIMEOUT, leadership.wait_for(|it| it.epoch.0 == 9)).await;
    drop(entered.expect("the controller enters the epoch").unwrap());

    story.respond(records(0, &[5], 1)).await;
    let received = story.controllers.receive::<VoteRequest>().await;
    let request = received.respond(&VoteResponse::default());
    let report = &request.topics[0].partitions[0];
    assert_eq!((report.replica_epoch, report.pre_vote), (9, true));
    assert_eq!(story.log_end().await, (0, 0));
    story.node.stop().await.unwrap();
    assert!(read_log(story.dir.path()).is_empty());
}

#[tokio::test]
async fn a_controller_loses_its_leader_with_the_connection_and_not_after_the_fetch_timeout() {
    let mut story = Story::of_controller(KafkaControllers::start(1)).await;
    let mut leader = story.node.shared.live_leader.subscribe();
    story.respond(records(0, &[1], 1)).await;
    story.log_end().await;
    let found = clock::timeout(TIMEOUT, leader.wait_for(Option::is_some)).await;
    drop(found.expect("the leader is found").unwrap());

    story.fetch = None;
    let lost = clock::timeout(TIMEOUT, leader.wait_for(Option::is_none)).await;
    drop(lost.expect("the leader is lost").unwrap());
    story.node.stop().await.unwrap();
}

// The indexes of the leader's address in the options, of the address that a follower reports for
// it, and of that follower.
const CONFIGURED: usize = 0;
const REPORTED: usize = 1;
const FOLLOWER: usize = 2;

/// The addresses that a broker tries after each of three redirections to a leader that closes all
/// its connections.
async fn addresses_after_redirections(dir: &Path) -> Vec<usize> {
    let mut controllers = KafkaControllers::start(3);
    let mut settings = settings(dir, &controllers);
    settings.bootstrap_servers = vec![controllers.addresses[FOLLOWER].clone()];
    let broker = start(settings).await;

    let reported = controllers.addresses[REPORTED].clone();
    let endpoint = NodeEndpoint::default()
        .with_node_id(LEADER.into())
        .with_host(reported.host.into())
        .with_port(reported.port.into());
    let refused = PartitionData::default().with_error_code(ErrorCode::NotLeaderOrFollower.code());
    let redirection = response(1, refused).with_node_endpoints(vec![endpoint]);
    let mut tried = Vec::new();
    while tried.len() < 3 {
        let fetch = controllers.receive::<FetchRequest>().await;
        if fetch.controller == FOLLOWER {
            fetch.respond(&redirection);
            tried.push(controllers.receive::<FetchRequest>().await.controller);
        }
    }
    broker.stop().await.unwrap();
    tried
}

#[tokio::test]
async fn a_static_voter_is_sought_only_at_its_configured_address() {
    let dir = TempDir::new();
    let tried = addresses_after_redirections(dir.path()).await;
    assert_eq!(tried, [CONFIGURED; 3]);
}

#[tokio::test]
async fn a_dynamic_voter_is_sought_at_its_configured_and_its_reported_address_in_turn() {
    let dir = TempDir::new();
    let leader = Voter {
        id: LEADER,
        directory: Uuid::ONE,
        ..Voter::default()
    };
    write_initial_voters(Disk, &dir.path().join(PARTITION_DIR), &[leader]).unwrap();
    let tried = addresses_after_redirections(dir.path()).await;
    assert_eq!(tried, [CONFIGURED, REPORTED, CONFIGURED]);
}
