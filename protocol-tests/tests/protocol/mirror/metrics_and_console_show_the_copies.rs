//! What the metrics and the console show of a mirror.

use protocol_tests::cluster::{Cluster, QUICK_FAILOVER};
use protocol_tests::console::{column, rows};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::mirror::{Sites, stop};
use protocol_tests::topics::delete_topic;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};
use serde_json::json;

use super::pair::{SMALL, commit, wait_for_commit, write};
use crate::console::users_see_what_acls_allow::{ann, grant_ann, start_with_ann};

/// A source with two topics, each with records and a group that has read some.
fn start_source() -> (Broker, Connection) {
    let source = Broker::start_with(SMALL);
    let mut client = Connection::open(&source);
    for (topic, group) in [("a", "g"), ("b", "h")] {
        client.create_topic(topic, 1);
        write(&mut client, topic, "x", 0..3);
        commit(&mut client, group, topic, 2);
    }
    (source, client)
}

fn of_topic(name: &str, topic: &str) -> String {
    format!("barnabas_mirror_{name}{{topic=\"{topic}\"}}")
}

#[test]
fn metrics_show_copies_in_trouble_first_and_no_promoted_ones() {
    skip_unless_barnabas!();
    let (source, mut client) = start_source();
    let (mut target, endpoint) = MetricsEndpoint::start(SMALL);
    assert!(endpoint.scrape().all("mirror").is_empty());
    let sites = Sites::new(&source.bootstrap(), &target.bootstrap());
    let mirror = sites.start("--topics a,b");
    let group = "{consumergroup=\"g\",topic=\"a\"}";
    let scrape = endpoint.wait_for(&format!("barnabas_mirror_group_records_behind{group}"), 0.0);
    assert!(scrape.value(&format!("barnabas_mirror_group_delay_seconds{group}")) < 60.0);
    assert!(scrape.value(&of_topic("delay_seconds", "a")) < 60.0);
    assert_eq!(scrape.value(&of_topic("up", "a")), 1.0);
    for name in ["records_behind", "stopped_partitions", "missed_records"] {
        assert_eq!(scrape.value(&of_topic(name, "a")), 0.0);
    }

    target.stop();
    target.set_option("metrics.max.topics", "1");
    target.restart();
    delete_topic(&mut client, "b");
    let scrape = endpoint.wait_for(&of_topic("stopped_partitions", "b"), 1.0);
    assert_eq!(scrape.all("barnabas_mirror_up").len(), 1);
    let omitted = "barnabas_metrics_omitted{kind=\"mirror_topics\"}";
    assert_eq!(scrape.value(omitted), 1.0);

    stop(&mirror);
    sites.expect("promote --all --allow-loss --execute", 0, &[]);
    assert!(endpoint.scrape().all("barnabas_mirror").is_empty());
}

#[test]
fn a_refused_topic_is_down_as_long_as_the_source_has_it() {
    skip_unless_barnabas!();
    let (source, mut client) = start_source();
    let (target, endpoint) = MetricsEndpoint::start(SMALL);
    let sites = Sites::new(&source.bootstrap(), &target.bootstrap());
    let _mirror = sites.start("--topics .*");
    Connection::open(&target).create_topic("wide", 2);
    client.create_topic("wide", 1);
    endpoint.wait_for(&of_topic("up", "wide"), 0.0);
    delete_topic(&mut client, "wide");
    endpoint.wait_for(&of_topic("up", "wide"), None);
}

#[test]
fn one_broker_has_the_metrics_and_the_next_one_takes_over() {
    skip_unless_barnabas!();
    let (source, _) = start_source();
    let mut cluster = Cluster::prepare_three_brokers(QUICK_FAILOVER);
    let endpoints = [1, 2, 3].map(|id| MetricsEndpoint::enable(cluster.node_mut(id)));
    cluster.start_all();
    let sites = Sites::new(&source.bootstrap(), &cluster.node(3).bootstrap());
    let mirror = sites.start("--topics a --groups none");
    let up = of_topic("up", "a");
    endpoints[0].wait_for(&up, 1.0);
    endpoints[1].wait_for(&up, None);
    cluster.stop(1);
    endpoints[1].wait_for(&up, 1.0);
    endpoints[2].wait_for(&up, None);

    stop(&mirror);
    cluster.restart(1);
    let scrape = endpoints[0].wait_for(&up, 0.0);
    assert_eq!(scrape.value(&of_topic("delay_seconds", "a")), f64::INFINITY);
    endpoints[1].wait_for(&up, None);
}

#[test]
fn the_console_shows_a_user_the_copies_and_groups_that_it_may_describe() {
    skip_unless_barnabas!();
    let (source, mut of_source) = start_source();
    commit(&mut of_source, "hidden", "a", 1);
    let (target, mut client, console) = start_with_ann();
    let console = console.log_in(ann());
    let sites = Sites::new(&source.bootstrap(), &target.bootstrap());
    let mirror = sites.start("--topics a,b,refused");
    wait_for_commit(&mut client, "hidden", "a", 1);
    client.create_topic("refused", 2);
    of_source.create_topic("refused", 1);
    wait_until("the refusal is reported", || {
        sites
            .expect("status", 0, &[])
            .contains("refused is not copied")
    });
    assert_eq!(console.call("session", json!({}))["hasMirrors"], false);

    grant_ann(
        &mut client,
        &["Allow Describe Topic a", "Allow Describe Group g"],
    );
    assert_eq!(console.call("session", json!({}))["hasMirrors"], true);
    let shown = console.wait_for("mirror", json!({}), |it| !rows(&it["groups"]).is_empty());
    assert_eq!(column(&shown["topics"], "name"), ["a"]);
    assert_eq!(column(&shown["groups"], "id"), ["g"]);
    let topic = console.call("topic", json!({"name": "a"}));
    assert_eq!(topic["copyOf"], shown["topics"][0]["source"]);

    delete_topic(&mut of_source, "b");
    delete_topic(&mut of_source, "a");
    let is_stopped = |it: &serde_json::Value| it["topics"][0]["state"] == "stopped";
    let shown = console.wait_for("mirror", json!({}), is_stopped);
    assert_eq!(rows(&shown["problems"]).len(), 1, "{shown}");
    stop(&mirror);
    sites.expect("promote --all --allow-loss --execute", 0, &[]);
    assert!(console.call("topic", json!({"name": "a"}))["copyOf"].is_null());
}
