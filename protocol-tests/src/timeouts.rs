//! The timeouts of nodes, raw requests and group members, unless a test names others.
//!
//! Kafka's defaults are seconds, for which a process may stall on a busy machine. Timeouts whose
//! expiry only repeats a request between nodes keep their defaults. So do all timeouts of
//! `barnabas dev`, whose tests make them expire by advancing the clock.

use std::cell::Cell;

/// For a timeout that no test needs to expire.
const NEVER: &str = "600000";

/// For a timeout by which a cluster recovers from a fault. It ends within [`crate::wait::LIMIT`].
const MINUTE: &str = "60000";

/// The timeout in a raw request. It ends before the time limit for the response.
pub(crate) const REQUEST_MS: i32 = 60_000;

/// The option of a test in which the session of a lost broker must expire.
pub const SHORT_SESSION: (&str, &str) = ("broker.session.timeout.ms", "9000");

/// Keeps the active controller although a node stalls. A restarted voter may wait this long before
/// it stands for election, so the value cannot be minutes.
pub const STEADY_QUORUM: (&str, &str) = ("controller.quorum.fetch.timeout.ms", "6000");

const OF_NODES: &[(&str, &str)] = &[
    ("initial.broker.registration.timeout.ms", NEVER),
    ("group.consumer.max.session.timeout.ms", NEVER),
    ("group.consumer.session.timeout.ms", NEVER),
    ("group.share.max.session.timeout.ms", NEVER),
    ("group.share.session.timeout.ms", NEVER),
    ("group.streams.max.session.timeout.ms", NEVER),
    ("group.streams.session.timeout.ms", NEVER),
    ("broker.session.timeout.ms", MINUTE),
    ("replica.lag.time.max.ms", MINUTE),
    ("offsets.commit.timeout.ms", MINUTE),
    ("share.coordinator.write.timeout.ms", MINUTE),
    ("group.share.record.lock.duration.ms", MINUTE),
    STEADY_QUORUM,
];

thread_local! {
    static KEEPS_DEFAULTS: Cell<bool> = const { Cell::new(false) };
    static MEMBER_SESSION_MS: Cell<&'static str> = const { Cell::new(MINUTE) };
}

/// Leaves Kafka's defaults to the nodes that this thread prepares from now on. It is for tests that
/// describe the defaults or depend on them, and for measurements.
pub fn keep_default_timeouts() {
    KEEPS_DEFAULTS.set(true);
}

/// Sets the session timeout of the members of classic groups that this thread starts from now on.
pub fn set_member_session_ms(value: &'static str) {
    MEMBER_SESSION_MS.set(value);
}

pub(crate) fn node_options() -> &'static [(&'static str, &'static str)] {
    if KEEPS_DEFAULTS.get() { &[] } else { OF_NODES }
}

/// The environment variables of client programs.
pub(crate) fn client_variables() -> [(&'static str, &'static str); 1] {
    [("SESSION_TIMEOUT_MS", MEMBER_SESSION_MS.get())]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Broker, BrokerKind};

    fn sessions_in_file(options: &[(&str, &str)]) -> Vec<String> {
        let mut broker = Broker::prepare(options);
        broker.switch_to(BrokerKind::Barnabas);
        let text = std::fs::read_to_string(broker.write_properties()).unwrap();
        let values = text
            .lines()
            .filter_map(|it| it.strip_prefix("broker.session.timeout.ms="));
        values.map(str::to_owned).collect()
    }

    #[test]
    fn a_node_has_a_long_timeout_unless_its_test_chooses_another() {
        assert_eq!(sessions_in_file(&[]), ["60000"]);
        assert_eq!(sessions_in_file(&[SHORT_SESSION]), ["9000"]);
        keep_default_timeouts();
        assert!(sessions_in_file(&[]).is_empty());
    }
}
