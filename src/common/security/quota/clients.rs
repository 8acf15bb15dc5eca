//! Tracks how much of their quotas the clients of a broker or a controller have used
//! (ClientQuotaManager).

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::limits::{ByKind, ClientLimits, QuotaKind};
use super::mutations::{MutationQuota, TokenBucket};
use super::table::{Key, Table};
use barnabas_base::rate::{Limit, Rate, Window};
use barnabas_config::BrokerConfig;

/// The longest time for which a connection pauses, and for which bytes over the quota still count
/// after they have left the window. It equals the default `connections.max.idle.ms`, after which
/// Kafka closes a paused connection.
pub const THROTTLING_MAX: Duration = Duration::from_secs(600);

/// The rates of all clients.
#[derive(Debug)]
pub struct ClientRates {
    window: Window,
    mutation_window: Window,
    /// The measured rates of bytes and request time.
    pub(super) rates: Table<Rate>,
    /// The token buckets for created and deleted partitions.
    pub(super) buckets: Arc<Table<TokenBucket>>,
}

impl ClientRates {
    pub fn new(config: &BrokerConfig) -> Arc<Self> {
        Arc::new(Self {
            window: Window::new(config.quota_window_num, config.quota_window_size_seconds),
            mutation_window: Window::new(
                config.controller_quota_window_num,
                config.controller_quota_window_size_seconds,
            ),
            rates: Table::default(),
            buckets: Arc::default(),
        })
    }

    /// Returns the quotas of a client; `None` if it has none.
    pub fn quotas_of(
        self: &Arc<Self>,
        limits: &ClientLimits,
        user: &str,
        client_id: &str,
    ) -> Option<ClientQuotas> {
        let found = limits.find(user, client_id);
        let quotas = QuotaKind::ALL.map(|kind| {
            let limit = found[kind as usize]?;
            let key = self.rates.key((kind, limit.user, limit.client_id));
            Some((key, limit.value))
        });
        quotas.iter().any(Option::is_some).then(|| ClientQuotas {
            all: self.clone(),
            quotas,
        })
    }
}

/// The quotas of one client. A method for a quota that the client does not have returns no delay.
#[derive(Debug)]
pub struct ClientQuotas {
    all: Arc<ClientRates>,
    /// For each kind of quota, the key of the client's rate in its table, and the configured value.
    quotas: ByKind<(Key, f64)>,
}

impl ClientQuotas {
    pub fn limits_request_time(&self) -> bool {
        self.quotas[QuotaKind::RequestTime as usize].is_some()
    }

    /// Counts the bytes of a Produce request, and returns the delay of its client.
    pub fn record_produced(&self, now: Instant, bytes: usize) -> Duration {
        self.with_rate(QuotaKind::Produce, now, |rate, limit| {
            rate.record(now, bytes as f64, limit)
        })
    }

    /// Returns the delay of a client that must not get `bytes` of records now; zero if it may.
    ///
    /// A client gets records unless it is over its quota already. Kafka also refuses the records
    /// that would exceed it, and so never sends a batch that is larger than a whole window.
    pub fn fetch_delay(&self, now: Instant, bytes: usize) -> Duration {
        self.with_rate(QuotaKind::Fetch, now, |rate, limit| {
            rate.delay_before(now, bytes as f64, limit)
        })
    }

    /// Counts the bytes of a Fetch response.
    pub fn record_fetched(&self, now: Instant, bytes: usize) {
        self.with_rate(QuotaKind::Fetch, now, |rate, limit| {
            rate.record(now, bytes as f64, limit)
        });
    }

    /// The most bytes of records in one Fetch response: those of a whole window.
    pub fn fetch_bytes_max(&self) -> f64 {
        let limit = self.limit(QuotaKind::Fetch).map(|(_, limit)| limit);
        limit.map_or(f64::INFINITY, |limit| limit.amount_in(limit.window.span))
    }

    /// Counts the time for which a request has used a thread, and returns the delay of its client.
    /// That is at most one sample, so that a stall of the node does not hold a client up for long.
    pub fn record_time(&self, now: Instant, time: Duration) -> Duration {
        self.with_rate(QuotaKind::RequestTime, now, |rate, limit| {
            let delay = rate.record(now, time.as_secs_f64(), limit);
            delay.min(limit.window.sample)
        })
    }

    /// The quota for the partitions that one request creates or deletes. A strict quota refuses
    /// topics while it is exceeded; otherwise the client is only delayed.
    pub fn mutation_quota(&self, is_strict: bool) -> MutationQuota {
        let Some((key, limit)) = self.limit(QuotaKind::Mutations) else {
            return MutationQuota::default();
        };
        MutationQuota::new(self.all.buckets.clone(), key, limit, is_strict)
    }

    fn limit(&self, kind: QuotaKind) -> Option<(Key, Limit)> {
        let (key, value) = self.quotas[kind as usize]?;
        let limit = match kind {
            QuotaKind::Produce | QuotaKind::Fetch => Limit {
                per_second: value,
                window: self.all.window,
                debt_max: THROTTLING_MAX,
            },
            // The configured value is a percentage of one thread's time.
            QuotaKind::RequestTime => Limit::with_short_delays(value / 100.0, self.all.window),
            QuotaKind::Mutations => Limit {
                per_second: value,
                window: self.all.mutation_window,
                debt_max: Duration::MAX,
            },
        };
        Some((key, limit))
    }

    /// Calls `call` with the client's rate and limit of this kind. Without such a quota, it returns
    /// no delay.
    fn with_rate(
        &self,
        kind: QuotaKind,
        now: Instant,
        call: impl FnOnce(&mut Rate, Limit) -> Duration,
    ) -> Duration {
        self.limit(kind).map_or(Duration::ZERO, |(key, limit)| {
            self.all.rates.with(key, now, |rate| call(rate, limit))
        })
    }
}
