//! The users and delegation tokens that the cluster stores, as SCRAM needs them.

use barnabas_security::principal::Principal;
use barnabas_security::scram::{Keys, Mechanism};

/// Looks up credentials. A lookup must not wait.
pub trait StoredCredentials: Send + Sync {
    fn user(&self, mechanism: Mechanism, name: &str) -> Option<ScramCredential>;

    /// The credential of an arbitrary user of a mechanism. It is the model for the challenges to
    /// unknown users, so that these look real.
    fn any_user(&self, mechanism: Mechanism) -> Option<ScramCredential>;

    fn token(&self, id: &str) -> Option<DelegationToken>;

    /// A value that is equal on all nodes, and that a client does not learn before it logs in.
    fn cluster_id(&self) -> &str;
}

/// What is stored in place of a password.
#[derive(Clone)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub iterations: u32,
    pub keys: Keys,
}

#[derive(Clone)]
pub struct DelegationToken {
    pub owner: Principal,
    pub expiry_ms: i64,
    /// The HMAC of the token. Its Base64 text is the password.
    pub hmac: Vec<u8>,
}
