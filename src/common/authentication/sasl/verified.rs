//! A cache of the HTTP passwords that were verified recently. HTTP Basic repeats the password in
//! each request, and deriving the keys of SCRAM from it takes milliseconds.
//!
//! An entry is found by an HMAC, under a random key, of the name, the password and the credentials
//! that the cluster stores for the name. So no password is kept, and an entry no longer matches once
//! a credential is changed or deleted. Failures are not kept, so each guess costs a full check.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use aws_lc_rs::hmac;
use parking_lot::Mutex;

use super::credentials::{DelegationToken, ScramCredential, StoredCredentials};
use super::step::Identity;
use barnabas_os::{clock, random};
use barnabas_security::scram::Mechanism;

const LOGINS_MAX: usize = 1000;
const LIFETIME: Duration = Duration::from_secs(300);

pub(super) struct VerifiedLogins {
    key: hmac::Key,
    /// Clients cannot compute digests, so the duration of a lookup reveals nothing to them.
    logins: Mutex<BTreeMap<Vec<u8>, Verified>>,
}

struct Verified {
    identity: Identity,
    expires: Instant,
}

impl VerifiedLogins {
    pub(super) fn new() -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &random::random_bytes::<32>()),
            logins: Mutex::default(),
        }
    }

    /// The cache key for a password and the stored credentials of its user.
    pub(super) fn digest(&self, snapshot: &CredentialSnapshot<'_>, password: &str) -> Vec<u8> {
        let mut context = hmac::Context::with_key(&self.key);
        // Each field is preceded by its length, so that different fields cannot yield the same
        // bytes.
        let mut add = |field: &[u8]| {
            context.update(&field.len().to_be_bytes());
            context.update(field);
        };
        add(snapshot.name.as_bytes());
        add(password.as_bytes());
        for (mechanism, user) in &snapshot.users {
            add(mechanism.name().as_bytes());
            add(&user.salt);
            add(&user.iterations.to_be_bytes());
            add(&user.keys.stored);
        }
        if let Some(token) = &snapshot.token {
            add(&token.hmac);
            add(&token.expiry_ms.to_be_bytes());
        }
        context.sign().as_ref().to_vec()
    }

    pub(super) fn find(&self, digest: &[u8]) -> Option<Identity> {
        let logins = self.logins.lock();
        let Verified { identity, expires } = logins.get(digest)?;
        let is_valid = identity
            .valid_until_ms
            .is_none_or(|it| clock::wall_ms() < it);
        (is_valid && clock::now() < *expires).then(|| identity.clone())
    }

    pub(super) fn insert(&self, digest: Vec<u8>, identity: Identity) {
        let mut logins = self.logins.lock();
        let now = clock::now();
        logins.retain(|_, it| now < it.expires);
        if logins.len() >= LOGINS_MAX {
            // This evicts an arbitrary entry, since the order of digests is random.
            logins.pop_first();
        }
        let expires = now + LIFETIME;
        logins.insert(digest, Verified { identity, expires });
    }
}

/// The credentials of one name, read once, so that a digest covers exactly those that were checked.
pub(super) struct CredentialSnapshot<'a> {
    stored: &'a dyn StoredCredentials,
    name: &'a str,
    users: Vec<(Mechanism, ScramCredential)>,
    token: Option<DelegationToken>,
}

impl<'a> CredentialSnapshot<'a> {
    pub(super) fn new(stored: &'a dyn StoredCredentials, name: &'a str) -> Self {
        let mechanisms = Mechanism::ALL.into_iter();
        let users = mechanisms.filter_map(|it| Some((it, stored.user(it, name)?)));
        Self {
            stored,
            name,
            users: users.collect(),
            token: stored.token(name),
        }
    }
}

impl StoredCredentials for CredentialSnapshot<'_> {
    fn user(&self, mechanism: Mechanism, name: &str) -> Option<ScramCredential> {
        let (_, user) = self.users.iter().find(|it| it.0 == mechanism)?;
        (name == self.name).then(|| user.clone())
    }

    fn any_user(&self, mechanism: Mechanism) -> Option<ScramCredential> {
        self.stored.any_user(mechanism)
    }

    fn token(&self, id: &str) -> Option<DelegationToken> {
        self.token.clone().filter(|_| id == self.name)
    }

    fn cluster_id(&self) -> &str {
        self.stored.cluster_id()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_security::principal::Principal;

    fn identity(valid_until_ms: Option<i64>) -> Identity {
        Identity {
            principal: Principal::ANONYMOUS,
            valid_until_ms,
        }
    }

    #[test]
    fn the_number_of_logins_is_limited() {
        let verified = VerifiedLogins::new();
        for index in 0..=LOGINS_MAX {
            verified.insert(index.to_be_bytes().to_vec(), identity(None));
        }
        assert_eq!(verified.logins.lock().len(), LOGINS_MAX);
        assert!(verified.find(&LOGINS_MAX.to_be_bytes()).is_some());
    }

    #[test]
    fn a_login_ends_with_its_delegation_token() {
        let verified = VerifiedLogins::new();
        verified.insert(vec![1], identity(Some(clock::wall_ms() - 1)));
        assert!(verified.find(&[1]).is_none());
    }
}
