//! Requests that wait for a commit leave the broker free for all others, even if they are more than
//! `queued.max.requests`. A disk that does not finish its syncs holds the commits back.

use std::time::Duration;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    CreateTopicsResponse, FindCoordinatorRequest, OffsetCommitRequest, OffsetCommitResponse,
    ProduceResponse,
};
use protocol_tests::slow_disk::HeldSyncs;
use protocol_tests::topics::set_option;
use protocol_tests::wire::{
    Connection, FOR_EVER_MS, create_topics, frame, group_id, produce, str_bytes, topic_name,
};
use protocol_tests::{Broker, skip_unless_barnabas};

const OFFSETS_TOPIC: &str = "__consumer_offsets";
const FIRST_SEGMENT: &str = "00000000000000000000.log";

fn commit(group: &str, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_leader_epoch(-1);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("story"))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic])
}

fn error_code(response: &OffsetCommitResponse) -> i16 {
    response.topics[0].partitions[0].error_code
}

#[test]
fn sixteen_waiting_commits_do_not_delay_a_fetch_or_a_produce() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(&[
        ("queued.max.requests", "2"),
        // No timeout ends the wait of the commits.
        ("offsets.commit.timeout.ms", "600000"),
        ("broker.session.timeout.ms", "600000"),
        ("offsets.topic.num.partitions", "1"),
    ]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("story", 1);
    // The topic of the offsets is created with the first search for a coordinator.
    let find = FindCoordinatorRequest::default().with_key(str_bytes("first"));
    client.call(3, &find);
    broker.wait_until("the coordinator is available", || {
        error_code(&client.call(8, &commit("first", 1))) == 0
    });
    // From now on, the records of each commit are synced before its response.
    set_option(&mut client, OFFSETS_TOPIC, "flush.messages", "1");

    let log = |partition: &str| broker.log_dir().join(partition).join(FIRST_SEGMENT);
    let files = [log("__cluster_metadata-0"), log("__consumer_offsets-0")];
    let held = HeldSyncs::start(&broker, &files);
    let mut creating: Vec<_> = (0..8).map(|_| Connection::open(&broker)).collect();
    for (n, client) in (0..).zip(&mut creating) {
        let request = create_topics(&format!("new-{n}"), 1).with_timeout_ms(FOR_EVER_MS);
        client.send(&frame(7, n, &request)).unwrap();
    }
    let mut committing: Vec<_> = (0..8).map(|_| Connection::open(&broker)).collect();
    for (n, client) in (0..).zip(&mut committing) {
        let request = commit(&format!("group-{n}"), n.into());
        client.send(&frame(8, n, &request)).unwrap();
    }

    for offset in 0..20 {
        assert_eq!(client.produce("story", -1, &[b"one"]), offset);
        assert_eq!(client.fetch("story", offset).len(), 1);
    }
    // The response to a Produce request is sent while the next request of its connection waits.
    let burst = [
        frame(9, 1, &produce("story", -1, &[b"one"])),
        frame(
            7,
            2,
            &create_topics("behind", 1).with_timeout_ms(FOR_EVER_MS),
        ),
    ];
    client.send(&burst.concat()).unwrap();
    let (id, produced) = client.receive_response::<ProduceResponse>(9);
    let produced = &produced.responses[0].partition_responses[0];
    assert_eq!((id, produced.error_code, produced.base_offset), (1, 0, 20));

    let waiting = creating.iter().chain(&committing).chain([&client]);
    let is_silent = |client: &Connection| client.is_silent(Duration::from_millis(1));
    assert!(waiting.into_iter().all(is_silent), "the commits are held");
    held.release();
    creating.push(client);
    for client in &mut creating {
        let (_, created) = client.receive_response::<CreateTopicsResponse>(7);
        assert_eq!(created.topics[0].error_code, 0, "{:?}", created.topics[0]);
    }
    for client in &mut committing {
        let (_, committed) = client.receive_response::<OffsetCommitResponse>(8);
        assert_eq!(error_code(&committed), 0);
    }
}
