//! A log directory and its store, as the first release with tiered storage has left them in a crash.

use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::{extract, extract_to_log_dir};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use super::numbered::{LITTLE_LOCAL, assert_log, set_options, write};
use super::reads::{EARLIEST_LOCAL, offset_of, wait_for_offset};
use super::store::Store;

#[test]
fn the_records_are_read_and_the_log_goes_on() {
    skip_unless_barnabas!();
    let samples = tests_dir().join("fixtures/tiered");
    let store = Store::new();
    extract(&samples.join("store.tar.gz"), &store.path());
    let mut node = Broker::prepare(&store.options(&[]));
    extract_to_log_dir(&samples.join("logs.tar.gz"), &node);
    node.restart();
    let mut client = Connection::open(&node);
    assert_eq!(offset_of(&mut client, EARLIEST_LOCAL), 6);
    assert_log(&mut client, 2..10);
    write(&mut client, 10..12);
    set_options(&mut client, &[LITTLE_LOCAL]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 11);
    assert_log(&mut client, 2..12);
    store.wait_for_segments(2..11);
}
