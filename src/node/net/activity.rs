//! What a broker records for the console: who is connected, and what was refused lately. Until
//! [`Activity::start`], nothing is recorded. `api/common/activity` decides who may see what.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use super::registry::Connections;
use barnabas_base::text::shorten;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_security::acl::Operation;
use barnabas_security::principal::Principal;
use barnabas_security::session::Session;

/// The most refusals that are stored for one client, for one host, and in total. At each limit the
/// oldest refusal within that scope is dropped, so a client that retries in a loop displaces only
/// its own.
const ENTRIES_OF_CLIENT_MAX: usize = 50;
const ENTRIES_OF_HOST_MAX: usize = 500;
const ENTRIES_MAX: usize = 1000;

/// Longer ids and names are cut. Every valid name of a topic is shorter.
pub const NAME_BYTES_MAX: usize = 255;
const MESSAGE_BYTES_MAX: usize = 500;

/// The value of `Refused::api` for refusals of the schema registry.
pub const SCHEMA_REGISTRY: &str = "Schema registry";

/// The connected clients and the latest refusals of a broker.
#[derive(Default)]
pub struct Activity {
    is_recording: AtomicBool,
    /// Weak, because the connections and their sessions must be freed when the listeners stop.
    connections: OnceLock<Weak<Connections>>,
    /// The latest occurrence is last.
    refusals: Mutex<VecDeque<RefusalEntry>>,
}

/// The client that was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedClient {
    pub host: IpAddr,
    pub user: Arc<str>,
    pub client_id: Option<Arc<str>>,
    /// `None` if the client has not proven who it is.
    pub principal: Option<Principal>,
}

/// What was refused, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refused {
    pub api: Option<&'static str>,
    pub error: Option<ErrorCode>,
    pub topic: Option<Arc<str>>,
    pub group: Option<Arc<str>>,
    /// With an `api` this comes from its handler, and may name topics.
    pub message: Option<Arc<str>>,
    pub cause: Option<Cause>,
}

/// The cause of an error, where the response does not contain it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The resource is a phrase without a name, such as `the topic`.
    MissingPermission {
        operation: Operation,
        resource: &'static str,
    },
    MissingTopic,
    /// A batch exceeds the limit in an option of its topic.
    TooLarge {
        bytes: u64,
        option: &'static str,
        bytes_max: u64,
    },
}

/// All equal refusals of one client.
#[derive(Clone, Debug)]
pub struct RefusalEntry {
    pub client: RefusedClient,
    pub refused: Refused,
    pub last_ms: i64,
    pub count: u64,
}

impl Activity {
    pub fn start(&self) {
        self.is_recording.store(true, Ordering::Relaxed);
    }

    #[inline]
    pub fn is_recording(&self) -> bool {
        self.is_recording.load(Ordering::Relaxed)
    }

    pub(super) fn set_connections(&self, connections: &Arc<Connections>) {
        self.connections.get_or_init(|| Arc::downgrade(connections));
    }

    /// The sessions of all identified clients, each with the time of its connect.
    pub fn sessions(&self) -> Vec<(Arc<Session>, i64)> {
        let connections = self.connections.get().and_then(Weak::upgrade);
        connections.map(|it| it.sessions()).unwrap_or_default()
    }

    /// The refusals, newest first.
    pub fn refusals(&self) -> Vec<RefusalEntry> {
        self.refusals.lock().iter().rev().cloned().collect()
    }

    /// Records why the connection of a client ends or is of no use. The cause names no topic or group.
    pub fn record_cause(&self, client: impl FnOnce() -> Option<RefusedClient>, cause: &str) {
        if self.is_recording()
            && let Some(client) = client()
        {
            self.record(&client, Refused::because(cause));
        }
    }

    /// Stores a refusal. If the client has a similar one, this replaces it and continues its count.
    pub fn record(&self, client: &RefusedClient, refused: Refused) {
        let last_ms = clock::wall_ms();
        let mut entries = self.refusals.lock();
        let is_equal = |it: &RefusalEntry| it.client == *client && it.refused.is_like(&refused);
        let equal = entries.iter().rposition(is_equal);
        let earlier = equal.and_then(|at| entries.remove(at));
        if earlier.is_none() {
            make_room(&mut entries, ENTRIES_OF_CLIENT_MAX, &|it| it == client);
            make_room(&mut entries, ENTRIES_OF_HOST_MAX, &|it| {
                it.host == client.host
            });
            make_room(&mut entries, ENTRIES_MAX, &|_| true);
        }
        entries.push_back(RefusalEntry {
            client: client.clone(),
            refused,
            last_ms,
            count: earlier.map_or(1, |it| it.count + 1),
        });
    }
}

/// Drops the oldest entry whose client matches `counts`, if `count_max` entries match.
fn make_room(
    entries: &mut VecDeque<RefusalEntry>,
    count_max: usize,
    counts: &dyn Fn(&RefusedClient) -> bool,
) {
    if entries.iter().filter(|it| counts(&it.client)).count() >= count_max
        && let Some(oldest) = entries.iter().position(|it| counts(&it.client))
    {
        entries.remove(oldest);
    }
}

impl RefusedClient {
    /// Returns `None` for other nodes, and for sessions without a connection such as the console's.
    pub fn of(session: &Session) -> Option<Self> {
        let name = session.client.get();
        let is_client = session.peer.port() != 0 && !name.is_some_and(|it| it.is_node);
        is_client.then(|| Self {
            host: session.peer.ip().to_canonical(),
            user: shorten(session.principal.name(), NAME_BYTES_MAX),
            client_id: name.and_then(|it| it.id.clone()),
            principal: Some(session.principal.clone()),
        })
    }

    /// A client that has not logged in.
    pub fn unidentified(host: IpAddr) -> Self {
        Self {
            host: host.to_canonical(),
            user: Principal::ANONYMOUS.name().into(),
            client_id: None,
            principal: None,
        }
    }
}

impl Refused {
    pub fn because(message: &str) -> Self {
        Self {
            message: Some(shorten(message, MESSAGE_BYTES_MAX)),
            ..Self::default()
        }
    }

    /// Whether two refusals count as the same. Digits in the messages are ignored, since sizes and
    /// offsets differ each time.
    pub fn is_like(&self, other: &Self) -> bool {
        (self.api, self.error, &self.topic, &self.group)
            == (other.api, other.error, &other.topic, &other.group)
            && self.without_digits().eq(other.without_digits())
    }

    fn without_digits(&self) -> impl Iterator<Item = u8> {
        let bytes = self.message.as_deref().unwrap_or_default().bytes();
        bytes.filter(|byte| !byte.is_ascii_digit())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(host: u8, id: usize) -> RefusedClient {
        RefusedClient {
            client_id: Some(id.to_string().into()),
            ..RefusedClient::unidentified([10, 0, 0, host].into())
        }
    }

    fn of_topic(number: usize) -> Refused {
        Refused {
            topic: Some(number.to_string().into()),
            ..Refused::default()
        }
    }

    #[test]
    fn equal_refusals_are_one_entry_with_the_latest_message() {
        let activity = Activity::default();
        activity.record(&client(1, 0), Refused::because("9 bytes are too many"));
        activity.record(&client(1, 0), Refused::because("another cause"));
        activity.record(&client(1, 0), Refused::because("12 bytes are too many"));
        let [merged, other] = &activity.refusals()[..] else {
            panic!("two entries");
        };
        assert_eq!(merged.refused, Refused::because("12 bytes are too many"));
        assert_eq!((merged.count, other.count), (2, 1));
    }

    #[test]
    fn a_client_or_a_host_in_a_loop_displaces_only_its_own_entries() {
        let activity = Activity::default();
        activity.record(&client(1, 0), of_topic(0));
        (0..100).for_each(|topic| activity.record(&client(1, 1), of_topic(topic)));
        (0..1000).for_each(|id| activity.record(&client(2, id), of_topic(0)));
        let entries = activity.refusals();
        assert_eq!(
            entries.len(),
            1 + ENTRIES_OF_CLIENT_MAX + ENTRIES_OF_HOST_MAX
        );
        assert_eq!(entries.last().unwrap().client, client(1, 0));
        (0..500).for_each(|id| activity.record(&client(3, id), of_topic(0)));
        assert_eq!(activity.refusals().len(), ENTRIES_MAX);
    }

    #[test]
    fn no_cause_is_recorded_before_the_start() {
        let activity = Activity::default();
        activity.record_cause(|| Some(client(1, 0)), "early");
        activity.start();
        activity.record_cause(|| Some(client(1, 0)), "late");
        let refused = activity.refusals().into_iter().map(|it| it.refused);
        assert_eq!(Vec::from_iter(refused), [Refused::because("late")]);
    }
}
