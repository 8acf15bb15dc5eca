//! The payload of PushTelemetry: gauges and sums in OpenTelemetry's message `MetricsData`.
//!
//! The messages here declare no repeated fields. An element of two bytes would take dozens in a
//! vector, so the elements are decoded one at a time, and a payload needs no memory but its own.
//! Strings stay bytes, because clients send names that are not valid UTF-8.

use bytes::Bytes;
use prost::encoding::{self, DecodeContext};
use prost::{DecodeError, Message, Oneof};

/// The field numbers of the repeated fields, from `metrics.proto` and `resource.proto`.
const METRICS_DATA_RESOURCE_METRICS: u32 = 1;
const RESOURCE_METRICS_SCOPE_METRICS: u32 = 2;
const RESOURCE_ATTRIBUTES: u32 = 1;
const SCOPE_METRICS_METRICS: u32 = 2;
const DATA_POINTS: u32 = 1;
const DATA_POINT_ATTRIBUTES: u32 = 7;

/// `AGGREGATION_TEMPORALITY_CUMULATIVE`.
const CUMULATIVE: i32 = 2;
/// `DATA_POINT_FLAGS_NO_RECORDED_VALUE_MASK`.
const NO_RECORDED_VALUE: u32 = 1;

/// Metrics whose points have some attributes in common.
pub struct ResourceMetrics {
    resource: Bytes,
    encoded: Bytes,
}

/// A name and its points.
pub struct Metric {
    pub name: Bytes,
    /// `None` for histograms, summaries and sums of deltas.
    pub kind: Option<MetricKind>,
    data: Bytes,
}

/// What the values of a metric mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// A total that only grows.
    Counter,
    Gauge,
}

/// One value of a metric.
pub struct DataPoint {
    pub value: Option<f64>,
    encoded: Bytes,
}

/// A key and its value as text. The text of an array or of bytes is empty.
pub struct Attribute {
    pub key: Bytes,
    pub value: Bytes,
}

/// Decodes the parts of a `MetricsData`. Like all iterators here, it must end at its first error.
pub fn resources(payload: Bytes) -> impl Iterator<Item = Result<ResourceMetrics, DecodeError>> {
    elements(payload, METRICS_DATA_RESOURCE_METRICS).map(|encoded| {
        let encoded = encoded?;
        let ResourceMetricsFields { resource } = Message::decode(encoded.clone())?;
        Ok(ResourceMetrics { resource, encoded })
    })
}

impl ResourceMetrics {
    pub fn attributes(&self) -> impl Iterator<Item = Result<Attribute, DecodeError>> {
        elements(self.resource.clone(), RESOURCE_ATTRIBUTES).map(|it| Attribute::decode(it?))
    }

    /// The metrics of all scopes.
    pub fn metrics(&self) -> impl Iterator<Item = Result<Metric, DecodeError>> {
        let scopes = elements(self.encoded.clone(), RESOURCE_METRICS_SCOPE_METRICS);
        scopes.flat_map(|scope| {
            let metrics = elements(scope.clone().unwrap_or_default(), SCOPE_METRICS_METRICS);
            let metrics = metrics.map(|it| Metric::decode(it?));
            scope.err().map(Err).into_iter().chain(metrics)
        })
    }
}

impl Metric {
    fn decode(encoded: Bytes) -> Result<Self, DecodeError> {
        let MetricFields { name, data } = Message::decode(encoded)?;
        let (kind, data) = match data {
            Some(Data::Gauge(data)) => (Some(MetricKind::Gauge), data),
            Some(Data::Sum(data)) => {
                let sum = SumFields::decode(data.clone())?;
                let kind = if sum.is_monotonic {
                    MetricKind::Counter
                } else {
                    MetricKind::Gauge
                };
                ((sum.temporality == CUMULATIVE).then_some(kind), data)
            }
            None => (None, Bytes::new()),
        };
        Ok(Self { name, kind, data })
    }

    pub fn points(&self) -> impl Iterator<Item = Result<DataPoint, DecodeError>> {
        elements(self.data.clone(), DATA_POINTS).map(|it| DataPoint::decode(it?))
    }
}

impl DataPoint {
    fn decode(encoded: Bytes) -> Result<Self, DecodeError> {
        let DataPointFields { number, flags } = Message::decode(encoded.clone())?;
        let number = number.filter(|_| flags & NO_RECORDED_VALUE == 0);
        let value = number.map(|number| match number {
            Number::Double(value) => value,
            Number::Int(value) => value as f64,
        });
        Ok(Self { value, encoded })
    }

    pub fn attributes(&self) -> impl Iterator<Item = Result<Attribute, DecodeError>> {
        elements(self.encoded.clone(), DATA_POINT_ATTRIBUTES).map(|it| Attribute::decode(it?))
    }
}

impl Attribute {
    fn decode(encoded: Bytes) -> Result<Self, DecodeError> {
        let KeyValue { key, value } = Message::decode(encoded)?;
        let value = match value.and_then(|any| any.scalar) {
            Some(Scalar::String(text)) => text,
            Some(Scalar::Bool(value)) => value.to_string().into(),
            Some(Scalar::Int(value)) => value.to_string().into(),
            Some(Scalar::Double(value)) => format!("{value:?}").into(),
            None => Bytes::new(),
        };
        Ok(Self { key, value })
    }
}

/// The encoded elements of a repeated field of messages.
fn elements(mut message: Bytes, field: u32) -> impl Iterator<Item = Result<Bytes, DecodeError>> {
    std::iter::from_fn(move || take_element(&mut message, field).transpose())
}

/// Advances `message` past the next element of a repeated field, and returns that element.
fn take_element(message: &mut Bytes, field: u32) -> Result<Option<Bytes>, DecodeError> {
    while !message.is_empty() {
        let (number, wire_type) = encoding::decode_key(message)?;
        let context = DecodeContext::default();
        if number == field {
            let mut element = Bytes::new();
            encoding::bytes::merge(wire_type, &mut element, message, context)?;
            return Ok(Some(element));
        }
        encoding::skip_field(wire_type, number, message, context)?;
    }
    Ok(None)
}

#[derive(Message)]
struct ResourceMetricsFields {
    #[prost(bytes = "bytes", tag = "1")]
    resource: Bytes,
}

#[derive(Message)]
struct MetricFields {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(oneof = "Data", tags = "5, 7")]
    data: Option<Data>,
}

#[derive(Oneof)]
enum Data {
    #[prost(bytes = "bytes", tag = "5")]
    Gauge(Bytes),
    #[prost(bytes = "bytes", tag = "7")]
    Sum(Bytes),
}

#[derive(Message)]
struct SumFields {
    #[prost(int32, tag = "2")]
    temporality: i32,
    #[prost(bool, tag = "3")]
    is_monotonic: bool,
}

#[derive(Message)]
struct DataPointFields {
    #[prost(oneof = "Number", tags = "4, 6")]
    number: Option<Number>,
    #[prost(uint32, tag = "8")]
    flags: u32,
}

#[derive(Oneof)]
enum Number {
    #[prost(double, tag = "4")]
    Double(f64),
    #[prost(sfixed64, tag = "6")]
    Int(i64),
}

#[derive(Message)]
struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Message)]
struct AnyValue {
    #[prost(oneof = "Scalar", tags = "1, 2, 3, 4")]
    scalar: Option<Scalar>,
}

#[derive(Oneof)]
enum Scalar {
    #[prost(bytes = "bytes", tag = "1")]
    String(Bytes),
    #[prost(bool, tag = "2")]
    Bool(bool),
    #[prost(int64, tag = "3")]
    Int(i64),
    #[prost(double, tag = "4")]
    Double(f64),
}

/// Encodes payloads for tests, without the declarations above.
#[cfg(any(test, feature = "sim"))]
#[allow(clippy::unwrap_used, reason = "only tests run this code")]
pub mod testkit {
    use barnabas_base::varint;

    pub type Attributes<'a> = &'a [(&'a str, &'a str)];

    /// A field of bytes, a string or a message.
    pub fn field(number: u8, contents: &[u8]) -> Vec<u8> {
        let mut out = vec![number << 3 | 2];
        varint::put_unsigned(&mut out, contents.len().try_into().unwrap());
        out.extend(contents);
        out
    }

    fn attributes(number: u8, pairs: Attributes<'_>) -> Vec<u8> {
        let pair = |(key, value): &(&str, &str)| {
            let value = field(2, &field(1, value.as_bytes()));
            field(number, &[field(1, key.as_bytes()), value].concat())
        };
        pairs.iter().flat_map(pair).collect()
    }

    /// A point, as a field of a gauge or sum.
    pub fn point(labels: Attributes<'_>, value: f64) -> Vec<u8> {
        let value = [&[4 << 3 | 1][..], &value.to_le_bytes()].concat();
        field(1, &[attributes(7, labels), value].concat())
    }

    /// A metric whose data has the field `number`, as a field of a scope.
    pub fn metric(name: &str, number: u8, data: &[u8]) -> Vec<u8> {
        field(
            2,
            &[field(1, name.as_bytes()), field(number, data)].concat(),
        )
    }

    pub fn gauge(name: &str, labels: Attributes<'_>, value: f64) -> Vec<u8> {
        metric(name, 5, &point(labels, value))
    }

    pub fn counter(name: &str, labels: Attributes<'_>, value: f64) -> Vec<u8> {
        let cumulative_and_monotonic = vec![2 << 3, 2, 3 << 3, 1];
        let sum = [point(labels, value), cumulative_and_monotonic];
        metric(name, 7, &sum.concat())
    }

    pub fn payload(resource: Attributes<'_>, metrics: &[Vec<u8>]) -> Vec<u8> {
        let resource = field(1, &attributes(1, resource));
        field(1, &[resource, field(2, &metrics.concat())].concat())
    }
}
