//! The bytes that throttled replicas may transfer: a token bucket that peers use in rounds.
//!
//! A round begins whenever the bucket has no debt. Each peer gets one portion in a round, so a
//! quick peer cannot starve a slow one. Portions are small, because the records of replicas in sync
//! travel in the same responses.
//!
//! Kafka compares the mean of a window with the limit, and then allows a whole fetch of any size.
//! Here the window bounds what is carried over: unused time for one sample, and the excess of
//! replicas in sync for all samples.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use barnabas_base::NodeId;
use barnabas_base::rate::{Limit, Rate, Window};

/// The portions of a round take this long at the rate of the limit.
const ROUND: Duration = Duration::from_millis(50);

/// The resolution of timers. A shorter wait would end before the debt is repaid.
const WAIT_MIN: Duration = Duration::from_millis(1);

/// The value of a limit that is not set.
const UNLIMITED: i64 = i64::MAX;

/// The other broker of a fetch, and the number of the follower's fetcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    pub broker: NodeId,
    pub fetcher: u32,
}

/// What a peer may transfer for its replicas that are out of sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// This many bytes, or one batch if that is larger.
    Bytes(usize),
    /// Nothing for this long, unless the limit changes.
    Wait(Duration),
}

/// The record bytes of throttled replicas in one response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transfer {
    /// The bytes that needed a grant.
    pub granted: usize,
    pub in_sync: usize,
}

impl Transfer {
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }
}

/// The token bucket of one replication quota.
#[derive(Debug)]
pub(super) struct Budget {
    window: Window,
    bytes_per_second: i64,
    /// Credit if positive and debt if negative, as of `updated`.
    balance: f64,
    updated: Option<Instant>,
    /// When a peer last asked for a grant.
    last_demand: Option<Instant>,
    /// The peers that have had their portion in this round.
    served: BTreeSet<Peer>,
    /// The number of peers in the previous round.
    peers: usize,
    traffic: Rate,
}

#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    reason = "a rate needs no last bits, and the casts saturate"
)]
impl Budget {
    pub(super) fn new(window: Window) -> Self {
        Self {
            window,
            bytes_per_second: UNLIMITED,
            balance: 0.0,
            updated: None,
            last_demand: None,
            served: BTreeSet::new(),
            peers: 1,
            traffic: Rate::default(),
        }
    }

    /// Adds what the limit has allowed until `now`. A new limit starts without debt or credit.
    pub(super) fn advance(&mut self, bytes_per_second: i64, now: Instant) {
        // Threads read the clock before they lock the budget, so `now` may precede `updated`.
        let since = self.updated.unwrap_or(now);
        self.updated = Some(since.max(now));
        if std::mem::replace(&mut self.bytes_per_second, bytes_per_second) != bytes_per_second {
            self.balance = 0.0;
            self.last_demand = None;
            self.served.clear();
            return;
        }

        // While a reassignment is running, unused time is saved as credit, which makes up for slow
        // responses. Without recent demand there is no credit, or the next reassignment would begin
        // faster than the limit.
        let is_in_use = |at: Instant| now.duration_since(at) < self.window.whole;
        let credit_max = if self.last_demand.is_some_and(is_in_use) {
            self.limit().amount_in(self.window.sample)
        } else {
            0.0
        };
        let earned = self.limit().amount_in(now.duration_since(since));
        self.balance = (self.balance + earned).min(credit_max);
    }

    /// Returns the portion of a peer in this round, or how long it must wait if it has had one.
    /// Nothing is charged before `record`.
    pub(super) fn grant(&mut self, peer: Peer, now: Instant) -> Grant {
        if self.bytes_per_second == UNLIMITED {
            return Grant::Bytes(usize::MAX);
        }
        self.last_demand = Some(now);
        if self.balance >= 0.0 && !self.served.is_empty() {
            // The debt is repaid, so a new round begins. Its bytes are divided by the number of
            // peers in the last round, as an estimate of how many will ask.
            self.peers = std::mem::take(&mut self.served).len();
        }
        if self.served.contains(&peer) {
            return Grant::Wait(self.limit().time_for(-self.balance).max(WAIT_MIN));
        }
        let round = self.limit().amount_in(ROUND) + self.balance.max(0.0);
        Grant::Bytes((round as usize / self.peers).max(1))
    }

    /// Charges the bytes of a response to the bucket, and marks the peer as served in this round if
    /// it has used its grant.
    pub(super) fn record(&mut self, peer: Peer, transfer: Transfer, now: Instant) {
        let granted = transfer.granted as f64;
        let in_sync = transfer.in_sync as f64;
        let unlimited = Limit::with_short_delays(UNLIMITED as f64, self.window);
        self.traffic.record(now, granted + in_sync, unlimited);
        if self.bytes_per_second == UNLIMITED {
            return;
        }

        // Replicas in sync are never delayed, so they can exceed the limit for any length of time.
        // The debt from their bytes is capped at one window, or the others could wait for hours
        // afterwards. Granted bytes always count in full.
        let floor = -self.limit().amount_in(self.window.whole);
        self.balance = (self.balance - in_sync).max(floor.min(self.balance)) - granted;
        if transfer.granted > 0 {
            self.served.insert(peer);
        }
    }

    pub(super) fn measured_rate(&mut self, now: Instant) -> f64 {
        self.traffic.per_second(now)
    }

    fn limit(&self) -> Limit {
        Limit::with_short_delays(self.bytes_per_second as f64, self.window)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::clock;

    const SECOND: Duration = Duration::from_secs(1);

    struct Story {
        budget: Budget,
        limit: i64,
        now: Instant,
    }

    fn with_bytes_per_second(limit: i64) -> Story {
        Story {
            budget: Budget::new(Window::new(11, 1)),
            limit,
            now: clock::now(),
        }
    }

    fn peer(id: i32) -> Peer {
        Peer {
            broker: NodeId(id),
            fetcher: 0,
        }
    }

    fn granted(bytes: usize) -> Transfer {
        Transfer {
            granted: bytes,
            in_sync: 0,
        }
    }

    fn in_sync(bytes: usize) -> Transfer {
        Transfer {
            granted: 0,
            in_sync: bytes,
        }
    }

    /// Peers that copy as much as they may.
    struct Peers<const N: usize> {
        /// How often each of them asks for a grant.
        intervals_ms: [usize; N],
        /// A peer transfers at least one batch, however small its grant is.
        batch_bytes: usize,
    }

    impl Story {
        fn asks(&mut self, id: i32) -> Grant {
            self.budget.advance(self.limit, self.now);
            self.budget.grant(peer(id), self.now)
        }

        fn transfers(&mut self, id: i32, transfer: Transfer) {
            self.budget.advance(self.limit, self.now);

            self.budget.record(peer(id), transfer, self.now);
        }

        /// Lets the peers take all that they are granted, and returns the kilobytes of each.
        fn kilobytes_in_20_seconds<const N: usize>(&mut self, peers: Peers<N>) -> [usize; N] {
            let Peers {
                intervals_ms,
                batch_bytes,
            } = peers;
            let mut copied = [0; N];
            for ms in 0..20_000 {
                for (id, (interval, sum)) in (0..).zip(intervals_ms.iter().zip(&mut copied)) {
                    if ms % interval == 0
                        && let Grant::Bytes(bytes) = self.asks(id)
                    {
                        self.transfers(id, granted(bytes.max(batch_bytes)));
                        *sum += bytes.max(batch_bytes);
                    }
                }
                self.now += SECOND / 1000;
            }
            copied.map(|bytes| bytes / 1000)
        }
    }

    #[test]
    fn the_limit_holds_from_the_first_byte_for_batches_of_any_size() {
        for batch in [1, 20_000, 100_000] {
            let peers = Peers {
                intervals_ms: [1],
                batch_bytes: batch,
            };
            let [copied] = with_bytes_per_second(100_000).kilobytes_in_20_seconds(peers);
            assert!((1990..=2010).contains(&copied), "{batch}: {copied}");
        }
    }

    #[test]
    fn slow_responses_do_not_lower_the_rate() {
        let peers = Peers {
            intervals_ms: [500],
            batch_bytes: 1,
        };
        let [copied] = with_bytes_per_second(100_000).kilobytes_in_20_seconds(peers);
        assert!((1945..=2000).contains(&copied), "{copied}");
    }

    #[test]
    fn a_quick_peer_does_not_starve_slower_ones() {
        let peers = Peers {
            intervals_ms: [1, 7, 13],
            batch_bytes: 1,
        };
        let copied = with_bytes_per_second(90_000).kilobytes_in_20_seconds(peers);
        assert!(
            copied.iter().all(|it| (570..=630).contains(it)),
            "{copied:?}"
        );
    }

    #[test]
    fn credit_is_limited_to_a_sample_and_ends_with_the_window() {
        let mut story = with_bytes_per_second(1000);
        assert_eq!(story.asks(1), Grant::Bytes(50));
        story.now += 10 * SECOND;
        assert_eq!(story.asks(1), Grant::Bytes(1050));
        story.now += 11 * SECOND;
        assert_eq!(story.asks(1), Grant::Bytes(50));
    }

    #[test]
    fn a_changed_or_removed_limit_ends_any_debt() {
        for (limit, bytes) in [(1, 1), (2000, 100), (UNLIMITED, usize::MAX)] {
            let mut story = with_bytes_per_second(2);
            story.transfers(1, granted(1_000_000));
            assert_eq!(story.asks(1), Grant::Wait(500_000 * SECOND));
            story.limit = limit;
            assert_eq!(story.asks(1), Grant::Bytes(bytes));
        }
    }

    #[test]
    fn replicas_in_sync_use_the_limit_but_leave_a_debt_of_at_most_a_window() {
        let mut story = with_bytes_per_second(1000);
        story.transfers(
            1,
            Transfer {
                granted: 1000,
                in_sync: 2000,
            },
        );
        assert_eq!(story.asks(1), Grant::Wait(3 * SECOND));
        story.transfers(2, in_sync(1_000_000));
        assert_eq!(story.asks(1), Grant::Wait(11 * SECOND));
        story.transfers(1, granted(9000));
        story.transfers(2, in_sync(1));
        assert_eq!(story.asks(1), Grant::Wait(20 * SECOND));
    }

    #[test]
    fn a_limit_of_zero_stops_a_peer_after_one_batch() {
        let mut story = with_bytes_per_second(0);
        assert_eq!(story.asks(1), Grant::Bytes(1));
        story.transfers(1, granted(70));
        story.now += 3600 * SECOND;
        assert!(matches!(story.asks(1), Grant::Wait(wait) if wait > 3600 * SECOND));
    }

    #[test]
    fn traffic_is_measured_without_a_limit_too() {
        let mut story = with_bytes_per_second(UNLIMITED);
        for _ in 0..30 {
            story.transfers(
                1,
                Transfer {
                    granted: 300,
                    in_sync: 200,
                },
            );
            story.now += SECOND;
        }
        assert_eq!(story.budget.measured_rate(story.now), 500.0);
        assert_eq!(story.budget.measured_rate(story.now + 11 * SECOND), 0.0);
    }
}
