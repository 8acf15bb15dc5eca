//! The connections of one client. A request is sent once, so that its caller knows every attempt.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;

use super::cluster::rack_of;
use super::node::BROKER_PORT;
use super::topics::TOPIC;
use super::world::World;
use barnabas_base::Backoff;
use barnabas_base::logging::{debug, trace};
use barnabas_client::Callable;
use barnabas_client::Connection;
use barnabas_client::Security;
use barnabas_os::{clock, sim};
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::sim::client";

/// How long a node may wait before it responds.
pub(super) const SERVER_TIMEOUT_MS: i32 = 1500;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The last version of Produce and Fetch that identifies topics by name.
pub(super) const VERSION_WITH_NAMES: i16 = 12;

/// A client, which uses at most one partition of its topic.
pub(super) struct Client {
    pub(super) world: Rc<World>,
    pub(super) topic: &'static str,
    connections: BTreeMap<(i32, u16), Connection>,
    leader: Option<i32>,
    /// The newest known epoch of the partition. Older metadata is ignored (KIP-320).
    pub(super) leader_epoch: i32,
    /// The rack of a consumer; empty for none.
    pub(super) rack: String,
    /// The follower to which the leader has directed this consumer.
    pub(super) read_replica: Option<i32>,
}

impl Client {
    pub(super) fn new(world: &Rc<World>) -> Self {
        Self {
            world: world.clone(),
            topic: TOPIC,
            connections: BTreeMap::new(),
            leader: None,
            leader_epoch: -1,
            rack: String::new(),
            read_replica: None,
        }
    }

    pub(super) fn of_topic(world: &Rc<World>, topic: &'static str) -> Self {
        Self {
            topic,
            ..Self::new(world)
        }
    }

    /// Moves a consumer to the rack of a random broker, if the cluster has racks.
    pub(super) fn choose_rack(&mut self) {
        if self.world.cluster.has_racks {
            self.rack = rack_of(self.any_broker());
            self.read_replica = None;
        }
    }

    pub(super) fn any_broker(&self) -> i32 {
        sim::pick(&self.world.cluster.brokers())
    }

    /// Sends a request to a broker. Without a response, the request may still take effect later.
    pub(super) async fn call<R>(&mut self, broker: i32, request: &R) -> Option<R::Response>
    where
        R: Callable<Response: Debug>,
    {
        self.call_port((broker, BROKER_PORT), request, i16::MAX)
            .await
    }

    /// Like [`Self::call`], for any listener and with a version of at most `newest`.
    pub(super) async fn call_port<R>(
        &mut self,
        (node, port): (i32, u16),
        request: &R,
        newest: i16,
    ) -> Option<R::Response>
    where
        R: Callable<Response: Debug>,
    {
        let mut connection = match self.connections.remove(&(node, port)) {
            Some(connection) => connection,
            None => {
                let host = self.world.cluster.node(node).host.ip().to_string();
                let security = Security::default();
                let opened =
                    Connection::open((&host, port), &security, "sim", REQUEST_TIMEOUT).await;
                opened.inspect_err(|error| debug!(%error)).ok()?
            }
        };
        match connection.call_up_to(request, newest).await {
            Ok(response) => {
                trace!(node, ?response);
                self.connections.insert((node, port), connection);
                Some(response)
            }
            Err(error) => {
                assert!(error.is_retriable(), "{error}");
                debug!(api_key = R::KEY, %error);
                None
            }
        }
    }

    /// Requests the metadata of all topics, and adds their leaders to the history.
    pub(super) async fn metadata(&mut self, broker: i32) -> Option<MetadataResponse> {
        let request = MetadataRequest::default().with_topics(None);
        let response = self.call(broker, &request).await?;
        let mut history = self.world.history.borrow_mut();
        for topic in &response.topics {
            for partition in topic.partitions.iter().filter(|one| one.leader_id.0 >= 0) {
                let name = (topic.name.as_ref()?.as_str(), partition.partition_index);
                history.saw_leader(name, partition.leader_epoch, partition.leader_id.0);
            }
        }
        Some(response)
    }

    /// The broker that this client takes for the leader.
    pub(super) async fn leader(&mut self, partition: i32) -> Option<i32> {
        if self.leader.is_none() {
            let topics = self.metadata(self.any_broker()).await?.topics;
            let topic = topics
                .iter()
                .find(|one| one.name == Some(text(self.topic)))?;
            let found = topic
                .partitions
                .iter()
                .find(|one| one.partition_index == partition)?;
            if found.leader_id.0 >= 0 && found.leader_epoch >= self.leader_epoch {
                self.leader = Some(found.leader_id.0);
                self.leader_epoch = found.leader_epoch;
            }
        }
        self.leader
    }

    /// Makes the next request look for the leader, in any epoch.
    pub(super) fn forget_leader(&mut self) {
        self.leader = None;
        self.leader_epoch = -1;
    }

    /// Repeats an operation until it succeeds, each time with new metadata.
    pub(super) async fn retry<T>(&mut self, attempt: impl AsyncFn(&mut Self) -> Option<T>) -> T {
        let mut backoff = Backoff::growing(Duration::from_millis(20), 300, Duration::ZERO);
        loop {
            if let Some(result) = attempt(self).await {
                return result;
            }
            self.leader = None;
            let delay_max = backoff.next_delay(Duration::from_secs(1));
            let delay_max_ms = usize::try_from(delay_max.as_millis()).unwrap();
            clock::sleep(sim::millis(1..=delay_max_ms)).await;
        }
    }
}

/// Returns `None` for an error that faults can cause, and panics for any other error.
#[track_caller]
pub(super) fn succeeded(code: i16, expected: &[ErrorCode]) -> Option<()> {
    let code = ErrorCode::from_code(code).unwrap();
    if code == ErrorCode::None {
        return Some(());
    }
    assert!(expected.contains(&code), "a client got the error {code:?}");
    let at = std::panic::Location::caller();
    debug!(?code, %at, "a request was refused");
    None
}

/// A string of a message, such as a topic name.
pub(super) fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}
