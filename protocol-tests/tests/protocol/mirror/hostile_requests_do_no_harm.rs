//! The private APIs of the mirror, with bytes that no mirror sends.

use protocol_tests::mirror::stop;
use protocol_tests::wire::{Connection, batch, raw_frame};
use protocol_tests::{SeededRandom, skip_unless_barnabas};

use super::pair::{Pair, assert_copied, records, write};

const MIRROR_RECORDS: i16 = 16969;
const MIRROR_APIS: [i16; 5] = [16967, 16968, MIRROR_RECORDS, 16970, 16971];
const FENCED_LEADER_EPOCH: i16 = 74;

/// A MirrorRecords request for the first partition of a topic in its first link.
fn append(topic: uuid::Uuid, state: u8, offset: i64) -> Vec<u8> {
    let mut batch = batch(&[b"forged"]).to_vec();
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    let size = i32::try_from(batch.len()).unwrap();
    let fields: [&[u8]; 10] = [
        &[2],
        topic.as_bytes(),
        &0_i32.to_be_bytes(),
        &1_i32.to_be_bytes(),
        &[state],
        &0_i64.to_be_bytes(),
        &size.to_be_bytes(),
        &0_i64.to_be_bytes(),
        &[0, 0, 0],
        &batch,
    ];
    fields.concat()
}

/// Returns the error code of the only item.
fn send_append(client: &mut Connection, body: &[u8]) -> i16 {
    client
        .send(&raw_frame(MIRROR_RECORDS, 0, false, body))
        .unwrap();
    let response = client.receive().unwrap().unwrap();
    assert_eq!(response[4..7], [0, 0, 2], "{response:?}");
    i16::from_be_bytes([response[7], response[8]])
}

#[test]
fn only_a_topic_that_is_being_copied_takes_batches_with_offsets() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    let ordinary = target.create_topic_with_leaders("ordinary", 1);
    assert_eq!(
        send_append(&mut target, &append(ordinary, 0, 5)),
        FENCED_LEADER_EPOCH
    );

    stop(&pair.sites.start("--topics t"));
    let (copy, _) = target.topic_id_and_partition_count("t");
    assert_eq!(send_append(&mut target, &append(copy, 0, 5)), 0);
    pair.sites
        .expect("promote --all --allow-loss --execute", 0, &[]);
    for state in 0..3 {
        assert_eq!(
            send_append(&mut target, &append(copy, state, 9)),
            FENCED_LEADER_EPOCH
        );
    }
    assert_eq!(records(&mut target, "t"), [(5, "forged".into())]);
}

#[test]
fn mutated_requests_get_a_response_and_spare_other_topics() {
    skip_unless_barnabas!();
    let mut random = SeededRandom::with_printed_seed("mutated_requests_of_the_mirror");
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    for topic in ["victim", "other"] {
        source.create_topic(topic, 1);
    }
    let _mirror = pair.sites.start("--topics .*");
    let (victim, _) = target.topic_id_and_partition_count("victim");
    let memory = pair.target.anonymous_bytes();
    for round in 0..1500 {
        let mut body = append(victim, 0, round);
        for _ in 0..random.number_between(1, 4) {
            let at = random.number_below(64);
            body[at] = [0, 1, 0x7f, 0x80, 0xff][random.number_below(5)];
        }
        if round % 4 == 0 {
            body.truncate(random.number_below(body.len()));
        }
        let any = MIRROR_APIS[random.number_below(MIRROR_APIS.len())];
        let key = if round % 2 == 1 { MIRROR_RECORDS } else { any };
        target.send(&raw_frame(key, 0, false, &body)).unwrap();
        assert!(target.receive().unwrap().is_some(), "{key}: {body:?}");
    }
    write(&mut source, "other", "a", 0..3);
    assert_copied(&mut source, &mut target, "other");
    pair.target.check_memory_growth(memory);
    assert!(
        !pair.target.output().contains("ERROR"),
        "{}",
        pair.target.last_output()
    );
}
