//! The batches of an idempotent producer around a refusal that it retries. Apache Kafka lets a later
//! batch overtake the refused one.

use kafka_protocol::messages::ProduceResponse;
use protocol_tests::cluster::Cluster;
use protocol_tests::replicas::PATIENT;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, FOR_EVER_MS, frame, produce, produce_in_sequence};
use protocol_tests::{Broker, skip_unless_barnabas};

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const NOT_ENOUGH_REPLICAS: i16 = 19;

fn error_of(response: &ProduceResponse) -> i16 {
    response.responses[0].partition_responses[0].error_code
}

/// Sends batches of one producer whose values are their sequences, and returns their errors.
fn send<const N: usize>(client: &mut Connection, sequences: [i32; N]) -> [i16; N] {
    sequences.map(|sequence| {
        let request = produce_in_sequence("t", (7, sequence), sequence.to_string().as_bytes());
        error_of(&client.call(10, &request))
    })
}

/// Returns a connection whose first batch has arrived before its topic.
fn refused_by_new_topic(broker: &Broker) -> Connection {
    let mut client = Connection::open(broker);
    assert_eq!(send(&mut client, [0]), [UNKNOWN_TOPIC_OR_PARTITION]);
    client.create_topic_with_leaders("t", 1);
    client
}

#[test]
fn a_new_topic_waits_for_the_first_batch_on_both_paths_of_produce() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let mut client = refused_by_new_topic(&broker);
    assert_eq!(send(&mut client, [1]), [UNKNOWN_TOPIC_OR_PARTITION]);
    // From its second batch on, a log takes the short path.
    client.produce("t", -1, &[b"other"]);
    assert_eq!(send(&mut client, [2]), [UNKNOWN_TOPIC_OR_PARTITION]);
    assert_eq!(send(&mut client, [0, 1, 2]), [0; 3]);
    let values = client.fetch("t", 1).into_iter().map(|(_, value)| value);
    assert_eq!(Vec::from_iter(values), ["0", "1", "2"]);
}

#[test]
fn a_producer_that_gives_a_batch_up_continues() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let mut client = refused_by_new_topic(&broker);
    assert_ne!(send(&mut client, [1]), [0]);
    wait_until("the second batch is stored", || {
        send(&mut client, [1]) == [0]
    });
    assert_eq!(send(&mut client, [2]), [0]);
}

#[test]
fn a_batch_that_was_repeated_on_another_connection_holds_nothing_back() {
    let broker = Broker::start();
    let mut client = refused_by_new_topic(&broker);
    assert_eq!(send(&mut Connection::open(&broker), [0]), [0]);
    assert_eq!(send(&mut client, [1, 2]), [0; 2]);
}

#[test]
fn a_new_leader_reports_no_gap_that_its_own_refusal_has_caused() {
    skip_unless_barnabas!();
    let cluster = Cluster::start_three_brokers(PATIENT);
    cluster.create_topic_on("t", &[&[1, 2, 3]], &[]);
    assert_eq!(send(&mut cluster.connect(1), [0]), [0]);
    let mut client = cluster.connect(2);
    assert_eq!(send(&mut client, [0, 1]), [NOT_LEADER_OR_FOLLOWER; 2]);
    cluster.move_partition("t", &[2, 1, 3]);
    cluster.write("t", &["other"]);
    assert_eq!(send(&mut client, [2]), [NOT_LEADER_OR_FOLLOWER]);
    assert_eq!(send(&mut client, [0, 1, 2]), [0; 3]);
    assert_eq!(
        cluster.equal_replicas("t").values(),
        ["0", "other", "1", "2"]
    );
}

#[test]
fn a_new_leader_recognizes_the_batches_of_the_former_one_after_six_of_its_own() {
    skip_unless_barnabas!();
    let cluster = Cluster::start_three_brokers(PATIENT);
    cluster.create_topic_on("t", &[&[1, 2, 3]], &[]);
    assert_eq!(send(&mut cluster.connect(1), [0, 1]), [0; 2]);
    cluster.move_partition("t", &[2, 1, 3]);
    let mut client = cluster.connect(cluster.leader("t", 0));
    assert_eq!(send(&mut client, [2, 3, 4, 5, 6, 7, 0, 1]), [0; 8]);
    assert_eq!(client.end_offset("t", 0), 8);
}

#[test]
fn a_replica_that_returns_between_two_batches_leaves_no_gap() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_three_brokers(&[]);
    cluster.create_topic_on("t", &[&[1, 2]], &[("min.insync.replicas", "2")]);
    cluster.stop(2);
    cluster.wait_for_isr("t", &[1]);
    let mut client = cluster.connect(1);
    assert_eq!(send(&mut client, [0]), [NOT_ENOUGH_REPLICAS]);
    cluster.restart(2);
    cluster.wait_until_in_sync("t");
    assert_eq!(send(&mut client, [1, 0, 1]), [NOT_ENOUGH_REPLICAS, 0, 0]);
}

#[test]
fn a_former_leader_confirms_what_it_had_committed_behind_a_waiting_request() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_three_brokers(PATIENT);
    cluster.create_topic_on("slow", &[&[1, 3]], &[]);
    cluster.create_topic_on("t", &[&[1, 2]], &[]);
    cluster.freeze(3);
    let mut client = cluster.connect(1);
    for topic in ["slow", "t", "t"] {
        let request = produce(topic, -1, &[b"a"]).with_timeout_ms(FOR_EVER_MS);
        client.send(&frame(10, 1, &request)).unwrap();
    }
    cluster.wait_until("both records are committed", || {
        cluster.connect(1).end_offset("t", 0) == 2
    });
    cluster.move_partition("t", &[2, 1]);
    cluster.resume(3);
    assert_eq!(
        [(); 3].map(|()| error_of(&client.receive_response(10).1)),
        [0; 3]
    );
}

#[cfg(feature = "later-tiers")]
mod second {
    use std::time::Duration;

    use protocol_tests::tools::start_python_script_at;
    use protocol_tests::wait::LIMIT;

    use super::*;

    #[test]
    fn librdkafka_stores_each_record_once_with_a_distant_broker() {
        skip_unless_barnabas!();
        let mut cluster = Cluster::prepare_three_brokers(PATIENT);
        cluster.use_links();
        cluster.start_all();
        cluster.link(3, 4).set_delay(Duration::from_millis(10));
        let producer = start_python_script_at("new_topics.py", &cluster.bootstrap(), &["40"]);
        let status = producer.wait_for_exit(4 * LIMIT);
        assert!(status.success(), "{}", producer.lines().join("\n"));
    }
}
