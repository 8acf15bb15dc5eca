//! The share coordinator, with the raw requests of other brokers.

use std::fmt::Write as _;

use bytes::Buf;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    DeleteShareGroupStateRequest, DescribeConfigsRequest, FindCoordinatorRequest,
    IncrementalAlterConfigsRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, UpdateFeaturesRequest, WriteShareGroupStateRequest,
    delete_share_group_state_request as delete, initialize_share_group_state_request as initialize,
    read_share_group_state_request as read, read_share_group_state_summary_request as summary,
    write_share_group_state_request as write,
};
use kafka_protocol::protocol::{Encodable, Request};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::log_dirs::{names_in, utf8};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::recording::{Key, assert_same_as_kafka, functions_in};
use protocol_tests::share::{SHARE, set_group_options};
use protocol_tests::stock::mask_after;
use protocol_tests::timeouts::keep_default_timeouts;
use protocol_tests::tool_comparison::prepare_node;
use protocol_tests::topics::{delete_topic, set_option};
use protocol_tests::transactions::find_coordinator;
use protocol_tests::transcript::Transcript;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, api_versions, raw_frame, str_bytes};
use protocol_tests::{Broker, BrokerKind, KafkaRelease, skip_unless_barnabas};
use uuid::Uuid;

const STATE_TOPIC: &str = "__share_group_state";
const ONE_PARTITION: (&str, &str) = ("share.coordinator.state.topic.num.partitions", "1");
const QUICK_PRUNING: [(&str, &str); 3] = [
    ONE_PARTITION,
    ("share.coordinator.state.topic.prune.interval.ms", "50"),
    (
        "share.coordinator.cold.partition.snapshot.interval.ms",
        "50",
    ),
];

/// The first and the last offset, the state and the delivery count.
type Range = (i64, i64, i8, i16);

/// A partition of the group `g`.
#[derive(Clone, Copy)]
struct Share(Uuid, i32);

/// A request about one partition.
macro_rules! request {
    ($request:ident, $module:ident::$topic:ident, $share:expr $(, $field:ident = $value:expr)*) => {{
        let partition = $module::PartitionData::default()
            .with_partition($share.1)$(.$field($value))*;
        let topic = $module::$topic::default()
            .with_topic_id($share.0)
            .with_partitions(vec![partition]);
        $request::default().with_group_id(str_bytes("g")).with_topics(vec![topic])
    }};
}

impl Share {
    fn key(self) -> String {
        format!("g:{}:{}", base64_id(self.0), self.1)
    }

    fn initialize(self, state_epoch: i32, start: i64) -> InitializeShareGroupStateRequest {
        request!(
            InitializeShareGroupStateRequest,
            initialize::InitializeStateData,
            self,
            with_state_epoch = state_epoch,
            with_start_offset = start
        )
    }

    fn read(self, leader_epoch: i32) -> ReadShareGroupStateRequest {
        request!(
            ReadShareGroupStateRequest,
            read::ReadStateData,
            self,
            with_leader_epoch = leader_epoch
        )
    }

    /// `epochs` are the state epoch and the leader epoch.
    fn write(self, epochs: [i32; 2], start: i64, ranges: &[Range]) -> WriteShareGroupStateRequest {
        let batches = ranges.iter().map(|&(first, last, state, count)| {
            write::StateBatch::default()
                .with_first_offset(first)
                .with_last_offset(last)
                .with_delivery_state(state)
                .with_delivery_count(count)
        });
        request!(
            WriteShareGroupStateRequest,
            write::WriteStateData,
            self,
            with_state_epoch = epochs[0],
            with_leader_epoch = epochs[1],
            with_start_offset = start,
            with_state_batches = batches.collect()
        )
    }

    fn summary(self) -> ReadShareGroupStateSummaryRequest {
        request!(
            ReadShareGroupStateSummaryRequest,
            summary::ReadStateSummaryData,
            self
        )
    }

    fn delete(self) -> DeleteShareGroupStateRequest {
        request!(DeleteShareGroupStateRequest, delete::DeleteStateData, self)
    }

    /// Repeats the initialization until the coordinator has loaded its partition.
    fn begin(self, client: &mut Connection, start: i64) {
        wait_until("the state is initialized", || {
            client.call(0, &self.initialize(3, start)).results[0].partitions[0].error_code == 0
        });
    }

    /// The start offset and the ranges, once the coordinator responds.
    #[cfg(feature = "later-tiers")]
    fn state(self, client: &mut Connection) -> (i64, Vec<Range>) {
        let mut state = None;
        wait_until("the state is read", || {
            let mut response = client.call(0, &self.read(0));
            let it = state.insert(response.results[0].partitions.remove(0));
            it.error_code == 0
        });
        let state = state.unwrap();
        let ranges = state.state_batches.iter();
        let ranges = ranges.map(|it| {
            (
                it.first_offset,
                it.last_offset,
                it.delivery_state,
                it.delivery_count,
            )
        });
        (state.start_offset, ranges.collect())
    }
}

pub(super) fn base64_id(id: Uuid) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let digit = |at: u32| char::from(DIGITS[((id.as_u128() << (6 * at)) >> 122) as usize]);
    (0..22).map(digit).collect()
}

/// Sends a body in version 1, and returns the end of the response without its empty tags.
fn call_version_1(client: &mut Connection, key: i16, body: &[u8], bytes: usize) -> Vec<u8> {
    client.send(&raw_frame(key, 1, true, body)).unwrap();
    let response = client.receive().unwrap().unwrap();
    response[response.len() - 3 - bytes..][..bytes].to_vec()
}

fn encoded(request: &impl Encodable) -> Vec<u8> {
    let mut body = Vec::new();
    request.encode(&mut body, 0).unwrap();
    body
}

/// A connection whose responses go to a transcript.
struct Recorder {
    client: Connection,
    topic_id: Uuid,
    transcript: Transcript,
}

impl Recorder {
    fn call<R: Request<Response: std::fmt::Debug>>(&mut self, step: &str, request: &R) {
        let response = format!("{:?}", self.client.call(0, request));
        let response = response.replace(", unknown_tagged_fields: {}", "");
        // Version 0 does not have this field.
        let response = response.replace(", delivery_complete_count: -1", "");
        let response = response.replace(&self.topic_id.to_string(), "ID");
        self.transcript.push(step, response);
    }
}

#[test]
fn responses_records_and_options_equal_those_of_kafka() {
    keep_default_timeouts();
    KafkaRelease::V4_4.select();
    let steps = [
        "converse",
        "check_requests",
        "count_finished_records",
        "describe_options",
    ];
    let source = functions_in(include_str!("share_coordinator_keeps_state.rs"), &steps);
    assert_same_as_kafka(
        "share_coordinator",
        Key::of_kafka().with_source(&source),
        converse,
    );
}

fn converse(kind: BrokerKind) -> Transcript {
    let mut broker = prepare_node(kind, &[ONE_PARTITION]);
    broker.restart();
    let mut client = Connection::open(&broker);
    let topic_id = client.create_topic("jobs", 3);
    let share = Share(topic_id, 0);
    find_coordinator(&mut client, SHARE, &share.key());
    share.begin(&mut client, 10);
    let mut recorder = Recorder {
        client,
        topic_id,
        transcript: Transcript::default(),
    };
    check_requests(&mut recorder, share);
    count_finished_records(&mut recorder, Share(topic_id, 2));
    describe_options(&mut recorder);

    let id = base64_id(topic_id);
    let keys = [
        "g", "g:x:0", "g:ID", "g:ID:x", " :ID:0", ":ID:0", "g:ID:-1", "g:ID:+7", "a:b:ID:0",
    ];
    for key in keys {
        let request = FindCoordinatorRequest::default()
            .with_key_type(SHARE)
            .with_coordinator_keys(vec![str_bytes(&key.replace("ID", &id))]);
        let found = recorder.client.call(6, &request).coordinators.remove(0);
        let outcome = format!("{} {:?}", found.error_code, found.error_message);
        recorder.transcript.push(format!("find {key}"), outcome);
    }

    let log = broker
        .log_dir()
        .join(format!("{STATE_TOPIC}-0/{:020}.log", 0));
    let arguments = ["--share-group-state-decoder", "--files", utf8(&log)];
    let dump = run_built_in_tool("dump-log", &arguments, b"")
        .expect_success()
        .stdout;
    let records = dump
        .lines()
        .filter_map(|line| Some(line.split_once(" key: ")?.1));
    let records = records.collect::<Vec<_>>().join("\n").replace(&id, "ID");
    recorder
        .transcript
        .push("records", mask_after(&records, "Timestamp\":"));
    recorder.transcript
}

fn check_requests(it: &mut Recorder, share: Share) {
    let other = Share(share.0, 1);
    let beyond = Share(share.0, 3);
    let negative = Share(share.0, -1);
    for (name, unfit) in [("new", other), ("unknown", beyond), ("negative", negative)] {
        it.call(&format!("read {name}"), &unfit.read(0));
        it.call(&format!("write {name}"), &unfit.write([3, 0], 0, &[]));
        it.call(&format!("summary {name}"), &unfit.summary());
        it.call(&format!("delete {name}"), &unfit.delete());
        it.call(&format!("initialize {name}"), &unfit.initialize(1, -1));
    }
    it.call("summary without a start offset", &other.summary());
    it.call("first start offset", &other.write([1, 0], 4, &[]));
    it.call("delete", &other.delete());
    it.call("read deleted", &other.read(0));
    it.call("no group", &share.read(0).with_group_id(str_bytes("")));
    it.call("no topics", &share.read(0).with_topics(Vec::new()));

    it.call("negative state epoch", &share.initialize(-1, 0));
    it.call("old state epoch", &share.initialize(2, 0));
    it.call("negative leader epoch", &share.read(-1));
    it.call("new leader", &share.read(2));
    it.call("old leader", &share.read(1));
    for epochs in [[3, -1], [-1, 2], [3, 1], [2, 2], [2, 1], [4, 3]] {
        it.call(
            &format!("write in {epochs:?}"),
            &share.write(epochs, 10, &[]),
        );
    }
    let writes: [(i64, &[Range]); 4] = [
        (10, &[(20, 29, 0, 1), (10, 14, 2, 1), (15, 19, 2, 1)]),
        (12, &[(25, 26, 2, 2), (5, 11, 4, 9), (28, 35, 4, 1)]),
        (11, &[(11, 40, 0, 1), (50, 50, 3, 5)]),
        (-1, &[(50, 51, 4, 5)]),
    ];
    for (start, ranges) in writes {
        it.call("write", &share.write([3, 2], start, ranges));
        it.call("read", &share.read(2));
    }
    it.call("summary", &share.summary());
    it.call("initialize again", &share.initialize(5, 7));
    it.call("summary after that", &share.summary());
    it.call("old leader after that", &share.read(1));
    it.call("new leader after that", &share.read(3));
}

fn count_finished_records(it: &mut Recorder, share: Share) {
    share.begin(&mut it.client, 0);
    for (start, count) in [(0, 5_i32), (0, 3), (4, 2), (2, 9)] {
        let mut body = encoded(&share.write([3, 0], start, &[(6, 7, 2, 1), (9, 9, 0, 2)]));
        // The count follows the group, the topic, the partition, two epochs and the start offset.
        let at = 2 + 1 + 16 + 1 + 3 * 4 + 8;
        body.splice(at..at, count.to_be_bytes());
        let error = call_version_1(&mut it.client, WriteShareGroupStateRequest::KEY, &body, 3);
        let key = ReadShareGroupStateSummaryRequest::KEY;
        let summary = call_version_1(&mut it.client, key, &encoded(&share.summary()), 12);
        let mut summary = &summary[..];
        let outcome = format!("{error:?} {} {}", summary.get_i64(), summary.get_i32());
        it.transcript
            .push(format!("{count} finished from {start}"), outcome);
    }
}

fn describe_options(it: &mut Recorder) {
    for (kind, name, is_shown) in [
        (
            2,
            STATE_TOPIC,
            (|_, source| source == 1) as fn(&str, i8) -> bool,
        ),
        (32, "g", |name, _| {
            name.starts_with("share.") || name.starts_with("errors.")
        }),
        (4, "1", |name, source| {
            source == 5 && (name.contains("share") || name.starts_with("errors."))
        }),
    ] {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(str_bytes(name))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let mut options = it.client.call(4, &request).results.remove(0).configs;
        options.retain(|it| is_shown(&it.name, it.config_source));
        // The tests set these for Kafka.
        options.retain(|it| !it.name.ends_with(".min.isr") && !it.name.ends_with(".factor"));
        options.sort_by(|a, b| a.name.cmp(&b.name));
        let mut text = String::new();
        for it in options {
            writeln!(text, "{} {:?} {}", it.name, it.value, it.read_only).unwrap();
        }
        it.transcript.push(format!("options of {name}"), text);
    }
    for (name, value) in [
        ("share.delivery.count.limit", "1"),
        ("share.delivery.count.limit", "11"),
        ("share.partition.max.record.locks", "4001"),
        ("share.record.lock.duration.ms", "14999"),
        ("share.assignment.interval.ms", "15001"),
        ("share.renew.acknowledge.enable", "perhaps"),
        ("errors.deadletterqueue.topic.name", "__x"),
        ("errors.deadletterqueue.topic.name", "any"),
    ] {
        let change = AlterableConfig::default()
            .with_name(str_bytes(name))
            .with_value(Some(str_bytes(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(32)
            .with_resource_name(str_bytes("g"))
            .with_configs(vec![change]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        it.call(&format!("set {name}={value}"), &request);
    }
}

#[test]
fn a_node_without_configuration_creates_the_topic_at_first_use_and_forgets_deleted_topics() {
    skip_unless_barnabas!();
    let (broker, metrics) = MetricsEndpoint::start(&QUICK_PRUNING);
    let mut client = Connection::open(&broker);
    let share = Share(client.create_topic_with_leaders("jobs", 1), 0);
    let log = broker.log_dir().join(format!("{STATE_TOPIC}-0"));
    assert!(!log.exists() && !metrics.text().contains("share_coordinator"));

    find_coordinator(&mut client, SHARE, &share.key());
    share.begin(&mut client, 0);
    client.call(0, &share.write([3, 0], 5, &[]));
    let series = |rest| format!("kafka_server_share_coordinator_metrics_{rest}");
    let scrape = metrics.wait_for(&series("write_total"), 1.0);
    assert_eq!(
        scrape.value(&series("num_partitions{state=\"active\"}")),
        1.0
    );

    delete_topic(&mut client, "jobs");
    wait_until("the log is empty", || {
        client.start_offset(STATE_TOPIC) == client.end_offset(STATE_TOPIC, 0)
    });
    let pruned = metrics
        .scrape()
        .all(&series("last_pruned_offset"))
        .into_values()
        .sum::<f64>();
    assert_eq!(pruned, client.end_offset(STATE_TOPIC, 0) as f64);
}

#[test]
fn a_dead_letter_topic_raises_the_level_of_a_node_that_is_alone() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    let levels = |client: &mut Connection| {
        let response = client.call(4, &api_versions());
        let supported = response
            .supported_features
            .iter()
            .find(|it| &*it.name == "share.version");
        let finalized = response
            .finalized_features
            .iter()
            .find(|it| &*it.name == "share.version");
        (
            finalized.unwrap().max_version_level,
            supported.unwrap().max_version,
        )
    };
    set_group_options(&mut client, "g", &[("share.delivery.count.limit", "3")]);
    assert_eq!(levels(&mut client), (1, 2));
    set_group_options(
        &mut client,
        "g",
        &[("errors.deadletterqueue.topic.name", "dlq.g")],
    );
    assert_eq!(levels(&mut client), (2, 2));

    broker.wait_for_log("raising share.version to 2");

    // Kafka 4.1 starts only from a snapshot that follows the record of level 2.
    let level = FeatureUpdateKey::default()
        .with_feature(str_bytes("share.version"))
        .with_max_version_level(1)
        .with_upgrade_type(2);
    let downgrade = UpdateFeaturesRequest::default().with_feature_updates(vec![level]);
    let has_snapshot = || {
        let names = names_in(&broker.log_dir().join("__cluster_metadata-0"));
        let is_snapshot =
            |it: &String| it.ends_with(".checkpoint") && !it.starts_with(&"0".repeat(20));
        names.iter().any(is_snapshot)
    };
    assert!(!has_snapshot());
    assert_eq!(client.call(2, &downgrade).error_code, 0);
    assert_eq!(levels(&mut client), (1, 2));
    wait_until("the metadata has a snapshot", has_snapshot);
}

#[test]
fn retention_deletes_no_share_state() {
    skip_unless_barnabas!();
    let checks = [
        ("log.retention.check.interval.ms", "20"),
        ("log.initial.task.delay.ms", "0"),
    ];
    let broker = Broker::start_with(&[ONE_PARTITION, checks[0], checks[1]]);
    let mut client = Connection::open(&broker);
    let share = Share(client.create_topic_with_leaders("jobs", 1), 0);
    find_coordinator(&mut client, SHARE, &share.key());
    share.begin(&mut client, 7);
    for topic in [STATE_TOPIC, "jobs"] {
        set_option(&mut client, topic, "retention.ms", "1");
    }
    // The round that deletes the first record may have passed the other topic before.
    for end in 1..=2 {
        client.produce("jobs", -1, &[b"old"]);
        wait_until("retention has run", || client.start_offset("jobs") == end);
    }
    assert_eq!(client.start_offset(STATE_TOPIC), 0);
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::cluster::Cluster;
    use protocol_tests::timeouts::SHORT_SESSION;

    use super::*;

    #[test]
    fn all_replicas_are_pruned_and_keep_the_state_through_failovers() {
        skip_unless_barnabas!();
        let mut cluster =
            Cluster::start_three_brokers(&[&QUICK_PRUNING[..], &[SHORT_SESSION]].concat());
        let topic_id = cluster.create_topic("jobs", 2, 3, &[]);
        let idle = Share(topic_id, 0);
        let busy = Share(topic_id, 1);
        let mut leader = find_coordinator(&mut cluster.connect(1), SHARE, &idle.key());
        cluster.wait_until_in_sync(STATE_TOPIC);
        idle.begin(&mut cluster.connect(leader), 77);
        busy.begin(&mut cluster.connect(leader), 0);
        for round in 1..=2 {
            let mut client = cluster.connect(leader);
            for start in round * 20 - 19..=round * 20 {
                let request = busy.write([3, 0], start, &[(start + 100, start + 100, 2, 1)]);
                assert_eq!(
                    client.call(0, &request).results[0].partitions[0].error_code,
                    0
                );
            }
            for id in cluster.running_brokers() {
                cluster.wait_until("a replica has only the two snapshots", || {
                    let replica = cluster.replica(id, STATE_TOPIC);
                    replica.is_some_and(|it| {
                        it.log_start_offset > round * 20
                            && it.log_end_offset - it.log_start_offset == 2
                    })
                });
            }
            cluster.kill(leader);
            cluster.restart(leader);
            let before = leader;
            leader = cluster.wait_for_partitions(STATE_TOPIC, |it| {
                it[0].leader != before && it[0].isr.len() == 3
            })[0]
                .leader;
            let mut client = cluster.connect(leader);
            assert_eq!(idle.state(&mut client), (77, Vec::new()));
            assert_eq!(
                busy.state(&mut client),
                (round * 20, vec![(101, 100 + round * 20, 2, 1)])
            );
        }
    }
}
