//! The users who have logged in with a password or a token.
//!
//! The page sends the id of its session in a header. A cookie would also go to every other port of the
//! host. A session keeps its credentials and has them checked again, so it ends soon after its user is
//! deleted, its password is changed, or its token has expired.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use parking_lot::Mutex;

use barnabas_base::NodeId;
use barnabas_http::{Credentials, Logins, Peer};
use barnabas_os::{clock, random};
use barnabas_security::principal::Principal;

pub(super) const NO_SESSION: &str = "there is no session";
/// How long the credentials of a session count as valid before they are checked again.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A session ends after this time without a call.
const UNUSED_MAX: Duration = Duration::from_secs(8 * 3600);
const SESSIONS_MAX: usize = 1000;
/// The most sessions of one user, so that one user cannot push out the sessions of others.
const OF_ONE_USER_MAX: usize = 20;

/// What a user has logged in with, and from where.
type Login = (Credentials, Peer);

struct Session {
    principal: Principal,
    login: Login,
    /// The last decision of a broker about the controls of `barnabas dev`.
    may_control: bool,
    checked: Instant,
    used: Instant,
}

#[derive(Default)]
pub(super) struct Sessions(Mutex<HashMap<String, Session>>);

impl Sessions {
    /// Returns the id of the new session, which begins with that of the node.
    pub(super) fn open(&self, node: NodeId, principal: Principal, login: Login) -> String {
        let mut sessions = self.0.lock();
        let now = clock::now();
        sessions.retain(|_, it| now - it.used < UNUSED_MAX);
        let own = sessions
            .values()
            .filter(|it| it.principal == principal)
            .count();
        if own >= OF_ONE_USER_MAX || sessions.len() >= SESSIONS_MAX {
            // The user's own least recently used session makes room. Only a user without any
            // displaces that of another.
            let candidates = sessions
                .iter()
                .filter(|it| own == 0 || it.1.principal == principal);
            let oldest = candidates.min_by_key(|it| it.1.used).map(|it| it.0.clone());
            sessions.remove(&oldest.unwrap_or_default());
        }
        let id = format!(
            "{node}.{}",
            BASE64_URL_SAFE_NO_PAD.encode(random::random_bytes::<32>())
        );
        let session = Session {
            principal,
            login,
            may_control: false,
            checked: now,
            used: now,
        };
        sessions.insert(id.clone(), session);
        id
    }

    /// The principal of a session that is still valid. Without `logins`, the last check holds.
    pub(super) async fn check(
        &self,
        id: &str,
        logins: Option<&Logins>,
    ) -> Result<Principal, &'static str> {
        let (principal, due) = self.find(id).ok_or(NO_SESSION)?;
        if let Some((logins, (credentials, peer))) = logins.zip(due) {
            logins
                .check(credentials, &peer)
                .await
                .inspect_err(|_| self.close(id))?;
            self.confirm(id);
        }
        Ok(principal)
    }

    /// The principal of a session, and its credentials if they are due for a check.
    fn find(&self, id: &str) -> Option<(Principal, Option<Login>)> {
        let mut sessions = self.0.lock();
        let now = clock::now();
        let session = sessions
            .get_mut(id)
            .filter(|it| now - it.used < UNUSED_MAX)?;
        session.used = now;
        let is_due = now - session.checked >= CHECK_INTERVAL;
        Some((
            session.principal.clone(),
            is_due.then(|| session.login.clone()),
        ))
    }

    /// Records that the credentials of a session have just passed a check.
    fn confirm(&self, id: &str) {
        if let Some(session) = self.0.lock().get_mut(id) {
            session.checked = clock::now();
        }
    }

    /// Stores `decision`, if given, on whether the session may use the controls of `barnabas dev`.
    /// Returns the latest stored one.
    pub(super) fn may_control(&self, id: &str, decision: Option<bool>) -> bool {
        self.0.lock().get_mut(id).is_some_and(|session| {
            session.may_control = decision.unwrap_or(session.may_control);
            session.may_control
        })
    }

    pub(super) fn close(&self, id: &str) {
        self.0.lock().remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(sessions: &Sessions, user: &str) -> String {
        let peer = Peer {
            address: ([127, 0, 0, 1], 1).into(),
            principal: Principal::ANONYMOUS,
        };
        sessions.open(
            NodeId(1),
            Principal::user(user.to_owned()),
            (Credentials::Token(String::new()), peer),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_is_checked_again_and_ends_when_it_is_not_used() {
        let sessions = Sessions::default();
        let id = open(&sessions, "ann");
        let is_due = || sessions.find(&id).map(|it| it.1.is_some());
        assert_eq!(is_due(), Some(false));
        clock::sleep(CHECK_INTERVAL).await;
        assert_eq!((is_due(), is_due()), (Some(true), Some(true)));
        sessions.confirm(&id);
        assert_eq!(is_due(), Some(false));
        clock::sleep(UNUSED_MAX).await;
        assert_eq!(is_due(), None);
    }

    #[test]
    fn the_logins_of_one_user_end_only_its_own_sessions() {
        let sessions = Sessions::default();
        let of_ann = open(&sessions, "ann");
        let of_bob = Vec::from_iter((0..2 * SESSIONS_MAX).map(|_| open(&sessions, "bob")));
        assert!(sessions.find(&of_ann).is_some());
        assert_eq!(
            of_bob.iter().filter_map(|it| sessions.find(it)).count(),
            OF_ONE_USER_MAX
        );
    }
}
