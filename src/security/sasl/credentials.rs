//! The users and delegation tokens that the cluster stores, as SCRAM needs them.

use crate::security::principal::Principal;
use crate::security::scram::{Keys, Mechanism};

/// Looks up credentials. A lookup must not wait.
pub(crate) trait StoredCredentials: Send + Sync {
    fn user(&self, mechanism: Mechanism, name: &str) -> Option<ScramCredential>;

    /// The credential of some user of a mechanism. Unknown users get challenges of the same form.
    fn any_user(&self, mechanism: Mechanism) -> Option<ScramCredential>;

    fn token(&self, id: &str) -> Option<DelegationToken>;

    /// A value that is equal on all nodes, and that a client does not learn before it logs in.
    fn cluster_id(&self) -> &str;
}

/// What is stored in place of a password.
pub(crate) struct ScramCredential {
    pub(crate) salt: Vec<u8>,
    pub(crate) iterations: u32,
    pub(crate) keys: Keys,
}

pub(crate) struct DelegationToken {
    pub(crate) owner: Principal,
    pub(crate) expiry_ms: i64,
    /// In Base64, this is the password.
    pub(crate) hmac: Vec<u8>,
}
