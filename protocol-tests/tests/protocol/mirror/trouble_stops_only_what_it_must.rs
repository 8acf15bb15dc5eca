//! Sources that lose records, targets that have their own, and outages.

use kafka_protocol::messages::DeleteTopicsRequest;
use nix::sys::signal::Signal;
use protocol_tests::cluster::Cluster;
use protocol_tests::mirror::{Sites, stop, wait_for_output};
use protocol_tests::ports::free_port;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{create_topic, delete_records, delete_topic, set_option};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer, read_committed};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{fetch, list_offsets, topic_name};

use super::pair::{Pair, SMALL, assert_copied, partition_count, records, wait_for_end, write};

#[test]
fn a_truncated_source_stops_its_partition_even_after_it_has_grown_again() {
    skip_unless_barnabas!();
    let mut pair = Pair::start();
    let (mut source, _) = pair.connect();
    for topic in ["short", "regrown", "intact"] {
        source.create_topic(topic, 1);
        write(&mut source, topic, "a", 0..2);
    }
    pair.save_disk_of_source();
    let (mut source, mut target) = pair.connect();
    let mirror = pair.sites.start("--topics .*");
    for topic in ["short", "regrown"] {
        write(&mut source, topic, "lost", 2..5);
        wait_for_end(&mut target, topic, 5);
    }

    mirror.freeze();
    pair.roll_source_back();
    let (mut source, _) = pair.connect();
    write(&mut source, "regrown", "other", 2..9);
    write(&mut source, "intact", "a", 2..4);
    mirror.signal(Signal::SIGCONT);
    assert_copied(&mut source, &mut target, "intact");
    for topic in ["short", "regrown"] {
        pair.sites
            .wait_for_status(topic, |it| it["state"] == "stopped");
        assert_eq!(target.end_offset(topic, 0), 5);
    }
    let words = ["regrown-0 has stopped: the source has another record at offset 4"];
    pair.sites.expect("status", 0, &words);
    let promote =
        "promote --topics regrown --source-server SOURCE --quiet-time 100ms --timeout 100ms";
    pair.sites.expect(promote, 1, &words);
    let words = ["Partition 0 has stopped: the source has another record"];
    pair.sites
        .expect("promote --topics regrown --allow-loss", 0, &words);
    wait_for_output(
        &mirror,
        "short-0 is not copied any more: the source ends before offset 5",
    );
    let promote = "promote --topics short --source-server SOURCE --quiet-time 100ms --execute";
    pair.sites
        .expect(promote, 1, &["records that the source does not have"]);
}

#[test]
fn a_source_that_is_replaced_between_two_fetches_stops_its_partition() {
    skip_unless_barnabas!();
    let mut pair = Pair::start();
    let (mut source, _) = pair.connect();
    source.create_topic("t", 1);
    write(&mut source, "t", "a", 0..1);
    pair.save_disk_of_source();
    let (mut source, mut target) = pair.connect();
    let mirror = pair.sites.start("--topics t --max-rate 100KB");
    wait_for_end(&mut target, "t", 1);

    // After this record, the limit on the rate leaves the connection idle for three seconds.
    source.produce("t", -1, &[&vec![0; 300_000]]);
    wait_for_end(&mut target, "t", 2);
    mirror.freeze();
    pair.roll_source_back();
    let (mut source, _) = pair.connect();
    write(&mut source, "t", "other", 1..4);
    mirror.signal(Signal::SIGCONT);
    pair.sites
        .wait_for_status("t", |it| it["state"] == "stopped");
    assert_eq!(target.end_offset("t", 0), 2);
}

#[test]
fn a_source_that_was_created_again_stops_its_topic_until_the_copy_is_deleted() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    write(&mut source, "t", "old", 0..2);
    let _mirror = pair.sites.start("--topics t");
    wait_for_end(&mut target, "t", 2);
    let before = records(&mut target, "t");
    delete_topic(&mut source, "t");
    source.create_topic("t", 1);
    write(&mut source, "t", "new", 0..5);
    let says_why = |it: &serde_json::Value| it["problem"].to_string().contains("created again");
    assert_eq!(
        pair.sites.wait_for_status("t", says_why)["state"],
        "stopped"
    );
    assert_eq!(records(&mut target, "t"), before);
    let promote = "promote --all --source-server SOURCE";
    pair.sites
        .expect(promote, 1, &["Delete the copy to get the new records"]);

    // The topic is back too soon for `delete_topic`, which waits until it is gone.
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name("t")])
        .with_timeout_ms(60_000);
    assert_eq!(target.call(5, &request).responses[0].error_code, 0);
    assert_copied(&mut source, &mut target, "t");
}

#[test]
fn a_gap_is_reported_and_leaves_no_transaction_open() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    source.create_topic("emptied", 1);
    write(&mut source, "emptied", "a", 0..1);
    let [mut first, mut second] = ["first", "second"]
        .map(|id| TransactionalProducer::init(&mut source, id, TransactionVersion::V2));
    first.send(&mut source, "t", 0, "aborted");
    second.send(&mut source, "t", 0, "deleted");
    first.abort(&mut source);
    let mirror = pair.sites.start("--topics .*");
    wait_for_end(&mut target, "t", 1);
    wait_for_end(&mut target, "emptied", 1);
    stop(&mirror);

    second.commit(&mut source);
    wait_for_end(&mut source, "t", 4);
    source.produce("t", -1, &[b"deleted", b"kept"]);
    delete_records(&mut source, "t", 5);
    write(&mut source, "emptied", "a", 1..7);
    delete_records(&mut source, "emptied", 7);
    let mirror = pair.sites.start("--topics .*");
    assert_copied(&mut source, &mut target, "t");
    assert_copied(&mut source, &mut target, "emptied");
    wait_for_output(
        &mirror,
        "t-0 has a gap: the source has deleted the offsets 1 to 4",
    );
    pair.sites
        .wait_for_status("emptied", |it| it["missed_records"] == 6);
    let mut stable = list_offsets("t", 0, -1);
    stable.isolation_level = 1;
    assert_eq!(target.call(7, &stable).topics[0].partitions[0].offset, 6);
    let output = pair.sites.promote();
    assert!(
        output.contains("emptied: the source has deleted 6 records"),
        "{output}"
    );
    assert_eq!(target.produce("emptied", -1, &[b"next"]), 7);
}

#[test]
fn mistakes_are_named_at_the_start_and_change_nothing() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    for topic in ["taken", "empty", "new"] {
        source.create_topic(topic, 1);
        write(&mut source, topic, "a", 0..2);
    }
    target.create_topic("empty", 1);
    target.create_topic("taken", 1);
    write(&mut target, "taken", "own", 0..1);
    let all = "--source-server SOURCE --topics .*";
    pair.sites
        .expect(all, 1, &["the topic taken", "records of its own"]);
    assert_eq!(partition_count(&mut target, "new"), 0);
    pair.sites
        .expect("--source-server SOURCE --topics *", 1, &["write .*"]);
    let itself = Sites::new(&pair.sites.source, &pair.sites.source);
    itself.expect(all, 1, &["the same cluster"]);

    let impatient = pair.source.directory().join("client.properties");
    std::fs::write(&impatient, "default.api.timeout.ms=300").unwrap();
    let nowhere = Sites::new(&format!("127.0.0.1:{}", free_port()), &pair.sites.target);
    let arguments = format!("{all} --source-config {}", impatient.display());
    nowhere.expect(
        &arguments,
        1,
        &["the source at 127.0.0.1:", "cannot be reached"],
    );

    // Once it has topics, a service starts in spite of another one.
    stop(&pair.sites.start("--topics empty"));
    wait_for_output(&pair.sites.reversed().start("--topics empty"), "exchanged?");
    let mirror = pair.sites.start("--topics .*");
    wait_for_output(
        &mirror,
        "the topic taken: the target has a topic of this name",
    );
    assert_copied(&mut source, &mut target, "empty");
    assert_copied(&mut source, &mut target, "new");
    assert_eq!(target.produce("taken", -1, &[b"own"]), 1);
    wait_until("the status names the refused topic", || {
        let status = pair.sites.expect("status --topics taken", 0, &[]);
        status.contains("taken is not copied: the target has a topic")
    });
    pair.sites
        .expect("promote --all --allow-loss", 0, &["taken is not copied"]);
}

#[test]
fn the_copy_goes_on_after_failovers_on_both_sides() {
    skip_unless_barnabas!();
    let [mut source, mut target] = [(); 2].map(|()| Cluster::start_combined(3, SMALL));
    source.create_topic("t", 1, 3, &[]);
    let sites = Sites::new(&source.bootstrap(), &target.bootstrap());
    let _mirror = sites.start("--topics t");
    let leader = |cluster: &Cluster| cluster.connect(cluster.leader("t", 0));
    let mut producer_end = 0;
    for step in 0..3 {
        let cluster = if step == 1 { &mut source } else { &mut target };
        cluster.wait_until_in_sync("t");
        let former = cluster.leader("t", 0);
        cluster.kill(former);
        cluster.wait_until("another broker leads", || cluster.leader("t", 0) != former);
        cluster.restart(former);
        let client = &mut leader(&source);
        client.end_offset("t", 0);
        write(client, "t", "a", producer_end..producer_end + 20);
        producer_end += 20;
    }
    assert_copied(&mut leader(&source), &mut leader(&target), "t");
    assert_eq!(
        read_committed(&mut leader(&target), "t", 0).values.len(),
        60
    );
    assert_eq!(target.partitions_at(1, "t").unwrap()[0].replicas.len(), 3);
}

#[test]
fn a_marker_that_the_source_has_compacted_away_reveals_no_aborted_record() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(&[("log.cleaner.backoff.ms", "20")], &[]);
    let (mut source, mut target) = pair.connect();
    let eager = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
        ("segment.ms", "1"),
    ];
    create_topic(&mut source, "t", &eager);
    let [mut first, mut second] = ["first", "second"]
        .map(|id| TransactionalProducer::init(&mut source, id, TransactionVersion::V2));
    let mirror = pair
        .sites
        .start("--topics t --topic-config min.compaction.lag.ms=3600000");
    set_option(&mut source, "t", "min.compaction.lag.ms", "3600000");
    first.send(&mut source, "t", 0, "aborted");
    second.send(&mut source, "t", 0, "open");
    first.abort(&mut source);
    wait_for_end(&mut target, "t", 1);
    stop(&mirror);

    second.commit(&mut source);
    set_option(&mut source, "t", "min.compaction.lag.ms", "0");
    wait_until("the marker at offset 2 is gone", || {
        first.send(&mut source, "t", 0, "later");
        first.commit(&mut source);
        let response = source.call(12, &fetch("t", 2));
        let batches = response.responses[0].partitions[0]
            .records
            .as_ref()
            .unwrap();
        !batches.is_empty() && batches[..8] != 2_i64.to_be_bytes()
    });
    let _mirror = pair.sites.start("--topics t");
    let status = pair
        .sites
        .wait_for_status("t", |it| it["state"] == "stopped");
    assert!(
        status.to_string().contains("delete.retention.ms"),
        "{status}"
    );
    assert_eq!(target.end_offset("t", 0), 1);
}
