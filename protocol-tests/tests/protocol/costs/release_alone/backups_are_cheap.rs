//! What the continuous backup costs a running cluster, and how long a restore from MinIO takes.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use protocol_tests::broker::{BACKUP_KEY_FILE, binary, without_kafka_variables};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::load::orders::{Library, Orders, TOPIC};
use protocol_tests::measure::{median, prefault, working_cpu_time};
use protocol_tests::memory_limit::MemoryLimit;
use protocol_tests::minio::{self, Minio};
use protocol_tests::process::run;
use protocol_tests::timeouts::keep_default_timeouts;
use protocol_tests::transactions::{
    TRANSACTION, TransactionVersion, TransactionalProducer, find_coordinator,
};
use protocol_tests::wait::{LIMIT, pause};
use protocol_tests::wire::{self, Connection, now_ms};
use protocol_tests::{Broker, BrokerKind, SeededRandom, skip, skip_unless_barnabas};

/// Most verdicts are on the median of so many samples.
const ROUNDS: usize = 3;
/// Two p99s of the same cluster differ by as much as the limit, so their ratio needs more.
const LATENCY_ROUNDS: usize = 9;
/// The default of `backup.interval.ms`, so that each phase of the load has one cut.
const PHASE: Duration = Duration::from_secs(20);
const ORDERS_PER_SECOND: u32 = 2000;
const COMMITS_PER_PHASE: u32 = 500;
const RESTORED_MB: i32 = 1000;
const UP_TO_DATE: &str = "the backup is up to date";

#[test]
fn orders_and_commits_take_little_more_cpu_and_time() {
    skip_unless_barnabas!();
    let Some(store) = Minio::start() else {
        return skip("MinIO is not installed");
    };
    keep_default_timeouts();
    let ratios = medians(LATENCY_ROUNDS, |round| {
        let is_on_first = round.is_multiple_of(2);
        let [first, second] =
            [is_on_first, !is_on_first].map(|it| measure_orders(it.then_some(&store)));
        let (on, off) = if is_on_first {
            (first, second)
        } else {
            (second, first)
        };
        println!("cores and p99 in ms of commits, then of orders: {on:.3?} on, {off:.3?} off");
        [0, 1, 2, 3].map(|at| on[at] / off[at])
    });
    let limits = [1.15, 1.2, 1.15, 1.2];
    println!("note: CPU and p99 of commits, then of orders, with the backup: {ratios:.2?} times");
    assert!(ratios.iter().zip(limits).all(|(it, limit)| *it <= limit));
}

/// Returns the cores and the p99 of commits beside the orders, and then those of the orders alone.
fn measure_orders(store: Option<&Minio>) -> [f64; 4] {
    let options = [("group.initial.rebalance.delay.ms", "0")];
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], &options);
    if let Some(store) = store {
        let folder = now_ms().to_string();
        (1..=3).for_each(|id| enable_backup(cluster.node_mut(id), store, &folder));
    }
    prefault(1 << 30).unwrap();
    cluster.start_all();
    cluster.create_topic(TOPIC, 12, 3, &[]);
    let coordinator = find_coordinator(&mut cluster.connect(1), TRANSACTION, "billing");
    let replicas = [0, 1, 2].map(|it| (coordinator - 1 + it) % 3 + 1);
    cluster.create_topic_on("ledger", &[&replicas], &[]);
    let mut orders = Orders::start(Library::Java, &cluster.bootstrap(), 3, &[]);
    orders.run(ORDERS_PER_SECOND, PHASE / 2);

    let pids = [1, 2, 3].map(|id| cluster.node(id).process().pid());
    let cpu = || working_cpu_time(&pids).unwrap().div_duration_f64(PHASE);
    let start = cpu();
    let mut commit_ms = 0.0;
    orders.run_beside(ORDERS_PER_SECOND, PHASE, || {
        commit_ms = p99_of_commits_ms(&mut cluster.connect(coordinator));
    });
    let middle = cpu();
    let order_ms = orders.run(ORDERS_PER_SECOND, PHASE).p99_ms;
    let figures = [middle - start, commit_ms, cpu() - middle, order_ms];
    let log = String::from_iter((1..=3).map(|id| cluster.node(id).output()));
    assert_eq!(log.contains(UP_TO_DATE), store.is_some(), "{log}");
    assert!(!log.contains("the backup is not up to date"), "{log}");
    figures
}

/// Each time counts from when the commit was due, so a stall delays all that are due during it.
fn p99_of_commits_ms(client: &mut Connection) -> f64 {
    let mut producer = TransactionalProducer::init(client, "billing", TransactionVersion::V2);
    let start = Instant::now();
    let interval = PHASE / COMMITS_PER_PHASE;
    let mut times = Vec::from_iter((1..=COMMITS_PER_PHASE).map(|number| {
        let due = start + interval * number;
        // A record that comes before the markers of the previous transaction would wait for a retry.
        pause((due - interval / 2).saturating_duration_since(Instant::now()));
        producer.send(client, "ledger", 0, "entry");
        pause(due.saturating_duration_since(Instant::now()));
        producer.commit(client);
        due.elapsed()
    }));
    times.sort();
    assert!(times[times.len() / 2] < interval, "commits fall behind");
    times[times.len() * 99 / 100].as_secs_f64() * 1000.0
}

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
