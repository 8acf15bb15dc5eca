//! Stories of commits that pass deleted records, and of the offsets at which members begin.

use super::requests::{CommitOffsets, FindStarts};
use super::scenario::{GroupScenario, TOPIC, arc, new_group, stable_group, test_producer};
use crate::testkit::topic_id;
use barnabas_base::TopicPartition;
use barnabas_protocol::unread::{Gap, OffsetHistory};

impl GroupScenario {
    /// A commit of the offset 950 by a client that has found the offsets 100 to 899 deleted.
    fn commit_after_gap(&self, member: &str, generation: i32) -> CommitOffsets {
        let mut request = self.commit_request(member, generation, 950);
        request.topics[0].partitions[0].gaps = vec![Gap {
            offsets: 100..900,
            log_end: 1000,
        }];
        request
    }

    fn offset_history(&mut self) -> OffsetHistory {
        let fetched = self.fetches_offset(TOPIC, false).unwrap();
        *fetched.history.unwrap_or_default()
    }

    /// Whether a client begins to read at the offsets of the partitions 0 and 1.
    fn starts_of(&mut self, client_id: &str) -> Vec<bool> {
        self.requests(FindStarts {
            group: arc("g"),
            client_id: arc(client_id),
            partitions: vec![TopicPartition::new("t", 0), TopicPartition::new("t", 1)],
        })
    }
}

#[test]
fn the_records_that_a_member_skips_count_once_and_survive_a_reload() {
    let (mut group, members) = stable_group(1);
    group.commits(&members[0], 1, 100).unwrap().unwrap();
    for _ in 0..2 {
        group
            .requests(group.commit_after_gap(&members[0], 1))
            .unwrap();
        assert_eq!(group.offset_history().skipped, 800);
        group.reloads();
    }
}

#[test]
fn a_transaction_that_names_no_member_skips_records_once_it_commits() {
    let (mut group, members) = stable_group(1);
    group.commits(&members[0], 1, 100).unwrap().unwrap();
    for (is_committed, skipped) in [(false, 0), (true, 800)] {
        let mut request = group.commit_after_gap("", -1);
        request.producer = Some(test_producer(5));
        group.requests(request).unwrap();
        group.ends_transaction(5, is_committed);
        assert_eq!(group.offset_history().skipped, skipped);
    }
}

#[test]
fn a_reset_of_an_empty_group_is_a_jump_and_no_skip() {
    let (mut group, members) = stable_group(1);
    group.commits(&members[0], 1, 100).unwrap().unwrap();
    group.leaves(&members[0], None).unwrap();
    group.requests(group.commit_after_gap("", -1)).unwrap();
    let history = group.offset_history();
    assert_eq!(history.skipped, 0);
    assert_eq!(history.jumped_from..history.jumped_to, 100..950);
}

#[test]
fn a_consumer_that_assigns_its_own_partitions_skips_records_too() {
    let mut group = new_group();
    group.commits("", -1, 100).unwrap().unwrap();
    group.requests(group.commit_after_gap("", -1)).unwrap();
    assert_eq!(group.offset_history().skipped, 800);
}

#[test]
fn the_offset_of_an_earlier_topic_with_the_same_name_shows_no_skip() {
    let mut group = new_group();
    let mut earlier = group.commit_request("", -1, 100);
    earlier.topics[0].id = topic_id(1);
    group.requests(earlier).unwrap();
    group.requests(group.commit_after_gap("", -1)).unwrap();
    assert_eq!(group.committed_offset(), 950);
    assert!(group.offset_history().is_empty());
}

#[test]
fn a_member_begins_at_an_offset_once_after_each_rebalance() {
    let (mut group, members) = stable_group(1);
    let ann = &members[0];
    group.commits(ann, 1, 100).unwrap().unwrap();
    assert_eq!(group.starts_of("client"), [false, false]);
    group.joins_at_once(ann);
    group.sync_all(&members);
    assert!(group.starts_of("a tool").is_empty());
    assert_eq!(group.starts_of("client"), [true, false]);
    assert_eq!(group.starts_of("client"), [false, false]);
}
