//! Removes the state of producers that have not written for `producer.id.expiration.ms`. Checks are
//! at least `producer.id.expiration.check.interval.ms` apart (UnifiedLog.producerExpireCheck).
//!
//! A node that is short of memory also forgets producers that have been silent for half an hour, so
//! that finished jobs make room for living clients. Partitions without producer state have no
//! timer.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::rounds::RoundDelays;
use crate::changed_partitions::WallClockMs;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::partition::config::duration_from_ms;
use barnabas_log::producers::PRODUCER_BYTES;
use barnabas_os::tasks::Tasks;
use barnabas_os::{clock, memory};

/// The longest time between two checks of a partition with producers. The offsets that these checks
/// record show how long each producer has been silent.
const CHECK_INTERVAL_MAX_MS: i64 = 10 * 60_000;

impl Partition {
    /// Returns the wall-clock time in milliseconds of the next check.
    pub(super) fn expire_producers(&self, now_ms: WallClockMs) -> Option<WallClockMs> {
        let (next_ms, removed) = self.with_log(|log| {
            let before = log.producer_count();
            log.check_producers(now_ms, self.high_watermark());
            let node_bytes = usize::try_from(log.config().node_bytes).unwrap_or(usize::MAX);
            if memory::is_scarce(memory::used(), node_bytes) {
                log.forget_silent_producers(now_ms);
            }
            let next_ms = log.expire_producers(now_ms);
            let next_ms = next_ms.map(|it| it.min(now_ms + CHECK_INTERVAL_MAX_MS));
            // The flag changes while the log is locked, so that the next append schedules the
            // expiry again.
            self.is_producer_expiry_scheduled
                .store(next_ms.is_some(), Ordering::Release);
            (next_ms, before - log.producer_count())
        });
        memory::note_freed(removed * PRODUCER_BYTES);
        next_ms
    }
}

impl ReplicaManager {
    pub(super) fn start_producer_expiry(self: &Arc<Self>, tasks: &Tasks) {
        let config = self.options.startup_config();
        let interval = duration_from_ms(config.producer_id_expiration_check_interval_ms.into());
        let this = self.clone();
        let group = tasks.clone();
        tasks.spawn("producer-expiry", async move {
            let expire = |partition: &Partition| partition.expire_producers(clock::wall_ms());
            let changed = &this.background.producers;
            let delays = RoundDelays {
                first: interval,
                between: interval,
            };
            this.run_rounds(changed, &group, delays, expire).await;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::LeaderAppendError;
    use crate::testkit::leader;
    use barnabas_log::config::LogConfig;
    use barnabas_log::producers::TransactionVerification;
    use barnabas_log::rejection::{ProducerFault, RejectionReason};
    use barnabas_log::testkit::{batch, producer_batch};
    use barnabas_os::testkit::TempDir;

    #[tokio::test]
    async fn only_a_node_that_is_short_of_memory_forgets_silent_producers() {
        // Other systems report no memory.
        let has_measurement = memory::measure() > 0;
        for (node_bytes, left) in [(u64::MAX, 1), (1, usize::from(!has_measurement))] {
            let dir = TempDir::new();
            let config = LogConfig {
                node_bytes,
                timestamp_before_max_ms: i64::MAX,
                ..LogConfig::default()
            };
            let partition = leader(&dir, config);
            let records = producer_batch(7).records(1);
            partition
                .append(records, TransactionVerification::NotRequired, true)
                .await
                .unwrap();
            let mut next_ms = Some(2000);
            for _ in 0..4 {
                next_ms = partition.expire_producers(next_ms.unwrap());
            }
            assert_eq!(partition.with_log(|log| log.active_producers()).len(), left);
        }
    }

    #[tokio::test]
    async fn expiry_is_scheduled_only_while_there_are_producers() {
        let dir = TempDir::new();
        let config = LogConfig {
            producer_id_expiration_ms: 1000,
            timestamp_before_max_ms: i64::MAX,
            ..LogConfig::default()
        };
        let partition = leader(&dir, config);
        let append =
            |records| partition.append(records, TransactionVerification::NotRequired, true);
        let is_scheduled = &partition.is_producer_expiry_scheduled;
        let is_scheduled = || is_scheduled.load(Ordering::Acquire);
        append(batch(1, 10)).await.unwrap();
        assert!(!is_scheduled(), "no producer with an id has written");
        // The record of this producer has the timestamp 1000.
        append(producer_batch(7).records(1)).await.unwrap();
        assert!(is_scheduled());
        let far = append(producer_batch(7).sequence(500).records(1)).await;
        let Err(LeaderAppendError::Rejected(far)) = far else {
            panic!("{far:?}");
        };
        let out_of_order = RejectionReason::Producer(ProducerFault::OutOfOrderSequence);
        assert_eq!(far.reason.to_string(), out_of_order.to_string());
        assert_eq!(partition.expire_producers(1999), Some(2000));
        assert!(is_scheduled());
        assert_eq!(partition.with_log(|log| log.active_producers()).len(), 1);
        assert_eq!(partition.expire_producers(2000), None);
        assert!(!is_scheduled());
        assert!(partition.with_log(|log| log.active_producers()).is_empty());
        append(producer_batch(7).sequence(500).records(1))
            .await
            .unwrap();
        assert!(is_scheduled());
    }
}
