//! Turns the payload of a push into series that are valid for Prometheus, whatever it contains.
//!
//! - Every name begins with [`NAME_PREFIX`], which no metric of the broker has.
//! - The name of a counter ends with `_total`, and no other name does. So two clients cannot give
//!   one name two types.
//! - The labels of a series have different names, none of which is reserved.
//! - The series of a client differ in their names or labels.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;

use bytes::Bytes;
use prost::DecodeError;

use super::subscriptions::ClientSubscription;
use barnabas_protocol::otlp::{self, Attribute, MetricKind};
use barnabas_protocol::records::compress::{self, Codec};

/// The beginning of the names of all metrics of clients.
pub const NAME_PREFIX: &str = "kafka_client_";
/// The beginning of the standard names of KIP-714, which [`NAME_PREFIX`] replaces.
const STANDARD_PREFIX: &[u8] = b"org.apache.kafka.";
const COUNTER_SUFFIX: &str = "_total";

/// The labels that the broker adds to each series.
pub(super) const CLIENT_LABELS: [&str; 5] = [
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "user",
];
/// The labels that Prometheus adds or interprets, besides those that begin with two underscores.
const PROMETHEUS_LABELS: [&str; 4] = ["instance", "job", "le", "quantile"];

/// The limits for the series of one client.
pub(super) const SERIES_MAX: usize = 2000;
pub(super) const SERIES_BYTES_MAX: usize = 512 << 10;
/// The limits for one series. A value has room for the name of any topic.
const NAME_BYTES_MAX: usize = 200;
const LABELS_MAX: usize = 16;
const LABEL_NAME_BYTES_MAX: usize = 64;
pub(super) const LABEL_VALUE_BYTES_MAX: usize = 255;
/// How many times larger than a push its decompressed payload, and its series, may be.
const EXPANSION_MAX: usize = 256;

/// Ends each name and value in [`Series::labels`]. Neither contains control characters.
const TERMINATOR: char = '\0';

/// One value that a client has pushed.
#[derive(Clone, Debug)]
pub struct Series {
    pub name: Box<str>,
    /// Names and values in turn, sorted by name. One string is smaller than a list.
    labels: Box<str>,
    pub value: f64,
}

impl Series {
    pub fn kind(&self) -> MetricKind {
        if self.name.ends_with(COUNTER_SUFFIX) {
            MetricKind::Counter
        } else {
            MetricKind::Gauge
        }
    }

    /// The labels that the client has set, as names and values.
    pub fn labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut parts = self.labels.split_terminator(TERMINATOR);
        std::iter::from_fn(move || Some((parts.next()?, parts.next()?)))
    }

    /// The memory that the series takes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.name.len() + self.labels.len()
    }
}

/// The metrics of a push, as the client has sent them.
#[derive(Clone)]
pub(super) struct Payload {
    pub(super) codec: Codec,
    pub(super) bytes: Bytes,
}

/// Why a push is refused as a whole.
#[derive(Debug, thiserror::Error)]
pub(super) enum PayloadError {
    #[error("the metrics have more than {0} bytes after decompression")]
    TooLarge(usize),
    #[error("the metrics cannot be decompressed: {0}")]
    Compression(std::io::Error),
    #[error("the metrics are not in the format of OpenTelemetry: {0}")]
    Format(#[from] DecodeError),
}

/// Why a value of a push is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DropReason {
    #[error("a metric is neither a gauge nor a cumulative sum")]
    Kind,
    #[error("the name of a metric is empty or has more than {NAME_BYTES_MAX} bytes")]
    Name,
    #[error(
        "a value has more than {LABELS_MAX} attributes, or a key of more than \
         {LABEL_NAME_BYTES_MAX} bytes"
    )]
    Labels,
    #[error("two values have the same name and labels")]
    Duplicate,
    #[error("the client has too many series, or too large ones")]
    ClientLimit,
    #[error("the memory for the series of all clients is full")]
    NodeLimit,
}

/// The values that are left out of a push.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Dropped {
    pub(super) count: u64,
    pub(super) first_reason: Option<DropReason>,
}

impl Dropped {
    pub(super) fn add(&mut self, reason: DropReason) {
        self.count += 1;
        self.first_reason.get_or_insert(reason);
    }
}

/// The series of one push.
#[derive(Debug, Default)]
pub(super) struct PushedSeries {
    /// Sorted by name and labels.
    pub(super) series: Vec<Series>,
    pub(super) dropped: Dropped,
}

impl Payload {
    /// Returns the series that `subscription` asks for. The decompressed payload may have
    /// `bytes_max` bytes.
    pub(super) fn decode(
        &self,
        subscription: &ClientSubscription,
        bytes_max: usize,
    ) -> Result<PushedSeries, PayloadError> {
        // The memory that a push may cause is proportional to the bytes that the client has sent.
        let paid_bytes = self.bytes.len().saturating_mul(EXPANSION_MAX);
        let mut selection = Selection::default();
        for resource in otlp::resources(self.decompress(paid_bytes.min(bytes_max))?) {
            let resource = resource?;
            let common = add_labels(Labels::new(), resource.attributes())?.map(Rc::new);
            for metric in resource.metrics() {
                let metric = metric?;
                if subscription.includes(&metric.name) {
                    selection.add_metric(&metric, common.as_ref())?;
                }
            }
        }
        Ok(selection.into_series(paid_bytes.min(SERIES_BYTES_MAX))?)
    }

    fn decompress(&self, bytes_max: usize) -> Result<Bytes, PayloadError> {
        if self.codec == Codec::None || self.bytes.is_empty() {
            return Ok(self.bytes.clone());
        }
        match compress::decompress(self.codec, &self.bytes, bytes_max as u64) {
            Ok(bytes) => Ok(bytes.into()),
            Err(error) if compress::is_size_limit_error(&error) => {
                Err(PayloadError::TooLarge(bytes_max))
            }
            Err(error) => Err(PayloadError::Compression(error)),
        }
    }
}

type Labels = BTreeMap<String, String>;

/// The [`SERIES_MAX`] points of a push that have the fewest labels. So the metrics of a whole client
/// precede those of its topics and partitions.
#[derive(Default)]
struct Selection {
    /// By the number of labels, and then by the position in the push.
    points: BTreeMap<(usize, usize), Point>,
    position: usize,
    dropped: Dropped,
}

/// A value whose name and labels are not built yet.
struct Point {
    metric: Bytes,
    kind: MetricKind,
    /// The labels of its resource.
    common: Rc<Labels>,
    data: otlp::DataPoint,
    value: f64,
}

impl Selection {
    /// `common` has the labels of the resource; `None` if these exceed a limit.
    fn add_metric(
        &mut self,
        metric: &otlp::Metric,
        common: Option<&Rc<Labels>>,
    ) -> Result<(), DecodeError> {
        let Some(kind) = metric.kind else {
            self.dropped.add(DropReason::Kind);
            return Ok(());
        };
        for data in metric.points() {
            let data = data?;
            // Java's client sends NaN for the average of no samples, which would spoil every sum.
            let Some(value) = data.value.filter(|value| value.is_finite()) else {
                continue;
            };
            let Some(common) = common.cloned() else {
                self.dropped.add(DropReason::Labels);
                continue;
            };
            let labels = data
                .attributes()
                .take(LABELS_MAX + 1)
                .try_fold(common.len(), |count, it| it.map(|_| count + 1))?;
            let point = Point {
                metric: metric.name.clone(),
                kind,
                common,
                data,
                value,
            };
            self.position += 1;
            self.points.insert((labels, self.position), point);
            if self.points.len() > SERIES_MAX {
                self.points.pop_last();
                self.dropped.add(DropReason::ClientLimit);
            }
        }
        Ok(())
    }

    /// Builds series until `bytes_left` is used up. A point that is left out is charged too, since
    /// it costs a copy of the labels of its resource, which the client has sent only once.
    fn into_series(self, mut bytes_left: usize) -> Result<PushedSeries, DecodeError> {
        let mut values = BTreeMap::new();
        let mut dropped = self.dropped;
        for point in self.points.into_values() {
            if bytes_left == 0 {
                dropped.add(DropReason::ClientLimit);
                continue;
            }
            let built = point.to_series()?;
            let copied = point.common.iter().map(|it| it.0.len() + it.1.len());
            let cost = built.as_ref().map_or(0, Series::bytes);
            let cost = cost.max(size_of::<Series>() + copied.sum::<usize>());
            let is_paid = cost <= bytes_left;
            bytes_left = bytes_left.saturating_sub(cost);
            match built.map(|it| values.entry((it.name, it.labels))) {
                Ok(Entry::Vacant(entry)) if is_paid => _ = entry.insert(point.value),
                Ok(Entry::Vacant(_)) => dropped.add(DropReason::ClientLimit),
                Ok(Entry::Occupied(_)) => dropped.add(DropReason::Duplicate),
                Err(reason) => dropped.add(reason),
            }
        }
        let series = values.into_iter().map(|((name, labels), value)| Series {
            name,
            labels,
            value,
        });
        Ok(PushedSeries {
            series: series.collect(),
            dropped,
        })
    }
}

impl Point {
    fn to_series(&self) -> Result<Result<Series, DropReason>, DecodeError> {
        let Some(name) = series_name(&self.metric, self.kind) else {
            return Ok(Err(DropReason::Name));
        };
        let Some(labels) = add_labels(Labels::clone(&self.common), self.data.attributes())? else {
            return Ok(Err(DropReason::Labels));
        };
        let mut joined = String::new();
        // For Prometheus, an empty label is the same as none.
        let labels = labels.into_iter().filter(|it| !it.1.is_empty());
        for text in labels.flat_map(<[_; 2]>::from) {
            joined += &text;
            joined.push(TERMINATOR);
        }
        Ok(Ok(Series {
            name: name.into(),
            labels: joined.into(),
            value: self.value,
        }))
    }
}

/// Adds attributes, of which a later one replaces an earlier one. Returns `None` beyond a limit.
fn add_labels(
    mut labels: Labels,
    attributes: impl Iterator<Item = Result<Attribute, DecodeError>>,
) -> Result<Option<Labels>, DecodeError> {
    for (index, attribute) in (labels.len()..).zip(attributes) {
        let Attribute { key, value } = attribute?;
        if index >= LABELS_MAX || key.len() > LABEL_NAME_BYTES_MAX {
            return Ok(None);
        }
        labels.insert(label_name(&key), label_value(&value));
    }
    Ok(Some(labels))
}

/// Converts a metric name into a Prometheus name; `None` if it is empty or too long.
fn series_name(metric: &[u8], kind: MetricKind) -> Option<String> {
    let short = metric.strip_prefix(STANDARD_PREFIX).unwrap_or(metric);
    if short.is_empty() || metric.len() > NAME_BYTES_MAX {
        return None;
    }
    let name = NAME_PREFIX.to_owned() + &identifier(short);
    Some(match (kind, name.ends_with(COUNTER_SUFFIX)) {
        (MetricKind::Counter, false) => name + COUNTER_SUFFIX,
        (MetricKind::Gauge, true) => name + "_value",
        (MetricKind::Counter, true) | (MetricKind::Gauge, false) => name,
    })
}

/// Converts an attribute key into a label name. A name that is reserved or does not begin with a
/// letter gets `exported_`, the prefix with which Prometheus itself resolves conflicts.
fn label_name(key: &[u8]) -> String {
    let name = identifier(key);
    let mut reserved = CLIENT_LABELS.iter().chain(&PROMETHEUS_LABELS);
    if name.starts_with(|c: char| c.is_ascii_alphabetic()) && reserved.all(|it| *it != name) {
        name
    } else {
        format!("exported_{name}")
    }
}

/// Replaces all but letters and digits of ASCII by underscores.
fn identifier(text: &[u8]) -> String {
    let convert = |byte: &u8| {
        if byte.is_ascii_alphanumeric() {
            char::from(*byte)
        } else {
            '_'
        }
    };
    text.iter().map(convert).collect()
}

/// Cuts a text to the length of a label's value. Invalid UTF-8, and the characters for which a
/// scrape would need long escapes, become one question mark each.
pub(super) fn label_value(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(&text[..text.len().min(LABEL_VALUE_BYTES_MAX)]);
    let is_bad = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{fffd}');
    text.replace(is_bad, "?")
}
