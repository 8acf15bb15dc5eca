//! The options of Kafka 4.2 to 4.4 are described, checked and applied as by Kafka 4.4.

use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    CreateAclsRequest, CreatePartitionsRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest,
};
use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::built_in_tools::{
    assert_same_output_as_kafkas_tools, run_built_in_steps, sort_lines,
};
use protocol_tests::cluster::{Cluster, Discovery, Roles};
use protocol_tests::recording::{Key, assert_same_as_kafka};
use protocol_tests::stock::{ToolCall, calls, step, step_with_input};
use protocol_tests::timeouts::keep_default_timeouts;
use protocol_tests::tool_comparison::{assert_same_tool_output, prepare_node};
use protocol_tests::tool_steps::{mask, topics};
use protocol_tests::topics::create_request;
use protocol_tests::transcript::Transcript;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, batch, metadata, produce, str_bytes, topic_name};
use protocol_tests::{Broker, BrokerKind, KafkaRelease, skip_unless_barnabas};

const SOURCE: &str = include_str!("newer_options_match_kafka.rs");
const TABLE: &str =
    include_str!("../../../../../src/common/config/testdata/kafka-4.4.0-configs.tsv");

const TOPIC: (i8, &str) = (2, "t");
const BROKER: (i8, &str) = (4, "1");
const GROUP: (i8, &str) = (32, "g");

const SETTINGS: &[(&str, &str)] = &[
    AUTHORIZER,
    ALLOW_EVERYONE,
    ("group.consumer.session.timeout.ms", "50000"),
    ("ssl.enabled.protocols", "TLSv1.3, TLSv1.3"),
];

const CHANGES: &[((i8, &str), &str)] = &[
    (GROUP, "consumer.session.timeout.ms=1"),
    (GROUP, "consumer.assignment.interval.ms=15001"),
    (GROUP, "streams.heartbeat.interval.ms=15001"),
    (GROUP, "streams.num.standby.replicas=3"),
    (GROUP, "streams.num.warmup.replicas=21"),
    (GROUP, "streams.task.offset.interval.ms=1"),
    (GROUP, "streams.assignor.name=other"),
    (GROUP, "streams.assignor.name=sticky"),
    (GROUP, "streams.rack.aware.assignment.tags=a,,b"),
    (GROUP, "streams.initial.rebalance.delay.ms=99999"),
    (TOPIC, "max.decompressed.message.bytes=0"),
    (TOPIC, "cleanup.policy="),
    (TOPIC, "cleanup.policy=delete,delete"),
    (TOPIC, "remote.copy.lag.ms=5"),
];

/// Raises a node of Barnabas to the level with which Kafka 4.4 is formatted.
fn raise_level(broker: &Broker) {
    if broker.kind() == BrokerKind::Barnabas {
        let upgrade = calls("kafka-features", &["upgrade --feature metadata.version=33"]);
        run_built_in_steps(broker, &upgrade)
            .remove(0)
            .expect_success();
    }
}

#[test]
fn newer_options_and_ranges_have_the_effects_of_kafka() {
    keep_default_timeouts();
    KafkaRelease::V4_4.select();
    let key = Key::of_kafka().with_source(SOURCE);
    assert_same_as_kafka("newer_options", key, |kind| {
        let mut broker = prepare_node(kind, SETTINGS);
        broker.restart();
        raise_level(&broker);
        let client = &mut Connection::open(&broker);
        let mut transcript = Transcript::default();
        let limit = [("max.decompressed.message.bytes", "100")];
        client.call(7, &create_request("t", 1, &limit));
        wait_until("the topic has a leader", || {
            client.try_produce("t", b"") == 0
        });
        change_options(client, &mut transcript);
        write_records(client, &mut transcript);
        use_ranges(client, &mut transcript);
        transcript
    });
}

fn change_options(client: &mut Connection, transcript: &mut Transcript) {
    for ((kind, resource), change) in CHANGES {
        let (name, value) = change.split_once('=').unwrap();
        let config = AlterableConfig::default()
            .with_name(str_bytes(name))
            .with_value(Some(str_bytes(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(*kind)
            .with_resource_name(str_bytes(resource))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let result = client.call(1, &request).responses.remove(0);
        transcript.push(
            *change,
            format!("{} {:?}", result.error_code, result.error_message),
        );
    }
    wait_until("the last change is described", || {
        describe(client, TOPIC).contains("remote.copy.lag.ms Some(\"5\")")
    });
    transcript.push("the group", describe(client, GROUP));
    transcript.push("the topic", describe(client, TOPIC));
    transcript.push("the broker", describe(client, BROKER));
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name("t"))
        .with_count(10_002)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(60_000);
    let result = client.call(3, &request).results.remove(0);
    transcript.push(
        "many partitions",
        format!("{} {:?}", result.error_code, result.error_message),
    );
}

/// Describes a resource. Of a broker, only new and changed options count, and of those with
/// addresses and paths only the type.
fn describe(client: &mut Connection, (kind, name): (i8, &str)) -> String {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(str_bytes(name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true);
    let mut text = String::new();
    for option in client.call(4, &request).results.remove(0).configs {
        let name = option.name.as_str();
        if kind == BROKER.0 && !TABLE.contains(&format!("broker\t{name}\t")) {
            continue;
        }
        if name.contains("listener") || name.starts_with("log.dir") {
            text += &format!("{name} type {}\n", option.config_type);
            continue;
        }
        let synonyms = option.synonyms.iter();
        let synonyms = synonyms.map(|it| (it.source, it.name.as_str(), it.value.as_deref()));
        text += &format!(
            "{name} {:?} type {} source {} read-only {} {:?}\n",
            option.value.as_deref(),
            option.config_type,
            option.config_source,
            option.read_only,
            Vec::from_iter(synonyms)
        );
    }
    sort_lines(&text)
}

fn write_records(client: &mut Connection, transcript: &mut Transcript) {
    // A record with a value of 93 bytes has 100 bytes after its length.
    let [fitting, large]: [&[u8]; 2] = [&[0; 93], &[0; 94]];
    for (step, records) in [
        ("a large record without compression", batch(&[large])),
        ("records at the limit", in_zstd_frame(&batch(&[fitting; 3]))),
        ("a large record", in_zstd_frame(&batch(&[fitting, large]))),
    ] {
        let mut request = produce("t", -1, &[]);
        request.topic_data[0].partition_data[0].records = Some(records);
        let response = client.call(9, &request);
        let result = &response.responses[0].partition_responses[0];
        let outcome = (result.error_code, result.base_offset, &result.error_message);
        transcript.push(step, format!("{outcome:?}"));
    }
}

/// Puts the records of a batch into a frame of Zstandard with one raw block.
fn in_zstd_frame(batch: &[u8]) -> Bytes {
    let (header, records) = batch.split_at(61);
    let block = (u32::try_from(records.len()).unwrap() << 3 | 1).to_le_bytes();
    let frame: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd, 0, 0];
    let mut bytes = [header, frame, &block[..3], records].concat();
    let length = u32::try_from(bytes.len() - 12).unwrap();
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[22] |= 4;
    let crc = crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, &bytes[21..]);
    bytes[17..21].copy_from_slice(&u32::try_from(crc).unwrap().to_be_bytes());
    bytes.into()
}

fn use_ranges(client: &mut Connection, transcript: &mut Transcript) {
    let mut count = 0;
    for (rule, host) in [
        ("Allow Write Topic t", "127.0.0.4/30"),
        ("Allow Write Topic t", "127.0.0.0/33"),
        ("Allow Write Topic t", ""),
        ("Allow Write Topic t", "127.9.9.9/8"),
        ("Deny Write Topic t", "::/0"),
        ("Deny Write Topic t", "127.0.0.0/31"),
    ] {
        let (code, message) = create_acl(client, rule, host);
        count += usize::from(code == 0);
        wait_until("the ACL is applied", || acls::count(client) == Ok(count));
        let written = client.try_produce("t", b"");
        transcript.push(
            format!("{rule} from {host}"),
            format!("{code} {message}; a write: {written}"),
        );
    }
}

fn create_acl(client: &mut Connection, rule: &str, host: &str) -> (i16, String) {
    let creation = acl(rule).with_host(str_bytes(host));
    let request = CreateAclsRequest::default().with_creations(vec![creation]);
    let result = client.call(3, &request).results.remove(0);
    (
        result.error_code,
        result.error_message.unwrap_or_default().to_string(),
    )
}

#[test]
fn a_range_is_refused_below_its_level() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(SETTINGS);
    let client = &mut Connection::open(&broker);
    let (code, message) = create_acl(client, "Deny Write Topic t", "10.0.0.0/8");
    assert_eq!((code, acls::count(client)), (35, Ok(0)), "{message}");
}

/// Calls with the newer spellings and sub-commands.
fn newer_calls() -> Vec<ToolCall> {
    let producer = "kafka-console-producer --bootstrap-server {bootstrap} --topic c";
    let keyed = "--reader-property parse.key=true --reader-property key.separator=:";
    let mut steps = vec![
        topics("--create --topic c --config max.decompressed.message.bytes=1000"),
        step("@partitions c 1"),
        step_with_input(
            &format!("{producer} {keyed} --command-property acks=1 --command-config /dev/null"),
            "k:v\n",
        ),
        step(
            "kafka-console-consumer --bootstrap-server {bootstrap} --topic c --partition 0 --offset 0 --max-messages 1 --formatter-property print.key=true --command-property fetch.max.bytes=1 --command-config /dev/null",
        ),
        step(
            "kafka-cluster list-endpoints --bootstrap-server {bootstrap} --command-config /dev/null",
        ),
        step(
            "kafka-leader-election --bootstrap-server {bootstrap} --command-config /dev/null --election-type preferred --topic c --partition 0",
        ),
    ];
    let times = [
        "--topic c",
        "--topic c --time earliest-pending-upload",
        "--topic c --time -6",
        "--time bogus",
    ];
    steps.extend(calls("kafka-get-offsets", &times));
    let deletions = [
        "--topic c --alter --delete-config retention.ms",
        "--topic c --alter --delete-config nothing.known",
    ];
    steps.extend(calls("kafka-configs", &deletions));
    steps
}

#[test]
fn built_in_tools_take_the_newer_spellings_as_kafkas_tools() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let mut steps = newer_calls();
    let both = "--topic c --command-config a --producer.config b";
    steps.extend(calls("kafka-console-producer", &[both]));
    let both = "--topic c --command-property a=b --consumer-property a=b";
    steps.extend(calls("kafka-console-consumer", &[both]));
    steps.push(step(
        "kafka-cluster api-versions --bootstrap-server {bootstrap}",
    ));
    assert_same_output_as_kafkas_tools(
        "built_in_newer_spellings",
        SOURCE,
        Broker::start,
        &steps,
        mask,
    );
}

#[test]
fn controllers_join_the_voters_by_themselves_also_with_a_new_disk() {
    skip_unless_barnabas!();
    let options = [
        ("controller.quorum.auto.join.enable", "true"),
        ("controller.quorum.fetch.max.bytes", "1"),
    ];
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Controller); 3], &options);
    cluster.set_discovery(Discovery::InitialControllers);
    cluster.set_first_voters(&[1]);
    cluster.start_all();
    cluster.wait_until("all are voters", || cluster.voter_ids() == [1, 2, 3]);
    cluster.wait_until_voters_have_the_log();
    let directory_of_third = |cluster: &Cluster| {
        let mut voters = cluster.quorum().current_voters.into_iter();
        voters
            .find(|it| it.replica_id.0 == 3)
            .map(|it| it.replica_directory_id)
    };
    let former = directory_of_third(&cluster);
    cluster.kill(3);
    std::fs::remove_dir_all(cluster.node(3).log_dir()).unwrap();
    cluster.restart(3);
    cluster.wait_until("the new disk is a voter", || {
        ![None, former].contains(&directory_of_third(&cluster))
    });
}

#[test]
fn automatic_topics_get_the_defaults_of_the_controller_from_4_3_on() {
    skip_unless_barnabas!();
    let nodes = [Roles::Controller, Roles::Broker].map(|roles| (BrokerKind::Barnabas, roles));
    let mut cluster = Cluster::prepare(&nodes, &[]);
    cluster.node_mut(1).set_option("num.partitions", "3");
    cluster.start_all();
    let mut client = Connection::open(cluster.node(2));
    let mut partitions_of = |topic: &str| {
        let request = metadata(topic).with_allow_auto_topic_creation(true);
        cluster.wait_for("the topic is created", || {
            Some(client.call(12, &request).topics[0].partitions.len()).filter(|count| *count > 0)
        })
    };
    assert_eq!(partitions_of("before"), 1);
    raise_level(cluster.node(2));
    let mut observer = Connection::open(cluster.node(2));
    cluster.wait_until("the broker knows the level", || {
        describe(&mut observer, (4, "2")).contains("log.dirs type 7")
    });
    assert_eq!(partitions_of("after"), 3);
}

mod release {
    use super::*;

    #[test]
    fn the_tools_of_kafka_4_4_print_the_same_as_with_kafka() {
        keep_default_timeouts();
        KafkaRelease::V4_4.select();
        assert_same_tool_output("tools_of_kafka_4_4", SOURCE, &[], |broker, session| {
            raise_level(broker);
            let others = [
                "kafka-topics --describe --topic c",
                "kafka-configs --describe --all --topic c",
                "kafka-configs --describe --all --group g",
                "kafka-consumer-groups --list",
                "kafka-groups --list",
                "kafka-transactions list",
                "kafka-reassign-partitions --list",
                "kafka-client-metrics --list",
            ];
            let others =
                others.map(|line| step(&line.replacen(' ', " --bootstrap-server {bootstrap} ", 1)));
            let steps = [newer_calls(), others.to_vec()].concat();
            session.run(broker, &steps, |broker, text| {
                sort_lines(&mask(broker, text))
            });
        });
    }
}
