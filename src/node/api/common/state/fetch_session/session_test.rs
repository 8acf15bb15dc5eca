use super::requested::{FetchPosition, TopicKey};
use super::*;
use barnabas_os::clock;
use kafka_protocol::messages::fetch_request::ForgottenTopic;
use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;

const NOT_FOUND: Option<ErrorCode> = Some(ErrorCode::FetchSessionIdNotFound);
const INVALID_EPOCH: Option<ErrorCode> = Some(ErrorCode::InvalidFetchSessionEpoch);

/// A session cache with a simulated clock, and the requests of its clients.
struct Scenario {
    sessions: FetchSessionCache,
    image: MetadataImage,
    user: Principal,
    conditions: ReadConditions,
    now: Instant,
}

fn scenario(slots: i32) -> Scenario {
    Scenario {
        sessions: FetchSessionCache::new(slots, 100_000 * PARTITION_BYTES),
        image: MetadataImage::default(),
        user: Principal::ANONYMOUS,
        conditions: ReadConditions::default(),
        now: clock::now(),
    }
}

fn requested_partition(index: i32, fetch_offset: i64) -> RequestedPartition {
    RequestedPartition {
        key: RequestedKey {
            topic: TopicKey::Name("t".into()),
            index,
        },
        topic_name: Some("t".into()),
        position: FetchPosition {
            log_start_offset: -1,
            fetch_offset,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            max_bytes: 1000,
        },
        rank: 0,
    }
}

fn partition_data(high_watermark: i64) -> PartitionData {
    PartitionData::default()
        .with_high_watermark(high_watermark)
        .with_log_start_offset(0)
        .with_preferred_read_replica(BrokerId(-1))
}

impl Scenario {
    fn advance_clock(&mut self, secs: u64) {
        self.now += Duration::from_secs(secs);
    }

    /// Creates a session with `count` partitions, all with high watermark 5; returns its id.
    fn open_session(&self, count: i32) -> i32 {
        self.open_session_as(false, count)
    }

    fn open_session_as(&self, is_follower: bool, count: i32) -> i32 {
        let data = partition_data(5);
        let partitions = (0..count).map(|index| (requested_partition(index, 5), &data));
        let partitions: Vec<_> = partitions.collect();
        self.sessions.create_session(
            is_follower,
            &self.user,
            false,
            partitions.into_iter(),
            self.now,
        )
    }

    fn send_request(
        &self,
        id: i32,
        epoch: i32,
        changes: Vec<RequestedPartition>,
        forget: &[i32],
    ) -> Result<FetchContext, ErrorCode> {
        let forgotten = ForgottenTopic::default()
            .with_topic(TopicName(StrBytes::from_static_str("t")))
            .with_partitions(forget.to_vec());
        let request = FetchRequest::default()
            .with_session_id(id)
            .with_session_epoch(epoch)
            .with_forgotten_topics_data(vec![forgotten]);
        self.sessions.new_context(
            &request,
            false,
            changes,
            self.conditions,
            &self.image,
            self.now,
        )
    }

    fn continue_session(&self, id: i32, epoch: i32) -> (Arc<Mutex<FetchSession>>, Vec<i32>) {
        let opened = self.send_request(id, epoch, Vec::new(), &[]).unwrap();
        let order = opened.partitions.iter().map(|it| it.key.index).collect();
        match opened.session_use {
            SessionUse::Existing { session, .. } => (session, order),
            SessionUse::Sessionless | SessionUse::New => panic!("the session goes on"),
        }
    }

    fn error_of(&self, id: i32, epoch: i32) -> Option<ErrorCode> {
        self.send_request(id, epoch, Vec::new(), &[]).err()
    }
}

fn partition_key(index: i32) -> RequestedKey {
    requested_partition(index, 0).key
}

#[test]
fn a_session_accepts_only_the_next_epoch() {
    let story = scenario(10);
    let id = story.open_session(1);
    assert_eq!(story.error_of(id, 2), INVALID_EPOCH);
    let (session, _) = story.continue_session(id, 1);
    assert!(session.lock().is_latest_request(1));
    assert_eq!(story.error_of(id, 1), INVALID_EPOCH);
    story.continue_session(id, 2);
    assert!(!session.lock().is_latest_request(1));
    assert_eq!(story.error_of(id + 1, 1), NOT_FOUND);
    assert_eq!(story.error_of(0, 1), NOT_FOUND);
    assert_eq!(story.error_of(0, -2), NOT_FOUND);
}

#[test]
fn session_epochs_wrap_around_to_one() {
    assert_eq!(next_epoch(0), 1);
    assert_eq!(next_epoch(i32::MAX), 1);
    assert_eq!(next_epoch(-1), -1);
}

#[test]
fn a_session_of_topic_names_refuses_topic_ids() {
    let story = scenario(10);
    let id = story.open_session(1);
    let request = FetchRequest::default()
        .with_session_id(id)
        .with_session_epoch(1);
    let mixed = story.sessions.new_context(
        &request,
        true,
        Vec::new(),
        story.conditions,
        &story.image,
        story.now,
    );
    assert_eq!(mixed.err(), Some(ErrorCode::FetchSessionTopicIdError));
    story.continue_session(id, 1);
}

#[test]
fn a_full_fetch_closes_the_session_that_it_names() {
    let story = scenario(10);
    for epoch in [INITIAL_EPOCH, FINAL_EPOCH] {
        let id = story.open_session(1);
        let partitions = vec![requested_partition(0, 0)];
        let opened = story.send_request(id, epoch, partitions, &[]).unwrap();
        let is_new = matches!(opened.session_use, SessionUse::New);
        assert_eq!(is_new, epoch == INITIAL_EPOCH);
        assert_eq!(story.error_of(id, 1), NOT_FOUND);
    }
}

#[test]
fn a_request_adds_changes_and_forgets_partitions_of_its_session() {
    let story = scenario(10);
    let id = story.open_session(3);
    let changes = vec![requested_partition(1, 77), requested_partition(9, 1)];
    let opened = story.send_request(id, 1, changes, &[0, 8]).unwrap();
    let partitions = opened.partitions.iter();
    let offsets = partitions.map(|it| (it.key.index, it.position.fetch_offset));
    assert_eq!(offsets.collect::<Vec<_>>(), [(1, 77), (2, 5), (9, 1)]);
}

#[test]
fn a_session_without_partitions_is_closed() {
    let story = scenario(10);
    let id = story.open_session(1);
    let opened = story.send_request(id, 1, Vec::new(), &[0]).unwrap();
    assert!(matches!(opened.session_use, SessionUse::Sessionless));
    assert_eq!(story.error_of(id, 2), NOT_FOUND);
    let empty = story.open_session(0);
    assert_ne!(empty, NO_SESSION);
}

#[test]
fn only_changed_partitions_are_sent() {
    let story = scenario(10);
    let id = story.open_session(2);
    let (session, _) = story.continue_session(id, 1);
    let mut session = session.lock();
    assert!(!session.must_send(&partition_key(0), &partition_data(5), 0));
    assert!(session.must_send(&partition_key(0), &partition_data(6), 0));
    assert!(!session.must_send(&partition_key(0), &partition_data(6), 0));
    assert!(session.must_send(&partition_key(0), &partition_data(6), 10));
    let mut diverging = partition_data(6).with_log_start_offset(3);
    assert!(session.must_send(&partition_key(0), &diverging, 0));
    diverging.diverging_epoch.epoch = 2;
    assert!(session.must_send(&partition_key(0), &diverging, 0));
}

#[test]
fn a_partition_is_sent_again_after_an_error() {
    let story = scenario(10);
    let id = story.open_session(1);
    let (session, _) = story.continue_session(id, 1);
    let mut session = session.lock();
    let error = partition_data(-1).with_error_code(6);
    assert!(session.must_send(&partition_key(0), &error, 0));
    assert!(session.must_send(&partition_key(0), &error, 0));
    assert!(session.must_send(&partition_key(0), &partition_data(5), 0));
    assert!(!session.must_send(&partition_key(0), &partition_data(5), 0));
}

#[test]
fn a_partition_that_returned_records_moves_behind_the_others() {
    let story = scenario(10);
    let id = story.open_session(3);
    let (session, order) = story.continue_session(id, 1);
    assert_eq!(order, [0, 1, 2]);
    let data = partition_data(5);
    session.lock().must_send(&partition_key(0), &data, 100);
    let (session, order) = story.continue_session(id, 2);
    assert_eq!(order, [1, 2, 0]);
    let data = partition_data(5);
    session.lock().must_send(&partition_key(2), &data, 100);
    assert_eq!(story.continue_session(id, 3).1, [1, 0, 2]);
}

#[test]
fn a_full_cache_evicts_only_sessions_unused_for_two_minutes() {
    let mut story = scenario(2);
    let first = story.open_session(1);
    let second = story.open_session(1);
    story.advance_clock(120);
    assert_eq!(story.open_session(100), NO_SESSION);
    story.continue_session(second, 1);
    story.advance_clock(1);
    // The first session has now been unused for 121 seconds, the second for one.
    assert_ne!(story.open_session(1), NO_SESSION);
    assert_eq!(story.error_of(first, 1), NOT_FOUND);
    story.continue_session(second, 2);
}

#[test]
fn an_old_session_is_evicted_for_a_larger_one_only() {
    let mut story = scenario(1);
    let id = story.open_session(5);
    story.advance_clock(60);
    story.continue_session(id, 1);
    story.advance_clock(61);
    story.continue_session(id, 2);
    assert_eq!(story.open_session(4), NO_SESSION);
    assert_ne!(story.open_session(6), NO_SESSION);
    assert_eq!(story.error_of(id, 3), NOT_FOUND);
}

#[test]
fn a_session_of_a_follower_evicts_one_of_a_consumer_at_once() {
    let story = scenario(1);
    let id = story.open_session(50);
    assert_ne!(story.open_session_as(true, 1), NO_SESSION);
    assert_eq!(story.error_of(id, 1), NOT_FOUND);
    assert_eq!(story.open_session(1000), NO_SESSION);
}

#[test]
fn a_cache_without_slots_creates_no_sessions() {
    assert_eq!(scenario(0).open_session(1), NO_SESSION);
}

#[test]
fn partitions_are_limited_for_each_user_and_in_all() {
    let mut it = scenario(100);
    it.sessions.partitions_max = 20;
    let id = it.open_session(10);
    assert_eq!(it.open_session(1), NO_SESSION);
    it.user = Principal::user("ann".into());
    assert_ne!(it.open_session(10), NO_SESSION);
    it.user = Principal::user("bob".into());
    assert_eq!(it.open_session(1), NO_SESSION);
    assert_ne!(it.open_session_as(true, 20), NO_SESSION);
    let grown = it.send_request(id, 1, vec![requested_partition(10, 0)], &[]);
    assert_eq!(grown.err(), Some(ErrorCode::FetchSessionIdNotFound));
    assert_ne!(it.open_session(10), NO_SESSION);
    it.advance_clock(121);
    assert_ne!(it.open_session(10), NO_SESSION);
}
