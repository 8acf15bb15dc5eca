//! More readers than the cache has chunks for.

use std::fs;

use kafka_protocol::records::RecordBatchDecoder;
use protocol_tests::log_dirs::{paths_in, with_suffix};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::wire::{Connection, fetch};
use protocol_tests::{Broker, skip_unless_barnabas};

use super::{create_wide_topic, prepare_with_store, start_with_store, store, tier_wide_topic};

const CACHE_BYTES: &str = "remote.log.index.file.cache.total.size.bytes";

#[test]
fn readers_of_8_partitions_with_a_small_cache() {
    skip_unless_barnabas!();
    assert_records_are_downloaded_once(8, 100_000, &[(CACHE_BYTES, "5000000")]);
}

fn assert_records_are_downloaded_once(
    partitions: i32,
    value_bytes: usize,
    options: &[(&str, &str)],
) {
    let mut broker = prepare_with_store(options);
    let endpoint = MetricsEndpoint::enable(&mut broker);
    broker.restart();
    create_wide_topic(&broker, partitions, 2, value_bytes);
    tier_wide_topic(&broker, partitions, 2);
    let mut client = Connection::open(&broker);
    // A consumer's first request names all its partitions. They then advance in step.
    let mut request = fetch("t", 0).with_max_wait_ms(0);
    let first = request.topics[0].partitions.remove(0);
    request.topics[0]
        .partitions
        .extend((0..partitions).map(|it| first.clone().with_partition(it)));
    client.call(12, &request);
    for offset in 0..20 {
        for index in 0..partitions {
            let value = read(&broker, &mut client, index, offset);
            assert!(value == Ok(vec![offset; value_bytes]), "{index}, {offset}");
        }
    }
    let bytes = endpoint
        .scrape()
        .value("kafka_server_brokertopicmetrics_remotefetchbytes_total");
    let ratio = bytes / f64::from(partitions) / (20 * value_bytes) as f64;
    println!("{ratio:.3} times the bytes were downloaded");
    assert!(ratio <= 1.2);
}

#[test]
fn a_part_of_a_chunk_is_verified_like_a_whole_one() {
    skip_unless_barnabas!();
    // The base offset, the length, the leader epoch, the format and a value of the first batch.
    let positions = [7, 9, 15, 16, 5000];
    let broker = start_with_store(&[(CACHE_BYTES, "1")]);
    create_wide_topic(&broker, 6, 1, 100_000);
    tier_wide_topic(&broker, 6, 1);
    let mut client = Connection::open(&broker);
    let mut folders = paths_in(&store(&broker));
    folders.retain(|it| !it.ends_with("barnabas"));
    for (index, position) in (0..).zip(positions) {
        let object = &with_suffix(paths_in(&folders[0].join(format!("{index}"))), ".log")[0];
        let mut bytes = fs::read(object).unwrap();
        bytes[position] ^= 3;
        fs::write(object, bytes).unwrap();
        assert_eq!(read(&broker, &mut client, index, 0).err(), Some(-1));
    }
    // Reads that begin in the middle of a chunk.
    for offset in [4, 7, 2, 9] {
        assert!(read(&broker, &mut client, 5, offset) == Ok(vec![offset; 100_000]));
    }
}

/// Returns the value at an offset, or the error code.
fn read(broker: &Broker, client: &mut Connection, index: i32, offset: u8) -> Result<Vec<u8>, i16> {
    let mut request = fetch("t", offset.into())
        .with_max_bytes(1)
        .with_max_wait_ms(50);
    request.topics[0].partitions[0].partition = index;
    let mut result = None;
    broker.wait_until("a record or an error arrives", || {
        let row = client.call(12, &request).responses[0].partitions.remove(0);
        let batches = RecordBatchDecoder::decode_all(&mut row.records.unwrap_or_default()).unwrap();
        result = match row.error_code {
            0 => batches
                .first()
                .map(|it| Ok(it.records[0].value.clone().unwrap().into())),
            code => Some(Err(code)),
        };
        result.is_some()
    });
    result.unwrap()
}

#[cfg(feature = "later-tiers")]
mod release_alone {
    use super::*;

    #[test]
    fn readers_of_400_partitions_with_the_default_cache() {
        skip_unless_barnabas!();
        let rounds = ("remote.log.manager.task.interval.ms", "1000");
        assert_records_are_downloaded_once(400, 400_000, &[rounds]);
    }
}
