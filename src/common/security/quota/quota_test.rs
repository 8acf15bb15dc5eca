//! Stories of clients with quotas, in virtual time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::addresses::AddressRates;
use super::clients::{ClientQuotas, ClientRates};
use super::limits::EntityName::{self, Given, Omitted};
use super::limits::{ClientLimits, QuotaKind, parse_address};
use barnabas_base::rate::Window;
use barnabas_config::BrokerConfig;
use barnabas_config::quota::CLIENT_QUOTA_KEYS;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

const PRODUCE: &str = "producer_byte_rate";
const FETCH: &str = "consumer_byte_rate";
const TIME: &str = "request_percentage";
const MUTATIONS: &str = "controller_mutation_rate";
const DEFAULT: EntityName<'_> = EntityName::Default;

struct Story {
    limits: ClientLimits,
    rates: Arc<ClientRates>,
    now: Instant,
}

impl Story {
    fn new(options: &[(&str, &str)]) -> Self {
        let options = options.iter();
        let options: Vec<_> = options.map(|it| (it.0.into(), it.1.into())).collect();
        Self {
            limits: ClientLimits::default(),
            rates: ClientRates::new(&BrokerConfig::from_properties(&options).unwrap().0),
            now: clock::now(),
        }
    }

    /// A story in which each client id has a quota.
    fn with_default(key: &str, value: f64) -> Self {
        let mut story = Self::new(&[]);
        story.limits.set(Omitted, DEFAULT, key, Some(value));
        story
    }

    fn client(&self, user: &str, client_id: &str) -> ClientQuotas {
        self.rates.quotas_of(&self.limits, user, client_id).unwrap()
    }

    /// Returns the delay in seconds.
    fn produces(&self, user: &str, client_id: &str, bytes: usize) -> u64 {
        let client = self.client(user, client_id);
        client.record_produced(self.now, bytes).as_secs()
    }

    /// Lets connections send requests for three minutes, each after the delay of its previous one.
    /// Returns the bytes a second in the last minute, and in all.
    fn runs(
        &self,
        connections: usize,
        request: impl Fn(&ClientQuotas, Instant) -> (usize, Duration),
    ) -> [f64; 2] {
        let client = self.client("ann", "c");
        let mut next = vec![self.now; connections];
        let mut by_minute = [0.0; 3];
        loop {
            let due = next.iter_mut().min().unwrap();
            let minute = usize::try_from((*due - self.now).as_secs() / 60).unwrap();
            let Some(sum) = by_minute.get_mut(minute) else {
                return [by_minute[2] / 60.0, by_minute.iter().sum::<f64>() / 180.0];
            };
            let (bytes, delay) = request(&client, *due);
            *sum += bytes as f64;
            *due += delay + Duration::from_millis(1);
        }
    }
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

#[test]
fn every_declared_quota_has_a_kind() {
    let kinds = CLIENT_QUOTA_KEYS.iter();
    let kinds: Option<Vec<_>> = kinds.map(|key| QuotaKind::from_key(key.name)).collect();
    assert_eq!(kinds.unwrap(), QuotaKind::ALL);
}

#[test]
fn the_most_specific_entity_applies_and_decides_who_shares_a_rate() {
    let ann = Given("ann");
    let app = Given("app");
    // The last two columns say whether another user and another client id have the same rate.
    let by_precedence = [
        (ann, app, [false, false]),
        (ann, DEFAULT, [false, false]),
        (ann, Omitted, [false, true]),
        (DEFAULT, app, [false, false]),
        (DEFAULT, DEFAULT, [false, false]),
        (DEFAULT, Omitted, [false, true]),
        (Omitted, app, [true, false]),
        (Omitted, DEFAULT, [true, false]),
    ];
    let mut limits = ClientLimits::default();
    for (value, (user, client_id, _)) in (1..).zip(by_precedence) {
        limits.set(user, client_id, PRODUCE, Some(value.into()));
    }
    for (value, (user, client_id, shares)) in (1..).zip(by_precedence) {
        let mut story = Story::new(&[]);
        story.limits = limits.clone();
        assert_eq!(story.produces("ann", "app", 840), 840 / value - 10);
        let others = [("bob", "app"), ("ann", "other")];
        let delayed = others.map(|(user, client_id)| story.produces(user, client_id, 1) > 0);
        assert_eq!(delayed, shares, "{user:?} {client_id:?}");
        limits.set(user, client_id, PRODUCE, None);
    }
    assert_eq!(limits, ClientLimits::default());
}

#[test]
fn each_kind_of_quota_has_its_own_precedence_and_rate() {
    let mut story = Story::with_default(PRODUCE, 10.0);
    story.limits.set(Given("ann"), Omitted, FETCH, Some(20.0));
    assert_eq!(story.produces("ann", "c", 1000), 90);
    let client = story.client("ann", "c");
    assert_eq!(client.fetch_delay(story.now, 1), Duration::ZERO);
    assert_eq!(client.fetch_bytes_max(), 200.0);
    assert_eq!(story.client("bob", "c").fetch_bytes_max(), f64::INFINITY);
}

#[test]
fn an_empty_client_id_has_only_the_quotas_of_its_user() {
    let mut story = Story::with_default(PRODUCE, 1.0);
    story.limits.set(Given("ann"), DEFAULT, PRODUCE, Some(1.0));
    assert!(story.rates.quotas_of(&story.limits, "ann", "").is_none());
    story.limits.set(DEFAULT, Omitted, PRODUCE, Some(2.0));
    assert_eq!(story.produces("ann", "", 100), 40);
}

#[test]
fn a_value_that_is_no_limit_overrides_a_default() {
    for value in [f64::NAN, f64::INFINITY] {
        let mut story = Story::with_default(PRODUCE, 1.0);
        story
            .limits
            .set(Given("ann"), Omitted, PRODUCE, Some(value));
        assert_eq!(story.produces("ann", "c", 1 << 40), 0);
    }
}

#[test]
fn producers_and_consumers_keep_to_their_quota_with_any_number_of_connections() {
    let cases = [(1, 16), (50, 16), (1, 1000), (50, 1000), (1, 6000)];
    for (connections, kilobytes) in cases {
        let bytes = kilobytes * 1000;
        let produce = |client: &ClientQuotas, now| (bytes, client.record_produced(now, bytes));
        let fetch = |client: &ClientQuotas, now| match client.fetch_delay(now, bytes) {
            Duration::ZERO => {
                client.record_fetched(now, bytes);
                (bytes, Duration::ZERO)
            }
            delay => (0, delay),
        };
        let [produced, _] = Story::with_default(PRODUCE, 1e6).runs(connections, produce);
        let fetched = Story::with_default(FETCH, 1e6).runs(connections, fetch);
        for rate in [produced, fetched[0], fetched[1]] {
            let is_near = (rate / 1e6 - 1.0).abs() < 0.02;
            assert!(is_near, "{connections} of {bytes}: {produced} {fetched:?}");
        }
    }
}

#[test]
fn a_batch_that_is_larger_than_the_window_is_fetched_and_paid_for() {
    let story = Story::with_default(FETCH, 100.0);
    let client = story.client("ann", "c");
    assert_eq!(client.fetch_delay(story.now, 5000), Duration::ZERO);
    client.record_fetched(story.now, 5000);
    assert_eq!(client.fetch_delay(story.now, 100), secs(41));
    assert_eq!(client.fetch_delay(story.now, 5000), secs(50));
    assert_eq!(client.fetch_delay(story.now + secs(50), 5000), secs(0));
}

#[test]
fn request_time_is_a_percentage_of_one_thread_and_delays_for_one_sample_at_most() {
    let mut story = Story::new(&[
        ("quota.window.num", "5"),
        ("quota.window.size.seconds", "2"),
    ]);
    story.limits.set(DEFAULT, Omitted, TIME, Some(25.0));
    let uses = |after, ms| {
        let client = story.client("ann", "c");
        client.record_time(story.now + secs(after), Duration::from_millis(ms))
    };
    assert_eq!(uses(0, 2000), secs(0));
    assert_eq!(uses(0, 250), secs(1));
    assert_eq!(uses(0, 60_000), secs(2));
    assert_eq!(uses(10, 1), secs(0));
}

#[test]
fn a_strict_mutation_quota_refuses_topics_until_the_bucket_has_tokens() {
    let story = Story::with_default(MUTATIONS, 2.0);
    let now = story.now;
    let quota = story.client("ann", "c").mutation_quota(true);
    quota.take(now, 22).unwrap();
    quota.take(now, 8).unwrap();
    assert_eq!(quota.delay(now), secs(0));
    let refusal = quota.take(now, 1).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::ThrottlingQuotaExceeded);
    assert_eq!(quota.delay(now + secs(1)), secs(3));
    quota.take(now + secs(3), 1).unwrap_err();
    quota.take(now + secs(4), 1).unwrap();
}

#[test]
fn a_permissive_mutation_quota_only_delays() {
    let mut story = Story::new(&[("controller.quota.window.num", "1")]);
    story.limits.set(DEFAULT, Omitted, MUTATIONS, Some(2.0));
    let now = story.now;
    let quota = story.client("ann", "c").mutation_quota(false);
    quota.take(now, 10).unwrap();
    assert_eq!(quota.delay(now), secs(4));
    quota.take(now, 10).unwrap();
    assert_eq!(quota.delay(now), secs(9));
}

#[test]
fn a_lower_mutation_quota_causes_no_debt() {
    let mut story = Story::with_default(MUTATIONS, 100.0);
    let take = |story: &Story, count| {
        let quota = story.client("ann", "c").mutation_quota(true);
        quota.take(story.now, count).is_ok()
    };
    assert!(take(&story, 500));
    story.limits.set(Omitted, DEFAULT, MUTATIONS, Some(1.0));
    assert_eq!([12, 1].map(|count| take(&story, count)), [true, false]);
}

#[test]
fn the_rates_of_clients_that_are_gone_are_forgotten() {
    let mut story = Story::with_default(PRODUCE, 100.0);
    story.limits.set(Omitted, DEFAULT, MUTATIONS, Some(1.0));
    let visit = |story: &Story, id: &str, amount| {
        story.produces("ann", id, amount * 100);
        let quota = story.client("ann", id).mutation_quota(false);
        quota.take(story.now, amount).unwrap();
        [story.rates.rates.len(), story.rates.buckets.len()]
    };
    for id in 0..100 {
        visit(&story, &id.to_string(), 5);
    }
    assert_eq!(visit(&story, "in debt", 100), [101, 101]);
    story.now += secs(40);
    assert_eq!(visit(&story, "new", 1), [2, 2]);
}

#[test]
fn invented_client_ids_neither_fill_the_memory_nor_affect_others() {
    let story = Story::with_default(PRODUCE, 100.0);
    assert_eq!(story.produces("ann", "heavy", 3000), 20);
    for id in 0..100_000 {
        assert_eq!(story.produces("eve", &id.to_string(), 100), 0);
    }
    assert!(story.rates.rates.len() <= 1 << 16);
    assert_eq!(story.produces("ann", "heavy", 0), 20);
}

#[test]
fn refused_connections_do_not_count() {
    let rates = AddressRates::default();
    let start = clock::now();
    let window = Window::new(11, 1);
    let admit = |ms, address: &str| {
        let now = start + Duration::from_millis(ms);
        rates.admit(now, address.parse().unwrap(), 4.0, window)
    };
    let admitted = (0..6000).filter(|n| admit(n * 10, "10.0.0.1").is_ok());
    let count = admitted.count();
    assert!((230..=240).contains(&count), "{count}");
    let burst: Vec<_> = (0..42).map(|_| admit(60_000, "10.0.0.2")).collect();
    let refused = Err(Duration::from_millis(250));
    assert_eq!(burst[39..], [Ok(()), refused, refused]);
}

#[test]
fn addresses_are_written_as_java_reads_them() {
    assert_eq!(parse_address("[::1]"), "::1".parse().ok());
    assert_eq!(parse_address("::ffff:10.0.0.1"), "10.0.0.1".parse().ok());
    assert_eq!(parse_address("[10.0.0.1]"), None);
    assert_eq!(parse_address("localhost"), None);
}
