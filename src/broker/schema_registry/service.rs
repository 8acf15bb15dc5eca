//! The registry of one broker. It finds the leader of `_schemas`, and repeats a request until one
//! has executed it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use crate::error::Error;
use crate::fallback::Fallback;
use crate::machine::{Committed, Counts, LOAD_BUFFER_BYTES, RegistryMachine, Store};
use crate::routes::{self, Request, Response};
use crate::subjects::excerpt::KeptExcerpts;
use barnabas_base::NodeId;
use barnabas_client::{ConnectionPool, NodeConnector};
use barnabas_coordinator::group_coordinator::GroupCoordinator;
use barnabas_coordinator::leaders::LeaderConnections;
use barnabas_coordinator::shards::{ShardOptions, Shards};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::names::SCHEMAS_TOPIC;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_quorum::PublishedImage;
use barnabas_replica::manager::ReplicaManager;
use barnabas_schemas::level::Level;
use barnabas_security::authorizer::Authorizer;
use barnabas_security::session::Caller;

/// How long a request is repeated. It covers the detection of a failed broker.
const PATIENCE: Duration = Duration::from_secs(15);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for another broker when the request can also be served without it.
pub(crate) const SHORT_WAIT: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(200);
/// The number of threads for requests without a body. Requests with a body can take a second, so
/// they have as many threads of their own.
const THREADS: usize = 2;

/// The parts of a broker that its registry uses.
pub struct BrokerLinks {
    pub node: NodeId,
    pub cluster_id: String,
    pub replicas: Arc<ReplicaManager>,
    pub groups: Arc<GroupCoordinator>,
    pub brokers: NodeConnector,
    /// What the partitions of this broker have applied.
    pub metadata: watch::Receiver<PublishedImage>,
    pub authorizer: Option<Arc<Authorizer>>,
    pub create_topic: Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>,
    /// The memory of the node.
    pub memory_bytes: usize,
    pub default_level: Level,
    pub tasks: Tasks,
}

/// Every broker has one, since any may come to lead the topic. It does nothing before its first
/// use.
pub struct Registry {
    pub(crate) links: BrokerLinks,
    pub(crate) shards: Shards<RegistryMachine>,
    pub(crate) peers: LeaderConnections,
    /// Held from the snapshot of a request that may write until its commit.
    pub(crate) turn: tokio::sync::Mutex<()>,
    pub(crate) committed: Mutex<Option<Committed>>,
    /// The records of single schemas and deletions that the leader has sent, for `fallback`.
    pub(crate) excerpts: Mutex<KeptExcerpts>,
    /// The state from which schemas are served while the leader does not respond.
    pub(crate) fallback: Arc<tokio::sync::Mutex<Option<Fallback>>>,
    /// Limit the blocking threads for requests without a body (index 0) and with one (index 1).
    pub(crate) threads: [Arc<Semaphore>; 2],
    /// Whether the registry was started or has needed its topic. Until then it ignores metadata
    /// changes.
    pub(crate) is_used: AtomicBool,
    /// The store of the most recent load, for metrics.
    store: Arc<Mutex<Weak<Store>>>,
    /// The number of responses by HTTP status.
    responses: Mutex<BTreeMap<u16, u64>>,
}

/// Why an attempt has given no response.
pub(crate) enum Setback {
    /// Nothing has changed. The client gets this error if no later attempt succeeds.
    NotExecuted(Error),
    /// The request may have had its effect.
    Uncertain(Error),
}

pub(crate) type Attempt = Result<Response, Setback>;

impl Registry {
    pub fn new(links: BrokerLinks) -> Arc<Self> {
        let metadata = links.metadata.clone();
        let image = move || metadata.borrow().image.clone();
        let store = Arc::new(Mutex::new(Weak::new()));
        let newest = store.clone();
        let shards = Shards {
            node: links.node,
            options: ShardOptions {
                compression: Default::default(),
                load_buffer_bytes: LOAD_BUFFER_BYTES,
                commit_timeout: COMMIT_TIMEOUT,
            },
            replicas: links.replicas.clone(),
            image: Box::new(image.clone()),
            new_machine: Box::new(move |partition| {
                let store = Arc::<Store>::default();
                *newest.lock() = Arc::downgrade(&store);
                RegistryMachine::new(store, partition.offsets().log_end_offset)
            }),
            tasks: links.tasks.clone(),
            effect_context: (),
            shards: Default::default(),
        };
        let pool = ConnectionPool::new(
            links.brokers.clone(),
            format!("broker-{}-schema-registry", links.node),
        );
        Arc::new(Self {
            peers: LeaderConnections::new(pool, Arc::new(image), PATIENCE),
            links,
            shards,
            turn: Default::default(),
            committed: Mutex::default(),
            excerpts: Mutex::default(),
            fallback: Arc::default(),
            threads: [(); 2].map(|()| Arc::new(Semaphore::new(THREADS))),
            is_used: AtomicBool::new(false),
            store,
            responses: Mutex::default(),
        })
    }

    /// Loads the topic now if this broker leads it, and whenever it comes to lead it.
    pub fn start(&self) {
        self.is_used.store(true, Ordering::Relaxed);
        self.shards.start(&self.image());
    }

    /// Follows a change of the metadata that the replicas have applied.
    pub fn apply_metadata_change(&self, image: &MetadataImage, changes: &Changes) {
        if self.is_used.load(Ordering::Relaxed) {
            self.shards.apply_metadata_change(image, changes);
        }
    }

    pub fn remove_topics(&self, removals: &Changes) {
        removals
            .removed_topics
            .keys()
            .for_each(|id| self.shards.remove_topic(*id));
    }

    /// `None` unless this broker has loaded the topic as its leader.
    pub fn counts(&self) -> Option<Counts> {
        let store = self.store.lock().upgrade()?;
        Some(*store.counts.lock())
    }

    /// Counts a response to a client by its status.
    pub fn count_response(&self, status: u16) {
        *self.responses.lock().entry(status).or_default() += 1;
    }

    pub fn responses(&self) -> BTreeMap<u16, u64> {
        self.responses.lock().clone()
    }

    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.links.metadata.borrow().image.clone()
    }

    /// Serves an HTTP request through the leader, or from local records if the leader is slow. The
    /// future is boxed, so that only this crate compiles it.
    pub fn serve<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        request: &'a Request,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            if let Some(result) = routes::without_state(request, &self.links.cluster_id) {
                return result.map_or_else(Response::from, Response::from);
            }
            let mut error = Error::timed_out("the registry is busy");
            let served = tokio::select! {
                biased;
                served = clock::timeout(PATIENCE, self.repeat(caller, request, &mut error)) => served,
                Some(response) = self.serve_without_leader(caller, request) => return response,
            };
            self.drop_unused_fallback();
            served.unwrap_or_else(|_| error.into())
        })
    }

    /// Executes or forwards a request until it gets a response. `last_error` is set to the latest
    /// failure, which the caller returns after its timeout.
    async fn repeat(
        self: &Arc<Self>,
        caller: &Caller,
        request: &Request,
        last_error: &mut Error,
    ) -> Response {
        let mut delay = Duration::from_millis(2);
        loop {
            let image = self.image();
            let attempt = match image.partition(SCHEMAS_TOPIC, 0) {
                Some(it) if !it.has_leader() => Err(Setback::NotExecuted(Error::no_leader())),
                Some(it) if it.leader != self.links.node => {
                    self.forward(it.leader, caller, request).await
                }
                Some(_) | None => self
                    .execute(caller, request, None)
                    .await
                    .map(|it| it.response),
            };
            *last_error = match attempt {
                Ok(response) => return response,
                // A deletion with an unknown outcome is not repeated: the second one would fail, or
                // delete the next version. All other requests can be repeated safely.
                Err(Setback::Uncertain(error)) if request.method == "DELETE" => {
                    return error.into();
                }
                Err(Setback::Uncertain(error) | Setback::NotExecuted(error)) => error,
            };
            clock::sleep(delay).await;
            delay = RETRY_DELAY_MAX.min(2 * delay);
        }
    }
}
