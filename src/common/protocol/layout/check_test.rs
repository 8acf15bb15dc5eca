use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::protocol::{Encodable, StrBytes};

use super::*;

fn topic(name: &str, partitions: impl IntoIterator<Item = i32>) -> OffsetFetchRequestTopics {
    OffsetFetchRequestTopics::default()
        .with_name(StrBytes::from_string(name.into()).into())
        .with_partition_indexes(partitions.into_iter().collect())
}

/// Checks an OffsetFetch that names one group for each list of topics.
fn offset_fetch(lists: Vec<Option<Vec<OffsetFetchRequestTopics>>>) -> Checked {
    offset_fetch_within(64 << 20, lists)
}

fn offset_fetch_within(bytes: usize, lists: Vec<Option<Vec<OffsetFetchRequestTopics>>>) -> Checked {
    let group = |topics| OffsetFetchRequestGroup::default().with_topics(topics);
    let request = OffsetFetchRequest::default().with_groups(lists.into_iter().map(group).collect());
    let mut body = Vec::new();
    request.encode(&mut body, 9).unwrap();
    check(9, 9, &mut body.into(), bytes).map(drop)
}

#[test]
fn a_long_name_counts_for_each_of_its_partitions() {
    let of = |length, count| offset_fetch(vec![Some(vec![topic(&"t".repeat(length), 0..count)])]);
    assert_eq!(of(60, 200_000), Ok(()));
    assert_eq!(of(30_000, 20), Ok(()));
    assert_eq!(of(30_000, 2_000), Err(BadRequest::TooCostly));
}

#[test]
fn only_the_same_innermost_entry_counts_as_repeated() {
    assert_eq!(offset_fetch(vec![None; 10]), Ok(()));
    assert_eq!(offset_fetch(vec![None; 11]), Err(BadRequest::Repeats));
    assert_eq!(
        offset_fetch(vec![Some(vec![topic("t", [7])]); 11]),
        Err(BadRequest::Repeats)
    );
    assert_eq!(
        offset_fetch((0..50).map(|it| Some(vec![topic("t", [it])])).collect()),
        Ok(())
    );
    assert_eq!(
        offset_fetch(vec![Some(
            (0..50).map(|it| topic(&it.to_string(), [0])).collect()
        )]),
        Ok(())
    );
}

#[test]
fn more_memory_for_a_request_admits_more_repeats() {
    let of = |times, repeats| offset_fetch_within(times * DEFAULT_BYTES_MAX, vec![None; repeats]);
    assert_eq!(of(1, 11), Err(BadRequest::Repeats));
    assert_eq!(of(30, 300), Ok(()));
    assert_eq!(of(30, 301), Err(BadRequest::Repeats));
}

#[test]
fn an_array_must_have_its_elements_and_at_most_a_million() {
    let metadata = |claimed: u32, names: usize| {
        let body = [&claimed.to_be_bytes()[..], &vec![0; 2 * names]].concat();
        check(3, 1, &mut body.into(), usize::MAX).map(drop)
    };
    assert_eq!(metadata(4, 4), Ok(()));
    assert_eq!(metadata(5, 4), Err(BadRequest::Length));
    assert_eq!(metadata(u32::MAX >> 1, 0), Err(BadRequest::Length));
    assert_eq!(metadata(1_000_001, 1_000_001), Err(BadRequest::LongArray));
}
