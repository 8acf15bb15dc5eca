//! The time from the start of the broker process to the first record produced and fetched.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::measure::median_time;
use protocol_tests::process::RunningProgram;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wire::Connection;

const GOAL: Duration = Duration::from_millis(60);

#[test]
fn a_new_broker_serves_its_first_record_in_sixty_milliseconds() {
    skip_unless_barnabas!();
    let median = median_time("a new broker serves a record", || {
        let profile = time_steps_to_first_record();
        println!("since the start: {profile:.1?}");
        profile[profile.len() - 1].1
    });
    assert!(median < GOAL, "{median:?}");
}

/// The time from just before the start of the process until each step was done.
fn time_steps_to_first_record() -> Vec<(&'static str, Duration)> {
    let directory = tempfile::tempdir().unwrap();
    let config = directory.path().join("server.properties");
    let settings = format!(
        "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:0\nlog.dirs={}\n",
        directory.path().join("data").display()
    );
    fs::write(&config, settings).unwrap();
    let mut command = Command::new(binary());
    command.arg("start").arg("--config").arg(&config);

    let broker = RunningProgram::start("the broker", without_kafka_variables(&mut command));
    let start: Instant = broker.started_at();
    let mut profile = Vec::new();
    let mut done = |step| profile.push((step, start.elapsed()));
    const LISTENING: &str = "listening on PLAINTEXT://127.0.0.1:";
    let line = broker.wait_for_line(0, |line| line.contains(LISTENING), Duration::from_secs(60));
    let port = line.split(LISTENING).nth(1).unwrap_or_default();
    let port = port.split(|c: char| !c.is_ascii_digit()).next().unwrap();
    done("listening");
    let mut client = Connection::open_to_port(port.parse().unwrap());
    done("connected");
    client.check_api_versions();
    done("ApiVersions");
    client.create_topic("first", 1);
    done("CreateTopics");
    assert_eq!(client.produce("first", -1, &[b"the first record"]), 0);
    done("Produce");
    let fetched = client.fetch("first", 0);
    done("Fetch");
    assert_eq!(fetched, [(0, "the first record".into())]);

    broker.signal(Signal::SIGKILL);
    broker.wait_for_exit(Duration::from_secs(60));
    profile
}
