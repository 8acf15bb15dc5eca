//! Subscriptions to client metrics, and the raw requests of a client that pushes them (KIP-714).

use bytes::Bytes;
use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
};
use uuid::Uuid;

use crate::Broker;
use crate::topics::{CLIENT_METRICS, SET, alter_options};
use crate::wire::Connection;

/// Creates or changes a subscription.
#[track_caller]
pub fn subscribe(broker: &Broker, name: &str, options: &[(&str, &str)]) {
    let changes = options.iter().map(|(key, value)| (*key, SET, Some(*value)));
    let changes: Vec<_> = changes.collect();
    let mut admin = Connection::open(broker);
    assert_eq!(
        alter_options(&mut admin, (CLIENT_METRICS, name), &changes),
        0
    );
}

/// The request for the subscription of an instance; the nil id asks for a new id.
pub fn get_request(instance: Uuid) -> GetTelemetrySubscriptionsRequest {
    GetTelemetrySubscriptionsRequest::default().with_client_instance_id(instance)
}

/// An uncompressed push for a subscription.
pub fn push_request(
    subscription: &GetTelemetrySubscriptionsResponse,
    payload: impl Into<Bytes>,
) -> PushTelemetryRequest {
    PushTelemetryRequest::default()
        .with_client_instance_id(subscription.client_instance_id)
        .with_subscription_id(subscription.subscription_id)
        .with_metrics(payload.into())
}

/// A gauge with one value, in OpenTelemetry's format. Concatenated payloads are a payload.
pub fn gauge(name: &str, attributes: &[(&str, &str)], value: f64) -> Vec<u8> {
    metric(name, 5, &point(attributes, value))
}

/// The same for a cumulative and monotonic sum.
pub fn counter(name: &str, attributes: &[(&str, &str)], value: f64) -> Vec<u8> {
    let sum = [point(attributes, value), vec![2 << 3, 2, 3 << 3, 1]];
    metric(name, 7, &sum.concat())
}

fn metric(name: &str, data_field: u8, data: &[u8]) -> Vec<u8> {
    let metric = [field(1, name.as_bytes()), field(data_field, data)].concat();
    field(1, &field(2, &field(2, &metric)))
}

fn point(attributes: &[(&str, &str)], value: f64) -> Vec<u8> {
    let mut point = [&[4 << 3 | 1][..], &value.to_le_bytes()].concat();
    for (key, value) in attributes {
        let value = field(2, &field(1, value.as_bytes()));
        point.extend(field(7, &[field(1, key.as_bytes()), value].concat()));
    }
    field(1, &point)
}

/// A field of Protocol Buffers that has a length.
fn field(number: u8, contents: &[u8]) -> Vec<u8> {
    let mut out = vec![number << 3 | 2];
    let mut length = contents.len();
    while length >= 0x80 {
        out.push(length.to_le_bytes()[0] | 0x80);
        length >>= 7;
    }
    out.push(length.to_le_bytes()[0]);
    out.extend(contents);
    out
}
