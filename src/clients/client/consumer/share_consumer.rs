//! Reads a topic as a member of a share group (KIP-932): acquires records from the leaders of its
//! partitions, and acknowledges them with the next fetch.
//!
//! A fetch outlasts the call that has started it. So an idle broker delays no other, and a cancelled
//! call loses no acknowledgement.
//!
//! A link is the connection to one broker together with the share session on it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, join, join_all};
use futures_util::stream::FuturesUnordered;

use crate::consumer::error::{ConsumerError, is_retriable};
use crate::consumer::records::{ReceivedRecord, decode_all};
use crate::consumer::share_member::{ShareMember, SharePartition};
use crate::consumer::share_session::{Acknowledgement, ShareSession};
use crate::{ClientError, Cluster, Connection};
use barnabas_base::TopicId;
use barnabas_base::logging::warn;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::share_fetch::{
    ShareFetchPartitionResponse, ShareFetchRequest, ShareFetchResponse,
};

const LOGGER: &str = "barnabas::client::share_consumer";

/// The time to wait before leaders are looked up again.
const BACKOFF: Duration = Duration::from_millis(100);

/// The time to wait after the coordinator could not be reached.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The time that leaders have for the last acknowledgements.
const FINISH_TIMEOUT: Duration = Duration::from_secs(4);

/// The group, the topic and the limits of a fetch.
#[derive(Clone, Debug)]
pub struct ShareOptions {
    pub group_id: String,
    pub topic: String,
    pub rack: Option<String>,
    pub fetch_min_bytes: i32,
    pub fetch_max_wait_ms: i32,
    pub fetch_max_bytes: i32,
    pub max_poll_records: i32,
    /// Whether `share.acquire.mode` is `record_limit`.
    pub is_record_limit: bool,
    /// Whether a broker may create a missing topic.
    pub creates_topics: bool,
}

/// A session with the connection that it depends on.
struct Link {
    connection: Connection,
    session: ShareSession,
    /// Whether the last fetch has carried acknowledgements.
    has_acknowledged: bool,
}

impl Link {
    /// Returns false, and logs a warning, if the last fetch carried acknowledgements and lost its
    /// connection or its session.
    fn has_delivered(&self, response: &Result<ShareFetchResponse, ClientError>) -> bool {
        !self.has_acknowledged
            || response
                .as_ref()
                .map_or_else(unconfirmed, |it| is_accepted(it.error_code))
    }
}

/// A fetch that has ended, with the link that it has used.
struct Fetched {
    broker: i32,
    link: Link,
    response: Result<ShareFetchResponse, ClientError>,
}

/// The ids by which a broker identifies the share session of a member.
#[derive(Clone, Copy)]
struct SessionIds<'a> {
    group_id: &'a str,
    member_id: &'a str,
}

pub struct ShareConsumer {
    options: ShareOptions,
    member: ShareMember,
    partitions_by_leader: BTreeMap<i32, BTreeSet<SharePartition>>,
    needs_leaders: bool,
    /// The link to each broker; `None` while it is in `fetches`.
    links: BTreeMap<i32, Option<Link>>,
    fetches: FuturesUnordered<BoxFuture<'static, Fetched>>,
    /// The records of the last response that were not returned yet.
    records: VecDeque<(TopicId, ReceivedRecord)>,
    /// The broker of the last response.
    source: i32,
    /// The partition and the offset of the record that was returned last.
    returned: Option<(SharePartition, i64)>,
    /// Whether the brokers have accepted all acknowledgements so far.
    is_confirmed: bool,
}

impl ShareConsumer {
    pub fn new(options: ShareOptions) -> Self {
        let group_id = options.group_id.clone();
        let topic = options.topic.clone();
        Self {
            member: ShareMember::new(group_id, topic, options.rack.clone()),
            options,
            partitions_by_leader: BTreeMap::new(),
            needs_leaders: true,
            links: BTreeMap::new(),
            fetches: FuturesUnordered::new(),
            records: VecDeque::new(),
            source: -1,
            returned: None,
            is_confirmed: true,
        }
    }

    pub fn group_id(&self) -> &str {
        &self.options.group_id
    }

    /// Waits for the next record, however long the cluster is unreachable, and keeps the membership
    /// alive.
    ///
    /// `wanted` is the number of records after which the caller stops. No leader is asked for more,
    /// because a record that is acquired and not returned loses one of its deliveries.
    pub async fn next_record(
        &mut self,
        cluster: &mut Cluster,
        wanted: Option<u64>,
    ) -> Result<ReceivedRecord, ConsumerError> {
        loop {
            match self.try_next_record(cluster, wanted).await {
                Err(error) if error.is_temporary() => clock::sleep(RETRY_DELAY).await,
                ended => return ended,
            }
        }
    }

    /// Sends heartbeats while the application processes a record.
    pub async fn keep_alive(&mut self, cluster: &mut Cluster) -> Infallible {
        loop {
            clock::sleep_until(self.member.next_heartbeat).await;
            match self.member.send_heartbeat(cluster).await {
                Ok(is_reassigned) => self.needs_leaders |= is_reassigned,
                // If the error is permanent, the next call of `next_record` gets it too and returns
                // it.
                Err(_) => clock::sleep(RETRY_DELAY).await,
            }
        }
    }

    async fn try_next_record(
        &mut self,
        cluster: &mut Cluster,
        wanted: Option<u64>,
    ) -> Result<ReceivedRecord, ConsumerError> {
        loop {
            if let Some((topic_id, record)) = self.records.pop_front() {
                self.returned = Some(((topic_id, record.partition), record.offset));
                return Ok(record);
            }
            if clock::now() >= self.member.next_heartbeat {
                let is_reassigned = self.member.send_heartbeat(cluster).await?;
                self.needs_leaders |= is_reassigned || self.partitions_by_leader.is_empty();
            }
            if self.needs_leaders {
                self.partitions_by_leader = self
                    .member
                    .partitions_by_leader(cluster, self.options.creates_topics)
                    .await?;
                // Partitions without a leader are listed under -1, and need another lookup.
                self.needs_leaders = self.partitions_by_leader.remove(&-1).is_some();
            }
            self.connect(cluster).await?;
            self.start_fetches(wanted).await;
            let mut wait = self.member.next_heartbeat - clock::now();
            if self.needs_leaders {
                wait = wait.min(BACKOFF);
            }
            if self.fetches.is_empty() {
                clock::sleep(wait).await;
            } else if let Ok(Some(fetched)) = clock::timeout(wait, self.fetches.next()).await {
                self.receive(fetched)?;
                if self.needs_leaders && self.records.is_empty() {
                    clock::sleep(BACKOFF).await;
                }
            }
        }
    }

    /// Acknowledges the record that was returned last. The next request carries this to its leader.
    pub fn acknowledge(&mut self, kind: Acknowledgement) {
        if let (Some((partition, offset)), Some(Some(link))) =
            (self.returned.take(), self.links.get_mut(&self.source))
        {
            link.session.acknowledge(partition, (offset, offset), kind);
        }
    }

    /// False once an acknowledgement was refused, or has got no response.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Sends the last acknowledgements, releases all other records and leaves the group.
    pub async fn close(&mut self, cluster: &mut Cluster) -> Result<(), ConsumerError> {
        // The sessions end concurrently and with a time limit, so that a broker that does not
        // respond delays neither the other brokers nor the request to leave the group.
        let links = std::mem::take(&mut self.links).into_values().flatten();
        let group_id = self.member.group_id.clone();
        let member_id = self.member.id.clone();
        let ids = SessionIds {
            group_id: &group_id,
            member_id: &member_id,
        };
        let idle = join_all(links.map(|link| finish(ids, link)));
        let fetches = std::mem::take(&mut self.fetches).into_iter();
        let busy = join_all(fetches.map(|fetch| finish_after(ids, fetch)));
        let sessions = async {
            self.is_confirmed &= match clock::timeout(FINISH_TIMEOUT, join(idle, busy)).await {
                Ok((idle, busy)) => idle.into_iter().chain(busy).all(|it| it),
                Err(_) => unconfirmed("a leader did not respond in time"),
            };
        };
        let ((), left) = join(sessions, self.member.leave(cluster)).await;
        left
    }

    /// Connects to the leaders without a link.
    async fn connect(&mut self, cluster: &Cluster) -> Result<(), ConsumerError> {
        for leader in self.partitions_by_leader.keys() {
            if self.links.contains_key(leader) {
                continue;
            }
            match cluster.open_connection(*leader).await {
                Ok(connection) => {
                    let session = ShareSession::default();
                    self.links.insert(
                        *leader,
                        Some(Link {
                            connection,
                            session,
                            has_acknowledged: false,
                        }),
                    );
                }
                Err(error) if error.is_unreachable() => self.needs_leaders = true,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Starts a fetch on each idle link, or ends its session if the broker leads no partition.
    async fn start_fetches(&mut self, wanted: Option<u64>) {
        let mut unused = Vec::new();
        let limits = self.limits(wanted);
        self.links.retain(|&broker, link| {
            let Some(mut link) = link.take() else {
                return true;
            };
            let Some(partitions) = self.partitions_by_leader.get(&broker) else {
                unused.push(link);
                return false;
            };
            let mut request = link.session.next_fetch(partitions, limits.clone());
            let mut sent = request.topics.iter().flat_map(|it| &it.partitions);
            link.has_acknowledged = sent.any(|it| !it.acknowledgement_batches.is_empty());
            // The acquire mode exists from version 2 on; 0 is its default.
            if link.connection.version_of::<ShareFetchRequest>() < Some(2) {
                request.share_acquire_mode = 0;
            }
            self.fetches.push(Box::pin(async move {
                let response = link.connection.call(&request).await;
                Fetched {
                    broker,
                    link,
                    response,
                }
            }));
            true
        });
        for link in unused {
            let ids = SessionIds {
                group_id: &self.member.group_id,
                member_id: &self.member.id,
            };
            self.is_confirmed &= finish(ids, link).await;
        }
    }

    /// Builds a ShareFetch request that has only the ids and the limits. The session adds its epoch
    /// and its partitions.
    fn limits(&self, wanted: Option<u64>) -> ShareFetchRequest {
        let options = &self.options;
        let wanted = wanted.and_then(|count| i32::try_from(count).ok());
        let max_records = options.max_poll_records.min(wanted.unwrap_or(i32::MAX));
        ShareFetchRequest {
            group_id: Some(options.group_id.clone()),
            member_id: Some(self.member.id.clone()),
            max_wait_ms: options.fetch_max_wait_ms,
            min_bytes: options.fetch_min_bytes,
            max_bytes: options.fetch_max_bytes,
            max_records,
            batch_size: max_records,
            share_acquire_mode: (options.is_record_limit || wanted.is_some()).into(),
            ..ShareFetchRequest::default()
        }
    }

    /// Queues the acquired records of a finished fetch, and makes its link available again.
    fn receive(&mut self, fetched: Fetched) -> Result<(), ConsumerError> {
        let Fetched {
            broker,
            mut link,
            response,
        } = fetched;
        // A link that is not put back closes its connection, which ends its session.
        self.links.remove(&broker);
        self.is_confirmed &= link.has_delivered(&response);
        let response = match response {
            Ok(response) => response,
            Err(error) if error.is_retriable() => {
                self.needs_leaders = true;
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        match ErrorCode::check(response.error_code) {
            Ok(()) => {}
            Err(code) if may_pass(code) => {
                warn!("The share session with node {broker} begins again: {code}");
                self.needs_leaders = true;
                return Ok(());
            }
            Err(code) => return Err(ConsumerError::Group(code)),
        }
        let mut outcome = Ok(());
        for topic in &response.responses {
            for partition in &topic.partitions {
                let received = self.receive_partition(&mut link.session, topic.topic_id, partition);
                outcome = outcome.and(received);
            }
        }
        self.source = broker;
        self.links.insert(broker, Some(link));
        outcome
    }

    fn receive_partition(
        &mut self,
        session: &mut ShareSession,
        topic_id: TopicId,
        data: &ShareFetchPartitionResponse,
    ) -> Result<(), ConsumerError> {
        self.is_confirmed &= is_accepted(data.acknowledge_error_code);
        let key = (self.options.topic.clone(), data.partition_index);
        match ErrorCode::check(data.error_code) {
            Ok(()) => {}
            Err(code) if may_pass(code) => self.needs_leaders = true,
            Err(ErrorCode::TopicAuthorizationFailed) => {
                return Err(ConsumerError::Unauthorized(key.0));
            }
            Err(code) => {
                let (topic, partition) = key;
                return Err(ConsumerError::Refused {
                    topic,
                    partition,
                    code,
                });
            }
        }
        let fetched = decode_all(key, &data.records.clone().unwrap_or_default())?;
        let partition = (topic_id, data.partition_index);
        let acquired = session.select_acquired(partition, fetched, &data.acquired_records);
        self.records
            .extend(acquired.into_iter().map(|record| (topic_id, record)));
        Ok(())
    }
}

/// Whether a fetch may succeed later, perhaps in another session or from another broker.
fn may_pass(code: ErrorCode) -> bool {
    is_retriable(code)
        || matches!(
            code,
            ErrorCode::ShareSessionNotFound
                | ErrorCode::InvalidShareSessionEpoch
                | ErrorCode::ShareSessionLimitReached
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::FencedStateEpoch
        )
}

/// Ends a session with its last acknowledgements, and returns whether they are confirmed.
async fn finish(ids: SessionIds<'_>, mut link: Link) -> bool {
    let request = link.session.finish(ids.group_id, ids.member_id);
    match link.connection.call(&request).await {
        _ if request.topics.is_empty() => true,
        Ok(response) => {
            let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
            is_accepted(response.error_code) && partitions.all(|it| is_accepted(it.error_code))
        }
        Err(error) => unconfirmed(error),
    }
}

/// Waits for a fetch, which may carry acknowledgements, and then ends its session.
async fn finish_after(ids: SessionIds<'_>, fetch: BoxFuture<'static, Fetched>) -> bool {
    let Fetched { link, response, .. } = fetch.await;
    let is_delivered = link.has_delivered(&response);
    match response {
        Ok(response) => {
            let is_finished = finish(ids, link).await && is_delivered;
            let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
            partitions.all(|it| is_accepted(it.acknowledge_error_code)) && is_finished
        }
        Err(_) => is_delivered,
    }
}

/// Whether the error code of an acknowledgement is NONE. Logs a warning otherwise.
fn is_accepted(acknowledge_error_code: i16) -> bool {
    ErrorCode::check(acknowledge_error_code)
        .err()
        .is_none_or(unconfirmed)
}

/// Logs that an acknowledgement is not confirmed, and returns false for the caller to pass on.
fn unconfirmed(why: impl std::fmt::Display) -> bool {
    warn!("Records may be delivered again, because their acknowledgement is not confirmed: {why}");
    false
}
