//! Bugs that users of other brokers reported about compaction, deletion and recovery.
//! The expected behaviour is that of Apache Kafka 4.1.2.

use std::fs;
use std::thread;

use bytes::Bytes;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    DescribeProducersRequest, FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use kafka_protocol::records::{Record, RecordBatchDecoder};
use protocol_tests::log_dirs::{compacted_up_to, paths_in, with_suffix};
use protocol_tests::topics::{create_topic, delete_records, set_option};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{
    self, Connection, fetch, group_id, list_offsets, now_ms, str_bytes, topic_name,
};
use protocol_tests::{Broker, BrokerKind};

const OUT_OF_RANGE: i16 = 1;

/// Settings that compact and delete as early as possible.
const EAGER: &[(&str, &str)] = &[
    ("log.cleaner.backoff.ms", "50"),
    ("log.retention.check.interval.ms", "100"),
    ("log.initial.task.delay.ms", "100"),
    ("log.message.timestamp.after.max.ms", "9223372036854775807"),
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
];

/// A record with a key and optionally with a producer id and sequence number.
fn keyed(key: &str, value: Option<&str>, timestamp: i64, producer: Option<(i64, i32)>) -> Record {
    Record {
        producer_id: producer.map_or(-1, |(id, _)| id),
        producer_epoch: if producer.is_some() { 0 } else { -1 },
        sequence: producer.map_or(-1, |(_, sequence)| sequence),
        timestamp,
        key: Some(Bytes::copy_from_slice(key.as_bytes())),
        value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())),
        headers: [(str_bytes("h"), Some(Bytes::copy_from_slice(key.as_bytes())))]
            .into_iter()
            .collect(),
        ..wire::record(0, b"")
    }
}

/// Produces a batch of one record and returns the error code and the offset.
fn send(client: &mut Connection, topic: &str, record: &Record) -> (i16, i64) {
    client.try_produce_batch(topic, wire::encode_batch(std::slice::from_ref(record)))
}

/// The offset, key, value and timestamp of a record.
type StoredRecord = (i64, String, Option<String>, i64);

fn read_all_records(client: &mut Connection, topic: &str, from: i64) -> Vec<StoredRecord> {
    let end = client.end_offset(topic, 0);
    let mut rows = Vec::new();
    let mut offset = from;
    while offset < end {
        let response = client.call(12, &fetch(topic, offset).with_max_wait_ms(100));
        let row = &response.responses[0].partitions[0];
        assert_eq!(row.error_code, 0, "{topic} at {offset}");
        let mut bytes = row.records.clone().unwrap_or_default();
        let mut past = offset;
        let mut rest = &bytes[..];
        // A batch without records also moves the fetch position forward.
        while let Some(header) = rest.get(..61) {
            let field = |at: usize| i32::from_be_bytes(header[at..at + 4].try_into().unwrap());
            let base = i64::from_be_bytes(header[..8].try_into().unwrap());
            past = past.max(base + i64::from(field(23)) + 1);
            rest = rest
                .get(12 + usize::try_from(field(8)).unwrap()..)
                .unwrap_or_default();
        }
        assert!(past > offset, "{topic}: no records from offset {offset} on");
        let text = |bytes: Option<Bytes>| Some(String::from_utf8(bytes?.to_vec()).unwrap());
        let sets = RecordBatchDecoder::decode_all(&mut bytes).unwrap();
        let records = sets.into_iter().flat_map(|set| set.records);
        for record in records.filter(|record| record.offset >= offset) {
            let header = record.headers.values().next().cloned().flatten();
            assert_eq!(header, record.key, "the header belongs to the record");
            let key = text(record.key).unwrap_or_default();
            rows.push((record.offset, key, text(record.value), record.timestamp));
        }
        offset = past;
    }
    rows
}

const COMPACTED: &[(&str, &str)] = &[
    ("cleanup.policy", "compact,delete"),
    ("retention.ms", "-1"),
    ("segment.ms", "1000"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("file.delete.delay.ms", "100"),
];

#[test]
fn compaction_continues_after_records_are_deleted_beyond_the_cleaner_checkpoint() {
    let broker = Broker::start_with(EAGER);
    let mut client = Connection::open(&broker);
    // KAFKA-9826: each record has its own segment, and keys repeat after five records.
    create_topic(&mut client, "trimmed", COMPACTED);
    let lag = "min.compaction.lag.ms";
    set_option(&mut client, "trimmed", lag, "9000000000000");
    let start = now_ms() - 1_000_000;
    for n in 0..20 {
        let key = format!("k{}", n % 5);
        let value = format!("v{n}");
        let record = keyed(&key, Some(&value), start + n * 2000, None);
        assert_eq!(send(&mut client, "trimmed", &record), (0, n));
    }
    assert_eq!(delete_records(&mut client, "trimmed", 10), (0, 10));
    set_option(&mut client, "trimmed", lag, "0");
    broker.wait_until("the topic is compacted", || {
        compacted_up_to(&broker, "trimmed") == 19
    });
    let row = |n: i64| {
        let key = format!("k{}", n % 5);
        let value = format!("v{n}");
        (n, key, Some(value), start + n * 2000)
    };
    // The active segment is not compacted, so its record does not replace the older one.
    let left: Vec<StoredRecord> = [14, 15, 16, 17, 18, 19].map(row).into();
    assert_eq!(read_all_records(&mut client, "trimmed", 10), left);
    let response = client.call(12, &fetch("trimmed", 9));
    assert_eq!(response.responses[0].partitions[0].error_code, OUT_OF_RANGE);

    // KAFKA-12840: the cleanup policy changes while the log has gaps.
    set_option(&mut client, "trimmed", "cleanup.policy", "delete");
    assert_eq!(read_all_records(&mut client, "trimmed", 10), left);
    assert_eq!(delete_records(&mut client, "trimmed", 16), (0, 16));
    assert_eq!(read_all_records(&mut client, "trimmed", 16), left[2..]);
    set_option(&mut client, "trimmed", "retention.ms", "1000");
    broker.wait_until("old segments are deleted", || {
        client.start_offset("trimmed") == 20
    });
    let mut client = Connection::open(&broker);
    set_option(&mut client, "trimmed", "retention.ms", "-1");
    set_option(&mut client, "trimmed", "cleanup.policy", "compact");
    for n in 20..26 {
        let record = keyed("k", Some(&format!("v{n}")), start + n * 2000, None);
        assert_eq!(send(&mut client, "trimmed", &record), (0, n));
    }
    broker.wait_until("the topic is compacted again", || {
        compacted_up_to(&broker, "trimmed") == 25
    });
    let offsets: Vec<i64> = read_all_records(&mut client, "trimmed", 20)
        .iter()
        .map(|row| row.0)
        .collect();
    assert_eq!(offsets, [24, 25]);
}

#[test]
fn records_appended_during_deletion_are_kept() {
    let broker = Broker::start_with(EAGER);
    let mut client = Connection::open(&broker);
    let options = [("segment.bytes", "1048576"), ("file.delete.delay.ms", "1")];
    create_topic(&mut client, "busy", &options);
    // One client deletes all records repeatedly while another appends.
    let kept = thread::scope(|scope| {
        let producer = scope.spawn(|| {
            let mut client = Connection::open(&broker);
            let value = "x".repeat(100_000);
            (0..200).for_each(|n| {
                let record = keyed("k", Some(&value), now_ms(), None);
                assert_eq!(send(&mut client, "busy", &record), (0, n));
            });
        });
        let mut low = 0;
        while !producer.is_finished() {
            let (error_code, now) = delete_records(&mut client, "busy", -1);
            assert!(error_code == 0 && now >= low);
            low = now;
        }
        producer.join().unwrap();
        low
    });
    assert_eq!(client.end_offset("busy", 0), 200);
    let offsets: Vec<i64> = read_all_records(&mut client, "busy", kept)
        .iter()
        .map(|row| row.0)
        .collect();
    assert_eq!(offsets, Vec::from_iter(kept..200));
}

fn commit_offsets(client: &mut Connection, offset: i64, partitions: i32, metadata: &str) {
    let partitions = (0..partitions).map(|index| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(offset)
            .with_committed_leader_epoch(-1)
            .with_committed_metadata(Some(str_bytes(metadata)))
    });
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("committed"))
        .with_partitions(partitions.collect());
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    retry_until_coordinator_is_loaded(|| {
        let response = client.call(8, &request);
        let partitions = response.topics[0].partitions.iter();
        partitions.map(|row| row.error_code).max().unwrap_or(0)
    });
}

/// Repeats a request while the group coordinator is loading or not available yet.
fn retry_until_coordinator_is_loaded(mut send_request: impl FnMut() -> i16) {
    wait_until("the coordinator is loaded", || match send_request() {
        0 => true,
        14..=16 => false,
        code => panic!("error code {code}"),
    });
}

fn committed_offsets(client: &mut Connection) -> Vec<(i32, i64, usize)> {
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(group_id("g"))
        .with_topics(None);
    let request = OffsetFetchRequest::default().with_groups(vec![group]);
    let mut rows = Vec::new();
    retry_until_coordinator_is_loaded(|| {
        let group = client.call(8, &request).groups.remove(0);
        let actual = group.topics.into_iter().flat_map(|topic| topic.partitions);
        rows = actual
            .map(|row| {
                let metadata = row.metadata.map_or(0, |text| text.len());
                (row.partition_index, row.committed_offset, metadata)
            })
            .collect();
        rows.sort_unstable();
        group.error_code
    });
    rows
}

#[test]
fn a_group_coordinator_loads_large_and_compacted_offsets() {
    let mut broker = Broker::prepare(EAGER);
    broker.set_option("offsets.topic.segment.bytes", "1048576");
    broker.restart();
    let mut client = Connection::open(&broker);
    client.create_topic("committed", 1000);
    let find = FindCoordinatorRequest::default().with_key(str_bytes("g"));
    retry_until_coordinator_is_loaded(|| client.call(2, &find).error_code);
    // KAFKA-9065: each request commits 3 MB of offsets, so that segments are closed and compacted.
    let metadata = "m".repeat(3000);
    for offset in 1..=4 {
        commit_offsets(&mut client, offset, 1000, &metadata);
    }
    commit_offsets(&mut client, 5, 10, "");
    broker.wait_until("the offsets are compacted", || {
        compacted_up_to(&broker, "__consumer_offsets") > 2000
    });
    let mut wanted: Vec<_> = (0..1000).map(|index| (index, 4, 3000)).collect();
    wanted[..10].iter_mut().for_each(|row| {
        row.1 = 5;
        row.2 = 0;
    });
    assert_eq!(committed_offsets(&mut client), wanted);
    broker.kill();
    broker.restart();
    assert_eq!(committed_offsets(&mut Connection::open(&broker)), wanted);
}

#[test]
fn lost_and_corrupt_index_and_snapshot_files_are_rebuilt() {
    let mut broker = Broker::prepare(EAGER);
    broker.restart();
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "left", &[("segment.ms", "1000")]);
    let start = now_ms() - 100_000;
    for n in 0..30 {
        let sequence = i32::try_from(n).unwrap();
        let value = format!("v{n}");
        let record = keyed("k", Some(&value), start + n * 2000, Some((77, sequence)));
        assert_eq!(send(&mut client, "left", &record), (0, n));
    }
    let rows = read_all_records(&mut client, "left", 0);
    let by_time = |client: &mut Connection| -> Vec<i64> {
        let times = (0..30).map(|n| start + n * 2000 - 1);
        let ask = |at| client.call(7, &list_offsets("left", 0, at)).topics[0].partitions[0].offset;
        times.map(ask).collect()
    };
    let found = by_time(&mut client);
    assert_eq!(found, Vec::from_iter(0..30));
    let directory = broker.log_dir().join("left-0");
    // Index and snapshot files are missing or corrupt. The last batch is sent again.
    for round in 0..9 {
        let ending = [".index", ".timeindex", ".snapshot"][round % 3];
        broker.kill();
        for path in with_suffix(paths_in(&directory), ending) {
            match round / 3 {
                0 => fs::remove_file(path).unwrap(),
                1 => fs::write(path, [0; 200]).unwrap(),
                _ => fs::write(path, [0; 7]).unwrap(),
            }
        }
        broker.restart();
        let mut client = Connection::open(&broker);
        client.end_offset("left", 0);
        let last = keyed("k", Some("v29"), start + 29 * 2000, Some((77, 29)));
        assert_eq!(
            send(&mut client, "left", &last),
            (0, 29),
            "{ending} {round}"
        );
        assert_eq!(client.end_offset("left", 0), 30);
        let found_rows = read_all_records(&mut client, "left", 0);
        assert_eq!(found_rows, rows, "{ending} {round}");
        assert_eq!(by_time(&mut client), found, "{ending} {round}");
        let gap = keyed("k", Some("gap"), now_ms(), Some((77, 31)));
        assert_eq!(send(&mut client, "left", &gap).0, 45, "{ending} {round}");
    }
    if broker.kind() == BrokerKind::Barnabas {
        broker.stop();
    }
}

fn active_producer_count(client: &mut Connection, topic: &str) -> usize {
    let topic = TopicRequest::default()
        .with_name(topic_name(topic))
        .with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let response = client.call(0, &request);
    let partition = &response.topics[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    partition.active_producers.len()
}

/// The topic gets no other record meanwhile, so the producer must expire without an append.
#[test]
fn an_idle_producer_id_expires() {
    let broker = Broker::start_with(&[
        ("producer.id.expiration.ms", "1000"),
        ("producer.id.expiration.check.interval.ms", "100"),
    ]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "silent", &[]);
    let record = |sequence| keyed("k", Some("v"), now_ms(), Some((7, sequence)));
    assert_eq!(send(&mut client, "silent", &record(0)).0, 0);
    broker.wait_until("the producer is forgotten", || {
        active_producer_count(&mut client, "silent") == 0
    });
    assert_eq!(send(&mut client, "silent", &record(500)), (0, 1));
}
