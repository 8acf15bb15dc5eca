//! The subscriptions to client metrics, and what they ask of a client.

use std::collections::{BTreeMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use regex_lite::Regex;

use barnabas_base::logging::warn;
use barnabas_base::{Uuid, java_regex};
use barnabas_config::client_metrics::{ClientMetricsConfig, parse_match};
use barnabas_config::order::sort_like_java;
use barnabas_metadata::image::configs::{Configs, DynamicOptions, ResourceType};
use barnabas_protocol::records::checksum::crc32c;
use barnabas_security::session::ClientSoftware;

const LOGGER: &str = "barnabas::api::state::client_metrics::subscriptions";

/// The interval of a client without a subscription, and the longest one of any client.
const INTERVAL_MS_MAX: i32 = 300_000;
/// The prefix that stands for all metrics.
const ALL_METRICS: &str = "*";
/// A longer property of a client matches no pattern. This bounds the time of a match, which runs
/// under the lock of all client instances.
const PROPERTY_BYTES_MAX: usize = 1024;
/// The software names of Confluent's clients that wrap librdkafka. Other wrappers of it have
/// "rdkafka" in their names.
const CONFLUENT_BINDINGS: [&str; 4] = [
    "confluent-kafka-dotnet",
    "confluent-kafka-go",
    "confluent-kafka-javascript",
    "confluent-kafka-python",
];

/// The properties by which subscriptions select a client.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) instance_id: Uuid,
    pub id: Arc<str>,
    /// `None` if the client has not named its software.
    pub(crate) software: Option<Arc<ClientSoftware>>,
    pub(crate) address: SocketAddr,
}

impl Client {
    pub(crate) fn software_name(&self) -> &str {
        self.software.as_ref().map_or("unknown", |it| &it.name)
    }

    pub(crate) fn software_version(&self) -> &str {
        self.software.as_ref().map_or("unknown", |it| &it.version)
    }

    /// Whether the client is franz-go, whose pushes lack the counters that have not changed.
    pub(super) fn omits_unchanged_counters(&self) -> bool {
        self.software_name() == "kgo"
    }

    pub(super) fn is_librdkafka(&self) -> bool {
        let name = self.software_name();
        name.contains("rdkafka") || CONFLUENT_BINDINGS.contains(&name)
    }

    fn has_property(&self, name: &str, pattern: &Regex) -> bool {
        let matches = |text: &str| text.len() <= PROPERTY_BYTES_MAX && pattern.is_match(text);
        match name {
            "client_instance_id" => matches(&self.instance_id.to_string()),
            "client_id" => matches(&self.id),
            "client_software_name" => matches(self.software_name()),
            "client_software_version" => matches(self.software_version()),
            "client_source_address" => matches(&java_address(self.address.ip())),
            "client_source_port" => matches(&self.address.port().to_string()),
            _ => false,
        }
    }
}

/// Shortens a client's property for storage. A shortened text is still longer than
/// `PROPERTY_BYTES_MAX`, so it matches no pattern, just like the original.
pub fn cut_property(text: &str) -> &str {
    &text[..text.ceil_char_boundary(PROPERTY_BYTES_MAX + 1)]
}

/// What all matching subscriptions together ask of one client.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientSubscription {
    pub id: i32,
    /// The prefixes of the names of metrics.
    pub metrics: Vec<Arc<str>>,
    pub interval_ms: i32,
}

impl ClientSubscription {
    pub(super) fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms.unsigned_abs().into())
    }

    pub(super) fn includes(&self, metric: &[u8]) -> bool {
        let mut prefixes = self.metrics.iter();
        prefixes.any(|prefix| **prefix == *ALL_METRICS || metric.starts_with(prefix.as_bytes()))
    }
}

/// The subscriptions of the cluster, with their patterns compiled.
#[derive(Default)]
pub(super) struct Subscriptions {
    /// The options of all resources when the subscriptions were last read.
    configs: Configs,
    /// The name and the options of each subscription, for detecting a change.
    options: Vec<(String, Arc<DynamicOptions>)>,
    /// The subscriptions whose options and patterns are valid.
    usable: Vec<Subscription>,
    version: u64,
}

struct Subscription {
    conditions: BTreeMap<String, Regex>,
    metrics: Vec<Arc<str>>,
    interval_ms: i32,
}

impl Subscriptions {
    /// Reads the subscriptions again if they have changed.
    pub(super) fn update(&mut self, configs: &Configs) {
        if self.configs.is_clone_of(configs) {
            return;
        }
        self.configs = configs.clone();
        let options = configs.of_type(ResourceType::ClientMetrics);
        self.replace(
            options
                .map(|(name, it)| (name.into(), it.clone()))
                .collect(),
        );
    }

    pub(super) fn replace(&mut self, mut options: Vec<(String, Arc<DynamicOptions>)>) {
        options.sort_by(Ord::cmp);
        sort_like_java(&mut options, |(name, _)| name);
        if options == self.options {
            return;
        }
        let compiled = options.iter().filter_map(|(name, options)| {
            let compiled = Subscription::compile(options).inspect_err(|why| {
                warn!(
                    subscription = name,
                    why, "a subscription to client metrics cannot be used, and selects no client"
                );
            });
            compiled.ok()
        });
        self.usable = compiled.collect();
        self.options = options;
        self.version += 1;
    }

    /// A number that changes with any subscription.
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// Combines the subscriptions that select a client: all their metrics, at the shortest
    /// interval.
    pub(super) fn of_client(&self, client: &Client) -> ClientSubscription {
        let mut metrics = Vec::new();
        let mut interval_ms = INTERVAL_MS_MAX;
        let mut known = HashSet::new();
        for subscription in self.usable.iter().filter(|it| it.selects(client)) {
            let new = subscription.metrics.iter().filter(|it| known.insert(*it));
            metrics.extend(new.cloned());
            interval_ms = interval_ms.min(subscription.interval_ms);
        }
        if metrics.iter().any(|prefix| **prefix == *ALL_METRICS) {
            metrics = vec![ALL_METRICS.into()];
        }
        sort_like_java(&mut metrics, |prefix| prefix);
        ClientSubscription {
            id: subscription_id(&metrics, interval_ms, client.instance_id),
            metrics,
            interval_ms,
        }
    }
}

impl Subscription {
    fn compile(options: &DynamicOptions) -> Result<Self, String> {
        let config = ClientMetricsConfig::read(&|name| Some(options.get(name)?.as_str().into()));
        let config = config.map_err(|error| error.message)?;
        let conditions = parse_match(&config.match_, &|_| true).map_err(|error| error.message)?;
        // Of two conditions for one property, the later one applies, as in Kafka.
        let conditions = conditions.into_iter().map(|(property, pattern)| {
            let compiled = compile_pattern(&pattern).map_err(|why| format!("{pattern}: {why}"));
            compiled.map(|compiled| (property, compiled))
        });
        Ok(Self {
            conditions: conditions.collect::<Result<_, _>>()?,
            metrics: config.metrics.into_iter().map(Arc::from).collect(),
            interval_ms: config.interval_ms,
        })
    }

    fn selects(&self, client: &Client) -> bool {
        let mut conditions = self.conditions.iter();
        conditions.all(|(property, pattern)| client.has_property(property, pattern))
    }
}

/// Compiles a pattern for a whole text. Clients choose that text, so the engine is one that takes
/// linear time, and has no look-around and no back references.
fn compile_pattern(pattern: &str) -> anyhow::Result<Regex> {
    let translated = java_regex::translate(pattern)?;
    Ok(Regex::new(&format!(r"\A(?:{translated})\z"))?)
}

/// The id that Kafka computes, so that a client can continue with any broker of a mixed cluster
/// (ClientMetricsManager.computeSubscriptionId). In rare cases Kafka's order of the metrics depends
/// on the history of its subscriptions; the client then has to ask again.
fn subscription_id(metrics: &[Arc<str>], interval_ms: i32, instance_id: Uuid) -> i32 {
    let checksum = crc32c(format!("[{}]{interval_ms}", metrics.join(", ")).as_bytes());
    let words = instance_id.0.as_chunks().0.iter();
    let id = words.fold(checksum, |id, word| id ^ u32::from_be_bytes(*word));
    id.cast_signed()
}

/// The text of InetAddress.getHostAddress, which omits no zeros of an IPv6 address.
fn java_address(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|it| format!("{it:x}")).join(":"),
    }
}
