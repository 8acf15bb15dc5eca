//! `dump-log` with copies of a segment's files that have other names.

use std::fs;

use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use super::{assert_says, run_tool};

#[test]
fn a_renamed_segment_is_printed_and_a_renamed_index_names_the_remedy() {
    skip_unless_barnabas!();
    let mut broker = Broker::start();
    let mut client = Connection::open(&broker);
    client.create_topic("t", 1);
    client.produce("t", -1, &[b"a record"]);
    broker.stop();
    for (extension, code, text) in [
        ("log", 0, "payload: a record"),
        ("index", 1, "Give the file its former name"),
    ] {
        let original = format!("t-0/{:020}.{extension}", 0);
        let copy = broker.directory().join(format!("copy.{extension}"));
        fs::copy(broker.log_dir().join(original), &copy).unwrap();
        let line = format!("dump-log --print-data-log --files {}", copy.display());
        assert_says(&run_tool(&broker.bootstrap(), &line, ""), code, text);
    }
}
