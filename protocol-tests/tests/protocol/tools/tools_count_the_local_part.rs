//! `barnabas capacity`, `balance` and `apply` with tiered storage.

use std::fs;

use protocol_tests::log_dirs::utf8;
use protocol_tests::page::Page;
use protocol_tests::{Broker, skip_unless_barnabas};
use serde_json::{Value, json};

use super::{assert_says, output, run_tool};

#[test]
fn capacity_sizes_the_disks_and_the_store_as_the_manual_shows() {
    skip_unless_barnabas!();
    let steps = Page::read("deploy/capacity.md")
        .section("With tiered storage")
        .steps();
    let line = steps[0].commands.strip_prefix("barnabas ").unwrap();
    let printed = output("", line);
    assert!(
        printed.contains(steps[0].output) && printed.contains("the cache"),
        "{printed}"
    );
    let out: Value = serde_json::from_str(&output("", &format!("{line} --json"))).unwrap();
    let gigabytes = |key: &str| out["storage_bytes"][key].as_f64().unwrap() / 1e9;
    assert_eq!(
        ["store", "one_local_copy", "all_copies"].map(gigabytes),
        [6048.0, 216.0, 648.0]
    );
    let too_long = run_tool("", &line.replace("6h", "8d"), "");
    assert_says(
        &too_long,
        1,
        "--local-retention is longer than the retention of 7 d",
    );
}

#[test]
fn capacity_reads_the_local_retention_of_an_applied_topic() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let url = format!("file://{}/store", utf8(directory.path()));
    let broker = Broker::start_with(&[("remote.log.storage.url", &url)]);
    let file = directory.path().join("resources.yaml");
    let servers = broker.bootstrap();
    let topics = "topics:\n  plain: {partitions: 1}\n  \
                  tiered: {config: {remote.storage.enable: true, local.retention.ms: 60000}}\n";
    fs::write(&file, topics).unwrap();
    output(&servers, &format!("apply {}", utf8(&file)));
    let line = format!("capacity --bootstrap-server {servers} --sampling-time 1s --json");
    let out: Value = serde_json::from_str(&output("", &line)).unwrap();
    let local = |name: &str| {
        let mut topics = out["cluster"]["topics"].as_array().unwrap().iter();
        topics.find(|it| it["name"] == name).unwrap()["local_retention"].clone()
    };
    assert_eq!(local("tiered"), json!({"seconds": 60, "bytes": null}));
    assert_eq!(local("plain"), Value::Null);
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::cluster::Cluster;
    use protocol_tests::log_dirs::{files_below, with_suffix};
    use protocol_tests::topics::set_option;

    use super::*;

    #[test]
    fn balance_plans_and_copies_only_the_local_bytes() {
        skip_unless_barnabas!();
        let store = tempfile::tempdir().unwrap();
        let url = format!("file://{}", utf8(store.path()));
        let cluster = Cluster::start_combined(
            2,
            &[
                ("remote.log.storage.url", &url),
                ("remote.log.manager.task.interval.ms", "100"),
                ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
                (
                    "rlmm.config.remote.log.metadata.topic.replication.factor",
                    "2",
                ),
            ],
        );
        let servers = cluster.node(1).bootstrap();
        let mut client = cluster.connect(1);
        let create =
            "topics --create --topic t --replica-assignment 1 --config remote.storage.enable=true";
        output(&servers, create);
        cluster.wait_until("the topic has a leader", || {
            client.try_produce("t", &vec![0; 900_000]) == 0
        });
        let plan = "balance --topics t --replication-factor 2 --throttle 10kB";
        let assert_planned = |bytes: &str, time: &str| {
            let printed = output(&servers, plan);
            let expected = [
                format!("copies 1 replica ({bytes})"),
                format!("Expected time: {time} at"),
            ];
            assert!(expected.iter().all(|it| printed.contains(it)), "{printed}");
        };
        assert_planned("900 kB", "1.5 min");

        set_option(&mut client, "t", "local.retention.ms", "1");
        cluster.wait_until("the record has left the disk", || {
            client.local_start_offset("t") == 1
        });
        set_option(&mut client, "t", "local.retention.ms", "3600000");
        client.produce("t", -1, &[&[0; 4930]]);
        assert_planned("5 kB", "1 s");
        output(&servers, &format!("{plan} --execute"));
        let segments = with_suffix(files_below(&cluster.node(2).log_dir().join("t-0")), "log");
        assert_eq!(
            segments
                .iter()
                .map(|it| it.metadata().unwrap().len())
                .sum::<u64>(),
            5000
        );
    }
}
