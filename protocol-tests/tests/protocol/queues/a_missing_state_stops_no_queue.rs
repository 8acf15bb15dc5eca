//! Share partitions whose state is lost, absent or not loaded yet.

use std::fs;
use std::time::{Duration, Instant};

use protocol_tests::log_dirs::{files_below, utf8, with_suffix};
use protocol_tests::share::{EARLIEST, Member, QUICK_GROUPS, Session, set_group_options};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, FOR_EVER_MS};
use protocol_tests::{Broker, skip_unless_barnabas};

#[test]
fn a_state_that_a_loss_of_power_has_taken_is_initialized_again() {
    skip_unless_barnabas!();
    let mut broker = Broker::start_with(QUICK_GROUPS);
    let mut client = Connection::open(&broker);
    let partition = (client.create_topic_with_leaders("jobs", 1), 0);
    client.produce("jobs", -1, &[b"a"]);
    set_group_options(&mut client, "g", &[EARLIEST]);
    Member::join(&mut client, "g", &["jobs"]).leave(&mut client);
    broker.kill();
    for path in with_suffix(files_below(&broker.log_dir()), ".log") {
        if utf8(&path).contains("__share_group_state") {
            fs::write(path, []).unwrap();
        }
    }
    broker.restart();
    Member::join(&mut Connection::open(&broker), "g", &["jobs"]);
    let mut session = Session::new(&broker, "g", partition);
    wait_until("the record is delivered", || {
        session.fetch().records.len() == 1
    });
    broker.wait_for_log("states of a share group were lost");
}

#[test]
fn a_fetch_without_a_state_waits_for_its_time_limit() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(QUICK_GROUPS);
    let partition = (
        Connection::open(&broker).create_topic_with_leaders("jobs", 1),
        0,
    );
    let mut session = Session::new(&broker, "without members", partition);
    session.max_wait_ms = 300;
    wait_until("a load fails", || {
        let began = Instant::now();
        let fetched = session.fetch();
        assert!(began.elapsed() >= Duration::from_millis(300));
        fetched.error_code != 0
    });
}

#[test]
fn the_first_fetch_without_a_minimum_waits_only_for_the_load() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(QUICK_GROUPS);
    let mut client = Connection::open(&broker);
    let partition = (client.create_topic_with_leaders("jobs", 1), 0);
    Member::join(&mut client, "g", &["jobs"]);
    let mut session = Session::new(&broker, "g", partition);
    session.min_bytes = 0;
    session.max_wait_ms = FOR_EVER_MS;
    assert_eq!(session.fetch().error_code, 0);
}
