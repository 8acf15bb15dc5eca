//! The memory that idle connections use in the broker.

use protocol_tests::measure::allow_many_files;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind};

const CONNECTIONS: u64 = 1000;
const GOAL_BYTES_EACH: u64 = 2560;

#[test]
fn a_thousand_idle_connections_cost_less_than_two_and_a_half_kib_each() {
    allow_many_files().unwrap();
    let broker = Broker::start();
    // The first connections load code and allocate pools that all connections share.
    let warm: Vec<Connection> = (0..32).map(|_| idle_connection(&broker)).collect();
    let before = broker.anonymous_bytes();
    let idle: Vec<Connection> = (0..CONNECTIONS).map(|_| idle_connection(&broker)).collect();
    let after = broker.anonymous_bytes();
    let each = after.saturating_sub(before) / CONNECTIONS;
    println!("{before} bytes before, {after} after: {each} for each of {CONNECTIONS} connections");
    if broker.kind() == BrokerKind::Barnabas {
        assert!(each < GOAL_BYTES_EACH);
    }

    // The connections are still open.
    for mut connection in warm.into_iter().chain(idle) {
        connection.check_api_versions();
    }
}

/// An idle connection that has sent an ApiVersions request, as clients do.
fn idle_connection(broker: &Broker) -> Connection {
    let mut connection = Connection::open(broker);
    connection.check_api_versions();
    connection
}
