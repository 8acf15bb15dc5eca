//! Checks the users of an HTTP port with the certificates and the credentials of a Kafka listener.
//! The schema registry and the console have no security settings of their own; each uses those of
//! one listener of the node.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::refusals::PortRefusals;
use super::server::{Peer, PortTls};
use barnabas_authentication::sasl::step::Rejection;
use barnabas_authentication::tls::TlsListeners;
use barnabas_config::login_listener::LoginListener;
use barnabas_config::options::Options;
use barnabas_config::{BrokerConfig, ConfigError};
use barnabas_net::authenticate::Authentication;
use barnabas_net::failed_login::Stage;
use barnabas_os::{clock, tasks};
use barnabas_security::principal::Principal;

const TOKEN_MECHANISM: &str = "OAUTHBEARER";

/// Limits the password checks that run at once. Each takes milliseconds of CPU time, and an
/// unauthenticated client can ask for one.
static PASSWORD_CHECKS: Semaphore = Semaphore::const_new(2);

#[derive(Clone)]
pub enum Credentials {
    /// A user and a password.
    Password(String, String),
    Token(String),
}

/// Authenticates the clients of one HTTP port.
pub struct Logins {
    pub options: Arc<Options>,
    /// The listener that `select` has returned at the start.
    pub listener: LoginListener,
    /// Returns the listener whose settings the port uses under the given options.
    pub select: fn(&BrokerConfig) -> Result<LoginListener, ConfigError>,
    pub tls: TlsListeners,
    /// Set if the listener uses SASL.
    pub sasl: Option<Authentication>,
    pub refusals: Arc<PortRefusals>,
}

impl Logins {
    /// The certificates of the port, if it has TLS.
    pub fn tls(&self) -> Option<PortTls> {
        self.listener.protocol.uses_tls().then(|| PortTls {
            listeners: self.tls.clone(),
            listener: self.listener.name.clone(),
            refusals: self.refusals.clone(),
        })
    }

    /// Fails if this port is open without a login, but would need one under the current options.
    /// Listeners can be added and changed while the node runs, and the port must not stay a way
    /// around them.
    pub fn check_listeners(&self) -> Result<(), &'static str> {
        match (self.select)(&self.options.current().config) {
            Ok(current) if self.listener.needs_login || !current.needs_login => Ok(()),
            Ok(_) | Err(_) => {
                Err("the listeners of the node have changed; put them in its file, and restart it")
            }
        }
    }

    /// Whether clients log in with a password or a token, that is, whether the listener uses SASL.
    pub fn takes_credentials(&self) -> bool {
        self.sasl.is_some()
    }

    pub fn takes_tokens(&self) -> bool {
        self.sasl
            .as_ref()
            .is_some_and(|it| it.sasl.mechanism(TOKEN_MECHANISM).is_some())
    }

    /// The principal of a client on a port without SASL: that of its certificate, or ANONYMOUS if
    /// the listener requires none.
    pub fn without_credentials(&self, peer: &Peer) -> Result<Principal, &'static str> {
        if self.listener.needs_login && peer.principal == Principal::ANONYMOUS {
            let cause = "a client certificate is needed";
            self.refusals
                .report_failed_login(peer.address, Stage::Tls, &Rejection::because(cause));
            return Err(cause);
        }
        Ok(peer.principal.clone())
    }

    /// Verifies a password or a token, and returns its principal. As on the Kafka listener, a
    /// failure is reported and its response is delayed.
    pub async fn check(
        &self,
        credentials: Credentials,
        peer: &Peer,
    ) -> Result<Principal, &'static str> {
        let Authentication { sasl, stored } =
            self.sasl.as_ref().ok_or("the port takes no login")?;
        let checked = match credentials {
            Credentials::Token(token) => {
                let checked = sasl.check_token(&token).await;
                checked.map_err(|why| (Some(TOKEN_MECHANISM), why))
            }
            Credentials::Password(name, password) => {
                let sasl = sasl.clone();
                let stored = stored.clone();
                let turn = PASSWORD_CHECKS.acquire().await;
                let check = move || (sasl.check_password(&*stored, &name, &password), drop(turn)).0;
                let checked = tasks::spawn_blocking(check).await;
                checked.unwrap_or_else(|_| Err((None, Rejection::default())))
            }
        };
        let (mechanism, rejection) = match checked {
            Ok(identity) => return Ok(identity.principal),
            Err(failure) => failure,
        };
        self.refusals
            .report_failed_login(peer.address, Stage::Sasl(mechanism), &rejection);
        clock::sleep(sasl.failure_delay).await;
        Err("the credentials are invalid")
    }
}
