//! Decides whether a fetch session may skip a partition until its next change.
//!
//! Such a partition is called *parked*. Its *rank* is its position in the reading order of the
//! session.

use std::sync::Arc;

use super::follower_progress::FollowerFetch;
use super::parked_fetch::{Parking, SessionActivity};
use super::partition::Partition;

/// A successful read without records, whose offsets the client has.
#[derive(Clone, Copy, Debug)]
pub struct EmptyRead {
    pub fetch_offset: i64,
    /// The leader epoch that the client expects, or -1.
    pub leader_epoch: i32,
    pub log_start_offset: i64,
    pub high_watermark: i64,
    pub follower: Option<FollowerFetch>,
}

impl Partition {
    /// Parks the partition in a session, unless another read could have another result. Only a
    /// leader does so, because the response of a follower also depends on the time.
    pub fn park(
        &self,
        read: &EmptyRead,
        session: &Arc<SessionActivity>,
        rank: u64,
    ) -> Option<Parking> {
        if !self.is_unchanged_since(read) {
            return None;
        }

        // A follower has to be woken by an append. It also waits for the high watermark, unless
        // that has reached the log end and can therefore move only after an append.
        let is_follower = read.follower.is_some();
        let awaits_commits = !is_follower || read.high_watermark < read.fetch_offset;
        let lists = [
            is_follower.then_some(self.log_end_waiters()),
            awaits_commits.then_some(self.waiters()),
        ];
        let parking = Parking::new(session, rank, lists);
        // This check follows the registration, so that no change in between is missed.
        let is_parked = self.is_unchanged_since(read)
            && read
                .follower
                .is_none_or(|fetch| self.park_follower(&fetch, &parking));
        is_parked.then_some(parking)
    }

    /// Whether this node still leads, and the same read would return the same empty result.
    fn is_unchanged_since(&self, read: &EmptyRead) -> bool {
        let is_leader = self.check_leader(read.leader_epoch).is_ok();
        let offsets = self.offsets();

        // A consumer that waits for an open transaction is not parked, since only changes of the
        // high watermark are signalled, not those of the last stable offset.
        let end_offset = match read.follower {
            Some(_) => offsets.log_end_offset,
            None => offsets.high_watermark,
        };
        is_leader
            && end_offset <= read.fetch_offset
            && offsets.log_start_offset == read.log_start_offset
            && offsets.high_watermark == read.high_watermark
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::leader;
    use barnabas_log::config::LogConfig;
    use barnabas_log::producers::TransactionVerification;
    use barnabas_log::testkit::batch;
    use barnabas_os::clock;
    use barnabas_os::testkit::TempDir;

    #[tokio::test]
    async fn a_partition_is_parked_only_if_nothing_has_changed_since_the_read() {
        let dir = TempDir::new();
        let session = SessionActivity::new(clock::now());
        let partition = leader(&dir, LogConfig::default());
        let parks = |read| partition.park(&read, &session, 7).is_some();
        let at_start = EmptyRead {
            fetch_offset: 0,
            leader_epoch: 0,
            log_start_offset: 0,
            high_watermark: 0,
            follower: None,
        };
        assert!(parks(at_start));

        let verification = TransactionVerification::NotRequired;
        partition
            .append(batch(3, 10), verification, true)
            .await
            .unwrap();
        let at_end = EmptyRead {
            fetch_offset: 3,
            high_watermark: 3,
            ..at_start
        };
        assert!(!parks(EmptyRead {
            fetch_offset: 0,
            ..at_end
        }));
        assert!(!parks(EmptyRead {
            high_watermark: 0,
            ..at_end
        }));
        assert!(parks(at_end));

        partition.delete_records(2).await.unwrap();
        let after_deletion = EmptyRead {
            log_start_offset: 2,
            ..at_end
        };
        assert!(!parks(at_end));
        assert!(parks(after_deletion));

        partition.mark_offline();
        assert!(!parks(after_deletion));
    }
}
