//! Many ordinary clients on a node with 256 MiB. They may be slowed, but none is closed, and none harms another.

use std::io::Read;
use std::time::{Duration, Instant};
use std::{fs, thread};

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, FetchRequest, FetchResponse, JoinGroupRequest,
    JoinGroupResponse, ProduceResponse,
};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use protocol_tests::log_dirs::{
    files_below, move_replica, other_dir, prepare_with_two_log_dirs, utf8,
};
use protocol_tests::metrics::{MetricsEndpoint, commit};
use protocol_tests::slow_disk::HeldCalls;
use protocol_tests::tools::{kcat_with_input, run_python_script};
use protocol_tests::topics::create_topic;
use protocol_tests::wait::pause;
use protocol_tests::wire::{Connection, fetch, frame, group_id, produce, str_bytes};
use protocol_tests::{Broker, skip_unless_barnabas};

const SMALL_NODE: [(&str, &str); 2] = [
    ("node.memory.bytes", "268435456"),
    ("socket.listen.backlog.size", "4096"),
];
const WAITERS: &str = "barnabas_request_memory_waiters{role=\"broker\"}";
const USED: &str = "barnabas_request_memory_used_bytes{role=\"broker\"}";
/// The largest value that a producer sends by default, with room for its batch.
const LARGE: usize = 900_000;
const PEAK_MIB_MAX: usize = 200;
/// The input of each connection that the memory of requests excludes (docs/reference/limits.md).
const CONNECTION_KIB: usize = 8;

fn connect(node: &Broker, count: usize) -> Vec<Connection> {
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, most, most).unwrap();
    (0..count).map(|_| Connection::open(node)).collect()
}

#[track_caller]
fn expect_stored(client: &mut Connection) {
    let (_, response): (_, ProduceResponse) = client.receive_response(9);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

#[track_caller]
fn assert_unharmed(node: &Broker) {
    assert_unharmed_within(node, PEAK_MIB_MAX);
}

#[track_caller]
fn assert_unharmed_within(node: &Broker, limit_mib: usize) {
    println!("a peak of {} MiB", node.peak_mib());
    assert!(node.peak_mib() < limit_mib, "{} MiB", node.peak_mib());
    assert!(
        !node.output().contains("connection closed"),
        "{}",
        node.last_output()
    );
}

/// A fetch without a session, as from librdkafka.
fn fetch_all(topic: &str, partitions: i32, wait_ms: i32) -> FetchRequest {
    let mut request = fetch(topic, 0).with_max_wait_ms(wait_ms);
    let one = request.topics[0].partitions[0].clone();
    let all = (0..partitions).map(|it| one.clone().with_partition(it));
    request.topics[0].partitions = all.collect();
    request
}

/// Each producer sends so many requests to a disk that pauses until more than all memory of requests is asked for.
fn pause_disk(producers: usize, (requests, bytes): (usize, usize), span: Duration) {
    let mut node = prepare_with_two_log_dirs(&SMALL_NODE);
    let metrics = MetricsEndpoint::enable(&mut node);
    node.restart();
    let mut other = Connection::open(&node);
    for (topic, dir) in [("good", node.log_dir()), ("bad", other_dir(&node))] {
        move_replica(&mut other, topic, utf8(&dir));
        create_topic(&mut other, topic, &[]);
        other.produce(topic, 1, &[b"first"]);
    }
    let mut clients = connect(&node, producers + 1);
    let mut consumer = clients.pop().unwrap();
    let patient = fetch("good", 1)
        .with_max_wait_ms(600_000)
        .with_min_bytes(60 << 20);
    consumer.send(&frame(12, 1, &patient)).unwrap();
    let mut files = files_below(&other_dir(&node));
    files.retain(|it| it.extension().is_some_and(|it| it == "log"));
    let held = HeldCalls::start(&node, "pwrite64,pwritev,write", &files);
    let sent = frame(9, 1, &produce("bad", 1, &[&vec![0; bytes]])).repeat(requests);
    thread::scope(|scope| {
        for client in &mut clients {
            let write = || {
                client.send(&sent).unwrap();
                (0..requests).for_each(|_| expect_stored(client));
            };
            let small = thread::Builder::new().stack_size(256 << 10);
            small.spawn_scoped(scope, write).unwrap();
        }
        node.wait_until("producers wait", || metrics.scrape().value(WAITERS) > 0.0);
        node.wait_for_log("a request waits for memory");
        let _: (_, FetchResponse) = consumer.receive_response(12);
        let until = Instant::now() + span;
        while Instant::now() < until {
            other.produce("good", 1, &[&vec![0; LARGE]]);
            pause(Duration::from_millis(500));
        }
        held.release();
    });
    let stored = usize::try_from(other.end_offset("bad", 0)).unwrap();
    assert_eq!(stored, 1 + producers * requests);
    assert_unharmed_within(&node, PEAK_MIB_MAX + producers * CONNECTION_KIB / 1024);
    metrics.wait_for(USED, 0.0);
}

#[test]
fn large_producers_of_a_paused_disk_wait_and_leave_room_for_the_other_disk() {
    skip_unless_barnabas!();
    // That is longer than a client may stall.
    pause_disk(150, (1, LARGE), Duration::from_secs(12));
}

#[test]
fn thousands_of_small_producers_of_a_paused_disk_stay_within_the_memory() {
    skip_unless_barnabas!();
    pause_disk(3000, (5, 40_000), Duration::from_secs(2));
}

#[test]
fn idle_consumers_of_many_partitions_delay_no_busy_one() {
    skip_unless_barnabas!();
    let (node, metrics) = MetricsEndpoint::start(&SMALL_NODE);
    let mut busy = Connection::open(&node);
    busy.create_topic_with_leaders("quiet", 200);
    busy.create_topic_with_leaders("busy", 1000);
    let mut idle = connect(&node, 400);
    let request = frame(12, 1, &fetch_all("quiet", 200, 600_000));
    idle.iter_mut().for_each(|it| it.send(&request).unwrap());
    node.wait_until("the fetches wait", || metrics.scrape().value(USED) > 1e7);
    busy.produce("busy", 1, &[b"one"]);
    let response = busy.call(12, &fetch_all("busy", 1000, 500));
    assert_eq!(response.responses[0].partitions[0].high_watermark, 1);
    assert!(idle.iter().all(|it| it.is_silent(Duration::from_micros(1))));
    assert_unharmed(&node);
}

#[test]
fn producers_on_slow_links_are_served_and_delay_no_fast_one() {
    skip_unless_barnabas!();
    let (node, metrics) = MetricsEndpoint::start(&SMALL_NODE);
    let mut fast = Connection::open(&node);
    fast.create_topic("t", 1);
    let mut slow = connect(&node, 80);
    let request = frame(9, 1, &produce("t", 1, &[&vec![0; LARGE]]));
    let parts = request.chunks(LARGE / 9);
    let count = parts.len();
    for part in parts {
        fast.produce("t", 1, &[&vec![0; LARGE]]);
        slow.iter_mut().for_each(|it| it.send(part).unwrap());
    }
    slow.iter_mut().for_each(expect_stored);
    assert_eq!(usize::try_from(fast.end_offset("t", 0)), Ok(80 + count));
    let waits = "barnabas_request_memory_waits_total{role=\"broker\"}";
    assert_eq!(metrics.scrape().value(waits), 0.0);
    assert_unharmed(&node);
}

#[test]
fn a_fast_producer_overtakes_slow_ones_that_wait_for_memory() {
    skip_unless_barnabas!();
    let (node, metrics) = MetricsEndpoint::start(&SMALL_NODE);
    Connection::open(&node).create_topic("t", 1);
    let mut slow = connect(&node, 130);
    let request = frame(9, 1, &produce("t", 1, &[&vec![0; LARGE]]));
    let (beginning, rest) = request.split_at(8 << 10);
    slow.iter_mut().for_each(|it| it.send(beginning).unwrap());
    node.wait_until("producers wait", || metrics.scrape().value(WAITERS) > 0.0);
    for _ in 0..10 {
        Connection::open(&node).produce("t", 1, &[&vec![0; LARGE]]);
    }
    thread::scope(|scope| {
        for client in &mut slow {
            scope.spawn(|| {
                client.send(rest).unwrap();
                expect_stored(client);
            });
        }
    });
    assert_unharmed(&node);
}

#[test]
fn all_members_of_a_group_with_long_subscriptions_join_at_once() {
    skip_unless_barnabas!();
    let delay = [("group.initial.rebalance.delay.ms", "2000")];
    let node = Broker::start_with(&[&SMALL_NODE[..], &delay].concat());
    let mut members = connect(&node, 300);
    members[0].create_topic("t", 1);
    commit(&mut members[0], "g", "t", 0);
    let protocol = |name| {
        JoinGroupRequestProtocol::default()
            .with_name(str_bytes(name))
            .with_metadata(vec![1; 65_000].into())
    };
    let join = JoinGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_session_timeout_ms(45_000)
        .with_rebalance_timeout_ms(300_000)
        .with_protocol_type(str_bytes("other"))
        .with_protocols(["range", "cooperative-sticky"].map(protocol).into());
    let join = frame(3, 1, &join);
    members.iter_mut().for_each(|it| it.send(&join).unwrap());
    let listed = members.iter_mut().map(|it| {
        let (_, response): (_, JoinGroupResponse) = it.receive_response(3);
        assert_eq!((response.error_code, response.generation_id), (0, 1));
        response.members.len()
    });
    assert_eq!(listed.sum::<usize>(), 300);
    assert_unharmed(&node);
}

#[test]
fn a_long_description_delays_no_connection_of_its_thread() {
    skip_unless_barnabas!();
    let node = Broker::start();
    let mut others = connect(
        &node,
        2 * thread::available_parallelism().unwrap().get() + 1,
    );
    others.iter_mut().for_each(Connection::check_api_versions);
    let mut admin = others.pop().unwrap();
    let group = |it: usize| {
        DescribeConfigsResource::default()
            .with_resource_type(32)
            .with_resource_name(str_bytes(&it.to_string()))
            .with_configuration_keys(Some(vec![str_bytes("consumer.session.timeout.ms")]))
    };
    let request = DescribeConfigsRequest::default().with_resources((0..8000).map(group).collect());
    admin.send(&frame(4, 1, &request)).unwrap();
    let mut rounds = 0;
    while admin.is_silent(Duration::from_micros(1)) {
        others.iter_mut().for_each(Connection::check_api_versions);
        rounds += 1;
    }
    let (_, response): (_, DescribeConfigsResponse) = admin.receive_response(4);
    assert_eq!(response.results.len(), 8000);
    assert!(rounds > 10, "{rounds}");
}

#[test]
fn options_for_large_records_win_as_far_as_the_memory_allows() {
    skip_unless_barnabas!();
    let large = ["socket.request.max.bytes", "message.max.bytes"].map(|it| (it, "209715200"));
    let node = Broker::start_with(&[&SMALL_NODE[..], &large].concat());
    assert!(
        node.wait_for_log("the memory of this node")
            .contains("mib=256")
    );
    assert!(
        node.wait_for_log("request size limit")
            .contains("limit=67108864")
    );
    let mut client = Connection::open(&node);
    create_topic(&mut client, "t", &[]);
    create_topic(&mut client, "compacted", &[("cleanup.policy", "compact")]);
    for (topic, codec, bytes) in [("t", "none", 40_000_000), ("compacted", "zstd", 20_000_000)] {
        let file = node.directory().join("value");
        fs::write(&file, "x".repeat(bytes)).unwrap();
        let arguments = format!(
            "-P -t {topic} -k key -z {codec} -X message.max.bytes=209715200 {}",
            utf8(&file)
        );
        kcat_with_input(&node, &Vec::from_iter(arguments.split(' ')), b"");
        assert_eq!(client.end_offset(topic, 0), 1);
    }
    assert_unharmed(&node);
}

#[test]
fn a_topic_raises_the_limit_and_a_batch_beyond_it_gets_an_error() {
    skip_unless_barnabas!();
    const MESSAGE_TOO_LARGE: i16 = 10;
    let mut node = Broker::start_with(&[("node.memory.bytes", "134217728")]);
    let mut client = Connection::open(&node);
    create_topic(&mut client, "t", &[("max.message.bytes", "90000000")]);
    let [allowed, beyond] = [20_000_000, 35_000_000].map(|it| produce("t", -1, &[&vec![0; it]]));
    for version in [3, 9] {
        let frames = [&allowed, &beyond, &produce("t", 1, &[b"x"])].map(|it| frame(version, 1, it));
        client.send(&frames.concat()).unwrap();
        for code in [0, MESSAGE_TOO_LARGE, 0] {
            let (_, response): (_, ProduceResponse) = client.receive_response(version);
            assert_eq!(
                response.responses[0].partition_responses[0].error_code,
                code
            );
        }
    }
    assert_eq!(client.end_offset("t", 0), 4);
    assert!(
        node.wait_for_log("refused a batch")
            .contains("node.memory.bytes")
    );

    node.stop();
    node.use_tls("none");
    node.restart();
    assert_eq!(
        run_python_script("crowds.py", &node, &["large_record"]).trim(),
        "MSG_SIZE_TOO_LARGE"
    );
    assert_unharmed(&node);
}

#[test]
fn large_batches_take_turns_at_the_compression_of_their_topic() {
    skip_unless_barnabas!();
    let node = Broker::start_with(&SMALL_NODE);
    let mut clients = connect(&node, 8);
    create_topic(
        &mut clients[0],
        "t",
        &[
            ("compression.type", "lz4"),
            ("max.message.bytes", "16000000"),
        ],
    );
    let mut noise = vec![0; 14_000_000];
    fs::File::open("/dev/urandom")
        .unwrap()
        .read_exact(&mut noise)
        .unwrap();
    let request = &frame(9, 1, &produce("t", 1, &[&noise]));
    thread::scope(|scope| {
        for client in &mut clients {
            scope.spawn(move || {
                client.send(request).unwrap();
                expect_stored(client);
            });
        }
    });
    println!("a peak of {} MiB", node.peak_mib());
    assert!(node.peak_mib() < 256);
}
