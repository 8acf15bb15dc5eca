//! Prometheus scrapes three healthy nodes under a load of librdkafka whose numbers are known.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use protocol_tests::broker::binary;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::mirror::Sites;
use protocol_tests::process::RunningProgram;
use protocol_tests::prometheus::{JOB, Prometheus, Sample, start_with_targets, target};
use protocol_tests::quotas::set_quota;
use protocol_tests::tools::start_python_script;
use protocol_tests::wire::now_ms;
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

use crate::monitoring::clients::{HOUR_MS, run_client, start_client, start_member};
use crate::monitoring::dashboard::Dashboard;

/// Options with which a stall of the machine moves no leader.
const OPTIONS: &[(&str, &str)] = &[
    ("broker.session.timeout.ms", "600000"),
    ("replica.lag.time.max.ms", "600000"),
    ("controller.quorum.fetch.timeout.ms", "20000"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
    ("share.coordinator.state.topic.num.partitions", "3"),
    ("group.initial.rebalance.delay.ms", "0"),
];

/// The replicas of `orders`. Each node leads one partition, so two leaders are not the coordinator.
const REPLICAS: &[&[i32]] = &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
/// The records of each partition, and the offsets that the group `behind` has committed.
const RECORDS: [u32; 3] = [100, 2000, 150];
const COMMITTED: [u32; 3] = [40, 1234, 149];
/// The time between the timestamps of two records.
const STEP_MS: i64 = 10_000;

fn prepare_cluster() -> Cluster {
    Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], OPTIONS)
}

#[test]
fn totals_the_hot_partition_and_the_lag_are_right() {
    skip_unless_barnabas!();
    let mut cluster = prepare_cluster();
    let targets = start_with_targets(&mut cluster);
    cluster.create_topic_on("orders", REPLICAS, &[]);
    // Rates need a scrape before the load.
    let prometheus = Prometheus::start(&[(JOB, &targets)]);
    let node = cluster.node(1);
    let first_ms = now_ms() - 24 * HOUR_MS;
    let counts = RECORDS.map(|it| it.to_string()).join(" ");
    run_client(node, &format!("write orders {first_ms} {STEP_MS} {counts}"));
    let total: u32 = RECORDS.iter().sum();
    run_client(node, &format!("leave_after orders reader {total}"));

    let segment = |at| format!("orders-{at}/00000000000000000000.log");
    let size = |at| {
        fs::metadata(node.log_dir().join(segment(at)))
            .unwrap()
            .len()
    };
    let bytes = u32::try_from((0..3).map(size).sum::<u64>()).unwrap();
    assert!((1000 * total..1100 * total).contains(&bytes), "{bytes}");
    for (name, value) in [
        ("messagesin_total{topic='orders'}", total),
        ("bytesin_total{topic='orders'}", bytes),
        ("bytesout_total{topic='orders'}", bytes),
    ] {
        let sum = format!("sum(kafka_server_brokertopicmetrics_{name})");
        prometheus.wait_for_value(&sum, value.into());
    }
    let dashboard = Dashboard::new(&[("topic", "orders"), ("group", "behind")]);
    let largest = dashboard.query("Largest topics, with all replicas");
    prometheus.wait_for_value(&largest, (3 * bytes).into());
    prometheus.wait_for(&dashboard.query("Hottest partitions"), |it| {
        it.len() == 3 && it[0].labels["partition"] == "1" && it[0].value > 5.0 * it[1].value
    });

    let offsets = (0..).zip(COMMITTED).map(|(at, it)| format!("{at}={it}"));
    let offsets = offsets.collect::<Vec<_>>().join(" ");
    run_client(node, &format!("commit orders behind {offsets}"));
    for (partition, (records, committed)) in RECORDS.into_iter().zip(COMMITTED).enumerate() {
        let labels = format!("topic='orders', partition='{partition}'");
        let written = format!("sum(barnabas_partition_records_in_total{{{labels}}})");
        prometheus.wait_for_value(&written, records.into());
        let lag = |group| format!("kafka_consumergroup_lag{{{labels}, consumergroup='{group}'}}");
        prometheus.wait_for_value(&lag("reader"), 0.0);
        prometheus.wait_for_value(&lag("behind"), (records - committed).into());
        // The time of the scrape minus the lag is the timestamp of the next record.
        let age = format!("barnabas_consumergroup_lag_seconds{{{labels}, consumergroup='behind'}}");
        let next_ms = first_ms + STEP_MS * i64::from(committed);
        let error = format!("abs(timestamp({age}) - {age} - {next_ms} / 1000)");
        prometheus.wait_for_value(&format!("{error} < bool 2"), 1.0);
    }
    let lag = total - COMMITTED.iter().sum::<u32>();
    prometheus.wait_for_value(&dashboard.query("Lag in records"), lag.into());
    prometheus.wait_for_value(&dashboard.query("Lost records"), 0.0);
    let within_a_week = |it: &[Sample]| it.len() == 1 && (1.0..604_800.0).contains(&it[0].value);
    prometheus.wait_for(&dashboard.query("Time until retention"), within_a_week);
}

/// The name of a series in the legend of a panel.
fn name(legend: &str, sample: &Sample) -> String {
    let labels = sample.labels.iter();
    labels.fold(legend.to_owned(), |name, (label, value)| {
        name.replace(&format!("{{{{{label}}}}}"), value)
    })
}

mod release {
    use super::*;

    #[test]
    fn a_healthy_cluster_fills_the_dashboard_and_has_no_alert() {
        skip_unless_barnabas!();
        let mut cluster = prepare_cluster();
        cluster.use_tls_between_nodes();
        let targets = start_with_targets(&mut cluster);
        let mut single = Broker::prepare(&[]);
        let single_target = [target(&mut single)];
        single.restart();
        let prometheus = Prometheus::start(&[(JOB, &targets), ("barnabas-single", &single_target)]);
        prometheus.expect_silence();

        let node = cluster.node(1);
        for topic in ["orders", "finished", "events"] {
            cluster.create_topic_on(topic, REPLICAS, &[]);
        }
        // An abandoned group is a day behind, and a member has read all but the marker of a transaction.
        for broker in [node, &single] {
            run_client(broker, "transactions finished 2");
            run_client(broker, "commit finished abandoned 0=0");
        }
        let _idle = [node, &single].map(|it| start_member(it, "finished", "idle", 2));
        let _transactions = start_client(node, "transactions events");
        let throttled = [("client-id", Some("rdkafka"))];
        set_quota(node, &throttled, "consumer_byte_rate", Some(1000.0));
        let _producer = start_python_script("steady_producer.py", node, &["orders", "1"]);
        let _member = start_python_script("confluent_member.py", node, &["orders", "billing"]);
        let mut worker = Command::new(binary());
        worker.args([
            "console-share-consumer",
            "--topic",
            "orders",
            "--group",
            "workers",
        ]);
        worker.args(["--bootstrap-server", &node.bootstrap()]);
        let _worker = RunningProgram::start("the share consumer", &mut worker);
        run_client(&single, "transactions copied 2");
        run_client(&single, "commit copied moving 0=1");
        let sites = Sites::new(&single.bootstrap(), &node.bootstrap());
        let _mirror = sites.start("--topics copied");
        for state in [
            "barnabas_consumergroup_max_lag_seconds{consumergroup='abandoned'} > 86400",
            "kafka_consumergroup_lag{consumergroup='idle'} == 1",
        ] {
            prometheus.wait_for_value(&format!("count({state})"), 2.0);
        }
        let is_present = |it: &[Sample]| !it.is_empty();
        let late = "kafka_server_replicamanager_partitionswithlatetransactionscount > 0";
        prometheus.wait_for(late, is_present);
        // The load must have lasted for longer than the rules look back.
        let throttling = "barnabas_client_throttle_seconds_total offset 10s > 0";
        prometheus.wait_for(throttling, is_present);

        let dashboard = Dashboard::new(&[]);
        for (title, expression, legend) in dashboard.queries() {
            // A percentile without requests is not a number.
            let samples =
                prometheus.wait_for(&expression, |it| it.iter().any(|it| it.value >= 0.0));
            let names: BTreeSet<_> = samples.iter().map(|it| name(legend, it)).collect();
            assert_eq!(names.len(), samples.len(), "{title}: {samples:?}");
            assert!(
                names.iter().all(|it| !it.contains("{{")),
                "{title}: {names:?}"
            );
        }
        for (title, value) in [("Nodes up", 3.0), ("Active controllers", 1.0)] {
            prometheus.wait_for_value(&dashboard.query(title), value);
        }
        for (variable, count) in [("job", 2), ("node", 3), ("topic", 7), ("group", 5)] {
            prometheus.wait_for(&dashboard.choices(variable), |it| it.len() == count);
        }
        prometheus.expect_silence();
        // The silence proves nothing if the transactions have ended in the meantime.
        prometheus.wait_for(late, is_present);
    }
}
