//! Appends saved batches to a new topic of a running cluster, with their offsets. The command sends
//! them to the leaders. A leader skips what it has, so each request can be repeated, and so can the
//! command.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::markers::{Ending, abort_across_gap};
use crate::catalog::CutName;
use crate::cut;
use crate::fault::{Fault, blocking};
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_os::clock;
use barnabas_protocol::codec::message;
use barnabas_protocol::private_apis::RestoreRecordsRequest;
use barnabas_protocol::records::checksum::crc32c;
use barnabas_protocol::records::copies::{OFFSET_MAX, adopt, bytes_below};
use barnabas_replica::partition::{Partition, commit};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// This bit is set in the producer id of every restored batch. The original producer may still be
/// running, and its next batches would otherwise be taken for duplicates or refused as out of
/// order.
const SAVED_PRODUCER_BIT: i64 = 1 << 62;

/// The checksum by which the options of an unfinished topic identify its cut, and its name in there.
pub fn source_checksum(cut: CutName, topic: &str) -> u32 {
    crc32c(format!("{cut} {topic}").as_bytes())
}

message! {
    /// Where a group continues in one partition.
    pub struct GroupOffset {
        partition: i32,
        offset: i64,
        metadata: String,
    }

    /// The committed offsets of a group in one topic, or the start offsets of a share group.
    pub struct GroupOffsets {
        id: String,
        is_share_group: bool,
        partitions: Vec<GroupOffset>,
    }

    /// A request that appends restored batches to one partition, or else restores groups.
    pub struct Append {
        topic: TopicId,
        partition: i32,
        // The end offset of the batches in earlier requests. A log that ends before it has lost
        // some of them, and refuses this request.
        after: i64,
        batches: Bytes,
        // Only in the last request of a partition, which has no batches: the bounds of its log.
        log_start: i64 = -1,
        end: i64 = -1,
    } tagged {
        // Only in a request to the coordinator of these groups, which names no partition.
        0 groups: Vec<GroupOffsets>,
        // Only in a request without batches: the backup has lost the offsets from the end of the
        // log up to this one.
        1 lost_until: i64 = -1,
        // The start of the last lost range before the batches.
        2 last_gap: i64 = -1,
    }
}

impl Append {
    /// The request that gives a group its offsets. A broker of an earlier release skips the tagged
    /// field, and responds NOT_LEADER_OR_FOLLOWER for the partition -1. Later ones never do.
    pub fn of_group(topic: TopicId, group: GroupOffsets) -> Self {
        Self {
            topic,
            partition: -1,
            groups: vec![group],
            ..Self::default()
        }
    }

    pub fn to_request(&self) -> RestoreRecordsRequest {
        RestoreRecordsRequest(cut::encode(self).into())
    }

    pub fn of(request: &RestoreRecordsRequest) -> Result<Self, Fault> {
        cut::decode(&request.0)
    }

    /// Appends as the leader, waits for the followers, and returns the offset from which a repeated
    /// command has to read the backup.
    pub fn apply(self, partition: Arc<Partition>) -> BoxFuture<'static, Result<i64, Fault>> {
        Box::pin(async move {
            let role = partition.check_leader(-1)?;
            let log_start = self.log_start;
            let target = partition.clone();
            let epoch = role.leader_epoch;
            blocking(move || {
                let batches = self.new_batches(&target, epoch)?.into();
                let gap = Some(self.last_gap).filter(|it| *it >= 0);
                let batches = abort_across_gap(&target, gap, batches);
                Ok(target.append_restored(&batches, Some(&role))?)
            })
            .await?;
            let end = partition.reader().log_end_offset();
            commit::wait_until_committed_by(
                partition.clone(),
                end,
                epoch,
                clock::sleep(COMMIT_TIMEOUT),
            )
            .await?;
            if log_start > 0 {
                partition.delete_records(log_start).await?;
            }
            // The log does not show whether an open transaction spans a gap, and must be aborted.
            // A command that reads from its beginning meets that gap again.
            Ok(partition.reader().first_open_txn_offset().unwrap_or(end))
        })
    }

    /// The batches of this request that the log lacks, with the leader epoch `epoch` and marked
    /// producer ids. For the last request, the batches that end the log.
    fn new_batches(&self, partition: &Partition, epoch: LeaderEpoch) -> Result<Vec<u8>, Fault> {
        let log_end = partition.reader().log_end_offset();
        if log_end < self.after {
            return Err(Fault::Gap {
                partition: partition.name.to_string(),
                offset: log_end,
            });
        }
        if (0..OFFSET_MAX).contains(&self.end) {
            return Ok(Ending {
                end: self.end,
                last_epoch: epoch.0,
                epoch,
                time_ms: clock::wall_ms(),
            }
            .batches(partition));
        }
        if (0..OFFSET_MAX).contains(&self.lost_until) {
            let free = log_end..self.lost_until;
            return Ok(partition.with_log(|log| log.abort_markers(free, epoch, clock::wall_ms())));
        }
        let new = &self.batches[bytes_below(&self.batches, log_end)..];
        adopt(new, epoch, |id| id | SAVED_PRODUCER_BIT).ok_or(Fault::Malformed)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::testkit::batch;
    use barnabas_log::config::LogConfig;
    use barnabas_os::testkit::TempDir;
    use barnabas_replica::testkit::leader;

    fn append(after: i64, offsets: Range<i64>) -> Append {
        Append {
            after,
            batches: batch(offsets).build().unwrap().into(),
            ..Append::default()
        }
    }

    #[tokio::test]
    async fn a_log_that_lacks_earlier_requests_refuses_batches_and_its_ending() {
        let dir = TempDir::new();
        let partition = leader(&dir, LogConfig::default());
        assert_eq!(append(0, 0..3).apply(partition.clone()).await.unwrap(), 3);
        let ending = Append {
            after: 4,
            end: 9,
            ..Append::default()
        };
        for request in [append(4, 7..9), ending] {
            let refusal = request.apply(partition.clone()).await;
            assert!(matches!(refusal, Err(Fault::Gap { offset: 3, .. })));
        }
        assert_eq!(partition.reader().log_end_offset(), 3);

        // A repeated request adds nothing, and a gap that compaction has left is no loss.
        assert_eq!(append(0, 0..3).apply(partition.clone()).await.unwrap(), 3);
        assert_eq!(append(3, 7..9).apply(partition).await.unwrap(), 9);
    }
}
