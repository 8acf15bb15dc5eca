//! Waits for the followers of a partition: until records are committed, as a Produce request with
//! acks=all requires, or until they are deleted everywhere.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;

use tokio::sync::Notify;

use super::partition::Partition;
use crate::fault::PartitionFault;
use barnabas_base::LeaderEpoch;

/// Waits without a timeout until all records below `end_offset` are committed, and flushed if the
/// topic requires it. Fails if this node, which was the leader in `epoch`, gets another role.
pub async fn wait_until_committed(
    partition: &Arc<Partition>,
    end_offset: i64,
    epoch: LeaderEpoch,
) -> Result<(), PartitionFault> {
    partition.flush_if_required(end_offset).await?;
    let is_committed = || partition.is_committed(end_offset, epoch);
    wait_until(partition, is_committed, pending()).await
}

/// Waits like `wait_until_committed`, but for the followers only until `timeout` completes
/// (DelayedProduce).
pub async fn wait_until_committed_by(
    partition: Arc<Partition>,
    end_offset: i64,
    epoch: LeaderEpoch,
    timeout: impl Future<Output = ()>,
) -> Result<(), PartitionFault> {
    partition.flush_if_required(end_offset).await?;
    let is_committed = || partition.is_committed(end_offset, epoch);
    match wait_until(&partition, is_committed, timeout).await {
        // Responses are sent in the order of their requests, so this wait may begin only after the
        // leader has changed. If the records were committed before that, the response is a success.
        // After an error, a producer without idempotence would write them a second time.
        Err(PartitionFault::NotLeader | PartitionFault::NoReplica)
            if partition.leadership().has_committed(end_offset, epoch) =>
        {
            return Ok(());
        }
        waited => waited?,
    }

    // As in Kafka, the size of the ISR is checked again after the commit.
    if partition.leadership().state().has_min_isr() {
        Ok(())
    } else {
        Err(PartitionFault::NotEnoughReplicasAfterAppend)
    }
}

/// Waits until no live replica has records below `offset` (DelayedDeleteRecords).
pub async fn wait_until_deleted_by(
    partition: &Partition,
    offset: i64,
    timeout: impl Future<Output = ()>,
) -> Result<(), PartitionFault> {
    let is_deleted = || {
        partition.check_online()?;
        let log_start = partition.reader().log_start_offset();
        partition.leadership().is_deleted(offset, log_start)
    };
    wait_until(partition, is_deleted, timeout).await
}

/// Calls `is_done` after each change of the partition, until it returns true or an error, or
/// `timeout` completes.
async fn wait_until(
    partition: &Partition,
    is_done: impl Fn() -> Result<bool, PartitionFault>,
    timeout: impl Future<Output = ()>,
) -> Result<(), PartitionFault> {
    if is_done()? {
        return Ok(());
    }

    // The first check spares most requests the registration. The loop checks again after it, so a
    // change in between is not missed, and `Notify` keeps a wake-up that comes before the wait.
    let waker = Arc::new(Notify::new());
    let _place = partition.waiters.register(&waker);
    let mut timeout = pin!(timeout);
    while !is_done()? {
        tokio::select! {
            biased;
            () = waker.notified() => {}
            () = &mut timeout => return Err(PartitionFault::CommitTimedOut),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;
    use crate::dirs::moves_test::{ME, TestNode};
    use crate::metadata_updates_test::{apply, creation_on, election, topic_id, topic_option};
    use barnabas_base::NodeId;
    use barnabas_log::producers::TransactionVerification;
    use barnabas_log::testkit::batch;
    use barnabas_os::testkit::TempDir;

    #[tokio::test]
    async fn a_late_response_depends_on_what_has_happened_since_the_commit() {
        let dir = TempDir::in_memory();
        let node = TestNode::start_on(&[dir.path().to_owned()], None, 0);
        let other = NodeId(2);
        apply(&node.manager, creation_on(1, &[ME, other]));
        apply(&node.manager, [election(1, &[ME])]);
        let partition = node.manager.partition(topic_id(1), 0).unwrap();
        let epoch = partition.leader_and_isr().leader_epoch;
        let append = || partition.append(batch(1, 10), TransactionVerification::NotRequired, false);
        let wait = |end| wait_until_committed_by(partition.clone(), end, epoch, ready(()));
        append().await.unwrap();
        wait(1).await.unwrap();

        let minimum = topic_option("topic.1", "min.insync.replicas", Some("2"));
        apply(&node.manager, [minimum]);
        append().await.unwrap();
        assert!(matches!(
            wait(1).await,
            Err(PartitionFault::NotEnoughReplicasAfterAppend)
        ));
        assert!(matches!(wait(2).await, Err(PartitionFault::CommitTimedOut)));

        apply(&node.manager, [election(1, &[other])]);
        wait(1).await.unwrap();
        assert!(matches!(wait(2).await, Err(PartitionFault::NotLeader)));
    }
}
