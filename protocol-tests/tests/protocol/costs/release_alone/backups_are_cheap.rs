//! How long a cut of the continuous backup and a restore from MinIO take.

mod long;

use std::fs;
use std::process::Command;
use std::time::Instant;

use protocol_tests::broker::{BACKUP_KEY_FILE, binary, without_kafka_variables};
use protocol_tests::load::orders::TOPIC;
use protocol_tests::measure::{median, prefault};
use protocol_tests::memory_limit::MemoryLimit;
use protocol_tests::minio::{self, Minio};
use protocol_tests::process::run;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{self, Connection, now_ms};
use protocol_tests::{Broker, SeededRandom, skip, skip_unless_barnabas};

/// The verdicts are on the median of so many samples.
const ROUNDS: usize = 3;
const RESTORED_MB: i32 = 1000;
const UP_TO_DATE: &str = "the backup is up to date";

#[test]
fn a_restore_within_256_mib_has_half_the_rate_of_a_download() {
    skip_unless_barnabas!();
    let (Some(store), Ok(memory)) = (Minio::start(), MemoryLimit::new("restore", 256 << 20)) else {
        return skip("this needs MinIO, and root for a control group");
    };
    let mut broker = Broker::start();
    let mut random = SeededRandom::from_seed(1);
    Connection::open(&broker).create_topic_with_leaders(TOPIC, 10);
    let value = Vec::from_iter((0..12_500).flat_map(|_| random.next_u64().to_le_bytes()));
    (0..RESTORED_MB).for_each(|_| write_to_each(&broker, 10, &value));
    broker.stop();
    enable_backup(&mut broker, &store, "large");
    broker.restart();
    broker.wait_for_log(UP_TO_DATE);
    broker.kill();

    let [plain, restored] = medians(ROUNDS, |_| {
        let seconds = [download(&store), restore(&broker, Some(&memory))];
        println!("a download and a restore: {seconds:.2?} s");
        seconds.map(|it| f64::from(RESTORED_MB) / it)
    });
    println!("note: a restore loads {restored:.0} MB/s, a download {plain:.0} MB/s");
    broker.restart();
    assert_eq!(
        Connection::open(&broker).end_offset(TOPIC, 9),
        i64::from(RESTORED_MB)
    );
    assert!(restored >= plain / 2.0);
}

/// Returns the seconds in which eight connections bring all objects to the disk.
fn download(store: &Minio) -> f64 {
    let directory = tempfile::tempdir().unwrap();
    let keys = format!("{{{}}}", Vec::from_iter(store.objects()).join(","));
    let script = "curl --parallel --parallel-max 8 --remote-name-all \"$@\" && sync ./*";
    let mut shell = Command::new("sh");
    shell.args(["-c", script, "sh"]).current_dir(&directory);
    seconds_of(shell.args(minio::curl_arguments(&store.address(), &keys)))
}

#[test]
fn ten_times_the_partitions_take_ten_times_as_long_and_no_more_objects() {
    skip_unless_barnabas!();
    let Some(store) = Minio::start() else {
        return skip("MinIO is not installed");
    };
    let [few, many] = [500, 5000].map(|it| measure_partitions(&store, it));
    let limits = [10.0 * few[0], few[1], 10.0 * few[2]];
    assert!(many.iter().zip(limits).all(|(it, limit)| *it <= limit));
}

/// Returns the seconds and the objects of a cut with a new record in each partition, and the
/// seconds of a restore.
fn measure_partitions(store: &Minio, partitions: i32) -> [f64; 3] {
    let mut broker = Broker::start_with(&[("backup.interval.ms", "5000")]);
    Connection::open(&broker).create_topic_with_leaders(TOPIC, partitions);
    write_to_each(&broker, partitions, &[0; 100]);
    broker.stop();
    enable_backup(&mut broker, store, &partitions.to_string());
    broker.set_env("BARNABAS_LOG", "info,barnabas::backup=debug");
    broker.restart();
    broker.wait_for_log(UP_TO_DATE);
    // Each write directly follows a cut, so the next one has all of it.
    let [cut, objects] = medians(ROUNDS, |_| {
        let before = store.objects();
        let from = broker.process().line_count();
        write_to_each(&broker, partitions, &[0; 100]);
        let line = broker
            .process()
            .wait_for_line(from, |it| it.contains("wrote a cut"), LIMIT);
        // The name of a cut ends with the time at which it began.
        let (name, _) = line.split_once(".complete").expect(&line);
        let ms = now_ms() - name.rsplit('-').next().unwrap().parse::<i64>().unwrap();
        [
            ms as f64 / 1000.0,
            store.objects().difference(&before).count() as f64,
        ]
    });
    let last_end = |broker: &Broker| Connection::open(broker).end_offset(TOPIC, partitions - 1);
    let end = last_end(&broker);
    broker.kill();
    let [restored] = medians(ROUNDS, |_| [restore(&broker, None)]);
    println!(
        "note: with {partitions} partitions, a cut takes {cut:.3} s and {objects} objects, \
         a restore {restored:.2} s"
    );
    broker.restart();
    assert_eq!(last_end(&broker), end);
    [cut, objects, restored]
}

fn enable_backup(node: &mut Broker, store: &Minio, folder: &str) {
    minio::set_bucket_and_keys(node, &store.address());
    node.set_option(minio::URL, &format!("s3://tier/{folder}"));
    // This is the default, which the harness has shortened.
    node.set_option("remote.log.manager.task.interval.ms", "30000");
    node.set_option("backup.enable", "true");
    node.set_option("backup.key.file", BACKUP_KEY_FILE);
}

fn write_to_each(broker: &Broker, partitions: i32, value: &[u8]) {
    let mut request = wire::produce(TOPIC, -1, &[value]);
    let data = &mut request.topic_data[0].partition_data;
    *data = Vec::from_iter((0..partitions).map(|it| data[0].clone().with_index(it)));
    let response = Connection::open(broker).call(9, &request);
    let results = &response.responses[0].partition_responses;
    assert!(results.iter().all(|it| it.error_code == 0));
}

/// Destroys the disk of a stopped node, and returns the seconds of its restore.
fn restore(node: &Broker, memory: Option<&MemoryLimit>) -> f64 {
    fs::remove_dir_all(node.log_dir()).unwrap();
    let group = memory.map_or_else(|| "/dev/null".into(), MemoryLimit::processes_file);
    let mut shell = Command::new("sh");
    shell.args([
        "-c",
        r#"echo $$ >"$0" && exec "$1" restore --config "$2" --execute"#,
    ]);
    shell.args([group, binary(), node.write_properties()]);
    seconds_of(without_kafka_variables(&mut shell))
}

fn seconds_of(command: &mut Command) -> f64 {
    run("sync", &mut Command::new("sync"), b"", LIMIT).expect_success();
    prefault(1 << 30).unwrap();
    let start = Instant::now();
    run("the measured command", command, b"", LIMIT).expect_success();
    start.elapsed().as_secs_f64()
}

fn medians<const N: usize>(rounds: usize, sample: impl FnMut(usize) -> [f64; N]) -> [f64; N] {
    let samples = Vec::from_iter((0..rounds).map(sample));
    std::array::from_fn(|at| median(samples.iter().map(|it| it[at]).collect()))
}
