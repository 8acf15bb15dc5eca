//! Members of consumer groups are killed and restarted, and so is the broker, while a producer
//! keeps sending. Every record must be delivered, committed offsets must never decrease, and no
//! partition may have two owners at a time.
//!
//! The checks use the output of the members, which `python/member.py` describes.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kafka_protocol::messages::{ApiKey, OffsetFetchRequest};
use nix::sys::signal::Signal;
use protocol_tests::Broker;
use protocol_tests::broker::free_port;
use protocol_tests::process::RunningProgram;
use protocol_tests::recording_proxy::RecordingProxy;
use protocol_tests::timeouts::set_member_session_ms;
use protocol_tests::tools::{
    kcat_with_input, run_tool, start_go_client, start_java_source, start_node_script,
    start_python_script,
};
use protocol_tests::wait::poll;
use protocol_tests::wire::{Connection, group_id};

const PARTITIONS: i32 = 6;
const LIMIT: Duration = Duration::from_secs(90);

/// Starts a member of the group `g` that reads the topic `t`.
type StartMember<'a> = &'a dyn Fn(&Broker) -> RunningProgram;

#[test]
fn librdkafka_group_members_read_every_record() {
    let strategy = "partition.assignment.strategy=range";
    let start =
        |broker: &Broker| start_python_script("confluent_member.py", broker, &["t", "g", strategy]);
    check_group_and_then(&[], &start, check_offsets_in_stock_tools);
}

#[test]
fn cooperative_librdkafka_group_members_read_every_record() {
    let strategy = "partition.assignment.strategy=cooperative-sticky";
    check_group(&|broker| {
        start_python_script("confluent_member.py", broker, &["t", "g", strategy])
    });
}

#[test]
fn kafka_python_group_members_read_every_record() {
    check_group(&|broker| start_python_script("kafka_python_member.py", broker, &["t", "g"]));
}

#[test]
fn aiokafka_group_members_read_every_record() {
    check_group(&|broker| start_python_script("aiokafka_member.py", broker, &["t", "g"]));
}

#[test]
fn kafkajs_group_members_read_every_record() {
    check_group(&|broker| start_node_script("member.js", broker, &["t", "g"]));
}

#[test]
fn franz_go_group_members_read_every_record() {
    check_group(&|broker| start_go_client(broker, &["member", "t", "g", "eager"]));
}

#[test]
fn kafka_go_group_members_read_every_record() {
    check_group(&|broker| start_go_client(broker, &["kafka-go-member", "t", "g"]));
}

#[test]
fn java_group_members_read_every_record() {
    check_group(&|broker| start_java_classic_member(broker, "RangeAssignor"));
}

/// Gives members of the consumer protocol (KIP-848) the session timeout of the classic ones.
const QUICK: &[(&str, &str)] = &[
    ("group.consumer.min.session.timeout.ms", "6000"),
    ("group.consumer.session.timeout.ms", "6000"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.heartbeat.interval.ms", "500"),
];

const NEW: &str = "group.protocol=consumer";

#[test]
fn java_consumer_protocol_members_read_every_record() {
    check_group_with_options(QUICK, &start_kip_848_java);
}

#[test]
fn a_librdkafka_group_migrates_to_the_consumer_protocol() {
    let strategy = "partition.assignment.strategy=range";
    let classic =
        |broker: &Broker| start_python_script("confluent_member.py", broker, &["t", "g", strategy]);
    check_group_with_options(QUICK, &first_then(&classic, &start_kip_848_librdkafka));
}

fn start_kip_848_java(broker: &Broker) -> RunningProgram {
    start_java_source("JavaMember.java", broker, &["t", "g", NEW])
}

fn start_kip_848_librdkafka(broker: &Broker) -> RunningProgram {
    start_python_script("confluent_member.py", broker, &["t", "g", NEW])
}

/// Starts the first three members with `first` and all later ones with `then`.
fn first_then(first: StartMember<'_>, then: StartMember<'_>) -> impl Fn(&Broker) -> RunningProgram {
    let started = Cell::new(0);
    move |broker| {
        started.set(started.get() + 1);
        if started.get() <= 3 {
            first(broker)
        } else {
            then(broker)
        }
    }
}

fn start_java_classic_member(broker: &Broker, assignor: &str) -> RunningProgram {
    let strategy =
        format!("partition.assignment.strategy=org.apache.kafka.clients.consumer.{assignor}");
    start_java_source("JavaMember.java", broker, &["t", "g", &strategy])
}

fn check_group(start: StartMember<'_>) {
    check_group_with_options(&[], start);
}

fn check_group_with_options(options: &[(&str, &str)], start: StartMember<'_>) {
    check_group_and_then(options, start, |_| ());
}

/// `check_more` runs when all records are committed, before the last members leave.
fn check_group_and_then(options: &[(&str, &str)], start: StartMember<'_>, check_more: fn(&Broker)) {
    let partitions = PARTITIONS.to_string();
    let mut all = vec![("num.partitions", partitions.as_str())];
    all.extend(options);
    let mut broker = Broker::start_with(&all);
    kcat_with_input(&broker, &["-P", "-t", "t"], b"first\n");
    let mut producer = start_python_script("steady_producer.py", &broker, &["t", &partitions]);
    let mut members = kill_and_restart_members(&mut broker, start);
    producer.write_line("stop");
    let actual = producer.wait_for_line(0, |line| line.starts_with("delivered"), LIMIT);
    let produced = actual
        .split(' ')
        .nth(1)
        .and_then(|count| count.parse().ok());
    let produced = produced.expect("a count");
    let added = wait_until_all_is_committed(&broker);
    check_more(&broker);
    members[4..].iter_mut().for_each(GroupMember::stop);
    let diaries: Vec<_> = members.iter().map(MemberEvents::of).collect();
    check_events(&broker, produced, added, &diaries);
}

/// A group member, and the time at which it was killed, if it was.
struct GroupMember {
    process: RunningProgram,
    killed: Option<u64>,
}

impl GroupMember {
    fn kill(&mut self) {
        self.process.signal(Signal::SIGKILL);
        self.process.wait_for_exit(LIMIT);
        self.killed = Some(now_micros());
    }

    /// Stops the member, which leaves the group.
    fn stop(&mut self) {
        self.process.write_line("stop");
        let exit = self.process.wait_for_exit(LIMIT);
        assert!(exit.success(), "{}", self.process.last_output());
    }
}

fn now_micros() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let micros = now.expect("after 1970").as_micros();
    micros.try_into().expect("before the year 586524")
}

/// Returns all members, including the ended ones.
fn kill_and_restart_members(broker: &mut Broker, start: StartMember<'_>) -> Vec<GroupMember> {
    // The session of the killed member must expire.
    set_member_session_ms("6000");
    let begin = |broker: &Broker| {
        let process = start(broker);
        process.wait_for_line(0, says_assigned, LIMIT);
        GroupMember {
            process,
            killed: None,
        }
    };
    let mut members: Vec<_> = (0..3).map(|_| begin(broker)).collect();
    wait_until_each_member_reads(&members);
    members[0].kill();
    members.push(begin(broker));
    wait_until_each_member_reads(&members[1..]);
    broker.kill();
    broker.restart();
    wait_until_each_member_reads(&members[1..]);
    for at in 1..4 {
        members[at].stop();
        members.push(begin(broker));
    }
    wait_until_each_member_reads(&members[4..]);
    members
}

fn says_assigned(line: &str) -> bool {
    line.split(' ').nth(1) == Some("assigned")
}

/// Waits until each member has received another record.
fn wait_until_each_member_reads(members: &[GroupMember]) {
    for member in members {
        let from = member.process.line_count();
        let gets = |line: &str| line.split(' ').nth(1) == Some("got");
        member.process.wait_for_line(from, gets, LIMIT);
    }
}

/// A rebalance can refuse the last commit of a member that keeps its partitions, and members commit
/// only after a record. So a partition that stays behind gets another one; returns their number.
/// At the time limit, the checks of the events name what is missing.
fn wait_until_all_is_committed(broker: &Broker) -> usize {
    const PATIENCE: Duration = Duration::from_secs(10);
    let mut client = Connection::open(broker);
    let mut added = 0;
    for _ in 0..LIMIT.as_secs() / PATIENCE.as_secs() {
        let ends = log_end_offsets(&mut client);
        let is_done = || (committed_offsets(&mut client) == ends).then_some(());
        if poll(PATIENCE, is_done).is_some() {
            break;
        }
        let committed = committed_offsets(&mut client);
        for (partition, _) in ends.iter().filter(|it| committed.get(it.0) != Some(it.1)) {
            let arguments = ["-P", "-t", "t", "-p", &partition.to_string()];
            kcat_with_input(broker, &arguments, b"again\n");
            added += 1;
        }
    }
    added
}

fn log_end_offsets(client: &mut Connection) -> BTreeMap<i32, i64> {
    let end = |partition| (partition, client.end_offset("t", partition));
    (0..PARTITIONS).map(end).collect()
}

fn committed_offsets(client: &mut Connection) -> BTreeMap<i32, i64> {
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id("g"))
        .with_topics(None);
    let topics = client.call(7, &request).topics.into_iter();
    let rows = topics.flat_map(|topic| topic.partitions);
    rows.map(|row| (row.partition_index, row.committed_offset))
        .collect()
}

/// Kafka's tools show the same offsets. Each needs a virtual machine, so one group of each protocol
/// is checked.
fn check_offsets_in_stock_tools(broker: &Broker) {
    let mut client = Connection::open(broker);
    let printed = run_tool(broker, "kafka-get-offsets", &["--topic", "t"]);
    let parse = |line: &str| {
        let mut parts = line.rsplit(':');
        let end = parts.next()?;
        let partition = parts.next()?;
        Some((partition.parse().ok()?, end.parse().ok()?))
    };
    let ends: BTreeMap<i32, i64> = printed.lines().filter_map(parse).collect();
    assert_eq!(ends, log_end_offsets(&mut client), "{printed}");

    let arguments = ["--describe", "--offsets", "--group", "g"];
    let printed = run_tool(broker, "kafka-consumer-groups", &arguments);
    let parse = |line: &str| {
        let words: Vec<_> = line.split_whitespace().collect();
        (words.first() == Some(&"g")).then_some(())?;
        Some((words.get(2)?.parse().ok()?, words.get(3)?.parse().ok()?))
    };
    let committed: BTreeMap<i32, i64> = printed.lines().filter_map(parse).collect();
    assert_eq!(committed, committed_offsets(&mut client), "{printed}");
}

/// The events that a group member has printed.
struct MemberEvents {
    events: Vec<(u64, Event)>,
    /// The time from which on the member certainly owned no partition.
    ended: Option<u64>,
}

enum Event {
    Assigned(Vec<i32>),
    Revoked(Vec<i32>),
    Got(i32, String),
    Committed(i32, i64),
}

impl MemberEvents {
    fn of(member: &GroupMember) -> Self {
        let lines = member.process.lines();
        let events = lines.iter().filter_map(|line| parse_event(line)).collect();
        let closed = lines
            .iter()
            .rev()
            .find(|line| line.ends_with("note closed"));
        let closed = closed.and_then(|line| line.split(' ').next()?.parse().ok());
        Self {
            events,
            ended: member.killed.or(closed),
        }
    }
}

fn parse_event(line: &str) -> Option<(u64, Event)> {
    let mut words = line.split(' ');
    let at = words.next()?.parse().ok()?;
    let list = |words: &str| {
        let numbers = words.split(',').filter(|word| !word.is_empty());
        numbers
            .map(|word| word.parse().expect("a partition"))
            .collect()
    };
    let event = match words.next()? {
        "assigned" => Event::Assigned(list(words.next().unwrap_or(""))),
        "revoked" => Event::Revoked(list(words.next().unwrap_or(""))),
        "got" => {
            let partition = words.next()?.parse().ok()?;
            Event::Got(partition, words.nth(1)?.to_owned())
        }
        "committed" => Event::Committed(words.next()?.parse().ok()?, words.next()?.parse().ok()?),
        _ => return None,
    };
    Some((at, event))
}

fn read_values(diaries: &[MemberEvents]) -> BTreeSet<&str> {
    let events = diaries.iter().flat_map(|diary| &diary.events);
    events
        .filter_map(|(_, event)| match event {
            Event::Got(_, value) => Some(value.as_str()),
            Event::Assigned(_) | Event::Revoked(_) | Event::Committed(..) => None,
        })
        .collect()
}

fn check_events(broker: &Broker, produced: usize, added: usize, diaries: &[MemberEvents]) {
    let got = read_values(diaries);
    let missing: Vec<_> = (0..produced)
        .filter(|number| !got.contains(number.to_string().as_str()))
        .collect();
    assert!(
        missing.is_empty(),
        "missing records of {produced}: {missing:?}"
    );
    assert!(got.contains("first"));
    let mut client = Connection::open(broker);
    let ends = log_end_offsets(&mut client);
    assert_eq!(
        committed_offsets(&mut client),
        ends,
        "the committed offsets are the log end offsets"
    );
    check_commits_never_decrease(diaries);
    check_partitions_have_one_owner(diaries);
    let stored = usize::try_from(ends.values().sum::<i64>());
    assert_eq!(
        stored,
        Ok(produced + 1 + added),
        "each record is stored once"
    );
}

fn check_commits_never_decrease(diaries: &[MemberEvents]) {
    let mut commits = Vec::new();
    for (member, diary) in diaries.iter().enumerate() {
        for (at, event) in &diary.events {
            if let Event::Committed(partition, offset) = event {
                commits.push((*at, member, *partition, *offset));
            }
        }
    }
    commits.sort_unstable();
    let mut last: BTreeMap<i32, i64> = BTreeMap::new();
    for (at, member, partition, offset) in commits {
        let before = last.insert(partition, offset).unwrap_or(0);
        assert!(
            offset >= before,
            "the committed offset of partition {partition} decreased from {before} to {offset} by member {member} at {at}\n{}",
            partition_history(diaries, partition)
        );
    }
}

/// The owners of a partition in order of time, with the first and last records and commits of each.
fn partition_history(diaries: &[MemberEvents], partition: i32) -> String {
    let mut lines = Vec::new();
    for (member, diary) in diaries.iter().enumerate() {
        let mut reads: Vec<(u64, String)> = Vec::new();
        for (at, event) in &diary.events {
            let (at, is_change, words) = match event {
                Event::Assigned(list) => (*at, true, format!("assigned {list:?}")),
                Event::Revoked(list) => (*at, true, format!("revoked {list:?}")),
                Event::Got(of, value) if *of == partition => (*at, false, format!("got {value}")),
                Event::Committed(of, offset) if *of == partition => {
                    (*at, false, format!("committed {offset}"))
                }
                Event::Got(..) | Event::Committed(..) => continue,
            };
            if is_change {
                lines.extend(first_and_last(&mut reads, member));
                lines.push((at, member, words));
            } else {
                reads.push((at, words));
            }
        }
        lines.extend(first_and_last(&mut reads, member));
        lines.extend(diary.ended.map(|at| (at, member, "ended".to_owned())));
    }
    lines.sort();
    let actual = lines
        .iter()
        .map(|(at, member, words)| format!("{at} member {member} {words}"));
    actual.collect::<Vec<_>>().join("\n")
}

/// Keeps the first three and the last three reads and commits.
fn first_and_last(reads: &mut Vec<(u64, String)>, member: usize) -> Vec<(u64, usize, String)> {
    let all = std::mem::take(reads).into_iter();
    let mut lines: Vec<_> = all.map(|(at, words)| (at, member, words)).collect();
    if lines.len() > 6 {
        lines.drain(3..lines.len() - 3);
    }
    lines
}

fn check_partitions_have_one_owner(diaries: &[MemberEvents]) {
    let mut held: BTreeMap<i32, Vec<(u64, u64, usize)>> = BTreeMap::new();
    for (member, diary) in diaries.iter().enumerate() {
        let mut since: BTreeMap<i32, u64> = BTreeMap::new();
        for (at, event) in &diary.events {
            match event {
                Event::Assigned(partitions) => {
                    for partition in partitions {
                        since.entry(*partition).or_insert(*at);
                    }
                }
                Event::Revoked(partitions) => {
                    for partition in partitions {
                        if let Some(from) = since.remove(partition) {
                            held.entry(*partition)
                                .or_default()
                                .push((from, *at, member));
                        }
                    }
                }
                Event::Got(partition, _) => {
                    assert!(
                        since.contains_key(partition),
                        "member {member} read partition {partition} without owning it"
                    );
                }
                Event::Committed(..) => {}
            }
        }
        for (partition, from) in since {
            let until = diary.ended.unwrap_or(u64::MAX);
            held.entry(partition)
                .or_default()
                .push((from, until, member));
        }
    }
    for (partition, mut spans) in held {
        spans.sort_unstable();
        for pair in spans.windows(2) {
            let (_, until, one) = pair[0];
            let (from, _, other) = pair[1];
            assert!(
                one == other || from >= until,
                "partition {partition} was owned by member {one} until {until} and by member {other} from {from}"
            );
        }
    }
}

mod release {
    use super::*;

    /// The timing of a busy machine: the first rebalance could end before the member has the metadata of
    /// its topic, and each rebalance outlasts a poll. `python/member.py` describes why that matters.
    #[test]
    fn a_kafka_python_member_reads_after_slow_rebalances() {
        const DELAYS: &[(ApiKey, Duration)] = &[
            (ApiKey::Metadata, Duration::from_millis(500)),
            (ApiKey::SyncGroup, Duration::from_millis(250)),
        ];
        let port = free_port();
        let mut broker = Broker::prepare(&[("group.initial.rebalance.delay.ms", "0")]);
        broker.set_option(
            "advertised.listeners",
            &format!("PLAINTEXT://127.0.0.1:{port}"),
        );
        let _proxy = RecordingProxy::start_with_delays(port, broker.port(), DELAYS).unwrap();
        broker.restart();
        kcat_with_input(&broker, &["-P", "-t", "t"], b"first\n");
        // The first group also creates the topic of committed offsets, which takes Apache Kafka a while.
        for group in ["first", "second"] {
            let member = start_python_script("kafka_python_member.py", &broker, &["t", group]);
            member.wait_for_line(0, |line| line.ends_with("got 0 0 first"), LIMIT);
        }
    }

    #[test]
    fn cooperative_franz_go_group_members_read_every_record() {
        check_group(&|broker| start_go_client(broker, &["member", "t", "g", "cooperative"]));
    }

    #[test]
    fn cooperative_java_group_members_read_every_record() {
        check_group(&|broker| start_java_classic_member(broker, "CooperativeStickyAssignor"));
    }

    #[test]
    fn librdkafka_consumer_protocol_members_read_every_record() {
        check_group_and_then(
            QUICK,
            &start_kip_848_librdkafka,
            check_offsets_in_stock_tools,
        );
    }

    #[test]
    fn a_java_group_migrates_to_the_consumer_protocol() {
        let classic =
            |broker: &Broker| start_java_classic_member(broker, "CooperativeStickyAssignor");
        check_group_with_options(QUICK, &first_then(&classic, &start_kip_848_java));
    }

    #[test]
    fn a_java_group_migrates_back_to_the_classic_protocol() {
        let classic = |broker: &Broker| start_java_classic_member(broker, "RangeAssignor");
        check_group_with_options(QUICK, &first_then(&start_kip_848_java, &classic));
    }

    #[test]
    fn a_librdkafka_group_migrates_back_to_the_classic_protocol() {
        let strategy = "partition.assignment.strategy=cooperative-sticky";
        let classic = |broker: &Broker| {
            start_python_script("confluent_member.py", broker, &["t", "g", strategy])
        };
        check_group_with_options(QUICK, &first_then(&start_kip_848_librdkafka, &classic));
    }
}
