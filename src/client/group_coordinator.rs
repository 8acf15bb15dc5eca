//! The connection of a group's member to its coordinator.

use std::time::Duration;

use super::call::Callable;
use super::cluster::Cluster;
use super::connection::Connection;
use super::error::ClientError;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

const BACKOFF: Duration = Duration::from_millis(100);

/// Why a member has left its group for good.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{0}")]
    Refused(ErrorCode),
    #[error("the client may not see the topic {0}")]
    HiddenTopic(String),
}

/// Sends requests to the broker that currently coordinates a group.
#[derive(Debug)]
pub(super) struct GroupCoordinator {
    group_id: String,
    /// The limit for a response, if it is not that of other requests.
    timeout: Option<Duration>,
    connection: Option<Connection>,
}

impl GroupCoordinator {
    pub(super) fn new(group_id: String, timeout: Option<Duration>) -> Self {
        Self {
            group_id,
            timeout,
            connection: None,
        }
    }

    /// Sends a request in a version of at most `newest`, and repeats it if the connection fails. A
    /// cancelled call closes the connection, on which its response would arrive.
    pub(super) async fn call<R: Callable>(
        &mut self,
        cluster: &mut Cluster,
        request: &R,
        newest: i16,
    ) -> Result<R::Response, GroupError> {
        loop {
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => self.connect(cluster).await?,
            };
            match connection.call_up_to(request, newest).await {
                Ok(response) => {
                    self.connection = Some(connection);
                    return Ok(response);
                }
                Err(error) if error.is_retriable() => clock::sleep(BACKOFF).await,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns whether an error code means that the coordinator moves. The next call then looks it
    /// up again.
    pub(super) fn forget_if_moved(&mut self, code: ErrorCode) -> bool {
        let has_moved = matches!(
            code,
            ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::CoordinatorLoadInProgress
        );
        if has_moved {
            self.connection = None;
        }
        has_moved
    }

    async fn connect(&self, cluster: &mut Cluster) -> Result<Connection, GroupError> {
        let mut retries = cluster.retries();
        let mut connection = loop {
            let found = cluster.group_coordinator(&self.group_id).await?;
            let node_id = found.map_err(GroupError::Refused)?;
            match cluster.open_connection(node_id).await {
                Err(error) if error.is_unreachable() && retries.wait().await => {
                    cluster.metadata(Some(&[])).await?;
                }
                opened => break opened?,
            }
        };
        if let Some(timeout) = self.timeout {
            connection.set_timeout(timeout);
        }
        Ok(connection)
    }
}
