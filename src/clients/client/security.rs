//! TLS and SASL of a connection, and when it must log in again (KIP-368).

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::relay::Relay;
use barnabas_authentication::sasl::login::Login;

/// How a connection protects itself and proves its identity.
#[derive(Clone, Debug, Default)]
pub struct Security {
    pub tls: Option<Arc<rustls::ClientConfig>>,
    pub login: Option<Arc<Login>>,
    /// Takes the place of the socket, and supplies the identity.
    pub relay: Option<Arc<dyn Relay>>,
    /// Ends the connection if the other machine acknowledges nothing for this long.
    pub silence_max: Option<Duration>,
}

/// When and with which credentials a connection must reauthenticate, before the broker ends its
/// SASL session.
#[derive(Debug)]
pub(super) struct Renewal {
    pub(super) login: Arc<Login>,
    pub(super) due: Instant,
}

impl Renewal {
    /// Schedules reauthentication after 85 % of the session's lifetime; Kafka's clients choose
    /// between 85 % and 95 %. Returns `None` for a session that does not expire.
    pub(super) fn of(login: Arc<Login>, began: Instant, lifetime_ms: i64) -> Option<Box<Self>> {
        let lifetime_ms = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0)?;
        let due = began.checked_add(Duration::from_millis(lifetime_ms).mul_f64(0.85))?;
        Some(Box::new(Self { login, due }))
    }
}
