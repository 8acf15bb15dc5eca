//! The metrics that clients have pushed (KIP-714), and the broker's own metrics about these
//! clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use super::busiest::{Candidate, Precedence, Ranking};
use super::exposition::{Exposition, LabelValue};
use super::table::{Kind, Metric};
use barnabas_api_common::state::client_metrics::{ClientMetrics, InstanceSeries};
use barnabas_protocol::otlp::MetricKind;
use barnabas_security::client_traffic::{ClientName, ConnectedClients};

/// The most text that the series of clients add to a scrape.
const WRITTEN_BYTES_MAX: usize = 8 << 20;
/// The text of a series without the labels of its client is at most this many times its memory: the
/// lines HELP and TYPE repeat the name, and an escape doubles a byte of a label.
const WRITTEN_FACTOR_MAX: usize = 3;

/// The recent traffic of the users and client ids that have series.
pub(super) type InstanceRanking = Ranking<ClientName>;

/// Writes the series of at most `cap` clients. Users take turns, and so do the client ids of a user.
/// In each round the busiest client ids come first, and then the oldest clients.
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
    let mut instances = report.series;
    let busiest = busiest_names(&instances, connected, ranking, (now, cap));
    instances.sort_by_cached_key(|it| (!busiest.contains(&name_of(it)), it.began));
    let users = group_by(instances, |it| it.user.clone()).into_iter();
    let users = users.map(|of_user| in_turns(group_by(of_user, |it| it.client.id.clone())));
    let instances = in_turns(users);

    let mut listed = 0;
    let mut bytes_left = WRITTEN_BYTES_MAX;
    for instance in &instances {
        if listed == cap {
            break;
        }
        if let Some(bytes) = write_series(out, instance, bytes_left) {
            listed += 1;
            bytes_left = bytes_left.saturating_sub(bytes);
        }
    }
    out.omit("client_instances", instances.len() - listed);
}

fn name_of(instance: &InstanceSeries) -> ClientName {
    ClientName {
        user: instance.user.clone(),
        client_id: instance.client.id.clone(),
    }
}

/// The at most `cap` pairs of user and client id with the most recent traffic. Only one connection
/// of a client names its instance, so traffic is known only by user and client id.
fn busiest_names(
    instances: &[InstanceSeries],
    connected: &Arc<ConnectedClients>,
    ranking: &mut InstanceRanking,
    (now, cap): (Instant, usize),
) -> BTreeSet<ClientName> {
    let names = group_by(instances, |it| name_of(it));
    let busiest = ranking.choose(now, cap, names, |of_name| {
        let key = name_of(of_name[0]);
        let traffic = connected.connect(&key.user, &key.client_id);
        let bytes = [&traffic.bytes_in, &traffic.bytes_out];
        let began = of_name.iter().map(|it| it.began).fold(now, Instant::min);
        let age = now - began;
        Candidate {
            key,
            traffic: bytes.iter().map(|it| it.load(Ordering::Relaxed)).sum(),
            precedence: Precedence::by_weight(age.as_millis().try_into().unwrap_or(u64::MAX)),
            is_troubled: false,
        }
    });
    busiest.iter().map(|of_name| name_of(of_name[0])).collect()
}

/// The items of each key. The groups have the order of their first items.
fn group_by<T, K: Ord>(items: impl IntoIterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<Vec<T>> {
    let mut groups = Vec::new();
    let mut positions = BTreeMap::new();
    for item in items {
        let position = *positions.entry(key(&item)).or_insert(groups.len());
        if position == groups.len() {
            groups.push(Vec::new());
        }
        groups[position].push(item);
    }
    groups
}

/// The first item of each group, then the second of each, and so on.
fn in_turns<T>(groups: impl IntoIterator<Item = Vec<T>>) -> Vec<T> {
    let items = groups.into_iter().flat_map(|it| it.into_iter().enumerate());
    let mut items: Vec<_> = items.collect();
    items.sort_by_key(|(round, _)| *round);
    items.into_iter().map(|(_, item)| item).collect()
}

/// Writes the series of one client instance, and returns their size. Writes nothing if that might
/// exceed `bytes_max`.
fn write_series(
    out: &mut Exposition,
    instance: &InstanceSeries,
    bytes_max: usize,
) -> Option<usize> {
    let mut labels = String::new();
    for (name, value) in instance.labels() {
        LabelValue::from(&*value).append_as(name, &mut labels);
    }
    let of_client = labels.len();
    let bounds = instance.series.iter();
    let bounds = bounds.map(|it| of_client + WRITTEN_FACTOR_MAX * it.bytes());
    if bounds.sum::<usize>() > bytes_max {
        return None;
    }
    let mut bytes = 0;
    for series in &*instance.series {
        labels.truncate(of_client);
        for (name, value) in series.labels() {
            LabelValue::from(value).append_as(name, &mut labels);
        }
        let kind = match series.kind() {
            MetricKind::Counter => Kind::Counter,
            MetricKind::Gauge => Kind::Gauge,
        };
        bytes += out.add_pushed(&series.name, kind, &labels, series.value);
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::{group_by, in_turns};
    use crate::metrics::table::METRICS;
    use barnabas_api_common::state::client_metrics::series::NAME_PREFIX;

    #[test]
    fn groups_take_turns_in_the_order_of_their_first_items() {
        let groups = group_by(["b1", "b2", "b3", "a1", "c1", "a2"], |it| it.as_bytes()[0]);
        assert_eq!(in_turns(groups), ["b1", "a1", "c1", "b2", "a2", "b3"]);
    }

    #[test]
    fn no_metric_of_the_broker_has_the_prefix_of_clients() {
        for metric in METRICS {
            assert!(!metric.name.starts_with(NAME_PREFIX), "{}", metric.name);
        }
    }
}
