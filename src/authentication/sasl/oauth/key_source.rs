//! Keeps the keys of an issuer current. One task reads them: at the start, at an interval, and when
//! a token fits none. While the issuer is unreachable, the last keys stay in use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::{Notify, watch};

use super::endpoint::Endpoint;
use super::http::{HttpError, Request};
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

pub(super) struct KeySource {
    endpoint: Endpoint,
    refresh_interval: Duration,
    backoff_min: Duration,
    backoff_max: Duration,
    state: watch::Sender<State>,
    wanted: Notify,
}

#[derive(Default)]
struct State {
    keys: Option<Arc<KeySet>>,
    /// When the last finished attempt began.
    attempted: Option<Instant>,
}

impl KeySource {
    /// Fails if a file cannot be used. A server may be down for now, so it is not asked yet.
    pub(super) fn new(endpoint: Endpoint, options: &SaslOptions<'_>) -> Result<Self, ConfigError> {
        let time = |name: &str| {
            let millis: i64 = options.get(&format!("sasl.oauthbearer.jwks.endpoint.{name}"))?;
            Ok::<_, ConfigError>(Duration::from_millis(millis.max(1).unsigned_abs()))
        };
        let source = Self {
            endpoint,
            refresh_interval: time("refresh.ms")?,
            backoff_min: time("retry.backoff.ms")?,
            backoff_max: time("retry.backoff.max.ms")?,
            state: watch::Sender::default(),
            wanted: Notify::new(),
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

    /// The keys for a login. A file is read again, so that a removed key is void at once.
    pub(super) async fn current(&self) -> Option<Arc<KeySet>> {
        match self.endpoint.is_file() {
            true => self.refreshed().await,
            false => self.state.borrow().keys.clone(),
        }
    }

    /// The keys after the next attempt to read them, or the old ones if that takes too long.
    pub(super) async fn refreshed(&self) -> Option<Arc<KeySet>> {
        let (asked, mut state) = (clock::now(), self.state.subscribe());
        let had_keys = state.borrow().keys.is_some();
        self.wanted.notify_one();
        let is_new = |it: &State| it.attempted >= Some(asked) || (it.keys.is_some() && !had_keys);
        tokio::select! {
            biased;
            () = async { drop(state.wait_for(is_new).await) } => {}
            () = clock::sleep(WAIT_MAX) => {}
        }
        self.state.borrow().keys.clone()
    }

    pub(super) async fn keep_current(self: Arc<Self>) {
        let (mut backoff, mut document) = (Backoff::doubling(self.backoff_min), None::<Bytes>);
        loop {
            let began = clock::now();
            let read = self
                .endpoint
                .read(&Request::default())
                .await
                .map(|it| it.body)
                .and_then(|new| {
                    if document.as_ref() != Some(&new) || backoff.failures() > 0 {
                        let keys = self.replace_keys(&new)?;
                        info!(from = %self.endpoint, keys, "read the keys that verify tokens");
                        document = Some(new);
                    }
                    Ok(())
                });
            self.state.send_modify(|it| it.attempted = Some(began));
            let delay = match read {
                Ok(()) => {
                    backoff = Backoff::doubling(self.backoff_min);
                    self.refresh_interval
                }
                Err(error) => {
                    if backoff.failures() == 0 {
                        warn!(
                            from = %self.endpoint,
                            %error,
                            "the keys that verify tokens cannot be read; earlier ones stay in use"
                        );
                    }
                    backoff.next_delay(self.backoff_max)
                }
            };
            tokio::select! {
                biased;
                () = self.requested(began) => {}
                () = clock::sleep(delay) => {}
            }
        }
    }

    async fn requested(&self, last_attempt: Instant) {
        if !self.endpoint.is_file() {
            clock::sleep_until(last_attempt + REQUEST_INTERVAL_MIN).await;
        }
        self.wanted.notified().await;
    }

    /// Returns the number of usable keys.
    fn replace_keys(&self, document: &[u8]) -> Result<usize, HttpError> {
        let keys = KeySet::parse(document, self.endpoint.is_file());
        let keys = keys.ok_or(HttpError::Content("a JSON Web Key Set"))?;
        let count = keys.len();
        self.state.send_modify(|it| it.keys = Some(Arc::new(keys)));
        Ok(count)
    }
}
