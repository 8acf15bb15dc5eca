//! The credentials with which a node or a tool logs in, and its side of the exchange.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;

use super::oauth::{self, HttpError, TokenSource};
use super::plain;
use super::scram::Introduced;
use barnabas_config::ConfigError;
use barnabas_config::sasl::{SaslMechanism, SaslOptions};
use barnabas_security::scram;

/// A mechanism with its credentials.
pub struct Login {
    mechanism: SaslMechanism,
    /// The credentials, or the error for their absence. A node starts without them, since it may
    /// never connect to another.
    secret: Result<Secret, ConfigError>,
}

/// The credentials with which a SCRAM user logs in.
#[derive(Clone, Copy)]
pub struct ScramUser<'a> {
    pub mechanism: scram::Mechanism,
    pub name: &'a str,
    pub password: &'a str,
}

enum Secret {
    Password {
        name: String,
        password: String,
        /// Whether these are the id and the HMAC of a delegation token.
        is_token: bool,
    },
    Token(Box<TokenSource>),
}

/// Why this process cannot continue a login.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    #[error(transparent)]
    NoCredentials(ConfigError),
    #[error("no token could be obtained: {0}")]
    NoToken(#[from] Arc<HttpError>),
    #[error("the server's SCRAM challenge is invalid")]
    InvalidChallenge,
    #[error("the server has not proved that it has the SCRAM credential of this user")]
    WrongSignature,
}

impl Login {
    pub fn load(options: &SaslOptions<'_>) -> Result<Self, ConfigError> {
        let (secret, needed) = match options.mechanism {
            SaslMechanism::OAuthBearer => (
                TokenSource::load(options)?.map(|source| Secret::Token(source.into())),
                "sasl.oauthbearer.token.endpoint.url or unsecuredLoginStringClaim_sub",
            ),
            SaslMechanism::Plain | SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => {
                let found = options.jaas("username").zip(options.jaas("password"));
                let is_token = options.jaas("tokenauth");
                let secret = found.map(|(name, password)| Secret::Password {
                    name: name.to_owned(),
                    password: password.to_owned(),
                    is_token: is_token.is_some_and(|it| it.eq_ignore_ascii_case("true")),
                });
                (secret, "username and password in the JAAS entry")
            }
        };
        let secret = secret.ok_or_else(|| {
            if options.has_jaas_entry() {
                options.error(format_args!("a login needs {needed}"))
            } else {
                options.missing_entry()
            }
        });
        let mechanism = options.mechanism;
        Ok(Self { mechanism, secret })
    }

    /// What is missing in the options, if there are no credentials.
    pub fn missing_credentials(&self) -> Option<&ConfigError> {
        self.secret.as_ref().err()
    }

    /// The credentials of this login, if it is that of a SCRAM user.
    pub fn scram_user(&self) -> Option<ScramUser<'_>> {
        let Ok(Secret::Password {
            name,
            password,
            is_token: false,
        }) = &self.secret
        else {
            return None;
        };
        Some(ScramUser {
            mechanism: scram::Mechanism::from_name(self.mechanism.name())?,
            name,
            password,
        })
    }

    pub fn mechanism_name(&self) -> &'static str {
        self.mechanism.name()
    }

    /// Begins a login, and returns its first message. For OAUTHBEARER without a valid token, this
    /// waits until the issuer has provided one.
    pub async fn begin(&self) -> Result<(LoginExchange<'_>, Vec<u8>), LoginError> {
        let secret = self.secret.as_ref();
        let secret = secret.map_err(|why| LoginError::NoCredentials(why.clone()))?;
        let (state, message) = match secret {
            Secret::Token(source) => (State::TokenSent, source.first_message().await?),
            Secret::Password {
                name,
                password,
                is_token,
            } => match scram::Mechanism::from_name(self.mechanism.name()) {
                None => (State::Finished, plain::message(name, password)),
                Some(mechanism) => {
                    let (introduced, message) = Introduced::new(mechanism, name, *is_token);
                    (State::Introduced(introduced, password), message)
                }
            },
        };
        Ok((LoginExchange(state), message))
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.mechanism_name())
    }
}

/// The client's side of one login.
pub struct LoginExchange<'a>(State<'a>);

enum State<'a> {
    /// The first message of SCRAM was sent; the proof needs this password.
    Introduced(Introduced, &'a str),
    /// The proof was sent, and the server must send this signature.
    Proved(Vec<u8>),
    TokenSent,
    Finished,
}

impl LoginExchange<'_> {
    /// Handles a response without an error. Returns the next message, or `None` after the last.
    pub fn step(&mut self, response: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        match std::mem::replace(&mut self.0, State::Finished) {
            State::Introduced(introduced, password) => {
                let answer = introduced.answer(response, password);
                let answer = answer.ok_or(LoginError::InvalidChallenge)?;
                self.0 = State::Proved(answer.expected_response);
                Ok(Some(answer.message))
            }
            State::Proved(signature) => verify_slices_are_equal(response, &signature)
                .map(|()| None)
                .map_err(|_| LoginError::WrongSignature),
            // A response that is not empty describes an error. The server sends the error code
            // after the client's acknowledgement.
            State::TokenSent if !response.is_empty() => Ok(Some(oauth::ACKNOWLEDGEMENT.into())),
            State::TokenSent | State::Finished => Ok(None),
        }
    }
}
