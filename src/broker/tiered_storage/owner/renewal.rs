//! Decides when a broker renews the mark of its cluster in the store.
//!
//! It does so after its start, after it has changed the list, and now and then while its tiered
//! partitions grow. So a copy of the cluster is soon behind. An idle cluster only reads the owner: once a
//! day, after a start of one of its brokers, and while it waits for another cluster.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::Notify;

use crate::fault::Fault;
use crate::owner::OWNER_KEY;
use crate::storage::TieredStorage;
use barnabas_os::clock;

/// Each mark stays in the list, so appends to partitions renew it only after this many rounds.
const ROUNDS_BETWEEN_RENEWALS: u64 = 10;
/// The first check may come before the broker that has started writes its place.
const CHECKS_AFTER_START: u8 = 2;
/// How often an idle original looks for a copy that waits for it.
const CHECKS_IN_MOVE_DELAY: u32 = 7;

impl TieredStorage {
    /// Renews the mark when it is due. `round` signals each round of the other jobs.
    pub(crate) async fn keep_token(&self, round: &Notify) {
        let due = &self.ownership.is_renewal_due;
        let mut metadata = self.links.metadata.clone();
        let mut list = self.list_id();
        let mut ends = self.sum_of_log_ends();
        let mut rounds = 0;
        let mut starts = self.sum_of_broker_epochs();
        let mut checks = 0_u8;
        let delay_ms = self
            .links
            .options
            .startup_config()
            .remote_log_storage_move_delay_ms;
        let idle_max = Duration::from_millis(delay_ms.unsigned_abs()) / CHECKS_IN_MOVE_DELAY;
        let mut checked_at = clock::now();
        if self.is_read_only() {
            return;
        }
        loop {
            tokio::select! {
                biased;
                () = round.notified() => rounds += 1,
                Ok(()) = metadata.changed() => if self.list_id() == list {
                    continue;
                },
            }
            let former_list = std::mem::replace(&mut list, self.list_id());
            let mut has_changed = due.swap(false, Ordering::Relaxed) || former_list != list;
            let mut may_have_moved = false;
            if has_changed || rounds >= ROUNDS_BETWEEN_RENEWALS {
                let former_ends = std::mem::replace(&mut ends, self.sum_of_log_ends());
                has_changed = has_changed || former_ends != ends;
                rounds = 0;
                // The places change also in an idle cluster: when another broker or a copy starts, when
                // a wait ends, and at a take-over.
                let former_starts = std::mem::replace(&mut starts, self.sum_of_broker_epochs());
                checks = if former_starts == starts {
                    checks.saturating_sub(1)
                } else {
                    CHECKS_AFTER_START
                };
                let is_overdue = delay_ms > 0 && clock::now() - checked_at >= idle_max;
                may_have_moved = list.is_some()
                    && (checks > 0 || is_overdue || self.last_shared_permit().await.is_some());
            }
            let checked = if has_changed {
                Box::pin(self.check_and_renew_token()).await
            } else if may_have_moved {
                self.permit().await
            } else {
                continue;
            };
            checked_at = clock::now();
            match checked.map(|it| it.sharing) {
                Ok(None) => {}
                Ok(Some(it)) => self.report("no object is deleted", OWNER_KEY, &Fault::Sharing(it)),
                // Only the broker that has seen the last mark of a deleted list can remove it.
                Err(_) if former_list.is_some() && list.is_none() => {}
                Err(fault) => {
                    self.report("the owner of the store is not confirmed", OWNER_KEY, &fault);
                    due.store(true, Ordering::Relaxed);
                }
            }
        }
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
