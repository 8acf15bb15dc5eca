//! Tests of what a leader returns to the fetches of brokers and of voters that run Apache Kafka.

use std::fs;
use std::path::Path;

use crate::storage::state_files::LogStart;
use crate::testkit::{batches, open_shared, settings, snapshot_id, write_segment, write_snapshot};
use crate::{FetchedLog, Quorum, QuorumView};
use barnabas_base::{DirectoryId, NodeId, Uuid};
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::tasks::Tasks;
use barnabas_os::testkit::TempDir;

/// A log with two records in each of the epochs 1, 2 and 4. The last record is not committed.
fn log_of_three_epochs(dir: &Path) -> QuorumView {
    write_segment(dir, 0, &batches(0, &[1, 1, 2, 2, 4, 4]));
    let shared = open_shared(&settings(dir));
    shared.high_watermark.send_replace(5);
    QuorumView::new(&shared, None)
}

fn records(start: i64, epochs: &[i32]) -> FetchedLog {
    FetchedLog::Records(batches(start, epochs).into())
}

fn diverging(epoch: i32, end_offset: i64) -> FetchedLog {
    FetchedLog::Diverging { epoch, end_offset }
}

#[test]
fn a_broker_gets_whole_committed_batches_and_at_least_one() {
    let dir = TempDir::new();
    let log = log_of_three_epochs(dir.path());
    let fetch = |offset, epoch, bytes_max| log.fetch(offset, epoch, bytes_max).unwrap();
    assert_eq!(fetch(0, 0, i32::MAX), records(0, &[1, 1, 2, 2, 4]));
    assert_eq!(fetch(2, 1, i32::MAX), records(2, &[2, 2, 4]));
    assert_eq!(fetch(5, 4, i32::MAX), records(5, &[]));
    assert_eq!(fetch(6, 4, i32::MAX), records(6, &[]));
    let two_batches = i32::try_from(batches(0, &[1, 1]).len()).unwrap();
    assert_eq!(fetch(1, 1, two_batches), records(1, &[1, 2]));
    assert_eq!(fetch(1, 1, 1), records(1, &[1]));
    assert_eq!(fetch(1, 1, -1), records(1, &[1]));
}

#[test]
fn a_log_that_is_no_prefix_gets_the_end_of_the_last_common_epoch() {
    let dir = TempDir::new();
    let log = log_of_three_epochs(dir.path());
    let fetch = |offset, epoch| log.fetch(offset, epoch, i32::MAX).unwrap();
    assert_eq!(fetch(3, 1), diverging(1, 2));
    assert_eq!(fetch(7, 4), diverging(4, 6));
    // The leader has no batch of these epochs, so even a shorter log differs.
    assert_eq!(fetch(3, 3), diverging(2, 4));
    assert_eq!(fetch(6, 5), diverging(4, 6));
    assert_eq!(fetch(1, 0), diverging(0, 0));
}

#[test]
fn only_an_empty_log_or_one_that_ends_before_the_log_start_gets_the_snapshot() {
    let dir = TempDir::new();
    let log = log_of_three_epochs(dir.path());
    let fetch = |offset, epoch| log.fetch(offset, epoch, 1).unwrap();
    // The snapshot of a formatted directory has only the first voters.
    write_snapshot(dir.path(), snapshot_id(0, 0));
    assert_eq!(fetch(0, 0), records(0, &[1]));

    write_snapshot(dir.path(), snapshot_id(3, 2));
    write_snapshot(dir.path(), snapshot_id(5, 4));
    let newest = FetchedLog::Snapshot(snapshot_id(5, 4));
    assert_eq!(fetch(0, 0), newest);
    assert_eq!(fetch(1, 1), records(1, &[1]));

    let log_start = LogStart::with_offset_as_index(3, 2);
    log.shared.log.lock().purge(log_start).unwrap();
    assert_eq!(log.log_start_offset(), 3);
    assert_eq!(fetch(2, 2), newest);
    assert_eq!(fetch(4, 1), newest);
    assert_eq!(fetch(3, 2), records(3, &[2]));
    assert_eq!(fetch(4, 2), records(4, &[4]));
    assert_eq!(fetch(5, 2), diverging(2, 4));
}

#[test]
fn a_snapshot_is_read_in_parts_until_it_is_deleted() {
    let dir = TempDir::new();
    let log = log_of_three_epochs(dir.path());
    let id = snapshot_id(4, 2);
    let path = write_snapshot(dir.path(), id);
    let file = fs::read(&path).unwrap();
    let size = file.len() as u64;
    let read = |position, bytes_max| log.read_snapshot(id, position, bytes_max).unwrap();
    let part = |bytes: &[u8]| Some((bytes.to_vec().into(), size));
    assert_eq!(read(10, 20), part(&file[10..30]));
    assert_eq!(read(30, u64::MAX), part(&file[30..]));
    assert_eq!(read(size + 1, 20), part(&[]));
    fs::remove_file(path).unwrap();
    assert_eq!(read(0, 20), None);
}

#[test]
fn a_fetch_is_of_a_kafka_voter_only_if_its_sender_is_listed_and_runs_kafka() {
    let dir = TempDir::new();
    let mut settings = settings(dir.path());
    settings.voters = [1, 2, 3].map(NodeId).into();
    let log = QuorumView::new(&open_shared(&settings), None);
    for id in [2, 4] {
        log.shared.kafka_voters.insert(NodeId(id), 0);
    }
    let is_kafka_voter = |id| log.is_kafka_voter(NodeId(id), DirectoryId(Uuid::ONE));
    assert_eq!([2, 3, 4].map(is_kafka_voter), [true, false, false]);
}

#[tokio::test]
async fn a_kafka_voter_gets_uncommitted_records_and_acknowledges_only_a_prefix() {
    let dir = TempDir::new();
    write_segment(dir.path(), 0, &batches(0, &[1, 1]));
    let tasks = Tasks::new();
    let started = Quorum::start(settings(dir.path()), Disk, &tasks, None).await;
    let quorum = started.unwrap();
    let mut leadership = quorum.leadership();
    leadership.wait_for(|it| it.leader.is_some()).await.unwrap();
    // The LeaderChange batch of epoch 2 has the offset 2.
    assert_eq!(*quorum.log_end().borrow(), 3);
    quorum.shared.log.lock().append(&batches(3, &[2])).unwrap();

    let voter = NodeId(2);
    let voters = &quorum.shared.kafka_voters;
    voters.insert(voter, 2);
    let began = clock::now();
    let fetch = |epoch, offset, last_epoch| {
        let fetched = quorum.fetch_as_voter(voter, epoch, offset, last_epoch, i32::MAX);
        fetched.unwrap()
    };
    assert_eq!(fetch(1, 2, 1), None);
    assert_eq!(fetch(3, 3, 2), None);
    assert_eq!(voters.last_contact(voter), None);

    assert_eq!(fetch(2, 3, 1), Some(diverging(1, 2)));
    assert!(voters.last_contact(voter).is_some());
    assert_eq!(voters.fetched_offset(voter, 2, began), None);

    assert_eq!(fetch(2, 3, 2), Some(records(3, &[2])));
    assert_eq!(voters.fetched_offset(voter, 2, began), Some(3));
    assert_eq!(quorum.fetch(3, 2, i32::MAX).unwrap(), records(3, &[]));

    // A later leader has written to the log, and openraft has yet to publish that.
    quorum.shared.log.lock().append(&batches(4, &[3])).unwrap();
    assert_eq!(fetch(2, 4, 2), None);
    assert_eq!(fetch(3, 4, 2), None);
    quorum.stop().await.unwrap();
}
