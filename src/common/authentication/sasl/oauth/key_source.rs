//! Keeps the keys current with which an issuer's OAuth tokens are verified. One task reads them: at
//! the start, at an interval, and when a token matches none. While the issuer is unreachable, the
//! last keys stay in use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::endpoint::Endpoint;
use super::http::{Document, HttpError, Request};
use super::key_requests::{self, Admission, KeyRequests};
use super::keys::KeySet;
use barnabas_base::Backoff;
use barnabas_base::logging::{info, warn};
use barnabas_config::ConfigError;
use barnabas_config::sasl::SaslOptions;
use barnabas_os::clock;
use barnabas_os::disk::Disk;

const LOGGER: &str = "barnabas::security::sasl::oauth::key_source";

/// The least time between two requests to the issuer that clients can cause.
const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The longest time for which a login waits for new keys.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The shortest interval that the header `Cache-Control` of the issuer can set.
const MAX_AGE_MIN: Duration = Duration::from_secs(300);

pub(super) struct KeySource {
    endpoint: Endpoint,
    /// The file with the bearer token that the server requires.
    token_file: Option<Endpoint>,
    refresh_interval: Duration,
    backoff_min: Duration,
    backoff_max: Duration,
    state: watch::Sender<State>,
    pub(super) status: Arc<Mutex<KeyStatus>>,
    /// Notified by a login that wants the keys to be read again.
    wanted: Notify,
    requests: Mutex<KeyRequests>,
}

/// The state of the keys of a listener, for its metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyStatus {
    pub usable_keys: usize,
    /// When the last successful attempt to read the keys began.
    pub read_at: Option<Instant>,
    /// The number of attempts that have failed since then.
    pub failures: u64,
}

#[derive(Default)]
struct State {
    keys: Option<Arc<KeySet>>,
    /// When the last finished attempt began.
    attempted: Option<Instant>,
}

impl KeySource {
    /// Creates the source. A key file is read at once, and an unusable one is an error. A server is
    /// not contacted yet, since it may be down temporarily.
    pub(super) fn new(endpoint: Endpoint, options: &SaslOptions<'_>) -> Result<Self, ConfigError> {
        let time = |name: &str| {
            let millis: i64 = options.get(&format!("sasl.oauthbearer.jwks.endpoint.{name}"))?;
            Ok::<_, ConfigError>(Duration::from_millis(millis.max(1).unsigned_abs()))
        };
        let token_file = options.text("sasl.oauthbearer.jwks.endpoint.token.file");
        let source = Self {
            endpoint,
            token_file: token_file.map(|path| Endpoint::File(path.into())),
            refresh_interval: time("refresh.ms")?,
            backoff_min: time("retry.backoff.ms")?,
            backoff_max: time("retry.backoff.max.ms")?,
            state: watch::Sender::default(),
            status: Arc::default(),
            wanted: Notify::new(),
            requests: Mutex::default(),
        };
        if let Endpoint::File(path) = &source.endpoint {
            let read = Disk.read(path).map_err(HttpError::from);
            read.and_then(|it| source.replace_keys(&it))
                .map_err(|why| {
                    options.error(format_args!(
                        "the keys in {} cannot be used: {why}",
                        source.endpoint
                    ))
                })?;
        }
        Ok(source)
    }

    /// The keys for a login. A key file is read again for each login, so that a removed key stops
    /// working at once.
    pub(super) async fn current(&self) -> Option<Arc<KeySet>> {
        if !self.endpoint.is_file() {
            return self.keys_when(|it| it.keys.is_some()).await;
        }
        let asked = clock::now();
        self.wanted.notify_one();
        self.keys_when(|it| it.attempted >= Some(asked)).await
    }

    /// Whether the issuer was asked so recently that a wrong signature is no reason to ask again.
    pub(super) fn is_recent(&self) -> bool {
        let attempted = self.state.borrow().attempted;
        attempted.is_some_and(|it| clock::now() < it + key_requests::PERIOD)
    }

    /// Has the keys read again because of a token with this key id, and returns them. Returns
    /// `None` for a file, or if the limit of requests is reached.
    pub(super) async fn refreshed_for(&self, key_id: &str) -> Option<Arc<KeySet>> {
        if self.endpoint.is_file() {
            return None;
        }
        let now = clock::now();
        let asked = match self.requests.lock().admit(key_id, now) {
            Admission::Granted => {
                self.wanted.notify_one();
                now
            }
            Admission::Repeated(asked) => asked,
            Admission::Refused => return None,
        };
        self.keys_when(|it| it.attempted >= Some(asked)).await
    }

    /// The keys once a condition holds, or the present ones if that takes too long.
    async fn keys_when(&self, condition: impl Fn(&State) -> bool) -> Option<Arc<KeySet>> {
        let mut state = self.state.subscribe();
        let _ = clock::timeout(WAIT_MAX, state.wait_for(condition)).await;
        self.state.borrow().keys.clone()
    }

    /// The task that reads the keys: periodically, on the request of a login, and with a backoff
    /// after failures.
    pub(super) async fn keep_current(self: Arc<Self>) {
        let mut backoff = Backoff::doubling(self.backoff_min);
        let mut known = None::<Bytes>;
        loop {
            let began = clock::now();
            let read = self.read().await.and_then(|Document { body, max_age }| {
                if known.as_ref() != Some(&body) || backoff.failures() > 0 {
                    let keys = self.replace_keys(&body)?;
                    info!(from = %self.endpoint, keys, "read the keys that verify tokens");
                    known = Some(body);
                }
                Ok(max_age)
            });
            self.record_attempt(began, read.is_ok());
            let delay = match read {
                Ok(max_age) => {
                    backoff = Backoff::doubling(self.backoff_min);
                    refresh_delay(self.refresh_interval, max_age)
                }
                Err(error) => {
                    if backoff.failures() == 0 {
                        warn!(
                            from = %self.endpoint,
                            %error,
                            "the keys that verify tokens cannot be read; earlier ones stay in use"
                        );
                    }
                    backoff
                        .next_delay(self.backoff_max)
                        .max(error.requested_pause())
                }
            };
            // While a server fails, logins must not cut the backoff short.
            let follows_logins = backoff.failures() == 0 || self.endpoint.is_file();
            tokio::select! {
                biased;
                () = self.requested(began), if follows_logins => {}
                () = clock::sleep(delay) => {}
            }
        }
    }

    async fn read(&self) -> Result<Document, HttpError> {
        let mut request = Request::default();
        if let Some(file) = &self.token_file {
            let unreadable = |why| std::io::Error::other(format!("{file}: {why}"));
            let token = file.read_token().await.map_err(unreadable)?;
            request.authorization = Some(format!("Bearer {token}"));
        }
        self.endpoint.read(&request).await
    }

    fn record_attempt(&self, began: Instant, has_succeeded: bool) {
        let mut status = self.status.lock();
        if has_succeeded {
            status.read_at = Some(began);
            status.failures = 0;
        } else {
            status.failures += 1
        }
        self.state.send_modify(|it| it.attempted = Some(began));
    }

    /// Waits until a login asks for new keys. For a server, it also waits out
    /// `REQUEST_INTERVAL_MIN`.
    async fn requested(&self, last_attempt: Instant) {
        if !self.endpoint.is_file() {
            clock::sleep_until(last_attempt + REQUEST_INTERVAL_MIN).await;
        }
        self.wanted.notified().await;
    }

    /// Parses a key set and puts it into use. Returns the number of usable keys.
    fn replace_keys(&self, document: &[u8]) -> Result<usize, HttpError> {
        let keys = KeySet::parse(document, self.endpoint.is_file());
        let keys = keys.ok_or(HttpError::Content(
            "a JSON Web Key Set, whose URL is the jwks_uri of the issuer",
        ))?;
        let count = keys.len();
        self.status.lock().usable_keys = count;
        self.state.send_modify(|it| it.keys = Some(Arc::new(keys)));
        Ok(count)
    }
}

/// The time until the next periodic read. The issuer's `max-age` can shorten the configured
/// interval, but not below `MAX_AGE_MIN`.
fn refresh_delay(interval: Duration, max_age: Option<Duration>) -> Duration {
    max_age.map_or(interval, |it| it.max(MAX_AGE_MIN).min(interval))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_shortens_the_interval_down_to_five_minutes() {
        let delay = |interval, max_age: Option<u64>| {
            let max_age = max_age.map(Duration::from_secs);
            refresh_delay(Duration::from_secs(interval), max_age).as_secs()
        };
        let ages = [None, Some(15), Some(900), Some(86_400)];
        assert_eq!(ages.map(|it| delay(3600, it)), [3600, 300, 900, 3600]);
        assert_eq!(ages.map(|it| delay(60, it)), [60; 4]);
    }
}
