//! The signal that asks a group of tasks to stop.
//!
//! Every connection checks it for each request, and waits for it between them. tokio's
//! `CancellationToken` would take one lock that all threads share for each of these steps.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

use super::per_worker::PerWorker;

/// Clones refer to the same signal.
#[derive(Clone, Debug, Default)]
pub(super) struct StopSignal(Arc<State>);

#[derive(Debug, Default)]
struct State {
    is_set: AtomicBool,
    waiters: PerWorker<Notify>,
}

impl StopSignal {
    pub(super) fn set(&self) {
        self.0.is_set.store(true, Ordering::SeqCst);
        self.0.waiters.all().for_each(Notify::notify_waiters);
    }

    pub(super) fn is_set(&self) -> bool {
        self.0.is_set.load(Ordering::SeqCst)
    }

    pub(super) async fn wait(&self) {
        // Registering for the notification before the check avoids a missed wake-up.
        let notified = self.0.waiters.own().notified();
        if !self.is_set() {
            notified.await;
        }
    }

    /// Runs `work` until the signal is set; `None` if that has cancelled it.
    pub(super) async fn run_until_set<F: Future>(&self, work: F) -> Option<F::Output> {
        if self.is_set() {
            return None;
        }
        tokio::select! {
            biased;
            output = work => Some(output),
            () = self.wait() => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::testkit::on_worker;

    #[test]
    fn the_waiters_of_all_threads_see_the_signal() {
        let signal = StopSignal::default();
        let mut here = signal.wait().boxed();
        let mut there = signal.wait().boxed();
        assert_eq!((&mut here).now_or_never(), None);
        assert_eq!(on_worker(0, || (&mut there).now_or_never()), None);
        signal.set();
        for waiter in [here, there, signal.wait().boxed()] {
            assert_eq!(waiter.now_or_never(), Some(()));
        }
        assert_eq!(signal.run_until_set(async {}).now_or_never(), Some(None));
    }
}
