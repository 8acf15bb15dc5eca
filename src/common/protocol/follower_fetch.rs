//! Fetch and ListOffsets as a follower sends them. Fetch has version 13 or later and uses a fetch
//! session (KIP-227, FetchSessionHandler), so that a request contains only positions that changed.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::error::ErrorCode;
use barnabas_base::{LeaderEpoch, NodeId, TopicId, TopicPartition};

/// First version of Fetch with the broker epoch of the follower (KIP-903).
const REPLICA_STATE_SINCE: i16 = 15;
/// The special timestamps of ListOffsets for the log start offset and the log end offset.
const START_AND_END_TIMESTAMPS: [i64; 2] = [-2, -1];

/// The session epoch of a request that neither has nor creates a session.
const FINAL_EPOCH: i32 = -1;

type PartitionKey = (TopicId, i32);

/// The settings that all Fetch requests of a follower share.
#[derive(Clone, Copy, Debug)]
pub struct FetchSettings {
    pub follower: NodeId,
    pub broker_epoch: i64,
    pub min_bytes: i32,
    pub response_bytes_max: i32,
    pub partition_bytes_max: i32,
}

/// The state of a follower's log, as its fetches report it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerPosition {
    pub leader_epoch: LeaderEpoch,
    pub log_start_offset: i64,
    pub log_end_offset: i64,
    /// The leader epoch of the last record.
    pub last_epoch: Option<LeaderEpoch>,
    /// The most bytes that the follower's quota allows for this partition.
    pub bytes_max: i32,
}

/// The leader's response for one partition.
#[derive(Debug)]
pub enum Fetched {
    Records(FetchedRecords),
    /// The logs differ. `epoch` is the newest one that they may share, and ends at `end_offset` in
    /// the leader's log.
    Diverging {
        epoch: LeaderEpoch,
        end_offset: i64,
    },
    OutOfRange,
    /// The records at the position are only in remote storage.
    MovedToTier,
    Refused(ErrorCode),
}

/// The batches that follow a position, possibly none, and the offsets of the leader.
#[derive(Debug)]
pub struct FetchedRecords {
    pub batches: Bytes,
    pub high_watermark: i64,
    pub log_start_offset: i64,
}

/// The follower's side of a fetch session. A request costs only the partitions that have changed.
#[derive(Debug, Default)]
pub struct FollowerSession {
    /// The id that the leader has chosen; 0 without a session.
    id: i32,
    /// The epoch of the next request; 0 for a full request, which replaces the session.
    epoch: i32,
    /// The positions for the next request.
    positions: BTreeMap<PartitionKey, FollowerPosition>,
    /// The partitions that have changed since the last request, and whether the leader's copy of the
    /// session has them.
    changed: BTreeMap<PartitionKey, bool>,
    /// The number of full requests so far, by which the order of their partitions rotates.
    full_requests: usize,
}

impl FollowerSession {
    /// Creates the state for requests that list all their partitions and leave no session in the
    /// leader.
    pub fn sessionless() -> Self {
        Self {
            epoch: FINAL_EPOCH,
            ..Self::default()
        }
    }

    /// Makes the next request a full one. This is required after a request without a response.
    pub fn reset(&mut self) {
        self.epoch = self.epoch.min(0);
    }

    /// Adds a partition to the next requests, or changes its position.
    pub fn set(&mut self, key: PartitionKey, position: FollowerPosition) {
        let before = self.positions.insert(key, position);
        if before != Some(position) {
            self.changed.entry(key).or_insert_with(|| before.is_some());
        }
    }

    /// Removes a partition from the next requests. If the leader's copy of the session has it, the
    /// next request lists it as forgotten.
    pub fn remove(&mut self, key: PartitionKey) {
        if self.positions.remove(&key).is_some() && !*self.changed.entry(key).or_insert(true) {
            self.changed.remove(&key);
        }
    }

    pub fn contains(&self, key: PartitionKey) -> bool {
        self.positions.contains_key(&key)
    }

    pub fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    pub fn partitions(&self) -> impl Iterator<Item = PartitionKey> {
        self.positions.keys().copied()
    }

    /// Whether the last request has left the partition in the leader's copy of the session.
    pub fn leader_has(&self, key: PartitionKey) -> bool {
        let changed = self.changed.get(&key).copied();
        changed.unwrap_or_else(|| self.contains(key))
    }

    /// Builds the next request.
    pub fn request(&mut self, version: i16, settings: &FetchSettings) -> FetchRequest {
        let mut request = FetchRequest::default()
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_min_bytes(settings.min_bytes)
            .with_max_bytes(settings.response_bytes_max);
        if version >= REPLICA_STATE_SINCE {
            request.replica_state.replica_id = BrokerId(settings.follower.0);
            request.replica_state.replica_epoch = settings.broker_epoch;
        } else {
            request.replica_id = BrokerId(settings.follower.0);
        }
        let changed = std::mem::take(&mut self.changed);
        if self.epoch <= 0 {
            // A leader without a free session slot fills each response in the order of the request.
            // Start with another partition each time, so that the last ones are not starved.
            let all = self.positions.iter();
            let first = self.full_requests % all.len().max(1);
            self.full_requests += 1;
            for (key, position) in all.clone().skip(first).chain(all.take(first)) {
                add_partition(&mut request, *key, position, settings);
            }
        } else {
            for key in changed.into_keys() {
                match self.positions.get(&key) {
                    Some(position) => add_partition(&mut request, key, position, settings),
                    None => forget_partition(&mut request, key),
                }
            }
        }
        request
    }

    /// Returns the results in the response to the last request. Unchanged partitions have none, nor
    /// have those that were removed since.
    pub fn read_response(
        &mut self,
        response: FetchResponse,
    ) -> Result<BTreeMap<PartitionKey, Fetched>, ErrorCode> {
        ErrorCode::check(response.error_code).inspect_err(|_| self.reset())?;
        if self.epoch != FINAL_EPOCH {
            self.id = response.session_id;
            self.epoch = match self.id {
                0 => 0,
                _ => self.epoch.checked_add(1).unwrap_or(1),
            };
        }
        let results = response.responses.into_iter().flat_map(|topic| {
            let id = TopicId(topic.topic_id.into());
            let partitions = topic.partitions.into_iter();
            partitions.map(move |data| ((id, data.partition_index), fetched(data)))
        });
        Ok(results.filter(|(key, _)| self.contains(*key)).collect())
    }
}

fn add_partition(
    request: &mut FetchRequest,
    (topic, index): PartitionKey,
    position: &FollowerPosition,
    settings: &FetchSettings,
) {
    let partition = FetchPartition::default()
        .with_partition(index)
        .with_current_leader_epoch(position.leader_epoch.0)
        .with_fetch_offset(position.log_end_offset)
        .with_last_fetched_epoch(position.last_epoch.map_or(-1, |epoch| epoch.0))
        .with_log_start_offset(position.log_start_offset)
        .with_partition_max_bytes(settings.partition_bytes_max.min(position.bytes_max));
    let topics = &mut request.topics;
    let id = topic.0.into();
    match topics.last_mut().filter(|last| last.topic_id == id) {
        Some(last) => last.partitions.push(partition),
        None => {
            let topic = FetchTopic::default().with_topic_id(id);
            topics.push(topic.with_partitions(vec![partition]));
        }
    }
}

fn forget_partition(request: &mut FetchRequest, (topic, index): PartitionKey) {
    let topics = &mut request.forgotten_topics_data;
    let id = topic.0.into();
    match topics.last_mut().filter(|last| last.topic_id == id) {
        Some(last) => last.partitions.push(index),
        None => {
            let topic = ForgottenTopic::default().with_topic_id(id);
            topics.push(topic.with_partitions(vec![index]));
        }
    }
}

fn fetched(data: PartitionData) -> Fetched {
    match ErrorCode::check(data.error_code) {
        Ok(()) if data.diverging_epoch.epoch >= 0 => Fetched::Diverging {
            epoch: LeaderEpoch(data.diverging_epoch.epoch),
            end_offset: data.diverging_epoch.end_offset,
        },
        Ok(()) => Fetched::Records(FetchedRecords {
            batches: data.records.unwrap_or_default(),
            high_watermark: data.high_watermark,
            log_start_offset: data.log_start_offset,
        }),
        Err(ErrorCode::OffsetOutOfRange) => Fetched::OutOfRange,
        Err(ErrorCode::OffsetMovedToTieredStorage) => Fetched::MovedToTier,
        Err(code) => Fetched::Refused(code),
    }
}

/// The requests for the start and for the end of the leader's log.
pub fn log_range_requests(
    follower: NodeId,
    name: &TopicPartition,
    epoch: LeaderEpoch,
) -> [ListOffsetsRequest; 2] {
    START_AND_END_TIMESTAMPS.map(|timestamp| {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(name.partition)
            .with_current_leader_epoch(epoch.0)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.topic.to_string())))
            .with_partitions(vec![partition]);
        ListOffsetsRequest::default()
            .with_replica_id(BrokerId(follower.0))
            .with_topics(vec![topic])
    })
}

/// The offsets of the leader's log in the responses to [`log_range_requests`]; `None` after an error.
pub fn log_range([start, end]: &[ListOffsetsResponse; 2]) -> Option<Range<i64>> {
    let offset = |response: &ListOffsetsResponse| {
        let partition = response.topics.first()?.partitions.first()?;
        (partition.error_code == 0 && partition.offset >= 0).then_some(partition.offset)
    };
    Some(offset(start)?..offset(end)?).filter(|range| range.start <= range.end)
}

/// Whether a leader refuses a partition because the follower lacks the permission ClusterAction.
pub fn is_denial(code: ErrorCode) -> bool {
    code == ErrorCode::TopicAuthorizationFailed
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::Uuid;

    const SETTINGS: FetchSettings = FetchSettings {
        follower: NodeId(2),
        broker_epoch: 7,
        min_bytes: 1,
        response_bytes_max: 100,
        partition_bytes_max: 10,
    };

    /// What a request says about its session, with the indexes of its partitions.
    #[derive(Debug, PartialEq)]
    struct Sent {
        session_id: i32,
        epoch: i32,
        listed: Vec<i32>,
        forgotten: Vec<i32>,
    }

    /// Builds the next request for these partitions, each with its log end offset.
    fn request(session: &mut FollowerSession, ends: &[(i32, i64)]) -> Sent {
        let positions = ends.iter().map(|(index, end)| {
            let position = FollowerPosition {
                leader_epoch: LeaderEpoch(0),
                log_start_offset: 0,
                log_end_offset: *end,
                last_epoch: None,
                bytes_max: i32::MAX,
            };
            ((TopicId(Uuid::ONE), *index), position)
        });
        let positions: BTreeMap<_, _> = positions.collect();
        let gone = session
            .partitions()
            .filter(|key| !positions.contains_key(key));
        for key in gone.collect::<Vec<_>>() {
            session.remove(key);
        }
        for (key, position) in positions {
            session.set(key, position);
        }
        let request = session.request(18, &SETTINGS);
        let listed = request.topics.iter().flat_map(|it| &it.partitions);
        let forgotten = request.forgotten_topics_data.into_iter();
        Sent {
            session_id: request.session_id,
            epoch: request.session_epoch,
            listed: listed.map(|it| it.partition).collect(),
            forgotten: forgotten.flat_map(|it| it.partitions).collect(),
        }
    }

    fn respond(session: &mut FollowerSession, id: i32) {
        let response = FetchResponse::default().with_session_id(id);
        session.read_response(response).unwrap();
    }

    #[test]
    fn requests_of_a_session_contain_only_changes() {
        let mut session = FollowerSession::default();
        let first = request(&mut session, &[(0, 5), (1, 5), (2, 5), (4, 5)]);
        assert_eq!(
            first,
            Sent {
                session_id: 0,
                epoch: 0,
                listed: vec![0, 1, 2, 4],
                forgotten: vec![]
            }
        );
        respond(&mut session, 9);
        let second = request(&mut session, &[(1, 5), (2, 6), (3, 0)]);
        assert_eq!(
            second,
            Sent {
                session_id: 9,
                epoch: 1,
                listed: vec![2, 3],
                forgotten: vec![0, 4]
            }
        );
    }

    #[test]
    fn the_leader_has_a_removed_partition_until_a_request_forgets_it() {
        let mut session = FollowerSession::default();
        let key = |it| (TopicId(Uuid::ONE), it);
        request(&mut session, &[(0, 5), (1, 5)]);
        respond(&mut session, 9);
        session.set(key(2), session.positions[&key(0)]);
        session.remove(key(1));
        assert_eq!(
            [0, 1, 2].map(|it| session.leader_has(key(it))),
            [true, true, false]
        );
        assert_eq!(
            request(&mut session, &[(0, 5)]),
            Sent {
                session_id: 9,
                epoch: 1,
                listed: vec![],
                forgotten: vec![1]
            }
        );
        assert!(!session.leader_has(key(1)));
    }

    #[test]
    fn sessionless_requests_never_create_a_session() {
        let mut session = FollowerSession::sessionless();
        for _ in 0..2 {
            assert_eq!(
                request(&mut session, &[(0, 5)]),
                Sent {
                    session_id: 0,
                    epoch: -1,
                    listed: vec![0],
                    forgotten: vec![]
                }
            );
            respond(&mut session, 0);
            session.reset();
        }
    }

    #[test]
    fn a_full_request_replaces_the_session_after_an_error() {
        let mut session = FollowerSession::default();
        request(&mut session, &[(0, 5)]);
        respond(&mut session, 9);
        let code = ErrorCode::InvalidFetchSessionEpoch;
        let refused = FetchResponse::default().with_error_code(code.code());
        assert_eq!(session.read_response(refused).unwrap_err(), code);
        assert_eq!(
            request(&mut session, &[(0, 5)]),
            Sent {
                session_id: 9,
                epoch: 0,
                listed: vec![0],
                forgotten: vec![]
            }
        );
    }

    #[test]
    fn each_partition_comes_first_in_turn_without_a_session() {
        let mut session = FollowerSession::default();
        for order in [[0, 1], [1, 0], [0, 1]] {
            assert_eq!(request(&mut session, &[(0, 5), (1, 5)]).listed, order);
            respond(&mut session, 0);
        }
    }
}
