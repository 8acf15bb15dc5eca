//! The result of one message of a client.

use std::borrow::Cow;

use barnabas_security::principal::Principal;

/// The number of characters of a claimed name that are logged.
const LOGGED_NAME_CHARS_MAX: usize = 100;

#[derive(Debug)]
pub enum Step {
    /// The client must answer this message.
    Challenge(Vec<u8>),
    /// The client is authenticated, and gets this last message.
    Accepted(Vec<u8>, Identity),
    Rejected(Rejection),
    /// The client gets this message, and the rejection after its answer (RFC 7628, 3.2.2).
    RejectedAfterChallenge(Vec<u8>, Rejection),
}

/// Whom a client has proved to be.
#[derive(Clone, Debug)]
pub struct Identity {
    pub principal: Principal,
    /// When the token of the client expires, in milliseconds since 1970.
    pub(crate) valid_until_ms: Option<i64>,
}

/// Why a client is not authenticated. Neither text contains a secret.
#[derive(Debug, Default)]
pub struct Rejection {
    /// The name that the client has claimed, for the log.
    pub user: Option<String>,
    /// Whether `user` is the name of a user. Another name may be a misplaced password.
    pub is_user_known: bool,
    /// The cause, for operators only: it may show whether a user exists.
    pub cause: Cow<'static, str>,
    /// Kafka's message for the client; `None` for its general one about invalid credentials.
    pub message: Option<String>,
}

impl Rejection {
    pub fn because(cause: impl Into<Cow<'static, str>>) -> Self {
        Self {
            cause: cause.into(),
            ..Self::default()
        }
    }

    /// A rejection whose cause is also sent to the client.
    pub fn with_open_cause(message: impl Into<String>) -> Self {
        let message = message.into();
        Self::because(message.clone()).with_message(message)
    }

    pub fn of_user(mut self, name: &str) -> Self {
        self.user = Some(name.chars().take(LOGGED_NAME_CHARS_MAX).collect());
        self
    }

    pub(super) fn with_message(mut self, message: impl Into<String>) -> Self {
        self.message = Some(message.into());
        self
    }

    /// The rejection of a client that wants to act as another user than it is.
    pub(super) fn of_other_authorization_id() -> Self {
        Self::with_open_cause(
            "Authentication failed: Client requested an authorization id that is different from \
             username",
        )
    }
}
