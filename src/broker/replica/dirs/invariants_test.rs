//! A violated invariant stops one replica until a restart. Each test imitates a bug.

use std::path::Path;
use std::sync::Arc;

use super::lost_logs::tests::{image, open, reported};
use super::moves_test::{ME, TOPIC};
use crate::fault::PartitionFault;
use crate::manager::ReplicaManager;
use crate::metadata_updates_test::{apply, creation_on, topic_id};
use crate::partition::{LeaderAppendError, Partition};
use barnabas_base::invariant::Invariant;
use barnabas_base::{DirectoryId, LeaderEpoch};
use barnabas_log::fault::WithPath;
use barnabas_log::producers::TransactionVerification;
use barnabas_log::testkit::batch;
use barnabas_metadata::image::brokers::LOST;
use barnabas_os::clock;
use barnabas_os::testkit::TempDir;

#[tokio::test]
async fn a_falling_high_watermark_stops_a_leader() {
    expect_stop_after(|partition| {
        partition.handle_event(|it, mut end| {
            end.offset = 0;
            it.truncated(0, end)
        });
    })
    .await;
}

#[tokio::test]
async fn a_high_watermark_beyond_the_log_stops_a_leader() {
    expect_stop_after(|partition| {
        partition.handle_event(|it, mut end| {
            end.offset = 9;
            it.truncated(9, end)
        });
    })
    .await;
}

#[tokio::test]
async fn an_append_in_an_older_epoch_stops_a_leader() {
    expect_stop_after(|partition| {
        let started = partition.with_log(|log| log.start_leader_epoch(LeaderEpoch(5), 1));
        started.unwrap();
    })
    .await;
}

#[tokio::test]
async fn a_log_start_above_the_high_watermark_stops_a_replica() {
    expect_stop_after(|it| assert!(it.raise_log_start(it.log.lock(), 2).is_err())).await;
}

#[tokio::test]
async fn violations_in_a_log_are_reported_once_and_leave_its_directory_online() {
    expect_stop_after(|partition| {
        let overlap = Invariant::AppendContinuesLog.check_order(1, 0);
        let fault = overlap.with_path(partition.dir().path()).unwrap_err();
        assert!(fault.to_string().contains("an invariant is violated"));
        partition.report_fault(&fault);
        partition.report_fault(&fault);
    })
    .await;
}

#[tokio::test]
async fn a_shutdown_just_after_a_violation_is_not_clean() {
    let dir = TempDir::new();
    let (manager, id) = open(dir.path());
    manager.load_logs(&image(id, &[ME], &[]), &|_| false);
    let violation = Invariant::EpochsRise.check_order(1, 0).unwrap_err();
    manager.partition(TOPIC, 0).unwrap().stop(violation);
    manager.close_logs(7);
    drop(manager);
    let (manager, _) = open(dir.path());
    assert_eq!(manager.dirs().dirs()[0].clean_broker_epoch(), None);
}

/// Applies `bug` to a leader with one committed record.
async fn expect_stop_after(bug: fn(&Partition)) {
    let dir = TempDir::new();
    {
        let (manager, id) = open_boxed(dir.path());
        manager.load_logs(&image(id, &[ME], &[]), &|_| false);
        let partition = manager.partition(TOPIC, 0).unwrap();
        append(&partition).await.unwrap();
        let offsets = partition.offsets();

        bug(&partition);
        let refused = append(&partition).await;
        assert!(matches!(
            refused,
            Err(LeaderAppendError::Unavailable(PartitionFault::Offline))
        ));
        assert!(partition.is_committed(1, LeaderEpoch(0)).is_err());
        assert_eq!(partition.offsets(), offsets);

        let failed = manager.background.take_due_work(clock::now()).failed;
        assert_eq!(failed.len(), 1);
        manager.handle_failed_operation(&failed[0].0, &failed[0].1);
        assert_eq!(reported(&manager), Some(LOST));
        apply(&manager, creation_on(1, &[ME]));
        let other = manager.partition(topic_id(1), 0).unwrap();
        append(&other).await.unwrap();
        manager.close_logs(7);
    }
    let (manager, id) = open_boxed(dir.path());
    // The start recovers the log, which was not closed.
    assert_eq!(manager.dirs().dirs()[0].clean_broker_epoch(), None);
    manager.load_logs(&image(LOST, &[ME], &[]), &|_| false);
    assert_eq!(reported(&manager), Some(id));
    let partition = manager.partition(TOPIC, 0).unwrap();
    assert_eq!(append(&partition).await.unwrap(), 1);
}

/// A manager is too large for a future.
fn open_boxed(root: &Path) -> (Box<ReplicaManager>, DirectoryId) {
    let (manager, id) = open(root);
    (Box::new(manager), id)
}

async fn append(partition: &Arc<Partition>) -> Result<i64, LeaderAppendError> {
    let appended = partition.append(batch(1, 10), TransactionVerification::NotRequired, false);
    Ok(appended.await?.first_offset)
}
