//! The quota for created and deleted partitions (KIP-599).
//!
//! Each partition takes a token from a bucket. A full bucket has the tokens that the rate allows in
//! one whole quota window. A topic may take more tokens than are left. Until the bucket has
//! refilled to zero, a strict quota refuses further topics, and a permissive one only delays the
//! client.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::table::{Key, Table, Usage};
use barnabas_base::rate::Limit;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// The quota of one request. Its copies share the delay. The default one has no limit.
#[derive(Clone, Debug, Default)]
pub struct MutationQuota(Option<Arc<Limited>>);

#[derive(Debug)]
struct Limited {
    buckets: Arc<Table<TokenBucket>>,
    key: Key,
    limit: Limit,
    is_strict: bool,
    throttled_until: Mutex<Option<Instant>>,
}

impl MutationQuota {
    pub(super) fn new(
        buckets: Arc<Table<TokenBucket>>,
        key: Key,
        limit: Limit,
        is_strict: bool,
    ) -> Self {
        Self(Some(Arc::new(Limited {
            buckets,
            key,
            limit,
            is_strict,
            throttled_until: Mutex::default(),
        })))
    }

    /// Counts the partitions of one topic, or refuses them.
    pub fn take(&self, now: Instant, partitions: usize) -> Result<(), Refusal> {
        let Some(quota) = &self.0 else {
            return Ok(());
        };
        let (is_refused, delay) = quota.buckets.with(quota.key, now, |bucket| {
            bucket.refill(now);
            bucket.set_limit(quota.limit);
            let is_refused = quota.is_strict && bucket.tokens() < 0.0;
            if !is_refused {
                bucket.taken += partitions as f64;
            }
            (is_refused, quota.limit.time_for(-bucket.tokens()))
        });
        if is_refused || !quota.is_strict {
            *quota.throttled_until.lock() = Some(now + delay);
        }
        if is_refused {
            Err(ErrorCode::ThrottlingQuotaExceeded.into())
        } else {
            Ok(())
        }
    }

    /// The rest of the time for which the client of the request is throttled.
    pub fn delay(&self, now: Instant) -> Duration {
        let until = self.0.as_ref().and_then(|it| *it.throttled_until.lock());
        until.map_or(Duration::ZERO, |until| until.duration_since(now))
    }
}

#[derive(Debug, Default)]
pub(super) struct TokenBucket {
    limit: Limit,
    /// The tokens that are missing from a full bucket, and when that was computed.
    taken: f64,
    refilled: Option<Instant>,
}

impl TokenBucket {
    /// The tokens that are left; negative while the client is in debt.
    fn tokens(&self) -> f64 {
        self.limit.amount_in(self.limit.window.whole) - self.taken
    }

    fn refill(&mut self, now: Instant) {
        let since = self.refilled.unwrap_or(now);
        self.taken = (self.taken - self.limit.amount_in(now.duration_since(since))).max(0.0);
        self.refilled = Some(since.max(now));
    }

    /// Changes the limit. If the bucket becomes smaller, it keeps the tokens that fit into it, so a
    /// lower limit causes no debt.
    fn set_limit(&mut self, limit: Limit) {
        let shrinkage =
            self.limit.amount_in(limit.window.whole) - limit.amount_in(limit.window.whole);
        self.taken = (self.taken - shrinkage.max(0.0)).max(0.0);
        self.limit = limit;
    }
}

impl Usage for TokenBucket {
    fn used(&mut self, now: Instant) -> Duration {
        self.refill(now);
        self.limit.time_for(self.taken)
    }
}
