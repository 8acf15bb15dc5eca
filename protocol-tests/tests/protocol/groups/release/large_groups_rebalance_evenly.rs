//! In large groups every member gets its share, and no partition ever has two owners.
//! `scripts/group-scale` measures larger groups.

use std::time::Duration;

use protocol_tests::BrokerKind;
use protocol_tests::group_scale::{self, GroupSize, STEPS};

const SIZE: GroupSize = GroupSize {
    members: 30,
    partitions: 300,
    // Classic members of franz-go send a heartbeat every three seconds.
    session_timeout: Duration::from_secs(10),
};

fn run_group(protocol: &str) {
    let settings = [
        ("group.consumer.min.heartbeat.interval.ms", "500"),
        ("group.consumer.heartbeat.interval.ms", "1000"),
    ];
    let broker = group_scale::start_broker(BrokerKind::from_env(), SIZE, &settings);
    let mut steps = Vec::new();
    group_scale::run(&broker, protocol, SIZE, |seen| {
        println!("{protocol} {seen:?}");
        assert_eq!(seen.numbers["twice"], 0, "{seen:?}");
        steps.push(seen.step);
    });
    assert_eq!(steps, STEPS);
}

#[test]
fn large_groups_rebalance_evenly_with_every_protocol() {
    // The tests mostly wait for sessions to expire, so they run in parallel.
    std::thread::scope(|scope| {
        for protocol in ["eager", "cooperative", "consumer"] {
            scope.spawn(move || run_group(protocol));
        }
    });
}
