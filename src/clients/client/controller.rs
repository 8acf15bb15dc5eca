//! Sends requests to the active controller, on whichever node it runs
//! (NodeToControllerChannelManager). A controller in this process gets the same messages as any
//! other, but without a socket.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
    BrokerRegistrationRequest, ControllerRegistrationRequest, CreateTopicsRequest,
    DescribeAclsRequest, DescribeQuorumRequest, EnvelopeRequest, UpdateFeaturesRequest,
};
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::call::{AnyCall, Call, Callable, Exchange};
use super::connection::Connection;
use super::error::ClientError;
use super::node::{HostAndPort, NodeConnector};
use barnabas_base::{Backoff, LeaderEpoch, NodeId};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::broker_heartbeat::BrokerHeartbeatRequest;

/// The most connections of a channel. Further requests wait for one of them.
const CONNECTIONS_MAX: usize = 4;
/// The delay before a request is sent to the same controller again doubles between these bounds.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(2);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(100);

/// The leader of the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerLocation {
    pub id: NodeId,
    pub epoch: LeaderEpoch,
    pub address: HostAndPort,
}

/// The request handlers of the controller in this process.
pub trait LocalController: Send + Sync {
    /// Executes a request. Returns its response, or the reason why there is none. Both messages
    /// include their header.
    fn execute(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>>;
}

/// How this node finds and reaches the active controller.
#[derive(Clone)]
pub struct ControllerRoute {
    pub node_id: NodeId,
    /// Follows the active controller; `None` while this node knows of none.
    pub location: watch::Receiver<Option<ControllerLocation>>,
    pub connector: NodeConnector,
    /// The controller in this process, if this node has that role.
    pub local: Option<Arc<dyn LocalController>>,
}

impl ControllerRoute {
    /// Creates a channel with connections of its own, so that other channels cannot delay it.
    pub fn channel(&self) -> ControllerChannel {
        ControllerChannel {
            route: self.clone(),
            idle: Mutex::default(),
            permits: Semaphore::new(CONNECTIONS_MAX),
        }
    }
}

/// Connections to the active controller, which are opened when requests need them.
pub struct ControllerChannel {
    route: ControllerRoute,
    /// The unused connections, each with the id of the controller to which it was opened.
    idle: Mutex<Vec<(NodeId, Connection)>>,
    /// Limits the requests in flight, and thus the connections, to `CONNECTIONS_MAX`.
    permits: Semaphore,
}

impl ControllerChannel {
    /// Sends a request until the active controller responds. It may be executed more than once.
    /// After `timeout`, the error is that of the last attempt.
    pub async fn call<R: ControllerRequest>(
        &self,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, ClientError> {
        self.call_at_most(request, timeout, usize::MAX).await
    }

    /// Like `call`, but also gives up once `attempts` connections have failed before the response,
    /// since the request itself may be what makes them fail.
    pub async fn call_at_most<R: ControllerRequest>(
        &self,
        request: &R,
        timeout: Duration,
        attempts: usize,
    ) -> Result<R::Response, ClientError> {
        let mut call = Call::misdirected_if(request, R::is_not_controller);
        self.exchange(&mut call, timeout, attempts).await?;
        Ok(call.into_response())
    }

    /// Sends the call until it is answered or `timeout` has passed. Starts over whenever the active
    /// controller changes.
    fn exchange<'a>(
        &'a self,
        call: &'a mut dyn AnyCall,
        timeout: Duration,
        mut attempts: usize,
    ) -> Exchange<'a> {
        Box::pin(async move {
            let deadline = clock::now() + timeout;
            let mut locations = self.route.location.clone();
            let mut failure = ClientError::NoController;
            loop {
                let location = locations.borrow_and_update().clone();
                tokio::select! {
                    biased;
                    ended = self.call_until_answered(location, call, timeout, &mut attempts, &mut failure) => {
                        return ended;
                    }
                    () = clock::sleep_until(deadline) => return Err(failure),
                    Ok(()) = locations.changed() => {}
                }
            }
        })
    }

    /// Whether this node knows a leader of the quorum.
    pub fn has_controller(&self) -> bool {
        self.route.location.borrow().is_some()
    }

    /// Repeats the call to one controller until it responds as the active one. Without a
    /// `location`, it waits until the caller cancels it.
    ///
    /// `attempts` counts down the connections that may still fail. `failure` always holds the
    /// latest error, for the caller to return at its deadline.
    async fn call_until_answered(
        &self,
        location: Option<ControllerLocation>,
        call: &mut dyn AnyCall,
        timeout: Duration,
        attempts: &mut usize,
        failure: &mut ClientError,
    ) -> Result<(), ClientError> {
        let Some(location) = location else {
            *failure = ClientError::NoController;
            return std::future::pending().await;
        };
        let address = location.address.to_string();
        *failure = ClientError::TimedOut { address };
        let local = self.route.local.as_deref();
        let local = local.filter(|_| location.id == self.route.node_id);
        let mut backoff = Backoff::doubling(RETRY_DELAY_MIN);
        loop {
            let result = match local {
                Some(local) => {
                    self.call_local(local, call).await?;
                    Ok(())
                }
                None => self.call_remote(&location, call, timeout, attempts).await,
            };
            *failure = match result {
                Ok(()) if call.is_misdirected() => ClientError::NoController,
                Ok(()) => return Ok(()),
                Err(error) if *attempts == 0 => return Err(error),
                Err(error) => error,
            };
            clock::sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
        }
    }

    async fn call_local(
        &self,
        local: &dyn LocalController,
        call: &mut dyn AnyCall,
    ) -> Result<(), ClientError> {
        let failed = |reason| ClientError::Malformed {
            address: "the controller of this node".into(),
            reason,
        };
        let version = call.versions().max;
        let mut bytes = BytesMut::new();
        let client_id = StrBytes::from_string(self.route.node_id.to_string());
        call.encode(version, 0, client_id, &mut bytes)
            .map_err(|error| failed(error.to_string()))?;
        let response = local.execute(bytes.freeze()).await.map_err(failed)?;
        call.decode(response, version, 0)
            .map_err(|error| failed(error.to_string()))
    }

    /// Sends the call once over a connection. If the exchange fails, it decrements `attempts`.
    async fn call_remote(
        &self,
        location: &ControllerLocation,
        call: &mut dyn AnyCall,
        timeout: Duration,
        attempts: &mut usize,
    ) -> Result<(), ClientError> {
        let _permit = self.permits.acquire().await;
        let mut connection = self.take_connection(location, timeout).await?;
        let version = connection.version_for(call)?;
        if let Err(error) = connection.exchange(call, version).await {
            // The idle connections may have ended for the same reason. Close them, so that each of
            // them does not use up another attempt.
            self.idle.lock().clear();
            *attempts = attempts.saturating_sub(1);
            return Err(error);
        }
        if call.is_misdirected() {
            // The address may have led to another node, and so may all connections opened with it.
            self.idle.lock().clear();
        } else {
            self.idle.lock().push((location.id, connection));
        }
        Ok(())
    }

    /// Takes an idle connection to this controller, or opens one. The caller owns the connection,
    /// so that a cancelled request closes it.
    async fn take_connection(
        &self,
        location: &ControllerLocation,
        timeout: Duration,
    ) -> Result<Connection, ClientError> {
        let idle = {
            let mut idle = self.idle.lock();
            idle.retain(|(controller, _)| *controller == location.id);
            idle.pop()
        };
        if let Some((_, mut connection)) = idle {
            connection.set_timeout(timeout);
            return Ok(connection);
        }
        let HostAndPort { host, port } = &location.address;
        let connector = &self.route.connector;
        let client_id = self.route.node_id.to_string();
        connector.connect(host, *port, &client_id, timeout).await
    }
}

/// A request that only the active controller executes.
pub trait ControllerRequest: Callable {
    /// Whether the receiver is not the active controller.
    fn is_not_controller(response: &Self::Response) -> bool;
}

fn is_not_controller(error_code: i16) -> bool {
    error_code == ErrorCode::NotController.code()
}

/// Implements `ControllerRequest` for requests whose response has one top-level error code.
macro_rules! with_one_error_code {
    ($($request:ident)+) => { $(
        impl ControllerRequest for $request {
            fn is_not_controller(response: &Self::Response) -> bool {
                is_not_controller(response.error_code)
            }
        }
    )+ };
}

with_one_error_code! {
    AllocateProducerIdsRequest AssignReplicasToDirsRequest BrokerHeartbeatRequest
    BrokerRegistrationRequest ControllerRegistrationRequest DescribeAclsRequest EnvelopeRequest
    UpdateFeaturesRequest
}

impl ControllerRequest for AlterPartitionRequest {
    /// A former controller finds out that it was replaced when a partition has epochs that it does
    /// not know. It then returns NOT_CONTROLLER for that partition (KAFKA-14154).
    fn is_not_controller(response: &Self::Response) -> bool {
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        is_not_controller(response.error_code)
            || partitions.any(|partition| is_not_controller(partition.error_code))
    }
}

impl ControllerRequest for DescribeQuorumRequest {
    fn is_not_controller(response: &Self::Response) -> bool {
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|it| it.error_code == ErrorCode::NotLeaderOrFollower.code())
    }
}

impl ControllerRequest for CreateTopicsRequest {
    fn is_not_controller(response: &Self::Response) -> bool {
        let mut topics = response.topics.iter();
        topics.any(|topic| is_not_controller(topic.error_code))
    }
}
