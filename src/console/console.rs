//! The console of one broker. It executes the calls that a port has admitted.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;

use crate::brokers::Brokers;
use crate::calls::{Call, Effect};
use crate::context::{Context, Shared};
use crate::failure::Failure;
use crate::worker::Worker;
use barnabas_api::context::BrokerServices;
use barnabas_api::definition::Api;
use barnabas_client::{ConnectionPool, NodeConnector};
use barnabas_coordinator::leaders::LeaderConnections;
use barnabas_http::Logins;
use barnabas_os::clock;
use barnabas_security::session::Caller;

/// The clients of the calls have shorter limits of their own.
const BROKER_TIMEOUT: Duration = Duration::from_secs(15);
/// With two, a leader that does not respond does not stop the searches in other topics.
const READERS_MAX: usize = 2;

/// The parts of a broker that its console uses.
pub struct ConsoleLinks<'a> {
    pub apis: &'static [Api],
    pub broker: &'a Arc<BrokerServices>,
    pub brokers: NodeConnector,
    pub logins: Logins,
}

pub struct Console {
    pub(crate) logins: Logins,
    shared: Arc<Shared>,
    worker: Worker,
}

impl Console {
    /// The console ends when the listeners of its broker close.
    pub fn new(links: ConsoleLinks<'_>) -> Arc<Self> {
        let node = &links.broker.node;
        let metadata = node.metadata.clone();
        let image = Arc::new(move || metadata.borrow().image.clone());
        let pool = ConnectionPool::new(links.brokers, format!("broker-{}-console", node.node_id));
        let shared = Arc::new(Shared {
            brokers: Arc::new(Brokers {
                apis: links.apis,
                own: Arc::downgrade(links.broker),
                others: LeaderConnections::new(pool, image, BROKER_TIMEOUT),
            }),
            samples: Default::default(),
            readers: Semaphore::new(READERS_MAX),
            paused_until: clock::now().into(),
            listener: links.logins.listener.name.clone(),
        });
        let swept = shared.clone();
        Arc::new(Self {
            worker: Worker::new(&node.shutdown, Box::new(move || swept.samples.sweep())),
            logins: links.logins,
            shared,
        })
    }

    pub(crate) fn context(&self, caller: Caller) -> Result<Context, Failure> {
        Context::new(self.shared.clone(), caller)
    }

    pub(crate) async fn execute(
        &self,
        call: &'static Call,
        caller: Caller,
        body: Bytes,
    ) -> Result<String, Failure> {
        let shared = self.shared.clone();
        let work = async move {
            let ctx = Context::new(shared, caller)?;
            let answer = (call.execute)(&ctx, &body).await;
            if call.effect == Effect::Changes {
                ctx.shared.samples.forget(&ctx.caller);
            }
            answer.map_err(|mut failure| {
                if failure.code.ends_with("_AUTHORIZATION_FAILED") && !call.needs.is_empty() {
                    let reason = failure.message.trim_end_matches('.');
                    failure.message = format!("{reason}. This needs {}.", call.needs);
                }
                failure
            })
        };
        self.worker.run(Box::pin(work)).await
    }
}
