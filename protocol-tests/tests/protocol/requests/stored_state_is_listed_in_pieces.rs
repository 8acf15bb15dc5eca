//! Long lists of topics, options and offsets are whole, and take little memory.

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{DescribeConfigsRequest, MetadataRequest, OffsetFetchRequest};
use protocol_tests::metrics::{MetricsEndpoint, commit};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::describe_request;
use protocol_tests::wire::{Connection, create_topics, group_id, topic_name};

#[cfg(feature = "later-tiers")]
const SMALL_NODE: (&str, &str) = ("node.memory.bytes", "134217728");
const TOPIC: i8 = 2;

fn create_many(client: &mut Connection, names: &[String]) {
    for names in names.chunks(500) {
        let topics = names.iter().flat_map(|it| create_topics(it, 1).topics);
        let request = create_topics("", 1).with_topics(topics.collect());
        assert!(
            client
                .call(7, &request)
                .topics
                .iter()
                .all(|it| it.error_code == 0)
        );
    }
}

fn describe_topics(names: &[String]) -> DescribeConfigsRequest {
    let resources = names
        .iter()
        .flat_map(|it| describe_request((TOPIC, it)).resources);
    describe_request((TOPIC, "")).with_resources(resources.collect())
}

fn offsets_of(groups: &[String]) -> OffsetFetchRequest {
    let group = |it: &String| {
        OffsetFetchRequestGroup::default()
            .with_group_id(group_id(it))
            .with_topics(None)
    };
    OffsetFetchRequest::default().with_groups(groups.iter().map(group).collect())
}

#[test]
fn a_long_list_equals_its_short_parts_in_every_version() {
    skip_unless_barnabas!();
    let (node, metrics) = MetricsEndpoint::start(&[("auto.create.topics.enable", "false")]);
    let mut client = Connection::open(&node);
    let names = Vec::from_iter((0..300).map(|it| format!("{it:0249}")));
    create_many(&mut client, &names[10..]);
    names
        .iter()
        .for_each(|it| commit(&mut client, it, &names[10], 7));
    let metadata_of = |names: &[String]| {
        let topics = names
            .iter()
            .map(|it| MetadataRequestTopic::default().with_name(Some(topic_name(it))));
        MetadataRequest::default().with_topics(Some(topics.collect()))
    };
    for version in 0..=13 {
        let parts = names
            .chunks(100)
            .flat_map(|it| client.call(version, &metadata_of(it)).topics)
            .collect();
        let expected = client
            .call(version, &metadata_of(&names[..1]))
            .with_topics(parts);
        assert_eq!(client.call(version, &metadata_of(&names)), expected);
    }
    for version in 1..=4 {
        let whole = client.call(version, &describe_topics(&names[..80])).results;
        let parts = names[..80]
            .chunks(8)
            .flat_map(|it| client.call(version, &describe_topics(it)).results);
        assert!(parts.eq(whole), "{version}");
    }
    let errors = metrics.scrape();
    let mut errors = errors.all("UNKNOWN_TOPIC_OR_PARTITION").into_iter();
    assert_eq!(
        errors
            .find(|it| it.0.contains("DescribeConfigs"))
            .unwrap()
            .1,
        80.0
    );
    for version in 8..=9 {
        let whole = client.call(version, &offsets_of(&names)).groups;
        let parts = names
            .chunks(50)
            .flat_map(|it| client.call(version, &offsets_of(it)).groups);
        assert!(parts.eq(whole), "{version}");
    }
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::Broker;
    use protocol_tests::console::{Console, rows};
    use protocol_tests::wire::commit_partitions;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_scrape_and_the_console_add_little_to_many_offsets() {
        skip_unless_barnabas!();
        let mut node = Broker::prepare(&[SMALL_NODE]);
        let metrics = MetricsEndpoint::enable(&mut node);
        let console = Console::enable(&mut node);
        node.restart();
        let mut client = Connection::open(&node);
        client.create_topic_with_leaders("t", 50);
        client.produce("t", 1, &[b"a", b"b", b"c"]);
        commit(&mut client, "0", "t", 0);
        for group in 0..3000 {
            client.call(8, &commit_partitions(&group.to_string(), "t", 50));
        }
        let before = node.peak_mib();
        let scrape = metrics.scrape();
        let lags = scrape.all("barnabas_consumergroup_total_lag");
        assert!(
            lags.len() == 500 && lags.values().all(|it| *it == 2.0),
            "{lags:?}"
        );
        let after_scrape = node.peak_mib();
        console.wait_until_open();
        console.call("topics", json!({}));
        node.wait_until("the console has the lag of all groups", || {
            let answer = console.try_call("groups", &json!({}));
            answer["groups"].is_array()
                && rows(&answer["groups"])
                    .iter()
                    .filter(|it| it["lag"] == 2.0)
                    .count()
                    == 3000
        });
        let peaks = [before, after_scrape, node.peak_mib()];
        println!("peaks of {peaks:?} MiB");
        assert!(peaks[1] < before + 10 && peaks[2] < before + 25);
    }
}

#[cfg(feature = "later-tiers")]
mod release {
    use std::thread;

    use protocol_tests::Broker;
    use protocol_tests::wire::{commit_partitions, frame, str_bytes};

    use super::*;

    #[test]
    fn eight_clients_get_the_options_of_7000_topics_at_once() {
        skip_unless_barnabas!();
        let node = Broker::start_with(&[("node.memory.bytes", "268435456")]);
        let names = Vec::from_iter((0..7000).map(|it| format!("t{it}")));
        create_many(&mut Connection::open(&node), &names);
        let request = describe_topics(&names).with_include_synonyms(true);
        thread::scope(|scope| {
            for mut client in [(); 8].map(|()| Connection::open(&node)) {
                let request = &request;
                scope.spawn(move || {
                    let results = client.call(4, request).results;
                    assert_eq!(results.iter().filter(|it| it.error_code == 0).count(), 7000);
                });
            }
        });
        println!("a peak of {} MiB", node.peak_mib());
        assert!(node.peak_mib() < 200);
    }

    #[test]
    fn a_crowd_that_waits_for_lists_of_offsets_holds_none() {
        skip_unless_barnabas!();
        let node = Broker::start_with(&[SMALL_NODE]);
        let mut client = Connection::open(&node);
        client.create_topic("t", 2000);
        commit(&mut client, "g", "t", 0);
        let mut request = commit_partitions("g", "t", 2000);
        for partition in &mut request.topics[0].partitions {
            partition.committed_metadata = Some(str_bytes(&"m".repeat(4000)));
        }
        assert_eq!(
            client.call(8, &request).topics[0].partitions[0].error_code,
            0
        );
        let request = frame(8, 1, &offsets_of(&["g", "other"].map(String::from)));
        let mut crowd = Vec::from_iter((0..600).map(|_| Connection::open(&node)));
        crowd.iter_mut().for_each(|it| it.send(&request).unwrap());
        node.wait_for_log("for unsent responses");
        assert!(node.peak_mib() < 128, "{} MiB", node.peak_mib());
    }
}
