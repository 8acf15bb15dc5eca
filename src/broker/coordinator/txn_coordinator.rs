//! The transaction coordinator of this node. Each transactional id belongs to a partition of
//! `__transaction_state`, whose ids are one state machine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{RwLock, RwLockWriteGuard, Semaphore};

use super::group_coordinator::GroupCoordinator;
use super::hosted::Hosted;
use super::leaders::{ImageSource, LeaderConnections};
use super::lost_state::decisions::LastDecisions;
use super::lost_state::partial_aborts::PartialAborts;
use super::markers::MarkerWriter;
use super::outboxes::Outboxes;
use super::shards::{self, ShardOptions, Shards};
use super::txn::records::{TxnRecord, TxnState};
use super::txn::requests::{
    AddMode, AddPartitions, AwaitCompletion, CountTransactions, ListTransactions,
    ListedTransaction, WriteMarkers,
};
use super::txn::{TxnMachine, TxnSettings};
use super::{remote_additions, remote_markers};
use barnabas_base::{NodeId, TopicId};
use barnabas_client::{ConnectionPool, NodeConnector};
use barnabas_config::BrokerConfig;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::image::features::TRANSACTION_VERSION;
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::manager::ReplicaManager;
use barnabas_state_machine::Now;
use barnabas_state_machine::handle::WeakHandle;
use barnabas_state_machine::request::Request;

/// How long a request waits for the followers of its partition before the client must retry.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The most requests of other brokers that wait for markers. Each holds one of the few connections
/// that all transactions of its broker share.
const WAITING_BROKER_REQUESTS_MAX: usize = ConnectionPool::CONNECTIONS_MAX / 2;

/// How often `pause_commits` checks whether all commits have their markers.
const MARKER_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Sends requests to the transactional ids whose partitions this node leads.
pub struct TxnCoordinator {
    shards: Shards<TxnMachine>,
    /// Sends AddPartitionsToTxn. Markers use other connections, because these requests may wait for
    /// markers, and could otherwise occupy all connections that the markers need.
    additions: Arc<Outboxes<AddPartitions>>,
    /// The delay before AddPartitionsToTxn is sent to another broker again after
    /// CONCURRENT_TRANSACTIONS.
    retry_backoff: Duration,
    /// How long an addition of partitions waits for the markers of the previous transaction.
    completion_wait: Duration,
    /// Limits the requests of other brokers that wait for markers to `WAITING_BROKER_REQUESTS_MAX`.
    waiting_broker_requests: Semaphore,
    pub last_decisions: LastDecisions,
    pub(crate) partial_aborts: PartialAborts,
    /// Lets the backup pause commits. On a broker with a backup, each EndTxn that commits holds a
    /// read lock until its decision is stored, and [`Self::pause_commits`] takes the write lock.
    pub commits: RwLock<()>,
}

impl TxnCoordinator {
    /// Creates a coordinator without state machines. `image` must not be older than the metadata of
    /// `replicas`, because a topic that it lacks gets no markers.
    pub fn new(
        config: &BrokerConfig,
        replicas: Arc<ReplicaManager>,
        groups: Arc<GroupCoordinator>,
        connector: &NodeConnector,
        image: ImageSource,
        tasks: Tasks,
    ) -> Self {
        let node = NodeId(config.node_id);
        let time = |ms: i32| Duration::from_millis(ms.try_into().unwrap_or(0));
        let connections = |client_id| {
            LeaderConnections::new(
                ConnectionPool::new(connector.clone(), client_id),
                image.clone(),
                time(config.request_timeout_ms),
            )
        };
        let leaders = Arc::new(connections(format!("broker-{node}-txn-marker-sender")));
        let coordinators = connections(format!("AddPartitionsManager-client-{node}"));
        let additions = remote_additions::outboxes(coordinators, tasks.clone());
        let features = image.clone();
        let completion_wait = time(config.add_partitions_to_txn_retry_backoff_max_ms);
        let settings = Arc::new(TxnSettings {
            timeout_interval: time(
                config.transaction_abort_timed_out_transaction_cleanup_interval_ms,
            ),
            expiration_interval: time(
                config.transaction_remove_expired_transaction_cleanup_interval_ms,
            ),
            expiration_ms: config.transactional_id_expiration_ms.into(),
            completion_wait,
            version: Box::new(move || features().features.feature_level(TRANSACTION_VERSION)),
        });
        let shards = Shards {
            node,
            options: ShardOptions {
                compression: Default::default(),
                load_buffer_bytes: config
                    .transaction_state_log_load_buffer_size
                    .try_into()
                    .unwrap_or(1 << 20),
                commit_timeout: COMMIT_TIMEOUT,
            },
            replicas: replicas.clone(),
            image: Box::new(move || image()),
            new_machine: Box::new(move |it| {
                TxnMachine::new(settings.clone(), it.leader_and_isr().leader_epoch.0)
            }),
            tasks: tasks.clone(),
            effect_context: Arc::new(MarkerWriter {
                node,
                replicas,
                groups,
                outboxes: remote_markers::outboxes(leaders.clone(), tasks.clone()),
                leaders,
                tasks,
            }),
            shards: Default::default(),
        };
        Self {
            shards,
            additions,
            retry_backoff: time(config.add_partitions_to_txn_retry_backoff_ms),
            completion_wait,
            waiting_broker_requests: Semaphore::new(WAITING_BROKER_REQUESTS_MAX),
            last_decisions: LastDecisions::default(),
            partial_aborts: PartialAborts::default(),
            commits: RwLock::default(),
        }
    }

    pub fn markers(&self) -> &MarkerWriter {
        &self.shards.effect_context
    }

    /// Sends a request to the state machine of a transactional id and waits for the response.
    pub async fn send<A: Request<TxnMachine>>(
        &self,
        transactional_id: &str,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        if transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        self.shards.send(transactional_id, request).await
    }

    pub async fn list(&self) -> Result<Vec<ListedTransaction>, ErrorCode> {
        Ok(self.shards.send_to_all(&ListTransactions).await?.concat())
    }

    /// Sends a request to the state machine of a partition of `__transaction_state`.
    pub async fn send_to_partition<A: Request<TxnMachine>>(
        &self,
        partition: i32,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        self.shards.send_to_partition(partition, request).await
    }

    /// Holds new commits back, and waits until the earlier ones have all their markers.
    pub async fn pause_commits(&self) -> RwLockWriteGuard<'_, ()> {
        // Once this lock is held, every earlier commit is decided, and no other can be. A decided
        // commit stays in the state PrepareCommit until all its markers are replicated, so it is
        // enough to wait until no transaction has that state.
        let guard = self.commits.write().await;
        let image = (self.shards.image)();
        let Some(topic) = image.topics.topic_by_name(TRANSACTION_STATE_TOPIC) else {
            return guard;
        };
        let is_quiet = |counts: BTreeMap<_, _>| {
            !counts.contains_key(TxnState::Prepare { commit: true }.name())
        };
        for (&index, _) in topic
            .partitions
            .iter()
            .filter(|it| it.1.leader == self.shards.node)
        {
            let is_used = self
                .shards
                .replicas
                .partition(topic.id, index)
                .is_some_and(|it| it.reader().log_end_offset() > 0);
            while is_used
                && !self
                    .send_to_partition(index, CountTransactions)
                    .await
                    .is_ok_and(is_quiet)
            {
                clock::sleep(MARKER_POLL_INTERVAL).await;
            }
        }
        guard
    }

    /// The number of transactional ids in each state, in all loaded partitions.
    pub async fn count_by_state(&self) -> BTreeMap<&'static str, u64> {
        let mut all = BTreeMap::new();
        all.insert(TxnState::Ongoing.name(), 0);
        let (by_partition, _) = self.shards.send_to_running(&CountTransactions).await;
        for (state, count) in by_partition.into_iter().flatten() {
            *all.entry(state).or_default() += count;
        }
        all
    }

    /// Adds or verifies partitions at this coordinator, and returns a code for each. A producer's
    /// next transaction waits here for the markers of its last one, which is shorter than a retry.
    pub async fn add_partitions(&self, request: &AddPartitions) -> Vec<ErrorCode> {
        if request.mode == AddMode::ByProducer
            && self.may_have_lost(&request.transactional_id)
            && let Err(code) = Box::pin(self.check_partial_abort(request)).await
        {
            return vec![code; request.partitions.len()];
        }
        self.add_partitions_or_wait(request, || Some(())).await
    }

    /// Like [`Self::add_partitions`], for a request of another broker. It waits for markers only
    /// while few other such requests do; otherwise it fails at once, and its sender retries.
    pub async fn add_partitions_for_broker(&self, request: &AddPartitions) -> Vec<ErrorCode> {
        let permit = || self.waiting_broker_requests.try_acquire().ok();
        self.add_partitions_or_wait(request, permit).await
    }

    /// Adds or verifies partitions. If the previous transaction still lacks markers, this waits for
    /// them and tries once more, provided that `permit_to_wait` returns a permit. The permit is
    /// held during the wait.
    async fn add_partitions_or_wait<P>(
        &self,
        request: &AddPartitions,
        permit_to_wait: impl FnOnce() -> Option<P>,
    ) -> Vec<ErrorCode> {
        let id = &request.transactional_id;
        let mut result = self.send(id, request.clone()).await.flatten();
        if result == Err(ErrorCode::ConcurrentTransactions)
            && let Some(_permit) = permit_to_wait()
            && self.send(id, AwaitCompletion(id.clone())).await.is_ok()
        {
            result = self.send(id, request.clone()).await.flatten();
        }
        result.unwrap_or_else(|code| vec![code; request.partitions.len()])
    }

    /// Adds or verifies partitions at whichever broker coordinates the transactional id
    /// (AddPartitionsToTxnManager). The partitions of a topic must be adjacent.
    pub async fn add_partitions_anywhere(&self, request: &AddPartitions) -> Vec<ErrorCode> {
        let leader = shards::leader_of(
            &(self.shards.image)(),
            TRANSACTION_STATE_TOPIC,
            &request.transactional_id,
        );
        let Some(leader) = leader else {
            return vec![ErrorCode::CoordinatorNotAvailable; request.partitions.len()];
        };
        if leader == self.shards.node {
            return self.add_partitions(request).await;
        }
        // A busy coordinator, or one of Apache Kafka, fails the request while the previous
        // transaction still lacks markers. So it is retried here for the time that a local request
        // would wait.
        let deadline = clock::now() + self.completion_wait;
        loop {
            let Some(codes) = Box::pin(self.additions.send(leader, request.clone())).await else {
                return vec![ErrorCode::NetworkException; request.partitions.len()];
            };
            if !codes.contains(&ErrorCode::ConcurrentTransactions) || clock::now() >= deadline {
                return codes;
            }
            clock::sleep(self.retry_backoff).await;
        }
    }

    /// Whether some transactions of this node cannot be served yet, since their partition is
    /// loading.
    pub fn is_loading(&self) -> bool {
        self.shards.is_loading()
    }

    /// Starts the state machines of all partitions that this node leads at startup.
    pub fn start(self: &Arc<Self>, image: &MetadataImage) {
        let orphans = self.clone().abort_orphans();
        self.shards
            .tasks
            .spawn_until_stopped("orphaned-transactions", orphans);
        self.shards.start(image);
    }

    /// Starts and stops state machines after a metadata change that the replicas have applied.
    pub fn apply_metadata_change(&self, image: &MetadataImage, changes: &Changes) {
        self.shards.apply_metadata_change(image, changes);
    }

    /// Stops all state machines if their topic is among the deleted ones.
    pub fn remove_topics(&self, removed: &BTreeMap<TopicId, Arc<str>>) {
        removed.keys().for_each(|id| self.shards.remove_topic(*id));
    }
}

impl Hosted for TxnMachine {
    type Stored = TxnRecord;
    type EffectContext = Arc<MarkerWriter>;

    const TOPIC: &'static str = TRANSACTION_STATE_TOPIC;
    const CONTENT: &'static str = "transactions";

    fn finish_loading(&mut self, now: Now) {
        self.start_timers(now);
    }

    fn perform(effect: WriteMarkers, machine: &WeakHandle<Self>, writer: &Arc<MarkerWriter>) {
        writer.tasks.spawn_until_stopped(
            "transaction-markers",
            writer.clone().complete(effect, machine.clone()),
        );
    }
}
