//! Decides when a broker checks the owner record, and when it renews the fencing token.
//!
//! It renews the token after its start, after it has written to `__remote_log_metadata`, and now
//! and then while its tiered partitions grow. So a copy of an active cluster is soon behind. An
//! idle cluster only checks the record: once a day, after one of its brokers has started, and while
//! it must not delete.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use crate::fault::Fault;
use crate::owner::OWNER_KEY;
use crate::storage::TieredStorage;
use barnabas_base::TopicId;
use barnabas_os::clock;

/// Each token stays in `__remote_log_metadata` for ever, so new records in tiered partitions cause
/// a renewal only after this many rounds.
const ROUNDS_BETWEEN_RENEWALS: u64 = 10;
/// The first check may come before the broker that has started records its fingerprint.
const CHECKS_AFTER_START: u8 = 2;
/// How often an idle original looks for a copy within the time for which that copy would wait.
const CHECKS_IN_MOVE_DELAY: u32 = 7;

/// What the broker saw when it last looked for a reason to check the record.
struct Schedule {
    topic_id: Option<TopicId>,
    log_ends: i64,
    broker_epochs: i64,
    /// The rounds since it last looked at the logs and the brokers.
    rounds: u64,
    /// The checks that are still due because a broker has started.
    checks_left: u8,
    checked_at: Instant,
}

enum Duty {
    Renew,
    Check,
}

impl TieredStorage {
    /// Checks the record and renews the token when that is due. `round` signals each round of the
    /// other jobs.
    pub(crate) async fn keep_token(&self, round: &Notify) {
        if self.is_read_only() {
            return;
        }
        let mut metadata = self.links.metadata.clone();
        let mut schedule = Schedule {
            topic_id: self.list_id(),
            log_ends: self.sum_of_log_ends(),
            broker_epochs: self.sum_of_broker_epochs(),
            rounds: 0,
            checks_left: 0,
            checked_at: clock::now(),
        };
        loop {
            tokio::select! {
                biased;
                () = round.notified() => schedule.rounds += 1,
                Ok(()) = metadata.changed() => if self.list_id() == schedule.topic_id {
                    continue;
                },
            }
            let had_topic = schedule.topic_id.is_some();
            let checked = match self.next_duty(&mut schedule).await {
                Some(Duty::Renew) => Box::pin(self.check_and_renew_token()).await,
                Some(Duty::Check) => self.permit().await,
                None => continue,
            };
            schedule.checked_at = clock::now();
            match checked.map(|it| it.sharing) {
                Ok(None) => {}
                Ok(Some(it)) => self.report("no object is deleted", OWNER_KEY, &Fault::Sharing(it)),
                // The topic was just deleted. Only a broker that had accepted its last token can
                // remove that token from the record, so the others are expected to fail.
                Err(_) if had_topic && schedule.topic_id.is_none() => {}
                Err(fault) => {
                    self.report("the owner of the store is not confirmed", OWNER_KEY, &fault);
                    self.ownership.is_renewal_due.store(true, Ordering::Relaxed);
                }
            }
        }
    }

    /// Decides whether a renewal or a check is due, and updates `schedule` to the present state.
    async fn next_duty(&self, schedule: &mut Schedule) -> Option<Duty> {
        let topic_id = self.list_id();
        let was_due = self.ownership.is_renewal_due.swap(false, Ordering::Relaxed);
        let has_changed = was_due || topic_id != schedule.topic_id;
        schedule.topic_id = topic_id;
        if !has_changed && schedule.rounds < ROUNDS_BETWEEN_RENEWALS {
            return None;
        }
        schedule.rounds = 0;

        let log_ends = self.sum_of_log_ends();
        let has_new_records = log_ends != schedule.log_ends;
        schedule.log_ends = log_ends;

        let broker_epochs = self.sum_of_broker_epochs();
        schedule.checks_left = if broker_epochs == schedule.broker_epochs {
            schedule.checks_left.saturating_sub(1)
        } else {
            CHECKS_AFTER_START
        };
        schedule.broker_epochs = broker_epochs;

        if has_changed || has_new_records {
            return Some(Duty::Renew);
        }
        // The clusters in the record can change while this one is idle: when one of its brokers or
        // a copy of it starts, when a wait ends, and at a take-over.
        let is_check_due = topic_id.is_some()
            && (schedule.checks_left > 0
                || self.is_idle_check_due(schedule.checked_at)
                || self.last_shared_permit().await.is_some());
        is_check_due.then_some(Duty::Check)
    }

    fn is_idle_check_due(&self, checked_at: Instant) -> bool {
        let config = self.links.options.startup_config();
        let delay_ms = config.remote_log_storage_move_delay_ms;
        let interval = Duration::from_millis(delay_ms.unsigned_abs()) / CHECKS_IN_MOVE_DELAY;
        delay_ms > 0 && clock::now() - checked_at >= interval
    }

    /// A number that changes when a broker starts.
    fn sum_of_broker_epochs(&self) -> i64 {
        let image = self.metadata().image;
        let active = image
            .brokers
            .sorted()
            .into_iter()
            .filter(|it| it.is_active());
        active.fold(0, |sum, it| sum.wrapping_add(it.epoch))
    }

    /// A number that changes when a tiered partition that this broker leads gets records.
    fn sum_of_log_ends(&self) -> i64 {
        let partitions = self.links.replicas.partitions().into_iter();
        let led = partitions
            .filter(|it| it.reader().config().tiering.is_some() && it.check_leader(-1).is_ok());
        led.fold(0, |sum, it| sum.wrapping_add(it.reader().log_end_offset()))
    }
}
