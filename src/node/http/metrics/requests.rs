//! The metrics of requests, clients, listeners and the threads that serve them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::busiest::{Candidate, Precedence, Ranking};
use super::exposition::{Exposition, LabelValue, Sample};
use super::recent::Readings;
use super::table::Metric;
use barnabas_api_common::stats::RequestStats;
use barnabas_authentication::tls::TlsListeners;
use barnabas_net::stats::ListenerStats;
use barnabas_os::clock;
use barnabas_os::workers::WorkerPool;
use barnabas_protocol::error::ErrorCode;
use barnabas_security::client_traffic::ClientName;

pub(super) fn collect_requests(out: &mut Exposition, stats: &RequestStats) {
    let mut errors = BTreeMap::<_, u64>::new();
    for (name, counts) in stats.counts() {
        let request = LabelValue::from(name);
        let samples = [
            (Metric::Requests, counts.requests().value()),
            (Metric::RequestBytes, counts.bytes_in.value()),
            (Metric::ResponseBytes, counts.bytes_out.value()),
            (Metric::ThrottledRequests, counts.throttled.value()),
            (Metric::ThrottleTime, counts.throttle_ms.value() / 1000.0),
        ];
        out.add_all(&[&request], &samples);
        for (phase, times) in counts.phases() {
            out.add_histogram(Metric::RequestDuration, &[&request, &phase.into()], &times);
        }
        // Kafka counts errors by API, so it does not split those of Fetch.
        let api = name
            .trim_end_matches("Consumer")
            .trim_end_matches("Follower");
        let successes = (ErrorCode::None.name(), counts.requests() - counts.failed);
        for (error, count) in [successes].into_iter().chain(counts.errors) {
            *errors.entry([api, error]).or_default() += count;
        }
    }
    for (labels, count) in errors {
        out.add(
            Metric::RequestErrors,
            &labels.map(LabelValue::from).each_ref(),
            count,
        );
    }
}

pub(super) fn collect_clients(
    out: &mut Exposition,
    stats: &RequestStats,
    ranking: &mut Ranking<ClientName>,
    (now, cap): (Instant, usize),
) {
    let mut clients = stats.clients.all();
    clients.sort_by(|a, b| a.name.cmp(&b.name));
    out.omit("clients", clients.len().saturating_sub(cap));
    let listed = ranking.choose(now, cap, clients, |client| Candidate {
        key: client.name.clone(),
        traffic: read(&client.bytes_in) + read(&client.bytes_out),
        precedence: Precedence::default(),
        is_troubled: read(&client.throttle_ms) > 0,
    });
    for client in listed {
        let ClientName { user, client_id } = &client.name;
        let samples = [
            (Metric::ClientBytesIn, read(&client.bytes_in).value()),
            (Metric::ClientBytesOut, read(&client.bytes_out).value()),
            (
                Metric::ClientThrottleTime,
                read(&client.throttle_ms).value() / 1000.0,
            ),
        ];
        out.add_all(
            &[&LabelValue::from(&**user), &LabelValue::from(&**client_id)],
            &samples,
        );
    }
}

pub(super) fn collect_listener(out: &mut Exposition, stats: &ListenerStats) {
    let listener = LabelValue::from(&*stats.name);
    let counters = [
        (Metric::NewConnections, &stats.accepted),
        (Metric::RejectedConnections, &stats.rejected),
        (Metric::Logins, &stats.logins),
        (Metric::FailedLogins, &stats.failed_logins),
        (Metric::RenewedLogins, &stats.renewed_logins),
        (Metric::FailedRenewals, &stats.failed_renewals),
    ];
    out.add_all(
        &[&listener],
        &counters.map(|(metric, it)| (metric, read(it).value())),
    );
    out.add(Metric::Connections, &[&listener], stats.open_connections());
    let delayed = stats.delayed_writes.lock().clone();
    out.add_histogram(Metric::DelayedWrites, &[&listener], &delayed);
    if let Some(keys) = stats.token_keys.get().map(|it| *it.lock()) {
        out.add(Metric::TokenKeys, &[&listener], keys.usable_keys);
        out.add(Metric::TokenKeyFailures, &[&listener], keys.failures);
        if let Some(age) = keys.read_at.map(|it| clock::now() - it) {
            out.add(Metric::TokenKeysAge, &[&listener], age.as_secs_f64());
        }
    }
}

pub(super) fn collect_certificates(out: &mut Exposition, tls: &TlsListeners) {
    for (listener, certificates) in tls.expiries() {
        for it in certificates {
            let labels = [listener.as_str(), it.store, &it.subject].map(LabelValue::from);
            out.add(Metric::CertificateExpiry, &labels.each_ref(), it.expires_at);
        }
    }
    for (listener, store, is_refused) in tls.refusals() {
        let store = store.to_string();
        let labels = [listener.as_str(), &store].map(LabelValue::from);
        out.add(
            Metric::StoreRefused,
            &labels.each_ref(),
            i64::from(is_refused),
        );
    }
}

pub(super) fn collect_threads(
    out: &mut Exposition,
    workers: &WorkerPool,
    readings: &mut Readings<Duration>,
    now: Instant,
) {
    let times: Vec<_> = workers.busy_times().collect();
    let mean_busy = times.iter().sum::<Duration>().div_f64(times.len().value());
    let (earlier, period) = readings.add(now, mean_busy);
    let idle = 1.0 - mean_busy.saturating_sub(earlier).div_duration_f64(period);
    out.set(Metric::NetworkIdle, idle.max(0.0));
    out.set(Metric::HandlerIdle, idle.max(0.0));
}

fn read(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}
