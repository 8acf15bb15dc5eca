//! Tests of commits after an unclean election that has kept the offsets below 10 of the partition
//! `t-0`.

use std::sync::Arc;

use super::consumer::testkit::{group_with_topic, topic_id};
use super::requests::{CommitOffsets, Loss};
use super::scenario::{GroupScenario, test_producer};
use barnabas_base::{LeaderEpoch, NodeId};
use barnabas_metadata::image::topics::Partition;
use barnabas_metadata::record::PartitionChangeRecord;
use barnabas_protocol::error::ErrorCode;

const SURVIVING_END: i64 = 10;

/// A group, one client that commits for it, and the log of the partition.
struct Story {
    group: GroupScenario,
    member: Arc<str>,
    generation: i32,
    /// The epoch that the client sends with its commits.
    leader_epoch: i32,
    log_end: i64,
}

impl Story {
    fn without_member() -> Self {
        let story = Self {
            group: group_with_topic(&[]),
            member: "".into(),
            generation: -1,
            leader_epoch: -1,
            log_end: 15,
        };
        story.elects(-1);
        story
    }

    fn with_classic_member() -> Self {
        let mut story = Self::without_member();
        story.member = story.group.stable_group(1).remove(0);
        story.generation = 1;
        story
    }

    fn with_consumer_member() -> Self {
        let mut story = Self::without_member();
        story.group.joins_consumer("ann", &["t"]);
        story.member = "ann".into();
        story.generation = story.group.consumer_group_description().unwrap().epoch;
        story
    }

    /// An election is unclean if it has a time.
    fn elects(&self, unclean_election_timestamp: i64) {
        let change = PartitionChangeRecord {
            topic_id: topic_id("t"),
            partition_id: 0,
            leader: NodeId(1),
            unclean_election_timestamp,
            ..PartitionChangeRecord::default()
        };
        self.group.change_metadata(vec![change.into()]);
    }

    /// The clock of the controller is far behind that of the coordinator.
    fn loses_tail(&mut self) {
        self.elects(1);
        self.log_end = SURVIVING_END;
    }

    fn partition(&self) -> Partition {
        let image = self.group.metadata.lock().image.clone();
        Partition::clone(image.partition("t", 0).unwrap())
    }

    /// Builds a request with what `lost_tails` would find.
    fn request(&mut self, offset: i64) -> CommitOffsets {
        let partition = self.partition();
        let stored = self.group.peeks_offset(topic_id("t"));
        let election = if stored.offset < 0 {
            partition.unclean_elections.last().copied()
        } else {
            stored.next_election
        };
        let election = election.filter(|it| LeaderEpoch(self.leader_epoch) < it.leader_epoch);
        let mut request = self
            .group
            .commit_request(&self.member, self.generation, offset);
        request.topics[0].id = topic_id("t");
        let commit = &mut request.topics[0].partitions[0];
        commit.leader_epoch = self.leader_epoch;
        commit.current_leader_epoch = partition.leader_epoch;
        commit.loss = election.map(|election| {
            Box::new(Loss {
                election,
                surviving_end: SURVIVING_END,
                log_end: Some(self.log_end),
            })
        });
        request
    }

    /// Returns the offset at which the next consumer would start.
    #[track_caller]
    fn commits(&mut self, offset: i64) -> i64 {
        let request = self.request(offset);
        assert_eq!(self.group.requests(request), Ok(vec![vec![Ok(())]]));
        self.next_start()
    }

    #[track_caller]
    fn commits_in_transaction(&mut self, offset: i64) -> i64 {
        let mut request = self.request(offset);
        request.producer = Some(test_producer(7));
        assert_eq!(self.group.requests(request), Ok(vec![vec![Ok(())]]));
        self.group.ends_transaction(7, true);
        self.next_start()
    }

    fn next_start(&mut self) -> i64 {
        let stored = self.group.peeks_offset(topic_id("t"));
        match stored.next_election {
            Some(_) => stored.offset.min(SURVIVING_END),
            None => stored.offset,
        }
    }

    fn rejoins(&mut self) {
        self.generation = self.group.joins_at_once(&self.member).generation;
        self.group.sync_all(std::slice::from_ref(&self.member));
    }
}

#[test]
fn an_offset_from_before_the_election_is_lowered_whatever_the_clocks_show() {
    let mut story = Story::without_member();
    assert_eq!(story.commits(15), 15);
    story.loses_tail();
    assert_eq!(story.next_start(), 10);
    story.group.reloads();
    assert_eq!(story.next_start(), 10);
}

#[test]
fn a_commit_beyond_the_end_of_the_log_is_lowered_for_every_client() {
    for start in [
        Story::without_member,
        Story::with_classic_member,
        Story::with_consumer_member,
    ] {
        for stored in [None, Some(8), Some(12)] {
            let mut story = start();
            stored.map(|offset| story.commits(offset));
            story.loses_tail();
            assert_eq!(story.commits(9), 9);
            assert_eq!(story.commits(13), 10);
            story.log_end = 12;
            assert_eq!(story.commits(15), 10);
            story.log_end = 18;
            story.group.reloads();
            assert_eq!(story.next_start(), 10);
        }
    }
}

#[test]
fn a_client_without_a_membership_can_commit_any_new_record() {
    let mut story = Story::without_member();
    story.commits(15);
    story.loses_tail();
    story.log_end = 18;
    assert_eq!(story.commits(18), 18);
    assert_eq!(story.commits(1000), 1000);
}

#[test]
fn a_commit_with_an_old_epoch_is_lowered_until_the_client_moves_on() {
    let mut story = Story::with_classic_member();
    story.leader_epoch = story.partition().leader_epoch.0;
    story.commits(8);
    story.loses_tail();
    story.log_end = 18;
    assert_eq!(story.commits(15), 10);
    assert_eq!(story.commits(15), 10);
    assert_eq!(story.commits(16), 16);
    assert_eq!(story.group.state(), "Stable");
}

#[test]
fn a_classic_member_that_is_ahead_is_lowered_until_its_group_has_rebalanced() {
    let mut story = Story::with_classic_member();
    story.commits(12);
    story.loses_tail();
    story.log_end = 18;
    story.group.fetches_offset(topic_id("t"), false).unwrap();
    assert_eq!(story.commits(15), 10);
    assert_eq!(story.group.state(), "PreparingRebalance");
    assert_eq!(story.commits(17), 10);
    story.rejoins();
    assert_eq!(story.commits(18), 18);
    assert_eq!(story.group.state(), "Stable");
}

#[test]
fn a_member_that_always_commits_too_much_causes_only_one_rebalance() {
    let mut story = Story::with_classic_member();
    story.loses_tail();
    story.commits(11);
    assert_eq!(story.group.state(), "PreparingRebalance");
    story.rejoins();
    for end in 10..13 {
        story.log_end = end;
        story.commits(end + 1);
        assert_eq!(story.group.state(), "Stable");
    }
}

#[test]
fn a_member_that_has_committed_no_lost_record_is_left_alone() {
    for start in [Story::with_classic_member, Story::with_consumer_member] {
        let mut story = start();
        story.commits(10);
        story.loses_tail();
        story.log_end = 18;
        assert_eq!(story.commits(15), 15);
    }
}

#[test]
fn a_classic_member_that_has_reset_its_position_to_the_end_is_lowered() {
    let mut story = Story::with_classic_member();
    story.commits(20);
    story.loses_tail();
    story.log_end = 13;
    assert_eq!(story.commits(13), 10);
    assert_eq!(story.group.state(), "PreparingRebalance");
}

#[test]
fn a_member_of_a_consumer_group_that_has_gone_back_is_left_alone() {
    let mut story = Story::with_consumer_member();
    story.commits(15);
    story.loses_tail();
    story.log_end = 18;
    assert_eq!(story.commits(11), 11);
}

#[test]
fn transactions_with_the_epoch_0_keep_their_offsets() {
    for stored in [None, Some(10)] {
        let mut story = Story::with_classic_member();
        story.leader_epoch = 0;
        stored.map(|offset| story.commits(offset));
        story.loses_tail();
        story.log_end = 18;
        assert_eq!(story.commits_in_transaction(11), 11);
        assert_eq!(story.commits_in_transaction(12), 12);
    }
}

#[test]
fn only_the_first_transaction_with_an_old_epoch_is_lowered() {
    let mut story = Story::with_classic_member();
    story.elects(-1);
    story.leader_epoch = story.partition().leader_epoch.0;
    story.commits(8);
    story.loses_tail();
    story.log_end = 18;
    assert_eq!(story.commits_in_transaction(15), 10);
    assert_eq!(story.commits_in_transaction(16), 16);
}

#[test]
fn a_member_of_a_consumer_group_is_lowered_once_unless_it_has_fetched_its_offset() {
    for has_fetched in [false, true] {
        let mut story = Story::with_consumer_member();
        story.commits(12);
        story.loses_tail();
        story.log_end = 18;
        if has_fetched {
            story.group.fetches_offset(topic_id("t"), false).unwrap();
        }
        assert_eq!(story.commits(15), if has_fetched { 15 } else { 10 });
        assert_eq!(story.commits(16), 16);
    }
}

#[test]
fn a_transaction_of_a_member_that_is_ahead_must_abort() {
    let mut story = Story::with_classic_member();
    story.commits(12);
    story.loses_tail();
    story.log_end = 18;
    let mut request = story.request(15);
    request.producer = Some(test_producer(7));
    assert_eq!(
        story.group.requests(request),
        Err(ErrorCode::IllegalGeneration)
    );
    assert_eq!(story.group.state(), "PreparingRebalance");
}

#[test]
fn a_member_that_is_ahead_cannot_erase_the_offset() {
    let mut story = Story::with_classic_member();
    story.commits(12);
    story.loses_tail();
    let request = story.request(-2);
    assert_eq!(
        story.group.requests(request),
        Err(ErrorCode::RebalanceInProgress)
    );
    assert_eq!(story.next_start(), 10);
}
