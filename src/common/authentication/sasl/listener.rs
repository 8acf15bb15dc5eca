//! The mechanisms of a listener, and the exchange of messages with one client.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use super::credentials::StoredCredentials;
use super::oauth::{self, KeyStatus, TokenCheck};
use super::plain::{self, Passwords};
use super::scram::{Challenged, UNKNOWN_USER, check_password};
use super::step::{Identity, Rejection, Step};
use super::verified::{CredentialSnapshot, VerifiedLogins};
use barnabas_base::logging::warn;
use barnabas_config::sasl::{JavaEnvironment, SaslMechanism, SaslOptions};
use barnabas_config::{BrokerConfig, ConfigError};
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_security::scram;

const LOGGER: &str = "barnabas::security::sasl::listener";

/// The settings of a listener with SASL. As in Kafka, they do not change while the node runs.
pub struct ListenerSasl {
    mechanisms: Vec<EnabledMechanism>,
    /// The most bytes that a frame may have during a login.
    pub frame_limit: usize,
    /// How long the response to a failed login is delayed, which slows down guessing.
    pub failure_delay: Duration,
    /// The cache of HTTP passwords that were verified recently, created on first use.
    verified: OnceLock<Box<VerifiedLogins>>,
}

/// One SASL mechanism of a listener, with its settings.
pub struct EnabledMechanism {
    mechanism: SaslMechanism,
    check: Check,
    /// `connections.max.reauth.ms`, if it is positive.
    session_ms_max: Option<i64>,
}

/// How a mechanism checks the credentials of a client.
enum Check {
    Plain(Passwords),
    Scram(scram::Mechanism),
    OAuth(Box<TokenCheck>),
}

impl ListenerSasl {
    /// Reads the options of a listener, and the file with the keys of tokens if there is one.
    pub fn load(
        config: &BrokerConfig,
        java: &JavaEnvironment,
        listener: &str,
    ) -> Result<Self, ConfigError> {
        const OPTION: &str = "sasl.enabled.mechanisms";
        let own = config.for_listener(listener, None)?;
        let mut mechanisms: Vec<EnabledMechanism> = Vec::new();
        for name in &own.sasl_enabled_mechanisms {
            let mechanism = SaslMechanism::parse(OPTION, name)?;
            if mechanisms.iter().all(|it| it.mechanism != mechanism) {
                let options = SaslOptions::of_listener(config, java, listener, mechanism)?;
                let enabled = EnabledMechanism::load(&options, listener)?;
                if let Check::OAuth(check) = &enabled.check {
                    check.refuse_lost_protection(config, &options, listener)?;
                }
                mechanisms.push(enabled);
            }
        }
        if mechanisms.is_empty() {
            let why = "No SASL mechanisms are enabled";
            return Err(ConfigError::invalid_value(OPTION, "", why));
        }
        let delay_ms = own.connection_failed_authentication_delay_ms.unsigned_abs();
        Ok(Self {
            mechanisms,
            frame_limit: own
                .sasl_server_max_receive_size
                .try_into()
                .unwrap_or(usize::MAX),
            failure_delay: Duration::from_millis(delay_ms.into()),
            verified: OnceLock::new(),
        })
    }

    /// Starts the tasks that refresh the keys with which OAuth tokens are verified.
    pub fn start(&self, tasks: &Tasks) {
        for enabled in &self.mechanisms {
            if let Check::OAuth(check) = &enabled.check {
                check.start(tasks);
            }
        }
    }

    /// The state of the keys, if the listener takes signed tokens.
    pub fn key_status(&self) -> Option<Arc<Mutex<KeyStatus>>> {
        self.mechanisms.iter().find_map(|it| match &it.check {
            Check::OAuth(check) => check.key_status(),
            Check::Plain(_) | Check::Scram(_) => None,
        })
    }

    /// Whether the listener accepts unsigned tokens by default, and not because the options ask for
    /// it.
    pub(crate) fn implies_unsecured_tokens(&self) -> bool {
        let mut checks = self.mechanisms.iter().map(|it| &it.check);
        checks.any(|it| matches!(it, Check::OAuth(check) if check.is_unsecured_by_default()))
    }

    pub fn mechanism_names(&self) -> impl Iterator<Item = &'static str> {
        self.mechanisms.iter().map(EnabledMechanism::name)
    }

    pub fn mechanism(&self, name: &str) -> Option<&EnabledMechanism> {
        self.mechanisms.iter().find(|it| it.name() == name)
    }

    /// Checks the name and password of HTTP Basic authentication with PLAIN and SCRAM. This blocks
    /// for milliseconds, unless the same password was verified recently. An error includes the name
    /// of the mechanism that has the user, if any.
    pub fn check_password(
        &self,
        stored: &dyn StoredCredentials,
        name: &str,
        password: &str,
    ) -> Result<Identity, (Option<&'static str>, Rejection)> {
        let verified = self
            .verified
            .get_or_init(|| Box::new(VerifiedLogins::new()));
        let snapshot = CredentialSnapshot::new(stored, name);
        let digest = verified.digest(&snapshot, password);
        if let Some(identity) = verified.find(&digest) {
            return Ok(identity);
        }
        let identity = self.verify_password(&snapshot, name, password)?;
        verified.insert(digest, identity.clone());
        Ok(identity)
    }

    /// Tries each mechanism in turn. If all fail, it returns the rejection and the name of the
    /// first one that has this user.
    fn verify_password(
        &self,
        stored: &dyn StoredCredentials,
        name: &str,
        password: &str,
    ) -> Result<Identity, (Option<&'static str>, Rejection)> {
        let mut known = None;
        for enabled in &self.mechanisms {
            let checked = match &enabled.check {
                Check::Plain(passwords) => passwords.check(&plain::message(name, password)),
                Check::Scram(mechanism) => {
                    check_password(*mechanism, stored, (name, password), clock::wall_ms())
                }
                Check::OAuth(_) => continue,
            };
            match checked {
                Ok(identity) => return Ok(identity),
                Err(why) if [plain::UNKNOWN_USER, UNKNOWN_USER].contains(&&*why.cause) => {}
                Err(why) if known.is_none() => known = Some((Some(enabled.name()), why)),
                Err(_) => {}
            }
        }
        Err(known.unwrap_or_else(|| {
            let cause = "no mechanism of the listener has a password for this user";
            (None, Rejection::because(cause).of_user(name))
        }))
    }

    /// Checks a bearer token of HTTP.
    pub async fn check_token(&self, token: &str) -> Result<Identity, Rejection> {
        let mut checks = self.mechanisms.iter().map(|it| &it.check);
        let Some(Check::OAuth(check)) = checks.find(|it| matches!(it, Check::OAuth(_))) else {
            return Err(Rejection::because(
                "the listener does not have the mechanism OAUTHBEARER",
            ));
        };
        match check
            .step(&oauth::message::encode(token, &Default::default()))
            .await?
        {
            Step::Accepted(_, identity) => Ok(identity),
            Step::Rejected(rejection) | Step::RejectedAfterChallenge(_, rejection) => {
                Err(rejection)
            }
            Step::Challenge(_) => Err(Rejection::default()),
        }
    }

    pub fn uses_scram(&self) -> bool {
        let mut checks = self.mechanisms.iter().map(|it| &it.check);
        checks.any(|check| matches!(check, Check::Scram(_)))
    }
}

impl EnabledMechanism {
    fn load(options: &SaslOptions<'_>, listener: &str) -> Result<Self, ConfigError> {
        let check = match options.mechanism {
            SaslMechanism::Plain => {
                if !options.has_jaas_entry() {
                    return Err(options.missing_entry());
                }
                let users = options.jaas_with_prefix("user_");
                if users.is_empty() {
                    warn!(
                        listener,
                        "no client can log in with PLAIN: the JAAS entry has no \
                         user_NAME=\"PASSWORD\""
                    );
                }
                Check::Plain(Passwords::new(users))
            }
            // Kafka requires a JAAS entry for SCRAM too, of which it reads nothing.
            SaslMechanism::ScramSha256 => Check::Scram(scram::Mechanism::Sha256),
            SaslMechanism::ScramSha512 => Check::Scram(scram::Mechanism::Sha512),
            SaslMechanism::OAuthBearer => Check::OAuth(TokenCheck::load(options, listener)?.into()),
        };
        let session_ms_max: i64 = options.get("connections.max.reauth.ms")?;
        Ok(Self {
            mechanism: options.mechanism,
            check,
            session_ms_max: Some(session_ms_max).filter(|ms| *ms > 0),
        })
    }

    pub fn name(&self) -> &'static str {
        self.mechanism.name()
    }

    pub fn begin<'a>(&'a self, stored: &'a dyn StoredCredentials) -> Exchange<'a> {
        Exchange {
            check: &self.check,
            stored,
            challenged: None,
        }
    }

    /// The milliseconds after which a client must log in again (KIP-368); `None` for never.
    pub fn session_lifetime_ms(&self, identity: &Identity) -> Option<i64> {
        let left = identity.valid_until_ms;
        let left = left.map(|until| until.saturating_sub(clock::wall_ms()));
        // To a client, 0 means that the session does not end.
        let shortest = left.into_iter().chain(self.session_ms_max).min();
        shortest.map(|ms| ms.max(1))
    }
}

/// The server's side of one login. Only after a `Step::Challenge` may `step` be called again.
pub struct Exchange<'a> {
    check: &'a Check,
    stored: &'a dyn StoredCredentials,
    /// The state of SCRAM between its two messages.
    challenged: Option<Box<Challenged>>,
}

impl Exchange<'_> {
    /// Handles a message of the client. It waits only if it needs new keys from the issuer of a
    /// token.
    pub async fn step(&mut self, message: &[u8]) -> Step {
        let result = match (self.check, self.challenged.take()) {
            (Check::Plain(passwords), _) => passwords
                .check(message)
                .map(|identity| Step::Accepted(Vec::new(), identity)),
            (Check::OAuth(check), _) => check.step(message).await,
            (Check::Scram(mechanism), None) => {
                Challenged::new(*mechanism, message, self.stored, clock::wall_ms()).map(
                    |(challenged, challenge)| {
                        self.challenged = Some(Box::new(challenged));
                        Step::Challenge(challenge)
                    },
                )
            }
            (Check::Scram(_), Some(challenged)) => challenged
                .finish(message)
                .map(|(signature, identity)| Step::Accepted(signature, identity)),
        };
        result.unwrap_or_else(Step::Rejected)
    }
}
