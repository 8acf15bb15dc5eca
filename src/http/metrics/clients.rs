//! The metrics that clients have pushed, and the broker's own metrics about these clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use super::busiest::{Candidate, Ranking};
use super::exposition::{Exposition, LabelValue};
use super::table::{Kind, Metric};
use crate::api::state::client_metrics::{ClientMetrics, InstanceSeries};
use crate::base::Uuid;
use crate::protocol::otlp::MetricKind;
use crate::security::client_traffic::ConnectedClients;

/// The recent traffic of clients, by user and instance id.
pub(super) type InstanceRanking = Ranking<(Arc<str>, Uuid)>;

/// Writes the series of at most `cap` clients: the busiest, and of equally busy ones the oldest.
pub(super) fn collect(
    out: &mut Exposition,
    (pushed, connected): (&ClientMetrics, &Arc<ConnectedClients>),
    ranking: &mut InstanceRanking,
    (now, cap): (Instant, usize),
) {
    let report = pushed.report();
    out.set(Metric::ClientInstances, report.instances);
    out.set(Metric::UnknownSubscriptions, report.unknown_subscriptions);
    out.set(Metric::DroppedClientValues, report.dropped_values);
    out.omit("client_instances", report.series.len().saturating_sub(cap));
    let listed = ranking.choose(now, cap, report.series, |instance| {
        // Only one connection of a client names its instance, so the traffic is that of its id.
        let traffic = connected.connect(&instance.user, &instance.client.id);
        let bytes = [&traffic.bytes_in, &traffic.bytes_out];
        let age = now.saturating_duration_since(instance.began);
        Candidate {
            key: (instance.user.clone(), instance.client.instance_id),
            traffic: bytes.iter().map(|it| it.load(Ordering::Relaxed)).sum(),
            precedence: (false, age.as_millis().try_into().unwrap_or(u64::MAX)),
            is_troubled: false,
        }
    });
    for instance in &listed {
        write_series(out, instance);
    }
}

fn write_series(out: &mut Exposition, instance: &InstanceSeries) {
    let mut labels = String::new();
    for (name, value) in instance.labels() {
        LabelValue::from(&*value).append_as(name, &mut labels);
    }
    let of_client = labels.len();
    for series in &*instance.series {
        labels.truncate(of_client);
        for (name, value) in series.labels() {
            LabelValue::from(value).append_as(name, &mut labels);
        }
        let kind = match series.kind() {
            MetricKind::Counter => Kind::Counter,
            MetricKind::Gauge => Kind::Gauge,
        };
        out.add_pushed(&series.name, kind, &labels, series.value);
    }
}

#[cfg(test)]
mod tests {
    use crate::api::state::client_metrics::series::NAME_PREFIX;
    use crate::http::metrics::table::METRICS;

    #[test]
    fn no_metric_of_the_broker_has_the_prefix_of_clients() {
        for metric in METRICS {
            assert!(!metric.name.starts_with(NAME_PREFIX), "{}", metric.name);
        }
    }
}
