//! Renews the token of this process in the background (`ExpiringCredentialRefreshingLogin`), so that
//! a login waits for the issuer only if no token is valid.

use std::sync::{Arc, Once};
use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::client_credentials::ClientCredentials;
use super::endpoint::Endpoint;
use super::http::HttpError;
use barnabas_base::Backoff;
use barnabas_base::logging::warn;
use barnabas_config::ConfigError;
use barnabas_config::sasl::SaslOptions;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;

const LOGGER: &str = "barnabas::security::sasl::oauth::token_source";

/// The least time between getting a token or a final error and the next request.
const REQUEST_INTERVAL_MIN_MS: u32 = 1000;

/// A token from an issuer that is renewed in the background. Renewals begin with the first login,
/// and end when this is dropped.
pub(super) struct RenewedToken {
    renewer: Arc<Renewer>,
    start: Once,
    tasks: Tasks,
}

struct Renewer {
    grant: ClientCredentials,
    /// The share of its lifetime after which a token is renewed.
    renewal_factor: f64,
    backoff_min: Duration,
    /// As in Kafka, this is also the time for which a login waits for further attempts.
    backoff_max: Duration,
    state: watch::Sender<State>,
    /// Notified by each login, so that the task compares the renewal time with the wall clock
    /// again. A sleep does not follow jumps of that clock.
    used: Notify,
}

#[derive(Default)]
struct State {
    token: String,
    usable_until_ms: i64,
    /// The last error, once further attempts are not worth waiting for.
    failure: Option<Arc<HttpError>>,
}

impl RenewedToken {
    pub(super) fn load(endpoint: Endpoint, options: &SaslOptions<'_>) -> Result<Self, ConfigError> {
        let time = |name| {
            let millis: i64 = options.get(name)?;
            Ok::<_, ConfigError>(Duration::from_millis(millis.max(10).unsigned_abs()))
        };
        let renewal_factor: f64 = options.get("sasl.login.refresh.window.factor")?;
        let renewer = Renewer {
            grant: ClientCredentials::load(endpoint, options)?,
            renewal_factor: renewal_factor.clamp(0.5, 1.0),
            backoff_min: time("sasl.login.retry.backoff.ms")?,
            backoff_max: time("sasl.login.retry.backoff.max.ms")?,
            state: watch::Sender::default(),
            used: Notify::new(),
        };
        Ok(Self {
            renewer: Arc::new(renewer),
            start: Once::new(),
            tasks: Tasks::new(),
        })
    }

    /// Returns a valid token. If there is none, it waits until one is issued or the attempts have
    /// failed.
    pub(super) async fn current(&self) -> Result<String, Arc<HttpError>> {
        self.start.call_once(|| self.start_renewals());
        self.renewer.used.notify_one();
        let mut state = self.renewer.state.subscribe();
        loop {
            if let Some(outcome) = state.borrow_and_update().outcome() {
                return outcome;
            }
            state.changed().await.expect("the renewer owns the sender");
        }
    }

    /// Starts the renewal task on a thread of its own, because the thread of the first login may
    /// end or block on a disk.
    fn start_renewals(&self) {
        let renewer = self.renewer.clone();
        let tasks = self.tasks.clone();
        let work = async move {
            tasks.until_stopped(renewer.keep_current()).await;
        };
        self.tasks
            .spawn_on_own_thread("token-renewal", Box::pin(work));
    }
}

impl Drop for RenewedToken {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

impl State {
    /// The token or the error for a login; `None` while the login should wait.
    fn outcome(&self) -> Option<Result<String, Arc<HttpError>>> {
        if clock::wall_ms() < self.usable_until_ms {
            Some(Ok(self.token.clone()))
        } else {
            self.failure.clone().map(Err)
        }
    }
}

impl Renewer {
    async fn keep_current(&self) {
        loop {
            let (token, expiry_ms) = self.request_until_issued().await;
            let now_ms = clock::wall_ms();
            #[expect(clippy::cast_possible_truncation, reason = "a share of an i64")]
            let fresh_ms = ((expiry_ms - now_ms) as f64 * self.renewal_factor) as i64;
            let renewal_ms = now_ms.saturating_add(fresh_ms.max(REQUEST_INTERVAL_MIN_MS.into()));
            self.state.send_replace(State {
                token,
                // A token that has already expired by this clock is still used until its renewal,
                // and the server decides whether it is valid.
                usable_until_ms: expiry_ms.max(renewal_ms),
                failure: None,
            });
            while let Ok(left_ms @ 1..) = u64::try_from(renewal_ms - clock::wall_ms()) {
                let left = Duration::from_millis(left_ms.min(u32::MAX.into()));
                let _ = clock::timeout(left, self.used.notified()).await;
            }
        }
    }

    /// Requests a token until one is issued, and returns it with its expiry. Waiting logins get the
    /// error once it is permanent or the attempts have taken `backoff_max`.
    async fn request_until_issued(&self) -> (String, i64) {
        let began = clock::now();
        let mut backoff = Backoff::doubling(self.backoff_min);
        loop {
            let error = match self.grant.request_token().await {
                Ok(issued) => return issued,
                Err(error) => error,
            };
            if backoff.failures() == 0 && !self.state.borrow().token.is_empty() {
                warn!(from = %self.grant.endpoint, %error, "the token of this process cannot be renewed");
            }
            let mut delay = backoff
                .next_delay(self.backoff_max)
                .max(error.requested_pause());
            if !error.is_transient() || clock::now() - began + delay > self.backoff_max {
                delay = delay.max(Duration::from_millis(REQUEST_INTERVAL_MIN_MS.into()));
                self.state
                    .send_modify(|it| it.failure = Some(Arc::new(error)));
            }
            clock::sleep(delay).await;
        }
    }
}
