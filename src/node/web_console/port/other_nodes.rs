//! Lets several nodes serve the console behind one address. A session stays on the broker that has opened
//! it, and the others ask that one at each call. So no password travels, and a logout holds everywhere.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::routes::ConsolePort;
use super::sessions::NO_SESSION;
use crate::console::Console;
use crate::failure::Failure;
use barnabas_api_common::context::SessionStore;
use barnabas_api_dispatch::console::Task;
use barnabas_base::NodeId;
use barnabas_os::clock;
use barnabas_security::principal::Principal;
use barnabas_security::session::Caller;

const TIMEOUT: Duration = Duration::from_secs(3);
const ID_BYTES_MAX: usize = 64;

/// The user of a session, as the broker that has the session reports it to another node.
#[derive(Deserialize, Serialize)]
struct User {
    kind: String,
    name: String,
    has_token: bool,
    /// The Kafka listener whose settings authenticated the user. Both nodes must use the same one.
    listener: String,
}

impl SessionStore for ConsolePort {
    fn describe<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Value> {
        let find = async move {
            let console = self.console().ok()?;
            let principal = self.sessions.check(id, Some(&console.logins)).await.ok()?;
            Some(User {
                kind: principal.kind().to_owned(),
                name: principal.name().to_owned(),
                has_token: principal.is_token_authenticated(),
                listener: console.logins.listener.name.clone(),
            })
        };
        Box::pin(async move { json!(find.await) })
    }

    fn end(&self, id: &str) {
        self.sessions.close(id);
    }
}

/// A session that another node has opened.
pub(super) struct OtherSession<'a> {
    console: &'a Console,
    node: NodeId,
    id: &'a str,
}

impl<'a> OtherSession<'a> {
    /// Returns `None` unless `id` begins with the id of another node, as in `3.abc`.
    pub(super) fn new(console: &'a Console, id: &'a str) -> Option<Self> {
        let node = NodeId(id.split_once('.')?.0.parse().ok()?);
        let is_other = node != console.shared.brokers.node().ok()?.node_id;
        (is_other && id.len() <= ID_BYTES_MAX).then_some(Self { console, node, id })
    }

    /// Asks the session's node for its user.
    pub(super) async fn check(&self) -> Result<Principal, Failure> {
        let answer = self.ask(Task::Session(self.id.to_owned())).await?;
        let user: User =
            serde_json::from_slice(&answer).map_err(|_| Failure::login_needed(NO_SESSION))?;
        if user.listener != self.console.logins.listener.name {
            return Err(Failure::login_needed(
                "the nodes behind this address differ in console.listener.name",
            ));
        }
        let principal = Principal::new(user.kind, user.name);
        Ok(if user.has_token {
            principal.authenticated_by_token()
        } else {
            principal
        })
    }

    pub(super) async fn end(&self) -> Result<(), Failure> {
        self.ask(Task::EndSession(self.id.to_owned()))
            .await
            .map(drop)
    }

    async fn ask(&self, task: Task) -> Result<Bytes, Failure> {
        let nobody = Caller {
            principal: Principal::ANONYMOUS,
            host: [0; 4].into(),
        };
        let answer = clock::timeout(
            TIMEOUT,
            self.console.shared.brokers.ask(self.node, &nobody, task),
        )
        .await;
        // A timeout is not reported as a missing login, because the page would log out and discard
        // what the user is typing.
        let answer = answer.map_err(|_| {
            Failure::unavailable("The broker that has the session does not respond.")
        })?;
        answer.map_err(|_| Failure::login_needed(
            "the node that has the session is down or refuses this node. Controllers and earlier \
             releases need sticky sessions in the proxy",
))
    }
}
