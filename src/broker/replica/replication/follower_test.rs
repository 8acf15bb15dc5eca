//! The log of a follower: late and invalid responses, and truncations with crashes and failures.

use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, mpsc};

use futures_util::FutureExt;

use super::fetch_state::Truncation;
use crate::dirs::hanging_test::{make_stuck, make_working};
use crate::dirs::moves_test::{ME, TOPIC, TestNode, batches};
use crate::fault::FollowerFault;
use crate::metadata_updates_test::{apply, named_creation, topic_id, topic_option};
use crate::partition::FetchIsolation;
use barnabas_base::{LeaderEpoch, NodeId};
use barnabas_log::testkit::batch;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::names::SHARE_GROUP_STATE_TOPIC;
use barnabas_metadata::record::PartitionChangeRecord;
use barnabas_os::disk::Disk;
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, Failure, Lack};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::follower_fetch::{FetchedRecords, FollowerPosition};

const OTHER: NodeId = NodeId(2);

fn start(root: &Path) -> TestNode {
    TestNode::start_on(&[root.join("a"), root.join("b")], None, 9)
}

/// A follower in epoch 1 that has written the offsets 0 to 8 in three batches of epoch 0.
fn former_leader(root: &Path) -> TestNode {
    let node = TestNode::start_on(&[root.join("a"), root.join("b")], None, 0);
    (0..3).for_each(|_| node.append(3));
    elect(&node, OTHER);
    node
}

fn elect(node: &TestNode, leader: NodeId) {
    let before = node.manager.effective_image.borrow().clone();
    let mut after = MetadataImage::clone(&before);
    let change = PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        replicas: Some(vec![ME, OTHER]),
        isr: Some(vec![ME, OTHER]),
        leader,
        directories: Some(vec![node.partition().dir().id(); 2]),
        ..PartitionChangeRecord::default()
    };
    after.replay(&change.into()).unwrap();
    let changes = Changes::between(&before, &after);
    node.manager
        .apply_metadata_changes(&Arc::new(after), &changes);
}

fn position(node: &TestNode) -> FollowerPosition {
    let partition = node.partition();
    let epoch = partition.leader_and_isr().leader_epoch;
    partition.follower_position(epoch).unwrap()
}

/// A response with one batch of three records, from a leader that is far ahead.
pub(super) fn response(base_offset: i64, epoch: i32) -> FetchedRecords {
    let mut bytes = batch(3, 7).to_vec();
    bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
    bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
    FetchedRecords {
        batches: bytes.into(),
        high_watermark: 100,
        log_start_offset: 0,
    }
}

async fn store(node: &TestNode, response: FetchedRecords) -> Result<(), FollowerFault> {
    node.partition()
        .store_fetched(position(node), response, usize::MAX)
        .await
}

fn truncate(node: &TestNode, offset: i64) -> Result<(), FollowerFault> {
    let truncation = Truncation::To(offset);
    node.manager
        .truncate(&node.partition(), &position(node), &truncation)
}

/// Adds a segment with a batch of epoch 1, and makes everything durable.
async fn fetch_and_checkpoint(node: &TestNode, high_watermark: i64) {
    node.partition().with_log(|log| log.roll(9, 0)).unwrap();
    let fetched = FetchedRecords {
        high_watermark,
        ..response(9, 1)
    };
    store(node, fetched).await.unwrap();
    node.partition().flush_now().unwrap();
    assert!(node.manager.dirs().checkpoint().is_empty());
    node.manager
        .checkpoint_high_watermarks(&node.manager.dirs().dirs()[0]);
}

#[tokio::test]
async fn a_replaced_fetcher_does_not_truncate_what_its_successor_has_copied() {
    let dir = TempDir::new();
    let node = former_leader(dir.path());
    let old = position(&node);
    truncate(&node, 6).unwrap();
    store(&node, response(6, 1)).await.unwrap();
    assert_eq!(position(&node).log_end_offset, old.log_end_offset);
    let late = node
        .manager
        .truncate(&node.partition(), &old, &Truncation::To(6));
    assert!(matches!(late, Err(FollowerFault::Outdated)));
    assert_eq!(position(&node).log_end_offset, 9);
}

#[tokio::test]
async fn responses_of_a_replaced_leader_change_nothing() {
    let dir = TempDir::new();
    let node = former_leader(dir.path());
    let partition = node.partition();
    let old = position(&node);
    elect(&node, ME);
    let stored = partition
        .store_fetched(old, response(9, 1), usize::MAX)
        .await;
    assert!(matches!(stored, Err(FollowerFault::Outdated)));
    let truncated = node.manager.truncate(&partition, &old, &Truncation::To(0));
    assert!(matches!(truncated, Err(FollowerFault::Outdated)));
    assert_eq!((node.end(), partition.high_watermark()), (9, 0));
    elect(&node, OTHER);
    assert_eq!(partition.follower_position(old.leader_epoch), None);
    assert_eq!(position(&node).last_epoch, Some(LeaderEpoch(0)));
}

#[tokio::test]
async fn a_truncation_ends_the_reads_of_consumers_until_the_next_fetch() {
    let dir = TempDir::new();
    let node = former_leader(dir.path());
    let partition = node.partition();
    let admit = || partition.admit_consumer(0, FetchIsolation::HighWatermark);
    store(&node, response(9, 1)).await.unwrap();
    let read = admit().unwrap();
    assert!(!partition.was_truncated_during(read));
    truncate(&node, 3).unwrap();
    assert_eq!(admit().unwrap_err().leader, Some(OTHER));
    store(&node, response(3, 1)).await.unwrap();
    assert!(admit().is_ok() && partition.was_truncated_during(read));
}

#[test]
fn a_batch_around_the_log_start_is_not_stored_on_the_worker() {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.max_blocking_threads(1).enable_all().build();
    runtime.unwrap().block_on(async {
        for (base_offset, is_on_worker) in [(20, true), (19, false)] {
            let dir = TempDir::new();
            let node = former_leader(dir.path());
            let partition = node.partition();
            let restart = Truncation::RestartAt(20);
            let restarted = node
                .manager
                .truncate(&partition, &position(&node), &restart);
            restarted.unwrap();
            // With the only thread of the pool taken, just the worker can finish an append.
            let (release, held) = mpsc::channel::<()>();
            let _pool = barnabas_os::tasks::spawn_blocking(move || held.recv());
            let mut storing = pin!(store(&node, response(base_offset, 1)));
            let stored = storing.as_mut().now_or_never();
            assert_eq!(stored.is_some(), is_on_worker, "{base_offset}");
            drop(release);
            match stored {
                Some(stored) => stored.unwrap(),
                None => storing.await.unwrap(),
            }
            assert_eq!(node.end(), base_offset + 3);
        }
    });
}

#[tokio::test]
async fn invalid_batches_are_not_stored() {
    let dir = TempDir::new();
    let node = former_leader(dir.path());
    let changed = |change: fn(&mut Vec<u8>)| {
        let mut bytes = response(9, 1).batches.to_vec();
        change(&mut bytes);
        FetchedRecords {
            batches: bytes.into(),
            ..response(9, 1)
        }
    };
    for invalid in [
        response(8, 1),
        response(9, 2),
        response(i64::MAX, 1),
        changed(|bytes| bytes[70] ^= 1),
        changed(|bytes| bytes.truncate(70)),
    ] {
        assert!(store(&node, invalid).await.is_err());
        assert_eq!((node.end(), node.partition().high_watermark()), (9, 0));
    }
    store(&node, response(9, 1)).await.unwrap();
    assert_eq!((node.end(), node.partition().high_watermark()), (12, 12));
}

#[tokio::test]
async fn a_truncation_removes_whole_batches_and_lowers_the_checkpoints() {
    let dir = TempDir::new();
    let node = former_leader(dir.path());
    fetch_and_checkpoint(&node, 12).await;
    let partition = node.partition();
    let log_dir = node.partition().dir();
    log_dir
        .set_cleaner_offset(&partition.name, Some(9))
        .unwrap();
    truncate(&node, 4).unwrap();
    assert_eq!((node.end(), partition.high_watermark()), (3, 3));
    assert_eq!(log_dir.cleaned_to(&partition.name), None);
    let read = |name| Disk.read(&log_dir.path().join(name)).unwrap();
    assert_eq!(read("recovery-point-offset-checkpoint"), b"0\n1\nt 0 3\n");
    assert_eq!(read("replication-offset-checkpoint"), b"0\n1\nt 0 3\n");
    assert_eq!(read("t-0/leader-epoch-checkpoint"), b"0\n1\n0 0\n");
    truncate(&node, 0).unwrap();
    assert_eq!(read("t-0/leader-epoch-checkpoint"), b"0\n0\n");
}

#[tokio::test]
async fn after_a_crash_during_a_truncation_each_batch_has_its_epoch() {
    let dir = TempDir::new();
    let root = dir.path().join("node");
    let left = dir.path().join("left");
    let node = former_leader(&root);
    store(&node, response(9, 1)).await.unwrap();
    node.partition().flush_now().unwrap();
    assert!(node.manager.dirs().checkpoint().is_empty());
    let all = batches(&node.partition());
    sim_disk::start_recording_in(&root).unwrap();
    truncate(&node, 3).unwrap();
    let operations = sim_disk::stop_recording();
    let mut rng = TestRng(1);
    for at in (operations.initial_len()..=operations.len()).flat_map(|at| [at; 4]) {
        let crashed = operations.crash_before(at, &mut |bound| rng.next_below(bound));
        crashed.restore(&root, &left).unwrap();
        let partition = start(&left).partition();
        let found = batches(&partition);
        assert!(found.iter().eq(all.iter().take(found.len().max(1))), "{at}");
        for offset in found.into_keys() {
            let epoch = LeaderEpoch((offset >= 9).into());
            assert_eq!(partition.reader().epoch_at(offset), Some(epoch), "{at}");
        }
    }
}

#[tokio::test]
async fn a_truncation_that_fails_halfway_takes_the_directory_offline() {
    for successes in 0.. {
        let dir = TempDir::new();
        let node = former_leader(dir.path());
        fetch_and_checkpoint(&node, 3).await;
        sim_disk::start_recording_in(dir.path()).unwrap();
        sim_disk::fail_after(successes, Failure::Broken);
        let truncated = truncate(&node, 3);
        sim_disk::stop_recording();
        if truncated.is_ok() {
            assert!(successes > 1);
            return;
        }
        assert!(node.partition().is_offline());
        assert_eq!(node.manager.dirs().failed().len(), 1);
        node.manager.close_logs(1);
        drop(node);
        assert!([3, 9].contains(&start(dir.path()).end()));
    }
}

#[tokio::test]
async fn a_truncation_on_a_full_disk_leaves_no_offset_above_the_log() {
    let dir = TempDir::new();
    let node = former_leader(dir.path());
    fetch_and_checkpoint(&node, 3).await;
    let partition = node.partition();
    let log_dir = node.partition().dir();
    log_dir
        .set_cleaner_offset(&partition.name, Some(9))
        .unwrap();
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Space));
    truncate(&node, 3).unwrap();
    let read = |name| Disk.read(&log_dir.path().join(name));
    assert!(read("recovery-point-offset-checkpoint").is_err());
    assert!(read("cleaner-offset-checkpoint").is_err());
    // The batch would fit into the last sector, but the file of epochs is outdated.
    let batches = response(3, 0).batches;
    assert!(partition.with_log(|log| log.append_as_follower(&batches, 0).is_err()));
    sim_disk::stop_recording();
    store(&node, response(3, 0)).await.unwrap();
    assert_eq!(read("t-0/leader-epoch-checkpoint").unwrap(), b"0\n1\n0 0\n");
}

#[tokio::test]
async fn committed_records_stay_until_their_copy_has_room() {
    let dir = TempDir::new();
    let node = former_leader(dir.path());
    fetch_and_checkpoint(&node, 12).await;
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Space));
    assert!(truncate(&node, 3).is_err());
    sim_disk::stop_recording();
    assert_eq!(node.end(), 12);
    truncate(&node, 3).unwrap();
    assert_eq!(node.end(), 3);
}

#[tokio::test]
async fn a_truncation_waits_for_descriptors() {
    let dir = TempDir::new();
    let node = former_leader(dir.path());
    fetch_and_checkpoint(&node, 3).await;
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Descriptors { opens_left: 2 }));
    assert!(truncate(&node, 3).is_err());
    sim_disk::stop_recording();
    assert_eq!(node.end(), 12);
    truncate(&node, 3).unwrap();
}

#[tokio::test]
async fn a_truncation_also_applies_to_the_copy_in_another_directory() {
    let dir = TempDir::new();
    let node = former_leader(dir.path());
    node.request_move(&node.path(1)).unwrap();
    node.continue_move();
    truncate(&node, 3).unwrap();
    for offset in [3, 6, 9] {
        store(&node, response(offset, 1)).await.unwrap();
    }
    let expected = batches(&node.partition());
    node.complete_move();
    assert_eq!(node.dir_name(), "b");
    assert_eq!(batches(&node.partition()), expected);
}

#[test]
fn a_failed_truncation_of_the_copy_ends_only_the_move() {
    let dir = TempDir::in_memory();
    let node = former_leader(dir.path());
    let target = node.manager.dirs().dirs()[1].id();
    node.request_move(&node.path(1)).unwrap();
    node.continue_move();
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::fail_after(0, Failure::Broken);
    truncate(&node, 3).unwrap();
    sim_disk::stop_recording();
    assert_eq!(node.manager.dirs().failed(), [target]);
    assert!(!node.partition().is_moving());
    assert_eq!((node.dir_name().as_str(), node.end()), ("a", 3));
}

#[tokio::test(start_paused = true)]
async fn a_truncation_is_refused_while_the_disk_of_the_copy_hangs() {
    let dir = TempDir::in_memory();
    let node = former_leader(dir.path());
    node.request_move(&node.path(1)).unwrap();
    let (_, target) = node.partition().future_log().unwrap();
    make_stuck(&target).await;
    assert!(truncate(&node, 3).is_err());
    assert_eq!(node.end(), 9);
    make_working(&target).await;
    truncate(&node, 3).unwrap();
    assert_eq!(node.end(), 3);
}

#[tokio::test]
async fn the_batches_before_an_invalid_one_are_flushed_before_the_next_fetch() {
    let dir = TempDir::in_memory();
    let node = former_leader(dir.path());
    let option = topic_option("t", "flush.messages", Some("1"));
    apply(&node.manager, [option]);
    let mut bytes = [response(9, 1).batches, response(12, 1).batches].concat();
    *bytes.last_mut().unwrap() ^= 1;
    let fetched = FetchedRecords {
        batches: bytes.into(),
        ..response(9, 1)
    };
    assert!(store(&node, fetched).await.is_err());
    assert_eq!(node.end(), 12);
    assert!(node.partition().needs_flush_before_response(12));
}

#[tokio::test]
async fn a_pruned_log_follows_the_log_start_only_when_it_has_caught_up_and_flushed() {
    let dir = TempDir::in_memory();
    let node = start(dir.path());
    let creation = named_creation(SHARE_GROUP_STATE_TOPIC, 1, &[OTHER, ME]);
    apply(&node.manager, creation);
    let partition = node.manager.partition(topic_id(1), 0).unwrap();
    for (base_offset, log_start) in [(0, 0), (3, 2)] {
        let fetched = FetchedRecords {
            high_watermark: 6,
            log_start_offset: 2,
            ..response(base_offset, 0)
        };
        let position = partition.follower_position(LeaderEpoch(0)).unwrap();
        let stored = partition.store_fetched(position, fetched, usize::MAX);
        stored.await.unwrap();
        assert_eq!(partition.reader().log_start_offset(), log_start);
    }
    assert_eq!(partition.reader().durable_offset(), 6);
}
