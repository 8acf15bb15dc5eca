//! Several log directories: the placement of new partitions, replicas that move while they are
//! written to, and directories that are full or that fail.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use kafka_protocol::messages::DescribeLogDirsRequest;
use protocol_tests::log_dirs::{
    SmallFileSystem, move_replica, names_in, other_dir, prepare_with_two_log_dirs,
    start_with_two_log_dirs, utf8,
};
use protocol_tests::tools::run_stock_tool;
use protocol_tests::topics::{self, BROKER, alter_option, delete_records, delete_topic};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, produce};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

const LIMIT: Duration = Duration::from_secs(60);

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const INVALID_TOPIC: i16 = 17;
const KAFKA_STORAGE_ERROR: i16 = 56;
const LOG_DIR_NOT_FOUND: i16 = 57;

/// A replica in a DescribeLogDirs response.
#[derive(Clone, Debug, PartialEq)]
struct ReplicaState {
    lag: i64,
    is_future: bool,
}

/// The replicas in a log directory by topic and partition, or the error code of the directory.
type LogDirContents = Result<BTreeMap<(String, i32), Vec<ReplicaState>>, i16>;

fn describe_log_dirs(client: &mut Connection) -> BTreeMap<String, LogDirContents> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let response = client.call(4, &request);
    let mut dirs = BTreeMap::new();
    for dir in response.results {
        let mut replicas: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for topic in &dir.topics {
            for one in &topic.partitions {
                let replica = ReplicaState {
                    lag: one.offset_lag,
                    is_future: one.is_future_key,
                };
                let key = (topic.name.to_string(), one.partition_index);
                replicas.entry(key).or_default().push(replica);
            }
        }
        let described = match dir.error_code {
            0 => Ok(replicas),
            code => Err(code),
        };
        let path = Path::new(dir.log_dir.as_str()).file_name().unwrap();
        dirs.insert(path.to_string_lossy().into_owned(), described);
    }
    dirs
}

/// The log directory of partition 0 of a topic, and whether the partition is being moved.
fn location(client: &mut Connection, topic: &str) -> (Option<String>, bool) {
    let mut place = None;
    let mut moves = false;
    for (dir, described) in describe_log_dirs(client) {
        let replicas = described.unwrap_or_default();
        for replica in replicas.get(&(topic.to_owned(), 0)).into_iter().flatten() {
            if replica.is_future {
                moves = true;
            } else {
                place = Some(dir.clone());
            }
        }
    }
    (place, moves)
}

#[track_caller]
fn wait_until_moved(client: &mut Connection, topic: &str, to: &Path) {
    let name = to.file_name().unwrap().to_str().unwrap();
    let arrived = (Some(name.to_owned()), false);
    wait_until(&format!("{topic} is in {name}"), || {
        location(client, topic) == arrived
    });
}

/// Waits until the partition has a leader, which may take a moment after a kill.
#[track_caller]
fn wait_for_leader(client: &mut Connection, topic: &str) {
    let request = protocol_tests::wire::metadata(topic);
    wait_until("a leader", || {
        let response = client.call(7, &request);
        let partition = response.topics[0].partitions.first();
        partition.is_some_and(|partition| partition.leader_id.0 == 1)
    });
}

fn create_topic(client: &mut Connection, topic: &str, options: &[(&str, &str)]) {
    let request = topics::create_request(topic, 1, options);
    assert_eq!(client.call(7, &request).topics[0].error_code, 0);
    wait_until("the topic exists", || location(client, topic).0.is_some());
}

/// The values of all records in partition 0.
fn read_all(client: &mut Connection, topic: &str) -> Vec<String> {
    let end = client.end_offset(topic, 0);
    let mut values = Vec::new();
    while i64::try_from(values.len()).unwrap() < end {
        let at = i64::try_from(values.len()).unwrap();
        let found = client.fetch(topic, at);
        assert!(!found.is_empty(), "no record at offset {at} of {end}");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let found = found.into_iter().filter(|(offset, _)| *offset >= at);
        values.extend(found.map(|(_, value)| text(&value)));
    }
    values
}

fn partition_dirs(dir: &Path, topic: &str) -> Vec<String> {
    let mut names = names_in(dir);
    names.retain(|name| name.starts_with(topic));
    names
}

/// Whether a partition has no directory left except for those that are being deleted.
fn is_deleted(dir: &Path, partition: &str) -> bool {
    let names = partition_dirs(dir, partition);
    names.iter().all(|name| name.ends_with("-delete"))
}

#[test]
fn a_new_partition_is_placed_in_the_log_directory_with_the_fewest() {
    let mut broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    for topic in ["ta", "tb", "tc"] {
        create_topic(&mut client, topic, &[]);
    }
    let places: Vec<_> = ["ta", "tb", "tc"]
        .map(|topic| location(&mut client, topic).0.unwrap())
        .to_vec();
    assert_eq!(places, ["data", "other", "data"]);
    let id = |path: &Path| {
        let text = fs::read_to_string(path.join("meta.properties")).unwrap();
        let mut lines = text
            .lines()
            .filter_map(|line| line.strip_prefix("directory.id="));
        lines.next().unwrap().to_owned()
    };
    let first = id(&broker.log_dir());
    let second = id(&other_dir(&broker));
    assert_eq!(
        move_replica(&mut client, "tc", utf8(&other_dir(&broker))),
        0
    );
    wait_until_moved(&mut client, "tc", &other_dir(&broker));
    broker.stop();
    let log = "__cluster_metadata-0/00000000000000000000.log";
    let log = broker.log_dir().join(log);
    let arguments = ["--cluster-metadata-decoder", "--files", utf8(&log)];
    let dump = run_stock_tool("kafka-dump-log", &arguments, b"").expect_success();
    let dump = dump.text();
    let word = |line: &str, label: &str| {
        let rest = line.split_once(label)?.1;
        Some(rest.split('"').next()?.to_owned())
    };
    // The last record about a partition has its current directory.
    let mut places = BTreeMap::new();
    for line in dump
        .lines()
        .filter(|line| line.contains("PARTITION_CHANGE_RECORD"))
    {
        let topic = word(line, "\"topicId\":\"");
        if let (Some(topic), Some(place)) = (topic, word(line, "\"directories\":[\"")) {
            places.insert(topic, place);
        }
    }
    let topics = dump
        .lines()
        .filter(|line| line.contains("\"TOPIC_RECORD\""));
    let places: Vec<_> = topics
        .filter_map(|line| {
            let id = word(line, "\"topicId\":\"")?;
            Some((word(line, "\"name\":\"")?, places.get(&id)?.clone()))
        })
        .collect();
    let expected = [("ta", &first), ("tb", &second), ("tc", &second)];
    let expected = expected.map(|(topic, id)| (topic.to_owned(), id.clone()));
    assert_eq!(places, expected, "{dump}");
}

#[test]
fn errors_of_a_move_between_log_directories_match_kafka() {
    let broker = start_with_two_log_dirs(&[("auto.create.topics.enable", "false")]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "ta", &[]);
    let data = broker.log_dir();
    let other = other_dir(&broker);
    let data = utf8(&data);
    let other = utf8(&other);
    for unknown in ["/nowhere", "other", "", &format!("{other}/")] {
        assert_eq!(move_replica(&mut client, "ta", unknown), LOG_DIR_NOT_FOUND);
    }
    // The replica is already in this directory.
    assert_eq!(move_replica(&mut client, "ta", data), 0);
    let long = "x".repeat(249);
    assert_eq!(move_replica(&mut client, &long, other), INVALID_TOPIC);
    assert_eq!(move_replica(&mut client, &long, "/nowhere"), INVALID_TOPIC);
    let error_code = move_replica(&mut client, "unborn", other);
    assert_eq!(error_code, UNKNOWN_TOPIC_OR_PARTITION);
    create_topic(&mut client, "unborn", &[]);
    let place = location(&mut client, "unborn").0;
    // The requested directory is used when the topic is created.
    assert_eq!(place.as_deref(), Some("other"));
    create_topic(&mut client, "next", &[]);
    create_topic(&mut client, "and-next", &[]);
    for dir in [other, data] {
        assert_eq!(
            move_replica(&mut client, "twice", dir),
            UNKNOWN_TOPIC_OR_PARTITION
        );
    }
    create_topic(&mut client, "twice", &[]);
    let place = location(&mut client, "twice").0;
    // The last requested directory is used.
    assert_eq!(place.as_deref(), Some("data"));
}

#[test]
fn a_replica_moves_while_it_is_written_to_and_the_broker_is_killed() {
    let mut broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "moving", &[("segment.bytes", "1048576")]);
    let mut expected = Vec::new();
    let mut write = |client: &mut Connection, count: usize| {
        for _ in 0..count {
            let value = format!("{:06}{}", expected.len(), "x".repeat(20_000));
            assert_eq!(client.try_produce("moving", value.as_bytes()), 0);
            expected.push(value);
        }
        expected.clone()
    };
    let both = [other_dir(&broker), broker.log_dir()];
    write(&mut client, 150);
    for to in both.iter().chain(&both) {
        assert_eq!(move_replica(&mut client, "moving", utf8(to)), 0);
        write(&mut client, 20);
        wait_until_moved(&mut client, "moving", to);
        write(&mut client, 5);
    }
    assert_eq!(read_all(&mut client, "moving"), write(&mut client, 0));
    for round in 0..4 {
        let to = &both[round % 2];
        assert_eq!(move_replica(&mut client, "moving", utf8(to)), 0);
        let written = write(&mut client, 4 * round);
        broker.kill();
        broker.restart();
        client = Connection::open(&broker);
        wait_for_leader(&mut client, "moving");
        assert_eq!(read_all(&mut client, "moving"), written, "round {round}");
        assert_eq!(move_replica(&mut client, "moving", utf8(to)), 0);
        wait_until_moved(&mut client, "moving", to);
        assert_eq!(read_all(&mut client, "moving"), written, "round {round}");
    }
    let live = |dir: &Path| {
        let names = partition_dirs(dir, "moving-0");
        names.iter().filter(|name| *name == "moving-0").count()
    };
    assert_eq!(live(&both[0]) + live(&both[1]), 1);
    broker.stop();
    let directory = both.iter().map(|dir| dir.join("moving-0"));
    let directory = directory.into_iter().find(|path| path.exists()).unwrap();
    let files = names_in(&directory).into_iter();
    let files = files.filter(|name| name.ends_with(".log") || name.ends_with(".index"));
    let files = files.map(|name| format!("{}/{name}", utf8(&directory)));
    let files = files.collect::<Vec<_>>().join(",");
    let arguments = ["--deep-iteration", "--files", &files];
    let dump = run_stock_tool("kafka-dump-log", &arguments, b"").expect_success();
    let dump = dump.text();
    assert!(
        dump.contains("isvalid: true") && !dump.contains("Found"),
        "{dump}"
    );
}

/// A segment in the formats magic 0 and 1 with offsets 0 to 5, written by Apache Kafka.
const OLD: &[u8] = include_bytes!("../../../../../src/broker/log/testdata/magic0-1.log");

#[test]
fn record_batches_of_old_formats_are_moved_unchanged() {
    let mut broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "old", &[]);
    let (first, _) = location(&mut client, "old");
    broker.stop();
    let data = broker.log_dir();
    let other = other_dir(&broker);
    let (from, to) = match first.as_deref() {
        Some("other") => (other, data),
        _ => (data, other),
    };
    for name in partition_dirs(&from.join("old-0"), "0") {
        fs::remove_file(from.join("old-0").join(name)).unwrap();
    }
    let segment = "old-0/00000000000000000000.log";
    fs::write(from.join(segment), OLD).unwrap();
    broker.restart();
    let mut client = Connection::open(&broker);
    wait_for_leader(&mut client, "old");
    let fetched = |client: &mut Connection| {
        let response = client.call(12, &protocol_tests::wire::fetch("old", 0));
        response.responses[0].partitions[0].records.clone()
    };
    assert_eq!(fetched(&mut client).as_deref(), Some(OLD));
    assert_eq!(move_replica(&mut client, "old", utf8(&to)), 0);
    wait_until_moved(&mut client, "old", &to);
    assert_eq!(fetched(&mut client).as_deref(), Some(OLD));
    assert_eq!(client.end_offset("old", 0), 6);
    assert_eq!(client.try_produce("old", b"new"), 0);
    broker.stop();
    assert!(fs::read(to.join(segment)).unwrap().starts_with(OLD));
    broker.restart();
    let mut client = Connection::open(&broker);
    wait_for_leader(&mut client, "old");
    assert_eq!(client.end_offset("old", 0), 7);
}

#[test]
fn a_move_between_log_directories_can_be_observed_and_cancelled() {
    let mut broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "slow", &[]);
    let value = vec![b'x'; 500_000];
    for _ in 0..10 {
        assert_eq!(client.try_produce("slow", &value), 0);
    }
    let throttle = "replica.alter.log.dirs.io.max.bytes.per.second";
    assert_eq!(
        alter_option(&mut client, (BROKER, "1"), throttle, Some("1")),
        0
    );
    let data = broker.log_dir();
    let other = other_dir(&broker);
    let copy_of = |client: &mut Connection| {
        let described = describe_log_dirs(client);
        let replicas = described["other"].clone().unwrap();
        let slow = replicas.get(&("slow".to_owned(), 0));
        slow.map(|replicas| replicas[0].clone())
    };
    assert_eq!(move_replica(&mut client, "slow", utf8(&other)), 0);
    wait_until("some records are copied", || {
        copy_of(&mut client).is_some_and(|copy| copy.is_future && (1..10).contains(&copy.lag))
    });
    assert_eq!(location(&mut client, "slow").0.as_deref(), Some("data"));
    // Repeating the request has no effect.
    assert_eq!(move_replica(&mut client, "slow", utf8(&other)), 0);
    let future = partition_dirs(&other, "slow-0");
    assert!(future[0].ends_with("-future"), "{future:?}");
    assert_eq!(future[0].len(), "slow-0.".len() + 32 + "-future".len());

    // A request for the current directory cancels the move.
    assert_eq!(move_replica(&mut client, "slow", utf8(&data)), 0);
    assert_eq!(copy_of(&mut client), None);
    assert!(is_deleted(&other, "slow-0"), "{:?}", names_in(&other));

    assert_eq!(move_replica(&mut client, "slow", utf8(&other)), 0);
    broker.stop();
    broker.restart();
    let mut client = Connection::open(&broker);
    wait_until("the move continues after a restart", || {
        copy_of(&mut client).is_some_and(|copy| copy.is_future)
    });
    delete_topic(&mut client, "slow");
    wait_until("the copy is deleted with the topic", || {
        is_deleted(&data, "slow-0") && is_deleted(&other, "slow-0")
    });
    create_topic(&mut client, "slow", &[]);
    assert_eq!(client.try_produce("slow", b"new"), 0);
}

#[test]
fn partitions_of_a_log_directory_that_is_unusable_at_the_start_are_offline() {
    let mut broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    for topic in ["ta", "tb"] {
        create_topic(&mut client, topic, &[]);
        assert_eq!(client.try_produce(topic, b"kept"), 0);
    }
    let other = other_dir(&broker);
    // The broker reports the directories of its replicas to the controller in the background. The
    // id of the topic is then in the records of the topic, of its partition, and of that change.
    let (id, _) = client.topic_id_and_partition_count("tb");
    let log = broker
        .log_dir()
        .join("__cluster_metadata-0/00000000000000000000.log");
    wait_until("the metadata has the directory of the replica", || {
        let log = fs::read(&log).unwrap();
        log.windows(16).filter(|it| it == id.as_bytes()).count() >= 3
    });
    broker.stop();
    let aside = broker.directory().join("aside");
    fs::rename(&other, &aside).unwrap();
    fs::write(&other, "no directory").unwrap();
    broker.restart();
    let mut client = Connection::open(&broker);
    wait_until("the partition in the other directory has a leader", || {
        client.try_produce("ta", b"more") == 0
    });
    // Apache Kafka does not know in this case that the broker should have the partition.
    let refused = match broker.kind() {
        BrokerKind::Barnabas => KAFKA_STORAGE_ERROR,
        BrokerKind::ApacheKafka => NOT_LEADER_OR_FOLLOWER,
    };
    assert_eq!(client.try_produce("tb", b"lost"), refused);
    let described = describe_log_dirs(&mut client);
    assert_eq!(described["other"], Err(KAFKA_STORAGE_ERROR));
    assert!(described["data"].is_ok());
    let error_code = move_replica(&mut client, "ta", utf8(&other));
    assert_eq!(error_code, KAFKA_STORAGE_ERROR);
    if broker.kind() == BrokerKind::Barnabas {
        let error_code = move_replica(&mut client, "tb", utf8(&broker.log_dir()));
        assert_eq!(error_code, KAFKA_STORAGE_ERROR);
    }
    create_topic(&mut client, "tc", &[]);
    assert_eq!(client.try_produce("tc", b"new"), 0);
    broker.stop();
    fs::remove_file(&other).unwrap();
    fs::rename(&aside, &other).unwrap();
    broker.restart();
    let mut client = Connection::open(&broker);
    wait_until("the partition has a leader again", || {
        client.try_produce("tb", b"again") == 0
    });
    assert_eq!(read_all(&mut client, "tb"), ["kept", "again"]);
}

#[test]
fn partitions_of_a_log_directory_that_fails_go_offline() {
    let broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    let small = [("segment.bytes", "1048576")];
    for topic in ["ta", "tb"] {
        create_topic(&mut client, topic, &small);
        assert_eq!(client.try_produce(topic, b"kept"), 0);
    }
    let other = other_dir(&broker);
    // Open files can still be used, but no new ones can be created.
    fs::rename(&other, broker.directory().join("aside")).unwrap();
    let value = vec![b'x'; 600_000];
    let mut code = 0;
    for _ in 0..4 {
        code = client.try_produce("tb", &value);
        if code != 0 {
            break;
        }
    }
    assert_eq!(code, KAFKA_STORAGE_ERROR);
    wait_until("the directory is offline", || {
        describe_log_dirs(&mut client)["other"] == Err(KAFKA_STORAGE_ERROR)
    });
    assert_eq!(client.try_produce("tb", b"lost"), KAFKA_STORAGE_ERROR);
    for _ in 0..4 {
        assert_eq!(client.try_produce("ta", &value), 0);
    }
    let request = protocol_tests::wire::metadata("tb");
    wait_until("the metadata shows the replica as offline", || {
        let response = client.call(7, &request);
        let partition = &response.topics[0].partitions[0];
        partition.leader_id.0 == -1 && partition.offline_replicas.len() == 1
    });
    create_topic(&mut client, "tc", &[]);
    assert_eq!(client.try_produce("tc", b"new"), 0);
}

#[test]
fn a_new_partition_is_created_in_another_log_directory_after_a_failure() {
    // Apache Kafka returns KAFKA_STORAGE_ERROR until it is restarted.
    skip_unless_barnabas!();
    let broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "ta", &[]);
    fs::rename(other_dir(&broker), broker.directory().join("aside")).unwrap();
    create_topic(&mut client, "tb", &[]);
    wait_for_leader(&mut client, "tb");
    assert_eq!(client.try_produce("tb", b"kept"), 0);
    let place = location(&mut client, "tb").0;
    assert_eq!(place.as_deref(), Some("data"));
    wait_until("the directory is offline", || {
        describe_log_dirs(&mut client)["other"] == Err(KAFKA_STORAGE_ERROR)
    });
}

#[test]
fn a_removed_partition_directory_affects_only_its_partition() {
    // Apache Kafka shuts down when it creates the next segment.
    skip_unless_barnabas!();
    let mut broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    for topic in ["ta", "tb", "tc"] {
        create_topic(&mut client, topic, &[("segment.bytes", "1048576")]);
        assert_eq!(client.try_produce(topic, b"kept"), 0);
    }
    fs::remove_dir_all(broker.log_dir().join("ta-0")).unwrap();
    let value = vec![b'x'; 600_000];
    wait_until("the next segment is created", || {
        client.try_produce("ta", &value) == KAFKA_STORAGE_ERROR
    });
    assert_eq!(client.try_produce("tc", b"kept"), 0);
    assert_eq!(client.try_produce("tb", b"kept"), 0);
    assert_eq!(client.try_produce("ta", b"lost"), KAFKA_STORAGE_ERROR);
    broker.stop();
    broker.restart();
    let mut client = Connection::open(&broker);
    for (topic, kept) in [("ta", 0), ("tb", 2), ("tc", 2)] {
        wait_for_leader(&mut client, topic);
        assert_eq!(read_all(&mut client, topic).len(), kept);
        assert_eq!(client.try_produce(topic, b"new"), 0);
    }
}

#[test]
fn a_log_directory_without_meta_properties_gets_a_new_id() {
    // Apache Kafka does not start until the directory is formatted again.
    skip_unless_barnabas!();
    let mut broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    for topic in ["ta", "tb"] {
        create_topic(&mut client, topic, &[]);
        assert_eq!(client.try_produce(topic, b"kept"), 0);
    }
    broker.stop();
    for dir in [broker.log_dir(), other_dir(&broker)] {
        fs::remove_file(dir.join("meta.properties")).unwrap();
        broker.restart();
        let mut client = Connection::open(&broker);
        for topic in ["ta", "tb"] {
            wait_for_leader(&mut client, topic);
            assert_eq!(read_all(&mut client, topic), ["kept"]);
        }
        broker.stop();
    }
}

#[test]
fn a_damaged_log_affects_only_its_partition() {
    // Apache Kafka does not start with either kind of damage.
    skip_unless_barnabas!();
    let mut broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    for topic in ["ta", "tb", "tc"] {
        create_topic(&mut client, topic, &[]);
        assert_eq!(client.try_produce(topic, b"kept"), 0);
    }
    broker.stop();
    // Damage the length of the first batch in one log and the topic id of another.
    let log = broker.log_dir().join("ta-0/00000000000000000000.log");
    let mut bytes = fs::read(&log).unwrap();
    bytes[8] = 0x80;
    fs::write(&log, bytes).unwrap();
    fs::write(broker.log_dir().join("tc-0/partition.metadata"), "x").unwrap();
    broker.restart();
    let mut client = Connection::open(&broker);
    wait_for_leader(&mut client, "tb");
    assert_eq!(read_all(&mut client, "tb"), ["kept"]);
    for topic in ["ta", "tc"] {
        assert_eq!(client.try_produce(topic, b"more"), KAFKA_STORAGE_ERROR);
    }
    broker.wait_for_log("a log is damaged");
    delete_topic(&mut client, "tc");
    wait_until("the topic is deleted", || {
        is_deleted(&broker.log_dir(), "tc-0")
    });
    broker.stop();
}

#[test]
fn a_failure_of_the_metadata_log_directory_stops_the_broker() {
    let broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "ta", &[("segment.bytes", "1048576")]);
    fs::rename(broker.log_dir(), broker.directory().join("aside")).unwrap();
    let value = vec![b'x'; 600_000];
    for _ in 0..4 {
        let request = protocol_tests::wire::frame(9, 7, &produce("ta", -1, &[&value]));
        if client.send(&request).is_err() || !matches!(client.receive(), Ok(Some(_))) {
            break;
        }
    }
    broker.process().wait_for_exit(LIMIT);
    fs::create_dir_all(broker.log_dir()).unwrap();
    if broker.kind() == BrokerKind::Barnabas {
        let output = broker.output();
        assert!(output.contains("metadata log"), "{output}");
        // A missing file system must not be mistaken for a new cluster.
        let directory = broker.directory();
        fs::rename(directory.join("aside"), directory.join("aside2")).unwrap();
    }
}

#[test]
fn a_full_disk_rejects_records_until_there_is_room() {
    // Apache Kafka takes the directory offline, and shuts down if it was the last one.
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[("log.index.size.max.bytes", "4096")]);
    let Some(small) = SmallFileSystem::mount(&broker.log_dir(), "16m") else {
        return;
    };
    broker.restart();
    let mut client = Connection::open(&broker);
    let options = [("segment.bytes", "1048576"), ("file.delete.delay.ms", "0")];
    create_topic(&mut client, "full", &options);
    let value = |at: usize| format!("{at:06}{}", "x".repeat(100_000));
    let mut count = 0;
    let fill = |client: &mut Connection, count: &mut usize| loop {
        match client.try_produce("full", value(*count).as_bytes()) {
            0 => *count += 1,
            code => {
                assert_eq!(code, KAFKA_STORAGE_ERROR);
                return;
            }
        }
    };
    fill(&mut client, &mut count);
    assert!(count > 50, "{count}");
    for _ in 0..20 {
        assert_eq!(
            client.try_produce("full", value(count).as_bytes()),
            KAFKA_STORAGE_ERROR
        );
    }
    assert!(describe_log_dirs(&mut client)["data"].is_ok());
    let expected: Vec<String> = (0..count).map(value).collect();
    // Every acknowledged record is stored.
    assert_eq!(read_all(&mut client, "full"), expected);
    assert_eq!(client.end_offset("full", 0), i64::try_from(count).unwrap());
    assert_eq!(delete_records(&mut client, "full", -1).0, 0);
    wait_until("the disk has room again", || {
        client.try_produce("full", b"room") == 0
    });
    broker.stop();
    broker.restart();
    let mut client = Connection::open(&broker);
    let end = usize::try_from(client.end_offset("full", 0)).unwrap();
    assert_eq!(end, count + 1);
    let last = client.fetch("full", i64::try_from(count).unwrap());
    assert_eq!(last[0].1, "room");
    drop(small);
}

#[test]
fn a_new_partition_is_created_in_a_log_directory_with_free_space() {
    // Apache Kafka takes the full directory offline.
    skip_unless_barnabas!();
    let mut broker = prepare_with_two_log_dirs(&[]);
    let Some(small) = SmallFileSystem::mount(&other_dir(&broker), "1m") else {
        return;
    };
    broker.restart();
    let filling = other_dir(&broker).join("filling");
    let mut file = fs::File::create(&filling).unwrap();
    while file.write_all(&[0; 4096]).is_ok() {}
    let mut client = Connection::open(&broker);
    for topic in ["ta", "tb", "tc"] {
        create_topic(&mut client, topic, &[]);
        let place = location(&mut client, topic).0;
        assert_eq!(place.as_deref(), Some("data"));
        assert_eq!(client.try_produce(topic, b"kept"), 0);
    }
    drop(file);
    fs::remove_file(&filling).unwrap();
    create_topic(&mut client, "td", &[]);
    let place = location(&mut client, "td").0;
    assert_eq!(place.as_deref(), Some("other"));
    broker.stop();
    drop(small);
}

#[test]
fn unrelated_directories_in_a_log_directory_are_ignored() {
    // Apache Kafka does not start with such directories.
    skip_unless_barnabas!();
    let mut broker = start_with_two_log_dirs(&[]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "a.b-delete", &[]);
    assert_eq!(client.try_produce("a.b-delete", b"kept"), 0);
    broker.stop();
    // Regression test for KAFKA-5232.
    fs::create_dir(other_dir(&broker).join("lost+found")).unwrap();
    fs::create_dir(broker.log_dir().join("lost+found")).unwrap();
    broker.restart();
    let mut client = Connection::open(&broker);
    wait_until("a leader", || {
        client.try_produce("a.b-delete", b"more") == 0
    });
    assert_eq!(read_all(&mut client, "a.b-delete"), ["kept", "more"]);
    assert!(other_dir(&broker).join("lost+found").exists());
}

mod release {
    use super::*;

    #[test]
    fn a_move_speeds_up_when_its_throttle_is_removed() {
        let broker = start_with_two_log_dirs(&[]);
        let mut client = Connection::open(&broker);
        create_topic(&mut client, "slow", &[]);
        for _ in 0..10 {
            assert_eq!(client.try_produce("slow", &vec![b'x'; 500_000]), 0);
        }
        let throttle = "replica.alter.log.dirs.io.max.bytes.per.second";
        let set =
            |client: &mut Connection, rate| alter_option(client, (BROKER, "1"), throttle, rate);
        assert_eq!(set(&mut client, Some("1")), 0);
        let other = other_dir(&broker);
        assert_eq!(move_replica(&mut client, "slow", utf8(&other)), 0);
        wait_until("some records are copied", || {
            let replicas = describe_log_dirs(&mut client)["other"].clone().unwrap();
            let copy = replicas.get(&("slow".to_owned(), 0));
            copy.is_some_and(|copy| (1..10).contains(&copy[0].lag))
        });

        // At the old rate, the bytes that are copied so far would cause a pause of a minute.
        let removed_at = Instant::now();
        assert_eq!(set(&mut client, None), 0);
        wait_until("the replica has moved", || other.join("slow-0").exists());
        assert!(removed_at.elapsed().as_secs() < 40);
    }
}
