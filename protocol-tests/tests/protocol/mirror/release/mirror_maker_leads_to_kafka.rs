//! MirrorMaker 2 from Barnabas to Apache Kafka, with the settings of the manual.

use protocol_tests::page::Page;
use protocol_tests::tools::run_python_script;
use protocol_tests::transactions::{GROUP, find_coordinator, stable_offset};
use protocol_tests::wait::{LIMIT, poll};
use protocol_tests::wire::{Connection, commit_request};
use protocol_tests::{Broker, BrokerKind, mirror_maker, skip_unless_barnabas};

const SCRIPT: &str = "varied_records.py";

#[test]
fn committed_records_and_groups_arrive() {
    skip_unless_barnabas!();
    let barnabas = Broker::start();
    let kafka = Broker::start_kind(BrokerKind::ApacheKafka, &[]);
    run_python_script(SCRIPT, &barnabas, &["write"]);
    let originals = committed_records(&barnabas);
    assert_eq!(originals.len(), 150 + 15 + 17);

    // This topic has 32 offsets and 15 committed records, of which 9 are below the offset 16.
    let mut source = Connection::open(&barnabas);
    let mut commit = |group, offset| {
        let response = source.call(8, &commit_request(group, "transactions", offset));
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
    };
    commit("finished", 32);
    commit("behind", 16);

    let settings = Page::read("deploy/leave.md").blocks_in("properties")[0]
        .replace("old:9092", &barnabas.bootstrap())
        .replace("new:9092", &kafka.bootstrap());
    let copier = mirror_maker::start(kafka.directory(), &settings, 1);
    let offset_of = |group| stable_offset(&mut Connection::open(&kafka), group, "transactions");
    let wait_for_end = |group| {
        poll(LIMIT, || offset_of(group).filter(|it| *it == 15));
        assert_eq!(offset_of(group), Some(15), "{}", copier.last_output());
    };
    find_coordinator(&mut Connection::open(&kafka), GROUP, "finished");
    wait_for_end("finished");
    // The other group may have an earlier offset or none, until it has caught up.
    assert!(offset_of("behind") <= Some(9));
    commit("behind", 32);
    wait_for_end("behind");
    poll(LIMIT, || {
        (committed_records(&kafka) == originals).then_some(())
    });
    assert_eq!(committed_records(&kafka), originals);
}

/// The records of each partition in their order, without their offsets.
fn committed_records(broker: &Broker) -> Vec<String> {
    let dump = run_python_script(SCRIPT, broker, &["dump"]);
    let lines = dump
        .lines()
        .filter_map(|it| it.strip_prefix("read_committed "));
    let is_copy = |line: &&str| !line.contains(".internal ") && !line.starts_with("heartbeats ");
    let records = lines.filter(is_copy).map(|line| {
        let mut words = Vec::from_iter(line.split(' '));
        words.remove(2);
        words.join(" ")
    });
    records.collect()
}
