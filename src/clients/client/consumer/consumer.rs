//! Reads records from partitions: finds their leaders or a replica in the consumer's rack, and keeps
//! one fetch under way to each broker. A record counts as consumed only after `Consumer::advance`.
//!
//! A leader id or a leader epoch of -1 means that it is not known.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse, ListOffsetsRequest};
use uuid::Uuid;

use crate::consumer::error::{ConsumerError, is_retriable};
use crate::consumer::records::{
    AbortedTransactions, PartitionKey, ReceivedRecord, decode, invalid,
};
use crate::names::{string, topic_name};
use crate::{ClientError, Cluster, Connection, EARLIEST, LATEST, NextOffset, Target, UpToKafka41};
use barnabas_base::Backoff;
use barnabas_base::logging::{info, warn};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::client::consumer";

/// The pauses before partitions without a leader are looked up again.
const BACKOFF: Backoff = Backoff::doubling(Duration::from_millis(100));
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Whether records of open and aborted transactions are returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsolationLevel {
    ReadUncommitted = 0,
    ReadCommitted = 1,
}

/// Where a consumer starts without a valid position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// At the first record that is at most this number of milliseconds old.
    ByDuration(i64),
    Fail,
}

/// How a consumer reads; the defaults are those of Kafka's consumer.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    pub isolation_level: IsolationLevel,
    pub offset_reset: OffsetReset,
    pub fetch_min_bytes: i32,
    pub fetch_max_wait_ms: i32,
    pub fetch_max_bytes: i32,
    pub max_partition_fetch_bytes: i32,
    /// `client.rack`; empty for none.
    pub rack: String,
    /// How long the consumer uses a preferred replica, and the list of its partitions, before it
    /// asks again.
    pub metadata_max_age: Duration,
    /// Whether a broker may create a missing topic.
    pub creates_topics: bool,
    /// Whether a partition is read only up to the end that it had when it was assigned.
    pub stops_at_end: bool,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            isolation_level: IsolationLevel::ReadUncommitted,
            offset_reset: OffsetReset::Latest,
            fetch_min_bytes: 1,
            fetch_max_wait_ms: 500,
            fetch_max_bytes: 50 << 20,
            max_partition_fetch_bytes: 1 << 20,
            rack: String::new(),
            metadata_max_age: Duration::from_secs(300),
            creates_topics: true,
            stops_at_end: false,
        }
    }
}

/// Reads from a set of partitions.
pub struct Consumer {
    pub(crate) options: ConsumerOptions,
    partitions: BTreeMap<PartitionKey, Position>,
    /// The connection to each broker; `None` while it is in `fetches`.
    connections: BTreeMap<i32, Option<Connection>>,
    fetches: FuturesUnordered<BoxFuture<'static, Fetched>>,
    /// The records of the last response that are not consumed yet. No list is empty.
    received: VecDeque<(PartitionKey, VecDeque<ReceivedRecord>)>,
    /// The earliest time at which missing leaders and offsets are looked up again.
    next_lookup: Instant,
    backoff: Backoff,
    /// The number of fetches so far. It rotates the partitions of a fetch, since the size limit of
    /// a response can leave out the last ones.
    fetch_count: usize,
    /// Whether a topic was missing or created again, so that the subscriber must refresh its
    /// metadata.
    pub(crate) have_topics_changed: bool,
    /// The partitions that lost records to a deletion before these were fetched.
    with_lost_records: BTreeSet<PartitionKey>,
}

/// The result of one fetch from one broker. On success, it hands the connection back.
struct Fetched {
    broker: i32,
    /// The offsets that were requested.
    offsets: BTreeMap<PartitionKey, i64>,
    outcome: Result<(Connection, FetchResponse), ClientError>,
}

/// How far the consumer has read one partition, and from which broker it reads.
#[derive(Clone, Debug)]
struct Position {
    /// The next offset to fetch; `None` until it is looked up with `offset_reset`.
    offset: Option<i64>,
    /// Whether `offset` was within the log at some time, which a committed one need not be.
    was_in_range: bool,
    /// The offset before which reading stops.
    end_offset: Option<i64>,
    /// The leader epoch of the last fetched record. The leader uses it to detect that its log was
    /// truncated below the position of this consumer.
    fetched_epoch: i32,
    /// The leader epoch of the last consumed record, which is committed with the offset.
    consumed_epoch: Option<i32>,
    leader: i32,
    /// Without the epoch in a request, a former leader would continue to serve it as a follower.
    leader_epoch: i32,
    /// The replica that the leader has named instead of itself, and since when (KIP-392).
    preferred_replica: Option<(i32, Instant)>,
    /// The offset at which UNKNOWN_SERVER_ERROR was last logged, so that it is logged only once.
    failed_at: Option<i64>,
    topic_id: Uuid,
}

impl Position {
    /// The broker to fetch from, or -1.
    fn source(&self) -> i32 {
        self.preferred_replica.map_or(self.leader, |(id, _)| id)
    }

    fn forget_source(&mut self) {
        self.leader = -1;
        self.preferred_replica = None;
    }

    /// Moves to `offset`. With `None`, the offset is looked up again with `offset_reset`.
    fn seek(&mut self, offset: Option<i64>) {
        self.offset = offset;
        self.fetched_epoch = -1;
        self.consumed_epoch = None;
        self.was_in_range = offset.is_some();
    }

    /// Whether records that existed before `end_offset` are not fetched yet.
    fn has_unfetched_records(&self) -> bool {
        self.was_in_range && self.offset < self.end_offset
    }

    fn is_at_end(&self) -> bool {
        self.end_offset.is_some() && self.offset == self.end_offset
    }
}

impl Consumer {
    pub fn new(options: ConsumerOptions) -> Self {
        Self {
            options,
            partitions: BTreeMap::new(),
            connections: BTreeMap::new(),
            fetches: FuturesUnordered::new(),
            received: VecDeque::new(),
            next_lookup: clock::now(),
            backoff: BACKOFF,
            fetch_count: 0,
            have_topics_changed: false,
            with_lost_records: BTreeSet::new(),
        }
    }

    /// Reads a partition from this offset on, or from where `offset_reset` says.
    pub fn assign(&mut self, key: PartitionKey, next: Option<NextOffset>) {
        self.received.retain(|it| it.0 != key);
        let position = Position {
            offset: next.map(|next| next.offset),
            was_in_range: false,
            end_offset: None,
            fetched_epoch: -1,
            consumed_epoch: next.and_then(|next| next.leader_epoch),
            leader: -1,
            leader_epoch: -1,
            preferred_replica: None,
            failed_at: None,
            topic_id: Uuid::nil(),
        };
        self.partitions.insert(key, position);
        self.next_lookup = clock::now();
    }

    /// The id of the topic to which the position in a partition belongs, once it is known.
    pub(crate) fn topic_id(&self, key: &PartitionKey) -> Option<Uuid> {
        Some(self.partitions.get(key)?.topic_id).filter(|id| !id.is_nil())
    }

    /// Reads a partition from an earlier position on, unless its topic was created anew since.
    pub(crate) fn resume(&mut self, key: &PartitionKey, next: NextOffset, topic_id: Uuid) {
        self.assign(key.clone(), Some(next));
        if let Some(position) = self.partitions.get_mut(key) {
            position.topic_id = topic_id;
        }
    }

    /// Stops reading all other partitions.
    pub(crate) fn retain(&mut self, kept: &BTreeSet<PartitionKey>) {
        self.partitions.retain(|key, _| kept.contains(key));
        self.received.retain(|it| kept.contains(&it.0));
    }

    /// The offsets that each partition has yet to fetch, once all of them are known.
    pub(crate) fn ranges(&self) -> Option<Vec<(PartitionKey, Range<i64>)>> {
        let all = self.partitions.iter();
        all.map(|(key, it)| Some((key.clone(), it.offset?..it.end_offset?)))
            .collect()
    }

    /// Reads these offsets of a partition next.
    pub(crate) fn set_range(&mut self, key: &PartitionKey, offset: i64, end_offset: i64) {
        if let Some(position) = self.partitions.get_mut(key) {
            position.seek(Some(offset));
            position.end_offset = Some(end_offset);
        }
    }

    /// The position after the last consumed record, for each partition with a known position.
    pub(crate) fn consumed_offsets(&self) -> BTreeMap<PartitionKey, NextOffset> {
        let known = self.partitions.iter().filter_map(|(key, position)| {
            let next = NextOffset {
                offset: position.offset?,
                leader_epoch: position.consumed_epoch,
            };
            Some((key.clone(), next))
        });
        let mut offsets: BTreeMap<PartitionKey, NextOffset> = known.collect();
        for (key, records) in &self.received {
            if let Some(next) = offsets.get_mut(key) {
                next.offset = records[0].offset;
            }
        }
        offsets
    }

    /// Records of one partition that have arrived and are not consumed yet.
    pub fn records(&self) -> &[ReceivedRecord] {
        self.received.front().map_or(&[], |it| it.1.as_slices().0)
    }

    /// Consumes the first of these records.
    pub fn advance(&mut self, count: usize) {
        let Some((key, records)) = self.received.front_mut() else {
            return;
        };
        let last = records.drain(..count).next_back();
        if let (Some(last), Some(position)) = (last, self.partitions.get_mut(key)) {
            position.consumed_epoch = Some(last.leader_epoch).filter(|epoch| *epoch >= 0);
        }
        if records.is_empty() {
            self.received.pop_front();
        }
    }

    /// An assigned partition whose first offset no leader has reported.
    pub fn without_position(&self) -> Option<&PartitionKey> {
        self.partitions
            .iter()
            .find(|it| it.1.offset.is_none())
            .map(|it| it.0)
    }

    /// The partitions in which a deletion has removed records that a consumer with `stops_at_end`
    /// had yet to read.
    pub fn partitions_with_lost_records(&self) -> &BTreeSet<PartitionKey> {
        &self.with_lost_records
    }

    /// Whether a consumer with `stops_at_end` has consumed all records of its partitions.
    pub fn is_at_end(&self) -> bool {
        !self.partitions.is_empty()
            && self.received.is_empty()
            && self.partitions.values().all(Position::is_at_end)
    }

    /// Starts fetches and waits for the next response of any broker, but not beyond `until`. The
    /// caller must have consumed all received records.
    pub(crate) async fn fetch(
        &mut self,
        cluster: &mut Cluster,
        mut until: Instant,
    ) -> Result<(), ConsumerError> {
        self.look_up(cluster).await?;
        if self.is_at_end() {
            return Ok(());
        }
        self.start_fetches(cluster);
        if self.needs_lookup() {
            until = until.min(self.next_lookup);
        }
        if self.fetches.is_empty() {
            clock::sleep_until(until).await;
            return Ok(());
        }
        match clock::timeout(until - clock::now(), self.fetches.next()).await {
            Ok(Some(fetched)) => self.receive_response(fetched),
            Ok(None) | Err(_) => Ok(()),
        }
    }

    fn needs_lookup(&self) -> bool {
        self.partitions
            .values()
            .any(|it| it.leader < 0 || self.lacks_offsets(it))
    }

    fn lacks_offsets(&self, position: &Position) -> bool {
        position.offset.is_none() || (self.options.stops_at_end && position.end_offset.is_none())
    }

    /// Finds missing leaders and offsets, or waits until that may be tried again.
    pub(crate) async fn look_up_or_wait(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<(), ConsumerError> {
        clock::sleep_until(self.next_lookup).await;
        self.look_up(cluster).await
    }

    /// Finds missing leaders and offsets, unless the backoff after the last lookup is still
    /// running.
    async fn look_up(&mut self, cluster: &mut Cluster) -> Result<(), ConsumerError> {
        if clock::now() < self.next_lookup || !self.needs_lookup() {
            return Ok(());
        }
        self.next_lookup = clock::now() + self.backoff.next_delay(BACKOFF_MAX);
        self.find_leaders(cluster).await?;
        self.find_offsets(cluster).await
    }

    /// Updates the leaders from the cluster's metadata. A topic that was deleted and created again
    /// has a new id, and its partitions lose their positions.
    async fn find_leaders(&mut self, cluster: &mut Cluster) -> Result<(), ConsumerError> {
        let mut topics: Vec<&str> = self.partitions.keys().map(|it| &*it.0).collect();
        topics.dedup();
        let metadata = cluster.metadata_with(Some(&topics), self.options.creates_topics);
        for topic in metadata.await?.topics {
            let name = topic.name.unwrap_or_default().to_string();
            if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                return Err(ConsumerError::Unauthorized(name));
            }
            self.have_topics_changed |= topic.partitions.is_empty();
            for partition in &topic.partitions {
                let key = (name.clone(), partition.partition_index);
                let Some(position) = self.partitions.get_mut(&key) else {
                    continue;
                };
                if !position.topic_id.is_nil() && position.topic_id != topic.topic_id {
                    warn!(
                        "The topic {name} was created anew, resetting offset of partition {}",
                        key.1
                    );
                    // With `stops_at_end`, the rest of the old topic can no longer be read.
                    if position.has_unfetched_records() {
                        self.with_lost_records.insert(key);
                    }
                    position.seek(None);
                    position.end_offset = None;
                    self.have_topics_changed = true;
                }
                position.leader = partition.leader_id.0;
                position.leader_epoch = partition.leader_epoch;
                position.topic_id = topic.topic_id;
            }
        }
        Ok(())
    }

    /// Looks up the end offsets for `stops_at_end`, and applies `offset_reset` to the partitions
    /// without a position.
    async fn find_offsets(&mut self, cluster: &mut Cluster) -> Result<(), ConsumerError> {
        if self.options.stops_at_end {
            let ends = self.list_offsets(cluster, LATEST, |it| it.end_offset.is_none());
            for (key, offset) in ends.await? {
                self.partitions
                    .entry(key)
                    .and_modify(|it| it.end_offset = Some(offset));
            }
        }
        let is_missing = |it: &Position| it.offset.is_none();
        let found = match self.options.offset_reset {
            OffsetReset::Earliest => self.list_offsets(cluster, EARLIEST, is_missing).await?,
            OffsetReset::Latest => self.list_offsets(cluster, LATEST, is_missing).await?,
            OffsetReset::ByDuration(ms) => {
                // A partition without a recent enough record starts at its end. The ends are listed
                // first, so that a record written between the two requests is not skipped.
                let ends = self.list_offsets(cluster, LATEST, is_missing).await?;
                let since = clock::wall_ms().saturating_sub(ms).max(0);
                let mut found = self.list_offsets(cluster, since, is_missing).await?;
                for (key, offset) in found.iter_mut().filter(|it| *it.1 < 0) {
                    *offset = ends.get(key).copied().unwrap_or(-1);
                }
                found
            }
            OffsetReset::Fail => {
                let missing = self
                    .partitions
                    .iter()
                    .find(|it| it.1.leader >= 0 && is_missing(it.1));
                return missing.map_or(Ok(()), |it| {
                    Err(refused(it.0.clone(), ErrorCode::OffsetOutOfRange))
                });
            }
        };
        for (key, offset) in found.into_iter().filter(|it| it.1 >= 0) {
            info!(
                "Resetting offset for partition {}-{} to offset {offset}.",
                key.0, key.1
            );
            self.partitions
                .entry(key)
                .and_modify(|it| it.seek(Some(offset)));
        }
        Ok(())
    }

    /// Asks the leaders for the offset at `timestamp` in the partitions that `is_wanted` selects.
    /// Partitions with a temporary error are left out of the result.
    async fn list_offsets(
        &self,
        cluster: &mut Cluster,
        timestamp: i64,
        is_wanted: fn(&Position) -> bool,
    ) -> Result<BTreeMap<PartitionKey, i64>, ConsumerError> {
        let mut by_leader: BTreeMap<i32, Vec<ListOffsetsTopic>> = BTreeMap::new();
        let wanted = self
            .partitions
            .iter()
            .filter(|it| it.1.leader >= 0 && is_wanted(it.1));
        for ((topic, index), position) in wanted {
            let partition = ListOffsetsPartition::default()
                .with_partition_index(*index)
                .with_current_leader_epoch(position.leader_epoch)
                .with_timestamp(timestamp);
            let topics = by_leader.entry(position.leader).or_default();
            match topics.last_mut() {
                Some(last) if last.name.as_str() == topic => last.partitions.push(partition),
                _ => topics.push(
                    ListOffsetsTopic::default()
                        .with_name(topic_name(topic))
                        .with_partitions(vec![partition]),
                ),
            }
        }
        let mut found = BTreeMap::new();
        for (leader, topics) in by_leader {
            let request = ListOffsetsRequest::default()
                .with_replica_id(BrokerId(-1))
                .with_isolation_level(self.options.isolation_level as i8)
                .with_topics(topics);
            let request = UpToKafka41(request);
            let response = match cluster
                .call_once(Target::Broker(leader), &request, i16::MAX)
                .await
            {
                Err(error) if error.is_unreachable() => continue,
                called => called?,
            };
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let key = (topic.name.to_string(), partition.partition_index);
                    match ErrorCode::check(partition.error_code) {
                        Ok(()) => drop(found.insert(key, partition.offset)),
                        Err(code) if is_retriable(code) => {}
                        Err(code) => return Err(refused(key, code)),
                    }
                }
            }
        }
        Ok(found)
    }

    /// Starts a fetch from each broker that has none under way.
    fn start_fetches(&mut self, cluster: &Cluster) {
        self.expire_preferred_replicas();
        let mut by_broker: BTreeMap<i32, Vec<(&PartitionKey, &Position)>> = BTreeMap::new();
        for (key, position) in &self.partitions {
            let is_busy = matches!(self.connections.get(&position.source()), Some(None));
            if position.source() >= 0
                && !is_busy
                && !self.lacks_offsets(position)
                && !position.is_at_end()
            {
                by_broker
                    .entry(position.source())
                    .or_default()
                    .push((key, position));
            }
        }
        for (broker, mut partitions) in by_broker {
            self.fetch_count += 1;
            let first = self.fetch_count % partitions.len();
            partitions.rotate_left(first);
            let request = self.request(&partitions);
            let offsets = partitions
                .iter()
                .filter_map(|(key, it)| Some(((*key).clone(), it.offset?)));
            let offsets = offsets.collect();
            let idle = self.connections.insert(broker, None).flatten();
            // `Err` is no failure here: it holds the future that opens a new connection.
            let connection = idle.ok_or_else(|| cluster.open_connection(broker));
            self.fetches.push(Box::pin(async move {
                let exchange = async {
                    let mut connection = match connection {
                        Ok(idle) => idle,
                        Err(opening) => opening.await?,
                    };
                    let response = connection.call(&request).await?;
                    Ok((connection, response))
                };
                let outcome = exchange.await;
                Fetched {
                    broker,
                    offsets,
                    outcome,
                }
            }));
        }
    }

    /// Returns to the leader in the partitions whose preferred replica was chosen too long ago.
    fn expire_preferred_replicas(&mut self) {
        // A preferred replica must stay valid for longer than one fetch can wait. Otherwise it
        // could expire before it is used, and nothing would ever be read.
        let wait = Duration::from_millis(self.options.fetch_max_wait_ms.unsigned_abs().into());
        let age_max = self
            .options
            .metadata_max_age
            .max(wait + Duration::from_millis(100));
        let now = clock::now();
        for position in self.partitions.values_mut() {
            position
                .preferred_replica
                .take_if(|(_, since)| now - *since > age_max);
        }
    }

    fn request(&self, partitions: &[(&PartitionKey, &Position)]) -> FetchRequest {
        let topics = partitions.chunk_by(|a, b| a.0.0 == b.0.0).map(|of_topic| {
            let partitions = of_topic.iter().map(|((_, index), position)| {
                // Only the leader gets the last fetched epoch. A follower that merely lags would
                // report a diverging log too.
                let is_of_leader = position.preferred_replica.is_none();
                FetchPartition::default()
                    .with_partition(*index)
                    .with_current_leader_epoch(position.leader_epoch)
                    .with_fetch_offset(position.offset.unwrap_or_default())
                    .with_last_fetched_epoch(if is_of_leader {
                        position.fetched_epoch
                    } else {
                        -1
                    })
                    .with_partition_max_bytes(self.options.max_partition_fetch_bytes)
            });
            let ((topic, _), first) = of_topic[0];
            FetchTopic::default()
                .with_topic(topic_name(topic))
                .with_topic_id(first.topic_id)
                .with_partitions(partitions.collect())
        });
        FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(self.options.fetch_max_wait_ms)
            .with_min_bytes(self.options.fetch_min_bytes)
            .with_max_bytes(self.options.fetch_max_bytes)
            .with_isolation_level(self.options.isolation_level as i8)
            .with_session_epoch(-1)
            .with_rack_id(string(&self.options.rack))
            .with_topics(topics.collect())
    }

    fn receive_response(&mut self, fetched: Fetched) -> Result<(), ConsumerError> {
        let Fetched {
            broker,
            offsets,
            outcome,
        } = fetched;
        self.connections.remove(&broker);
        let (connection, response) = match outcome {
            Err(error) if error.is_unreachable() => {
                let of_broker = self
                    .partitions
                    .values_mut()
                    .filter(|it| it.source() == broker);
                of_broker.for_each(Position::forget_source);
                return Ok(());
            }
            outcome => outcome?,
        };
        self.connections.insert(broker, Some(connection));
        for topic in response.responses {
            // From version 13 on, a response has only the id of a topic.
            let mut all = self.partitions.iter();
            let is_named = |key: &PartitionKey, id| {
                if topic.topic.is_empty() {
                    id == topic.topic_id
                } else {
                    key.0 == topic.topic.as_str()
                }
            };
            let Some(((name, _), _)) = all.find(|(key, it)| is_named(key, it.topic_id)) else {
                continue;
            };
            let name = name.clone();
            for data in &topic.partitions {
                let key = (name.clone(), data.partition_index);
                // The partition may have been assigned anew, or read from another broker meanwhile.
                let position = self.partitions.get(&key);
                if position.is_some_and(|it| {
                    it.source() == broker && it.offset == offsets.get(&key).copied()
                }) {
                    self.receive(key, data)?;
                }
            }
        }
        if !self.needs_lookup() {
            self.backoff = BACKOFF;
            self.next_lookup = clock::now();
        }
        Ok(())
    }

    /// Applies the part of a Fetch response for one partition: handles its error or truncation, or
    /// queues its records and advances the position.
    fn receive(&mut self, key: PartitionKey, data: &PartitionData) -> Result<(), ConsumerError> {
        let (topic, partition) = &key;
        let Some(position) = self.partitions.get_mut(&key) else {
            return Ok(());
        };
        match ErrorCode::check(data.error_code) {
            Ok(()) => position.was_in_range = true,
            Err(ErrorCode::OffsetOutOfRange) => {
                // Only the leader's response is a reason to give up the position.
                if position.preferred_replica.take().is_none() {
                    warn!(
                        "Fetch position of {topic}-{partition} is out of range, resetting offset"
                    );
                    if position.has_unfetched_records() {
                        self.with_lost_records.insert(key);
                    }
                    position.seek(None);
                }
                return Ok(());
            }
            Err(code) if is_retriable(code) => {
                // New metadata does not fix this error, so log it. Otherwise the consumer would
                // seem to hang without a reason.
                if code == ErrorCode::UnknownServerError && position.failed_at != position.offset {
                    position.failed_at = position.offset;
                    let offset = position.offset.unwrap_or_default();
                    warn!(
                        "Unknown server error while fetching offset {offset} for topic-partition {topic}-{partition}"
                    );
                }
                position.forget_source();
                return Ok(());
            }
            Err(code) => return Err(refused(key, code)),
        }
        if let end @ 0.. = data.diverging_epoch.end_offset {
            warn!(
                "Truncation detected for partition {topic}-{partition}, resetting offset to {end}"
            );
            position.seek(position.offset.min(Some(end)));
            return Ok(());
        }
        if let replica @ 0.. = data.preferred_read_replica.0 {
            position.preferred_replica = Some((replica, clock::now()));
        }
        let Some(mut next) = position.offset else {
            return Ok(());
        };
        // The leader has accepted the position. If that lies beyond the recorded end, the end moves
        // up to it, so that the partition counts as finished.
        position.end_offset = position.end_offset.map(|end| end.max(next));
        let bytes = data.records.clone().unwrap_or_default();
        let mut records = VecDeque::new();
        let decoded = decode(
            &key,
            &bytes,
            &mut next,
            AbortedTransactions::of(data),
            &mut records,
        );
        next = next.min(position.end_offset.unwrap_or(i64::MAX));
        records.retain(|it| it.offset < next);
        // After a marker or an aborted record, the epoch of the last record may end before `next`.
        if position.offset != Some(next) {
            let last = records.back().filter(|it| it.offset + 1 == next);
            position.fetched_epoch = last.map_or(-1, |it| it.leader_epoch);
        }
        position.offset = Some(next);
        if records.is_empty() {
            return decoded.map_err(|reason| invalid(key, next, reason));
        }
        // The records before a damaged batch come first. The next fetch begins with that batch.
        self.received.push_back((key, records));
        Ok(())
    }
}

fn refused((topic, partition): PartitionKey, code: ErrorCode) -> ConsumerError {
    if code == ErrorCode::TopicAuthorizationFailed {
        ConsumerError::Unauthorized(topic)
    } else {
        ConsumerError::Refused {
            topic,
            partition,
            code,
        }
    }
}
