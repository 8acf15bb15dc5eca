//! The messages of SCRAM (RFC 5802), on both sides.
//!
//! ```text
//! client  n,,n=<name>,r=<client nonce>[,tokenauth=true]
//! server  r=<both nonces>,s=<salt>,i=<iterations>
//! client  c=biws,r=<both nonces>,p=<proof>
//! server  v=<signature>
//! ```

use std::num::NonZeroU32;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

use super::credentials::StoredCredentials;
use super::header::{self, PLAIN_HEADER};
use super::invented_salt::invent_salt;
use super::step::{Identity, Rejection};
use barnabas_os::random;
use barnabas_security::principal::Principal;
use barnabas_security::scram::{DEFAULT_ITERATIONS, ITERATIONS, Keys, Mechanism};

/// The longest first message. The server keeps it, and its nonce twice more, until the second one.
const FIRST_MESSAGE_BYTES_MAX: usize = 8 << 10;

/// A server that has sent its challenge and waits for the proof.
pub(super) struct Challenged {
    mechanism: Mechanism,
    name: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    client_nonce_len: usize,
    /// The first two messages, which the proof signs.
    transcript: String,
    expected: Expected,
    authorization_id: Option<String>,
}

/// What the proof of the client is checked against.
enum Expected {
    User(Keys),
    /// A delegation token. Deriving its keys is slow, so that is done only when the proof arrives.
    Token {
        password: String,
        owner: Identity,
    },
    /// An unknown user, for whom no proof is accepted. The exchange continues with another user's
    /// keys, whereas Kafka refuses the first message and so reveals which users exist.
    UnknownUser(Keys),
}

impl Challenged {
    /// Answers the first message of a client.
    pub(super) fn new(
        mechanism: Mechanism,
        message: &[u8],
        stored: &dyn StoredCredentials,
        now_ms: i64,
    ) -> Result<(Self, Vec<u8>), Rejection> {
        let first = FirstMessage::parse(message).ok_or_else(malformed)?;
        let found = if first.is_token {
            find_token(&first.name, stored, now_ms)
        } else {
            find_user(mechanism, &first.name, stored)
        };
        let Found {
            salt,
            iterations,
            expected,
        } = found.map_err(|cause| Rejection::because(cause).of_user(&first.name))?;
        let nonce = format!("{}{}", first.nonce, new_nonce());
        let challenge = format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt));
        let state = Self {
            mechanism,
            transcript: format!("{},{challenge}", first.without_header),
            nonce,
            client_nonce_len: first.nonce.len(),
            name: first.name,
            expected,
            authorization_id: first.authorization_id,
        };
        Ok((state, challenge.into_bytes()))
    }

    /// Checks the proof of the client, and returns the server's signature.
    pub(super) fn finish(self, message: &[u8]) -> Result<(Vec<u8>, Identity), Rejection> {
        let name = self.name.clone();
        let is_user_known = matches!(self.expected, Expected::User(_));
        self.verify(message).map_err(|it| Rejection {
            is_user_known,
            ..it.of_user(&name)
        })
    }

    fn verify(self, message: &[u8]) -> Result<(Vec<u8>, Identity), Rejection> {
        let FinalMessage {
            without_proof,
            nonce,
            proof,
        } = parse_final_message(message).ok_or_else(malformed)?;
        // librdkafka before 2.6.1 repeats its own nonce in front of the combined one. Kafka
        // accepted that until 3.8. It is safe, because the proof still covers the server's nonce.
        let without_repetition = nonce.strip_prefix(&self.nonce[..self.client_nonce_len]);
        if nonce != self.nonce && without_repetition != Some(&self.nonce) {
            return Err(Rejection::because("the nonce is that of another login"));
        }
        let mechanism = self.mechanism;
        let (keys, identity) = match self.expected {
            Expected::User(keys) => {
                let identity = Identity {
                    principal: Principal::user(self.name.clone()),
                    valid_until_ms: None,
                };
                (keys, Some(identity))
            }
            Expected::Token { password, owner } => {
                let salt = self.name.as_bytes();
                let salted = mechanism.salt_password(&password, salt, DEFAULT_ITERATIONS);
                (mechanism.keys(&salted), Some(owner))
            }
            Expected::UnknownUser(keys) => (keys, None),
        };
        let signed = format!("{},{without_proof}", self.transcript);
        // The proof is the client key XOR this mask, and the stored key is the hash of the client
        // key (RFC 5802, section 3).
        let mask = mechanism.sign(&keys.stored, signed.as_bytes());
        let stored_key = mechanism.hash(&xor(&proof, &mask));
        let is_right = verify_slices_are_equal(&stored_key, &keys.stored).is_ok();
        let identity = identity.ok_or_else(|| Rejection::because(UNKNOWN_USER))?;
        if !is_right || proof.len() != mask.len() {
            return Err(Rejection::because("the password is wrong"));
        }
        if self.authorization_id.is_some_and(|id| id != self.name) {
            return Err(Rejection::of_other_authorization_id());
        }
        let signature = mechanism.sign(&keys.server, signed.as_bytes());
        let response = format!("v={}", STANDARD.encode(signature));
        Ok((response.into_bytes(), identity))
    }
}

pub(super) const UNKNOWN_USER: &str = "no user of this name has a credential for the mechanism";

/// The salt and the iterations for a challenge, and what the proof must match.
struct Found {
    salt: Vec<u8>,
    iterations: u32,
    expected: Expected,
}

/// Looks up a user. An unknown one gets an invented salt, so that the challenge looks like a real
/// one.
fn find_user(
    mechanism: Mechanism,
    name: &str,
    stored: &dyn StoredCredentials,
) -> Result<Found, &'static str> {
    // Without any user there is no name to hide.
    let example = stored.any_user(mechanism).ok_or(UNKNOWN_USER)?;
    let invented = invent_salt(name, &example.salt, stored.cluster_id());
    Ok(match stored.user(mechanism, name) {
        Some(user) => Found {
            salt: user.salt,
            iterations: user.iterations,
            expected: Expected::User(user.keys),
        },
        None => Found {
            salt: invented,
            iterations: example.iterations,
            expected: Expected::UnknownUser(example.keys),
        },
    })
}

/// Looks up a delegation token. Unlike an unknown user, an unknown token is refused at once: token
/// ids are random, so that reveals nothing that could be guessed.
fn find_token(
    id: &str,
    stored: &dyn StoredCredentials,
    now_ms: i64,
) -> Result<Found, &'static str> {
    let token = stored.token(id);
    let token =
        token.ok_or("no delegation token has this id, or delegation tokens are disabled")?;
    if token.expiry_ms <= now_ms {
        return Err("the delegation token has expired");
    }
    // The creator of a token may name any owner, and this principal is a super user.
    if token.owner == Principal::DECLARED {
        return Err("the owner of the delegation token is reserved for brokers");
    }
    let expected = Expected::Token {
        password: STANDARD.encode(token.hmac),
        owner: Identity {
            principal: token.owner.authenticated_by_token(),
            valid_until_ms: Some(token.expiry_ms),
        },
    };
    Ok(Found {
        salt: id.into(),
        iterations: DEFAULT_ITERATIONS.get(),
        expected,
    })
}

struct FirstMessage<'a> {
    authorization_id: Option<String>,
    without_header: &'a str,
    name: String,
    nonce: &'a str,
    is_token: bool,
}

impl<'a> FirstMessage<'a> {
    fn parse(message: &'a [u8]) -> Option<Self> {
        let message = str::from_utf8(message).ok();
        let message = message.filter(|it| it.len() <= FIRST_MESSAGE_BYTES_MAX)?;
        let (authorization_id, without_header) = header::split(message)?;
        let mut fields = without_header.split(',');
        let name = header::unescape_name(fields.next()?.strip_prefix("n=")?)?;
        let nonce = fields.next()?.strip_prefix("r=")?;
        let mut is_token = false;
        for extension in fields {
            let (key, value) = extension.split_once('=')?;
            is_token |= key == "tokenauth" && value.eq_ignore_ascii_case("true");
        }
        let is_printable = !nonce.is_empty() && nonce.bytes().all(|it| it.is_ascii_graphic());
        is_printable.then_some(Self {
            authorization_id,
            without_header,
            name,
            nonce,
            is_token,
        })
    }
}

/// The last message of a client.
struct FinalMessage<'a> {
    /// The text before the proof, which is part of what the proof signs.
    without_proof: &'a str,
    nonce: &'a str,
    proof: Vec<u8>,
}

fn parse_final_message(message: &[u8]) -> Option<FinalMessage<'_>> {
    let (without_proof, proof) = str::from_utf8(message).ok()?.rsplit_once(",p=")?;
    let mut fields = without_proof.split(',');
    fields.next()?.strip_prefix("c=")?;
    let nonce = fields.next()?.strip_prefix("r=")?;
    Some(FinalMessage {
        without_proof,
        nonce,
        proof: STANDARD.decode(proof).ok()?,
    })
}

fn malformed() -> Rejection {
    Rejection::because("the message does not have the format of SCRAM")
}

/// A client that has sent its first message.
pub(super) struct Introduced {
    mechanism: Mechanism,
    nonce: String,
    without_header: String,
}

/// A client's answer to the challenge of a server.
pub(super) struct Answer {
    /// The message with the proof.
    pub(super) message: Vec<u8>,
    /// The response that a server with the user's keys sends to that message.
    pub(super) expected_response: Vec<u8>,
}

impl Introduced {
    pub(super) fn new(mechanism: Mechanism, name: &str, is_token: bool) -> (Self, Vec<u8>) {
        let name = header::escape_name(name);
        let nonce = new_nonce();
        let extension = if is_token { ",tokenauth=true" } else { "" };
        let without_header = format!("n={name},r={nonce}{extension}");
        let message = format!("{PLAIN_HEADER}{without_header}");
        let state = Self {
            mechanism,
            nonce,
            without_header,
        };
        (state, message.into_bytes())
    }

    /// Returns `None` if the challenge is invalid, or would make the proof weak or slow.
    pub(super) fn answer(&self, challenge: &[u8], password: &str) -> Option<Answer> {
        let challenge = str::from_utf8(challenge).ok()?;
        let mut fields = challenge.split(',');
        let nonce = fields.next()?.strip_prefix("r=")?;
        let salt = STANDARD.decode(fields.next()?.strip_prefix("s=")?).ok()?;
        let iterations: NonZeroU32 = fields.next()?.strip_prefix("i=")?.parse().ok()?;
        if !nonce.starts_with(&self.nonce) || !ITERATIONS.contains(&iterations.get()) {
            return None;
        }
        let mechanism = self.mechanism;
        let without_proof = format!("c={},r={nonce}", STANDARD.encode(PLAIN_HEADER));
        let signed = format!("{},{challenge},{without_proof}", self.without_header);
        let salted = mechanism.salt_password(password, &salt, iterations);
        let keys = mechanism.keys(&salted);
        let mask = mechanism.sign(&keys.stored, signed.as_bytes());
        let proof = STANDARD.encode(xor(&mechanism.client_key(&salted), &mask));
        let signature = STANDARD.encode(mechanism.sign(&keys.server, signed.as_bytes()));
        Some(Answer {
            message: format!("{without_proof},p={proof}").into_bytes(),
            expected_response: format!("v={signature}").into_bytes(),
        })
    }
}

/// Plays both sides of an exchange, so that a password has the same checks as a proof. The name may be
/// that of a delegation token.
pub(super) fn check_password(
    mechanism: Mechanism,
    stored: &dyn StoredCredentials,
    (name, password): (&str, &str),
    now_ms: i64,
) -> Result<Identity, Rejection> {
    let (client, first) = Introduced::new(mechanism, name, stored.token(name).is_some());
    let (server, challenge) = Challenged::new(mechanism, &first, stored, now_ms)?;
    let answer = client.answer(&challenge, password).ok_or_else(malformed)?;
    server.finish(&answer.message).map(|(_, identity)| identity)
}

fn new_nonce() -> String {
    URL_SAFE_NO_PAD.encode(random::random_bytes::<18>())
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(a, b)| a ^ b).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677, section 3.
    #[test]
    fn both_sides_compute_the_messages_of_the_standard() {
        let mechanism = Mechanism::Sha256;
        let own = "rOprNGfwEbeRWgbNEkqO";
        let nonce = format!("{own}%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
        let challenge = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let client = Introduced {
            mechanism,
            nonce: own.to_owned(),
            without_header: format!("n=user,r={own}"),
        };
        let answer = client.answer(challenge.as_bytes(), "pencil").unwrap();
        let proof = answer.message;
        let expected = answer.expected_response;
        assert!(proof.ends_with(b",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(expected, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");

        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = mechanism.salt_password("pencil", &salt, DEFAULT_ITERATIONS);
        let server = Challenged {
            mechanism,
            name: "user".to_owned(),
            client_nonce_len: own.len(),
            transcript: format!("n=user,r={own},{challenge}"),
            nonce,
            expected: Expected::User(mechanism.keys(&salted)),
            authorization_id: None,
        };
        assert_eq!(server.finish(&proof).unwrap().0, expected);
    }

    #[test]
    fn a_client_answers_no_challenge_that_is_foreign_weak_or_slow() {
        let (client, _) = Introduced::new(Mechanism::Sha256, "ann", false);
        let answers = |nonce: &str, count: u32| {
            let challenge = format!("r={nonce}x,s=c2FsdA==,i={count}");
            client.answer(challenge.as_bytes(), "secret").is_some()
        };
        assert!(answers(&client.nonce, 4096));
        assert!(!answers("other", 4096));
        assert!(!answers(&client.nonce, 4095));
        assert!(!answers(&client.nonce, 2_000_000_000));
    }
}
