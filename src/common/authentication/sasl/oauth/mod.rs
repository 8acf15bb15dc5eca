//! OAUTHBEARER (RFC 7628): a client presents a JSON Web Token that an issuer has given to it.
//!
//! - [`check`]: the server's step, with signed or unsecured tokens
//! - [`message`]: the message that carries a token
//! - [`jwt`]: the parts and the claims of a token
//! - [`signed`]: the rules for signed tokens
//! - [`unsecured`]: the rules for Kafka's tokens without a signature, and how they are made
//! - [`keys`]: the public keys of the issuer
//! - [`key_source`]: keeps these keys current
//! - [`key_requests`]: limits how often logins cause a request for them
//! - [`token_source`]: obtains the token of this process
//! - [`client_credentials`]: requests it from the issuer
//! - [`renewal`]: renews it in the background
//! - [`endpoint`]: reads a file or a URL
//! - [`http`]: the requests to an issuer
//! - [`proxies`]: the proxy for such a request

mod check;
mod client_credentials;
mod endpoint;
#[cfg(test)]
mod fuzz_targets_test;
mod http;
mod jwt;
mod key_requests;
mod key_source;
mod keys;
pub(super) mod message;
mod proxies;
mod renewal;
mod signed;
#[cfg(test)]
mod signed_test;
mod token_source;
mod unsecured;

pub(super) use self::check::TokenCheck;
pub(crate) use self::http::HttpError;
pub use self::key_source::KeyStatus;
pub(super) use self::message::ACKNOWLEDGEMENT;
pub(super) use self::token_source::TokenSource;
