//! The clients that have asked for their subscription, with their latest series. The checks of
//! their requests, and the order of these checks, are those of Kafka's ClientMetricsManager.
//!
//! An instance is one client instance id of KIP-714, and a series is one metric value with its
//! labels, as Prometheus scrapes it.
//!
//! | event | effect on the instance |
//! |---|---|
//! | a request with an unknown id | It begins, and belongs to the user of the request. |
//! | any subscription changes | It is no longer throttled. Its series end if other metrics are asked of it. |
//! | a terminating push | Its series end, and its next push is refused. |
//! | the end of the connection of its last request | It ends. |
//! | no request for three intervals and at least a minute | It ends. |
//! | too many instances of its connection or of the node | It ends if it is the one with the oldest request. |
//! | a push that exceeds the memory for all series | Its series end if [`SeriesMemory`] chooses it. |

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::memory::{Owner, SeriesMemory};
use super::series::{
    CLIENT_LABELS, DropReason, Dropped, LABEL_VALUE_BYTES_MAX, PushedSeries, SERIES_BYTES_MAX,
    SERIES_MAX, Series, label_value,
};
use super::subscriptions::{Client, ClientSubscription, Subscriptions};
use barnabas_base::Uuid;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::otlp::MetricKind;
use barnabas_protocol::records::compress::Codec;

/// The size of Kafka's cache of instances.
pub(super) const INSTANCES_MAX: usize = 16_384;
/// A client has one instance. The limit keeps one connection from displacing those of others.
pub(super) const INSTANCES_OF_CONNECTION_MAX: usize = 8;
const EXPIRY_MIN: Duration = Duration::from_secs(60);
const EXPIRY_INTERVALS: u32 = 3;
/// Java's client counts whole milliseconds, so its interval can be this much shorter.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(1);

/// The addresses of the client and of the node.
pub(super) type ConnectionId = (SocketAddr, SocketAddr);

/// Clients choose their instance ids, so each user has its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct InstanceKey {
    pub(super) id: Uuid,
    pub(super) user: Arc<str>,
}

/// The sender of a request.
pub(super) struct Sender {
    pub(super) client: Client,
    pub(super) user: Arc<str>,
    pub(super) connection: ConnectionId,
}

impl Sender {
    fn key(&self) -> InstanceKey {
        InstanceKey {
            id: self.client.instance_id,
            user: self.user.clone(),
        }
    }
}

/// A push without its metrics.
#[derive(Clone, Copy)]
pub(super) struct Push {
    pub(super) subscription_id: i32,
    pub(super) is_terminating: bool,
    /// `None` for an unknown codec.
    pub(super) codec: Option<Codec>,
    pub(super) is_too_large: bool,
}

/// The latest series of an instance.
pub struct InstanceSeries {
    pub user: Arc<str>,
    pub client: Client,
    pub began: Instant,
    pub series: Arc<[Series]>,
}

impl InstanceSeries {
    /// The labels that each series has besides its own. They differ between any two instances.
    pub fn labels(&self) -> impl Iterator<Item = (&'static str, Cow<'_, str>)> {
        client_labels(&self.client, &self.user)
    }
}

/// The instances of a broker. Trees instead of hash maps return their memory as clients leave.
#[derive(Default)]
pub(super) struct Instances {
    pub(super) subscriptions: Subscriptions,
    by_key: BTreeMap<InstanceKey, Box<Instance>>,
    by_expiry: BTreeSet<(Instant, InstanceKey)>,
    by_last_request: BTreeSet<(Instant, InstanceKey)>,
    /// The open connections that have sent a request, each with its instances from old to new.
    by_connection: BTreeMap<ConnectionId, Vec<InstanceKey>>,
    memory: SeriesMemory,
}

struct Instance {
    client: Client,
    owner: Owner,
    connection: ConnectionId,
    last_request: Instant,
    expiry: Instant,
    subscription: Arc<ClientSubscription>,
    /// The `Subscriptions::version` from which `subscription` was computed.
    subscriptions_version: u64,
    pace: Pace,
    series: Arc<[Series]>,
    series_bytes: usize,
    /// Whether a push has lost series before. Only the first loss of an instance is logged.
    has_dropped_series: bool,
}

/// Decides whether a request comes too early.
#[derive(Default)]
struct Pace {
    /// The last request that was in time.
    last_accepted: Option<Instant>,
    /// Whether that request was a push. Clients choose a random time for their first push.
    has_pushed: bool,
    /// Whether the last error demands that the client asks for its subscription again.
    must_ask_again: bool,
    is_terminating: bool,
}

impl Instances {
    pub(super) fn count(&self) -> usize {
        self.by_key.len()
    }

    pub(super) fn has_connection(&self, connection: ConnectionId) -> bool {
        self.by_connection.contains_key(&connection)
    }

    /// Handles GetTelemetrySubscriptions.
    pub(super) fn subscribe(
        &mut self,
        sender: &Sender,
        now: Instant,
    ) -> Result<Arc<ClientSubscription>, ErrorCode> {
        let instance = self.request_received(sender, now);
        let pace = &mut instance.pace;
        if pace.is_due(&instance.subscription, now) {
            pace.last_accepted = Some(now);
            pace.has_pushed = false;
        } else if !pace.must_ask_again {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        pace.must_ask_again = false;
        Ok(instance.subscription.clone())
    }

    /// Checks a push before its metrics are decoded.
    pub(super) fn admit_push(
        &mut self,
        sender: &Sender,
        push: Push,
        now: Instant,
    ) -> Result<Arc<ClientSubscription>, ErrorCode> {
        if [Uuid::ZERO, Uuid::ONE].contains(&sender.client.instance_id) {
            return Err(ErrorCode::InvalidRequest);
        }
        let instance = self.request_received(sender, now);
        let checked = instance.check_push(push, now);
        instance.pace.is_terminating = push.is_terminating;
        instance.pace.must_ask_again = matches!(
            checked,
            Err(ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType)
        );
        let subscription = instance.subscription.clone();
        if push.is_terminating {
            self.end_series(&sender.key());
        }
        checked.map(|()| subscription)
    }

    /// Stores the series of a push that was admitted with `subscription`. Returns the number of
    /// series that were left out or evicted. The result has a reason, which the caller logs, only
    /// the first time that the instance loses series.
    pub(super) fn store(
        &mut self,
        sender: &Sender,
        subscription: &ClientSubscription,
        pushed: PushedSeries,
    ) -> Dropped {
        let key = sender.key();
        let instance = self.by_key.get_mut(&key);
        let instance = instance.filter(|it| {
            !it.pace.is_terminating && it.subscription.metrics == subscription.metrics
        });
        let Some(instance) = instance else {
            return Dropped::default();
        };
        let previous: &[Series] = if instance.client.omits_unchanged_counters() {
            &instance.series
        } else {
            &[]
        };
        let count_max = series_max(&instance.client, &sender.user);
        let (series, mut dropped) = merge(previous, pushed, count_max);
        instance.replace_series(series, &mut self.memory);
        while let Some((user, id)) = self.memory.next_to_evict() {
            let evicted = InstanceKey { id, user };
            dropped.count += self.end_series(&evicted) as u64;
            if evicted == key {
                dropped.first_reason = Some(DropReason::NodeLimit);
            }
        }
        if dropped.first_reason.is_some()
            && let Some(instance) = self.by_key.get_mut(&key)
            && std::mem::replace(&mut instance.has_dropped_series, true)
        {
            dropped.first_reason = None;
        }
        dropped
    }

    pub(super) fn connection_ended(&mut self, connection: ConnectionId) {
        for key in self.by_connection.remove(&connection).unwrap_or_default() {
            self.remove(&key);
        }
    }

    /// The series of all instances that have any.
    pub(super) fn series(&mut self, now: Instant) -> Vec<InstanceSeries> {
        self.remove_expired(now);
        let mut all = Vec::new();
        for (key, instance) in &mut self.by_key {
            if !instance.series.is_empty() {
                instance.follow(&self.subscriptions, &mut self.memory);
            }
            if !instance.series.is_empty() {
                all.push(InstanceSeries {
                    user: key.user.clone(),
                    client: instance.client.clone(),
                    began: instance.owner.began,
                    series: instance.series.clone(),
                });
            }
        }
        all
    }

    /// Finds or creates the instance of a request, and postpones its expiry.
    fn request_received(&mut self, sender: &Sender, now: Instant) -> &mut Instance {
        self.remove_expired(now);
        let key = sender.key();
        // The instance leaves all indexes and the memory count, and is inserted again with new
        // times.
        let instance = self.remove(&key);
        let mut instance =
            instance.unwrap_or_else(|| Box::new(Instance::new(sender, &self.subscriptions, now)));
        self.memory
            .resize(&instance.owner, 0, instance.series_bytes);
        instance.follow(&self.subscriptions, &mut self.memory);
        instance.connection = sender.connection;
        instance.last_request = now;
        instance.expiry = now + EXPIRY_MIN.max(instance.subscription.interval() * EXPIRY_INTERVALS);

        if let Some(displaced) = self.displaced_by_one_of(sender.connection) {
            self.remove(&displaced.clone());
        }
        self.by_expiry.insert((instance.expiry, key.clone()));
        self.by_last_request.insert((now, key.clone()));
        let of_connection = self.by_connection.entry(sender.connection).or_default();
        of_connection.push(key.clone());
        self.by_key.entry(key).or_insert(instance)
    }

    /// The instance that must end to make room for a further one of a connection.
    fn displaced_by_one_of(&self, connection: ConnectionId) -> Option<&InstanceKey> {
        match self.by_connection.get(&connection) {
            Some(keys) if keys.len() >= INSTANCES_OF_CONNECTION_MAX => keys.first(),
            _ if self.count() >= INSTANCES_MAX => self.by_last_request.first().map(|(_, key)| key),
            _ => None,
        }
    }

    /// Returns the number of series that the instance had.
    fn end_series(&mut self, key: &InstanceKey) -> usize {
        self.by_key.get_mut(key).map_or(0, |instance| {
            let count = instance.series.len();
            instance.replace_series(Vec::new(), &mut self.memory);
            count
        })
    }

    fn remove_expired(&mut self, now: Instant) {
        while let Some((_, key)) = self.by_expiry.first().filter(|(at, _)| *at <= now) {
            self.remove(&key.clone());
        }
    }

    fn remove(&mut self, key: &InstanceKey) -> Option<Box<Instance>> {
        let instance = self.by_key.remove(key)?;
        self.by_expiry.remove(&(instance.expiry, key.clone()));
        self.by_last_request
            .remove(&(instance.last_request, key.clone()));
        if let Some(keys) = self.by_connection.get_mut(&instance.connection) {
            keys.retain(|other| other != key);
        }
        self.memory
            .resize(&instance.owner, instance.series_bytes, 0);
        Some(instance)
    }

    /// Whether nothing is stored of any client.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        let sizes = [
            self.by_key.len(),
            self.by_expiry.len(),
            self.by_last_request.len(),
            self.by_connection.len(),
        ];
        sizes == [0; 4] && self.memory.is_empty()
    }
}

impl Instance {
    fn new(sender: &Sender, subscriptions: &Subscriptions, now: Instant) -> Self {
        Self {
            client: sender.client.clone(),
            owner: Owner {
                user: sender.user.clone(),
                client_id: sender.client.id.clone(),
                began: now,
                instance_id: sender.client.instance_id,
            },
            connection: sender.connection,
            last_request: now,
            expiry: now,
            subscription: Arc::new(subscriptions.of_client(&sender.client)),
            subscriptions_version: subscriptions.version(),
            pace: Pace::default(),
            series: Arc::default(),
            series_bytes: 0,
            has_dropped_series: false,
        }
    }

    /// Applies changes of the subscriptions.
    fn follow(&mut self, subscriptions: &Subscriptions, memory: &mut SeriesMemory) {
        if self.subscriptions_version == subscriptions.version() {
            return;
        }
        let subscription = Arc::new(subscriptions.of_client(&self.client));
        let previous = std::mem::replace(&mut self.subscription, subscription);
        self.subscriptions_version = subscriptions.version();
        self.pace = Pace::default();
        if previous.metrics != self.subscription.metrics {
            self.replace_series(Vec::new(), memory);
        }
    }

    /// Checks the timing, subscription id, codec and size of a push, and records its time in
    /// `pace`.
    fn check_push(&mut self, push: Push, now: Instant) -> Result<(), ErrorCode> {
        let pace = &mut self.pace;
        if pace.is_terminating {
            return Err(ErrorCode::InvalidRequest);
        }
        if !pace.has_pushed || pace.is_due(&self.subscription, now) {
            pace.last_accepted = Some(now);
            pace.has_pushed = true;
        } else if !push.is_terminating {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        if push.subscription_id != self.subscription.id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        push.codec.ok_or(ErrorCode::UnsupportedCompressionType)?;
        if push.is_too_large {
            Err(ErrorCode::TelemetryTooLarge)
        } else {
            Ok(())
        }
    }

    fn replace_series(&mut self, series: Vec<Series>, memory: &mut SeriesMemory) {
        let bytes = series.iter().map(Series::bytes).sum();
        memory.resize(&self.owner, self.series_bytes, bytes);
        self.series = series.into();
        self.series_bytes = bytes;
    }
}

impl Pace {
    /// Whether the push interval has passed since the last accepted request.
    fn is_due(&self, subscription: &ClientSubscription, now: Instant) -> bool {
        let last = self.last_accepted;
        last.is_none_or(|last| now + CLOCK_TOLERANCE >= last + subscription.interval())
    }
}

fn client_labels<'a>(
    client: &'a Client,
    user: &'a str,
) -> impl Iterator<Item = (&'static str, Cow<'a, str>)> {
    let values: [Cow<'a, str>; CLIENT_LABELS.len()] = [
        label_value(client.id.as_bytes()).into(),
        client.instance_id.to_string().into(),
        client.software_name().into(),
        client.software_version().into(),
        user.into(),
    ];
    CLIENT_LABELS.into_iter().zip(values)
}

/// The most series that a client may have. A scrape repeats the client's labels in each series, so
/// long labels allow fewer series.
fn series_max(client: &Client, user: &str) -> usize {
    let labels = client_labels(client, user);
    let bytes = labels.map(|(name, value)| name.len() + value.len().min(LABEL_VALUE_BYTES_MAX));
    SERIES_MAX.min(SERIES_BYTES_MAX / bytes.sum::<usize>())
}

/// Returns at most `count_max` series. Those of the push come first, and if they are too many,
/// those with the fewest labels are kept. Any room that remains goes to the `previous` counters
/// whose names the push lacks.
fn merge(previous: &[Series], pushed: PushedSeries, count_max: usize) -> (Vec<Series>, Dropped) {
    let PushedSeries {
        mut series,
        mut dropped,
    } = pushed;
    if series.len() > count_max {
        series.sort_by_cached_key(|it| it.labels().count());
        for _ in series.drain(count_max..) {
            dropped.add(DropReason::ClientLimit);
        }
        series.sort_by(|one, other| one.name.cmp(&other.name));
    }
    let mut bytes_left = SERIES_BYTES_MAX.saturating_sub(series.iter().map(Series::bytes).sum());
    let mut fits = |series: &Series| {
        let rest = bytes_left.checked_sub(series.bytes());
        rest.inspect(|rest| bytes_left = *rest).is_some()
    };
    let is_omitted = |old: &Series| {
        series
            .binary_search_by(|it| it.name.cmp(&old.name))
            .is_err()
    };
    let counters = previous
        .iter()
        .filter(|it| it.kind() == MetricKind::Counter);
    let kept = counters.filter(|old| is_omitted(old) && fits(old));
    let kept: Vec<_> = kept.take(count_max - series.len()).cloned().collect();
    series.extend(kept);
    (series, dropped)
}
