//! A link is a connection to one broker whose failure delays one sample at most.
//!
//! After a failure the query is repeated in the background. Until such an attempt succeeds, the
//! link returns the last failure at once.

use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::Admin;
use barnabas_base::text::printable;
use barnabas_client::{ClientError, ClusterOptions, Connection};
use barnabas_os::tasks::Tasks;

/// A host and a port.
pub(super) type Address = (String, u16);

/// The admin client of one broker, which repeats no request.
pub(super) type Client = Admin<Connection>;

/// A series of requests on one connection, and the answer that is built from their responses.
pub(super) trait Query: Send + Sync + 'static {
    type Answer: Send;

    fn ask(
        &self,
        client: &mut Client,
    ) -> impl Future<Output = Result<Self::Answer, ClientError>> + Send;
}

/// Opens connections, and runs the attempts in the background.
#[derive(Clone)]
pub(super) struct Connector {
    options: Arc<ClusterOptions>,
    tasks: Tasks,
}

impl Connector {
    pub(super) fn new(options: ClusterOptions) -> Self {
        Self {
            options: Arc::new(options),
            tasks: Tasks::new(),
        }
    }

    pub(super) async fn open(&self, (host, port): &Address) -> Result<Client, ClientError> {
        let options = &self.options;
        let id = &options.client_id;
        let limit = options.request_timeout;
        Box::pin(Connection::open(
            (host, *port),
            &options.security,
            id,
            limit,
        ))
        .await
        .map(Admin::new)
    }
}

/// The connection to one broker, or its last failure.
pub(super) struct Link {
    address: Address,
    state: State,
}

/// `Closed` and `Open` become `Open` or `Failed` with each query. `Failed` becomes `Open` when its
/// attempt has succeeded.
enum State {
    Closed,
    Open(Box<Client>),
    Failed {
        reason: String,
        attempt: oneshot::Receiver<Result<Client, ClientError>>,
    },
}

impl Link {
    pub(super) fn new(address: Address) -> Self {
        Self {
            address,
            state: State::Closed,
        }
    }

    pub(super) fn address(&self) -> &Address {
        &self.address
    }

    /// Returns the answer, or a printable reason why there is none.
    pub(super) async fn ask<Q: Query>(
        &mut self,
        connector: &Connector,
        query: Q,
    ) -> Result<Q::Answer, String> {
        let connection = match std::mem::replace(&mut self.state, State::Closed) {
            State::Closed => None,
            State::Open(connection) => Some(*connection),
            State::Failed {
                reason,
                mut attempt,
            } => match attempt.try_recv() {
                Ok(Ok(connection)) => Some(connection),
                Ok(Err(error)) => return Err(self.fail(connector, query, &error)),
                Err(TryRecvError::Closed) => None,
                Err(TryRecvError::Empty) => {
                    self.state = State::Failed {
                        reason: reason.clone(),
                        attempt,
                    };
                    return Err(reason);
                }
            },
        };
        match ask_on(connection, connector, &self.address, &query).await {
            Ok((connection, answer)) => {
                self.state = State::Open(Box::new(connection));
                Ok(answer)
            }
            Err(error) => Err(self.fail(connector, query, &error)),
        }
    }

    /// Marks the link as failed, and repeats `query` in the background to find out when the broker
    /// responds again. Returns the printable reason of the failure.
    pub(super) fn fail(
        &mut self,
        connector: &Connector,
        query: impl Query,
        error: &ClientError,
    ) -> String {
        let (outcome, attempt) = oneshot::channel();
        let own = connector.clone();
        let address = self.address.clone();
        connector.tasks.spawn_until_stopped("sampling", async move {
            let asked = ask_on(None, &own, &address, &query).await;
            // The link is gone if its broker has left the cluster.
            let _ = outcome.send(asked.map(|(connection, _)| connection));
        });
        let reason = printable(&error.to_string());
        self.state = State::Failed {
            reason: reason.clone(),
            attempt,
        };
        reason
    }
}

/// Asks on the given connection, or on a new one if the broker has closed that.
async fn ask_on<Q: Query>(
    mut connection: Option<Client>,
    connector: &Connector,
    address: &Address,
    query: &Q,
) -> Result<(Client, Q::Answer), ClientError> {
    let mut connection = match connection.take_if(|it| !it.is_closed()) {
        Some(connection) => connection,
        None => connector.open(address).await?,
    };
    let answer = Box::pin(query.ask(&mut connection)).await?;
    Ok((connection, answer))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::groups::GroupsQuery;
    use super::*;
    use barnabas_client::Security;
    use barnabas_os::clock;

    #[tokio::test(start_paused = true)]
    async fn only_the_first_query_waits_for_a_frozen_broker() {
        let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let limit = Duration::from_secs(3);
        let connector = Connector::new(ClusterOptions {
            bootstrap_servers: String::new(),
            security: Security::default(),
            client_id: "test".to_owned(),
            request_timeout: limit,
            api_timeout: limit,
        });
        let mut link = Link::new(("127.0.0.1".to_owned(), frozen.local_addr().unwrap().port()));
        for round in 0..6 {
            let started = clock::now();
            let reason = link
                .ask(&connector, GroupsQuery::default())
                .await
                .err()
                .unwrap();
            assert!(reason.ends_with("did not respond in time"), "{reason}");
            assert_eq!(clock::now() > started, round == 0);
            clock::sleep(Duration::from_secs(2)).await;
        }
    }
}
