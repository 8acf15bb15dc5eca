//! Limits the memory of partly received login messages. Unauthenticated peers must not make other
//! clients wait, so this is separate from the memory of requests. When it is full, the connections
//! with the largest messages are closed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use barnabas_base::logging::warn;
use barnabas_os::clock;
use barnabas_security::session::Session;

const LOGGER: &str = "barnabas::net::connection";

/// A login that takes longer is closed before all others.
const HOLD_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct LoginMemory {
    capacity: usize,
    state: Mutex<State>,
}

/// Identifies a message. The order is by size, and then from the oldest to the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    bytes: usize,
    number: u64,
}

#[derive(Debug, Default)]
struct State {
    used: usize,
    next_number: u64,
    /// The start time and the session of each unfinished message.
    holders: BTreeMap<Key, (Instant, Arc<Session>)>,
}

/// Counts the bytes of an unfinished message until it is dropped.
pub(super) struct Charge<'a> {
    memory: &'a LoginMemory,
    key: Key,
}

impl LoginMemory {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            state: Mutex::default(),
        }
    }

    /// Counts a message. Beyond the capacity, overdue logins are closed, and then the largest.
    /// Among messages of equal size the newest is closed, so that the others can finish.
    pub(super) fn charge(&self, bytes: usize, session: &Arc<Session>) -> Charge<'_> {
        // A message counts for at most two thirds of the capacity, so that even the largest one
        // fits together with some small ones.
        let bytes = bytes.min(self.capacity / 3 * 2);
        let mut state = self.state.lock();
        state.used += bytes;
        state.next_number += 1;
        let key = Key {
            bytes,
            number: state.next_number,
        };
        let now = clock::now();
        state.holders.insert(key, (now, session.clone()));
        let select = |is_overdue| {
            let all = state.holders.iter().rev();
            all.filter(move |(_, (since, _))| (*since + HOLD_MAX <= now) == is_overdue)
        };
        let mut left = state.used;
        if left > self.capacity {
            for (Key { bytes, .. }, (_, session)) in select(true).chain(select(false)) {
                close(session, *bytes);
                left -= bytes;
                if left <= self.capacity {
                    break;
                }
            }
        }
        Charge { memory: self, key }
    }
}

fn close(session: &Session, bytes: usize) {
    if session.end.abort() {
        let Session { listener, peer, .. } = session;
        let cause =
            format!("it keeps {bytes} bytes for a login, which others need (node.memory.bytes)");
        warn!(%listener, %peer, user = session.principal.name(), cause, "connection closed");
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        let mut state = self.memory.state.lock();
        state.used -= self.key.bytes;
        let holder = state.holders.remove(&self.key);
        drop((state, holder));
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::AbortHandle;

    use super::*;
    use barnabas_security::principal::Principal;
    use barnabas_security::session::{ListenerKind, SessionEnd};

    fn connect() -> (Arc<Session>, AbortHandle) {
        let (end, abort) = SessionEnd::abortable();
        let session = Session::without_connection("L", ListenerKind::Broker, Principal::ANONYMOUS);
        (Arc::new(Session { end, ..session }), abort.handle())
    }

    #[tokio::test(start_paused = true)]
    async fn a_charge_beyond_the_capacity_closes_the_newest_of_the_largest() {
        let memory = LoginMemory::new(900);
        let clients = [50, 400, 400, 100].map(|bytes| (connect(), bytes));
        let _held = clients
            .each_ref()
            .map(|(client, bytes)| memory.charge(*bytes, &client.0));
        assert_eq!(
            clients.map(|it| it.0.1.is_aborted()),
            [false, false, true, false]
        );
    }
}
