//! Runs `monitored_clients.py`. A line has its role, the topic and the further arguments.

use protocol_tests::Broker;
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::{run_python_script, start_python_script};
use protocol_tests::wait::LIMIT;

const SCRIPT: &str = "monitored_clients.py";

pub(super) const HOUR_MS: i64 = 3_600_000;

#[track_caller]
pub(super) fn run_client(broker: &Broker, line: &str) {
    run_python_script(SCRIPT, broker, &line.split(' ').collect::<Vec<_>>());
}

pub(super) fn start_client(broker: &Broker, line: &str) -> RunningProgram {
    start_python_script(SCRIPT, broker, &line.split(' ').collect::<Vec<_>>())
}

/// Starts a member, and waits until it has committed so many records. It commits no further ones.
#[track_caller]
pub(super) fn start_member(
    broker: &Broker,
    topic: &str,
    group: &str,
    count: u32,
) -> RunningProgram {
    let member = start_client(broker, &format!("stay_after {topic} {group} {count}"));
    member.wait_for_line(0, |line| line == "committed", LIMIT);
    member
}
