//! The handlers for authentication, permissions and quotas.
//!
//! - `sasl`: the SASL exchange.
//! - `scram`: describes and changes SCRAM credentials.
//! - `tokens`: creates, renews, expires and describes delegation tokens.
//! - `acls`: describes, creates and deletes ACLs.
//! - `client_quotas`: describes and changes the quotas of clients.

pub(crate) mod acls;
pub(crate) mod client_quotas;
pub(crate) mod sasl;
pub(crate) mod scram;
pub(crate) mod tokens;
