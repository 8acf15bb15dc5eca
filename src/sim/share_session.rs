//! The share session of one member with one broker: it fetches, and accepts, releases, rejects,
//! renews or forgets what it gets. All responses go to the `share_history`.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use super::client::{Client, succeeded};
use super::history::RecordId;
use super::node::BROKER_PORT;
use super::share_history::{AckType, Exchange, Outcome, Queue};
use super::topics::{QUEUES, SHARE_GROUP, TOPIC};
use super::world::World;
use barnabas_base::TopicId;
use barnabas_base::logging::debug;
use barnabas_os::sim;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use barnabas_protocol::messages::share_fetch::{
    ForgottenTopic, ShareFetchPartitionResponse, ShareFetchRequest,
};
use barnabas_protocol::records::batch::Batches;
use barnabas_protocol::records::record::Records;

const LOGGER: &str = "barnabas::sim::share_session";

const SESSION_ERRORS: &[ErrorCode] = &[
    ErrorCode::ShareSessionNotFound,
    ErrorCode::InvalidShareSessionEpoch,
];

const PARTITION_ERRORS: &[ErrorCode] = &[
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::KafkaStorageError,
];

/// The epoch of the request that ends a session.
const FINAL_EPOCH: i32 = -1;

/// The acknowledgements of one request, in the order of their offsets.
type Acks = BTreeMap<Queue, Vec<(i64, AckType)>>;

/// A share session with one broker. Its methods return `None` once the session is lost, and
/// dropping it closes its connection.
pub(super) struct Session {
    client: Client,
    broker: i32,
    member: String,
    number: usize,
    /// The version of ShareFetch and ShareAcknowledge.
    version: i16,
    epoch: i32,
    /// The partitions that the broker has in the session.
    partitions: BTreeSet<Queue>,
    /// The partitions that the broker leads by its own metadata.
    led: BTreeSet<Queue>,
    /// The epochs in that metadata, which the broker publishes after its partitions have them.
    leader_epochs: BTreeMap<Queue, i32>,
    /// The offsets to acknowledge, and whether each is a record and not a marker.
    held: BTreeMap<(Queue, i64), bool>,
}

impl Session {
    pub(super) fn new(world: &Rc<World>, broker: i32, member: &str, version: i16) -> Self {
        Self {
            client: Client::new(world),
            broker,
            member: member.to_owned(),
            number: world.history.borrow_mut().shares.begin_session(),
            version,
            epoch: 0,
            partitions: BTreeSet::new(),
            led: BTreeSet::new(),
            leader_epochs: BTreeMap::new(),
            held: BTreeMap::new(),
        }
    }

    pub(super) fn holds_records(&self) -> bool {
        !self.held.is_empty()
    }

    /// Sends the next request, for those of the `assigned` partitions that the broker leads.
    pub(super) async fn step(&mut self, assigned: &BTreeSet<Queue>) -> Option<()> {
        if self.led.is_disjoint(assigned) || sim::one_in(8) {
            self.refresh_metadata().await?;
        }
        let acks = self.choose_acks();
        let wanted = self.led.intersection(assigned).chain(acks.keys());
        let wanted: BTreeSet<_> = wanted.copied().collect();
        if wanted.is_empty() {
            self.client.world.pause(300).await;
            Some(())
        } else if !acks.is_empty() && sim::one_in(3) {
            self.acknowledge(&acks).await
        } else {
            self.fetch(wanted, &acks).await
        }
    }

    /// Ends the session in order, which releases the records without an acknowledgement.
    pub(super) async fn close(mut self) {
        if self.epoch > 0 {
            let mut acks = self.choose_acks();
            acks.retain(|_, acks| acks.iter().all(|it| it.1 != AckType::Renew));
            self.epoch = FINAL_EPOCH;
            self.acknowledge(&acks).await;
        }
    }

    async fn refresh_metadata(&mut self) -> Option<()> {
        let metadata = self.client.metadata(self.broker).await?;
        self.led.clear();
        for topic in &metadata.topics {
            for partition in &topic.partitions {
                let name = (topic.name.as_ref()?.as_str(), partition.partition_index);
                let queue = QUEUES.iter().find(|it| **it == name);
                if let Some(queue) = queue.filter(|_| partition.leader_id.0 == self.broker) {
                    self.led.insert(*queue);
                    self.leader_epochs.insert(*queue, partition.leader_epoch);
                }
            }
        }
        Some(())
    }

    fn choose_acks(&mut self) -> Acks {
        let is_repaired = self.client.world.is_repaired.get();
        let mut acks = Acks::new();
        self.held.retain(|&(queue, offset), is_record| {
            // Some records fail every time, so that they reach the limit.
            let kind = match sim::below(10) {
                _ if !*is_record => AckType::Gap,
                _ if offset % 13 == 5 => AckType::Release,
                _ if is_repaired => AckType::Accept,
                0 => return false,
                1 => return true,
                2 | 3 if self.version >= 2 => AckType::Renew,
                4 => AckType::Release,
                5 => AckType::Reject,
                _ => AckType::Accept,
            };
            acks.entry(queue).or_default().push((offset, kind));
            kind == AckType::Renew
        });
        acks
    }

    async fn fetch(&mut self, wanted: BTreeSet<Queue>, acks: &Acks) -> Option<()> {
        let forgotten = self
            .partitions
            .difference(&wanted)
            .map(|queue| ForgottenTopic {
                topic_id: self.topic_id(*queue),
                partitions: vec![queue.1],
            });
        let mut request = ShareFetchRequest {
            group_id: Some(SHARE_GROUP.to_owned()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epoch,
            max_bytes: 0,
            is_renew_ack: has_renewal(acks),
            topics: self.topics(&wanted, acks),
            forgotten_topics_data: forgotten.collect(),
            ..ShareFetchRequest::default()
        };
        if !request.is_renew_ack {
            request.min_bytes = 1;
            request.max_bytes = sim::pick(&[1, 1 << 20, 1 << 20]);
            request.max_wait_ms = sim::pick(&[0, 500, 500]);
            request.max_records = sim::pick(&[1, 2, 5, 500]);
            request.batch_size = sim::pick(&[1, 500]);
            request.share_acquire_mode = i8::from(self.version >= 2 && sim::one_in(2));
        }
        let sent = self.begin_request(acks);
        let address = (self.broker, BROKER_PORT);
        let Some(response) = self.client.call_port(address, &request, self.version).await else {
            let shares = &mut self.client.world.history.borrow_mut().shares;
            wanted.iter().for_each(|it| shares.saw_lost_fetch(*it));
            return None;
        };
        self.end_request(response.error_code, sent)?;
        self.partitions = wanted;
        let mut unanswered = acks.clone();
        let mut has_failed = false;
        for topic in &response.responses {
            for partition in &topic.partitions {
                let exchange = self.exchange(topic.topic_id, partition.partition_index, sent);
                if let Some(acks) = unanswered.remove(&exchange.queue) {
                    self.add_outcome(&exchange, &acks, partition.acknowledge_error_code);
                }
                if succeeded(partition.error_code, PARTITION_ERRORS).is_none() {
                    self.led.remove(&exchange.queue);
                    has_failed = true;
                }
                self.add_deliveries(&exchange, partition);
            }
        }
        assert!(unanswered.is_empty(), "no outcome for {unanswered:?}");
        if has_failed {
            self.client.world.pause(200).await;
        }
        Some(())
    }

    async fn acknowledge(&mut self, acks: &Acks) -> Option<()> {
        let request = ShareAcknowledgeRequest {
            group_id: Some(SHARE_GROUP.to_owned()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack: has_renewal(acks),
            topics: self.topics(&acks.keys().copied().collect(), acks),
        };
        let sent = self.begin_request(acks);
        let address = (self.broker, BROKER_PORT);
        let response = self
            .client
            .call_port(address, &request, self.version)
            .await?;
        self.end_request(response.error_code, sent)?;
        for topic in &response.responses {
            for partition in &topic.partitions {
                let exchange = self.exchange(topic.topic_id, partition.partition_index, sent);
                self.add_outcome(&exchange, &acks[&exchange.queue], partition.error_code);
            }
        }
        Some(())
    }

    fn begin_request(&self, acks: &Acks) -> Duration {
        let shares = &mut self.client.world.history.borrow_mut().shares;
        for (queue, acks) in acks {
            shares.will_acknowledge(self.number, *queue, acks);
        }
        sim::elapsed()
    }

    fn end_request(&mut self, error_code: i16, sent: Duration) -> Option<()> {
        succeeded(error_code, SESSION_ERRORS)?;
        self.epoch += 1;
        let shares = &self.client.world.history.borrow().shares;
        shares.saw_session(self.number, sent);
        Some(())
    }

    fn add_outcome(&self, exchange: &Exchange, acks: &[(i64, AckType)], code: i16) {
        debug!(?exchange, ?acks, code, "records were acknowledged");
        let outcome = if code == ErrorCode::InvalidRecordState.code() {
            Outcome::NotHeld
        } else if code == ErrorCode::InvalidRequest.code()
            && exchange.epochs.start() < exchange.epochs.end()
        {
            // As in Kafka, a leader that is elected again refuses offsets beyond its own deliveries.
            Outcome::Unknown
        } else {
            succeeded(code, PARTITION_ERRORS).map_or(Outcome::Unknown, |()| Outcome::Confirmed)
        };
        let shares = &mut self.client.world.history.borrow_mut().shares;
        shares.saw_outcome(exchange, acks, outcome);
    }

    fn add_deliveries(&mut self, exchange: &Exchange, response: &ShareFetchPartitionResponse) {
        let mut values = BTreeMap::new();
        for batch in Batches::new(response.records.as_deref().unwrap_or_default()) {
            let batch = batch.unwrap();
            batch.check_crc().unwrap();
            let records = Records::decompress(&batch, u64::MAX).unwrap();
            for record in records.iter().map(Result::unwrap) {
                let offset = batch.header.base_offset + i64::from(record.offset_delta);
                let id = RecordId {
                    producer: batch.header.producer_id,
                    sequence: batch.header.base_sequence + record.offset_delta,
                };
                let value = (id, record.value.unwrap().to_vec());
                values.insert(offset, (!batch.header.is_control()).then_some(value));
            }
        }
        let history = &mut *self.client.world.history.borrow_mut();
        let (topic, index) = exchange.queue;
        for range in &response.acquired_records {
            debug!(?exchange, ?range, "records were acquired");
            for offset in range.first_offset..=range.last_offset {
                let count = range.delivery_count;
                history.shares.saw_delivery(exchange, offset, count);
                // These logs have no gaps, and a client would archive a missing record as one.
                let record = values.get(&offset);
                let record = record.unwrap_or_else(|| panic!("offset {offset} has no record"));
                self.held.insert((exchange.queue, offset), record.is_some());
                match record {
                    Some((id, _)) if topic == TOPIC => {
                        history.partition(index).saw_record(offset, *id);
                    }
                    Some((_, value)) if history.shares.options.is_read_committed => {
                        let number = usize::from_be_bytes(value[..].try_into().unwrap());
                        history.transactions.saw_committed(number, index, offset);
                    }
                    _ => {}
                }
            }
        }
    }

    fn exchange(&self, topic_id: TopicId, index: i32, sent: Duration) -> Exchange {
        let is_meant = |queue: &&Queue| queue.1 == index && self.topic_id(**queue) == topic_id;
        let queue = *QUEUES.iter().find(is_meant).unwrap();
        let image = self.client.world.image();
        let newest = image.topics.topic_by_name(queue.0).unwrap().partitions[&index].leader_epoch;
        Exchange {
            queue,
            session: self.number,
            broker: self.broker,
            sent,
            received: sim::elapsed(),
            epochs: self.leader_epochs[&queue]..=newest.0,
        }
    }

    fn topic_id(&self, (topic, _): Queue) -> TopicId {
        self.client.world.image().topics.topic_id(topic).unwrap()
    }

    fn topics(&self, queues: &BTreeSet<Queue>, acks: &Acks) -> Vec<AcknowledgeTopic> {
        let partition = |queue: &Queue| AcknowledgePartition {
            partition_index: queue.1,
            acknowledgement_batches: acks.get(queue).map_or_else(Vec::new, |it| batches_of(it)),
        };
        let queues = Vec::from_iter(queues.iter().copied());
        let topics = queues.chunk_by(|left, right| left.0 == right.0);
        let topics = topics.map(|queues| AcknowledgeTopic {
            topic_id: self.topic_id(queues[0]),
            partitions: queues.iter().map(partition).collect(),
        });
        topics.collect()
    }
}

fn has_renewal(acks: &Acks) -> bool {
    acks.values().flatten().any(|it| it.1 == AckType::Renew)
}

/// Joins neighbours into a batch, which has one type if that of all its offsets is the same.
fn batches_of(acks: &[(i64, AckType)]) -> Vec<AcknowledgementBatch> {
    let batch = |run: &[(i64, AckType)]| {
        let is_uniform = run.iter().all(|it| it.1 == run[0].1);
        let typed = if is_uniform { &run[..1] } else { run };
        AcknowledgementBatch {
            first_offset: run[0].0,
            last_offset: run[run.len() - 1].0,
            acknowledge_types: typed.iter().map(|it| it.1 as i8).collect(),
        }
    };
    let runs = acks.chunk_by(|left, right| left.0 + 1 == right.0);
    runs.map(batch).collect()
}
