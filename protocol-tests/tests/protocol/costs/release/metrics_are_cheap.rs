//! What metrics cost: for a request, for a scrape, while the node is idle, and in memory.

use std::cell::Cell;
use std::time::Duration;

use kafka_protocol::messages::{CreateTopicsRequest, DeleteGroupsRequest, DeleteTopicsRequest};
use protocol_tests::callgrind::{cost_of_produce, count_warm_run};
use protocol_tests::measure::count_system_calls;
use protocol_tests::metrics::{MetricsEndpoint, commit};
use protocol_tests::wait::{pause, wait_until};
use protocol_tests::wire::{self, Connection, group_id, topic_name};
use protocol_tests::{Broker, skip_unless_barnabas};

/// Without heartbeats and checkpoints, nothing at all is due.
const NO_BACKGROUND_WORK: &[(&str, &str)] = &[
    ("broker.heartbeat.interval.ms", "1800000"),
    ("broker.session.timeout.ms", HOUR),
    ("log.initial.task.delay.ms", HOUR),
    ("replica.high.watermark.checkpoint.interval.ms", HOUR),
    ("log.flush.offset.checkpoint.interval.ms", HOUR),
    ("log.flush.start.offset.checkpoint.interval.ms", HOUR),
    ("log.cleaner.backoff.ms", HOUR),
];
const HOUR: &str = "3600000";

/// Starts a node with 10,000 partitions, each of which has a committed offset.
fn start_with_ten_thousand_partitions() -> (Broker, MetricsEndpoint) {
    let (broker, endpoint) = MetricsEndpoint::start(NO_BACKGROUND_WORK);
    let mut client = Connection::open(&broker);
    for topic in (0..100).map(|number| format!("topic-{number}")) {
        client.create_topic(&topic, 100);
        client.end_offset(&topic, 99);
        client.produce(&topic, 1, &[b"value"]);
        commit(&mut client, &topic, &topic, 0);
        let mut request = wire::commit_request(&topic, &topic, 0);
        let first = request.topics[0].partitions[0].clone();
        let all = (0..100).map(|index| first.clone().with_partition_index(index));
        request.topics[0].partitions = all.collect();
        client.call(8, &request);
    }
    (broker, endpoint)
}

#[test]
fn a_scrape_leaves_no_work_for_an_idle_node() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(NO_BACKGROUND_WORK);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 1);
    client.produce("t", 1, &[b"value"]);
    commit(&mut client, "g", "t", 0);
    // The threads of the blocking pool end ten seconds after their last work.
    let watched = Duration::from_secs(11);
    pause(watched);
    let count_after_scrape = || {
        assert_eq!(endpoint.scrape().all("_max_lag_seconds").len(), 1);
        pause(Duration::from_millis(500));
        let watch = || {
            pause(watched);
            Ok(())
        };
        let (counts, ()) =
            count_system_calls(broker.process().pid(), broker.directory(), watch).unwrap();
        println!("{counts:?}");
        counts.values().sum::<u64>()
    };
    // A stall can delay the end of a scrape or of the start, so the median of three counts.
    let idle_runs = (0..3).filter(|_| count_after_scrape() == 0);
    assert_eq!(idle_runs.take(2).count(), 2);
}

/// Creates topics, each with a client and a group of its own, scrapes them and removes them.
fn come_and_go(broker: &Broker, endpoint: MetricsEndpoint, numbers: std::ops::Range<usize>) {
    let names: Vec<_> = numbers.map(|number| format!("passing-{number}")).collect();
    let mut admin = Connection::open(broker);
    let topics = names
        .iter()
        .flat_map(|name| wire::create_topics(name, 1).topics);
    let request = CreateTopicsRequest::default().with_timeout_ms(60_000);
    admin.call(7, &request.with_topics(topics.collect()));
    let clients = names.iter().map(|name| {
        let mut client = Connection::open(broker);
        client.call_as_client(name, 9, &wire::produce(name, 1, &[b"value"]));
        commit(&mut client, name, name, 0);
        client
    });
    let clients: Vec<_> = clients.collect();
    let scrape = endpoint.scrape();
    for label in ["topic", "consumergroup", "client_id"] {
        assert!(
            !scrape.all(&format!("{label}=\"passing-")).is_empty(),
            "{label}"
        );
    }
    drop(clients);
    let groups = names.iter().map(|name| group_id(name)).collect();
    admin.call(2, &DeleteGroupsRequest::default().with_groups_names(groups));
    let topics = names.iter().map(|name| topic_name(name)).collect();
    let request = DeleteTopicsRequest::default().with_timeout_ms(60_000);
    admin.call(5, &request.with_topic_names(topics));
    drop(admin);
    broker.wait_until("their series have ended", || {
        endpoint.scrape().all("passing-").is_empty()
    });
}

mod release_alone {
    use super::*;

    /// The limit is absolute, since pipelined requests share most of their other work.
    #[test]
    fn metrics_add_few_instructions_to_a_produce() {
        skip_unless_barnabas!();
        let with = cost_of_produce(&mut MetricsEndpoint::start(&[]).0, "t");
        let without = cost_of_produce(&mut Broker::start(), "t");
        let added = with.instructions - without.instructions;
        println!("a Produce of 1 KiB: {with:?} with metrics, {without:?} without");
        assert!((1.0..500.0).contains(&added), "{with:?} and {without:?}");
        assert!(with.allocations < without.allocations + 0.5);
    }

    /// The CPU time of the same scrape differs by a factor of two between machines; this count does not.
    #[test]
    fn a_scrape_of_ten_thousand_partitions_takes_few_instructions() {
        skip_unless_barnabas!();
        let (mut broker, endpoint) = start_with_ten_thousand_partitions();
        broker.stop();
        let attempts = Cell::new(0);
        let is_complete = || {
            attempts.set(attempts.get() + 1);
            let scrape = endpoint.scrape();
            let value = |series: &str| scrape.0.get(series).copied();
            value(r#"barnabas_metrics_omitted{kind="group_partitions"}"#) == Some(9000.0)
                && value("barnabas_consumergroup_unknown_lags") == Some(0.0)
                && scrape.all("kafka_log_log_size").len() == 1000
        };
        // A scrape leaves out the groups of a coordinator that is loading or slow.
        let scrape_completely = || {
            attempts.set(0);
            wait_until("a scrape is complete", is_complete);
            Ok(())
        };
        let total = count_warm_run(&mut broker, scrape_completely).unwrap();
        let cost = total.per_request(attempts.get());
        println!("note: a scrape: {cost:?}, the mean of {}", attempts.get());
        assert!(cost.instructions < 180e6, "{cost:?}");
    }

    #[test]
    fn series_and_memory_return_after_topics_groups_and_clients_have_gone() {
        skip_unless_barnabas!();
        const ROUND: usize = 500;
        let total = std::env::var("PROTOCOL_TESTS_TOPICS").map_or(2000, |it| it.parse().unwrap());
        let mut broker = Broker::prepare(&[
            ("log.segment.delete.delay.ms", "0"),
            ("metrics.max.topics", "100"),
            ("metrics.max.partitions", "100"),
        ]);
        // The allocator would keep free memory for a while, which makes the resident size vary.
        broker.set_env("MIMALLOC_PURGE_DELAY", "0");
        let endpoint = MetricsEndpoint::enable(&mut broker);
        broker.restart();
        let series = || {
            let connections =
                r#"kafka_server_socket_server_metrics_connection_count{listener="PLAINTEXT"}"#;
            let all = endpoint.wait_for(connections, 0.0).0.into_keys();
            // Series by error code come with the first such error, and stay.
            all.filter(|it| !it.contains("error=")).collect::<Vec<_>>()
        };
        come_and_go(&broker, endpoint, 0..ROUND);
        come_and_go(&broker, endpoint, ROUND..2 * ROUND);
        let series_before = series();
        let before = broker.anonymous_bytes();
        let mut sizes = Vec::new();
        for first in (2 * ROUND..2 * ROUND + total).step_by(ROUND) {
            come_and_go(&broker, endpoint, first..first + ROUND);
            sizes.push(broker.anonymous_bytes());
        }
        assert_eq!(series(), series_before);
        // The files of the last round may still wait for their deletion.
        let after = *sizes.iter().rev().take(3).min().unwrap();
        println!(
            "{before} bytes resident before {total} topics, groups and clients, {after} after"
        );
        assert!(after < before + (8 << 20), "{sizes:?}");
    }
}
