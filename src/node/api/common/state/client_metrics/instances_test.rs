//! Stories of clients that ask for their subscriptions, push, and leave.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::instances::{INSTANCES_MAX, INSTANCES_OF_CONNECTION_MAX};
use super::instances::{Instances, Push, Sender};
use super::memory::ALL_SERIES_BYTES_MAX;
use super::series::{DropReason, Dropped, PushedSeries, Series};
use super::series_test::{decode, lines};
use super::subscriptions::{Client, cut_property};
use barnabas_base::Uuid;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode::{self, ThrottlingQuotaExceeded, UnknownSubscriptionId};
use barnabas_protocol::otlp::testkit::{counter, gauge, payload};
use barnabas_protocol::records::compress::Codec;
use barnabas_security::session::ClientSoftware;

const EVERYTHING: &str = "metrics:* interval.ms:1000";

struct Story {
    instances: Instances,
    now: Instant,
}

fn story() -> Story {
    let mut story = Story {
        instances: Instances::default(),
        now: clock::now(),
    };
    story.has_subscriptions(&[EVERYTHING]);
    story
}

/// A client with an instance id and a connection of its own.
fn client(number: u16) -> Sender {
    let address = SocketAddr::from(([10, 0, 0, 1], number));
    Sender {
        client: Client {
            instance_id: Uuid((u128::from(number) + 2).to_be_bytes()),
            id: format!("client-{number}").into(),
            software: None,
            address,
        },
        user: "ann".into(),
        connection: (address, SocketAddr::from(([10, 0, 0, 2], 9092))),
    }
}

fn client_with_software(name: &str) -> Sender {
    let mut sender = client(1);
    sender.client.software = Some(Arc::new(ClientSoftware {
        name: name.into(),
        version: "1.2".into(),
    }));
    sender
}

impl Story {
    /// Each subscription is a list of `option:value`.
    fn has_subscriptions(&mut self, subscriptions: &[&str]) {
        let subscription = |(index, text): (usize, &&str)| {
            let options = text.split(' ').map(|it| it.split_once(':').unwrap());
            let options = options.map(|(name, value)| (name.into(), value.into()));
            (index.to_string(), Arc::new(options.collect()))
        };
        let all = subscriptions.iter().enumerate().map(subscription);
        self.instances.subscriptions.replace(all.collect());
    }

    fn sleeps_ms(&mut self, millis: u64) {
        self.now += Duration::from_millis(millis);
    }

    fn asks(&mut self, sender: &Sender) -> Result<i32, ErrorCode> {
        self.instances.subscribe(sender, self.now).map(|it| it.id)
    }

    fn valid_push(&self, sender: &Sender) -> Push {
        Push {
            subscription_id: self.instances.subscriptions.of_client(&sender.client).id,
            is_terminating: false,
            codec: Some(Codec::None),
            is_too_large: false,
        }
    }

    fn sends(
        &mut self,
        sender: &Sender,
        push: Push,
        series: &[Series],
    ) -> Result<Dropped, ErrorCode> {
        let subscription = self.instances.admit_push(sender, push, self.now)?;
        let pushed = PushedSeries {
            series: series.to_vec(),
            dropped: Dropped::default(),
        };
        Ok(self.instances.store(sender, &subscription, pushed))
    }

    fn pushes(&mut self, sender: &Sender, metrics: &[Vec<u8>]) -> Result<Dropped, ErrorCode> {
        let series = decode(&payload(&[], metrics)).series;
        self.sends(sender, self.valid_push(sender), &series)
    }

    fn pushes_value(&mut self, sender: &Sender, value: f64) {
        self.pushes(sender, &[gauge("m", &[], value)]).unwrap();
    }

    fn scrape(&mut self) -> Vec<String> {
        let all = self.instances.series(self.now);
        all.iter().flat_map(|it| lines(&it.series)).collect()
    }
}

#[test]
fn a_client_is_selected_if_all_patterns_match_whole_properties() {
    let mut ann = client(7).client;
    ann.software = Some(Arc::new(ClientSoftware {
        name: "kgo".into(),
        version: "1.2".into(),
    }));
    let selects = |condition: &str, client: &Client| {
        let mut story = story();
        story.has_subscriptions(&[&format!("metrics:a match:{condition}")]);
        story
            .instances
            .subscriptions
            .of_client(client)
            .metrics
            .len()
            == 1
    };
    for (condition, expected) in [
        ("client_instance_id=A+CQ", true),
        (r"client_id=\p{Lower}+-7", true),
        ("client_id=client", false),
        ("client_id=x|7", false),
        ("client_software_name=kgo", true),
        (r"client_software_version=\Q1.\E.", true),
        ("client_source_address=10.0.0.1", true),
        ("client_source_port=7", true),
        ("client_source_port=7,client_id=other", false),
        ("client_source_port=8,client_source_port=7", true),
        ("client_id=(?!x).*", false),
    ] {
        assert_eq!(selects(condition, &ann), expected, "{condition}");
    }
    ann.software = None;
    ann.address = "[fe80::a]:1".parse().unwrap();
    assert!(selects("client_software_name=unknown", &ann));
    assert!(selects("client_source_address=fe80:0:0:0:0:0:0:a", &ann));
}

#[test]
fn a_long_property_is_cut_and_matches_no_pattern() {
    for property in ["client_id", "client_software_name"] {
        let mut story = story();
        story.has_subscriptions(&[&format!("metrics:a match:{property}=.*")]);
        for (text, expected) in [("ä".repeat(512), 1), ("ä".repeat(16_000), 0)] {
            let mut ann = client_with_software(cut_property(&text)).client;
            ann.id = cut_property(&text).into();
            assert!(ann.id.len() <= 1026);
            let subscription = story.instances.subscriptions.of_client(&ann);
            assert_eq!(subscription.metrics.len(), expected, "{property}");
        }
    }
}

#[test]
fn requests_are_throttled_for_one_interval_except_for_the_first_push() {
    let mut story = story();
    let ann = client(1);
    story.asks(&ann).unwrap();
    assert_eq!(story.asks(&ann), Err(ThrottlingQuotaExceeded));
    story.sleeps_ms(500);
    story.pushes_value(&ann, 1.0);
    story.sleeps_ms(998);
    assert_eq!(story.pushes(&ann, &[]), Err(ThrottlingQuotaExceeded));
    assert_eq!(story.asks(&ann), Err(ThrottlingQuotaExceeded));
    assert_eq!(story.scrape(), ["m 1"]);
    // A client whose clock counts whole milliseconds is not too early.
    story.sleeps_ms(1);
    story.pushes_value(&ann, 2.0);
    assert_eq!(story.scrape(), ["m 2"]);
}

#[test]
fn series_end_with_their_subscription_and_outlast_other_changes() {
    let mut story = story();
    let ann = client(1);
    story.pushes_value(&ann, 1.0);
    let outdated = story.valid_push(&ann);
    story.has_subscriptions(&["metrics:* interval.ms:2000"]);
    assert_eq!(story.sends(&ann, outdated, &[]), Err(UnknownSubscriptionId));
    assert_eq!(story.asks(&ann), Ok(story.valid_push(&ann).subscription_id));
    assert_eq!(story.scrape(), ["m 1"]);
    story.has_subscriptions(&[]);
    assert!(story.scrape().is_empty());
    story.instances.connection_ended(ann.connection);
    assert!(story.instances.is_empty());
}

#[test]
fn a_push_is_discarded_if_its_subscription_ends_while_it_is_decoded() {
    let mut story = story();
    let ann = client(1);
    story.pushes_value(&ann, 1.0);
    story.sleeps_ms(1000);
    let push = story.valid_push(&ann);
    let subscription = story.instances.admit_push(&ann, push, story.now).unwrap();
    story.has_subscriptions(&[]);
    story.scrape();
    let pushed = decode(&payload(&[], &[gauge("m", &[], 2.0)]));
    story.instances.store(&ann, &subscription, pushed);
    assert!(story.scrape().is_empty());
}

#[test]
fn a_terminating_push_ends_the_series() {
    let mut story = story();
    let ann = client(1);
    story.pushes_value(&ann, 1.0);
    let last = Push {
        is_terminating: true,
        ..story.valid_push(&ann)
    };
    let series = decode(&payload(&[], &[counter("c", &[], 2.0)])).series;
    story.sends(&ann, last, &series).unwrap();
    assert!(story.scrape().is_empty());
    assert_eq!(story.pushes(&ann, &[]), Err(ErrorCode::InvalidRequest));
}

#[test]
fn a_silent_client_expires_after_three_intervals_and_at_least_a_minute() {
    for (interval_ms, expiry_ms) in [(1000, 60_000), (30_000, 90_000)] {
        let mut story = story();
        story.has_subscriptions(&[&format!("metrics:* interval.ms:{interval_ms}")]);
        story.pushes_value(&client(1), 1.0);
        story.sleeps_ms(expiry_ms - 1);
        assert_eq!(story.scrape(), ["m 1"]);
        story.sleeps_ms(1);
        // Without scrapes, the request of any client has the same effect.
        story.asks(&client(2)).unwrap();
        assert_eq!(story.instances.count(), 1);
        story.sleeps_ms(expiry_ms);
        story.scrape();
        assert_eq!(story.instances.count(), 0);
    }
}

#[test]
fn an_instance_ends_with_the_connection_of_its_last_request() {
    let mut story = story();
    let first = client(1);
    let second = Sender {
        connection: client(2).connection,
        ..client(1)
    };
    story.asks(&first).unwrap();
    story.pushes_value(&second, 1.0);
    story.instances.connection_ended(first.connection);
    assert_eq!(story.scrape(), ["m 1"]);
    story.instances.connection_ended(second.connection);
    assert!(story.instances.is_empty());
}

#[test]
fn a_user_cannot_touch_the_instance_of_another() {
    let mut story = story();
    let ann = client(1);
    let eve = Sender {
        user: "eve".into(),
        connection: client(2).connection,
        ..client(1)
    };
    story.pushes_value(&ann, 1.0);
    story.pushes_value(&eve, 666.0);
    assert_eq!(story.scrape(), ["m 1", "m 666"]);
    story.instances.connection_ended(eve.connection);
    assert_eq!(story.scrape(), ["m 1"]);
}

#[test]
fn a_client_with_long_labels_has_fewer_series() {
    let mut story = story();
    let mut ann = client(1);
    ann.client.id = "i".repeat(30_000).into();
    ann.user = "u".repeat(300).into();
    let mut metrics: Vec<_> = (1..1000)
        .map(|it| gauge(&format!("m{it}"), &[("topic", "t")], 1.0))
        .collect();
    metrics.push(gauge("z", &[], 1.0));
    let dropped = story.pushes(&ann, &metrics).unwrap();
    // The five labels have 620 bytes.
    assert_eq!((story.scrape().len(), dropped.count), (845, 155));
    assert_eq!(story.scrape().last().unwrap(), "z 1");
}

#[test]
fn a_counter_ends_when_a_push_lacks_it() {
    let mut story = story();
    let ann = client_with_software("apache-kafka-java");
    story.pushes(&ann, &[counter("c", &[], 5.0)]).unwrap();
    story.sleeps_ms(1000);
    story.pushes_value(&ann, 1.0);
    assert_eq!(story.scrape(), ["m 1"]);
}

#[test]
fn only_a_counter_whose_name_franz_go_omits_keeps_its_value() {
    let mut story = story();
    let ann = client_with_software("kgo");
    let of_topic = |topic| counter("read", &[("topic", topic)], 1.0);
    let first = [
        counter("c", &[], 5.0),
        gauge("g", &[], 1.0),
        of_topic("old"),
    ];
    story.pushes(&ann, &first).unwrap();
    for _ in 0..2 {
        story.sleeps_ms(1000);
        story.pushes(&ann, &[of_topic("new")]).unwrap();
        assert_eq!(story.scrape(), ["read_total topic=new 1", "c_total 5"]);
    }
}

#[test]
fn new_counters_in_every_push_do_not_pile_up() {
    let mut story = story();
    let ann = client_with_software("kgo");
    for round in 0..3 {
        let counters = (0..900).map(|it| counter(&format!("c{round}.{it}"), &[], 1.0));
        story.pushes(&ann, &counters.collect::<Vec<_>>()).unwrap();
        story.sleeps_ms(1000);
    }
    assert_eq!(story.scrape().len(), 2000);
}

#[test]
fn one_connection_cannot_displace_the_instances_of_others() {
    let mut story = story();
    story.pushes_value(&client(0), 1.0);
    for number in 1..100 {
        let connection = client(1).connection;
        story
            .asks(&Sender {
                connection,
                ..client(number)
            })
            .unwrap();
    }
    assert_eq!(story.instances.count(), 1 + INSTANCES_OF_CONNECTION_MAX);
    assert_eq!(story.scrape(), ["m 1"]);
}

#[test]
fn a_full_node_forgets_the_oldest_request_and_an_empty_one_everything() {
    let mut story = story();
    let last = u16::try_from(INSTANCES_MAX).unwrap();
    story.pushes_value(&client(0), 0.0);
    story.pushes_value(&client(1), 1.0);
    story.sleeps_ms(1000);
    story.pushes_value(&client(0), 0.0);
    for number in 2..=last {
        story.asks(&client(number)).unwrap();
    }
    assert_eq!(story.instances.count(), INSTANCES_MAX);
    assert_eq!(story.scrape(), ["m 0"]);
    for number in 0..=last {
        story.instances.connection_ended(client(number).connection);
    }
    assert!(story.instances.is_empty());
}

#[test]
fn full_memory_costs_the_newest_instances_of_the_largest_client_id_of_the_largest_user() {
    let mut story = story();
    let long = "v".repeat(255);
    let metrics: Vec<_> = (0..1000)
        .map(|it| gauge(&format!("m{it}"), &[], 1.0))
        .collect();
    let large = decode(&payload(&[("label", &long)], &metrics)).series;
    let places = ALL_SERIES_BYTES_MAX / large.iter().map(Series::bytes).sum::<usize>();
    assert_eq!(places, 105);
    let mut push = |number, user: &str, id: &str| {
        story.sleeps_ms(20);
        let mut sender = client(number);
        sender.user = user.into();
        sender.client.id = id.into();
        let dropped = story.sends(&sender, story.valid_push(&sender), &large);
        dropped.map(|it| (it.count, it.first_reason)).unwrap()
    };
    for number in 0..105 {
        let id = ["a", "b", "c"][usize::from(number / 35)];
        assert_eq!(push(number, "eve", id), (0, None));
    }
    assert_eq!(push(105, "eve", "a"), (1000, Some(DropReason::NodeLimit)));
    // The client id of Ann becomes the largest one, but Eve stays the largest user.
    for number in 106..154 {
        assert_eq!(push(number, "ann", "shop"), (1000, None));
    }
    for number in 154..157 {
        assert_eq!(push(number, "eve", "small"), (1000, None));
    }
    assert_eq!(push(0, "eve", "a"), (0, None));
    // A client's loss is logged once.
    assert_eq!(push(105, "eve", "a"), (1000, None));

    let all = story.instances.series(story.now);
    let kept: Vec<_> = all.iter().map(|it| it.client.address.port()).collect();
    let expected = [0..18, 35..53, 70..88, 106..157].into_iter().flatten();
    assert_eq!(kept, expected.collect::<Vec<u16>>());
    for number in 0..157 {
        story.instances.connection_ended(client(number).connection);
    }
    assert!(story.instances.is_empty());
}
