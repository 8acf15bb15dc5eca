//! A planned move from Apache Kafka 2.8 and 3.9, as a user with only the rights to read there.

use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::mirror::Sites;
use protocol_tests::older_kafka::{OlderKafka, READER_PROPERTIES};
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::run_python_script;
use protocol_tests::wait::{LIMIT, poll};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

const SCRIPT: &str = "varied_records.py";
const QUICK_COMPACTION: &str = "log.cleaner.backoff.ms=100\n";

#[test]
fn from_kafka_2_8() {
    skip_unless_barnabas!();
    let source = OlderKafka::start("2.8", QUICK_COMPACTION);
    run_python_script(SCRIPT, &source.broker, &["old-formats"]);
    move_away_from(&source, 3 * 120);

    // The tools share the mirror's calls for groups and ACLs.
    let address = source.broker.bootstrap();
    for (tool, arguments, text) in [
        ("consumer-groups", "--describe --group shipping", " 21 "),
        ("acls", "--list", "User:reader"),
    ] {
        let mut words = vec!["--bootstrap-server", &address];
        words.extend(arguments.split(' '));
        let output = run_built_in_tool(tool, &words, b"").expect_success();
        assert!(output.stdout.contains(text), "{}", output.stdout);
    }
}

#[test]
fn from_kafka_3_9() {
    skip_unless_barnabas!();
    move_away_from(&OlderKafka::start("3.9", QUICK_COMPACTION), 0);
}

fn move_away_from(source: &OlderKafka, records_in_old_formats: usize) {
    run_python_script(SCRIPT, &source.broker, &["write", "rewritten", "groups"]);
    let written = dump(&source.broker);
    for (start, count) in [
        ("read_committed codecs ", 150),
        ("read_uncommitted transactions ", 24),
        ("read_committed transactions ", 15),
        ("read_committed append-time ", 30),
        ("read_committed compacted ", 8),
        ("read_committed trimmed ", 17),
        ("read_committed format-", records_in_old_formats),
        ("group ", 8),
    ] {
        let lines = written.lines().filter(|it| it.starts_with(start));
        assert_eq!(lines.count(), count, "{start}");
    }

    let target = Broker::start();
    let file = target.directory().join("source.properties");
    fs::write(&file, READER_PROPERTIES).unwrap();
    let sites = Sites::new(&source.sasl_address, &target.bootstrap());
    let login = format!("--source-config {}", file.display());
    let mirror = sites.start(&format!("{login} --topics .*"));
    poll(LIMIT, || (dump(&target) == written).then_some(()));
    assert_same(&dump(&target), &written, &mirror);

    let promote = format!("promote --all --execute --quiet-time 1s --source-server SOURCE {login}");
    let member = join_group(&source.broker, "billing");
    sites.expect(&promote, 1, &["billing"]);
    member.signal(Signal::SIGTERM);
    member.wait_for_exit(LIMIT);

    run_python_script(SCRIPT, &source.broker, &["more"]);
    sites.expect(&promote, 0, &["nothing is missing"]);
    assert_same(&dump(&target), &dump(&source.broker), &mirror);
    assert_eq!(
        Connection::open(&target).produce("trimmed", -1, &[b"new"]),
        31
    );
}

fn dump(broker: &Broker) -> String {
    run_python_script(SCRIPT, broker, &["dump"])
}

/// Fails with the first line that differs.
#[track_caller]
fn assert_same(copy: &str, original: &str, mirror: &RunningProgram) {
    for (copied, line) in copy.lines().zip(original.lines()) {
        assert_eq!(copied, line, "{}", mirror.output());
    }
    assert_eq!(copy, original, "{}", mirror.output());
}

/// Starts a consumer that commits nothing, and waits until it has partitions.
fn join_group(broker: &Broker, group: &str) -> RunningProgram {
    let mut kcat = Command::new("kcat");
    kcat.args(["-b", &broker.bootstrap(), "-G", group, "codecs"]);
    kcat.args(["-X", "enable.auto.commit=false"]);
    let member = RunningProgram::start("kcat", &mut kcat);
    member.wait_for_line(0, |line| line.contains("assigned: codecs"), LIMIT);
    member
}
