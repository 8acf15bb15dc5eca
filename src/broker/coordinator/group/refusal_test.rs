//! The log refuses records, for example while the disk is full: the caller gets an error, and its
//! group stays as it is.

use std::sync::Arc;

use bytes::Bytes;

use super::consumer::testkit::{group_with_topic, heartbeat_request, join_request};
use super::machine::{GroupMachine, Settings};
use super::requests::{CommitOffsets, DeleteTopicOffsets};
use super::scenario::{GroupScenario, TOPIC, arc, new_group, secs, stable_group};
use barnabas_protocol::error::ErrorCode;
use barnabas_state_machine::request::Request;

/// The error of all refused appends in these tests.
const REFUSED: ErrorCode = ErrorCode::CoordinatorLoadInProgress;

impl GroupScenario {
    fn disk_is_full(&mut self, is_full: bool) {
        let error = is_full.then_some(REFUSED);
        self.scenario.refuses_appends(error);
    }

    fn memory_is_short(&mut self, is_short: bool) {
        let settings = &mut self.scenario.machine.settings;
        let [for_view, for_uuid, for_size] = [(); 3].map(|()| settings.clone());
        *settings = Arc::new(Settings {
            options: settings.options.clone(),
            view: Box::new(move || (for_view.view)()),
            uuid: Box::new(move || (for_uuid.uuid)()),
            record_fits: Box::new(move |record| (for_size.record_fits)(record)),
            has_memory_for: Box::new(move |_| !is_short),
            keeps_history: settings.keeps_history.clone(),
        });
    }

    /// Sends a request whose records are refused.
    fn is_refused<A: Request<GroupMachine>>(&mut self, request: A) {
        let request_id = self.sends(request);
        assert_eq!(self.scenario.refusal_of(request_id), Some(REFUSED));
        assert!(self.response::<A>(request_id).is_none());
    }

    /// Resolves the requested regular expressions, whose topics are refused.
    fn resolves_regexes_refused(&mut self) {
        for request in self.take_resolved_regexes() {
            self.is_refused(request);
        }
    }

    fn commits_refused(&mut self, member: &str, generation: i32, offset: i64) {
        let request: CommitOffsets = self.commit_request(member, generation, offset);
        self.is_refused(request);
    }
}

#[test]
fn a_group_keeps_its_generation_while_the_disk_is_full() {
    let (mut group, members) = stable_group(3);
    let generation = group.generation();
    group.commits(&members[0], generation, 5).unwrap().unwrap();
    group.disk_is_full(true);
    for offset in 0..100 {
        group.sleeps(secs(3));
        for member in &members {
            group.commits_refused(member, generation, offset);
            assert_eq!(group.heartbeats(member, generation), Ok(()));
        }
    }
    group.disk_is_full(false);
    assert_eq!(group.committed_offset(), 5);
    for member in &members {
        assert_eq!(group.syncs(member, generation), Ok(member.to_string()));
    }
    assert_eq!(group.commits(&members[0], generation, 6), Ok(Ok(())));
}

#[test]
fn a_refused_assignment_does_not_end_the_rebalance() {
    let mut group = new_group();
    let (first, joins_first) = group.joins_as_new_member();
    let (second, joins_second) = group.joins_as_new_member();
    group.sleeps(secs(6));
    let joined = group.join_result(joins_first).unwrap();
    group.join_result(joins_second).unwrap();
    let (leader, follower) = if joined.leader == first {
        (first, second)
    } else {
        (second, first)
    };
    let waits = group.sends_sync(&follower, 1);
    let assignments = |text: &'static str| -> Vec<(Arc<str>, Bytes)> {
        let text = Bytes::from_static(text.as_bytes());
        vec![(leader.clone(), text.clone()), (follower.clone(), text)]
    };
    group.disk_is_full(true);
    let refused = group.sends_assignments(&leader, 1, assignments("old"));
    assert_eq!(group.scenario.refusal_of(refused), Some(REFUSED));
    assert_eq!(group.sync_result(waits), None);
    assert_eq!(group.state(), "CompletingRebalance");
    group.disk_is_full(false);
    // The leader rejoins without a new generation.
    let again = group.joins_at_once(&leader);
    assert_eq!((again.generation, again.members.len()), (1, 2));
    let synced = group.sends_assignments(&leader, 1, assignments("new"));
    assert_eq!(group.sync_result(synced), Some(Ok("new".into())));
    assert_eq!(group.sync_result(waits), Some(Ok("new".into())));
}

#[test]
fn a_refused_first_join_leaves_no_group() {
    let mut group = new_group();
    group.join_options.version = 3;
    group.disk_is_full(true);
    let refused = group.joins("");
    assert_eq!(group.scenario.refusal_of(refused), Some(REFUSED));
    assert_eq!(group.state(), "Dead");
    assert!(group.listed_groups().is_empty());
    group.disk_is_full(false);
    assert_eq!(group.joins_empty_group().generation, 1);
}

#[test]
fn a_static_member_is_replaced_only_with_a_record() {
    let mut group = new_group();
    group.join_options.instance = Some("i");
    let member = group.joins_empty_group().member;
    group.sync_all(std::slice::from_ref(&member));
    group.disk_is_full(true);
    let refused = group.joins("");
    assert_eq!(group.scenario.refusal_of(refused), Some(REFUSED));
    assert_eq!(group.heartbeats_as(Some("i"), &member, 1), Ok(()));
    group.disk_is_full(false);
    let replaced = group.joins_at_once("");
    assert_ne!(replaced.member, member);
    let fenced = group.heartbeats_as(Some("i"), &member, 1);
    assert_eq!(fenced, Err(ErrorCode::FencedInstanceId));
}

#[test]
fn a_refused_consumer_joins_with_its_next_heartbeat() {
    let mut group = group_with_topic(&[]);
    group.disk_is_full(true);
    group.is_refused(join_request("a", &["t"]));
    assert_eq!(group.state_and_epoch(), "GROUP_ID_NOT_FOUND");
    group.disk_is_full(false);
    assert_eq!(group.joins_consumer("a", &["t"]), "1 = t:0,1,2,3");
    group.disk_is_full(true);
    group.is_refused(join_request("b", &["t"]));
    assert_eq!(group.consumer_heartbeats("a", 1), "1");
    assert_eq!(group.state_and_epoch(), "Stable 1");
    group.is_refused(heartbeat_request("a", -1));
    assert_eq!(group.consumer_heartbeats("a", 1), "1");
}

#[test]
fn an_expired_consumer_is_removed_once_the_log_accepts_it() {
    let mut group = group_with_topic(&[]);
    group.joins_consumer("a", &["t"]);
    group.joins_consumer("b", &["t"]);
    group.disk_is_full(true);
    group.sleeps(secs(60));
    assert_eq!(group.consumer_group_description().unwrap().members.len(), 2);
    group.disk_is_full(false);
    group.sleeps(secs(1));
    // Both leave in one step.
    assert_eq!(group.state_and_epoch(), "Empty 3");
}

#[test]
fn a_regex_is_resolved_again_after_its_topics_were_refused() {
    let mut group = group_with_topic(&[]);
    let mut join = join_request("a", &[]);
    join.topics = None;
    join.regex = Some(arc("t.*"));
    assert_eq!(group.sends_heartbeat(join), "1 = ");
    group.disk_is_full(true);
    group.resolves_regexes_refused();
    group.disk_is_full(false);
    group.sleeps(secs(2));
    group.consumer_heartbeats("a", 1);
    assert!(group.resolves_regexes());
    assert_eq!(group.consumer_heartbeats("a", 1), "2 = t:0,1,2,3");
}

#[test]
fn a_lack_of_memory_keeps_new_members_out_and_present_ones_in() {
    let mut group = group_with_topic(&[]);
    assert_eq!(group.joins_consumer("a", &["t"]), "1 = t:0,1,2,3");
    group.memory_is_short(true);
    let (code, _) = group.refusal_of(join_request("b", &["t"]));
    assert_eq!(code, ErrorCode::CoordinatorNotAvailable);
    assert_eq!(group.consumer_heartbeats("a", 1), "1");
    assert_eq!(group.state_and_epoch(), "Stable 1");
}

#[test]
fn a_regex_finds_a_new_topic_once_there_is_memory_for_it() {
    let mut group = group_with_topic(&[]);
    let mut join = join_request("a", &[]);
    join.topics = None;
    join.regex = Some(arc("t.*"));
    group.sends_heartbeat(join);
    assert!(group.resolves_regexes());
    assert_eq!(group.consumer_heartbeats("a", 1), "2 = t:0,1,2,3");
    group.grow_topic("t2", 1);
    group.sleeps(secs(11));
    group.consumer_heartbeats("a", 2);
    group.memory_is_short(true);
    assert!(group.resolves_regexes());
    group.memory_is_short(false);

    // The next attempt keeps the usual distance, but needs no further change of the metadata.
    group.consumer_heartbeats("a", 2);
    assert!(!group.resolves_regexes());
    group.sleeps(secs(11));
    group.consumer_heartbeats("a", 2);
    assert!(group.resolves_regexes());
    assert_eq!(group.consumer_heartbeats("a", 2), "3 = t:0,1,2,3 t2:0");
}

#[test]
fn the_offsets_of_a_deleted_topic_are_removed_once_the_log_accepts_it() {
    let mut group = new_group();
    group.commits("", -1, 7).unwrap().unwrap();
    group.disk_is_full(true);
    let topics = vec![(arc("t"), TOPIC)];
    group.is_refused(DeleteTopicOffsets { topics });
    group.sleeps(secs(10));
    assert_eq!(group.committed_offset(), 7);
    group.disk_is_full(false);
    group.sleeps(secs(1));
    assert_eq!(group.committed_offset(), -1);
}
