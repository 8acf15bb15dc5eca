//! The same requests to a tiered topic get the same responses as from Kafka 4.4 with the remote store
//! of its own tests, and both keep the same list of segments.

use std::path::PathBuf;

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    BrokerId, FetchRequest, IncrementalAlterConfigsRequest, ListOffsetsResponse,
};
use kafka_protocol::records::{Record, RecordBatchDecoder};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::utf8;
use protocol_tests::recording::{Key, assert_same_as_kafka};
use protocol_tests::stock::mask_after;
use protocol_tests::tools::{run_dump_log, tools_dir};
use protocol_tests::topics::{TOPIC, create_request, delete_records};
use protocol_tests::transcript::Transcript;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{
    Connection, encode_batch, fetch, frame, list_offsets, produce, record, str_bytes,
};
use protocol_tests::{BrokerKind, KafkaRelease};
use uuid::Uuid;

use crate::remote_s3::topic::{EARLIEST_LOCAL, LATEST_TIERED, SMALL, TIERED};

const SOURCE: &str = include_str!("tiered_topics_match_kafka.rs");

const LIST_PARTITIONS: u32 = 7;
const OPTIONS: &[(&str, &str)] = &[
    ("remote.log.storage.system.enable", "true"),
    ("remote.log.metadata.manager.listener.name", "PLAINTEXT"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "7"),
    (
        "rlmm.config.remote.log.metadata.topic.replication.factor",
        "2",
    ),
    ("rlmm.config.remote.log.metadata.topic.min.isr", "2"),
    ("remote.log.manager.task.interval.ms", "200"),
    ("remote.fetch.max.wait.ms", "60000"),
    ("log.retention.check.interval.ms", "200"),
    ("log.initial.task.delay.ms", "100"),
    ("log.retention.ms", "-1"),
];

/// The first timestamp. Each further record is 10 ms later.
const TIME: i64 = 1_700_000_000_000;

#[test]
fn responses_and_the_list_of_segments_are_the_same() {
    KafkaRelease::V4_4.select();
    let key = Key::of_kafka().with_source(SOURCE);
    assert_same_as_kafka("tiered_topics", key, |kind| {
        let cluster = start(kind);
        let mut client = cluster.connect(1);
        let mut steps = Transcript::default();
        cluster.create_topic_on(SMALL.name, &[&[1, 2]], &SMALL.options(&TIERED));
        look_up(
            &mut client,
            &mut steps,
            "empty",
            &[-1, -2, -3, -4, -5, -6, TIME],
        );

        for offset in 0..35 {
            write(&mut client, (SMALL.name, 0), offset, SMALL.value(offset));
        }
        SMALL.wait_for_local_start(&mut client, 30);
        // The largest timestamp is local. For a remote one, Kafka's response to -3 is wrong.
        let times = [0, 1, 90, 91, 155, 290, 291, 340, 341].map(|it| TIME + it);
        let lookups = [&[-1, -2, -3, -4, -5, -6, 0][..], &times].concat();
        look_up(&mut client, &mut steps, "tiered", &lookups);
        read(
            &mut client,
            &mut steps,
            "tiered",
            &[0, 9, 10, 15, 29, 30, 36],
        );
        dump_list(&cluster, &mut steps);

        for offset in [15, 36, 32] {
            let deleted = delete_records(&mut client, SMALL.name, offset);
            let state = format!("deleted below {offset}");
            steps.push(&state, format!("{deleted:?}"));
            if deleted.0 != 0 {
                continue;
            }
            // What -5 returns without any remote segment depends on the time of the request.
            let lookups = lookups
                .iter()
                .filter(|it| offset < 30 || **it != LATEST_TIERED);
            look_up(
                &mut client,
                &mut steps,
                &state,
                &Vec::from_iter(lookups.copied()),
            );
            read(&mut client, &mut steps, &state, &[0, offset - 1, offset]);
        }
        try_options(&mut client, &mut steps);
        steps
    });
}

fn start(kind: BrokerKind) -> Cluster {
    let mut cluster = Cluster::prepare(&[(kind, Roles::Both), (kind, Roles::Broker)], OPTIONS);
    let store = cluster.node(1).directory().join("store");
    for id in cluster.ids() {
        let node = cluster.node_mut(id);
        if kind == BrokerKind::Barnabas {
            node.set_option(
                "remote.log.storage.url",
                &format!("file://{}", utf8(&store)),
            );
            continue;
        }
        let jars = tools_dir().join("storage-plugin-4.4/*");
        let class = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage";
        node.set_option("remote.log.storage.manager.class.path", utf8(&jars));
        node.set_option("remote.log.storage.manager.class.name", class);
        node.set_option("rsm.config.dir", utf8(&store));
    }
    cluster.start_all();
    cluster
}

fn write(client: &mut Connection, (topic, index): (&str, i32), offset: i64, value: Vec<u8>) {
    let record = Record {
        timestamp: TIME + 10 * offset,
        value: Some(value.into()),
        ..record(0, b"")
    };
    let mut request = produce(topic, -1, &[]);
    let partition = &mut request.topic_data[0].partition_data[0];
    partition.index = index;
    partition.records = Some(encode_batch(&[record]));
    let response = client.call(9, &request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

fn look_up(client: &mut Connection, steps: &mut Transcript, state: &str, times: &[i64]) {
    for time in times {
        let request = list_offsets(SMALL.name, 0, *time).with_timeout_ms(60_000);
        // Version 11 has the fields of version 10.
        let mut bytes = frame(10, 0, &request);
        bytes[7] = 11;
        client.send(&bytes).unwrap();
        let (_, response) = client.receive_response::<ListOffsetsResponse>(10);
        let row = &response.topics[0].partitions[0];
        let found = format!(
            "error {}, offset {}, timestamp {}, epoch {}",
            row.error_code, row.offset, row.timestamp, row.leader_epoch
        );
        steps.push(format!("{state}: ListOffsets {time}"), found);
    }
}

fn read(client: &mut Connection, steps: &mut Transcript, state: &str, offsets: &[i64]) {
    let local_start = SMALL.look_up(client, EARLIEST_LOCAL).offset;
    for offset in offsets {
        let mut request = fetch(SMALL.name, *offset).with_max_wait_ms(60_000);
        // One batch, because the number of further ones is up to the broker.
        request.topics[0].partitions[0].partition_max_bytes = 1;
        steps.push(
            format!("{state}: Fetch {offset}"),
            describe_fetch(client, &request),
        );
        // A fetch that succeeded would move the position of the real follower.
        if *offset < local_start {
            request.replica_id = BrokerId(2);
            let step = format!("{state}: Fetch {offset} of a follower");
            steps.push(step, describe_fetch(client, &request));
        }
    }
}

fn describe_fetch(client: &mut Connection, request: &FetchRequest) -> String {
    let row = client.call(12, request).responses[0].partitions.remove(0);
    let mut batches = row.records.unwrap_or_default();
    SMALL.check(
        request.topics[0].partitions[0].fetch_offset,
        batches.clone(),
    );
    let sets = RecordBatchDecoder::decode_all(&mut batches).unwrap();
    let records = sets.iter().flat_map(|it| &it.records);
    let records: Vec<_> = records.map(|it| (it.offset, it.timestamp)).collect();
    format!(
        "error {}, high watermark {}, last stable {}, log start {}, records {records:?}",
        row.error_code, row.high_watermark, row.last_stable_offset, row.log_start_offset
    )
}

/// Adds what Kafka's tool prints for the list, and checks the partition of each of its records.
fn dump_list(cluster: &Cluster, steps: &mut Transcript) {
    let spread = cluster.create_topic_on("spread", &[&[1][..]; 5], &SMALL.options(&TIERED));
    let mut client = cluster.connect(1);
    for index in 0..5 {
        for offset in 0..2 {
            write(&mut client, ("spread", index), offset, vec![0; 600_000]);
        }
    }
    for index in 0..5 {
        wait_until("a segment is listed", || {
            let response = client.call(9, &list_offsets("spread", index, LATEST_TIERED));
            response.topics[0].partitions[0].offset == 0
        });
    }
    let file = |index: u32| -> PathBuf {
        let name = format!("__remote_log_metadata-{index}/{:020}.log", 0);
        cluster.node(1).log_dir().join(name)
    };
    // Barnabas creates the files of a partition with its first record.
    let files = (0..LIST_PARTITIONS).map(file).filter(|it| it.exists());
    let files: Vec<_> = files.collect();
    let dump = run_dump_log(&["--remote-log-metadata-decoder"], &files);
    let tiered = client.topic_id_and_partition_count(SMALL.name).0;
    let partitions = (0..5).map(|index| ("spread", spread, index));
    for (topic, id, index) in partitions.chain([(SMALL.name, tiered, 0)]) {
        let name = format!(":{topic}-{index},");
        let file = file(list_partition_of(id, index));
        let of_file = dump
            .split("Dumping ")
            .filter(|it| it.starts_with(utf8(&file)));
        let lines = of_file.flat_map(str::lines);
        let records = lines.filter_map(|it| Some(it.split_once("payload: ")?.1));
        let records: Vec<_> = records.filter(|it| it.contains(&name)).collect();
        assert!(records.len() >= 2, "{name} is misplaced: {dump}");
        assert_eq!(records.len(), dump.matches(&name).count(), "{dump}");
        let labels = ["topicIdPartition=", " id=", "eventTimestampMs="];
        let masked = records.iter().map(|record| {
            let masked = labels
                .iter()
                .fold((*record).to_owned(), |it, label| mask_after(&it, label));
            // The custom metadata belongs to the plug-in.
            let (before, rest) = masked.split_once("customMetadata=").unwrap();
            format!("{before}{}", &rest[rest.find("state=").unwrap()..])
        });
        let step = format!("the records of {topic}-{index}");
        steps.push(step, masked.collect::<Vec<_>>().join("\n"));
    }
}

/// RemoteLogMetadataTopicPartitioner. The records of both brokers must be where this function says.
fn list_partition_of(topic: Uuid, index: i32) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let (high, low) = topic.as_u64_pair();
    let fold = |half: u64| u32::try_from((half ^ (half >> 32)) & 0xffff_ffff).unwrap();
    let fields = [fold(low), fold(high), index.cast_unsigned()];
    let java_hash = fields
        .iter()
        .fold(1_u32, |hash, it| hash.wrapping_mul(31).wrapping_add(*it));
    // Murmur2 of four bytes.
    let word = java_hash.swap_bytes().wrapping_mul(M);
    let hash = (0x9747_b28c_u32 ^ 4).wrapping_mul(M) ^ (word ^ (word >> 24)).wrapping_mul(M);
    let hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    let positive = (hash ^ (hash >> 15)) & 0x7fff_ffff;
    positive % LIST_PARTITIONS
}

fn try_options(client: &mut Connection, steps: &mut Transcript) {
    for line in [
        "cleanup.policy=compact",
        "cleanup.policy=compact,delete",
        "cleanup.policy=",
        "retention.ms=1000 local.retention.ms=1001",
        "retention.ms=1000 local.retention.ms=-1",
        "retention.ms=1000 local.retention.ms=1000",
        "retention.bytes=1000 local.retention.bytes=1001",
        "retention.bytes=1000 local.retention.bytes=-1",
        "local.retention.ms=-3",
        "local.retention.ms=1000 remote.copy.lag.ms=1001",
        "local.retention.bytes=1000 remote.copy.lag.bytes=1001",
        "remote.log.copy.disable=true local.retention.bytes=5 retention.bytes=10",
        "remote.log.copy.disable=true local.retention.bytes=-2 local.retention.ms=5 retention.ms=10",
        "remote.log.copy.disable=true local.retention.bytes=-2",
        "remote.storage.enable=false",
        "remote.storage.enable=false remote.log.delete.on.disable=true",
    ] {
        let options = line.split(' ').map(|it| it.split_once('=').unwrap());
        let mut of_new_topic: Vec<_> = options.clone().collect();
        if !line.contains(TIERED[0].0) {
            of_new_topic.push(TIERED[0]);
        }
        let request = create_request("new", 1, &of_new_topic).with_validate_only(true);
        let row = client.call(7, &request).topics.remove(0);
        let outcome = format!("{} {:?}", row.error_code, row.error_message.as_deref());
        steps.push(format!("CreateTopics {line}"), outcome);

        let changes = options.map(|(name, value)| {
            AlterableConfig::default()
                .with_name(str_bytes(name))
                .with_value(Some(str_bytes(value)))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(str_bytes(SMALL.name))
            .with_configs(changes.collect());
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource])
            .with_validate_only(true);
        let row = client.call(1, &request).responses.remove(0);
        let outcome = format!("{} {:?}", row.error_code, row.error_message.as_deref());
        steps.push(format!("IncrementalAlterConfigs {line}"), outcome);
    }
}
