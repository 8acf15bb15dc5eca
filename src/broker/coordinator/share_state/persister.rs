//! The client of the share coordinators, for the group coordinator and the leaders of partitions
//! (`PersisterStateManager`). The coordinator of this node is called directly.
//!
//! A request is retried while its coordinator moves, loads or cannot be reached. That is safe
//! because merging a write twice changes nothing, and two resets have different state epochs, so a
//! late one is fenced. After [`RETRY_TIME`] the request fails with COORDINATOR_NOT_AVAILABLE,
//! although it may have taken effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, join_all};

use super::coordinator::ShareCoordinator;
use super::requests::{
    DeleteState, InitializeState, ReadState, ReadSummary, SharePartitionKey, StateSummary,
    StoredState, WriteState,
};
use super::wire::StateCall;
use super::writes::{PendingWrite, WriteQueues};
use crate::leaders::LeaderConnections;
use crate::outboxes::{Outboxes, PARTITIONS_PER_MESSAGE, SendMessage};
use barnabas_base::{Backoff, NodeId};
use barnabas_client::{ConnectionPool, NodeConnector};
use barnabas_config::BrokerConfig;
use barnabas_metadata::names::SHARE_GROUP_STATE_TOPIC;
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// How long a request is retried: half of the default request timeout of clients.
const RETRY_TIME: Duration = Duration::from_secs(15);
/// The delay between two attempts doubles between these bounds.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(2);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(250);

/// Asks the controller to create `__share_group_state`, and logs a failure.
pub type TopicCreator = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// Sends requests to the coordinators of share partitions. Results are in the order of the
/// requests.
pub struct Persister {
    coordinator: Arc<ShareCoordinator>,
    brokers: Arc<LeaderConnections>,
    /// The lock lets one request at a time create the topic.
    create_topic: tokio::sync::Mutex<TopicCreator>,
    /// Keeps the writes of each share partition in order.
    queues: Arc<WriteQueues>,
    /// Combines the writes for other brokers into messages.
    outboxes: Arc<Outboxes<WriteState>>,
}

/// Where the coordinator of a share partition runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Route {
    /// On this node, for this partition of the topic.
    Local(i32),
    Remote(NodeId),
    NoLeader,
    NoTopic,
}

impl Persister {
    pub fn new(
        config: &BrokerConfig,
        coordinator: Arc<ShareCoordinator>,
        connector: &NodeConnector,
        create_topic: TopicCreator,
    ) -> Self {
        let shards = &coordinator.shards;
        let client_id = format!("broker-{}-share-persister", shards.node);
        let brokers = Arc::new(LeaderConnections::new(
            ConnectionPool::new(connector.clone(), client_id),
            shards.effect_context.image.clone(),
            Duration::from_millis(config.request_timeout_ms.unsigned_abs().into()).min(RETRY_TIME),
        ));
        let connections = brokers.clone();
        let send: SendMessage<WriteState> = Box::new(move |(node, _), writes| {
            Box::pin(call_remote(connections.clone(), *node, writes))
        });
        Self {
            queues: Arc::new(WriteQueues::new(shards.tasks.clone())),
            outboxes: Outboxes::new(shards.tasks.clone(), send),
            coordinator,
            brokers,
            create_topic: create_topic.into(),
        }
    }

    /// The coordinator of this node.
    pub fn coordinator(&self) -> &ShareCoordinator {
        &self.coordinator
    }

    pub(crate) async fn initialize(
        &self,
        states: Vec<InitializeState>,
    ) -> Vec<Result<(), Refusal>> {
        self.call_all(states).await
    }

    pub(crate) async fn delete(&self, keys: Vec<SharePartitionKey>) -> Vec<Result<(), Refusal>> {
        self.call_all(keys.into_iter().map(DeleteState).collect())
            .await
    }

    pub(crate) async fn read_summary(
        &self,
        keys: Vec<SharePartitionKey>,
    ) -> Vec<Result<StateSummary, Refusal>> {
        self.call_all(keys.into_iter().map(ReadSummary).collect())
            .await
    }

    /// Reads a state after the earlier writes of this node to it have ended.
    pub async fn read(&self, read: ReadState) -> Result<StoredState, Refusal> {
        self.queues.wait_for_writes(&read.key).await;
        let result = self.call_all(vec![read]).await.pop();
        result.unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()))
    }

    /// Queues a write behind the earlier ones of its share partition. The first poll of the result
    /// may append to the log, and dropping the result does not cancel the write.
    pub fn write(self: &Arc<Self>, write: WriteState) -> PendingWrite {
        let this = self.clone();
        self.queues
            .push(write, move |write| this.clone().write_until_final(write))
    }

    /// Sends a write, and retries it until its result is final or `RETRY_TIME` has passed.
    async fn write_until_final(self: Arc<Self>, write: WriteState) -> Result<(), Refusal> {
        let mut retries = Retries::new();
        loop {
            let result = match self.route(&write.key) {
                Route::Local(index) => self.coordinator.call_at(index, write.clone()).await,
                Route::Remote(node) => {
                    let address = (node, write.key.group.clone());
                    let sent = self.outboxes.send(address, write.clone()).await;
                    sent.unwrap_or_else(|| Err(ErrorCode::CoordinatorNotAvailable.into()))
                }
                Route::NoLeader => Err(ErrorCode::CoordinatorNotAvailable.into()),
                Route::NoTopic => Err(Box::pin(self.create_topic()).await),
            };
            if self.is_final(&write.key, &result) {
                return result;
            }
            if !retries.wait(&self).await {
                return result.map_err(not_available);
            }
        }
    }

    /// Sends requests to their coordinators, and retries each until its result is final or
    /// `RETRY_TIME` has passed. Requests with the same route and group are sent together.
    async fn call_all<C: StateCall>(&self, calls: Vec<C>) -> Vec<Result<C::Output, Refusal>> {
        let mut results = vec![Err(ErrorCode::CoordinatorNotAvailable.into()); calls.len()];
        // The positions of the requests that have no final result yet.
        let mut open: Vec<usize> = (0..calls.len()).collect();
        let mut retries = Retries::new();
        loop {
            let mut by_route: BTreeMap<_, Vec<usize>> = BTreeMap::new();
            for at in open.drain(..) {
                let key = calls[at].key();
                let route = (self.route(key), key.group.clone());
                by_route.entry(route).or_default().push(at);
            }
            let mut positions = Vec::new();
            let mut attempts = Vec::new();
            for ((route, _), all) in by_route {
                for chunk in all.chunks(PARTITIONS_PER_MESSAGE) {
                    positions.extend_from_slice(chunk);
                    let chunk = chunk.iter().map(|at| calls[*at].clone()).collect();
                    attempts.push(Box::pin(self.call_once(route, chunk)));
                }
            }
            let outcomes = join_all(attempts).await;
            for (at, result) in positions.into_iter().zip(outcomes.into_iter().flatten()) {
                results[at] = if self.is_final(calls[at].key(), &result) {
                    result
                } else {
                    open.push(at);
                    result.map_err(not_available)
                };
            }
            if open.is_empty() || !retries.wait(self).await {
                return results;
            }
        }
    }

    /// Makes one attempt for requests that have the same route and group.
    async fn call_once<C: StateCall>(
        &self,
        route: Route,
        calls: Vec<C>,
    ) -> Vec<Result<C::Output, Refusal>> {
        match route {
            Route::Local(index) => {
                let mut pending = Vec::with_capacity(calls.len());
                for call in calls {
                    pending.push(self.coordinator.call_at(index, call));
                }
                join_all(pending).await
            }
            Route::Remote(node) => call_remote(self.brokers.clone(), node, calls).await,
            Route::NoLeader => vec![Err(ErrorCode::CoordinatorNotAvailable.into()); calls.len()],
            Route::NoTopic => vec![Err(self.create_topic().await); calls.len()],
        }
    }

    fn route(&self, key: &SharePartitionKey) -> Route {
        let image = (self.brokers.image)();
        let Some(index) = key.coordinator_index(&image) else {
            return Route::NoTopic;
        };
        match image.partition(SHARE_GROUP_STATE_TOPIC, index) {
            Some(it) if it.leader == self.coordinator.shards.node => Route::Local(index),
            Some(it) if it.has_leader() => Route::Remote(it.leader),
            Some(_) | None => Route::NoLeader,
        }
    }

    /// Asks for the creation of `__share_group_state`, unless another request is doing so. Returns
    /// a retriable error for the attempt that has found the topic missing.
    async fn create_topic(&self) -> Refusal {
        if let Ok(create) = self.create_topic.try_lock() {
            create().await;
        }
        let why = format!("The topic {SHARE_GROUP_STATE_TOPIC} does not exist yet.");
        Refusal::new(ErrorCode::CoordinatorNotAvailable, why)
    }

    /// Whether a result is a success, or an error that a retry would not change.
    fn is_final<T>(&self, key: &SharePartitionKey, result: &Result<T, Refusal>) -> bool {
        let Err(Refusal { code, .. }) = result else {
            return true;
        };
        // If this broker's metadata has the partition, the coordinator's is probably just older,
        // and a retry will succeed.
        let is_unknown_there = *code == ErrorCode::UnknownTopicOrPartition
            && key.leader_epoch_in(&(self.brokers.image)()).is_some();
        !is_unknown_there && !RETRIABLE.contains(code)
    }
}

const RETRIABLE: [ErrorCode; 4] = [
    ErrorCode::NotCoordinator,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::NetworkException,
];

/// The error for a request whose retries have ended, with the message of its last attempt.
fn not_available(last: Refusal) -> Refusal {
    Refusal::new(
        ErrorCode::CoordinatorNotAvailable,
        last.message_or_default().to_owned(),
    )
}

/// The error for a request without a response. The cause can also be a broker of an earlier
/// release, which reports that it supports `share.version` 1 but lacks the APIs.
fn no_response(node: NodeId) -> Refusal {
    let why = format!("Broker {node} does not respond, or its release has no share coordinator.");
    Refusal::new(ErrorCode::NetworkException, why)
}

/// Sends requests of one group to another broker, once.
async fn call_remote<C: StateCall>(
    brokers: Arc<LeaderConnections>,
    node: NodeId,
    calls: Vec<C>,
) -> Vec<Result<C::Output, Refusal>> {
    let response = Box::pin(brokers.call(node, &C::to_message(&calls))).await;
    let outcomes = response.map(C::from_response).unwrap_or_default();
    let outcomes: BTreeMap<_, _> = outcomes.into_iter().collect();
    let has_error = |code| {
        let mut results = outcomes.values();
        results.any(|result| result.as_ref().is_err_and(|it| it.code == code))
    };
    if has_error(ErrorCode::NotCoordinator) {
        brokers.record_refusal(node);
    }
    if has_error(ErrorCode::ClusterAuthorizationFailed) {
        let broker = format_args!("broker {node}");
        brokers
            .denial
            .log(broker, "share groups cannot store their state");
    }
    let result_of = |call: &C| {
        let found = outcomes.get(&(call.key().topic_id, call.key().partition));
        found.cloned().unwrap_or_else(|| Err(no_response(node)))
    };
    calls.iter().map(result_of).collect()
}

/// The attempts of one request. Their time counts from the first failure.
struct Retries {
    backoff: Backoff,
    deadline: Option<Instant>,
}

impl Retries {
    fn new() -> Self {
        Self {
            backoff: Backoff::doubling(RETRY_DELAY_MIN),
            deadline: None,
        }
    }

    /// Waits for the next attempt; false if there is none.
    async fn wait(&mut self, persister: &Persister) -> bool {
        let now = clock::now();
        let tasks = &persister.coordinator.shards.tasks;
        if now >= *self.deadline.get_or_insert(now + RETRY_TIME) || tasks.is_stopping() {
            return false;
        }
        Box::pin(clock::sleep(self.backoff.next_delay(RETRY_DELAY_MAX))).await;
        true
    }
}
