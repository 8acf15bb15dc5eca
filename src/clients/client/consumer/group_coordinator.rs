//! The connection of a group's member to its coordinator.

use std::time::Duration;

use crate::consumer::error::{ConsumerError, has_coordinator_moved};
use crate::{Callable, Cluster, Connection};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

/// The time limit for finding the coordinator. After it, the member returns to fetching, and
/// searches again later.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends requests to the broker that currently coordinates a group.
#[derive(Debug)]
pub(crate) struct GroupCoordinator {
    group_id: String,
    connection: Option<Connection>,
}

impl GroupCoordinator {
    pub(crate) fn new(group_id: String) -> Self {
        Self {
            group_id,
            connection: None,
        }
    }

    /// Sends a request once, in a version of at most `newest`.
    pub(crate) async fn call<R: Callable>(
        &mut self,
        cluster: &mut Cluster,
        request: &R,
        newest: i16,
    ) -> Result<R::Response, ConsumerError> {
        self.call_and_wait(cluster, request, newest, Duration::ZERO)
            .await
    }

    /// Like [`Self::call`], for a request whose response the coordinator delays by up to `wait`.
    pub(crate) async fn call_and_wait<R: Callable>(
        &mut self,
        cluster: &mut Cluster,
        request: &R,
        newest: i16,
        wait: Duration,
    ) -> Result<R::Response, ConsumerError> {
        let mut connection = match self.connection.take().and_then(Connection::into_open) {
            Some(connection) => connection,
            None => self.connect(cluster).await?,
        };
        let timeout = Duration::from_millis(cluster.request_timeout_ms().unsigned_abs().into());
        connection.set_timeout(timeout + wait);
        let response = connection.call_up_to(request, newest).await?;
        self.connection = Some(connection);
        Ok(response)
    }

    /// Returns the error of a response. If the coordinator has moved, the next call looks it up.
    pub(crate) fn check(&mut self, code: i16) -> Result<(), ErrorCode> {
        ErrorCode::check(code).inspect_err(|code| {
            self.connection.take_if(|_| has_coordinator_moved(*code));
        })
    }

    async fn connect(&self, cluster: &mut Cluster) -> Result<Connection, ConsumerError> {
        let lookup = async {
            let found = cluster.group_coordinator(&self.group_id).await?;
            let node_id = found.map_err(ConsumerError::Group)?;
            // The coordinator may be new, or have a new address.
            cluster.refresh().await?;
            Ok(node_id)
        };
        let unavailable = Err(ConsumerError::Group(ErrorCode::CoordinatorNotAvailable));
        let node_id = clock::timeout(LOOKUP_TIMEOUT, lookup)
            .await
            .unwrap_or(unavailable)?;
        Ok(cluster.open_connection(node_id).await?)
    }
}
