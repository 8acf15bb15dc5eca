//! A bound on the number of jobs, which follows an option that can change.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Admits jobs in the order of their arrival.
pub(crate) struct Slots {
    permits: Arc<Semaphore>,
    /// The number of permits that exist, whether free or in use.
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
            // After the limit was lowered, surplus permits are destroyed as they become free.
            if *count <= limit {
                return permit;
            }
            *count -= 1;
            permit.forget();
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
}
