//! Counts the requests of a node that serves metrics: their times, sizes, errors and throttling.
//!
//! Each worker thread counts in a shard of its own, so that threads share no memory and a shard's lock is
//! contended only during a scrape.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::summary::RequestSummary;
use barnabas_base::histogram::Histogram;
use barnabas_os::clock;
use barnabas_os::per_worker::{PerWorker, WorkerRef};
use barnabas_protocol::error::ErrorCode;
use barnabas_security::client_traffic::{ClientTraffic, ConnectedClients};
use barnabas_security::session::{ListenerKind, Session};

/// The counts of all requests that have arrived on the listeners of a node.
pub struct RequestStats {
    shards: PerWorker<Shard>,
    pub clients: Arc<ConnectedClients>,
}

type Shard = WorkerRef<Mutex<Vec<(RequestKind, RequestCounts)>>>;

/// An API. Fetch is counted apart for consumers and followers, as in Kafka.
#[derive(Clone, Copy)]
struct RequestKind {
    api_key: i16,
    is_replication: bool,
    api_name: &'static str,
}

/// The counts of one kind of request.
#[derive(Clone, Default)]
pub struct RequestCounts {
    /// The times of the requests that never had to wait.
    immediate: Histogram,
    /// The times of the others: until their first wait, from then on, and in all.
    before_wait: Histogram,
    after_wait: Histogram,
    waited: Histogram,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// The number of responses with any error, and of requests that closed their connection.
    pub failed: u64,
    pub errors: ErrorCounts,
    pub throttled: u64,
    pub throttle_ms: u64,
}

/// How often each error has occurred, by its name.
pub type ErrorCounts = BTreeMap<&'static str, u64>;

/// Measures one request.
pub(crate) struct RequestMeter {
    shard: Shard,
    client: Option<Arc<ClientTraffic>>,
    api_name: &'static str,
    /// This and the next two fields are readings of `clock::stopwatch_nanos`.
    began: u64,
    /// The end of the request unless it waits, if that is known already.
    work_ended: Option<u64>,
    first_wait: Option<u64>,
    /// Most requests have no error, and need no map.
    errors: Option<Box<ErrorCounts>>,
}

/// The start and the end, by the stopwatch, of the work that several requests have shared.
#[derive(Clone, Copy)]
pub struct SharedWork {
    began: u64,
    ended: u64,
}

impl SharedWork {
    /// The work that ends now.
    pub fn since(began: u64) -> Self {
        Self {
            began,
            ended: clock::stopwatch_nanos(),
        }
    }
}

impl RequestStats {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            shards: PerWorker::default(),
            clients: Arc::default(),
        })
    }

    /// Starts to measure a request. The first request of a session names its client.
    pub(crate) fn begin(
        &self,
        api_name: &'static str,
        session: &Session,
        client_id: Option<&str>,
        shared_work: Option<SharedWork>,
    ) -> RequestMeter {
        let user = &session.principal;
        let client_id = client_id.unwrap_or_default();
        let connect = || self.clients.connect(user.name(), client_id);
        RequestMeter {
            shard: self.shards.own().clone(),
            client: match session.kind {
                ListenerKind::Broker => Some(session.traffic.get_or_init(connect).clone()),
                ListenerKind::Controller => None,
            },
            api_name,
            began: shared_work.map_or_else(clock::stopwatch_nanos, |it| it.began),
            work_ended: shared_work.map(|it| it.ended),
            first_wait: None,
            errors: None,
        }
    }

    /// The counts of all threads, by the names of Kafka's request metrics.
    pub fn counts(&self) -> BTreeMap<&'static str, RequestCounts> {
        let mut all = BTreeMap::<_, RequestCounts>::new();
        for shard in self.shards.all() {
            for (kind, counts) in shard.lock().iter() {
                all.entry(kind.name()).or_default().merge(counts);
            }
        }
        all
    }
}

impl RequestKind {
    fn name(self) -> &'static str {
        match (self.api_name, self.is_replication) {
            ("Fetch", true) => "FetchFollower",
            ("Fetch", false) => "FetchConsumer",
            (name, _) => name,
        }
    }
}

impl RequestMeter {
    /// Records that the request has to wait, for example for records or for replicas.
    pub(crate) fn waits(&mut self) {
        self.first_wait.get_or_insert_with(clock::stopwatch_nanos);
    }

    /// Counts an error code of the response.
    pub(crate) fn error(&mut self, code: i16) {
        // Controllers of later Kafka releases may return codes that this release lacks.
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        self.count_error(code.name());
    }

    /// Counts a request that closes its connection instead of a response.
    pub(crate) fn closes_connection(&mut self) {
        self.count_error("CONNECTION_CLOSED");
    }

    fn count_error(&mut self, name: &'static str) {
        *self.errors.get_or_insert_default().entry(name).or_default() += 1;
    }

    pub(crate) fn end(&self, summary: &RequestSummary) {
        let known_end = self.work_ended.filter(|_| self.first_wait.is_none());
        let now = known_end.unwrap_or_else(clock::stopwatch_nanos);
        let bytes_in = summary.bytes_in as u64;
        let bytes_out = summary.bytes_out as u64;
        let throttle_ms = u64::from(summary.throttle_ms);
        if let Some(client) = &self.client {
            client.bytes_in.fetch_add(bytes_in, Ordering::Relaxed);
            client.bytes_out.fetch_add(bytes_out, Ordering::Relaxed);
            if throttle_ms > 0 {
                client.throttle_ms.fetch_add(throttle_ms, Ordering::Relaxed);
            }
        }
        let kind = RequestKind {
            api_key: summary.api_key,
            is_replication: summary.is_replication,
            api_name: self.api_name,
        };
        let mut shard = self.shard.lock();
        let counts = counts_of(&mut shard, kind);
        match self.first_wait {
            None => counts.immediate.record(now - self.began),
            Some(first_wait) => {
                counts.before_wait.record(first_wait - self.began);
                counts.after_wait.record(now - first_wait);
                counts.waited.record(now - self.began);
            }
        }
        counts.bytes_in += bytes_in;
        counts.bytes_out += bytes_out;
        counts.throttled += u64::from(throttle_ms > 0);
        counts.throttle_ms += throttle_ms;
        if let Some(errors) = &self.errors {
            counts.failed += 1;
            counts.add_errors(errors);
        }
    }
}

fn counts_of(
    shard: &mut Vec<(RequestKind, RequestCounts)>,
    kind: RequestKind,
) -> &mut RequestCounts {
    let is_kind = |(it, _): &(RequestKind, _)| {
        it.api_key == kind.api_key && it.is_replication == kind.is_replication
    };
    let at = shard.iter().position(is_kind).unwrap_or_else(|| {
        shard.push((kind, RequestCounts::default()));
        shard.len() - 1
    });
    &mut shard[at].1
}

impl RequestCounts {
    pub fn requests(&self) -> u64 {
        self.immediate.count() + self.waited.count()
    }

    /// Returns the times of all requests before their first wait ("local"), after it ("remote"),
    /// and in total. A request that never waited has a remote time of zero.
    pub fn phases(&self) -> [(&'static str, Histogram); 3] {
        let mut local = self.immediate.clone();
        let mut total = self.immediate.clone();
        local.merge(&self.before_wait);
        total.merge(&self.waited);
        let mut remote = self.after_wait.clone();
        remote.record_zeros(self.immediate.count());
        [("local", local), ("remote", remote), ("total", total)]
    }

    fn merge(&mut self, other: &Self) {
        self.immediate.merge(&other.immediate);
        self.before_wait.merge(&other.before_wait);
        self.after_wait.merge(&other.after_wait);
        self.waited.merge(&other.waited);
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.failed += other.failed;
        self.add_errors(&other.errors);
        self.throttled += other.throttled;
        self.throttle_ms += other.throttle_ms;
    }

    fn add_errors(&mut self, errors: &ErrorCounts) {
        for (name, count) in errors {
            *self.errors.entry(name).or_default() += count;
        }
    }
}
