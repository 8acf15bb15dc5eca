//! What 100,000 ACLs cost at the start and for a request.

use std::fs;

use kafka_protocol::messages::create_acls_request::AclCreation;
use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::callgrind::cost_of_produce;
use protocol_tests::wire::{Connection, str_bytes};
use protocol_tests::{Broker, skip_unless_barnabas};

const ACLS: usize = 100_000;
const TOPIC: &str = "team-7.orders.created.version-1";

/// A quarter of the ACLs apply to the measured topic, for other users; prefixes have many lengths.
fn numbered_acl(number: usize) -> AclCreation {
    let padding = "x".repeat(number / 8 % 20);
    let text = match number % 8 {
        0 => "Allow Write Topic *".to_owned(),
        1 => format!("Deny Write Topic {TOPIC}"),
        2 | 3 => format!("Allow Write Topic team-{number}.{padding}..."),
        4 => format!("Allow Read Group group-{number}"),
        _ => format!("Allow Read Topic topic-{number}"),
    };
    acl(&text).with_principal(str_bytes(&format!("User:service-{number}")))
}

/// Returns a stopped broker whose client may write to the topic by a prefixed ACL.
fn broker_with_acls() -> Broker {
    let mut broker = Broker::start_with(&[AUTHORIZER, ALLOW_EVERYONE]);
    let mut client = Connection::open(&broker);
    acls::create(&mut client, [acl("Allow Write Topic team-7....")]);
    for first in (0..ACLS).step_by(10_000) {
        acls::create(&mut client, (first..first + 10_000).map(numbered_acl));
    }
    broker.stop();
    broker
}

/// The CPU time that a broker takes until it serves clients, in seconds.
fn time_of_start(broker: &mut Broker) -> f64 {
    broker.restart();
    let stat = fs::read_to_string(format!("/proc/{}/stat", broker.process().pid())).unwrap();
    let (_, after_name) = stat.rsplit_once(") ").unwrap();
    // The times in user and in kernel mode, in hundredths of a second.
    let times = after_name.split(' ').skip(11).take(2);
    times
        .map(|ticks| ticks.parse::<f64>().unwrap())
        .sum::<f64>()
        / 100.0
}

#[test]
fn a_hundred_thousand_acls_load_within_a_second_and_add_little_to_a_produce() {
    skip_unless_barnabas!();
    let mut secured = broker_with_acls();
    let seconds = time_of_start(&mut secured);
    println!("{seconds} s of CPU time for a start with {ACLS} ACLs");

    let with = cost_of_produce(&mut secured, TOPIC);
    let without = cost_of_produce(&mut Broker::start(), TOPIC);
    let ratio = with.instructions / without.instructions;
    println!("a Produce of 1 KiB: {with:?} with ACLs, {without:?} without; ratio {ratio:.4}");
    assert!((0.9..=1.05).contains(&ratio), "{with:?} and {without:?}");
    assert!(with.allocations < without.allocations + 0.5);
    assert!(seconds < 1.0, "{seconds} s");
}
