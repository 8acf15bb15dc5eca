//! `barnabas top` and `barnabas capacity` against running clusters, which may be Apache Kafka's.

use std::fs;
use std::ops::Range;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId};
use protocol_tests::Broker;
use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::broker::binary;
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::Cluster;
use protocol_tests::group_steps::SETTINGS;
use protocol_tests::log_dirs::utf8;
use protocol_tests::tools::{run_python_script, start_python_script};
use protocol_tests::wait::{LIMIT, poll};
use protocol_tests::wire::{Connection, commit_request, frame, topic_name};
use serde_json::Value;

/// Runs a command that must succeed, and returns its output with single spaces.
#[track_caller]
fn run(command: &str, bootstrap: &str, flags: &str) -> String {
    let mut arguments = vec!["--bootstrap-server", bootstrap];
    arguments.extend(flags.split_whitespace());
    let output = run_built_in_tool(command, &arguments, b"");
    assert_eq!((&*output.status, &*output.stderr), ("0", ""));
    let lines = output.stdout.lines();
    let lines = lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n");
    lines.collect()
}

/// Repeats a command until its output is as wanted. A busy machine may distort a single rate.
#[track_caller]
fn run_until(
    command: &str,
    bootstrap: &str,
    flags: &str,
    is_wanted: impl Fn(&str) -> bool,
) -> String {
    let mut output = String::new();
    let found = poll(LIMIT, || {
        output = run(command, bootstrap, flags);
        is_wanted(&output).then_some(())
    });
    assert!(found.is_some(), "{output}");
    output
}

#[track_caller]
fn wait_for_top(bootstrap: &str, texts: &[&str]) -> String {
    run_until("top", bootstrap, "--interval 100ms", |output| {
        texts.iter().all(|text| output.contains(text))
    })
}

/// The numbers in the first row below a heading.
fn first_row(output: &str, heading: &str) -> Vec<f64> {
    let row = output
        .lines()
        .skip_while(|line| !line.starts_with(heading))
        .nth(1);
    let words = row.unwrap_or_default().split(' ');
    words
        .filter_map(|word| word.replace(',', "").parse().ok())
        .collect()
}

fn is_in(value: &Value, range: Range<f64>) -> bool {
    value.as_f64().is_some_and(|value| range.contains(&value))
}

#[test]
fn frozen_and_stopped_brokers_and_their_partitions_are_shown() {
    let options = [
        ("broker.session.timeout.ms", "600000"),
        ("replica.lag.time.max.ms", "600000"),
        ("offsets.commit.timeout.ms", "600000"),
        ("offsets.topic.num.partitions", "3"),
    ];
    let mut cluster = Cluster::start_three_brokers(&options);
    cluster.create_topic_on("alone", &[&[3]], &[]);
    cluster.create_topic_on("strict", &[&[1, 3]], &[("min.insync.replicas", "2")]);
    cluster.create_topic_on("loose", &[&[1, 2, 3]], &[]);
    cluster.create_topic_on("moving", &[&[1]], &[]);
    // The first address is that of the broker that fails.
    let bootstrap = [3, 1].map(|id| cluster.node(id).bootstrap()).join(",");

    let mut groups = (0..).map(|number| format!("group-{number}"));
    let group = groups.find(|it| cluster.coordinator(it) == 1).unwrap();
    cluster.commit(&group, "loose", 0);

    cluster.freeze(3);
    // This commit waits for the frozen replica, and the requests for groups may wait behind it.
    let mut committer = cluster.connect(1);
    committer
        .send(&frame(8, 1, &commit_request(&group, "loose", 1)))
        .unwrap();
    wait_for_top(
        &bootstrap,
        &[
            "2 of 3 brokers",
            "broker 3 unreachable",
            "alone 0 3 ? ? ?\n",
            "alone 0 unreachable leader 3",
            "loose 0 1 0 0 B 0 B\n",
        ],
    );

    cluster.resume(3);
    cluster.stop(3);
    let target = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(3)]));
    let moved = ReassignableTopic::default()
        .with_name(topic_name("moving"))
        .with_partitions(vec![target]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![moved]);
    cluster.connect(1).call(0, &request);
    wait_for_top(
        &bootstrap,
        &[
            "broker 3 missing",
            "alone 0 offline",
            "strict 0 below minimum leader 1; ISR 1 of 1,3; min 2",
            "loose 0 under-replicated",
            "moving 0 reassigning leader 1; adding 3; removing 1",
        ],
    );
}

#[test]
fn missing_permissions_are_named() {
    let mut broker = Broker::prepare(&[SETTINGS, &[AUTHORIZER, ALLOW_EVERYONE]].concat());
    broker.restart();
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("orders", 4);
    let load = start_python_script("known_load.py", &broker, &["orders"]);
    load.wait_for_line(0, |line| line == "writing", LIMIT);
    let allowed = ["Allow Write Topic orders", "Allow ClusterAction Cluster"];
    acls::create(&mut client, allowed.map(acl));

    let bootstrap = broker.bootstrap();
    let on_cluster = "no permission Describe on the cluster";
    let on_options = "no permission DescribeConfigs on topic: orders";
    wait_for_top(&bootstrap, &[on_cluster, on_options, "records/s ? B/s"]);
    let texts = [
        on_cluster,
        on_options,
        "no permission Read on topic: orders",
        "all copies ?\n",
    ];
    run_until("capacity", &bootstrap, "--sampling-time 300ms", |output| {
        texts.iter().all(|text| output.contains(text))
    });
}

#[test]
fn the_client_properties_select_tls() {
    let mut broker = Broker::prepare(SETTINGS);
    broker.use_tls("none");
    broker.restart();
    let file = broker.directory().join("top.properties");
    let authority = broker.tls_directory().join("ca.pem");
    let properties = format!(
        "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n",
        utf8(&authority)
    );
    fs::write(&file, properties).unwrap();
    let bootstrap = broker.bootstrap();
    let config = format!("--command-config {}", utf8(&file));
    run(
        "topics",
        &bootstrap,
        &format!("{config} --create --topic orders"),
    );
    for (command, flag) in [("top", "--interval"), ("capacity", "--sampling-time")] {
        let flags = format!("{config} {flag} 100ms");
        run_until(command, &bootstrap, &flags, |output| {
            output.contains("\norders ")
        });
        let refused = run_built_in_tool(command, &["--bootstrap-server", &bootstrap], b"");
        assert_eq!(refused.status, "1");
        assert!(refused.stderr.contains(&bootstrap), "{}", refused.stderr);
    }
}

#[test]
fn top_works_in_a_terminal_and_restores_it() {
    let cluster = Cluster::start_combined(1, SETTINGS);
    cluster.create_topic("orders", 1, 1, &[]);
    cluster.write("orders", &["a", "b", "c"]);
    cluster.commit("a\u{1b}[2Jb", "orders", 1);
    run_python_script("top_terminal.py", cluster.any_broker(), &[utf8(&binary())]);
}

mod release {
    use super::*;

    #[test]
    fn a_known_load_is_measured_once_although_it_has_three_replicas() {
        let cluster = Cluster::start_combined(3, &[("offsets.topic.num.partitions", "3")]);
        cluster.create_topic("orders", 4, 3, &[("retention.ms", "86400000")]);
        cluster.create_topic("idle", 1, 1, &[]);
        let load = start_python_script("known_load.py", cluster.any_broker(), &["orders"]);
        load.wait_for_line(0, |line| line == "writing", LIMIT);
        let bootstrap = cluster.bootstrap();

        let top = run_until("top", &bootstrap, "--interval 2s", |output| {
            // The partition, its leader, its records and its kilobytes a second.
            matches!(
                first_row(output, "PARTITIONS")[..],
                [2.0, _, 630.0..770.0, 320.0..410.0, _]
            ) && output.contains("never orders-2 0 24 h\n")
        });
        for text in ["3 of 3 brokers", "All replicas are in sync.", "## hot\n"] {
            assert!(top.contains(text), "{text}\n{top}");
        }

        let flags = "--sampling-time 2s --groups 2 --json";
        let parse = |output: &str| serde_json::from_str::<Value>(output).unwrap();
        let plan = parse(&run_until("capacity", &bootstrap, flags, |output| {
            is_in(
                &parse(output)["inputs"]["records_per_second"]["value"],
                950.0..1050.0,
            )
        }));
        let orders = &plan["cluster"]["topics"][0];
        assert_eq!(
            (&orders["name"], &orders["record_bytes"]),
            (&"orders".into(), &1000.into())
        );
        assert_eq!(orders["hot_partition"]["partition"], 2);
        let ranges = [
            (&orders["compression_ratio"], 1.8..2.0),
            (&plan["bytes_per_second"]["replication"], 0.95e6..1.17e6),
            (&plan["bytes_per_second"]["to_consumers"], 0.95e6..1.17e6),
            (&plan["storage_bytes"]["all_copies"], 123e9..152e9),
            (&plan["cluster"]["fullest_disk"]["occupancy"], 0.0..1.0),
        ];
        for (value, range) in ranges {
            assert!(is_in(value, range.clone()), "{range:?} {plan:#}");
        }

        drop(load);
        let describe = [
            "--bootstrap-server",
            &bootstrap,
            "--describe",
            "--group",
            "stuck",
        ];
        run_until("top", &bootstrap, "--interval 100ms", |output| {
            let described = run_built_in_tool("consumer-groups", &describe, b"").stdout;
            // The partition, the offset, the end and the lag.
            let lag = first_row(&described, "GROUP").get(3).copied();
            // The group has no offset in the other partitions, so this is a lower bound.
            let bound = first_row(&output.replace('>', ""), "GROUPS")
                .first()
                .copied();
            lag.is_some() && bound == lag && output.contains("stuck Empty >")
        });
        assert_eq!(run("consumer-groups", &bootstrap, "--list"), "stuck\n");
    }
}
