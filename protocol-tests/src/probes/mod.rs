//! Probes: recorded requests with the responses of Apache Kafka, to which those of a broker are
//! compared.
//!
//! The README in `fixtures/probes` describes the file format. Probes of APIs that the broker does
//! not list in ApiVersions are skipped.

mod compare;
mod layout;
pub mod newer;
mod socket;
mod template;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use serde_json::{Map, Value};

use self::layout::Layouts;
use self::socket::{ProbeConnection, Received};
use self::template::Variables;
use crate::wait::pause;

/// The settings of the Apache Kafka broker that gave the recorded responses.
pub const SETTINGS: &[(&str, &str)] = &[
    ("num.partitions", "4"),
    ("offsets.topic.num.partitions", "4"),
    ("transaction.state.log.num.partitions", "4"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.min.session.timeout.ms", "1000"),
    ("group.max.size", "4"),
    ("group.consumer.max.size", "4"),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "1000",
    ),
    ("socket.request.max.bytes", "2000000"),
    (
        "group.coordinator.rebalance.protocols",
        "classic,consumer,streams,share",
    ),
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("allow.everyone.if.no.acl.found", "true"),
];

const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// Less than the wait of the fetches that an event must wake, and more than a stall.
const SHORTEST_WAIT: Duration = Duration::from_secs(10);
const API_VERSIONS: i16 = 18;

/// A line of `probes.jsonl`: a request and its expected response.
#[derive(Debug)]
pub struct ProbeEntry(Map<String, Value>);

impl ProbeEntry {
    fn text(&self, field: &str) -> Option<&str> {
        self.0.get(field)?.as_str()
    }

    fn number(&self, field: &str) -> Option<i64> {
        self.0.get(field)?.as_i64()
    }

    fn flag(&self, field: &str) -> bool {
        self.0.get(field).and_then(Value::as_bool).unwrap_or(false)
    }

    fn map(&self, field: &str) -> impl Iterator<Item = (&String, &Value)> {
        self.0
            .get(field)
            .and_then(Value::as_object)
            .into_iter()
            .flatten()
    }

    /// The unique name of the entry, which begins with its scenario.
    pub fn name(&self) -> &str {
        self.text("name").expect("an entry has a name")
    }

    pub fn scenario(&self) -> &str {
        self.text("story").expect("an entry has a story")
    }

    fn is_probe(&self) -> bool {
        self.text("kind") == Some("probe")
    }

    fn outcome(&self) -> &str {
        self.text("outcome").expect("an entry has an outcome")
    }

    fn key(&self) -> i16 {
        let key = self.number("key").expect("an entry has a key");
        key.try_into().expect("a key is an i16")
    }

    fn api(&self) -> &str {
        self.text("api").unwrap_or("?")
    }

    fn version(&self) -> i64 {
        let version = self.number("version").expect("an entry has a version");
        self.number("answer_version").unwrap_or(version)
    }

    fn millis(&self, field: &str) -> Option<Duration> {
        let millis = u64::try_from(self.number(field)?).ok()?;
        Some(Duration::from_millis(millis))
    }

    fn response_timeout(&self) -> Duration {
        let seconds = self.0.get("wait_s").and_then(Value::as_f64);
        let recorded = seconds.map(Duration::from_secs_f64);
        if !matches!(self.outcome(), "none" | "silent") {
            return recorded.map_or(LONGEST_WAIT, |it| SHORTEST_WAIT.max(2 * it));
        }
        let quiet = self.millis("quiet_ms").or(recorded);
        quiet.expect("an entry without a response says how long to wait")
    }
}

/// All entries of `probes.jsonl`, and the layouts that decode their responses.
pub struct ProbeSet {
    entries: Vec<ProbeEntry>,
    layouts: Layouts,
}

impl ProbeSet {
    pub fn load() -> Self {
        Self::parse(include_str!("../../fixtures/probes/probes.jsonl"))
    }

    /// The probes for a listener with SASL.
    pub fn load_with_logins() -> Self {
        Self::parse(include_str!("../../fixtures/probes/probes-sasl.jsonl"))
    }

    /// The probes of share groups, with the responses of Apache Kafka 4.4.
    pub fn load_for_share_groups() -> Self {
        Self::parse(include_str!("../../fixtures/probes/probes-share.jsonl"))
    }

    fn parse(text: &str) -> Self {
        let lines = text.lines();
        let entries =
            lines.map(|line| ProbeEntry(serde_json::from_str(line).expect("a line is an object")));
        Self {
            entries: entries.collect(),
            layouts: Layouts::load(),
        }
    }

    pub fn names(&self) -> BTreeSet<&str> {
        let probes = self.entries.iter().filter(|entry| entry.is_probe());
        probes.map(ProbeEntry::name).collect()
    }

    /// Runs the scenarios with the wanted names, in the order of the file.
    pub fn run(
        &self,
        port: u16,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Vec<(&ProbeEntry, ProbeOutcome)> {
        let served = self.served_api_keys(port);
        let mut outcomes = Vec::new();
        for test in self
            .entries
            .chunk_by(|one, next| one.scenario() == next.scenario())
        {
            if is_wanted(test[0].scenario()) {
                let teller = ScenarioRunner::new(self, port, &served);
                outcomes.extend(teller.run(test));
            }
        }
        outcomes.retain(|(entry, outcome)| {
            entry.is_probe() || matches!(outcome, ProbeOutcome::Differs(_))
        });
        outcomes
    }

    fn served_api_keys(&self, port: u16) -> BTreeSet<i16> {
        let ask: Vec<u8> = [0, 18, 0, 0, 0, 0, 0, 7, 0, 0].to_vec();
        let mut socket = ProbeConnection::open(port);
        socket.send(&ask, None);
        let Received::Frame(frame) = socket.receive(LONGEST_WAIT) else {
            panic!("the broker does not respond to ApiVersions");
        };
        let response = self
            .layouts
            .decode(API_VERSIONS, 0, &frame)
            .expect("an ApiVersions response");
        let keys = response["ApiKeys"]
            .as_array()
            .expect("a list of keys")
            .iter();
        keys.map(|key| {
            key["ApiKey"]
                .as_i64()
                .expect("a key")
                .try_into()
                .expect("an i16")
        })
        .collect()
    }
}

#[derive(Debug)]
pub enum ProbeOutcome {
    Agrees,
    /// The differences, one per line.
    Differs(Vec<String>),
    /// The name of the API that the broker does not serve.
    Skipped(String),
}

struct ScenarioRunner<'a> {
    table: &'a ProbeSet,
    port: u16,
    served: &'a BTreeSet<i16>,
    sockets: HashMap<String, ProbeConnection>,
    variables: Variables,
    /// An API that the broker does not serve and that the rest of the scenario depends on.
    missing: Option<String>,
    /// Skipped entries with their missing APIs, since later entries may refer to them.
    skipped: BTreeMap<String, String>,
}

impl<'a> ScenarioRunner<'a> {
    fn new(table: &'a ProbeSet, port: u16, served: &'a BTreeSet<i16>) -> Self {
        Self {
            table,
            port,
            served,
            sockets: HashMap::new(),
            variables: Variables::default(),
            missing: None,
            skipped: BTreeMap::new(),
        }
    }

    fn run(mut self, test: &[ProbeEntry]) -> Vec<(&ProbeEntry, ProbeOutcome)> {
        test.iter()
            .map(|entry| (entry, self.run_or_skip(entry)))
            .collect()
    }

    fn run_or_skip(&mut self, entry: &ProbeEntry) -> ProbeOutcome {
        if let Some(api) = self.missing_api(entry) {
            self.skipped.insert(entry.name().to_owned(), api.clone());
            return ProbeOutcome::Skipped(api);
        }
        match self.run_entry(entry) {
            Ok(()) => ProbeOutcome::Agrees,
            Err(lines) => ProbeOutcome::Differs(lines),
        }
    }

    /// Returns the missing API of an entry. If the entry prepares the scenario or sets a variable,
    /// the rest of the scenario is skipped as well.
    fn missing_api(&mut self, entry: &ProbeEntry) -> Option<String> {
        if self.missing.is_some() {
            return self.missing.clone();
        }
        if let Some(taken) = entry.text("take") {
            return self.skipped.get(taken).cloned();
        }
        // Brokers respond to this API also when ApiVersions does not list it.
        let is_unlisted = entry.api() == "GetTelemetrySubscriptions";
        if entry.outcome() == "closed" || is_unlisted || self.served.contains(&entry.key()) {
            return None;
        }
        let api = entry.api().to_owned();
        // ConsumerGroupHeartbeat creates the group that the rest of its scenario uses.
        let is_ground = entry.api() == "ConsumerGroupHeartbeat";
        if !entry.is_probe() || entry.0.contains_key("save") || is_ground {
            self.missing = Some(api.clone());
        }
        Some(api)
    }

    fn run_entry(&mut self, entry: &ProbeEntry) -> Result<(), Vec<String>> {
        if let Some(span) = entry.millis("pause_ms") {
            pause(span);
        }
        let end = Instant::now() + LONGEST_WAIT;
        loop {
            let got = self.send_and_receive(entry);
            let Some(answer) = self.decode_response(entry, got)? else {
                return Ok(());
            };
            if self.should_retry(entry, &answer) && Instant::now() < end {
                pause(Duration::from_millis(100));
                continue;
            }
            for (name, path) in entry.map("save") {
                let value = compare::value_at_path(&answer, path.as_str().unwrap_or_default());
                self.variables
                    .set(name, value.cloned().unwrap_or(Value::Null));
            }
            return if entry.is_probe() {
                self.compare(entry, answer)
            } else {
                Ok(())
            };
        }
    }

    /// Sends the request of an entry, if it has one, and waits for a response.
    fn send_and_receive(&mut self, entry: &ProbeEntry) -> Received {
        let conn = entry
            .text("conn")
            .expect("an entry has a connection")
            .to_owned();
        let port = self.port;
        let socket = self
            .sockets
            .entry(conn.clone())
            .or_insert_with(|| ProbeConnection::open(port));
        if let Some(frame) = entry.text("frame") {
            socket.send(
                &template::fill_template(frame, &self.variables),
                entry.number("size"),
            );
        }
        if entry.flag("hold") {
            return Received::Nothing;
        }
        let got = socket.receive(entry.response_timeout());
        if matches!(got, Received::Closed) {
            self.sockets.remove(&conn);
        }
        got
    }

    /// Decodes the response, or returns `None` when the entry expects none.
    fn decode_response(
        &self,
        entry: &ProbeEntry,
        got: Received,
    ) -> Result<Option<Value>, Vec<String>> {
        let frame = match (entry.outcome(), got) {
            ("held", Received::Nothing)
            | ("none" | "silent", Received::Nothing)
            | ("closed", Received::Closed) => {
                return Ok(None);
            }
            ("answer", Received::Frame(frame)) => frame,
            (expected, got) => return Err(vec![format!("expected {expected}, got {got}")]),
        };
        let correlation = entry
            .number("correlation")
            .expect("an entry has a correlation id");
        let got = frame.first_chunk().map(|bytes| i32::from_be_bytes(*bytes));
        if got.map(i64::from) != Some(correlation) {
            return Err(vec![format!(
                "expected a response with correlation id {correlation}, got {got:?}"
            )]);
        }
        let response = self
            .table
            .layouts
            .decode(entry.key(), entry.version(), &frame);
        response
            .map(Some)
            .map_err(|why| vec![format!("the response cannot be decoded: {why}")])
    }

    fn should_retry(&self, entry: &ProbeEntry, response: &Value) -> bool {
        let Some(codes) = entry.0.get("repeat_while").and_then(Value::as_array) else {
            return false;
        };
        compare::error_codes(response)
            .iter()
            .any(|code| codes.contains(code))
    }

    fn compare(&self, entry: &ProbeEntry, mut response: Value) -> Result<(), Vec<String>> {
        if crate::KafkaRelease::selected() == crate::KafkaRelease::V4_1 {
            crate::baseline::translate_response(&mut response);
        }
        let response = compare::normalize(response, &self.variables, entry.flag("ordered"));
        let mut expected: BTreeMap<String, Value> = entry
            .map("expect")
            .map(|(path, value)| (path.clone(), value.clone()))
            .collect();
        if entry.key() == API_VERSIONS {
            compare::keep_served_apis(&mut expected, self.served);
        }
        let texts = entry
            .map("texts")
            .map(|(path, value)| (path.clone(), value.clone()));
        expected.extend(texts);
        let mut lines = compare::differences(&expected, &response);
        if lines.is_empty() {
            return Ok(());
        }
        if let Some(request) = entry.0.get("request") {
            lines.insert(0, format!("{} v{} {request}", entry.api(), entry.version()));
        }
        Err(lines)
    }
}
