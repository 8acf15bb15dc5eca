//! Payloads of ordinary and hostile clients.

use std::collections::BTreeSet;

use super::series::{CLIENT_LABELS, DropReason, Payload, PayloadError, PushedSeries};
use super::series::{NAME_PREFIX, SERIES_BYTES_MAX, SERIES_MAX, Series, label_value};
use super::subscriptions::ClientSubscription;
use barnabas_os::random::TestRng;
use barnabas_protocol::otlp::testkit::{counter, field, gauge, metric, payload, point};
use barnabas_protocol::records::compress::{Codec, Compression};

fn decode_with(codec: Codec, bytes: &[u8], prefix: &str) -> Result<PushedSeries, PayloadError> {
    let subscription = ClientSubscription {
        id: 0,
        metrics: vec![prefix.into()],
        interval_ms: 100,
    };
    let bytes = bytes.to_vec().into();
    Payload { codec, bytes }.decode(&subscription, 1 << 20)
}

pub(super) fn decode(bytes: &[u8]) -> PushedSeries {
    decode_with(Codec::None, bytes, "*").unwrap()
}

/// Each series as `name label=value... value`, without the prefix of all names.
pub(super) fn lines(series: &[Series]) -> Vec<String> {
    let line = |series: &Series| {
        let labels = series
            .labels()
            .map(|(name, value)| format!(" {name}={value}"));
        let name = series.name.strip_prefix(NAME_PREFIX).unwrap();
        format!("{name}{} {}", labels.collect::<String>(), series.value)
    };
    series.iter().map(line).collect()
}

fn ordinary() -> Vec<u8> {
    let metrics = [
        counter(
            "org.apache.kafka.consumer.read.total",
            &[("topic", "t")],
            7.0,
        ),
        gauge(
            "org.apache.kafka.consumer.latency",
            &[("node.id", "1")],
            0.5,
        ),
        gauge("shop.carts", &[], 3.0),
    ];
    payload(&[("group_id", "g")], &metrics)
}

#[test]
fn a_series_has_the_labels_of_its_resource_and_its_point_in_every_codec() {
    for codec in (0..5).filter_map(Codec::from_bits) {
        let bytes = Compression::from(codec).compress(&ordinary()).unwrap();
        let pushed = decode_with(codec, &bytes, "*").unwrap();
        let expected = [
            "consumer_latency group_id=g node_id=1 0.5",
            "consumer_read_total group_id=g topic=t 7",
            "shop_carts group_id=g 3",
        ];
        assert_eq!(lines(&pushed.series), expected);
        assert_eq!(pushed.dropped.count, 0);
        assert!(decode_with(codec, b"", "*").unwrap().series.is_empty());
    }
}

#[test]
fn metrics_that_no_subscription_asks_for_are_ignored() {
    let pushed = decode_with(Codec::None, &ordinary(), "shop.").unwrap();
    assert_eq!(lines(&pushed.series), ["shop_carts group_id=g 3"]);
}

#[test]
fn integers_and_other_scalars_are_read() {
    let attribute = |key: &[u8], any: &[u8]| field(7, &[field(1, key), field(2, any)].concat());
    let point = [
        attribute(b"bool", &[2 << 3, 1]),
        attribute(b"int", &[3 << 3, 42]),
        attribute(
            b"double",
            &[&[4 << 3 | 1][..], &1.5_f64.to_le_bytes()].concat(),
        ),
        attribute(b"array", &field(5, b"")),
        [&[6 << 3 | 1][..], &(-9_i64).to_le_bytes()].concat(),
    ];
    let pushed = decode(&payload(&[], &[metric("m", 5, &field(1, &point.concat()))]));
    assert_eq!(lines(&pushed.series), ["m bool=true double=1.5 int=42 -9"]);
}

#[test]
fn the_name_of_a_series_decides_its_type() {
    let cumulative = [point(&[], 5.0), vec![2 << 3, 2]].concat();
    let pushed = decode(&payload(
        &[],
        &[
            counter("a", &[], 1.0),
            gauge("a", &[], 2.0),
            gauge("a.total", &[], 3.0),
            metric("not.monotonic", 7, &cumulative),
        ],
    ));
    let expected = ["a 2", "a_total 1", "a_total_value 3", "not_monotonic 5"];
    assert_eq!(lines(&pushed.series), expected);
}

#[test]
fn deltas_histograms_and_missing_values_give_no_series() {
    let delta = [point(&[], 5.0), vec![2 << 3, 1, 3 << 3, 1]].concat();
    let unrecorded = [&[4 << 3 | 1][..], &[0; 8], &[8 << 3, 1]].concat();
    let pushed = decode(&payload(
        &[],
        &[
            metric("delta", 7, &delta),
            metric("histogram", 9, &field(1, b"")),
            metric("unrecorded", 5, &field(1, &unrecorded)),
            gauge("average", &[], f64::NAN),
            gauge("maximum", &[], f64::NEG_INFINITY),
        ],
    ));
    assert!(pushed.series.is_empty());
    assert_eq!(pushed.dropped.count, 2);
    assert_eq!(pushed.dropped.first_reason, Some(DropReason::Kind));
}

#[test]
fn a_client_cannot_set_the_labels_of_the_broker_or_of_prometheus() {
    let others = ["job", "instance", "le", "quantile", "__name__", "1st", ""];
    for name in CLIENT_LABELS.into_iter().chain(others) {
        let key = name.replace('_', ".");
        let pushed = decode(&payload(&[], &[gauge("m", &[(&key, "x")], 1.0)]));
        assert_eq!(lines(&pushed.series), [format!("m exported_{name}=x 1")]);
    }
}

#[test]
fn series_that_are_equal_for_prometheus_appear_once() {
    let long = "v".repeat(255);
    let pushed = decode(&payload(
        &[("a_b", "of the resource")],
        &[
            gauge("m.n", &[("a.b", "first"), ("a-b", "x\n")], 1.0),
            gauge("m-n", &[("a_b", "x\0")], 2.0),
            gauge("m_n", &[("a_b", "x\r"), ("empty", "")], 3.0),
            gauge("z", &[("a_b", &format!("{long}1"))], 4.0),
            gauge("z", &[("a_b", &format!("{long}2"))], 5.0),
        ],
    ));
    let expected = ["m_n a_b=x? 2".to_owned(), format!("z a_b={long} 4")];
    assert_eq!(lines(&pushed.series), expected);
    assert_eq!(pushed.dropped.count, 3);
}

#[test]
fn a_series_beyond_a_limit_costs_only_itself() {
    let keys: Vec<_> = (0..17).map(|it| format!("k{it}")).collect();
    let labels: Vec<_> = keys.iter().map(|key| (key.as_str(), "v")).collect();
    for (refused, reason) in [
        (gauge("", &[], 1.0), DropReason::Name),
        (gauge(&"n".repeat(201), &[], 1.0), DropReason::Name),
        (gauge("m", &labels, 1.0), DropReason::Labels),
        (
            gauge("m", &[(&"k".repeat(65), "v")], 1.0),
            DropReason::Labels,
        ),
    ] {
        let pushed = decode(&payload(&[], &[refused, gauge("ok", &labels[1..], 1.0)]));
        assert_eq!(pushed.series.len(), 1);
        assert_eq!(pushed.dropped.first_reason, Some(reason));
    }
}

#[test]
fn the_series_of_a_client_are_limited_in_number_and_size() {
    let many: Vec<_> = (0..2500)
        .map(|it| gauge(&format!("m{it}"), &[], 1.0))
        .collect();
    let pushed = decode(&payload(&[], &many));
    assert_eq!(
        (pushed.series.len(), pushed.dropped.count),
        (SERIES_MAX, 500)
    );

    // The labels of a resource are sent once, and stored with each series.
    let long = "v".repeat(255);
    let pushed = decode(&payload(&[("a", &long), ("b", &long)], &many));
    let bytes: usize = pushed.series.iter().map(Series::bytes).sum();
    assert!((SERIES_BYTES_MAX - 1000..=SERIES_BYTES_MAX).contains(&bytes));
    assert_eq!(pushed.dropped.first_reason, Some(DropReason::ClientLimit));
}

#[test]
fn a_bad_character_becomes_one_byte() {
    let text = ["\u{1}\u{85}\u{2028}\u{2029}\u{fffd}ä".as_bytes(), &[0xff]].concat();
    assert_eq!(label_value(&text), "?????ä?");
}

#[test]
fn points_that_are_left_out_pay_for_the_labels_of_their_resource() {
    let keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let long = "v".repeat(255);
    let resource = keys.map(|key| (key, long.as_str()));
    let long_key = "k".repeat(65);
    // Duplicates, points with a refused label, and duplicates without the labels of the resource.
    for (own, kept) in [
        (&[("k", "v")][..], 1),
        (&[(long_key.as_str(), "v")], 0),
        (&keys.map(|key| (key, "")), 1),
    ] {
        let wasted = metric("m", 5, &point(own, 1.0).repeat(300));
        let last = gauge("last", &keys.map(|key| (key, "v")), 1.0);
        let pushed = decode(&payload(&resource, &[wasted, last]));
        assert_eq!(pushed.series.len(), kept, "{own:?}");
    }
}

#[test]
fn the_series_with_the_fewest_labels_stay_within_the_limits() {
    // Short values reach the limit on the number, and long ones that on the size.
    for topic in ["t".to_owned(), "t".repeat(249)] {
        let lag = |it: usize| gauge("lag", &[("topic", &topic), ("p", &it.to_string())], 1.0);
        let mut metrics: Vec<_> = (0..2500).map(lag).collect();
        metrics.extend([gauge("x", &[("topic", "t")], 2.0), gauge("y", &[], 3.0)]);
        let pushed = decode(&payload(&[], &metrics));
        assert!(pushed.dropped.count >= 502);
        assert!(lines(&pushed.series).ends_with(&["x topic=t 2".into(), "y 3".into()]));
    }
}

#[test]
fn decompression_is_limited_in_size_and_in_ratio() {
    let mut rng = TestRng(1);
    let noise: Vec<u8> = (0..2000)
        .flat_map(|_| rng.next_u64().to_le_bytes())
        .collect();
    for (noise, zeros) in [(&noise[..], 1 << 20), (&[], 100_000)] {
        let unknown_field = field(9, &[noise, &vec![0; zeros]].concat());
        let bytes = Compression::from(Codec::Zstd).compress(&unknown_field);
        let refused = decode_with(Codec::Zstd, &bytes.unwrap(), "*");
        assert!(matches!(refused, Err(PayloadError::TooLarge(_))));
    }
}

#[test]
fn broken_payloads_are_refused() {
    let whole = ordinary();
    let deep_groups = vec![9 << 3 | 3; 100_000];
    let huge_length = [1 << 3 | 2, 0xff, 0xff, 0xff, 0xff, 0x7f];
    let broken_scope = field(1, &field(2, &[2 << 3 | 2, 9]));
    for bytes in [
        &whole[..whole.len() - 1],
        &deep_groups,
        &huge_length,
        &broken_scope,
    ] {
        let refused = decode_with(Codec::None, bytes, "*");
        assert!(matches!(refused, Err(PayloadError::Format(_))));
    }
    let refused = decode_with(Codec::Gzip, &whole, "*");
    assert!(matches!(refused, Err(PayloadError::Compression(_))));
}

#[test]
fn mutated_payloads_are_refused_or_give_valid_series() {
    let mut rng = TestRng(714);
    println!("seed {}", rng.0);
    let is_identifier = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_alphabetic())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let original = [ordinary(), ordinary()].concat();
    let mut accepted = 0;
    for _ in 0..5000 {
        let mut bytes = original.clone();
        for _ in 0..=rng.next_below(3) {
            let at = rng.next_below(bytes.len());
            let byte = rng.next_u64().to_le_bytes()[0];
            match rng.next_below(8) {
                0 => bytes.insert(at, byte),
                1 => bytes.truncate(at + 1),
                _ => bytes[at] = byte,
            }
        }
        let Ok(pushed) = decode_with(Codec::None, &bytes, "*") else {
            continue;
        };
        accepted += 1;
        let mut known = BTreeSet::new();
        for series in &pushed.series {
            let labels: Vec<_> = series.labels().collect();
            let is_valid = |(name, value): &(&str, &str)| {
                is_identifier(name) && !value.is_empty() && !value.contains(char::is_control)
            };
            assert!(is_identifier(&series.name) && labels.iter().all(is_valid));
            assert!(labels.is_sorted_by(|one, next| one.0 < next.0));
            assert!(known.insert((&series.name, labels)), "{series:?}");
        }
    }
    assert!((500..4500).contains(&accepted), "{accepted}");
}
