//! A fetch of one partition without a session has a path of its own in the broker. A forgotten topic
//! means nothing without a session, but makes a request take the general path.

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::ForgottenTopic;
use protocol_tests::Broker;
use protocol_tests::random::SeededRandom;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer, wait_for_state};
use protocol_tests::wire::{self, Connection};

#[test]
fn both_paths_send_the_same_bytes() {
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    let topics = ["plain", "open", "aborted"].map(|name| {
        let id = client.create_topic_with_leaders(name, 1);
        for len in [1, 200, 40_000, 1] {
            client.produce(name, -1, &[&vec![7; len], b"second"]);
        }
        (name, id)
    });
    let mut producer = TransactionalProducer::init(&mut client, "id", TransactionVersion::V2);
    producer.send(&mut client, "aborted", 0, "value");
    producer.abort(&mut client);
    wait_for_state(&mut client, "id", "CompleteAbort");
    producer.send(&mut client, "open", 0, "value");

    let mut random = SeededRandom::from_seed(1);
    let mut with_records = 0;
    let mut pick = |values: &[i32]| values[random.number_below(values.len())];
    for version in (10..=18).cycle().take(3000) {
        let (name, id) = topics[usize::try_from(pick(&[0, 1, 2])).unwrap()];
        let mut request = wire::fetch(name, pick(&[-1, 0, 1, 2, 4, 7, 8, 9, 11]).into());
        request.topics[0].topic_id = id;
        request.max_wait_ms = 0;
        request.min_bytes = pick(&[-1, 1, 300]);
        request.max_bytes = pick(&[-1, 0, 100, 1000, 1 << 20]);
        request.isolation_level = pick(&[0, 1]).try_into().unwrap();
        let partition = &mut request.topics[0].partitions[0];
        partition.partition = pick(&[0, 0, 0, 0, 1]);
        partition.current_leader_epoch = pick(&[-1, -1, 0, 0, 1]);
        partition.partition_max_bytes = pick(&[-1, 0, 100, 1000, 1 << 20]);
        let mut response = |request: &FetchRequest| {
            client.send(&wire::frame(version, 1, request)).unwrap();
            client.receive().unwrap().unwrap()
        };
        let simple = response(&request);
        request.forgotten_topics_data = vec![ForgottenTopic::default()];
        assert_eq!(simple, response(&request), "version {version}: {request:?}");
        with_records += usize::from(simple.len() > 140);
    }
    assert!(with_records > 500, "{with_records}");
}
