//! What a fetcher does with the results of a fetch. The tests supply these, so no request is sent.

use std::sync::mpsc;

use super::*;
use crate::dirs::hanging_test::{make_stuck, make_working};
use crate::dirs::moves_test::{ME, TestNode};
use crate::metadata_updates_test::{apply, creation_on, election, topic_id, topic_option};
use crate::replication::follower_test::response;
use crate::replication::slow_dirs::SlowDirs;
use barnabas_base::LeaderEpoch;
use barnabas_log::testkit::{coordinator_append, producer_batch};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::legacy::samples::{Head, message};

const LEADER: NodeId = NodeId(2);

struct Story {
    fetcher: Box<Fetcher>,
    assignment: watch::Sender<FetcherAssignment>,
    _root: TempDir,
}

fn key(number: u32) -> PartitionKey {
    (topic_id(number), 0)
}

/// A node with these log directories follows the topics from 1 to `topics` in epoch 0. Its fetcher
/// has no partitions yet.
fn story(dirs: &[&str], topics: u32) -> Story {
    let root = TempDir::in_memory();
    let paths = Vec::from_iter(dirs.iter().map(|it| root.path().join(it)));
    let manager = Arc::new(TestNode::start_on(&paths, None, 0).manager);
    let creation = |number| creation_on(number, &[LEADER, ME]);
    apply(&manager, (1..=topics).flat_map(creation));
    let id = FetcherId {
        leader: LEADER,
        broker_epoch: 1,
        host: String::new(),
        port: 0,
        index: 0,
        dir: None,
    };
    let empty = FetcherAssignment::new(BTreeMap::new(), MetadataVersion::OLDEST);
    let (assignment, receiver) = watch::channel(empty);
    let config = FetcherConfig::new(ME, 1, manager.options.startup_config());
    let connector = NodeConnector::new("PLAINTEXT", None);
    let waits = SlowDirs::new(&manager.dirs).waits_of(&id);
    let fetcher = Fetcher::new(id, receiver, config, connector, manager, waits);
    Story {
        fetcher: Box::new(fetcher),
        assignment,
        _root: root,
    }
}

impl Story {
    fn partition(&self, number: u32) -> Arc<Partition> {
        self.fetcher.manager.partition(topic_id(number), 0).unwrap()
    }

    async fn follows(&mut self, numbers: impl IntoIterator<Item = u32>) {
        for number in numbers {
            let assigned = (self.partition(number), LeaderEpoch(0));
            self.assignment
                .send_modify(|it| it.insert(key(number), assigned));
        }
        Box::pin(self.fetcher.apply_assignment()).await;
    }

    async fn receives(&mut self, results: impl IntoIterator<Item = (u32, Fetched)>) {
        let results = results.into_iter().map(|(number, it)| (key(number), it));
        let results = Results::from_iter(results);
        self.fetcher.update_session(clock::now());
        self.fetcher.unsettled.extend(results.keys());
        Box::pin(self.fetcher.apply_results(results)).await;
    }

    /// The position of the next fetch.
    fn position(&self, number: u32) -> FollowerPosition {
        self.fetcher.partitions[&key(number)].position
    }

    fn is_delayed(&self, number: u32) -> bool {
        let state = self.fetcher.partitions[&key(number)].state;
        state.is_delayed(clock::now())
    }
}

/// Three records.
fn records(base_offset: i64) -> Fetched {
    Fetched::Records(response(base_offset, 0))
}

#[test]
fn a_shared_fetcher_appends_on_its_worker_only_while_no_other_append_waits() {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.max_blocking_threads(1).enable_all();
    builder.start_paused(true).build().unwrap().block_on(async {
        for (dirs, is_first_locked, ends) in [
            (&["a", "b"][..], false, [6, 6]),
            (&["a", "b"], true, [3, 3]),
            (&["a"], true, [3, 6]),
        ] {
            let mut it = story(dirs, 2);
            let partitions = [it.partition(1), it.partition(2)];
            let log_ends = || partitions.each_ref().map(|it| it.reader().log_end_offset());
            it.follows([1, 2]).await;
            it.receives([(1, records(0)), (2, records(0))]).await;

            // With the only thread of the pool taken, just the worker can finish an append.
            let (release, held) = mpsc::channel::<()>();
            let _pool = barnabas_os::tasks::spawn_blocking(move || held.recv());
            let mut receiving = pin!(it.receives([(1, records(3)), (2, records(3))]));
            let finished = {
                let _log = is_first_locked.then(|| partitions[0].log.lock());
                receiving.as_mut().now_or_never()
            };
            assert_eq!(log_ends(), ends, "{dirs:?}");
            drop(release);
            if finished.is_none() {
                receiving.await;
            }
            assert_eq!(log_ends(), [6, 6]);
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_response_may_have_more_partitions_than_can_write_at_once() {
    let count = u32::try_from(CONCURRENT_WRITES_MAX).unwrap() + 2;
    let mut it = story(&["a"], count);
    it.follows(1..=count).await;
    // After a slow append, all of them go to the blocking pool.
    let now = clock::now();
    let later = now + Duration::from_secs(1);
    it.fetcher.worker_time.record_append(now, later);
    it.receives((1..=count).map(|number| (number, records(0))))
        .await;
    assert!((1..=count).all(|number| it.position(number).log_end_offset == 3));
}

#[tokio::test(start_paused = true)]
async fn each_partition_of_a_response_has_its_own_outcome() {
    let mut it = story(&["a"], 6);
    it.follows(1..=6).await;
    it.receives((1..=6).map(|number| (number, records(0))))
        .await;
    let diverging = |end_offset| Fetched::Diverging {
        epoch: LeaderEpoch(0),
        end_offset,
    };
    apply(&it.fetcher.manager, [election(6, &[ME])]);
    it.receives([
        (1, records(3)),
        (2, diverging(0)),
        (3, diverging(3)),
        (4, Fetched::Refused(ErrorCode::NotLeaderOrFollower)),
        (5, Fetched::MovedToTier),
        (6, records(3)),
    ])
    .await;
    let ends = [1, 2, 3, 4, 5].map(|number| it.position(number).log_end_offset);
    assert_eq!(ends, [6, 0, 3, 3, 3]);
    let delayed = [1, 2, 3, 4, 5].map(|number| it.is_delayed(number));
    assert_eq!(delayed, [false, false, true, true, true]);
    assert_eq!(it.partition(6).reader().log_end_offset(), 3);
    it.fetcher.update_session(clock::now());
    let session = &it.fetcher.link.session;
    let fetched = Vec::from_iter((1..=6).filter(|number| session.contains(key(*number))));
    assert_eq!(fetched, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn uncommitted_records_without_an_epoch_are_removed_before_the_first_fetch() {
    let mut it = story(&["a"], 1);
    let old_message = |offset| {
        let head = Head {
            offset,
            magic: 1,
            attributes: 0,
            timestamp: 1000,
        };
        message(head, Some(b"k"), Some(b"v"))
    };
    let fetched = FetchedRecords {
        batches: [old_message(0), old_message(1)].concat().into(),
        high_watermark: 1,
        log_start_offset: 0,
    };
    it.follows([1]).await;
    it.receives([(1, Fetched::Records(fetched))]).await;
    assert_eq!(it.position(1).log_end_offset, 2);
    it.assignment.send_modify(|it| it.remove(key(1)));
    it.follows([1]).await;
    assert_eq!(it.position(1).log_end_offset, 1);
}

#[tokio::test(start_paused = true)]
async fn a_gap_after_an_old_open_transaction_makes_the_follower_start_again() {
    for (base_offset, end) in [(1, 4), (2, 0)] {
        let mut it = story(&["a"], 1);
        let open = producer_batch(7).transactional().records(1);
        let partition = it.partition(1);
        let appended = partition.with_log(|log| log.append(&open, coordinator_append(0)));
        appended.unwrap();
        it.follows([1]).await;
        it.receives([(1, records(base_offset))]).await;
        assert_eq!(it.position(1).log_end_offset, end);
    }
}

#[tokio::test(start_paused = true)]
async fn a_synced_topic_reports_a_new_log_start_only_once_that_is_durable() {
    let mut it = story(&["a"], 1);
    let option = topic_option("topic.1", "flush.messages", Some("1"));
    apply(&it.fetcher.manager, [option]);
    it.follows([1]).await;
    let fetched = FetchedRecords {
        log_start_offset: 2,
        ..response(0, 0)
    };
    it.receives([(1, Fetched::Records(fetched))]).await;
    let dir = it.partition(1).dir();
    make_stuck(&dir).await;
    it.fetcher.sync_new_starts().await;
    assert_eq!(it.position(1).log_start_offset, 0);
    make_working(&dir).await;
    it.fetcher.sync_new_starts().await;
    assert_eq!(it.position(1).log_start_offset, 2);
    assert!(it.fetcher.new_starts.is_empty());
}
