//! GetTelemetrySubscriptions and PushTelemetry get the responses of Apache Kafka.

use kafka_protocol::messages::{GetTelemetrySubscriptionsResponse, PushTelemetryRequest};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::recording::{Key, assert_same_as_kafka, functions_in};
use protocol_tests::telemetry::{gauge, get_request, push_request, subscribe};
use protocol_tests::transcript::Transcript;
use protocol_tests::wire::{Connection, api_versions, str_bytes};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};
use uuid::Uuid;

const SETTINGS: &[(&str, &str)] = &[("telemetry.max.bytes", "100")];

/// Each subscription adds its name to the metrics of the clients that it selects.
const SELECTORS: &[(&str, &str)] = &[
    ("id", "client_id=sel.*"),
    ("part", "client_id=sel"),
    ("instance.id", "client_instance_id=AAAA.*Zw"),
    ("name", "client_software_name=lib"),
    ("unnamed", "client_software_name=unknown"),
    ("version", r"client_software_version=\d\.\p{Digit}"),
    ("address", "client_source_address=127.0.0.1"),
    ("port", "client_source_port=[0-9]{4}.?"),
    ("both", "client_id=selected,client_software_name=lib"),
    ("last", "client_id=other, client_id = selected"),
];

#[test]
fn telemetry_requests_get_the_responses_of_kafka() {
    let source = include_str!("telemetry_requests_match_kafka.rs");
    let steps = [
        "scenario",
        "ask",
        "selections",
        "pushes",
        "change_subscription",
    ];
    let key = Key::of_kafka().with_source(&functions_in(source, &steps));
    let key = key.with_data(format!("{SETTINGS:?}{SELECTORS:?}"));
    assert_same_as_kafka("telemetry_requests", key, scenario);
}

fn scenario(kind: BrokerKind) -> Transcript {
    let broker = match kind {
        BrokerKind::Barnabas => MetricsEndpoint::start(SETTINGS).0,
        BrokerKind::ApacheKafka => Broker::start_kind(kind, SETTINGS),
    };
    let mut transcript = Transcript::default();
    let mut client = Connection::open(&broker);
    ask(&mut transcript, &mut client, "no subscription", "a", 100);
    ask(&mut transcript, &mut client, "too early", "a", 100);
    ask(&mut transcript, &mut client, "the reserved id 1", "a", 1);
    selections(&mut transcript, &broker);
    pushes(&mut transcript, &broker);
    transcript
}

fn ask(
    transcript: &mut Transcript,
    client: &mut Connection,
    step: &str,
    client_id: &'static str,
    instance: u128,
) -> GetTelemetrySubscriptionsResponse {
    let response = client.call_as_client(client_id, 0, &get_request(Uuid::from_u128(instance)));
    // Barnabas asks for totals instead of deltas.
    let compared = response.clone().with_delta_temporality(false);
    transcript.push(step, format!("{compared:?}"));
    response
}

/// Returns when the broker has applied the change, which must add the metric `name`.
fn change_subscription(broker: &Broker, name: &str, options: &[(&str, &str)]) {
    subscribe(broker, name, options);
    broker.wait_until("a new client is asked for the metric", || {
        let response = Connection::open(broker).call(0, &get_request(Uuid::nil()));
        response.requested_metrics.contains(&str_bytes(name))
    });
}

fn selections(transcript: &mut Transcript, broker: &Broker) {
    for (name, selector) in SELECTORS {
        subscribe(broker, name, &[("metrics", name), ("match", selector)]);
    }
    let all = [("metrics", "x,*"), ("match", "client_id=all")];
    subscribe(broker, "all", &all);
    let short = [("interval.ms", "200000"), ("match", "client_id=selected")];
    subscribe(broker, "short", &short);
    let long = [
        ("interval.ms", "3600000"),
        ("metrics", "long,address,Aa,BB"),
    ];
    change_subscription(broker, "long", &long);

    let mut client = Connection::open(broker);
    ask(transcript, &mut client, "unnamed software", "other", 101);
    let software = api_versions().with_client_software_name(str_bytes("lib"));
    client.call(4, &software.with_client_software_version(str_bytes("1.2")));
    ask(transcript, &mut client, "all selectors", "selected", 103);
    ask(transcript, &mut client, "all metrics", "all", u128::MAX / 7);
}

fn pushes(transcript: &mut Transcript, broker: &Broker) {
    type Change = fn(PushTelemetryRequest) -> PushTelemetryRequest;
    let valid: Change = |it| it;
    let terminating: Change = |it| it.with_terminating(true);
    let stories: [(&str, &[Change]); 12] = [
        ("valid, then too early", &[valid, valid]),
        (
            "empty",
            &[|it| it.with_metrics(Default::default()).with_compression_type(4)],
        ),
        ("id 0", &[|it| it.with_client_instance_id(Uuid::nil())]),
        (
            "id 1",
            &[|it| it.with_client_instance_id(Uuid::from_u128(1))],
        ),
        (
            "unknown instance",
            &[|it| it.with_client_instance_id(Uuid::from_u128(9))],
        ),
        (
            "unknown subscription",
            &[|it| it.with_subscription_id(1).with_compression_type(5)],
        ),
        (
            "unknown codec",
            &[|it| {
                it.with_compression_type(5)
                    .with_metrics(vec![0; 101].into())
            }],
        ),
        (
            "negative codec, then too early",
            &[|it| it.with_compression_type(-1), valid],
        ),
        ("too large", &[|it| it.with_metrics(vec![0; 101].into())]),
        ("not gzip", &[|it| it.with_compression_type(1)]),
        (
            "terminating",
            &[valid, terminating, terminating, valid, valid],
        ),
        (
            "refused termination",
            &[
                |it| it.with_terminating(true).with_subscription_id(1),
                valid,
            ],
        ),
    ];
    for (instance, (story, changes)) in (200..).zip(stories) {
        let mut client = Connection::open(broker);
        let request = get_request(Uuid::from_u128(instance));
        let push = push_request(&client.call(0, &request), gauge("long", &[], 1.0));
        let send = |change: &Change| client.call(0, &change(push.clone())).error_code;
        let pushed: Vec<_> = changes.iter().map(send).collect();
        let asked = [(); 2].map(|()| client.call(0, &request).error_code);
        transcript.push(story, format!("pushes {pushed:?}, then requests {asked:?}"));
    }

    let mut client = Connection::open(broker);
    let before = ask(transcript, &mut client, "before a change", "a", 300);
    change_subscription(broker, "new", &[("metrics", "new")]);
    let outdated = client.call(0, &push_request(&before, ""));
    transcript.push("an outdated push", outdated.error_code.to_string());
    ask(transcript, &mut client, "after the change", "a", 300);

    // An id is enough for a push, as when a client turns to another broker.
    drop(client);
    let mut client = Connection::open(broker);
    let request = get_request(Uuid::from_u128(300));
    broker.wait_until("the instance has ended with its connection", || {
        Connection::open(broker).call(0, &request).error_code == 0
    });
    let known = client.call(0, &get_request(Uuid::from_u128(301)));
    let mut moved = push_request(&known, "").with_client_instance_id(Uuid::from_u128(303));
    moved.subscription_id ^= 301 ^ 303;
    let moved = client.call(0, &moved);
    transcript.push("a push of a new instance", moved.error_code.to_string());
}

#[test]
fn a_broker_without_metrics_responds_but_neither_lists_the_apis_nor_remembers_clients() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    subscribe(&broker, "all", &[("metrics", "*")]);
    let mut client = Connection::open(&broker);
    let listed = client.call(4, &api_versions()).api_keys;
    assert!(listed.iter().all(|api| ![71, 72].contains(&api.api_key)));
    let subscription = client.call(0, &get_request(Uuid::nil()));
    assert_eq!(subscription.requested_metrics, [str_bytes("*")]);
    for _ in 0..2 {
        assert_eq!(
            client.call(0, &push_request(&subscription, "?")).error_code,
            0
        );
    }
}
