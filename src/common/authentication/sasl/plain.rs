//! PLAIN (RFC 4616): one message with the name and the password. The users are the options
//! `user_<name>` of a JAAS entry.

use std::collections::HashMap;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{self, Digest, SHA256};

use super::step::{Identity, Rejection};
use barnabas_config::OptionValues;
use barnabas_security::principal::Principal;

pub(super) const UNKNOWN_USER: &str = "the JAAS entry of the listener has no such user";

/// The SHA-256 digest of each user's password. Digests all have the same length, so the time of a
/// comparison does not reveal that of a password.
pub(super) struct Passwords(HashMap<String, Digest>);

impl Passwords {
    pub(super) fn new(users: OptionValues) -> Self {
        let digests = users.into_iter().map(|(name, it)| (name, hash(&it)));
        Self(digests.collect())
    }

    /// The checks, their order and their messages are those of `PlainSaslServer`.
    pub(super) fn check(&self, message: &[u8]) -> Result<Identity, Rejection> {
        let message = String::from_utf8_lossy(message);
        let fields: Vec<&str> = message.splitn(4, '\0').collect();
        let [authorization_id, name, password] = fields[..] else {
            return Err(Rejection::with_open_cause(format!(
                "Invalid SASL/PLAIN response: expected 3 tokens, got {}",
                fields.len()
            )));
        };
        for (field, value) in [("username", name), ("password", password)] {
            if value.is_empty() {
                let message = format!("Authentication failed: {field} not specified");
                return Err(Rejection::with_open_cause(message).of_user(name));
            }
        }
        let given = hash(password);
        let expected = self.0.get(name);
        // The comparison also runs for an unknown user, so that its time does not reveal who
        // exists.
        let is_equal = verify_slices_are_equal(given.as_ref(), expected.unwrap_or(&given).as_ref());
        let cause = match (expected, is_equal) {
            (None, _) => Some(UNKNOWN_USER),
            (Some(_), Err(_)) => Some("the password is wrong"),
            (Some(_), Ok(())) => None,
        };
        if let Some(cause) = cause {
            let message = "Authentication failed: Invalid username or password";
            let mut rejection = Rejection::because(cause).with_message(message);
            rejection.is_user_known = expected.is_some();
            return Err(rejection.of_user(name));
        }
        if !authorization_id.is_empty() && authorization_id != name {
            return Err(Rejection::of_other_authorization_id().of_user(name));
        }
        Ok(Identity {
            principal: Principal::user(name.to_owned()),
            valid_until_ms: None,
        })
    }
}

/// The message of a client.
pub(super) fn message(name: &str, password: &str) -> Vec<u8> {
    format!("\0{name}\0{password}").into_bytes()
}

fn hash(password: &str) -> Digest {
    digest::digest(&SHA256, password.as_bytes())
}
