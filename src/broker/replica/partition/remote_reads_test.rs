//! Remote reads that meet a damaged cache, or a deletion of local segments.

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::*;
use crate::dirs::moves_test::{TestNode, batches};
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_log::remote_part::History;
use barnabas_log::retention_forecast::SegmentAge;
use barnabas_log::testkit::{client_append, found_slice, single};
use barnabas_os::disk::Disk;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::build::BatchBuilder;

/// The timestamp of the first record. Each later one is a millisecond newer.
const FIRST_MS: i64 = 1000;

/// A store whose cache has all records of the log.
struct TestTier {
    excerpt: Arc<Excerpt>,
    requested: Mutex<Vec<i64>>,
    discarded: Mutex<Vec<i64>>,
    /// Runs during the next search by time.
    during_search: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl RemoteTier for TestTier {
    fn cached(self: Arc<Self>, _: (TopicId, i32), offset: i64, _: Access) -> Cached {
        self.requested.lock().push(offset);
        Cached::Records {
            excerpt: Some(self.excerpt.clone()),
            end_offset: offset + 1,
        }
    }

    fn discard(&self, _: (TopicId, i32), offset: i64) {
        self.discarded.lock().push(offset);
    }

    fn approach_time(
        self: Arc<Self>,
        _: (TopicId, i32),
        (from, end): (i64, i64),
        timestamp: i64,
    ) -> BoxFuture<'static, Result<Option<i64>, RemoteFault>> {
        if let Some(event) = self.during_search.lock().take() {
            event();
        }
        let offset = from.max(timestamp - FIRST_MS);
        Box::pin(std::future::ready(Ok((offset < end).then_some(offset))))
    }

    fn summary(
        self: Arc<Self>,
        _: (TopicId, i32),
    ) -> BoxFuture<'static, Result<RemoteSummary, RemoteFault>> {
        Box::pin(std::future::pending())
    }

    fn remote_bytes(&self, _: (TopicId, i32)) -> Option<u64> {
        None
    }

    fn timestamp_near(&self, _: (TopicId, i32), _: i64) -> Option<i64> {
        None
    }

    fn segment_age(&self, _: (TopicId, i32), _: Range<i64>) -> Option<SegmentAge> {
        None
    }

    fn resume_point(self: Arc<Self>, _: (TopicId, i32), _: LeaderEpoch) -> Option<Arc<History>> {
        None
    }
}

/// A partition with three segments of one record each, of which the first is only remote.
fn tiered_partition(dir: &TempDir) -> (Arc<Partition>, Arc<TestTier>) {
    let node = TestNode::start_on(&[dir.path().to_owned()], None, 0);
    let partition = node.partition();
    partition.with_log(|log| {
        for offset in 0..3 {
            let record = single(BatchBuilder::new(0), FIRST_MS + offset, None, Some(b"v"));
            log.append(&record, client_append(0)).unwrap();
            log.roll(offset + 1, 0).unwrap();
        }
        log.flush_now().unwrap();
    });
    let bytes = Vec::from_iter(batches(&partition).into_values().flatten());
    let cache = node.manager.dirs().excerpt_dirs().remove(0);
    Disk.create_dir_all(cache.path()).unwrap();
    let tier = Arc::new(TestTier {
        excerpt: Arc::new(cache.store("all", 0, &bytes, &[]).unwrap()),
        requested: Mutex::default(),
        discarded: Mutex::default(),
        during_search: Mutex::default(),
    });
    let weak = Arc::downgrade(&tier);
    node.manager.set_remote_tier(weak);
    delete_local_segments(&partition, 1);
    (partition, tier)
}

fn delete_local_segments(partition: &Partition, end: i64) {
    let deleted = partition.with_log(|log| log.delete_copied_segments(end, Some(LeaderEpoch(0))));
    deleted.unwrap().remove().unwrap();
    assert_eq!(partition.reader().local_start().0, end);
}

async fn offset_at(
    partition: &Arc<Partition>,
    time_ms: i64,
) -> Result<Option<i64>, PartitionFault> {
    let deadline = clock::now() + Duration::from_secs(60);
    let found = Box::pin(partition.offset_by_time(time_ms, 3, deadline)).await?;
    Ok(found.map(|it| it.offset))
}

#[tokio::test]
async fn a_search_finds_a_record_that_leaves_the_local_disk_meanwhile() {
    let dir = TempDir::in_memory();
    let (partition, tier) = tiered_partition(&dir);
    let same = partition.clone();
    *tier.during_search.lock() = Some(Box::new(move || delete_local_segments(&same, 2)));
    assert_eq!(offset_at(&partition, FIRST_MS + 1).await.unwrap(), Some(1));
}

#[tokio::test]
async fn unreadable_files_in_the_cache_are_discarded_and_take_nothing_offline() {
    let dir = TempDir::in_memory();
    let (partition, tier) = tiered_partition(&dir);
    tier.excerpt.remove().unwrap();
    let fetched = partition.locate_remote_records(ReadRange::new(0..3, 1000), true);
    assert!(matches!(fetched.await, Err(RemoteFault::Pending)));
    assert_eq!(*tier.discarded.lock(), [0]);
    offset_at(&partition, FIRST_MS).await.unwrap_err();
    assert_eq!(*tier.discarded.lock(), [0, 0]);
    let due = partition.background.take_due_work(clock::now());
    assert!(due.failed.is_empty());
}

#[tokio::test]
async fn a_full_response_starts_no_download() {
    let dir = TempDir::in_memory();
    let (partition, tier) = tiered_partition(&dir);
    let range = |min_one_batch| ReadRange {
        min_one_batch,
        ..ReadRange::new(0..3, 0)
    };
    let full = partition.locate_remote_records(range(false), false).await;
    assert!(matches!(full, Ok((LookupResult::Empty, _))));
    assert!(tier.requested.lock().is_empty());
    let first = partition.locate_remote_records(range(true), false).await;
    assert!(!found_slice(first.unwrap().0).read().unwrap().is_empty());
}

#[test]
fn a_fetch_whose_local_segment_is_deleted_meanwhile_turns_to_the_store() {
    let dir = TempDir::in_memory();
    let (partition, _tier) = tiered_partition(&dir);
    let source = partition.record_source(1, Access::Sequential).unwrap();
    delete_local_segments(&partition, 2);
    let (found, _) = source.locate(ReadRange::new(1..3, 1000), true).unwrap();
    assert!(matches!(found, LookupResult::Remote));
}
