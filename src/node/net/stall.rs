//! Decides when a client has stalled: its connection holds memory that others wait for, and only the
//! client can end that, by sending the rest of a frame or by reading a response.
//!
//! Time counts only while the connection waits for its client and somebody waits for memory.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::CloseConnection;
use super::memory_account::MemoryAccount;
use barnabas_os::clock;

const TICK: Duration = Duration::from_secs(1);
/// A client has stalled after this many ticks in a row without any transfer.
const SILENT_TICKS_MAX: u8 = 10;
/// A client has also stalled if one frame or write takes this many ticks in total. Clients give up
/// after 30 s by default (`request.timeout.ms`).
const TICKS_MAX: u8 = 40;

/// Measures how long one frame or one write has kept others waiting for memory.
#[derive(Debug, Default)]
pub(super) struct StallWatch {
    tick_ends_at: Option<Instant>,
    ticks: u8,
    silent_ticks: u8,
}

impl StallWatch {
    /// Returns when the client has stalled. `has_progressed` is set for each transfer. The caller
    /// may cancel this for a transfer, and call it again. `waits_for_client` returns false while
    /// the delay is this node's own, such as a disk read.
    pub(super) async fn wait(
        &mut self,
        account: &MemoryAccount,
        has_progressed: &AtomicBool,
        waits_for_client: impl Fn() -> bool,
    ) {
        while self.silent_ticks < SILENT_TICKS_MAX && self.ticks < TICKS_MAX {
            let end = *self.tick_ends_at.get_or_insert_with(|| clock::now() + TICK);
            clock::sleep_at_most_until(end).await;
            self.tick_ends_at = None;
            if has_progressed.swap(false, Ordering::Relaxed) {
                self.silent_ticks = 0;
            }
            if !account.is_short() {
                account.wait_until_short().await;
            } else if waits_for_client() {
                self.ticks += 1;
                self.silent_ticks += 1;
            }
        }
    }
}

/// Counts a stalled connection, and returns why it is closed.
pub(super) fn close_stalled(
    account: &MemoryAccount,
    bytes: usize,
    purpose: &str,
) -> CloseConnection {
    account.closed.fetch_add(1, Ordering::Relaxed);
    CloseConnection::new(format!(
        "its client has stalled while it keeps {bytes} bytes for {purpose}, which others need (node.memory.bytes)"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory_account::{Holder, Purpose};
    use barnabas_security::principal::Principal;
    use barnabas_security::session::{ListenerKind, Session};

    /// The seconds until a client stalls that makes progress at this interval. Others wait from second 100 on.
    async fn seconds_until_stall(interval: Duration) -> u64 {
        let account = MemoryAccount::new(1 << 40);
        let has_progressed = AtomicBool::new(false);
        let session = Session::without_connection("L", ListenerKind::Broker, Principal::ANONYMOUS);
        let began = clock::now();
        let mut watch = StallWatch::default();
        let client = async {
            while clock::timeout(interval, watch.wait(&account, &has_progressed, || true))
                .await
                .is_err()
            {
                has_progressed.store(true, Ordering::Relaxed);
            }
        };
        let other = async {
            clock::sleep(100 * TICK).await;
            let mut reservation = account.reservation(Holder::NODES);
            reservation
                .grow(1 << 40, &session, || Purpose::WriteToSlowDisk)
                .await;
        };
        tokio::select! {
            () = client => (clock::now() - began).as_secs(),
            () = other => 0,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_stalls_only_while_others_wait_and_later_if_it_makes_progress() {
        assert_eq!(seconds_until_stall(1000 * TICK).await, 110);
        for interval in [TICK / 7, 5 * TICK] {
            let seconds = seconds_until_stall(interval).await;
            assert!((139..=141).contains(&seconds), "{seconds}");
        }
    }
}
