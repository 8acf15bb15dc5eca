//! A controller that adds itself to the voters (`controller.quorum.auto.join.enable`).
//!
//! It sends the requests that an operator would send, so the leader applies all its checks. It
//! joins once in the life of its process: a voter that the operator removes stays an observer until
//! its next start.

use std::time::Duration;

use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use kafka_protocol::protocol::StrBytes;

use crate::view::QuorumView;
use barnabas_base::logging::{info, warn};
use barnabas_base::{Backoff, Uuid};
use barnabas_client::{ClientError, Connection, UpToKafka41};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::quorum::changes::auto_join";

const RETRY_DELAY_MIN: Duration = Duration::from_millis(20);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// The number of failures after which the cause is logged. Earlier ones are normal: the leader
/// makes one change at a time, so controllers that start together must take turns.
const FIRST_LOGGED_FAILURE: u32 = 6;

/// Why this controller has not become a voter yet.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error("it has not copied the metadata log from a leader")]
    NotCaughtUp,
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{0}")]
    Refused(String),
}

impl QuorumView {
    /// Ends when the log of the leader lists this controller as a voter.
    pub async fn join_voters(&self) {
        let mut backoff = Backoff::doubling(RETRY_DELAY_MIN);
        let mut logged = String::new();
        loop {
            match self.try_to_join().await {
                Ok(true) => return,
                Ok(false) => {}
                Err(obstacle) => {
                    let cause = obstacle.to_string();
                    if backoff.failures() >= FIRST_LOGGED_FAILURE && cause != logged {
                        warn!(%cause, "this controller has not joined the voters, and keeps trying");
                        logged = cause;
                    }
                }
            }
            clock::sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
        }
    }

    /// Takes the next step, and returns whether this controller is a voter.
    async fn try_to_join(&self) -> Result<bool, Obstacle> {
        let settings = &self.shared.settings;
        // An outdated log may still list a controller that was removed while it was stopped, so the
        // voters count only once the log has caught up.
        let is_caught_up = self.is_caught_up(&self.image().borrow());
        let leader = self.location().borrow().clone().filter(|_| is_caught_up);
        let leader = leader.ok_or(Obstacle::NotCaughtUp)?;
        let voters = self.shared.voters.borrow().clone();
        if voters.is_listed(settings.node_id, settings.directory_id) {
            return Ok(true);
        }
        let mut connection = settings.connect(&leader.address).await?;
        connection.set_timeout(self.change_timeout());

        // If the id is listed with another directory, this node's disk was replaced. A voter's id
        // must be unique, so the old entry is removed first, and the next attempt adds the new one.
        match voters.members.get_node(&settings.node_id.0) {
            Some(former) => {
                self.remove_former_directory(&mut connection, former.directory)
                    .await?;
                Ok(false)
            }
            None => self.add_this_node(&mut connection).await.map(|()| true),
        }
    }

    async fn remove_former_directory(
        &self,
        leader: &mut Connection,
        directory: Uuid,
    ) -> Result<(), Obstacle> {
        let settings = &self.shared.settings;
        let request = RemoveRaftVoterRequest::default()
            .with_cluster_id(Some(settings.cluster_id.clone().into()))
            .with_voter_id(settings.node_id.0)
            .with_voter_directory_id(directory.into());
        let response = leader.call(&request).await?;
        check_response(response.error_code, response.error_message)?;
        info!(%directory, "removed the former directory of this controller from the voters");
        Ok(())
    }

    async fn add_this_node(&self, leader: &mut Connection) -> Result<(), Obstacle> {
        let settings = &self.shared.settings;
        let listeners = settings.endpoints.iter().map(|endpoint| {
            Listener::default()
                .with_name(endpoint.name.clone().into())
                .with_host(endpoint.host.clone().into())
                .with_port(endpoint.port)
        });
        let timeout_ms = self.change_timeout().as_millis();
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(Some(settings.cluster_id.clone().into()))
            .with_timeout_ms(timeout_ms.try_into().unwrap_or(i32::MAX))
            .with_voter_id(settings.node_id.0)
            .with_voter_directory_id(settings.directory_id.0.into())
            .with_listeners(listeners.collect());
        let request = UpToKafka41(request);
        let response = leader.call(&request).await?;
        check_response(response.error_code, response.error_message)
    }

    /// The timeout for a change of the voters. The leader probes the voters, waits for the new one
    /// to catch up and commits, and each of those can take one request timeout.
    fn change_timeout(&self) -> Duration {
        4 * self.timeouts().request
    }
}

fn check_response(code: i16, message: Option<StrBytes>) -> Result<(), Obstacle> {
    ErrorCode::check(code).map_err(|code| {
        let message = message.unwrap_or_default();
        Obstacle::Refused(format!(
            "the leader responds {}: {}",
            code.name(),
            message.as_str()
        ))
    })
}
