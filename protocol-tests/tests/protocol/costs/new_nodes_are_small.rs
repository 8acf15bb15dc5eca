//! The memory of a node that has just started.

use protocol_tests::bench::measure::{peak_resident_bytes, resident_bytes};
use protocol_tests::wait::wait_until;
use protocol_tests::{Broker, skip_unless_barnabas};

/// How much code stays resident depends on the tasks that run just after it is unmapped.
#[test]
fn a_new_node_allocates_little_and_unmaps_the_code_of_its_start() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let pid = broker.process().pid();
    wait_until("the resident memory has fallen", || {
        resident_bytes(pid).unwrap() + (2 << 20) < peak_resident_bytes(pid).unwrap()
    });
    let allocated = broker.anonymous_bytes();
    assert!(allocated < 8 << 20, "{allocated}");
}
