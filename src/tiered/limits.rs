//! Bounds on the number of jobs and on their bytes per second. Both follow options that can change.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use barnabas_os::clock;

/// The longest time until a waiting job notices a new rate.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Admits jobs in the order of their arrival.
pub(crate) struct Slots {
    permits: Arc<Semaphore>,
    count: Mutex<usize>,
}

impl Slots {
    pub(crate) fn new() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(0)),
            count: Mutex::new(0),
        }
    }

    /// Waits until fewer than `limit` jobs run.
    pub(crate) async fn take(&self, limit: i32) -> OwnedSemaphorePermit {
        let limit = usize::try_from(limit).unwrap_or(1).clamp(1, 1024);
        loop {
            {
                let mut count = self.count.lock();
                self.permits.add_permits(limit.saturating_sub(*count));
                *count = limit.max(*count);
            }
            let permit = self.permits.clone().acquire_owned().await;
            let permit = permit.expect("the semaphore is never closed");
            let mut count = self.count.lock();
            if *count <= limit {
                return permit;
            }
            *count -= 1;
            permit.forget();
        }
    }
}

/// Delays transfers so that their average stays at a rate.
#[derive(Default)]
pub(crate) struct Pacer {
    /// The bytes that were granted ahead of the rate, and when that was computed.
    debt: tokio::sync::Mutex<Option<(f64, Instant)>>,
}

impl Pacer {
    /// Waits until the earlier transfers are paid for, and counts this one.
    pub(crate) async fn take(&self, bytes: u64, bytes_per_second: impl Fn() -> i64) {
        let mut debt = self.debt.lock().await;
        loop {
            let (now, rate) = (clock::now(), bytes_per_second());
            if rate == i64::MAX {
                *debt = None;
                return;
            }
            let rate = rate.max(1) as f64;
            let owed = debt.map_or(0.0, |(owed, at)| owed - (now - at).as_secs_f64() * rate);
            if owed < 1.0 {
                *debt = Some((bytes as f64, now));
                return;
            }
            *debt = Some((owed, now));
            let pause = Duration::from_secs_f64((owed / rate).min(PAUSE_MAX.as_secs_f64()));
            clock::sleep(pause.max(Duration::from_millis(1))).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn slots_follow_their_limit_up_and_down() {
        let slots = Slots::new();
        let take = |limit| slots.take(limit).now_or_never();
        let taken = [take(2), take(2), take(3)];
        assert!(taken.iter().all(Option::is_some) && take(3).is_none());
        drop(taken);
        let taken = [take(1), take(1)];
        assert!(taken[0].is_some() && taken[1].is_none());
    }

    #[tokio::test]
    async fn a_transfer_waits_for_the_earlier_ones_at_the_current_rate() {
        let pacer = Pacer::default();
        let is_granted = |rate| pacer.take(1 << 30, move || rate).now_or_never().is_some();
        assert!(is_granted(1) && !is_granted(1000));
        assert!(is_granted(i64::MAX) && is_granted(1));
    }
}
