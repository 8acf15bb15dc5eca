//! Produce requests that each write to many partitions.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};
use std::{io, thread};

use bytes::Bytes;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{MetadataRequest, ProduceRequest, ProduceResponse};
use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::{PRODUCE_VERSION, TopicIdPartition};
use protocol_tests::load::{LoadTotals, invalid};
use protocol_tests::wait::pause;
use protocol_tests::wire::{Connection, frame};

/// The most partitions in a request of [`write_to_each`], which then has about 1 MB like that of a
/// stock client.
const PARTITIONS_MAX: usize = 5000;

/// The time between two attempts to write to a partition.
const BACKOFF: Duration = Duration::from_millis(20);

/// Writes a record with `acks=all` to each partition, and retries after errors until each has
/// acknowledged one. The node at `port` supplies the leaders.
pub fn write_to_each(port: u16, targets: &[TopicIdPartition], limit: Duration) -> io::Result<()> {
    let end = Instant::now() + limit;
    let batch = Batch::new(200, 1);
    let mut pending: HashSet<_> = targets.iter().copied().collect();
    loop {
        let leaders = group_by_leader(port, &pending, limit)?;
        thread::scope(|scope| {
            let write = |(address, targets): (String, Vec<_>)| {
                let batch = &batch;
                scope.spawn(move || write_to_leader(&address, &targets, batch, limit))
            };
            for writer in leaders.into_iter().map(write).collect::<Vec<_>>() {
                for target in writer.join().expect("the load does not panic") {
                    pending.remove(&target);
                }
            }
        });
        if pending.is_empty() {
            return Ok(());
        }
        if Instant::now() > end {
            let count = pending.len();
            return Err(invalid(format!(
                "{count} partitions took no record within {limit:?}"
            )));
        }
        pause(BACKOFF);
    }
}

/// Returns those of the partitions that have a leader, by its address.
fn group_by_leader(
    port: u16,
    targets: &HashSet<TopicIdPartition>,
    limit: Duration,
) -> io::Result<BTreeMap<String, Vec<TopicIdPartition>>> {
    let ids: HashSet<_> = targets.iter().map(|target| target.topic).collect();
    let by_id = MetadataRequestTopic::default().with_name(None);
    let topics = ids.into_iter().map(|id| by_id.clone().with_topic_id(id));
    let request = MetadataRequest::default().with_topics(Some(topics.collect()));
    let mut connection = Connection::try_open(&format!("127.0.0.1:{port}"), limit)?;
    let response = connection.try_call(12, &request)?;
    let mut leaders = BTreeMap::new();
    for broker in &response.brokers {
        let led = response.topics.iter().flat_map(|topic| {
            let rows = topic.partitions.iter();
            let rows = rows.filter(|row| row.leader_id == broker.node_id);
            rows.map(|row| TopicIdPartition {
                topic: topic.topic_id,
                partition: row.partition_index,
            })
        });
        let led: Vec<_> = led.filter(|target| targets.contains(target)).collect();
        if !led.is_empty() {
            leaders.insert(format!("{}:{}", broker.host.as_str(), broker.port), led);
        }
    }
    Ok(leaders)
}

/// Returns the partitions that have acknowledged the batch. The leader may be down.
fn write_to_leader(
    address: &str,
    targets: &[TopicIdPartition],
    batch: &Batch,
    limit: Duration,
) -> Vec<TopicIdPartition> {
    let Ok(mut connection) = Connection::try_open(address, limit) else {
        return Vec::new();
    };
    let responses = targets.chunks(PARTITIONS_MAX).map_while(|targets| {
        let request = produce_request(targets, batch, -1);
        connection.try_call(PRODUCE_VERSION, &request).ok()
    });
    responses.flat_map(|it| acknowledged(&it)).collect()
}

/// Connections that each write to all partitions, with one request in flight.
pub struct ManyClients {
    connections: Vec<Connection>,
    /// The encoded requests, each with its number of partitions.
    requests: Vec<(Vec<u8>, usize)>,
    batch_bytes: u64,
}

impl ManyClients {
    /// Opens the connections. A request has a batch for each of `per_request` partitions.
    pub fn connect(
        port: u16,
        clients: usize,
        targets: &[TopicIdPartition],
        per_request: usize,
        batch: &Batch,
    ) -> Self {
        let open = |_| {
            let mut connection = Connection::open_to_port(port);
            connection.check_api_versions();
            connection
        };
        let encode = |targets: &[_]| {
            let request = produce_request(targets, batch, 1);
            (frame(PRODUCE_VERSION, 0, &request), targets.len())
        };
        Self {
            connections: (0..clients).map(open).collect(),
            requests: targets.chunks(per_request).map(encode).collect(),
            batch_bytes: batch.bytes.len() as u64,
        }
    }

    /// Lets each client write one batch to each partition. Clients begin at different partitions.
    pub fn write(&mut self) -> io::Result<LoadTotals> {
        let began = Instant::now();
        let mut totals = LoadTotals::default();
        for turn in 0..self.requests.len() {
            let requests = self.requests.iter().cycle().skip(turn);
            for (connection, (bytes, _)) in self.connections.iter_mut().zip(requests.clone()) {
                connection.send(bytes)?;
            }
            for (connection, (_, partitions)) in self.connections.iter_mut().zip(requests) {
                let (_, response) = connection.receive_response(PRODUCE_VERSION);
                if acknowledged(&response).len() != *partitions {
                    return Err(invalid("a partition has refused its batch"));
                }
                totals.requests += 1;
                totals.bytes += *partitions as u64 * self.batch_bytes;
            }
        }
        totals.elapsed = began.elapsed();
        Ok(totals)
    }
}

fn produce_request(targets: &[TopicIdPartition], batch: &Batch, acks: i16) -> ProduceRequest {
    let records = Some(Bytes::from(batch.bytes.clone()));
    let data = PartitionProduceData::default().with_records(records);
    let topics = targets.chunk_by(|a, b| a.topic == b.topic).map(|targets| {
        let rows = targets
            .iter()
            .map(|it| data.clone().with_index(it.partition));
        TopicProduceData::default()
            .with_topic_id(targets[0].topic)
            .with_partition_data(rows.collect())
    });
    ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(30_000)
        .with_topic_data(topics.collect())
}

fn acknowledged(response: &ProduceResponse) -> Vec<TopicIdPartition> {
    let rows = response.responses.iter().flat_map(|topic| {
        let rows = topic.partition_responses.iter();
        rows.filter(|row| row.error_code == 0)
            .map(|row| TopicIdPartition {
                topic: topic.topic_id,
                partition: row.index,
            })
    });
    rows.collect()
}
