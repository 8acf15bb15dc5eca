//! A consumer that reads several partitions in a fetch session, as Java's does, and discards the records.

use std::io::{self, Read, Write};
use std::time::Instant;

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol_tests::load::consume::FetchLoad;
use protocol_tests::load::frames::{FETCH_VERSION, i16_at, i32_at};
use protocol_tests::load::stream::LoadStream;
use protocol_tests::load::{LoadTotals, invalid};
use protocol_tests::wire::frame;

/// The size, the header, the throttle time, the error code and the session id of a response.
const HEAD: usize = 4 + 5 + 4 + 2 + 4;

/// Reads all partitions of one topic, each with `batches` batches, and begins again at their end. Each
/// response has the same number of whole batches of every partition.
pub fn run(load: &FetchLoad, batches: u64) -> io::Result<LoadTotals> {
    let began = Instant::now();
    let mut done = LoadTotals::default();
    let mut stream = LoadStream::open(load.port, load.tls.as_ref())?;
    let records = usize::try_from(load.fetch_bytes).map_err(invalid)?;
    let each = records / load.targets.len();
    let step = (each / load.batch.bytes.len()) as u64;
    let mut request = full_request(load, each.try_into().map_err(invalid)?);
    let mut head = [0; HEAD];
    let mut trash = vec![0; 2 * records];
    while done.bytes < load.bytes {
        let offset = done.requests % (batches / step) * step * u64::from(load.batch.records);
        for partition in &mut request.topics[0].partitions {
            partition.fetch_offset = offset.try_into().map_err(invalid)?;
        }
        stream.write_all(&frame(FETCH_VERSION, 0, &request))?;
        stream.read_exact(&mut head)?;
        let mut left = 4 + usize::try_from(i32_at(&head, 0)).map_err(invalid)? - HEAD;
        request.session_id = i32_at(&head, 15);
        request.session_epoch += 1;
        if i16_at(&head, 13) != 0 || request.session_id == 0 || left < records {
            return Err(invalid("a response lacks its session or some records"));
        }
        while left > 0 {
            match stream.discard(&mut trash[..left.min(2 * records)])? {
                0 => return Err(invalid("the broker closed the connection")),
                taken => left -= taken,
            }
        }
        done.requests += 1;
        done.bytes += records as u64;
    }
    done.elapsed = began.elapsed();
    Ok(done)
}

fn full_request(load: &FetchLoad, partition_bytes: i32) -> FetchRequest {
    let partitions = load.targets.iter().map(|it| {
        FetchPartition::default()
            .with_partition(it.partition)
            .with_partition_max_bytes(partition_bytes)
    });
    let topic = FetchTopic::default()
        .with_topic_id(load.targets[0].topic)
        .with_partitions(partitions.collect());
    FetchRequest::default()
        .with_max_wait_ms(500)
        .with_min_bytes(1)
        .with_session_epoch(0)
        .with_topics(vec![topic])
}
