//! The handlers for authentication, permissions and quotas.
//!
//! - `sasl`: the SASL exchange.
//! - `scram`: describes SCRAM credentials.
//! - `acls`: describes, creates and deletes ACLs.
//! - `client_quotas`: describes the quotas of clients.

pub(super) mod acls;
pub(super) mod client_quotas;
pub(super) mod sasl;
pub(super) mod scram;
