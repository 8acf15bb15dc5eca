//! The handlers for authentication, permissions and quotas.
//!
//! - `sasl`: the SASL exchange.
//! - `scram`: describes and changes SCRAM credentials.
//! - `tokens`: creates, renews, expires and describes delegation tokens.
//! - `acls`: describes, creates and deletes ACLs.
//! - `client_quotas`: describes and changes the quotas of clients.

pub(super) mod acls;
pub(super) mod client_quotas;
pub(super) mod sasl;
pub(super) mod scram;
pub(super) mod tokens;
