//! Stories of one partition with the replicas 1, 2 and 3, as node 1 sees them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::follower_progress::FollowerFetch;
use super::isr::{IsrLimits, LeaderAndIsr};
use super::leader_contact::ResponseTime;
use super::leadership::{Leadership, LogEnd};
use super::parked_fetch::{Parking, SessionActivity};
use super::wait_list::WaitList;
use barnabas_base::{LeaderEpoch, NodeId, PartitionEpoch};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::record::RegisterBrokerRecord;
use barnabas_os::clock;
use barnabas_protocol::alter_partition::IsrDecision;

const BROKER_EPOCH: i64 = 100;

struct Story {
    leadership: Leadership,
    image: MetadataImage,
    end: i64,
    now: Instant,
}

fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

/// Node 1 leads in epoch 0. Two replicas must be in sync, and a follower may lag for 30 seconds.
fn story(isr: &[i32]) -> Story {
    let mut story = Story {
        leadership: Leadership::new(NodeId(1), 0),
        image: MetadataImage::default(),
        end: 0,
        now: clock::now(),
    };
    (1..=3).for_each(|id| story.registers(id, BROKER_EPOCH, false));
    story.elects(1, isr);
    story
}

impl Story {
    fn log_end(&self) -> LogEnd {
        LogEnd {
            start_offset: 0,
            offset: self.end,
            visible_offset: self.end,
        }
    }

    fn state(&self) -> LeaderAndIsr {
        LeaderAndIsr::clone(self.leadership.state())
    }

    fn registers(&mut self, id: i32, broker_epoch: i64, fenced: bool) {
        let record = RegisterBrokerRecord {
            broker_id: NodeId(id),
            broker_epoch,
            fenced,
            ..Default::default()
        };
        self.image.replay(&record.into()).unwrap();
        let _ = self
            .leadership
            .apply_brokers(&self.image.brokers, self.log_end());
    }

    fn applies(&mut self, state: LeaderAndIsr) {
        let brokers = &self.image.brokers;
        let end = self.log_end();
        let _ = self
            .leadership
            .apply_metadata(state, brokers, end, self.now);
    }

    fn next_state(&self, isr: &[i32]) -> LeaderAndIsr {
        LeaderAndIsr {
            partition_epoch: PartitionEpoch(self.state().partition_epoch.0 + 1),
            replicas: nodes(&[1, 2, 3]),
            isr: nodes(isr),
            limits: IsrLimits {
                keeps_deletions: false,
                min_in_sync: 2,
                lag_max: Duration::from_secs(30),
            },
            ..self.state()
        }
    }

    fn elects(&mut self, leader: i32, isr: &[i32]) {
        self.applies(LeaderAndIsr {
            leader: NodeId(leader),
            leader_epoch: LeaderEpoch(self.state().leader_epoch.0 + 1),
            ..self.next_state(isr)
        });
    }

    fn appends(&mut self, records: i64) {
        self.end += records;
        let _ = self.leadership.appended(self.log_end());
    }

    fn fetch(&self, id: i32, offset: i64) -> FollowerFetch {
        FollowerFetch {
            follower: NodeId(id),
            broker_epoch: BROKER_EPOCH,
            log_start_offset: 0,
            log_end_offset: offset,
            received: self.now,
        }
    }

    fn accepts(&mut self, fetch: FollowerFetch) -> bool {
        let epoch = self.state().leader_epoch;
        let end = self.log_end();
        self.leadership.fetched(&fetch, epoch, end).is_ok()
    }

    fn fetches(&mut self, id: i32, offset: i64) {
        assert!(self.accepts(self.fetch(id, offset)));
    }

    fn sleeps(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        let _ = self.leadership.check_lag(self.log_end(), self.now);
    }

    fn controller_decides(&mut self, decision: IsrDecision) {
        let proposal = self.leadership.proposal().unwrap().clone();
        let end = self.log_end();
        let _ = self
            .leadership
            .isr_decided(&proposal, decision, end, self.now);
    }

    fn controller_accepts(&mut self) {
        let next = self.next_state(&self.proposed());
        self.controller_decides(IsrDecision::Accepted {
            leader_epoch: next.leader_epoch,
            partition_epoch: next.partition_epoch,
            isr: next.isr,
        });
    }

    fn leader_commits(&mut self, offset: i64, epoch: i32) {
        let _ = self
            .leadership
            .leader_committed(offset, LeaderEpoch(epoch), self.log_end());
    }

    fn proposed(&self) -> Vec<i32> {
        let proposal = self.leadership.proposal().into_iter();
        proposal
            .flat_map(|it| &it.members)
            .map(|it| it.0.0)
            .collect()
    }

    /// Checks the high watermark and the proposed ISR, which is empty without a proposal.
    #[track_caller]
    fn expect(&self, high_watermark: i64, proposed: &[i32]) {
        let found = (self.leadership.high_watermark(), self.proposed());
        assert_eq!(found, (high_watermark, proposed.to_vec()));
    }
}

#[test]
fn a_sole_replica_commits_what_it_appends() {
    let mut it = story(&[1]);
    it.applies(LeaderAndIsr {
        replicas: nodes(&[1]),
        ..it.next_state(&[1])
    });
    it.appends(7);
    it.expect(7, &[]);
}

#[test]
fn the_slowest_member_determines_a_high_watermark_that_never_falls() {
    let mut it = story(&[1, 2, 3]);
    it.appends(10);
    it.fetches(2, 10);
    it.expect(0, &[]);
    it.fetches(3, 6);
    it.expect(6, &[]);
    it.fetches(3, 4);
    it.expect(6, &[]);
}

#[test]
fn a_silent_follower_counts_until_the_controller_has_removed_it() {
    let mut it = story(&[1, 2, 3]);
    it.appends(10);
    it.fetches(2, 10);
    it.sleeps(30);
    it.expect(0, &[]);
    it.sleeps(1);
    it.expect(0, &[1, 2]);
    it.controller_accepts();
    it.expect(10, &[]);
}

#[test]
fn a_steady_follower_stays_in_sync_and_a_slow_one_does_not() {
    let mut it = story(&[1, 2, 3]);
    for round in 0..4 {
        it.appends(10);
        it.fetches(2, it.end - 10);
        it.fetches(3, round);
        it.sleeps(10);
    }
    it.expect(3, &[1, 2]);
}

#[test]
fn nothing_is_committed_below_the_minimum_isr() {
    let mut it = story(&[1]);
    it.appends(10);
    it.fetches(2, 0);
    it.expect(0, &[]);
    it.fetches(2, 10);
    it.expect(0, &[1, 2]);
    it.controller_accepts();
    it.expect(10, &[]);
}

#[test]
fn a_follower_joins_under_constant_appends() {
    let mut it = story(&[1, 2]);
    for _ in 0..3 {
        it.appends(10);
        it.fetches(2, it.end);
        it.fetches(3, it.end - 10);
    }
    it.expect(20, &[1, 2, 3]);
}

#[test]
fn a_proposed_member_counts_until_its_refusal_is_certain() {
    let mut it = story(&[1, 2]);
    it.fetches(3, 0);
    it.registers(3, BROKER_EPOCH, true);
    it.appends(10);
    it.fetches(2, 10);
    it.controller_decides(IsrDecision::Outdated);
    it.applies(it.state());
    it.expect(0, &[1, 2, 3]);
    it.applies(it.next_state(&[1, 2]));
    it.expect(10, &[]);
}

#[test]
fn an_ineligible_follower_is_proposed_again_after_its_next_fetch() {
    let mut it = story(&[1, 2]);
    it.fetches(3, 0);
    it.controller_decides(IsrDecision::Ineligible);
    it.expect(0, &[]);
    it.fetches(3, 0);
    it.expect(0, &[1, 2, 3]);
}

#[test]
fn a_fenced_follower_is_proposed_as_soon_as_it_is_unfenced() {
    let mut it = story(&[1, 2]);
    it.registers(3, BROKER_EPOCH, true);
    it.fetches(3, 0);
    it.expect(0, &[]);
    it.registers(3, BROKER_EPOCH, false);
    it.expect(0, &[1, 2, 3]);
}

#[test]
fn fetches_from_before_a_restart_prove_nothing() {
    let mut it = story(&[1, 2]);
    it.registers(3, BROKER_EPOCH, true);
    it.fetches(3, 0);
    it.registers(3, BROKER_EPOCH + 1, false);
    assert!(!it.accepts(it.fetch(3, 0)));
    it.expect(0, &[]);
}

#[test]
fn a_follower_that_the_controller_removes_delays_no_commit() {
    let mut it = story(&[1, 2, 3]);
    it.fetches(3, 0);
    it.appends(10);
    it.fetches(2, 10);
    it.applies(it.next_state(&[1, 2]));
    it.expect(10, &[]);
}

#[test]
fn metadata_does_not_undo_a_newer_response_of_the_controller() {
    let mut it = story(&[1, 2]);
    let old = it.state();
    it.fetches(3, 0);
    it.controller_accepts();
    it.applies(old);
    assert_eq!(it.state().isr, nodes(&[1, 2, 3]));
}

#[test]
fn a_frozen_leader_acknowledges_nothing_that_its_successor_replaced() {
    let mut it = story(&[1, 2, 3]);
    it.appends(10);
    it.fetches(3, 10);
    it.sleeps(60);
    it.controller_decides(IsrDecision::Outdated);
    assert!(!it.leadership.is_committed(10, LeaderEpoch(0)).unwrap());
    it.elects(2, &[2, 3]);
    it.leader_commits(10, 1);
    it.expect(10, &[]);
    assert!(it.leadership.is_committed(10, LeaderEpoch(0)).is_err());
    it.elects(1, &[1, 2, 3]);
    assert!(it.leadership.is_committed(10, LeaderEpoch(0)).is_err());
}

#[test]
fn a_new_epoch_of_the_same_leader_needs_new_fetches_and_commits_older_records() {
    let mut it = story(&[1, 2, 3]);
    it.appends(10);
    it.fetches(2, 10);
    it.elects(1, &[1, 2]);
    let late = it.fetch(2, 10);
    let end = it.log_end();
    assert!(it.leadership.fetched(&late, LeaderEpoch(0), end).is_err());
    assert!(it.leadership.is_high_watermark_behind());
    it.fetches(2, 10);
    assert!(!it.leadership.is_high_watermark_behind());
    assert!(it.leadership.is_committed(10, LeaderEpoch(0)).unwrap());
}

#[test]
fn the_high_watermark_of_a_follower_stays_within_its_log() {
    let mut it = story(&[1, 2, 3]);
    it.elects(2, &[1, 2, 3]);
    it.appends(10);
    it.leader_commits(50, 0);
    it.expect(0, &[]);
    it.leader_commits(50, 1);
    it.expect(10, &[]);
    for (start, end) in [(0, 4), (70, 70)] {
        it.end = end;
        let _ = it.leadership.truncated(start, it.log_end());
        it.expect(end, &[]);
    }
}

#[test]
fn the_low_watermark_ignores_fenced_brokers() {
    let mut it = story(&[1, 2, 3]);
    it.appends(10);
    assert!(it.accepts(FollowerFetch {
        log_start_offset: 5,
        ..it.fetch(2, 10)
    }));
    it.fetches(3, 10);
    assert_eq!(it.leadership.low_watermark(8).unwrap(), 0);
    it.registers(3, BROKER_EPOCH, true);
    assert_eq!(it.leadership.low_watermark(8).unwrap(), 5);
}

#[test]
fn commits_wait_for_members_of_the_isr_and_for_proposed_ones() {
    let awaited = |it: &Story| [2, 3, 4].map(|id| it.leadership.commits_wait_for(NodeId(id)));
    let mut it = story(&[1, 2]);
    assert_eq!(awaited(&it), [true, false, false]);
    it.fetches(3, 0);
    it.registers(3, BROKER_EPOCH, true);
    assert_eq!(awaited(&it), [true, true, false]);
    it.controller_decides(IsrDecision::Ineligible);
    assert_eq!(awaited(&it), [true, false, false]);
    it.elects(2, &[1, 2, 3]);
    assert_eq!(awaited(&it), [false; 3]);
}

#[test]
fn a_former_leader_confirms_only_what_it_has_committed_itself() {
    let committed =
        |it: &Story, epoch| [6, 7].map(|end| it.leadership.has_committed(end, LeaderEpoch(epoch)));
    let mut it = story(&[1, 2]);
    it.appends(10);
    it.elects(1, &[1, 2]);
    it.fetches(2, 6);
    assert_eq!(committed(&it, 0), [true, false]);
    it.elects(2, &[1, 2]);
    it.leader_commits(10, 2);
    assert_eq!(committed(&it, 0), [true, false]);
    assert_eq!(committed(&it, 1), [true, false]);
    assert_eq!(committed(&it, 2), [false, false]);
}

#[test]
fn a_durable_deletion_waits_for_every_replica_that_can_be_elected() {
    let mut it = story(&[1, 2, 3]);
    it.appends(10);
    assert!(it.accepts(FollowerFetch {
        log_start_offset: 5,
        ..it.fetch(2, 10)
    }));
    it.fetches(3, 10);
    it.registers(3, BROKER_EPOCH, true);
    let deleted = |it: &Story| [5, 6].map(|offset| it.leadership.is_deleted(offset, 8).unwrap());
    assert_eq!(deleted(&it), [true, false]);
    for (isr, is_deleted) in [(&[1, 2, 3][..], false), (&[1, 2], true), (&[1], false)] {
        let mut state = it.next_state(isr);
        state.limits.keeps_deletions = true;
        it.applies(state);
        assert_eq!(deleted(&it), [is_deleted, false], "{isr:?}");
        assert_eq!(it.leadership.log_start_of_isr(8, LeaderEpoch(1)), None);
    }
}

#[test]
fn a_high_watermark_without_a_response_applies_only_to_a_verified_log() {
    let commits_meanwhile = |it: &mut Story, offset| {
        let end = it.log_end();
        let _ = it
            .leadership
            .leader_committed_meanwhile(offset, LeaderEpoch(1), end);
    };
    let mut it = story(&[1, 2, 3]);
    it.appends(10);
    it.elects(2, &[1, 2, 3]);
    commits_meanwhile(&mut it, 5);
    it.expect(0, &[]);
    it.leader_commits(2, 1);
    commits_meanwhile(&mut it, 5);
    it.expect(5, &[]);
    let _ = it.leadership.truncating();
    commits_meanwhile(&mut it, 8);
    it.expect(5, &[]);
}

#[test]
fn only_a_member_of_the_isr_that_did_not_just_lead_expects_its_election() {
    let mut it = story(&[1, 2, 3]);
    it.elects(2, &[1, 2, 3]);
    it.applies(it.next_state(&[1, 2, 3]));
    assert!(!it.leadership.may_have_been_elected());
    it.elects(3, &[1, 2, 3]);
    assert!(it.leadership.may_have_been_elected());
    it.applies(it.next_state(&[2, 3]));
    assert!(!it.leadership.may_have_been_elected());
}

impl Story {
    fn preferred(&self, nearby: &[i32], offset: i64) -> Option<i32> {
        let chosen = self
            .leadership
            .preferred_read_replica(&nodes(nearby), offset, self.now);
        chosen.map(|id| id.0)
    }

    /// Whether a consumer with and without records to read is referred at once, later, or not at
    /// all.
    fn referrals(&self) -> [Option<bool>; 2] {
        [true, false].map(|has_records| {
            let referral = self.leadership.referral(has_records, self.now);
            referral.map(|it| it.is_immediate)
        })
    }
}

#[test]
fn a_consumer_is_directed_to_a_nearby_follower_in_sync_that_has_its_offset() {
    let mut story = story(&[1, 2]);
    story.appends(10);
    assert_eq!(story.preferred(&[2], 0), None);
    assert!(story.accepts(FollowerFetch {
        log_start_offset: 3,
        ..story.fetch(2, 8)
    }));
    story.fetches(3, 5);
    let for_offsets = [2, 3, 8, 9].map(|offset| story.preferred(&[2], offset));
    assert_eq!(for_offsets, [None, Some(2), Some(2), None]);
    assert_eq!(story.preferred(&[3, 4], 4), None);
}

#[test]
fn the_preferred_follower_has_the_longest_log_then_the_latest_fetch_then_the_highest_id() {
    let mut story = story(&[1, 2, 3]);
    story.appends(10);
    story.fetches(2, 9);
    story.fetches(3, 8);
    assert_eq!(story.preferred(&[2, 3], 0), Some(2));
    story.fetches(3, 10);
    story.fetches(2, 10);
    assert_eq!(story.preferred(&[2, 3], 0), Some(3));
    story.sleeps(1);
    story.fetches(2, 10);
    assert_eq!(story.preferred(&[2, 3], 0), Some(2));
}

#[test]
fn a_silent_follower_of_an_idle_partition_stays_in_sync_but_gets_no_consumers() {
    let mut story = story(&[1, 2]);
    story.fetches(2, 0);
    story.sleeps(15);
    assert_eq!(story.preferred(&[2], 0), Some(2));
    story.sleeps(1);
    assert_eq!((story.preferred(&[2], 0), story.proposed()), (None, vec![]));
}

#[test]
fn a_follower_serves_consumers_only_with_a_log_that_the_leader_has_accepted() {
    let mut story = story(&[1, 2, 3]);
    story.elects(2, &[1, 2, 3]);
    story.leader_commits(0, 0);
    assert_eq!(story.referrals(), [Some(false); 2]);
    story.leader_commits(0, 1);
    assert_eq!(story.referrals(), [None; 2]);
    let _ = story.leadership.truncating();
    assert_eq!(story.referrals(), [Some(false); 2]);
    story.leader_commits(0, 1);
    story.elects(-1, &[]);
    assert_eq!(story.referrals(), [Some(true); 2]);
}

#[test]
fn a_follower_that_is_cut_off_or_out_of_sync_serves_only_the_records_that_it_has() {
    let mut story = story(&[1, 2, 3]);
    story.elects(2, &[1, 2, 3]);
    story.leader_commits(0, 1);
    story.sleeps(30);
    assert_eq!(story.referrals(), [None; 2]);
    story.sleeps(1);
    assert_eq!(story.referrals(), [None, Some(false)]);
    let responses = Arc::<ResponseTime>::default();
    // The previous fetcher of the partition starts and ends later than the new one.
    let previous = Arc::default();
    for (fetcher, is_served) in [(&responses, true), (&previous, true), (&previous, false)] {
        let _ = story
            .leadership
            .share_responses(LeaderEpoch(1), fetcher, is_served);
    }
    responses.set(story.now);
    assert_eq!(story.referrals(), [None; 2]);
    let _ = story
        .leadership
        .share_responses(LeaderEpoch(1), &responses, false);
    assert_eq!(story.referrals(), [None; 2]);
    story.sleeps(31);
    responses.set(story.now);
    assert_eq!(story.referrals(), [None, Some(false)]);
    story.applies(story.next_state(&[2, 3]));
    assert_eq!(story.referrals(), [None, Some(true)]);
}

/// The fetch session of follower 2, in which the partition is parked.
struct IdleSession {
    activity: Arc<SessionActivity>,
    appends: Arc<WaitList>,
    parking: Option<Parking>,
}

impl Story {
    fn parks(&mut self) -> IdleSession {
        self.fetches(2, self.end);
        let activity = SessionActivity::new(self.now);
        let appends = Arc::default();
        let parking = Parking::new(&activity, 7, [Some(&appends), None]);
        assert!(
            self.leadership
                .park_follower(&self.fetch(2, self.end), &parking)
        );
        IdleSession {
            activity,
            appends,
            parking: Some(parking),
        }
    }

    fn sleeps_until_request(&mut self, seconds: u64, session: &IdleSession) {
        self.sleeps(seconds);
        session.activity.record_request(self.now);
    }
}

#[test]
fn requests_that_skip_an_idle_partition_count_as_fetches_until_it_changes() {
    let mut it = story(&[1, 2]);
    let session = it.parks();
    it.sleeps_until_request(3600, &session);
    assert_eq!(it.preferred(&[2], 0), Some(2));
    it.appends(10);
    session.appends.wake_all();
    it.sleeps_until_request(30, &session);
    it.expect(0, &[]);
    it.sleeps_until_request(1, &session);
    it.expect(0, &[1]);
}

#[test]
fn a_follower_that_is_silent_or_has_left_out_an_idle_partition_lags_after_the_next_append() {
    for is_silent in [true, false] {
        let mut it = story(&[1, 2]);
        let mut session = it.parks();
        if is_silent {
            it.sleeps(31);
        } else {
            session.parking = None;
            it.sleeps_until_request(31, &session);
        }
        assert_eq!((it.preferred(&[2], 0), it.proposed()), (None, vec![]));
        it.appends(10);
        it.sleeps(0);
        it.expect(0, &[1]);
    }
}

#[test]
fn a_session_reads_a_parked_partition_again_if_the_leader_discards_its_position() {
    let events: [fn(&mut Story); 4] = [
        |it| it.registers(2, BROKER_EPOCH + 1, false),
        |it| it.applies(it.next_state(&[1, 3])),
        |it| it.elects(1, &[1, 2, 3]),
        // An abandoned request arrives late.
        |it| it.fetches(2, 4),
    ];
    for event in events {
        let mut it = story(&[1, 2, 3]);
        it.appends(10);
        let session = it.parks();
        event(&mut it);
        assert_eq!(session.activity.take_changed(), [7]);
        let parking = Parking::new(&session.activity, 7, [None, None]);
        assert!(!it.leadership.park_follower(&it.fetch(2, 10), &parking));
    }
}

#[test]
fn only_a_partition_with_a_follower_behind_its_log_end_needs_a_check_of_lag() {
    let mut it = story(&[1, 2, 3]);
    it.fetches(2, 0);
    assert!(it.leadership.begin_lag_watch(0) && !it.leadership.begin_lag_watch(0));
    it.fetches(3, 0);
    it.sleeps(15);
    assert!(!it.leadership.begin_lag_watch(0));
    it.appends(1);
    it.fetches(2, 1);
    assert!(it.leadership.begin_lag_watch(1));
    it.sleeps(16);
    it.controller_accepts();
    assert!(!it.leadership.begin_lag_watch(1));
}
