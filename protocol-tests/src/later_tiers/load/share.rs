//! Share consumers of one partition. As Java's consumer does by default, each acquires whole batches
//! and accepts them with its next ShareFetch.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use hdrhistogram::Histogram;
use kafka_protocol::messages::ShareFetchRequest;
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};

use super::batch::Batch;
use super::frames::{TopicIdPartition, i64_at};
use super::paced::{self, PacedLoad};
use super::{LoadTotals, PATIENCE, invalid, latency_histogram, record_latency, tail};
use crate::share::{ACCEPT, new_member_id};
use crate::wire::{Connection, group_id, str_bytes};

/// The wait of a fetch, which the last fetch of each consumer reaches.
const MAX_WAIT_MS: i32 = 100;

/// A load on a group whose start offset is set, and a partition with copies of one batch.
#[derive(Clone, Debug)]
pub struct ShareLoad {
    pub port: u16,
    pub group: String,
    pub target: TopicIdPartition,
    pub batch: Batch,
    pub consumers: usize,
    /// The values of `max.poll.records` and `fetch.max.bytes`.
    pub max_records: i32,
    pub max_bytes: i32,
    /// The records that the partition has or will get.
    pub records: u64,
}

/// Runs until the broker has confirmed the acceptance of all records.
pub fn run(load: &ShareLoad) -> io::Result<LoadTotals> {
    let began = Instant::now();
    let accepted = AtomicU64::new(0);
    let requests = run_consumers(load, || consume(load, &accepted, |_| ()), || Ok(()))?;
    Ok(LoadTotals {
        requests: requests.iter().sum(),
        bytes: load.records / u64::from(load.batch.records) * load.batch.bytes.len() as u64,
        elapsed: began.elapsed(),
    })
}

/// Runs a producer beside the consumers, and returns the latencies from the intended send time of
/// each batch until a consumer has it.
pub fn run_tail(load: &ShareLoad, producer: &PacedLoad) -> io::Result<Histogram<u64>> {
    let epoch = Instant::now();
    let accepted = AtomicU64::new(0);
    let warm_up = producer.warm_up * u64::from(load.batch.records);
    let consumer = || {
        let mut latencies = latency_histogram();
        consume(load, &accepted, |records| {
            let now = epoch.elapsed();
            for batch in records.chunks_exact(load.batch.bytes.len()) {
                if i64_at(batch, 0).cast_unsigned() >= warm_up {
                    let intended = tail::intended_time(&load.batch, batch);
                    record_latency(&mut latencies, now.saturating_sub(intended));
                }
            }
        })?;
        Ok(latencies)
    };
    let produce = || paced::run_with_timestamps(producer, Some(epoch)).map(drop);
    let mut all = latency_histogram();
    for latencies in run_consumers(load, consumer, produce)? {
        all.add(latencies).map_err(invalid)?;
    }
    Ok(all)
}

fn run_consumers<T: Send>(
    load: &ShareLoad,
    consumer: impl Fn() -> io::Result<T> + Sync,
    meanwhile: impl FnOnce() -> io::Result<()>,
) -> io::Result<Vec<T>> {
    thread::scope(|scope| {
        let running = Vec::from_iter((0..load.consumers).map(|_| scope.spawn(&consumer)));
        meanwhile()?;
        let ends = running.into_iter().map(|it| it.join());
        ends.map(|end| end.unwrap_or_else(|_| Err(invalid("a panic"))))
            .collect()
    })
}

/// Passes the bytes of each response to `receive`, and returns the number of responses with records.
fn consume(
    load: &ShareLoad,
    accepted: &AtomicU64,
    mut receive: impl FnMut(&[u8]),
) -> io::Result<u64> {
    let mut connection = Connection::open_to_port(load.port);
    let mut request = first_request(load);
    let mut responses = 0;
    let mut held = 0;
    let mut progress = (0, Instant::now());
    while progress.0 < load.records {
        let response = connection.try_call(1, &request)?;
        let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
        let partition = partitions.next().cloned().unwrap_or_default();
        let codes = [
            response.error_code,
            partition.error_code,
            partition.acknowledge_error_code,
        ];
        if codes != [0; 3] {
            return Err(invalid(format!("error codes {codes:?} for ShareFetch")));
        }
        let records = partition.records.unwrap_or_default();
        receive(&records);
        let total = accepted.fetch_add(held, Ordering::Relaxed) + held;
        if total > progress.0 {
            progress = (total, Instant::now());
        } else if progress.1.elapsed() > PATIENCE {
            return Err(invalid(format!("only {total} records were delivered")));
        }

        let acknowledgements = &mut request.topics[0].partitions[0].acknowledgement_batches;
        acknowledgements.clear();
        held = 0;
        for range in &partition.acquired_records {
            if range.delivery_count != 1 {
                return Err(invalid(format!("a second delivery: {range:?}")));
            }
            held += (range.last_offset - range.first_offset + 1).cast_unsigned();
            let accept = AcknowledgementBatch::default()
                .with_first_offset(range.first_offset)
                .with_last_offset(range.last_offset)
                .with_acknowledge_types(vec![ACCEPT]);
            acknowledgements.push(accept);
        }
        if held / u64::from(load.batch.records) != (records.len() / load.batch.bytes.len()) as u64 {
            return Err(invalid("the batches are not those of the acquired offsets"));
        }
        responses += u64::from(held > 0);
        request.share_session_epoch += 1;
    }
    Ok(responses)
}

fn first_request(load: &ShareLoad) -> ShareFetchRequest {
    let partition = FetchPartition::default().with_partition_index(load.target.partition);
    let topic = FetchTopic::default()
        .with_topic_id(load.target.topic)
        .with_partitions(vec![partition]);
    ShareFetchRequest::default()
        .with_group_id(Some(group_id(&load.group)))
        .with_member_id(Some(str_bytes(&new_member_id())))
        .with_max_wait_ms(MAX_WAIT_MS)
        .with_min_bytes(1)
        .with_max_bytes(load.max_bytes)
        .with_max_records(load.max_records)
        .with_batch_size(load.max_records)
        .with_topics(vec![topic])
}
