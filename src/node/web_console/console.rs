//! The console of one node. It executes the calls that a port has admitted.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::brokers::{Brokers, Role};
use crate::calls::{Call, Effect};
use crate::context::{Context, Shared};
use crate::controller::{self, Progress};
use crate::failure::Failure;
use crate::worker::Worker;
use barnabas_api_common::context::NodeServices;
use barnabas_client::{ConnectionPool, NodeConnector};
use barnabas_coordinator::leaders::LeaderConnections;
use barnabas_http::Logins;
use barnabas_os::clock;
use barnabas_security::session::Caller;

/// The time limit of a request to another broker. The admin clients of the calls have shorter
/// limits of their own.
const BROKER_TIMEOUT: Duration = Duration::from_secs(15);
/// The most calls that read records at once. With two, one leader that does not respond does not
/// stop the searches in other topics.
const READERS_MAX: usize = 2;

const BROKERS_BEHIND: &str = "No broker that responds has the newest metadata, so recent changes may be \
    missing. Check that the brokers reach the active controller.";

/// The parts of a node that its console uses.
pub struct ConsoleLinks<'a> {
    pub node: &'a Arc<NodeServices>,
    pub role: Role,
    pub brokers: NodeConnector,
    pub logins: Logins,
}

pub struct Console {
    pub(crate) logins: Logins,
    pub(crate) shared: Arc<Shared>,
    worker: Worker,
}

impl Console {
    /// The console ends when the listeners of its node close.
    pub fn new(links: ConsoleLinks<'_>) -> Arc<Self> {
        let node = links.node;
        let metadata = node.metadata.clone();
        let image = Arc::new(move || metadata.borrow().image.clone());
        let pool = ConnectionPool::new(links.brokers, format!("node-{}-console", node.node_id));
        let listener = match links.role {
            Role::Broker(_) => &links.logins.listener.name,
            Role::Controller(_) => &node.options.startup_config().endpoints.inter_broker,
        };
        let shared = Arc::new(Shared {
            brokers: Arc::new(Brokers {
                node: Arc::downgrade(node),
                role: links.role,
                first: node.node_id.0.into(),
                others: LeaderConnections::new(pool, image, BROKER_TIMEOUT),
            }),
            samples: Default::default(),
            readers: Semaphore::new(READERS_MAX),
            paused_until: clock::now().into(),
            listener: listener.clone(),
            registry: Default::default(),
        });
        let swept = shared.clone();
        Arc::new(Self {
            worker: Worker::new(&node.shutdown, Box::new(move || swept.samples.sweep())),
            logins: links.logins,
            shared,
        })
    }

    /// Fails if the console needs no login although its cluster is secured. The error says how to
    /// correct that.
    pub(crate) fn check_logins(&self) -> Result<(), &'static str> {
        self.logins.check_listeners()?;
        match self.shared.brokers.role {
            Role::Controller(_) if !self.logins.listener.needs_login => {
                controller::check_brokers_are_open(&self.shared.brokers)
            }
            Role::Controller(_) | Role::Broker(_) => Ok(()),
        }
    }

    pub(crate) fn context(&self, caller: Caller) -> Result<Context, Failure> {
        Context::new(self.shared.clone(), caller)
    }

    /// Runs a call on the console's thread as `caller`, and returns its JSON. `body` has its
    /// arguments.
    pub(crate) async fn execute(
        &self,
        call: &'static Call,
        caller: Caller,
        body: Bytes,
    ) -> Result<String, Failure> {
        let shared = self.shared.clone();
        let needs_login = self.logins.listener.needs_login;
        let work = async move {
            let ctx = Context::new(shared, caller)?;
            let answer = match ctx.shared.brokers.role {
                Role::Broker(_) => (call.execute)(&ctx, &body).await,
                Role::Controller(_) => execute_on_controller(&ctx, call, &body, needs_login).await,
            };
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

/// Executes a call on a node without a broker, after finding a broker that responds.
async fn execute_on_controller(
    ctx: &Context,
    call: &Call,
    body: &[u8],
    needs_login: bool,
) -> Result<String, Failure> {
    let found = controller::first_broker(&ctx.shared.brokers, &ctx.caller).await;
    // The first broker may have registered since the port admitted the call.
    if !needs_login {
        controller::check_brokers_are_open(&ctx.shared.brokers).map_err(Failure::closed)?;
    }
    let progress = match (found, call.without_brokers) {
        (Ok(progress), _) => progress,
        (Err(why), Some(answer)) => return Ok(answer(ctx, Failure::from(why).message).to_string()),
        (Err(why), None) => return Err(why.into()),
    };
    let mut answer = (call.execute)(ctx, body).await?;
    if progress == Progress::Behind {
        // This has its own field and is not one of the warnings, which in a read of records name
        // what was left out.
        let mut fields: Value = answer.parse().expect("a call returns JSON");
        fields["behind"] = BROKERS_BEHIND.into();
        answer = fields.to_string();
    }
    Ok(answer)
}
