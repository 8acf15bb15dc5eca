//! The server's side of OAUTHBEARER. A listener accepts either signed tokens, or unsecured ones,
//! which have no signature and are meant for tests.

use std::sync::Arc;

use parking_lot::Mutex;

use super::endpoint::Endpoint;
use super::jwt::{InvalidToken, Jwt};
use super::key_source::KeyStatus;
use super::message;
use super::signed::SignedTokens;
use super::unsecured::UnsecuredTokens;
use crate::sasl::step::{Identity, Rejection, Step};
use barnabas_base::logging::warn;
use barnabas_config::listeners::SecurityProtocol;
use barnabas_config::sasl::{SaslMechanism, SaslOptions};
use barnabas_config::{BrokerConfig, ConfigError};
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_security::principal::Principal;

const LOGGER: &str = "barnabas::security::sasl::oauth::check";

const KEYS_OPTION: &str = "sasl.oauthbearer.jwks.endpoint.url";

pub(crate) struct TokenCheck(Rules);

enum Rules {
    Signed(SignedTokens),
    Unsecured {
        rules: UnsecuredTokens,
        /// Whether the options name the unsecured handler explicitly.
        is_named: bool,
    },
}

impl TokenCheck {
    /// Kafka takes unsecured tokens unless a handler class is set for the listener and mechanism,
    /// even if the options name keys. Here options that name keys always mean signed tokens, unless
    /// they also name the unsecured handler.
    pub(crate) fn load(options: &SaslOptions<'_>, listener: &str) -> Result<Self, ConfigError> {
        let is_named = |option: &str, class: &str| {
            let value = options.text(option);
            value.is_some_and(|it| it.rsplit('.').next() == Some(class))
        };
        let handler_is = |class| is_named("sasl.server.callback.handler.class", class);
        let wants_signatures = handler_is("OAuthBearerValidatorCallbackHandler")
            || is_named("sasl.oauthbearer.jwt.validator.class", "BrokerJwtValidator");
        let wants_unsecured = handler_is("OAuthBearerUnsecuredValidatorCallbackHandler");
        let keys = if wants_unsecured {
            None
        } else {
            Endpoint::of(options, KEYS_OPTION)?
        };
        if let Some(keys) = keys {
            return Ok(Self(Rules::Signed(SignedTokens::load(keys, options)?)));
        }
        if wants_signatures {
            return Err(options.error(format_args!("signed tokens need {KEYS_OPTION}")));
        }
        options.require_login_module()?;
        warn!(
            listener,
            "OAUTHBEARER accepts tokens without a signature, so every client can log in under any \
             name: set {KEYS_OPTION} unless this is a test"
        );
        Ok(Self(Rules::Unsecured {
            rules: UnsecuredTokens::load(options)?,
            is_named: wants_unsecured,
        }))
    }

    /// Refuses options that were apparently meant to restrict tokens but have no effect: a
    /// misspelled or misplaced option for the keys, the issuer or the audience, or an issuer or
    /// audience without keys.
    pub(crate) fn refuse_lost_protection(
        &self,
        config: &BrokerConfig,
        options: &SaslOptions<'_>,
        listener: &str,
    ) -> Result<(), ConfigError> {
        if matches!(self.0, Rules::Unsecured { is_named: true, .. }) {
            return Ok(());
        }
        let all = [
            KEYS_OPTION,
            "sasl.oauthbearer.expected.issuer",
            "sasl.oauthbearer.expected.audience",
        ];
        let (set, unset): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|it| options.text(it).is_some());
        if let Some(misspelling) = config.find_misspelling(&unset) {
            return Err(options.error(format_args!(
                "{misspelling}, without which more clients could log in: correct or remove it"
            )));
        }
        for option in unset {
            if let Some(name) = find_lost_option(config, options, listener, option) {
                let way_out = match option {
                    KEYS_OPTION => {
                        "sasl.server.callback.handler.class can name the unsecured handler"
                    }
                    _ => "remove it",
                };
                return Err(options.error(format_args!(
                    "{name:.200} does not set {option} for this listener, so more clients could log in: \
                     set that option, with a prefix in lower case or none; if it is not needed, {way_out}"
                )));
            }
        }
        match set.first().filter(|_| self.is_unsecured_by_default()) {
            Some(name) => Err(options.error(format_args!(
                "{name} needs {KEYS_OPTION}: without keys, every client can log in under any name; \
                 for a test with unsigned tokens, remove {name}"
            ))),
            None => Ok(()),
        }
    }

    /// Whether unsigned tokens are accepted only because the options name no keys.
    pub(crate) fn is_unsecured_by_default(&self) -> bool {
        matches!(
            self.0,
            Rules::Unsecured {
                is_named: false,
                ..
            }
        )
    }

    pub(crate) fn start(&self, tasks: &Tasks) {
        if let Rules::Signed(signed) = &self.0 {
            tasks.spawn_until_stopped("token-keys", signed.keys.clone().keep_current());
        }
    }

    pub(crate) fn key_status(&self) -> Option<Arc<Mutex<KeyStatus>>> {
        match &self.0 {
            Rules::Signed(signed) => Some(signed.keys.status.clone()),
            Rules::Unsecured { .. } => None,
        }
    }

    /// Checks the one message of a client. An invalid token is returned as `Ok`, because its
    /// rejection needs another round trip.
    pub(crate) async fn step(&self, message: &[u8]) -> Result<Step, Rejection> {
        let malformed =
            || Rejection::because("the message does not have the format of OAUTHBEARER");
        let (authorization_id, token) = message::parse(message).ok_or_else(malformed)?;
        let Some(jwt) = Jwt::parse(token) else {
            return Ok(reject_token(&InvalidToken::Malformed, None));
        };
        let (verified, claim) = match &self.0 {
            Rules::Signed(rules) => (rules.verify(&jwt).await, &rules.subject_claim),
            Rules::Unsecured { rules, .. } => (UnsecuredTokens::verify(&jwt), &rules.subject_claim),
        };
        let claims = match jwt.claims() {
            Ok(claims) => claims,
            Err(invalid) => return Ok(reject_token(&invalid, None)),
        };
        let checked = verified.and_then(|()| match &self.0 {
            Rules::Signed(rules) => rules.check(&claims, clock::wall_ms()),
            Rules::Unsecured { rules, .. } => rules.check(&claims, clock::wall_ms()),
        });
        let (name, valid_until_ms) = match checked {
            Ok(checked) => checked,
            Err(invalid) => return Ok(reject_token(&invalid, claims.subject(claim).ok())),
        };
        if let Some(id) = authorization_id.filter(|id| id != name) {
            let message = format!(
                "Authentication failed: Client requested an authorization id ({id:.1000}) that is \
                 different from the token's principal name ({name:.1000})"
            );
            let rejection = Rejection::of_other_authorization_id();
            return Err(rejection.with_message(message).of_user(name));
        }
        let identity = Identity {
            principal: Principal::user(name.to_owned()),
            valid_until_ms: Some(valid_until_ms),
        };
        Ok(Step::Accepted(Vec::new(), identity))
    }
}

/// Finds a name that was meant to set `option`, but has no value, a wrong prefix or a wrong place.
fn find_lost_option(
    config: &BrokerConfig,
    options: &SaslOptions<'_>,
    listener: &str,
    option: &str,
) -> Option<String> {
    let is_of_other_listener = |name: &str| {
        let parts = name
            .strip_prefix("listener.name.")
            .and_then(|it| it.split_once('.'));
        parts.is_some_and(|(other, rest)| {
            !other.eq_ignore_ascii_case(listener)
                && rest.strip_prefix("oauthbearer.").unwrap_or(rest) == option
                && may_take_tokens(config, &other.to_uppercase(), option)
        })
    };
    let of_jaas = options.jaas_with_prefix("");
    let mut all = config.given.iter().chain(&of_jaas);
    let lost = all.find(|(name, value)| {
        resembles_option(&name.to_lowercase(), value, option) && !is_of_other_listener(name)
    });
    lost.map(|(name, _)| name.clone())
}

/// Whether a setting with this name, in lower case, and this value was probably meant as `option`.
fn resembles_option(name: &str, value: &str, option: &str) -> bool {
    if option == KEYS_OPTION {
        let endings = ["url", "uri", "endpoint"];
        return name.contains("jwk") && endings.iter().any(|it| name.ends_with(it));
    }
    let last_word = option.rsplit('.').next().unwrap_or(option);
    let endings = ["expected", "oauthbearer"].map(|word| format!("{word}.{last_word}"));
    !value.trim().is_empty() && endings.iter().any(|it| name.ends_with(it))
}

/// Whether another listener plausibly uses OAUTHBEARER, so that an option with its prefix is no
/// mistake. On a pure controller, an unknown listener may belong to brokers that share the file.
/// That guess is never made for the keys option, without which anyone can log in.
fn may_take_tokens(config: &BrokerConfig, listener: &str, option: &str) -> bool {
    let endpoints = &config.endpoints;
    let own = endpoints.listeners.iter().map(|it| &it.listener);
    let is_known = own
        .chain(&endpoints.controller_names)
        .any(|it| it == listener);
    let has_mechanism = |own: BrokerConfig| {
        let mechanisms = &own.sasl_enabled_mechanisms;
        mechanisms
            .iter()
            .any(|it| it == SaslMechanism::OAuthBearer.name())
    };
    let is_plausible = if is_known {
        config.for_listener(listener, None).is_ok_and(has_mechanism)
    } else {
        !config.roles.broker && option != KEYS_OPTION
    };
    is_plausible
        && endpoints
            .protocol(listener)
            .is_some_and(SecurityProtocol::uses_sasl)
}

/// Rejects a token with the JSON error of RFC 7628. `claimed_name` is the unverified user in the
/// token, for the log.
fn reject_token(invalid: &InvalidToken, claimed_name: Option<&str>) -> Step {
    let description = if let InvalidToken::Scope(required) = invalid {
        format!(r#"{{"status":"insufficient_scope", "scope":"{required}"}}"#)
    } else {
        r#"{"status":"invalid_token"}"#.to_owned()
    };
    let mut rejection = Rejection::because(invalid.to_string()).with_message(&description);
    if let Some(name) = claimed_name {
        rejection = rejection.of_user(name);
    }
    Step::RejectedAfterChallenge(description.into_bytes(), rejection)
}
