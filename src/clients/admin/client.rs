//! Sends a request to a node, to a coordinator or to all brokers, and repeats it by the rule of
//! `retry`.

use std::collections::BTreeSet;

use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};

use super::outcome::{check, only};
use super::retry::{Attempts, Role};
use super::transport::{Node, Transport};
use barnabas_client::names::string;
use barnabas_client::{Callable, ClientError, Cluster, Connection, EndpointType, Retries, Target};
use barnabas_protocol::error::ErrorCode;

/// FindCoordinator has one key up to this version, and a list from Kafka 3.0 on (KIP-699).
const NEWEST_WITH_ONE_KEY: i16 = 3;

/// The client of one cluster. The modules of this crate add its calls.
#[derive(Debug)]
pub struct Admin<T = Cluster> {
    pub(crate) transport: T,
    attempts: Attempts,
}

/// Whether a change takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Execute,
    /// The controller only checks the change.
    Validate,
}

/// A group id or a transactional id, by which a coordinator is found.
#[derive(Clone, Copy)]
pub(crate) enum Key<'a> {
    Group(&'a str),
    Transaction(&'a str),
}

/// Extracts from a response the error code that decides whether the request is repeated.
pub(crate) type CodeOf<Response> = fn(&Response) -> i16;

impl<T: Transport> Admin<T> {
    pub fn new(transport: T) -> Self {
        Self {
            transport,
            attempts: Attempts::Repeated,
        }
    }

    /// Sets how often the following calls send their requests, and returns the former setting.
    pub fn set_attempts(&mut self, attempts: Attempts) -> Attempts {
        std::mem::replace(&mut self.attempts, attempts)
    }

    /// Whether the nodes are brokers or controllers.
    pub fn endpoint_type(&self) -> EndpointType {
        self.transport.endpoint_type()
    }

    /// The unfenced nodes by id, as of the last description of topics or the last refresh.
    pub fn nodes(&self) -> Vec<Node> {
        self.transport.nodes()
    }

    pub fn node_ids(&self) -> BTreeSet<i32> {
        self.nodes().iter().map(|node| node.id).collect()
    }

    /// Requests the current nodes.
    pub async fn refresh(&mut self) -> Result<(), ClientError> {
        self.transport.refresh().await
    }

    /// Starts the time limit of an operation; `None` if it has a single attempt.
    pub fn retries(&self) -> Option<Retries> {
        let retries = self.transport.retries();
        retries.filter(|_| self.attempts == Attempts::Repeated)
    }

    /// The timeout to put into a request. It is 10 % shorter than the client's own, so that the
    /// node's error arrives before the client gives up.
    pub(crate) fn timeout_ms(&self) -> i32 {
        let limit = self.transport.request_timeout_ms();
        limit - limit / 10
    }

    /// Sends a request that is repeated only if its node is unreachable, never for an error code.
    pub(crate) async fn ask<R: Callable>(
        &mut self,
        target: Target,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        self.call(target, request, |_| 0).await
    }

    /// Sends a request that the active controller may have to execute.
    pub(crate) async fn call<R: Callable>(
        &mut self,
        target: Target,
        request: &R,
        code_of: CodeOf<R::Response>,
    ) -> Result<R::Response, ClientError> {
        self.call_as(Role::Controller, target, request, i16::MAX, code_of)
            .await
    }

    /// Sends a request in a version of at most `newest` (`i16::MAX` for no limit), and repeats it
    /// after the errors that are temporary for `role`.
    pub(crate) async fn call_as<R: Callable>(
        &mut self,
        role: Role,
        mut target: Target,
        request: &R,
        newest: i16,
        code_of: CodeOf<R::Response>,
    ) -> Result<R::Response, ClientError> {
        if target == Target::Controller && self.attempts == Attempts::Single {
            target = Target::Any;
        }
        let mut retries = self.retries();
        loop {
            let sent = self.transport.send(target, request, newest).await;
            // A request to a broker id that the cluster does not list is a mistake, and is not
            // retried.
            let is_known = !matches!(sent, Err(ClientError::UnknownBroker { .. }));
            if !(is_known && may_pass(role, sent.as_ref().map(code_of)) && wait(&mut retries).await)
            {
                return sent;
            }
            // The address of a broker that restarts must stay known while it is fenced.
            if !matches!(target, Target::Broker(_)) {
                self.refresh().await?;
            }
        }
    }

    /// Sends a request to a coordinator, and returns its id with its response.
    pub(crate) async fn call_coordinator<R: Callable>(
        &mut self,
        key: Key<'_>,
        request: &R,
        newest: i16,
        code_of: CodeOf<R::Response>,
    ) -> Result<(i32, R::Response), ClientError> {
        let mut retries = self.retries();
        loop {
            let id = self.find_coordinator(key).await?;
            let target = Target::Broker(id);
            let sent = self.transport.send(target, request, newest).await;
            if !(may_pass(Role::Coordinator, sent.as_ref().map(code_of))
                && wait(&mut retries).await)
            {
                return Ok((id, sent?));
            }
            // The next coordinator may be a broker that has joined since, or has another address.
            self.refresh().await?;
        }
    }

    /// Sends a request to every broker in its role as a coordinator, and returns the responses with
    /// the broker ids. After a temporary error it starts over with all brokers, since the others
    /// may have taken over the work of the failed one.
    pub(crate) async fn call_all<R: Callable>(
        &mut self,
        request: &R,
        code_of: CodeOf<R::Response>,
    ) -> Result<Vec<(i32, R::Response)>, ClientError> {
        let mut retries = self.retries();
        'all: loop {
            let mut responses = Vec::new();
            for id in self.node_ids() {
                let target = Target::Broker(id);
                let sent = self.transport.send(target, request, i16::MAX).await;
                if may_pass(Role::Coordinator, sent.as_ref().map(code_of))
                    && wait(&mut retries).await
                {
                    self.refresh().await?;
                    continue 'all;
                }
                responses.push((id, sent?));
            }
            if !responses.is_empty() {
                return Ok(responses);
            }
            // A cluster whose brokers are all fenced must not look as if it were empty.
            if !wait(&mut retries).await {
                check(ErrorCode::BrokerNotAvailable.code(), None)?;
            }
            self.refresh().await?;
        }
    }

    pub(crate) async fn find_coordinator(&mut self, key: Key<'_>) -> Result<i32, ClientError> {
        let (key_type, id, name, kind) = match key {
            Key::Group(id) => (0, id, "groupId", "GROUP"),
            Key::Transaction(id) => (1, id, "transactionalId", "TRANSACTION"),
        };
        let request = FindCoordinatorRequest::default().with_key_type(key_type);
        let code_of = |it: &FindCoordinatorResponse| {
            let found = it.coordinators.first();
            found.map_or(it.error_code, |found| found.error_code)
        };
        let role = Role::Coordinator;
        let batched = request.clone().with_coordinator_keys(vec![string(id)]);
        let called = self.call_as(role, Target::Any, &batched, i16::MAX, code_of);
        let response = match called.await {
            Err(error) if error.is_unsupported() => {
                let single = request.with_key(string(id));
                let called = self.call_as(role, Target::Any, &single, NEWEST_WITH_ONE_KEY, code_of);
                with_listed_coordinator(called.await?)
            }
            response => response?,
        };
        let code = code_of(&response);
        let denials = [
            ErrorCode::GroupAuthorizationFailed.code(),
            ErrorCode::TransactionalIdAuthorizationFailed.code(),
        ];
        let message = denials.contains(&code).then(|| {
            format!(
                "FindCoordinator request for {name} `CoordinatorKey(idValue='{id}', type={kind})` \
                 failed due to authorization failure"
            )
        });
        check(code, message.as_deref())?;
        Ok(only(response.coordinators)?.node_id.0)
    }
}

impl Admin<Connection> {
    /// Whether the node has closed the idle connection.
    pub fn is_closed(&mut self) -> bool {
        self.transport.is_closed()
    }
}

/// Gives the response for one key the form of later versions.
fn with_listed_coordinator(response: FindCoordinatorResponse) -> FindCoordinatorResponse {
    let found = Coordinator::default()
        .with_error_code(response.error_code)
        .with_node_id(response.node_id);
    response.with_coordinators(vec![found])
}

/// Whether a failure is temporary, so that the request should be repeated. `sent` is the error code
/// of the response, or the reason why there is no response.
fn may_pass(role: Role, sent: Result<i16, &ClientError>) -> bool {
    match sent {
        Ok(code) => ErrorCode::check(code).is_err_and(|code| role.is_temporary(code)),
        Err(error) => error.is_unreachable(),
    }
}

/// Waits for the next attempt, or returns `false` at once if there is none.
pub(crate) async fn wait(retries: &mut Option<Retries>) -> bool {
    match retries {
        Some(retries) => retries.wait().await,
        None => false,
    }
}
