//! An idempotent producer with five batches under way, which reacts to errors as a stock library does.
//! It is judged by what its application is told: each delivered record is in the log once, in order.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use bytes::{Buf, BufMut, BytesMut};
use kafka_protocol::messages::ProduceRequest;
use tokio::io::AsyncWriteExt;

use super::client::{Client, VERSION_WITH_NAMES};
use super::node::BROKER_PORT;
use super::producer::{PRODUCE_ERRORS, new_producer_id, produce_request};
use super::stored::StoredLog;
use super::world::World;
use barnabas_base::logging::debug;
use barnabas_client::encoding::{decode_response, encode_request};
use barnabas_os::net::TcpStream;
use barnabas_os::{clock, net, sim};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::record::Records;

const LOGGER: &str = "barnabas::sim::pipelined_producer";

/// `max.in.flight.requests.per.connection`
const WINDOW: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    /// After an error or a change of leader, it sends nothing until it has all responses. It takes
    /// the success of a batch for that of all earlier ones, and renumbers them after a gap.
    Librdkafka,
    /// Java's producer sends new batches to a new leader at once, and repeats failed ones one at a
    /// time.
    Java,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    New,
    UnderWay,
    Failed,
    Delivered,
}

/// A producer for partition 0 of a topic. Each batch has one record, whose value is its number.
pub(super) struct PipelinedProducer {
    /// The size of the key in every third batch. A full disk may take the smaller ones behind it.
    pub(super) large_key_bytes: usize,
    world: Rc<World>,
    library: Library,
    topic: String,
    id: i64,
    epoch: i16,
    /// The number of the batch with sequence 0 in this epoch.
    first_of_epoch: usize,
    needs_new_epoch: bool,
    is_draining: bool,
    leader: Option<i32>,
    batches: Vec<State>,
    connections: BTreeMap<i32, Pipeline>,
}

/// A connection with several Produce requests under way.
pub(super) struct Pipeline {
    stream: TcpStream,
    received: BytesMut,
    under_way: VecDeque<usize>,
}

impl PipelinedProducer {
    /// Gets a producer id, and connects to all brokers.
    pub(super) async fn start(client: &mut Client, library: Library, topic: &str) -> Self {
        let world = client.world.clone();
        let mut connections = BTreeMap::new();
        for broker in world.cluster.brokers() {
            connections.insert(broker, Pipeline::open(client, broker).await);
        }
        Self {
            large_key_bytes: 0,
            world,
            library,
            topic: topic.to_owned(),
            id: client.retry(new_producer_id).await,
            epoch: 0,
            first_of_epoch: 0,
            needs_new_epoch: false,
            is_draining: false,
            leader: None,
            batches: Vec::new(),
            connections,
        }
    }

    /// Sends more records, and returns when all are reported as delivered.
    pub(super) async fn deliver(&mut self, count: usize) {
        self.batches.extend(vec![State::New; count]);
        while self.first_open().is_some() {
            self.look_for_leader();
            if let (Some(leader), Some(number)) = (self.leader, self.next_batch()) {
                self.send(leader, number).await;
            }
            clock::sleep(sim::millis(1..=12)).await;
            let responses = self
                .connections
                .values_mut()
                .flat_map(Pipeline::take_responses);
            for (number, code) in Vec::from_iter(responses) {
                self.react(number, code);
            }
        }
    }

    /// Sends one record to this leader, and leaves its response to [`Self::deliver`].
    pub(super) async fn begin_delivery(&mut self, leader: i32) {
        self.leader = Some(leader);
        self.batches.push(State::New);
        self.send(leader, self.batches.len() - 1).await;
    }

    /// Compares the delivered records with the log of the leader.
    pub(super) fn check(&self, log: &StoredLog) {
        let batches = log.values().map(|bytes| Batch::parse(bytes).unwrap());
        let own = batches.filter(|it| it.header.producer_id == self.id);
        let stored = Vec::from_iter(own.map(|batch| {
            let records = Records::decompress(&batch, u64::MAX).unwrap();
            let value = records.iter().next().unwrap().unwrap().value.unwrap();
            usize::from_be_bytes(value.try_into().unwrap())
        }));
        let library = self.library;
        let topic = &self.topic;
        let count = self.batches.len();
        assert!(
            stored.iter().copied().eq(0..count),
            "{library:?} reported {count} records as delivered, but {topic} has {stored:?}"
        );
    }

    fn first_open(&self) -> Option<usize> {
        self.batches.iter().position(|it| *it != State::Delivered)
    }

    /// A client may learn of a leader before that broker does, or much later.
    fn look_for_leader(&mut self) {
        let newest = self
            .world
            .image()
            .partition(&self.topic, 0)
            .map(|it| it.leader.0)
            .filter(|id| *id >= 0);
        if newest != self.leader && sim::one_in(2) {
            self.leader = newest;
            self.is_draining |= self.library == Library::Librdkafka;
        }
    }

    fn next_batch(&mut self) -> Option<usize> {
        let first = self.first_open()?;
        if self.is_draining && self.batches.contains(&State::UnderWay) {
            return None;
        }
        self.is_draining = false;
        if std::mem::take(&mut self.needs_new_epoch) {
            self.epoch += 1;
            self.first_of_epoch = first;
        }
        let next = self
            .batches
            .iter()
            .position(|it| matches!(it, State::New | State::Failed))?;
        let goes_alone = self.library == Library::Java && self.batches[next] == State::Failed;
        (next < first + if goes_alone { 1 } else { WINDOW }).then_some(next)
    }

    async fn send(&mut self, leader: i32, number: usize) {
        let sequence = i32::try_from(number - self.first_of_epoch).unwrap();
        let mut batch = BatchBuilder::new(0).producer(self.id, self.epoch, sequence);
        let key = number
            .is_multiple_of(3)
            .then(|| vec![0; self.large_key_bytes]);
        batch.append(
            clock::wall_ms(),
            key.as_deref(),
            Some(&number.to_be_bytes()),
            &[],
        );
        let request = produce_request(&self.topic, 0, batch).with_acks(-1);
        debug!(producer = self.id, number, leader, "a batch is sent");
        let pipeline = self.connections.get_mut(&leader).unwrap();
        pipeline.send(number, &request).await;
        self.batches[number] = State::UnderWay;
    }

    fn react(&mut self, number: usize, code: ErrorCode) {
        debug!(
            producer = self.id,
            number,
            ?code,
            "a batch has its response"
        );
        let is_librdkafka = self.library == Library::Librdkafka;
        if code == ErrorCode::None {
            let first = if is_librdkafka { 0 } else { number };
            return self.batches[first..=number].fill(State::Delivered);
        }
        assert!(PRODUCE_ERRORS.contains(&code), "a producer got {code:?}");
        if code == ErrorCode::OutOfOrderSequenceNumber {
            // librdkafka ends with a fatal error, and Java repeats the batch until it expires.
            assert_ne!(
                self.first_open(),
                Some(number),
                "{:?} cannot store its oldest batch in {}",
                self.library,
                self.topic
            );
            self.needs_new_epoch |= is_librdkafka;
        }
        self.is_draining |= is_librdkafka;
        self.batches[number] = State::Failed;
    }
}

impl Pipeline {
    pub(super) async fn open(client: &mut Client, broker: i32) -> Self {
        let host = client.world.cluster.node(broker).host.ip().to_string();
        let connect = async |_: &mut Client| net::connect(&host, BROKER_PORT).await.ok();
        Self {
            stream: client.retry(connect).await,
            received: BytesMut::new(),
            under_way: VecDeque::new(),
        }
    }

    /// Sends the request for the batch with this number.
    pub(super) async fn send(&mut self, number: usize, request: &ProduceRequest) {
        let mut body = BytesMut::new();
        let mut frame = Vec::new();
        encode_request(request, VERSION_WITH_NAMES, 0, None, &mut body).unwrap();
        frame.put_u32(body.len().try_into().unwrap());
        frame.put(body);
        self.stream.write_all(&frame).await.unwrap();
        self.under_way.push_back(number);
    }

    /// The batches whose responses have arrived, with their results.
    pub(super) fn take_responses(&mut self) -> Vec<(usize, ErrorCode)> {
        let mut buffer = [0; 1024];
        let mut responses = Vec::new();
        while let Ok(count @ 1..) = self.stream.try_read(&mut buffer) {
            self.received.put(&buffer[..count]);
        }
        while let Some((size, rest)) = self.received.split_first_chunk()
            && rest.len() >= u32::from_be_bytes(*size) as usize
        {
            let size = self.received.get_u32() as usize;
            let frame = self.received.split_to(size).freeze();
            let response = decode_response::<ProduceRequest>(frame, VERSION_WITH_NAMES, 0).unwrap();
            let code =
                ErrorCode::from_code(response.responses[0].partition_responses[0].error_code);
            responses.push((self.under_way.pop_front().unwrap(), code.unwrap()));
        }
        responses
    }
}
