//! The memory of a node that has just started.

use protocol_tests::measure::resident_bytes;
use protocol_tests::{Broker, skip_unless_barnabas};

/// The resident memory has no limit: most of it is code, which the kernel can drop at any time.
#[test]
fn a_new_node_allocates_little() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let resident_kib = resident_bytes(broker.process().pid()).unwrap() >> 10;
    let anonymous_kib = broker.anonymous_bytes() >> 10;
    println!("note: {resident_kib} KiB are resident, and {anonymous_kib} KiB of them anonymous");
    assert!(anonymous_kib < 8 << 10);
}
