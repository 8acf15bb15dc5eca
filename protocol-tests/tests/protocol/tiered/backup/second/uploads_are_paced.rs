//! A cut takes its time with the uploads, except when the node stops.

use std::fs;

use protocol_tests::minio::{self, Minio};
use protocol_tests::topics::create_topic;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::now_ms;
use protocol_tests::{skip, skip_unless_barnabas};

use crate::tiered::backup::site::Site;

const UP_TO_DATE: &str = "the backup is up to date";
const VALUE_BYTES: usize = 900_000;

#[test]
fn a_bucket_gets_a_large_object_slowly_and_whole() {
    skip_unless_barnabas!();
    let Some(store) = Minio::start() else {
        return skip("MinIO is not installed");
    };
    let site = Site::new();
    let mut node = site.prepare(&[("backup.interval.ms", "12000")]);
    minio::set_bucket_and_keys(&mut node.broker, &store.address());
    node.broker
        .set_env("BARNABAS_LOG", "info,barnabas::backup=debug");
    let client = &mut node.start();
    node.broker.wait_for_log(UP_TO_DATE);
    create_topic(client, "t", &[("max.message.bytes", "4000000")]);
    let from = node.broker.process().line_count();
    // One batch is never divided between cuts or objects.
    let value = vec![7; VALUE_BYTES];
    client.produce("t", -1, &[&value, &value, &value]);
    // The name of a cut ends with the time at which it began. The lowest rate needs two seconds for this one.
    let is_slow_cut = |line: &str| {
        let name = line
            .split_once(".complete")
            .filter(|_| line.contains("wrote a cut"));
        let began_ms = name.and_then(|it| it.0.rsplit('-').next()?.parse::<i64>().ok());
        began_ms.is_some_and(|it| (1800..12_000).contains(&(now_ms() - it)))
    };
    node.broker
        .process()
        .wait_for_line(from, is_slow_cut, LIMIT);
    node.destroy();
    assert_eq!(node.restore("").end_offset("t", 0), 3);
}

#[test]
fn the_last_cut_of_a_node_does_not_wait() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[("backup.interval.ms", "3600000")]);
    let client = &mut node.start();
    node.broker.wait_for_log(UP_TO_DATE);
    client.create_topic("t", 1);
    // At the usual pace, the third object would be due after the time that a last cut gets.
    for _ in 0..11 {
        client.produce("t", -1, &[&vec![7; VALUE_BYTES]]);
    }
    node.broker.stop();
    fs::remove_dir_all(node.broker.log_dir()).unwrap();
    assert_eq!(node.restore("").end_offset("t", 0), 11);
}
