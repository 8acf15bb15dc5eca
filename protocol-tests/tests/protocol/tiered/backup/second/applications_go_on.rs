//! Stock consumers and Kafka Streams get the right results after a restore.

use std::fs;
use std::ops::Range;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::{kcat_with_input, start_java_source, start_python_script};
use protocol_tests::topics::delete_topic;
use protocol_tests::transactions::{GROUP, find_coordinator, stable_offset};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, commit_request, fetch, now_ms};
use protocol_tests::{Broker, skip_unless_barnabas};

use crate::tiered::backup::site::Site;

const LIMIT: Duration = Duration::from_secs(120);
/// The default of both libraries.
const FETCH_WAIT_MS: i32 = 500;

const QUICK_GROUPS: &[(&str, &str)] = &[
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.heartbeat.interval.ms", "500"),
    // A Java consumer would create the deleted topic again.
    ("auto.create.topics.enable", "false"),
];

/// The only member of a group.
struct Consumer {
    group: String,
    program: RunningProgram,
}

impl Consumer {
    /// Starts a member whose group is at offset 0.
    fn start(broker: &Broker, client: &str, protocol: &str, reset: &str, option: &str) -> Self {
        let group = format!("{protocol}-{reset}");
        let coordinator = &mut Connection::open(broker);
        find_coordinator(coordinator, GROUP, &group);
        wait_until("the group exists", || {
            coordinator.call(8, &commit_request(&group, "t", 0)).topics[0].partitions[0].error_code
                == 0
        });
        let protocol = format!("group.protocol={protocol}");
        let reset = format!("auto.offset.reset={reset}");
        let arguments = ["t", &group, &protocol, &reset, option];
        let program = if client == "java" {
            start_java_source("JavaMember.java", broker, &arguments)
        } else {
            start_python_script("confluent_member.py", broker, &arguments)
        };
        Self { group, program }
    }

    /// Waits for an event that is printed as line `from` or later.
    #[track_caller]
    fn wait_for(&self, from: usize, event: &str) {
        let is_event = |line: &str| line.split_once(' ').is_some_and(|it| it.1 == event);
        self.program.wait_for_line(from, is_event, LIMIT);
    }

    fn offsets_read(&self) -> Vec<i64> {
        let lines = self.program.lines();
        let records = lines.iter().filter_map(|it| it.split_once(" got 0 "));
        records
            .map(|it| it.1.split(' ').next().unwrap().parse().unwrap())
            .collect()
    }
}

fn write(client: &mut Connection, offsets: Range<i64>) {
    for offset in offsets {
        assert_eq!(client.produce("t", -1, &[b"record"]), offset);
    }
}

#[test]
fn running_java_consumers_read_each_record_of_a_restored_topic_once() {
    check_running_consumers("java");
}

#[test]
fn running_librdkafka_consumers_read_each_record_of_a_restored_topic_once() {
    check_running_consumers("librdkafka");
}

fn check_running_consumers(library: &str) {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(QUICK_GROUPS);
    let client = &mut node.start();
    client.create_topic("t", 1);
    for offsets in [0..10, 10..20] {
        write(client, offsets);
        node.wait_for_cut();
    }
    let pack = site.objects("packs").pop().unwrap();
    let refresh = match library {
        "java" => "metadata.max.age.ms=500",
        _ => "topic.metadata.refresh.interval.ms=500",
    };
    let mut consumers = Vec::new();
    for protocol in ["classic", "consumer"] {
        for reset in ["earliest", "latest"] {
            consumers.push(Consumer::start(
                &node.broker,
                library,
                protocol,
                reset,
                refresh,
            ));
        }
    }
    consumers
        .iter()
        .for_each(|it| it.wait_for(0, "committed 0 20"));

    // The topic is deleted with records that no consumer has read, and which `latest` would skip.
    consumers
        .iter()
        .for_each(|it| it.program.signal(Signal::SIGSTOP));
    // A fetch that still waits would get one of them. This one begins later, and waits longer.
    client.call(
        12,
        &fetch("t", 20)
            .with_min_bytes(1)
            .with_max_wait_ms(2 * FETCH_WAIT_MS),
    );
    write(client, 20..30);
    node.wait_for_cut();
    delete_topic(client, "t");
    consumers
        .iter()
        .for_each(|it| it.program.signal(Signal::SIGCONT));
    node.wait_for_cut();
    consumers.iter().for_each(|it| it.wait_for(0, "revoked 0"));
    let line_counts = Vec::from_iter(consumers.iter().map(|it| it.program.line_count()));

    node.interrupt_restore("--topic t", &pack);
    for (consumer, from) in consumers.iter().zip(line_counts) {
        consumer.wait_for(from, "assigned 0");
    }
    node.expect("restore --topic t --execute", 0, &["is restored"]);
    write(client, 30..40);
    for consumer in &consumers {
        consumer.wait_for(0, "committed 0 40");
        assert_eq!(
            consumer.offsets_read(),
            Vec::from_iter(0..40),
            "{}",
            consumer.group
        );
        assert_eq!(stable_offset(client, &consumer.group, "t"), Some(40));
    }
}

#[test]
fn consumers_that_were_ahead_of_the_cut_skip_no_new_record() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(QUICK_GROUPS);
    node.start().create_topic("t", 1);
    // This raises the leader epoch above that of a new topic.
    node.broker.stop();
    let client = &mut node.start();
    write(client, 0..10);
    // Only automatic commits have a leader epoch here, and are repeated until the topic is back.
    let consumers = [("java", "earliest"), ("librdkafka", "latest")].map(|(library, reset)| {
        Consumer::start(
            &node.broker,
            library,
            "classic",
            reset,
            "enable.auto.commit=true",
        )
    });
    let wait_for_all = |event| consumers.iter().for_each(|it| it.wait_for(0, event));
    wait_for_all("committed 0 10");
    node.wait_for_cut();
    let at = now_ms();
    write(client, 10..20);
    wait_for_all("committed 0 20");
    node.wait_for_cut();
    delete_topic(client, "t");
    let line = format!("restore --topic t --execute --at {at}");
    node.expect(&line, 0, &["is restored"]);
    write(client, 10..30);
    for consumer in &consumers {
        consumer.wait_for(0, "committed 0 30");
        let expected = Vec::from_iter((0..20).chain(10..30));
        assert_eq!(consumer.offsets_read(), expected, "{}", consumer.group);
    }
}

/// Has the application count a word so many times more, and returns the last count.
fn count(broker: &Broker, state: &str, times: usize) -> String {
    let mut counter = start_java_source("WordCount.java", broker, &[state]);
    // The topics have one partition, so the count of this last word follows all others.
    let end = format!("end-{}", now_ms());
    let lines = format!("{}{end}\n", "word\n".repeat(times));
    kcat_with_input(broker, &["-P", "-t", "lines"], lines.as_bytes());
    counter.wait_for_line(0, |line| line == format!("count {end} 1"), LIMIT);
    counter.write_line("leave");
    assert!(
        counter.wait_for_exit(LIMIT).success(),
        "{}",
        counter.last_output()
    );
    counter
        .lines()
        .into_iter()
        .rfind(|it| it.starts_with("count word "))
        .unwrap()
}

#[test]
fn kafka_streams_counts_rightly_after_the_steps_that_the_restore_prints() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(QUICK_GROUPS);
    let client = &mut node.start();
    client.create_topic("lines", 1);
    client.create_topic("counts", 1);
    let directory = tempfile::tempdir().unwrap();
    let state = directory.path().join("state");
    assert_eq!(count(&node.broker, utf8(&state), 1), "count word 1");
    node.wait_for_cut();
    let at = now_ms();
    assert_eq!(count(&node.broker, utf8(&state), 50), "count word 51");
    node.wait_for_cut();
    node.destroy();

    let steps = "Then restart the applications. Before a Kafka Streams application starts, delete the state directory";
    node.expect(
        &format!("restore --execute --at {at}"),
        0,
        &[steps, "these: word-count."],
    );
    node.start();
    fs::remove_dir_all(&state).unwrap();
    assert_eq!(count(&node.broker, utf8(&state), 1), "count word 2");
}
