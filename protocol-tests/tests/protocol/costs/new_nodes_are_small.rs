//! The memory of a node that has just started.

use protocol_tests::wait::wait_until;
use protocol_tests::{Broker, skip_unless_barnabas};

/// The code of the start is unmapped just after the node has begun to serve.
#[test]
fn a_new_node_has_at_most_12_mib_resident() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    wait_until("at most 12 MiB are resident", || {
        broker.resident_bytes() <= 12 << 20
    });
}
