//! Requests that would take far more memory or time than their bytes, and what they leave behind.

use std::time::Instant;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic,
};
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeProducersRequest, ElectLeadersRequest, OffsetFetchRequest,
    ShareGroupHeartbeatRequest,
};
use kafka_protocol::protocol::Request;
use protocol_tests::cluster::Cluster;
use protocol_tests::metrics::commit;
use protocol_tests::topics::create_topic;
use protocol_tests::wire::{
    Connection, api_versions, commit_request, create_topics, fetch, frame, group_id, str_bytes,
    topic_name,
};
use protocol_tests::{Broker, skip_unless_barnabas};

#[cfg(feature = "later-tiers")]
use protocol_tests::swollen::NAME;

#[cfg(feature = "later-tiers")]
const MIB: usize = 1 << 20;
const INVALID_REQUEST: i16 = 42;
const SMALL_NODE: (&str, &str) = ("node.memory.bytes", "268435456");
#[cfg(feature = "later-tiers")]
const WITH_FEW_ADDRESSES: &str = "ulimit -v 6000000 && exec \"$@\"";
#[cfg(feature = "later-tiers")]
const NO_NEW_TOPICS: (&str, &str) = ("auto.create.topics.enable", "false");

#[cfg(feature = "later-tiers")]
fn api_keys(port: u16) -> Vec<i16> {
    let listed = Connection::open_to_port(port)
        .call(3, &api_versions())
        .api_keys;
    listed.iter().map(|it| it.api_key).collect()
}

/// Each API with a port that serves it.
#[cfg(feature = "later-tiers")]
fn all_apis(node: &Broker) -> Vec<(i16, u16)> {
    let of = |port| api_keys(port).into_iter().map(move |key| (key, port));
    let mut all: Vec<_> = of(node.port()).chain(of(node.controller_port())).collect();
    all.sort_by_key(|it| it.0);
    all.dedup_by_key(|it| it.0);
    all
}

/// Returns whether the request has got a response.
fn send(port: u16, frame: &[u8]) -> bool {
    let mut client = Connection::open_to_port(port);
    // A Produce with acks=0 has no response, so a second request marks the end.
    let sent = client
        .send(frame)
        .and_then(|()| client.send(&self::frame(3, 2, &api_versions())));
    sent.is_ok() && matches!(client.receive(), Ok(Some(_)))
}

#[cfg(feature = "later-tiers")]
fn limit_address_space(node: &mut Broker) {
    node.run_under(&["sh", "-c", WITH_FEW_ADDRESSES, "sh"]);
}

#[cfg(feature = "later-tiers")]
fn start_with_group(limit: usize) -> Broker {
    let mut node = Broker::prepare(&[
        NO_NEW_TOPICS,
        ("request.memory.max.bytes", &limit.to_string()),
    ]);
    node.use_kafka_settings();
    limit_address_space(&mut node);
    restart_with_group(&mut node);
    node
}

#[cfg(feature = "later-tiers")]
fn restart_with_group(node: &mut Broker) {
    node.restart();
    let mut client = Connection::open(node);
    client.create_topic(NAME, 1);
    commit(&mut client, NAME, NAME, 0);
}

#[track_caller]
fn expect_refusal<R: Request>(node: &Broker, version: i16, request: &R, cause: &str) {
    assert!(!send(node.port(), &frame(version, 1, request)), "{cause}");
    node.wait_for_log(cause);
}

#[test]
fn long_arrays_long_names_and_repeats_are_refused_with_their_cause() {
    skip_unless_barnabas!();
    let node = Broker::start();
    let topic = TopicPartitions::default().with_partitions(vec![0; 1_000_001]);
    expect_refusal(
        &node,
        2,
        &ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic])),
        "more than 1000000 elements",
    );
    let topic = TopicRequest::default()
        .with_name(topic_name(&"n".repeat(30_000)))
        .with_partition_indexes((0..2_000).collect());
    expect_refusal(
        &node,
        0,
        &DescribeProducersRequest::default().with_topics(vec![topic]),
        "request.memory.max.bytes",
    );
    let groups = vec![OffsetFetchRequestGroup::default().with_topics(None); 2_000];
    expect_refusal(
        &node,
        8,
        &OffsetFetchRequest::default().with_groups(groups),
        "repeats an entry",
    );
}

#[test]
fn a_small_node_returns_the_offsets_of_200_000_partitions() {
    let node = Broker::start_with(&[SMALL_NODE, ("offsets.topic.replication.factor", "1")]);
    let mut client = Connection::open(&node);
    client.create_topic("t0", 1);
    commit(&mut client, "g", "t0", 7);
    let topic = |it| {
        OffsetFetchRequestTopic::default()
            .with_name(topic_name(&format!("t{it}")))
            .with_partition_indexes((0..100).collect())
    };
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id("g"))
        .with_topics(Some((0..2_000).map(topic).collect()));
    let topics = client.call(7, &request).topics;
    assert_eq!(
        (topics.len(), topics[0].partitions[0].committed_offset),
        (2_000, 7)
    );
}

/// A small node whose group `g` has 32 kB of metadata for each of so many partitions of `t`.
fn start_with_long_offsets(partitions: i32) -> (Broker, Connection) {
    let node = Broker::start_with(&[SMALL_NODE, ("offset.metadata.max.bytes", "32000")]);
    let mut client = Connection::open(&node);
    client.create_topic("t", partitions);
    commit(&mut client, "g", "t", 0);
    let mut request = commit_request("g", "t", 1);
    request.topics[0].partitions[0].committed_metadata = Some(str_bytes(&"m".repeat(32_000)));
    for index in 0..partitions {
        request.topics[0].partitions[0].partition_index = index;
        assert_eq!(
            client.call(8, &request).topics[0].partitions[0].error_code,
            0
        );
    }
    (node, client)
}

#[test]
fn stored_texts_do_not_multiply_in_a_response() {
    skip_unless_barnabas!();
    let (node, mut client) = start_with_long_offsets(200);
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partition_indexes((0..200).collect());
    let request = |times| {
        OffsetFetchRequest::default()
            .with_group_id(group_id("g"))
            .with_topics(Some(vec![topic.clone(); times]))
    };
    let before = node.peak_mib();
    expect_refusal(&node, 7, &request(10), "its response would have");
    assert!(node.peak_mib() < before + 20);
    let last = &client.call(7, &request(1)).topics[0].partitions[199];
    assert_eq!(last.metadata.as_ref().unwrap().len(), 32_000);
}

fn describe_groups(count: usize) -> DescribeConfigsRequest {
    let group = |it: usize| {
        DescribeConfigsResource::default()
            .with_resource_type(32)
            .with_resource_name(str_bytes(&it.to_string()))
    };
    DescribeConfigsRequest::default().with_resources((0..count).map(group).collect())
}

#[test]
fn invented_resources_are_described_up_to_the_limit() {
    skip_unless_barnabas!();
    let node = Broker::start_with(&[("request.memory.max.bytes", "1048576")]);
    let results = Connection::open(&node)
        .call(4, &describe_groups(500))
        .results;
    assert_eq!(
        [0, 499].map(|it| results[it].error_code),
        [0, INVALID_REQUEST]
    );
}

#[test]
fn long_options_do_not_multiply_in_a_description() {
    skip_unless_barnabas!();
    let node = Broker::start_with(&[SMALL_NODE]);
    let mut client = Connection::open(&node);
    let names = ["leader", "follower"].map(|it| format!("{it}.replication.throttled.replicas"));
    let replicas = ["1000:1"; 4_500].join(",");
    create_topic(
        &mut client,
        "t",
        &names.each_ref().map(|it| (&**it, &*replicas)),
    );
    let resource = |other: i32| {
        let keys = [&names[0], &names[1], &other.to_string()].map(|it| str_bytes(it));
        DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(str_bytes("t"))
            .with_configuration_keys(Some(keys.into()))
    };
    let request = DescribeConfigsRequest::default()
        .with_include_synonyms(true)
        .with_resources((0..2_000).map(resource).collect());
    let before = node.peak_mib();
    send(node.port(), &frame(4, 1, &request));
    assert!(node.peak_mib() < before + 100, "{} MiB", node.peak_mib());
}

#[test]
fn a_long_id_is_not_stored_for_many_share_partitions() {
    skip_unless_barnabas!();
    let node = Broker::start_with(&[("offsets.topic.num.partitions", "1")]);
    let mut client = Connection::open(&node);
    client.create_topic("t", 40);
    commit(&mut client, "g", "t", 0);
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(group_id(&"g".repeat(30_000)))
        .with_member_id(str_bytes("m"))
        .with_subscribed_topic_names(Some(vec![topic_name("t")]));
    assert_eq!(client.call(1, &request).error_code, INVALID_REQUEST);
}

#[test]
fn claimed_partitions_get_no_fetch_session() {
    skip_unless_barnabas!();
    let node = Broker::start();
    let mut client = Connection::open(&node);
    let mut call = |id, epoch, partitions: std::ops::Range<i32>| {
        let mut request = fetch("none", 0)
            .with_session_id(id)
            .with_session_epoch(epoch);
        let one = request.topics[0].partitions[0].clone();
        request.topics[0].partitions = partitions
            .map(|it| one.clone().with_partition(it))
            .collect();
        client.call(12, &request).session_id
    };
    assert_eq!(call(0, 0, 0..300), 0);
    let id = call(0, 0, 0..150);
    assert_ne!(id, 0);
    call(id, 1, 150..300);
    assert_eq!(call(id, 2, 0..0), 0);
}

#[test]
fn the_limit_for_clients_stops_no_follower() {
    skip_unless_barnabas!();
    let node = Broker::start_with(&[("request.memory.max.bytes", "1048576")]);
    let mut request = fetch("none", 0);
    request.topics[0]
        .partitions
        .resize(2_000, Default::default());
    expect_refusal(&node, 12, &request, "request.memory.max.bytes");
    assert!(send(
        node.port(),
        &frame(12, 1, &request.with_replica_id(2.into()))
    ));
}

#[test]
fn a_request_that_no_envelope_can_carry_is_refused() {
    skip_unless_barnabas!();
    let cluster = Cluster::start_combined(3, &[("socket.request.max.bytes", "30000")]);
    let length = 30_004 - frame(4, 1, &create_topics("", 1)).len();
    let mut client = cluster.connect(cluster.active_controller() % 3 + 1);
    let response = client.call(4, &create_topics(&"n".repeat(length), 1));
    assert_eq!(response.topics[0].error_code, INVALID_REQUEST);
    let controller = cluster.node(cluster.active_controller());
    controller.wait_for_log("connection closed");
    let attempts = controller.output().matches("connection closed").count();
    assert!(attempts <= 10, "{attempts} attempts");
}

#[test]
fn a_flood_of_closed_connections_has_a_summary() {
    skip_unless_barnabas!();
    let mut node = Broker::start();
    let began = Instant::now();
    let mut sent = 0;
    // A slow machine needs more than one period for the lines that it admits.
    let admitted = || 100 * (1 + began.elapsed().as_secs() / 5);
    while sent < 2 * admitted() {
        assert!(!send(node.port(), &[0, 0, 0, 1, 0]));
        sent += 1;
    }
    node.stop();
    let output = node.output();
    let lines = output.matches("WARN connection closed").count() as u64;
    assert!((100..=admitted()).contains(&lines), "{lines} of {sent}");
    assert!(output.contains("summary: connection closed"), "{output}");
}

#[test]
fn a_flood_of_any_other_line_has_a_summary_too() {
    skip_unless_barnabas!();
    let mut node = Broker::start();
    let mut client = Connection::open(&node);
    // The name and the version of the software, the cluster, the node and no tags.
    let body = [&[2, b'a', 2, b'1', 6][..], b"other", &[0, 0, 0, 1, 0]].concat();
    (0..2000).for_each(|_| drop(client.call_flexible(18, 5, &body).unwrap()));
    node.stop();
    let output = node.output();
    let lines = output.matches("expected_cluster").count();
    assert!(
        (100..2000).contains(&lines) && output.contains("summary: "),
        "{lines}"
    );
}

#[cfg(feature = "later-tiers")]
mod second {
    use std::thread;
    use std::time::Duration;

    use kafka_protocol::messages::ListTransactionsRequest;
    use nix::sys::signal::Signal;
    use protocol_tests::acls::{self, acl};
    use protocol_tests::measure::cpu_time;
    use protocol_tests::quotas::set_quota;
    use protocol_tests::swollen::{self, Shape};
    use protocol_tests::transactions::{TRANSACTION, find_coordinator, init_request};
    use protocol_tests::wait::pause;
    use protocol_tests::wire::produce;

    use super::*;

    /// The node finds all requests at once, and each needs a response of 13 MB.
    fn ask_for_long_offsets_together() -> (Broker, [Connection; 100]) {
        let (node, _) = start_with_long_offsets(400);
        let all = OffsetFetchRequest::default()
            .with_group_id(group_id("g"))
            .with_topics(None);
        let mut clients = [(); 100].map(|()| Connection::open(&node));
        clients.iter_mut().for_each(Connection::check_api_versions);
        node.process().signal(Signal::SIGSTOP);
        clients
            .iter_mut()
            .for_each(|it| it.send(&frame(7, 1, &all)).unwrap());
        node.process().signal(Signal::SIGCONT);
        (node, clients)
    }

    /// Stores one transactional id, and returns a request whose pattern takes long to match it.
    fn costly_listing(node: &Broker) -> (Connection, ListTransactionsRequest) {
        let mut client = Connection::open(node);
        let id = "a".repeat(30_000);
        find_coordinator(&mut client, TRANSACTION, &id);
        node.wait_until("the id exists", || {
            client.call(4, &init_request(&id, 60_000)).error_code == 0
        });
        let pattern = Some(str_bytes("(.*a){60}b"));
        let request = ListTransactionsRequest::default().with_transactional_id_pattern(pattern);
        (client, request)
    }

    #[test]
    fn every_api_bears_swollen_requests_with_a_limited_address_space() {
        skip_unless_barnabas!();
        let node = start_with_group(MIB);
        let mut responses = 0;
        for (key, port) in all_apis(&node) {
            for request in swollen::requests(key, MIB) {
                let has_response = send(port, &request.frame);
                assert!(
                    node.is_alive() && node.peak_mib() < 60,
                    "{}",
                    request.description
                );
                assert!(
                    !has_response || request.shape != Shape::FalseLength,
                    "{}",
                    request.description
                );
                responses += usize::from(has_response);
            }
        }
        assert!(
            responses > 250,
            "only {responses} requests have reached their handlers"
        );
    }

    #[test]
    fn unread_responses_are_bounded() {
        skip_unless_barnabas!();
        let node = Broker::start_with(&[SMALL_NODE]);
        let mut request = describe_groups(400);
        for it in &mut request.resources {
            it.resource_name = str_bytes(&format!("{:30000}", it.resource_name.as_str()));
        }
        let request = frame(4, 1, &request);
        let mut clients = [(); 12].map(|()| Connection::open(&node));
        thread::scope(|scope| {
            for client in &mut clients {
                scope.spawn(|| client.send(&request).unwrap());
            }
        });
        node.wait_for_log("for unsent responses");
        assert!(node.peak_mib() < 240, "{} MiB", node.peak_mib());
    }

    #[test]
    fn a_crowd_that_reads_its_large_responses_gets_them_all() {
        skip_unless_barnabas!();
        let (node, clients) = ask_for_long_offsets_together();
        // Responses pile up, as on a real network.
        pause(Duration::from_secs(2));
        thread::scope(|scope| {
            for mut client in clients {
                scope.spawn(move || assert!(client.receive().unwrap().unwrap().len() > 12 * MIB));
            }
        });
        assert!(node.peak_mib() < 240, "{} MiB", node.peak_mib());
    }

    #[test]
    fn small_requests_for_large_responses_that_nobody_reads_stay_within_the_memory() {
        skip_unless_barnabas!();
        let (node, clients) = ask_for_long_offsets_together();
        node.wait_for_log("unsent responses");
        drop(clients);
        Connection::open(&node).check_api_versions();
        assert!(node.peak_mib() < 240, "{} MiB", node.peak_mib());
    }

    #[test]
    fn unfinished_frames_give_way_and_delay_no_small_one() {
        skip_unless_barnabas!();
        let node = Broker::start_with(&[SMALL_NODE]);
        let large = frame(9, 1, &produce("t", 1, &[&vec![0; 30 * MIB]]));
        let mut other = Connection::open(&node);
        other.create_topic("t", 1);
        let mut stalled = [(); 4].map(|()| Connection::open(&node));
        for client in &mut stalled {
            client.send(&large[..large.len() - 1]).unwrap();
        }
        other.produce("t", 1, &[b"small"]);
        assert!(
            stalled
                .iter()
                .all(|it| it.is_silent(Duration::from_millis(10)))
        );
        assert!(send(node.port(), &large));
        node.wait_for_log("for a frame");
    }

    #[test]
    fn the_time_of_a_pattern_counts_for_the_quota() {
        skip_unless_barnabas!();
        let node = Broker::start();
        let (mut client, request) = costly_listing(&node);
        set_quota(
            &node,
            &[("client-id", Some("slow"))],
            "request_percentage",
            Some(0.1),
        );
        assert!(client.call_as_client("slow", 2, &request).throttle_time_ms > 0);
    }

    #[test]
    fn a_pattern_is_not_matched_against_hidden_ids() {
        skip_unless_barnabas!();
        let node = Broker::start_with(&[acls::AUTHORIZER, acls::ALLOW_EVERYONE]);
        let (mut client, request) = costly_listing(&node);
        let cpu_of_listing = |client: &mut Connection| {
            let before = cpu_time(node.process().pid()).unwrap();
            assert_eq!(client.call(2, &request).error_code, 0);
            cpu_time(node.process().pid()).unwrap() - before
        };
        let visible = cpu_of_listing(&mut client);
        acls::create(&mut client, [acl("Deny All TransactionalId *")]);
        let hidden = cpu_of_listing(&mut client);
        assert!(hidden < visible / 3, "{hidden:?} against {visible:?}");
    }
}

#[cfg(feature = "later-tiers")]
mod release {
    use std::time::Duration;

    use kafka_protocol::messages::MetadataRequest;
    use protocol_tests::BrokerKind;
    use protocol_tests::cluster::{Roles, create_request_on};
    use protocol_tests::measure::cpu_time;
    use protocol_tests::swollen::{self, Shape};

    use super::*;

    /// What one request has cost a node.
    #[derive(Debug)]
    struct Cost {
        memory_mib: usize,
        cpu: Duration,
        stored_bytes: u64,
        lines: usize,
    }

    fn bytes_of_logs(node: &Broker) -> u64 {
        let partitions = std::fs::read_dir(node.log_dir()).unwrap().flatten();
        let files = partitions
            .flat_map(|it| std::fs::read_dir(it.path()))
            .flatten()
            .flatten();
        let logs = files.filter(|it| it.path().extension() == Some("log".as_ref()));
        logs.flat_map(|it| it.metadata()).map(|it| it.len()).sum()
    }

    /// Leaves a node whose peak of memory is low again.
    fn cost_of(node: &mut Broker, port: u16, frame: &[u8]) -> Cost {
        let so_far = || Cost {
            memory_mib: node.peak_mib(),
            cpu: cpu_time(node.process().pid()).unwrap(),
            stored_bytes: bytes_of_logs(node),
            lines: node.process().line_count(),
        };
        let before = so_far();
        send(port, frame);
        let after = so_far();
        let cost = Cost {
            memory_mib: after.memory_mib.saturating_sub(before.memory_mib),
            cpu: after.cpu.saturating_sub(before.cpu),
            stored_bytes: after.stored_bytes.saturating_sub(before.stored_bytes),
            lines: after.lines - before.lines,
        };
        if cost.memory_mib > 2 || cost.stored_bytes > 0 {
            renew(node);
        }
        cost
    }

    fn renew(node: &mut Broker) {
        node.kill();
        std::fs::remove_dir_all(node.log_dir()).unwrap();
        restart_with_group(node);
    }

    /// Too much memory asks for a larger number in `src/common/protocol/layout/requests.txt`.
    #[test]
    fn costs_grow_with_a_request_and_stay_near_its_estimate() {
        skip_unless_barnabas!();
        let limit = 32 * MIB;
        let mut too_costly = Vec::new();
        let mut factors = Vec::new();
        let mut node = start_with_group(limit);
        for (key, port) in all_apis(&node) {
            let [tenths, wholes] = [limit / 10, limit].map(|it| swollen::requests(key, it));
            for (tenth, whole) in tenths
                .iter()
                .zip(&wholes)
                .filter(|it| it.0.shape != Shape::FalseLength)
            {
                let mut costs = [tenth, whole].map(|it| cost_of(&mut node, port, &it.frame));
                // Memory is measured in whole MiB above the peak, and small requests before may have
                // raised that enough to hide the tenth.
                let grows_too_much =
                    |[small, large]: &[Cost; 2]| large.memory_mib > 10 * (small.memory_mib + 2);
                if grows_too_much(&costs) {
                    renew(&mut node);
                    costs[0] = cost_of(&mut node, port, &tenth.frame);
                }
                let [small, large] = &costs;
                let row = format!("{}: {small:?}, {large:?}", whole.description);
                println!("{row}");
                factors.push(
                    large
                        .cpu
                        .div_duration_f64(small.cpu.max(Duration::from_micros(1))),
                );
                // Caches and noise need the margin. Quadratic work would take a hundred times as long.
                if large.cpu > 20 * small.cpu + Duration::from_millis(50)
                    || grows_too_much(&costs)
                    || large.memory_mib * MIB > limit * 3 / 2
                    || large.stored_bytes > limit as u64
                    || large.lines > 200
                {
                    too_costly.push(row);
                }
            }
        }
        assert!(too_costly.is_empty(), "{too_costly:#?}");
        factors.sort_by(f64::total_cmp);
        let [median, high] = [5, 9].map(|tenths| factors[factors.len() * tenths / 10]);
        println!(
            "note: tenfold requests take {median:.1} times the CPU, a tenth of them over {high:.1}"
        );
        assert!(median <= 10.0);
    }

    #[test]
    fn a_small_broker_returns_the_metadata_of_200_000_partitions() {
        skip_unless_barnabas!();
        let nodes =
            [Roles::Broker, Roles::Broker, Roles::Controller].map(|it| (BrokerKind::Barnabas, it));
        let mut cluster = Cluster::prepare(&nodes, &[("broker.session.timeout.ms", "600000")]);
        cluster.node_mut(1).set_option(SMALL_NODE.0, SMALL_NODE.1);
        cluster.start_all();
        // A frozen broker creates no files for its partitions.
        cluster.freeze(2);
        let mut client = cluster.connect(1);
        for topic in 0..40 {
            let request = create_request_on(&format!("t{topic}"), &vec![&[2][..]; 5_000], &[]);
            assert_eq!(client.call(7, &request).topics[0].error_code, 0);
        }
        let topics = client
            .call(12, &MetadataRequest::default().with_topics(None))
            .topics;
        assert_eq!(topics.iter().flat_map(|it| &it.partitions).count(), 200_000);
        assert!(cluster.node(1).peak_mib() < 240);
    }
}

#[cfg(feature = "later-tiers")]
mod release_alone {
    use std::time::Duration;
    use std::{io, thread};

    use protocol_tests::BrokerKind;
    use protocol_tests::acls::{self, acl};
    use protocol_tests::cluster::Roles;
    use protocol_tests::memory_limit::MemoryLimit;
    use protocol_tests::swollen;
    use protocol_tests::tools::start_stock_tool;
    use protocol_tests::wait::LIMIT;

    use super::*;

    fn small_control_groups() -> [io::Result<MemoryLimit>; 3] {
        ["1", "2", "3"].map(|name| MemoryLimit::new(name, 256 << 20))
    }

    fn start_within(control_groups: &[io::Result<MemoryLimit>], cluster: &mut Cluster) {
        for (id, group) in (1..).zip(control_groups) {
            let node = cluster.node_mut(id);
            match group {
                Ok(group) => {
                    let script = format!(
                        "echo $$ >{} && {WITH_FEW_ADDRESSES}",
                        group.processes_file().display()
                    );
                    node.run_under(&["sh", "-c", &script, "sh"]);
                }
                Err(why) => {
                    println!("node {id} has no control group: {why}");
                    node.set_option(SMALL_NODE.0, SMALL_NODE.1);
                    limit_address_space(node);
                }
            }
        }
        cluster.start_all();
    }

    /// Sends each API of a port over 50 connections, while `ordinary` writes and reads the topic `orders`.
    fn swell_beside(ordinary: &mut Connection, cluster: &Cluster, port: u16) {
        for key in api_keys(port) {
            let [largest, many] = [64, 8].map(|limit| swollen::requests(key, limit * MIB));
            thread::scope(|scope| {
                let heavy = largest.iter().chain(many.iter().cycle().take(50));
                let heavy: Vec<_> = heavy
                    .map(|it| scope.spawn(|| send(port, &it.frame)))
                    .collect();
                while !heavy.iter().all(|it| it.is_finished()) {
                    let offset = ordinary.produce("orders", -1, &[b"one"]);
                    assert_eq!(ordinary.fetch("orders", offset).len(), 1);
                    assert!(ordinary.is_silent(Duration::from_millis(20)));
                }
            });
            let peaks = [1, 2, 3].map(|id| cluster.node(id).peak_mib());
            println!("API {key}: {peaks:?} MiB");
            assert!(peaks.iter().all(|it| *it < 240), "API {key}: {peaks:?} MiB");
        }
    }

    #[test]
    fn a_small_controller_keeps_leading_beside_fifty_heavy_clients() {
        skip_unless_barnabas!();
        let limits = small_control_groups();
        let mut cluster =
            Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], &[NO_NEW_TOPICS]);
        start_within(&limits, &mut cluster);
        let active = cluster.active_controller();
        cluster.create_topic_on("orders", &[&[active, active % 3 + 1]], &[]);
        let port = cluster.node(active).controller_port();
        swell_beside(&mut cluster.connect(active), &cluster, port);
        assert_eq!(cluster.active_controller(), active);
    }

    #[test]
    fn three_small_nodes_serve_clients_beside_fifty_heavy_ones() {
        skip_unless_barnabas!();
        let limits = small_control_groups();
        let mut cluster =
            acls::prepare_cluster(&[(BrokerKind::Barnabas, Roles::Both); 3], &[NO_NEW_TOPICS]);
        start_within(&limits, &mut cluster);
        let target = cluster.active_controller() % 3 + 1;
        cluster.create_topic_on("orders", &[&[target, target % 3 + 1]], &[]);
        let mut ordinary = cluster.connect(target);
        let port = cluster.node(target).port();
        cluster.create_topic("stock", 3, 3, &[]);
        let start = |tool, arguments: &str| {
            let all = format!(
                "--bootstrap-server {} --topic stock {arguments}",
                cluster.bootstrap()
            );
            start_stock_tool(tool, &all.split(' ').collect::<Vec<_>>())
        };
        let consumer = start(
            "kafka-verifiable-consumer",
            "--group-id stock --reset-policy earliest",
        );
        let producer = start(
            "kafka-verifiable-producer",
            "--throughput 10 --repeating-keys 9",
        );
        let commits_again = || {
            consumer.wait_for_line(
                consumer.line_count(),
                |it| it.contains("offsets_committed"),
                LIMIT,
            )
        };
        commits_again();
        for is_denied in [false, true] {
            if is_denied {
                let denials = [
                    "Deny All Topic t",
                    "Allow All Group stock",
                    "Allow Write Group *",
                    "Deny All TransactionalId *",
                    "Deny Alter Cluster",
                    "Deny ClusterAction Cluster",
                    "Allow Describe Cluster",
                ];
                acls::create(&mut ordinary, denials.map(acl));
            }
            swell_beside(&mut ordinary, &cluster, port);
        }
        commits_again();
        for line in [producer.lines(), consumer.lines()].concat() {
            let signs = [
                "WARN",
                "ERROR",
                "send_error",
                "\"success\":false",
                "partitions_revoked",
            ];
            assert!(!signs.iter().any(|it| line.contains(it)), "{line}");
        }
    }
}
