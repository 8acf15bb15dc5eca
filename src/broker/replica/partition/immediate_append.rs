//! Appends that need no other thread: handing a batch to the blocking pool costs as much as writing
//! 64 KiB or decompressing 32 KiB.

use std::sync::atomic::Ordering;

use super::leader_append::{INLINE_BYTES, LeaderAppendError};
use super::partition::Partition;
use barnabas_base::LeaderEpoch;
use barnabas_log::log::{AppendContext, LogAppendInfo};
use barnabas_log::producers::{AppendOrigin, TransactionVerification};
use barnabas_log::validator::{self, ValidatedBatch, ValidationContext};
use barnabas_os::clock;
use barnabas_protocol::records::batch;

/// The largest compressed batch that is validated on the current thread.
const COMPRESSED_BYTES_MAX: usize = 32 << 10;

/// The number of compressed batches that go straight to the blocking pool after a failed attempt.
/// The size of the records shows only while they are decompressed, and such an attempt wastes that.
const SKIPPED_ATTEMPTS: u8 = 200;

/// The results of the leading batches of [`Partition::append_immediately`].
pub struct ImmediateAppends {
    pub leader_epoch: LeaderEpoch,
    pub results: Vec<Result<LogAppendInfo, LeaderAppendError>>,
}

impl Partition {
    /// Appends the leading batches of a client that need no waiting, with as few writes as
    /// possible. All others are left for [`Self::append`], which also explains why a batch is
    /// invalid.
    pub fn append_immediately<'a>(
        &self,
        batches: impl Iterator<Item = &'a [u8]>,
        acks: i16,
    ) -> Option<ImmediateAppends> {
        let role = self.check_leader(-1).ok()?;
        if role.is_mirrored() || (acks == -1 && !role.has_min_isr()) {
            return None;
        }

        // If the log is locked or the disk is slow, the batches will go to the blocking pool, and
        // validating them here would be wasted. The lock is released again at once, because other
        // appends must not wait for the validation.
        if !self.may_write_inline() {
            return None;
        }
        let config = self.reader().config();
        let rules = self.validation_context(&config, AppendOrigin::Client);
        let mut valid = Vec::new();
        let mut bytes_left = INLINE_BYTES;
        for records in batches {
            let Some(left) = bytes_left.checked_sub(records.len()) else {
                break;
            };
            let Some(batch) = self.validate_immediately(records, &rules) else {
                break;
            };
            valid.push(batch);
            // A compressed batch may have taken all the work that one call is allowed.
            bytes_left = if batch::is_compressed(records) {
                0
            } else {
                left
            };
        }
        let has_producer = valid.iter().any(|it| it.header.has_producer_id());
        if valid.is_empty() {
            return None;
        }
        let context = AppendContext {
            origin: AppendOrigin::Client,
            leader_epoch: role.leader_epoch,
            now_ms: clock::wall_ms(),
            verification: TransactionVerification::NotRequired,
        };

        // The batches from the first one that may need a sync are left to `append`. With acks=0, an
        // error closes the connection, so the batches of later requests must not be appended after
        // it.
        let results = self.write_inline(|mut log| {
            let headers = valid.iter().map(|it| it.header);
            if let Some(at) =
                log.first_batch_that_may_sync(headers, role.leader_epoch, context.now_ms)
            {
                valid.truncate(at);
            }
            (!valid.is_empty() && self.check_append(&log, &role).is_ok())
                .then(|| log.append_all(&valid, context, acks == 0))
        })??;
        if has_producer {
            self.schedule_producer_expiry();
        }
        self.after_appends(results.iter().flatten());
        let explained = |result| self.append_result(result, &role);
        Some(ImmediateAppends {
            leader_epoch: role.leader_epoch,
            results: results.into_iter().map(explained).collect(),
        })
    }

    /// Returns a batch if it is valid, stays as it is, and took little work to validate.
    pub(super) fn validate_immediately<'a>(
        &self,
        records: &'a [u8],
        rules: &ValidationContext<'_>,
    ) -> Option<ValidatedBatch<&'a [u8]>> {
        let is_compressed = batch::is_compressed(records);
        let skips = &self.validations_to_skip;
        let count_down = |left: u8| left.checked_sub(1);
        let is_skipped = || {
            skips
                .try_update(Ordering::Relaxed, Ordering::Relaxed, count_down)
                .is_ok()
        };
        if is_compressed && (records.len() > COMPRESSED_BYTES_MAX || is_skipped()) {
            return None;
        }
        let valid = validator::validate_in_place(records, rules, INLINE_BYTES as u64);
        if is_compressed && valid.is_none() {
            skips.store(SKIPPED_ATTEMPTS, Ordering::Relaxed);
        }
        valid
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::testkit::leader;
    use barnabas_log::config::LogConfig;
    use barnabas_log::testkit;
    use barnabas_os::testkit::TempDir;
    use barnabas_protocol::records::build::BatchBuilder;
    use barnabas_protocol::records::compress::Codec;

    fn compressed(value_bytes: usize) -> Vec<u8> {
        let builder = BatchBuilder::new(0).compression(Codec::Zstd.into());
        testkit::single(builder, 1000, None, Some(&vec![0; value_bytes])).into()
    }

    fn appended(partition: &Partition, batches: &[&[u8]]) -> usize {
        let appended = partition.append_immediately(batches.iter().copied(), -1);
        appended.map_or(0, |it| it.results.iter().flatten().count())
    }

    async fn prepared_leader(dir: &TempDir) -> std::sync::Arc<Partition> {
        let partition = leader(dir, LogConfig::default());
        let first = testkit::batch(1, 10);
        assert_eq!(appended(&partition, &[&first]), 0, "the first append syncs");
        let append = partition.append(first, TransactionVerification::NotRequired, true);
        append.await.unwrap();
        partition
    }

    #[tokio::test]
    async fn appends_end_before_a_batch_that_is_invalid_or_would_take_long() {
        let dir = TempDir::new();
        let partition = prepared_leader(&dir).await;
        let small = testkit::batch(1, 10);
        let large = testkit::batch(1, INLINE_BYTES / 3);
        let mut corrupt = small.to_vec();
        *corrupt.last_mut().unwrap() ^= 1;
        assert_eq!(appended(&partition, &[&small, &small, &corrupt, &small]), 2);
        assert_eq!(appended(&partition, &[&large, &large, &large, &small]), 2);
        assert_eq!(partition.high_watermark(), 5);
        let _busy = partition.log.lock();
        assert_eq!(appended(&partition, &[&small]), 0);
    }

    #[test]
    fn a_batch_whose_timestamp_rolls_a_syncing_log_leaves_the_worker() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.max_blocking_threads(1).enable_all().build();
        runtime.unwrap().block_on(async {
            let dir = TempDir::new();
            let now_ms = clock::wall_ms();
            let config = LogConfig {
                flush_messages: 1,
                segment_ms: 600_000,
                ..LogConfig::default()
            };
            let partition = leader(&dir, config);
            let [usual, ahead] = [now_ms, now_ms + 700_000]
                .map(|at_ms| testkit::single(BatchBuilder::new(0), at_ms, None, None));
            let append = |it| partition.append(it, TransactionVerification::NotRequired, true);
            append(usual.clone()).await.unwrap();
            // With the only thread of the pool taken, just the worker can finish an append.
            let (release, held) = std::sync::mpsc::channel::<()>();
            let _pool = barnabas_os::tasks::spawn_blocking(move || held.recv());
            assert_eq!(appended(&partition, &[&usual]), 1);
            assert_eq!(appended(&partition, &[&ahead]), 0);
            let mut appending = std::pin::pin!(append(ahead));
            assert!(appending.as_mut().now_or_never().is_none());
            drop(release);
            assert_eq!(appending.await.unwrap().last_offset, 2);
        });
    }

    #[tokio::test]
    async fn a_batch_that_inflates_much_pauses_the_attempts() {
        let dir = TempDir::new();
        let partition = prepared_leader(&dir).await;
        let usual = compressed(50_000);
        let inflating = compressed(INLINE_BYTES);
        assert_eq!(appended(&partition, &[&usual, &usual]), 1);
        assert_eq!(appended(&partition, &[&inflating]), 0);
        let skipped = (0..1000).take_while(|_| appended(&partition, &[&usual]) == 0);
        assert_eq!(skipped.count(), usize::from(SKIPPED_ATTEMPTS));
    }
}
