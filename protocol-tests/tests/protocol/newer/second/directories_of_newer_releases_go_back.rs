//! Default directories of Kafka 4.2 to 4.4 start here, are written to, and go back.
//!
//! `scripts/test-kafka-releases` runs the live tests with each release, and can store the archives
//! in `fixtures/kafka`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, DescribeUserScramCredentialsRequest, ListGroupsRequest,
};
use protocol_tests::BrokerKind::{ApacheKafka, Barnabas};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::{extract_to_log_dir, names_in, utf8};
use protocol_tests::process::run;
use protocol_tests::share::{QUICK_GROUPS, set_start_offset, start_offset_and_lag};
use protocol_tests::transactions::{
    GROUP, TransactionVersion, TransactionalProducer, find_coordinator, read_committed,
    stable_offset, wait_for_state,
};
use protocol_tests::users::create_user;
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::{Connection, api_versions, group_id, str_bytes, topic_name};
use protocol_tests::{Broker, BrokerKind, KafkaRelease, acls, skip_unless_barnabas, streams};

/// Each release with its default metadata.version and share.version.
const RELEASES: [(&str, i16, i16); 3] = [("4.2", 29, 1), ("4.3", 30, 1), ("4.4", 33, 2)];

/// Nothing in a stored archive may expire.
const OPTIONS: &[(&str, &str)] = &[
    ("log.retention.ms", "-1"),
    ("offsets.retention.minutes", "100000000"),
    ("transaction.state.log.num.partitions", "1"),
    acls::AUTHORIZER,
    acls::ALLOW_EVERYONE,
];

fn prepare() -> Broker {
    KafkaRelease::V4_4.select();
    let mut broker = Broker::prepare(&[QUICK_GROUPS, OPTIONS].concat());
    broker.use_kafka_settings();
    broker
}

/// The release whose jars run.
fn live_release() -> &'static str {
    let jars = names_in(&KafkaRelease::V4_4.jars());
    let has = |it: &&str| {
        jars.iter()
            .any(|jar| jar.starts_with(&format!("kafka-clients-{it}.")))
    };
    RELEASES.map(|it| it.0).into_iter().find(has).unwrap()
}

fn archive(release: &str) -> PathBuf {
    tests_dir().join(format!("fixtures/kafka/{release}.tar.gz"))
}

#[track_caller]
fn assert_default_levels(client: &mut Connection, release: &str) {
    let (_, metadata, share) = RELEASES.into_iter().find(|it| it.0 == release).unwrap();
    let features = client.call(4, &api_versions()).finalized_features;
    let levels = features
        .iter()
        .map(|it| (it.name.as_str(), it.max_version_level));
    let expected = BTreeMap::from([
        ("eligible.leader.replicas.version", 1),
        ("group.version", 1),
        ("metadata.version", metadata),
        ("share.version", share),
        ("streams.version", 1),
        ("transaction.version", 2),
    ]);
    assert_eq!(levels.collect::<BTreeMap<_, _>>(), expected);
}

/// Adds a topic with two transactions, a group of each type, an ACL and a user.
fn write(client: &mut Connection, name: &str) {
    client.create_topic(name, 1);
    find_coordinator(client, GROUP, name);
    let mut producer = TransactionalProducer::init(client, name, TransactionVersion::V2);
    producer.send(client, name, 0, "aborted");
    producer.abort(client);
    producer.send(client, name, 0, "committed");
    producer.send_offset(client, name, name, 1);
    producer.commit(client);
    wait_for_state(client, name, "CompleteCommit");

    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id(&format!("consumer-{name}")))
        .with_member_id(str_bytes("member"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name(name)]))
        .with_topic_partitions(Some(Vec::new()));
    assert_eq!(client.call(1, &join).error_code, 0);
    set_start_offset(client, &format!("share-{name}"), (name, 0), 2);
    assert_eq!(streams::join(client, &format!("streams-{name}"), name), 0);

    acls::create(
        client,
        [acls::acl(&format!("Allow Read Topic other-{name}"))],
    );
    create_user(client, name, "secret");
}

#[track_caller]
fn assert_written(client: &mut Connection, name: &str) {
    assert_eq!(read_committed(client, name, 0).values, ["committed"]);
    assert_eq!(stable_offset(client, name, name), Some(1));
    wait_until("the share group has its start offset", || {
        let found = start_offset_and_lag(client, &format!("share-{name}"), (name, 0));
        found.is_some_and(|(start, _)| start == 2)
    });
    let groups = client.call(5, &ListGroupsRequest::default()).groups;
    let own = groups.iter().filter(|it| it.group_id.ends_with(name));
    let mut types: Vec<_> = own.map(|it| it.group_type.to_lowercase()).collect();
    types.sort();
    assert_eq!(types, ["classic", "consumer", "share", "streams"]);
}

/// Starts a broker, checks what the earlier turns have written, adds to it, and stops.
#[track_caller]
fn take_turn(broker: &mut Broker, kind: BrokerKind, release: &str, turn: usize) {
    broker.switch_to(kind);
    broker.restart();
    let client = &mut Connection::open(broker);
    assert_default_levels(client, release);
    for earlier in 0..turn {
        assert_written(client, &format!("turn{earlier}"));
    }
    assert_eq!(acls::count(client), Ok(turn));
    let users = DescribeUserScramCredentialsRequest::default().with_users(None);
    assert_eq!(client.call(0, &users).results.len(), turn);
    write(client, &format!("turn{turn}"));
    broker.stop();
}

#[test]
fn the_stored_directory_of_each_release_starts_here() {
    skip_unless_barnabas!();
    for (release, ..) in RELEASES {
        let mut broker = prepare();
        extract_to_log_dir(&archive(release), &broker);
        take_turn(&mut broker, Barnabas, release, 1);
        take_turn(&mut broker, Barnabas, release, 2);
    }
}

#[test]
fn the_built_in_format_gives_the_levels_of_a_release() {
    skip_unless_barnabas!();
    for (release, ..) in RELEASES {
        let mut broker = prepare();
        let config = broker.write_properties();
        let arguments = [
            "format",
            "-t",
            "cluster",
            "-c",
            utf8(&config),
            "-r",
            release,
        ];
        run_built_in_tool("storage", &arguments, b"").expect_success();
        broker.restart();
        assert_default_levels(&mut Connection::open(&broker), release);
    }
}

mod release {
    use super::*;

    #[test]
    fn a_freshly_formatted_directory_starts_here_and_goes_back() {
        skip_unless_barnabas!();
        let mut broker = prepare();
        broker.format_with_kafka_storage(&[]);
        for (turn, kind) in [Barnabas, ApacheKafka, Barnabas].into_iter().enumerate() {
            take_turn(&mut broker, kind, live_release(), turn);
        }
    }

    #[test]
    fn a_used_directory_starts_here_and_goes_back() {
        skip_unless_barnabas!();
        let mut broker = prepare();
        let release = live_release();
        take_turn(&mut broker, ApacheKafka, release, 0);
        if std::env::var_os("PROTOCOL_TESTS_RECORD").is_some() {
            let archive = archive(release);
            let dir = broker.log_dir();
            let mut tar = Command::new("tar");
            tar.args(["czSf", utf8(&archive), "-C", utf8(&dir), "."]);
            run("tar", &mut tar, b"", LIMIT).expect_success();
        }
        take_turn(&mut broker, Barnabas, release, 1);
        take_turn(&mut broker, ApacheKafka, release, 2);
    }

    #[test]
    fn kafka_4_1_opens_a_directory_after_a_downgrade_from_4_2() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        broker.use_kafka_settings();
        broker.restart();
        Connection::open(&broker).create_topic("t", 1);
        for (action, metadata, streams) in [("upgrade", 29, 1), ("downgrade", 27, 0)] {
            let line = format!(
                "--bootstrap-server {} {action} --feature metadata.version={metadata} \
                 --feature streams.version={streams}",
                broker.bootstrap()
            );
            let arguments: Vec<_> = line.split(' ').collect();
            run_built_in_tool("features", &arguments, b"").expect_success();
        }
        let log = broker.log_dir().join("__cluster_metadata-0");
        wait_until("a snapshot is written", || {
            names_in(&log).iter().any(|it| it.ends_with(".checkpoint"))
        });
        broker.stop();
        broker.switch_to_kafka(KafkaRelease::V4_1);
        broker.restart();
        let (_, partitions) = Connection::open(&broker).topic_id_and_partition_count("t");
        assert_eq!(partitions, 1);
    }
}
