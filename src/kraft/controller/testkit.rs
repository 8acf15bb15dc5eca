//! A test cluster whose brokers are simulated by requests to a real controller. The tests are in
//! the `_test` files.
#![allow(clippy::unwrap_used, reason = "only tests run this code")]
#![cfg_attr(not(test), expect(dead_code, reason = "other crates use a part"))]

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use barnabas_base::{DirectoryId, LockId, NodeId, Uuid};
use barnabas_metadata::bootstrap;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::{DynamicOptions, Resource, ResourceType};
use barnabas_metadata::image::topics::Partition;
use barnabas_metadata::record::{Endpoint, FeatureRange, Record};
use barnabas_metadata::testkit::image_from_records;
use barnabas_metadata::version::METADATA_VERSION;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::Now;
use barnabas_state_machine::request::Request;
use barnabas_state_machine::testkit::{ReplayableMachine, Scenario};

use super::config_rules::ConfigRules;
use super::requests::{
    AlterPartition, AlterReassignments, ConfigChange, ConfigOp, CreateTopics, CreatedTopic,
    Heartbeat, HeartbeatReply, IncrementalAlterConfigs, NewIsr, NewTopic, PartitionState,
    Reassignment, RegisterBroker, ReplicaAssignment,
};
use super::state::{ControllerSettings, TokenSettings};
use super::{Controller, features};

/// Accepts a few topic configs, with any value.
pub(super) struct TestConfigRules;

impl ConfigRules for TestConfigRules {
    fn validate(
        &self,
        _: &Resource,
        all: &DynamicOptions,
        _: &DynamicOptions,
        _: barnabas_config::release::Release,
    ) -> Result<(), Refusal> {
        let known = |name: &str| {
            matches!(
                name,
                "cleanup.policy" | "flush.messages" | "min.insync.replicas" | "retention.ms"
            ) || name == "unclean.leader.election.enable"
                || name == barnabas_config::share::DEAD_LETTER_TOPIC
                || name == barnabas_config::cordoned::CORDONED_LOG_DIRS
        };
        let Some(name) = all.keys().find(|name| !known(name)) else {
            return Ok(());
        };
        let message = format!("Unknown topic config name: {name}");
        Err(Refusal::new(ErrorCode::InvalidConfig, message))
    }

    fn is_list(&self, _: ResourceType, name: &str) -> bool {
        name == "cleanup.policy"
    }

    fn default_value(&self, _: ResourceType, name: &str) -> Option<String> {
        (name == "cleanup.policy").then(|| "delete".to_owned())
    }
}

pub fn test_settings() -> Arc<ControllerSettings> {
    let next = AtomicU64::new(1000);
    Arc::new(ControllerSettings {
        incarnation_id: Uuid::ONE,
        node_id: NodeId(100),
        cluster_id: "a-cluster".to_owned(),
        started_as_only_voter: false,
        session_timeout: secs(9),
        detects_exits: true,
        num_partitions: 1,
        default_replication_factor: 1,
        min_insync_replicas: 1,
        unclean_leader_election: false,
        balance_interval: Some(secs(300)),
        unclean_election_interval: secs(300),
        comparison_timeout: secs(20),
        node_bytes: 4 << 30,
        tokens: TokenSettings {
            memory_bytes_max: 32 << 20,
            secret: Some("the secret".to_owned()),
            max_lifetime_ms: 7_000,
            expiry_time_ms: 2_000,
            expiry_check_interval: secs(60),
        },
        config_rules: Box::new(TestConfigRules),
        random_uuid: Box::new(move || uuid(next.fetch_add(1, Ordering::Relaxed))),
        random_below: Box::new(|_| 0),
    })
}

impl ReplayableMachine for Controller {
    type DurableState = MetadataImage;

    fn durable_state(&self) -> MetadataImage {
        self.image().clone()
    }

    fn rebuilt(&self, records: &[Record], now: Now) -> Self {
        let image = image_from_records(records);
        let kraft_version = self.state.kraft_version;
        Self::new(image, kraft_version, Arc::clone(&self.state.settings), now)
    }
}

pub(super) struct TestCluster {
    pub(super) story: Scenario<Controller>,
    incarnations: Cell<u64>,
}

#[derive(Clone, Copy)]
pub(super) struct BrokerProcess {
    pub(super) id: NodeId,
    pub(super) epoch: i64,
}

pub(super) fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

pub(super) fn uuid(number: u64) -> Uuid {
    let mut bytes = [0; 16];
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    Uuid(bytes)
}

pub(super) fn node_ids<const N: usize>(ids: [i32; N]) -> Vec<NodeId> {
    ids.map(NodeId).to_vec()
}

/// Creates a cluster without brokers at the newest feature levels.
pub(super) fn new_cluster() -> TestCluster {
    cluster_with_settings(|_| {})
}

/// Creates a cluster without brokers at an older metadata.version.
pub(super) fn cluster_at_metadata_version(metadata_version: i16) -> TestCluster {
    let levels = [(METADATA_VERSION, metadata_version)];
    start_cluster(bootstrap::feature_records(&levels), test_settings())
}

/// Creates a cluster without brokers whose controller has other settings.
pub(super) fn cluster_with_settings(change: impl FnOnce(&mut ControllerSettings)) -> TestCluster {
    let mut settings = test_settings();
    change(Arc::get_mut(&mut settings).unwrap());
    start_cluster(bootstrap::default_feature_records(), settings)
}

fn start_cluster(features: Vec<Record>, settings: Arc<ControllerSettings>) -> TestCluster {
    let mut story =
        Scenario::new(|now| Controller::new(MetadataImage::default(), 0, settings, now));
    story.appends(bootstrap::bootstrap_records(features, 1));
    let incarnations = Cell::new(0);
    TestCluster {
        story,
        incarnations,
    }
}

/// Creates a cluster with these unfenced brokers.
pub(super) fn cluster_with_brokers<const N: usize>(
    ids: [i32; N],
) -> (TestCluster, [BrokerProcess; N]) {
    let mut cluster = new_cluster();
    let brokers = ids.map(|id| cluster.start_broker(id, -1));
    cluster.story.take_records();
    (cluster, brokers)
}

impl TestCluster {
    pub(super) fn send<T, A>(&mut self, request: A) -> Result<T, Refusal>
    where
        A: Request<Controller, Response = Result<T, Refusal>>,
    {
        let request_id = self.story.sends(request.into_event());
        let answer = self.story.take_response(request_id);
        A::extract_response(answer.expect("answered at once")).expect("answered by its own kind")
    }

    pub(super) fn registration(&self, broker: i32, previous_broker_epoch: i64) -> RegisterBroker {
        self.incarnations.set(self.incarnations.get() + 1);
        let lock = LockId(broker.into());
        RegisterBroker {
            cluster_id: "a-cluster".to_owned(),
            broker_id: NodeId(broker),
            incarnation_id: lock.mark(Uuid(
                (u128::from(self.incarnations.get()) << 64).to_be_bytes(),
            )),
            endpoints: vec![Endpoint {
                name: "PLAINTEXT".to_owned(),
                host: format!("host{broker}"),
                port: 9092,
                security_protocol: 0,
            }],
            features: features::supported_features(),
            rack: None,
            is_migrating_zk_broker: false,
            directories: vec![directory_id(broker)],
            previous_broker_epoch,
            known_broker_epoch: None,
            held_lock: Some(lock),
            sync_proof: Default::default(),
        }
    }

    pub(super) fn start_broker(
        &mut self,
        broker: i32,
        previous_broker_epoch: i64,
    ) -> BrokerProcess {
        let request = self.registration(broker, previous_broker_epoch);
        let epoch = self.send(request).unwrap();
        let id = NodeId(broker);
        let process = BrokerProcess { id, epoch };
        assert!(!self.send_heartbeat(process).is_fenced);
        process
    }

    /// Starts a broker that announces a service, such as the schema registry.
    pub(super) fn start_broker_serving(&mut self, broker: i32, service: &str) {
        let mut request = self.registration(broker, -1);
        request.features.push(FeatureRange {
            name: service.to_owned(),
            min_supported_version: 0,
            max_supported_version: 1,
        });
        let epoch = self.send(request).unwrap();
        let id = NodeId(broker);
        self.send_heartbeat(BrokerProcess { id, epoch });
    }

    pub(super) fn heartbeat(&self, broker: BrokerProcess) -> Heartbeat {
        Heartbeat {
            broker_id: broker.id,
            broker_epoch: broker.epoch,
            metadata_offset: self.story.end_offset() - 1,
            want_fence: false,
            want_shut_down: false,
            offline_directories: Vec::new(),
            cordoned_directories: None,
            has_crashed: false,
            complete_logs: Vec::new(),
            logs: None,
            peer_checks: Vec::new(),
        }
    }

    pub(super) fn send_heartbeat(&mut self, broker: BrokerProcess) -> HeartbeatReply {
        let heartbeat = self.heartbeat(broker);
        self.send(heartbeat).unwrap()
    }

    /// Sends a heartbeat that requests a controlled shutdown.
    pub(super) fn request_shutdown(&mut self, broker: BrokerProcess) -> HeartbeatReply {
        let mut heartbeat = self.heartbeat(broker);
        heartbeat.want_shut_down = true;
        self.send(heartbeat).unwrap()
    }

    /// Completes the controlled shutdown of a broker, with heartbeats of all other brokers.
    pub(super) fn shut_down(&mut self, broker: BrokerProcess) {
        if self.request_shutdown(broker).should_shut_down {
            return;
        }
        let image = self.story.machine.image().clone();
        for other in image.alive_brokers().filter(|other| other.id != broker.id) {
            let id = other.id;
            let epoch = other.epoch;
            self.send_heartbeat(BrokerProcess { id, epoch });
        }
        assert!(self.request_shutdown(broker).should_shut_down);
    }

    pub(super) fn create_topic(&mut self, topic: NewTopic) -> Result<CreatedTopic, Refusal> {
        let request = CreateTopics {
            topics: vec![topic],
            validate_only: false,
            quota: Default::default(),
        };
        self.send(request).map(|mut reply| reply.remove(0).1)?
    }

    pub(super) fn partition(&self, topic: &str, index: i32) -> Arc<Partition> {
        let image = self.story.machine.image();
        Arc::clone(image.partition(topic, index).expect("it exists"))
    }

    pub(super) fn set_config(
        &mut self,
        resource: Resource,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), Refusal> {
        let change = ConfigChange {
            name: name.to_owned(),
            op: value.map_or(ConfigOp::Delete, |_| ConfigOp::Set),
            value: value.map(str::to_owned),
        };
        self.change_config(resource, change)
    }

    pub(super) fn change_config(
        &mut self,
        resource: Resource,
        change: ConfigChange,
    ) -> Result<(), Refusal> {
        let request = IncrementalAlterConfigs {
            is_forwarded: true,
            resources: vec![(resource, vec![change])],
            validate_only: false,
        };
        self.send(request).unwrap().remove(0).1
    }

    pub(super) fn alter_isr(
        &mut self,
        leader: BrokerProcess,
        topic: &str,
        isr: &[(i32, i64)],
    ) -> Result<PartitionState, ErrorCode> {
        let partition = self.partition(topic, 0);
        let topic = self.story.machine.image().topics.topic_id(topic).unwrap();
        let isr = isr.iter().map(|(id, epoch)| (NodeId(*id), *epoch));
        let new = NewIsr {
            partition: 0,
            leader_epoch: partition.leader_epoch,
            isr: isr.collect(),
            leader_recovery_state: 0,
            partition_epoch: partition.partition_epoch,
        };
        let request = AlterPartition {
            broker_id: leader.id,
            broker_epoch: leader.epoch,
            topics: vec![(topic, vec![new])],
        };
        self.send(request).unwrap().remove(0).1.remove(0).1
    }

    pub(super) fn reassign(
        &mut self,
        topic: &str,
        replicas: Option<Vec<NodeId>>,
    ) -> Result<(), Refusal> {
        let reassignment = Reassignment {
            partition: 0,
            replicas,
        };
        let request = AlterReassignments {
            topics: vec![(topic.to_owned(), vec![reassignment])],
            allow_replication_factor_change: true,
        };
        self.send(request).unwrap().remove(0).1.remove(0).1
    }

    pub(super) fn check_reload(mut self) {
        self.story.reloads();
        barnabas_metadata::testkit::assert_rebuild_is_equal(self.story.machine.image());
    }
}

pub(super) fn directory_id(broker: i32) -> DirectoryId {
    DirectoryId(uuid(500 + u64::try_from(broker).unwrap()))
}

pub(super) fn new_topic(name: &str, num_partitions: i32, replication_factor: i16) -> NewTopic {
    NewTopic {
        name: name.to_owned(),
        num_partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: Vec::new(),
    }
}

pub(super) fn config(name: &str, value: &str) -> (String, Option<String>) {
    (name.to_owned(), Some(value.to_owned()))
}

pub(super) fn topic_on_brokers<const N: usize>(name: &str, replicas: [i32; N]) -> NewTopic {
    NewTopic {
        assignments: vec![ReplicaAssignment {
            partition: 0,
            replicas: node_ids(replicas),
        }],
        ..new_topic(name, -1, -1)
    }
}

/// Asserts that a request was refused with this error.
pub(super) fn assert_refused<T: std::fmt::Debug>(
    result: Result<T, Refusal>,
    code: ErrorCode,
    message: &str,
) {
    let refusal = result.unwrap_err();
    assert_eq!(
        (refusal.code, refusal.message_or_default()),
        (code, message)
    );
}

pub(super) fn count_partition_changes(records: &[Record]) -> usize {
    let is_change = |record: &&Record| matches!(record, Record::PartitionChange(_));
    records.iter().filter(is_change).count()
}
