//! `barnabas mirror promote`, as planned and after a disaster.

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use nix::sys::signal::Signal;
use protocol_tests::Broker;
use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::mirror::{Sites, stop, wait_for_output};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{delete_records, set_option};
use protocol_tests::transactions::{
    GROUP, TransactionVersion, TransactionalProducer, find_coordinator, read_committed,
    stable_offset,
};
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::{Connection, group_id, raw_frame, str_bytes, topic_name};

use super::pair::{
    POLICY_VIOLATION, Pair, SMALL, assert_copied, commit, option, wait_for_commit, wait_for_end,
    write,
};

const PLANNED: &str = "promote --source-server SOURCE --quiet-time 100ms";

#[test]
fn a_promoted_topic_belongs_to_its_producers_while_the_mirror_goes_on_with_others() {
    skip_unless_barnabas!();
    let mut pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    for topic in ["first", "second"] {
        source.create_topic(topic, 1);
        write(&mut source, topic, "a", 0..3);
    }
    let mirror = pair.sites.start("--topics .* --exclude-groups g");
    commit(&mut source, "g", "first", 2);
    pair.sites.expect(
        &format!("{PLANNED} --topics first"),
        0,
        &["Nothing was changed"],
    );
    assert_eq!(target.try_produce("first", b"own"), POLICY_VIOLATION);

    // The frozen mirror still takes the topic for mirrored when it wakes up.
    mirror.freeze();
    let words = ["1 partition, 1 group", "writable now: first."];
    pair.sites
        .expect(&format!("{PLANNED} --topics first --execute"), 0, &words);
    assert_eq!(stable_offset(&mut target, "g", "first"), Some(2));
    write(&mut source, "first", "late", 3..6);
    write(&mut source, "second", "a", 3..6);
    mirror.signal(Signal::SIGCONT);
    assert_copied(&mut source, &mut target, "second");
    wait_for_output(&mirror, "the topic first is being promoted");
    assert_eq!(target.produce("first", -1, &[b"own"]), 3);
    assert_eq!(target.try_produce("second", b"own"), POLICY_VIOLATION);

    stop(&mirror);
    pair.target.kill();
    pair.target.restart();
    let (_, mut target) = pair.connect();
    let _mirror = pair.sites.start("--topics .*");
    commit(&mut source, "g", "first", 6);
    commit(&mut source, "g", "second", 6);
    wait_for_commit(&mut target, "g", "second", 6);
    assert_eq!(stable_offset(&mut target, "g", "first"), Some(2));
    assert_eq!(target.produce("first", -1, &[b"own"]), 4);
    assert_eq!(target.try_produce("second", b"own"), POLICY_VIOLATION);
    pair.sites.expect("status", 0, &["first", "promoted"]);
}

#[test]
fn a_planned_move_is_refused_while_anything_is_missing_or_moving() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    write(&mut source, "t", "a", 0..3);
    let mirror = pair.sites.start("--topics t");
    wait_for_end(&mut target, "t", 3);
    let promote = format!("{PLANNED} --all --timeout 500ms --execute");
    pair.sites.expect(
        "promote --all --execute",
        1,
        &["--source-server", "--allow-loss"],
    );
    pair.sites.expect(
        &format!("{PLANNED} --topics u"),
        1,
        &["no mirrored topic u"],
    );

    let mut producer = TransactionalProducer::init(&mut source, "p", TransactionVersion::V2);
    producer.send(&mut source, "t", 0, "open");
    pair.sites
        .expect(&promote, 1, &["open transaction", "No topic is promoted"]);
    stop(&mirror);
    producer.commit(&mut source);
    wait_for_end(&mut source, "t", 5);
    pair.sites
        .expect(&promote, 1, &["up to offset 3", "Is the mirror running?"]);

    let _mirror = pair.sites.start("--topics t");
    std::thread::scope(|scope| {
        let refused = scope.spawn(|| pair.sites.expect(&promote, 1, &["still gets records"]));
        while !refused.is_finished() {
            write(&mut source, "t", "busy", 0..1);
        }
    });
    assert_eq!(target.try_produce("t", b"own"), POLICY_VIOLATION);
    pair.sites.promote();
    assert_copied(&mut source, &mut target, "t");
    pair.sites.expect(&promote, 0, &["Promoted earlier: t."]);
    write(&mut source, "t", "forgotten", 0..1);
    pair.sites.expect(&promote, 1, &["which no mirror copies"]);
}

#[test]
fn after_a_disaster_the_losses_are_named_and_no_transaction_stays_open() {
    skip_unless_barnabas!();
    let mut pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    write(&mut source, "t", "a", 0..1);
    let _mirror = pair.sites.start("--topics t");
    pair.sites
        .wait_for_status("t", |it| it["delay_seconds"].is_number());
    let [mut first, mut second] = ["first", "second"]
        .map(|id| TransactionalProducer::init(&mut source, id, TransactionVersion::V2));
    first.send(&mut source, "t", 0, "torn");
    second.send(&mut source, "t", 0, "open");
    first.commit(&mut source);
    commit(&mut source, "g", "t", 2);
    wait_for_commit(&mut target, "g", "t", 2);
    pair.sites.wait_for_status("t", |it| {
        it["records_behind"] == 2 && it["groups"][0].is_object()
    });
    pair.source.kill();

    let words = [
        "t has all that its source had at 20",
        "Partition 0 lacks at least 2 records, from offset 2 on",
        "the end of 1 transaction",
        "The group g may read again",
    ];
    pair.sites.expect("promote --all --allow-loss", 0, &words);
    assert!(read_committed(&mut target, "t", 0).is_blocked);
    pair.sites
        .expect("promote --all --allow-loss --execute", 0, &words);
    assert_eq!(target.produce("t", -1, &[b"new"]), 3);
    assert_eq!(read_committed(&mut target, "t", 0).values, ["a0", "new"]);
}

#[test]
fn no_group_is_moved_to_another_place_than_it_has_at_the_source() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    for topic in ["t", "forgotten"] {
        source.create_topic(topic, 1);
    }
    write(&mut source, "t", "a", 0..9);
    for group in ["tried", "moves-in-steps"] {
        commit(&mut source, group, "t", 3);
    }
    target.create_topic("other", 1);
    find_coordinator(&mut target, GROUP, "moves-in-steps");
    let member = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id("moves-in-steps"))
        .with_member_id(str_bytes("member"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name("other")]))
        .with_topic_partitions(Some(Vec::new()));
    wait_until("the member joins", || {
        target.call(1, &member).error_code == 0
    });
    let _mirror = pair.sites.start("--topics t");
    wait_for_commit(&mut target, "moves-in-steps", "t", 3);
    wait_for_end(&mut target, "t", 9);
    assert_eq!(delete_records(&mut target, "t", 5).0, POLICY_VIOLATION);

    commit(&mut target, "tried", "t", 8);
    let promote = format!("{PLANNED} --all --execute");
    pair.sites
        .expect(&promote, 1, &["the group tried: it has committed further"]);
    let words = ["1 topic without a copy: forgotten", "writable now: t."];
    pair.sites
        .expect(&format!("{promote} --exclude-groups tried"), 0, &words);
}

#[test]
fn a_promotion_that_was_interrupted_catches_up_when_it_is_repeated() {
    skip_unless_barnabas!();
    const ALTER_MIRRORS: i16 = 16967;
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    let original = source.create_topic("t", 1);
    let _mirror = pair.sites.start("--topics t");
    let (copy, _) = target.topic_id_and_partition_count("t");
    let status = pair.sites.status("t");
    let cluster_id = status["source_cluster_id"].as_str().unwrap();
    let stop: [&[u8]; 8] = [
        &[2],
        copy.as_bytes(),
        &[1, u8::try_from(cluster_id.len() + 1).unwrap()],
        cluster_id.as_bytes(),
        original.as_bytes(),
        &[0],
        &1_i32.to_be_bytes(),
        &[1, 0],
    ];
    target
        .send(&raw_frame(ALTER_MIRRORS, 0, false, &stop.concat()))
        .unwrap();
    target.receive().unwrap();
    pair.sites
        .expect("status", 0, &["its promotion is unfinished"]);
    write(&mut source, "t", "late", 0..2);
    pair.sites.promote();
    assert_copied(&mut source, &mut target, "t");
}

#[test]
fn a_planned_move_copies_the_last_options_and_keeps_those_of_the_operator() {
    skip_unless_barnabas!();
    let mut pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    for topic in ["t", "unreported"] {
        source.create_topic(topic, 1);
    }
    let mirror = pair
        .sites
        .start("--topics .* --topic-config retention.bytes=5000000");
    pair.sites
        .wait_for_status("t", |it| it["state"] == "copying");
    stop(&mirror);
    set_option(&mut source, "t", "retention.ms", "-1");
    pair.sites.expect(&format!("{PLANNED} --topics t"), 0, &[]);
    assert_ne!(option(&mut target, "t", "retention.ms"), "-1");
    pair.sites
        .expect(&format!("{PLANNED} --topics t --execute"), 0, &[]);
    assert_eq!(option(&mut target, "t", "retention.ms"), "-1");
    assert_eq!(option(&mut target, "t", "retention.bytes"), "5000000");

    pair.target.stop();
    pair.target.restart();
    let words = ["unreported keeps other values than its source for retention.bytes"];
    pair.sites.expect(
        &format!("{PLANNED} --topics unreported --execute"),
        0,
        &words,
    );
    let (_, mut target) = pair.connect();
    assert_eq!(
        option(&mut target, "unreported", "retention.bytes"),
        "5000000"
    );
}

#[test]
fn a_difference_that_arises_after_the_check_fails_the_promotion() {
    skip_unless_barnabas!();
    let source_node = Broker::start_with(SMALL);
    let nodes = [(Barnabas, Roles::Controller), (Barnabas, Roles::Broker)];
    let mut cluster = Cluster::start(&nodes, SMALL);
    let sites = Sites::new(&source_node.bootstrap(), &cluster.bootstrap());
    let source = &mut Connection::open(&source_node);
    source.create_topic("t", 1);
    stop(&sites.start("--topics t"));
    // Without a report of the mirror, the promotion changes no option.
    cluster.stop(2);
    cluster.restart(2);

    // The first step after the check needs the controller.
    cluster.freeze(1);
    let execute = format!("{PLANNED} --topics t --execute");
    let promotion = sites.launch_subcommand(&execute);
    wait_for_output(&promotion, "nothing is missing");
    set_option(source, "t", "retention.ms", "-1");
    cluster.resume(1);
    assert_eq!(promotion.wait_for_exit(LIMIT).code(), Some(1));
    let difference = "t keeps other values than its source for retention.ms";
    wait_for_output(&promotion, &format!("since the check: {difference}"));
    wait_for_output(&promotion, "No topic is promoted, and the mirror goes on");
    sites.expect(&execute, 0, &[difference, "writable now"]);
}
