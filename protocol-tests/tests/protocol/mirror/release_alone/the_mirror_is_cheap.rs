//! The CPU time, rate, delay and memory of the mirror. The records come from Kafka's own producer.
//!
//! `PROTOCOL_TESTS_RECORDS` sets the size of the backlog, and `PROTOCOL_TESTS_PARTITIONS` the number
//! of partitions in the test of memory.

use std::time::{Duration, Instant};

use kafka_protocol::records::RecordBatchDecoder;
use protocol_tests::measure::{allow_many_files, median, peak_resident_bytes, working_cpu_time};
use protocol_tests::mirror::Sites;
use protocol_tests::ports::free_port;
use protocol_tests::process::{RunningProgram, TOOL_LIMIT};
use protocol_tests::tools::start_stock_tool;
use protocol_tests::wait::poll;
use protocol_tests::wire::{Connection, fetch, list_offsets, now_ms};
use protocol_tests::{Broker, long_link, mirror_maker, skip_unless_barnabas};

const TOPIC: &str = "orders";
const RECORD_BYTES: i64 = 1000;
const PARTITIONS: i32 = 12;

#[test]
fn beside_mirror_maker() {
    skip_unless_barnabas!();
    let source = Broker::start();
    compare(&source, &source.bootstrap());
}

#[test]
fn beside_mirror_maker_at_a_round_trip_of_40_ms() {
    skip_unless_barnabas!();
    let mut source = Broker::prepare(&[]);
    let near = source.bootstrap();
    let far = format!("127.0.0.1:{}", free_port());
    let link = long_link::to(&far, Duration::from_millis(40));
    source.set_option("listeners", &format!("PLAINTEXT://{near},FAR://{far}"));
    source.set_option(
        "advertised.listeners",
        &format!("PLAINTEXT://{near},FAR://{link}"),
    );
    source.set_option(
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT",
    );
    source.restart();
    compare(&source, &link);
}

#[test]
fn a_backlog_in_5000_partitions_needs_under_128_mib() {
    skip_unless_barnabas!();
    allow_many_files().unwrap();
    let partitions = size("PROTOCOL_TESTS_PARTITIONS", 5000);
    let source = Broker::start();
    let records = write_backlog(&source, partitions);
    let target = Broker::start();
    let mirror = mirror_from(&source.bootstrap(), &target);
    wait_for_records(&target, partitions, records.into(), &mirror);
    let peak_mib = peak_resident_bytes(mirror.pid()).unwrap() >> 20;
    println!("note: {records} records in {partitions} partitions: at most {peak_mib} MiB resident");
    assert!(peak_mib < 128);
}

/// What a program needs to copy the records.
struct Figures {
    records_per_second: f64,
    cpu_micros_per_record: f64,
    median_delay_ms: f64,
}

/// Both programs copy the same backlog from `address`, each into an empty broker.
fn compare(source: &Broker, address: &str) {
    write_backlog(source, PARTITIONS);
    let ours = measure("the mirror", source, |target| mirror_from(address, target));
    let theirs = measure("MirrorMaker 2", source, |target| {
        let settings = format!(
            "clusters = old, new\n\
             old.bootstrap.servers = {address}\n\
             new.bootstrap.servers = {}\n\
             old->new.enabled = true\n\
             old->new.topics = {TOPIC}\n\
             old.consumer.isolation.level = read_committed\n\
             replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n\
             emit.heartbeats.enabled = false\n\
             tasks.max = 4\n",
            target.bootstrap()
        );
        mirror_maker::start(target.directory(), &settings, 1)
    });
    assert!(ours.cpu_micros_per_record <= theirs.cpu_micros_per_record / 4.0);
    assert!(ours.records_per_second >= theirs.records_per_second);
    assert!(ours.median_delay_ms < 1000.0);
}

/// The figures leave out the start of the program, the first quarter of the backlog, and the time
/// of Java's compilers. None of these matters to a program that runs for weeks.
fn measure(name: &str, source: &Broker, start: impl Fn(&Broker) -> RunningProgram) -> Figures {
    let backlog = count_records(&mut Connection::open(source), PARTITIONS);
    let target = Broker::start();
    let copier = start(&target);
    let cpu_time = || working_cpu_time(&[copier.pid()]).unwrap();
    let skipped = wait_for_records(&target, PARTITIONS, backlog / 4, &copier);
    let started = Instant::now();
    let cpu_before = cpu_time();
    wait_for_records(&target, PARTITIONS, backlog, &copier);
    let seconds = started.elapsed().as_secs_f64();
    let cpu_seconds = (cpu_time() - cpu_before).as_secs_f64();
    assert!(
        skipped < backlog * 3 / 4,
        "the backlog is too small to measure"
    );
    let records = (backlog - skipped) as f64;
    let figures = Figures {
        records_per_second: records / seconds,
        cpu_micros_per_record: cpu_seconds * 1e6 / records,
        median_delay_ms: median_delay_ms(source, &target),
    };
    println!(
        "note: {name}: {:.0} records/s of {RECORD_BYTES} bytes, {:.2} µs of CPU for each, \
         a median delay of {} ms, at most {} MiB resident",
        figures.records_per_second,
        figures.cpu_micros_per_record,
        figures.median_delay_ms,
        peak_resident_bytes(copier.pid()).unwrap() >> 20
    );
    figures
}

/// The time from the creation of a record until a consumer of the target has it, for the records
/// of one partition while the topic gets 1,000 each second.
fn median_delay_ms(source: &Broker, target: &Broker) -> f64 {
    let mut client = Connection::open(target);
    let mut next = client.end_offset(TOPIC, 0);
    let mut original = Connection::open(source);
    let producer = start_producer(source, 8000, "1000");
    let mut delays = Vec::new();
    while producer.exit().is_none() || next < original.end_offset(TOPIC, 0) {
        let mut response = client.call(12, &fetch(TOPIC, next).with_max_wait_ms(200));
        let arrival = now_ms();
        let batches = response.responses[0].partitions[0].records.take();
        let batches = RecordBatchDecoder::decode_all(&mut batches.unwrap_or_default()).unwrap();
        for record in batches.iter().flat_map(|it| &it.records) {
            delays.push((arrival - record.timestamp) as f64);
            next = record.offset + 1;
        }
        assert!(
            producer.started_at().elapsed() < TOOL_LIMIT,
            "the copy stalls"
        );
    }
    assert!(delays.len() > 100, "{}", producer.output());
    median(delays)
}

fn mirror_from(source: &str, target: &Broker) -> RunningProgram {
    // This interval is the default of the command.
    Sites::new(source, &target.bootstrap()).start(&format!("--topics {TOPIC} --interval 2s"))
}

/// Returns the number of records.
fn write_backlog(source: &Broker, partitions: i32) -> i32 {
    let records = size("PROTOCOL_TESTS_RECORDS", 1_000_000);
    Connection::open(source).create_topic(TOPIC, partitions);
    let producer = start_producer(source, records, "-1");
    producer.wait_for_exit(TOOL_LIMIT);
    let written = count_records(&mut Connection::open(source), partitions);
    assert_eq!(written, i64::from(records), "{}", producer.last_output());
    records
}

/// The producer has its defaults, except that it fills all partitions evenly.
fn start_producer(source: &Broker, records: i32, rate: &str) -> RunningProgram {
    let arguments = format!(
        "--topic {TOPIC} --num-records {records} --record-size {RECORD_BYTES} --throughput {rate} \
         --producer-props bootstrap.servers={} partitioner.adaptive.partitioning.enable=false",
        source.bootstrap()
    );
    start_stock_tool(
        "kafka-producer-perf-test",
        &Vec::from_iter(arguments.split(' ')),
    )
}

/// Waits until the target has at least so many records, and returns how many it has.
fn wait_for_records(target: &Broker, partitions: i32, wanted: i64, copier: &RunningProgram) -> i64 {
    let mut client = Connection::open(target);
    let count = poll(TOOL_LIMIT, || {
        Some(count_records(&mut client, partitions)).filter(|it| *it >= wanted)
    });
    count.unwrap_or_else(|| panic!("the records are not copied:\n{}", copier.last_output()))
}

/// A partition that does not exist yet has none.
fn count_records(client: &mut Connection, partitions: i32) -> i64 {
    let mut request = list_offsets(TOPIC, 0, -1);
    let first = request.topics[0].partitions.remove(0);
    let all = (0..partitions).map(|index| first.clone().with_partition_index(index));
    request.topics[0].partitions = all.collect();
    let response = client.call(7, &request);
    let ends = response.topics[0].partitions.iter();
    ends.map(|it| it.offset.max(0)).sum()
}

fn size(variable: &str, default: i32) -> i32 {
    std::env::var(variable).map_or(default, |it| it.parse().expect(variable))
}
