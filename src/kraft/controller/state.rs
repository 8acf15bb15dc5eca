//! The state of the controller, and functions that several kinds of requests need.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::config_rules::ConfigRules;
use super::described_logs::DescribedLogs;
use super::last_replicas::LastReplicas;
use super::reachability::Reachability;
use super::requests::Election;
use super::sessions::{BrokerSessions, Deadline};
use super::storage::StoredSettings;
use barnabas_base::{DirectoryId, NodeId, Uuid};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::Topic;
use barnabas_metadata::record::{Record, RegisterControllerRecord};
use barnabas_metadata::version::MetadataVersion;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::token::HmacIndex;
use barnabas_state_machine::Now;

/// The settings of a controller, fixed while it runs, and its sources of random values.
pub struct ControllerSettings {
    pub node_id: NodeId,
    /// The id of this process, with which its broker registers.
    pub incarnation_id: Uuid,
    pub cluster_id: String,
    /// Whether this node was the only voter when its process started.
    pub started_as_only_voter: bool,
    pub session_timeout: Duration,
    /// The option `broker.exit.detection.enable`.
    pub detects_exits: bool,
    pub num_partitions: i32,
    pub default_replication_factor: i16,
    /// The option `min.insync.replicas` in this node's configuration file.
    pub min_insync_replicas: i32,
    /// The option `unclean.leader.election.enable` in this node's configuration file.
    pub unclean_leader_election: bool,
    /// The option `leader.imbalance.check.interval.seconds`, or `None` if
    /// `auto.leader.rebalance.enable` is false.
    pub balance_interval: Option<Duration>,
    pub unclean_election_interval: Duration,
    /// The option `unclean.recovery.timeout.ms`.
    pub comparison_timeout: Duration,
    pub tokens: TokenSettings,
    /// The memory of this node in bytes, from which `storage` derives its limits.
    pub node_bytes: usize,
    pub config_rules: Box<dyn ConfigRules>,
    /// Returns a random UUID that is valid as a topic id in Kafka. It must be unpredictable, because
    /// delegation tokens get such ids.
    pub random_uuid: Box<dyn Fn() -> Uuid + Send + Sync>,
    /// Returns a random number that is less than its argument.
    pub random_below: Box<dyn Fn(u64) -> u64 + Send + Sync>,
}

/// The options `delegation.token.*`. The type has no `Debug`, because it contains the secret.
pub struct TokenSettings {
    /// `None` if tokens are disabled.
    pub secret: Option<String>,
    pub max_lifetime_ms: i64,
    pub expiry_time_ms: i64,
    pub expiry_check_interval: Duration,
    pub memory_bytes_max: usize,
}

/// The partition limit of a periodic election (MAX_ELECTIONS_PER_IMBALANCE in Kafka).
pub(super) const MAX_ELECTIONS: usize = 1_000;

pub(super) const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
const UNCLEAN_LEADER_ELECTION: &str = "unclean.leader.election.enable";

/// The state of the controller. Only the metadata image is replicated; the rest is kept in memory.
pub(super) struct ControllerState {
    pub(super) image: MetadataImage,
    pub(super) settings: Arc<ControllerSettings>,
    /// The wall clock at the current event.
    pub(super) wall_ms: i64,
    pub(super) sessions: BrokerSessions,
    pub(super) reachability: Reachability,
    pub(super) last_replicas: LastReplicas,
    pub(super) described_logs: DescribedLogs,
    /// `None` if delegation tokens are disabled.
    pub(super) token_hmacs: Option<HmacIndex>,
    /// The finalized level of kraft.version, which the image does not contain.
    pub(super) kraft_version: i16,
    pub(super) deferred_registrations: DeferredRegistrations,
    /// The memory that options, ACLs, quotas and users take.
    pub(super) stored_settings: StoredSettings,
}

/// Registration data that is written once metadata.version is raised to a level that can store it.
#[derive(Debug, Default)]
pub(super) struct DeferredRegistrations {
    pub(super) controllers: BTreeMap<NodeId, RegisterControllerRecord>,
    pub(super) directories: BTreeMap<NodeId, Vec<DirectoryId>>,
}

/// The broker whose state is about to change, for leader elections that already take this change
/// into account. The metadata image does not contain the change yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct BrokerTransition {
    /// The broker that leaves the ISR of its partitions and may not become a leader.
    pub(super) broker_to_remove: Option<NodeId>,
    /// The broker that may become a leader although the metadata image still shows it as fenced.
    pub(super) broker_to_add: Option<NodeId>,
    /// The broker that restarted after an unclean shutdown and leaves both ISR and ELR.
    pub(super) broker_with_unclean_shutdown: Option<NodeId>,
    /// The broker that restarted without the log of the replica.
    pub(super) broker_with_lost_replica: Option<NodeId>,
}

impl BrokerTransition {
    pub(super) fn removing(id: NodeId) -> Self {
        Self {
            broker_to_remove: Some(id),
            ..Self::default()
        }
    }

    pub(super) fn removes(self, id: NodeId) -> bool {
        self.broker_to_remove == Some(id) || self.broker_with_unclean_shutdown == Some(id)
    }
}

impl ControllerState {
    pub(super) fn new(
        image: MetadataImage,
        kraft_version: i16,
        settings: Arc<ControllerSettings>,
        now: Now,
    ) -> Self {
        let mut sessions = BrokerSessions::new(settings.session_timeout);
        for broker in image.brokers.sorted() {
            sessions.register_broker(broker.id, broker.fenced, true);
            if !broker.fenced {
                sessions.extend_session(broker.id, now.instant);
            }
        }
        let unclean_election_interval = Some(settings.unclean_election_interval);
        for (deadline, interval) in [
            (Deadline::BalanceLeaders, settings.balance_interval),
            (Deadline::UncleanElection, unclean_election_interval),
        ] {
            if let Some(interval) = interval {
                sessions.timers.set(deadline, now.instant + interval);
            }
        }
        Self {
            reachability: Reachability::default(),
            last_replicas: LastReplicas::of(&image),
            described_logs: DescribedLogs::default(),
            token_hmacs: settings.tokens.secret.as_deref().map(HmacIndex::new),
            image,
            settings,
            wall_ms: now.wall_ms,
            sessions,
            kraft_version,
            deferred_registrations: DeferredRegistrations::default(),
            stored_settings: Default::default(),
        }
    }

    pub(super) fn metadata_version(&self) -> MetadataVersion {
        self.image.features.metadata_version()
    }

    /// Removes the fields that records of the finalized metadata.version cannot store, so that this
    /// image stays equal to the images that other nodes replay from the log.
    pub(super) fn limit_to_metadata_version(&self, records: Vec<Record>) -> Vec<Record> {
        let mut at = self.metadata_version();
        if at >= MetadataVersion::ELIGIBLE_LEADER_REPLICAS {
            return records;
        }
        let limited = records.into_iter().map(|record| {
            at = record.metadata_version().unwrap_or(at);
            record.without_newer_fields(at)
        });
        limited.collect()
    }

    /// The `min.insync.replicas` of a topic, limited to its replication factor
    /// (ReplicationControlManager.getTopicEffectiveMinIsr).
    pub(super) fn effective_min_isr(&self, topic: &Topic) -> usize {
        self.effective_min_isr_in(&self.image, topic)
    }

    /// The same with the options of another image.
    pub(super) fn effective_min_isr_in(&self, image: &MetadataImage, topic: &Topic) -> usize {
        let value = image.topic_option(&topic.name, self.settings.node_id, MIN_INSYNC_REPLICAS);
        let min_isr = value.and_then(|value| value.trim().parse().ok());
        let min_isr = min_isr.unwrap_or(self.settings.min_insync_replicas);
        let first = topic.partitions.values().next();
        let replicas = first.map_or(0, |partition| partition.replicas.len());
        usize::try_from(min_isr).unwrap_or(0).min(replicas)
    }

    pub(super) fn is_unclean_election_enabled(&self, topic: &str) -> bool {
        let value = self.topic_option(topic, UNCLEAN_LEADER_ELECTION);
        let is_true = |value: &str| value.trim().eq_ignore_ascii_case("true");
        value.map_or(self.settings.unclean_leader_election, is_true)
    }

    fn topic_option(&self, topic: &str, name: &str) -> Option<&str> {
        self.image.topic_option(topic, self.settings.node_id, name)
    }

    /// The kind of leader election that follows a change to a partition of this topic.
    pub(super) fn election_for_topic(&self, topic: &str) -> Election {
        if self.is_unclean_election_enabled(topic) {
            Election::Unclean
        } else {
            Election::Online
        }
    }

    /// The log directory to which a new replica on this broker is assigned.
    pub(super) fn default_directory(&self, id: NodeId) -> DirectoryId {
        let broker = self.image.brokers.registration(id);
        broker.map_or(DirectoryId::UNASSIGNED, |broker| broker.default_directory())
    }

    /// Whether a broker can become the leader of a partition: it is active, and one of the log
    /// directories of its replica is online (ReplicationControlManager.isAcceptableLeader).
    pub(super) fn may_lead(
        &self,
        transition: BrokerTransition,
        id: NodeId,
        mut directories: impl Iterator<Item = DirectoryId>,
    ) -> bool {
        let broker = self.image.brokers.registration(id);
        let Some(broker) = broker.filter(|_| !transition.removes(id)) else {
            return false;
        };
        (transition.broker_to_add == Some(id) || broker.is_active())
            && directories.any(|directory| broker.has_online_directory(directory))
    }

    /// Returns an error unless the broker is registered with this broker epoch.
    pub(super) fn check_broker_epoch(&self, id: NodeId, epoch: i64) -> Result<(), Refusal> {
        let broker = self.image.brokers.registration(id);
        let message = match broker.map(|broker| broker.epoch) {
            Some(known) if known == epoch => return Ok(()),
            Some(known) => format!("Expected broker epoch {known}, but got broker epoch {epoch}"),
            None => format!("No broker registration found for broker id {id}"),
        };
        Err(Refusal::new(ErrorCode::StaleBrokerEpoch, message))
    }
}
