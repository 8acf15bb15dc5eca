//! What the continuous backup costs a running cluster. The measurement takes a quarter of an hour.

use std::time::{Duration, Instant};

use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::load::orders::{Library, Orders, TOPIC};
use protocol_tests::measure::{prefault, working_cpu_time};
use protocol_tests::minio::Minio;
use protocol_tests::timeouts::keep_default_timeouts;
use protocol_tests::transactions::{
    TRANSACTION, TransactionVersion, TransactionalProducer, find_coordinator,
};
use protocol_tests::wait::pause;
use protocol_tests::wire::{Connection, now_ms};
use protocol_tests::{BrokerKind, skip, skip_unless_barnabas};

use super::{UP_TO_DATE, enable_backup, medians};

/// Two p99s of the same cluster differ by as much as the limit, so their ratio needs many samples.
const LATENCY_ROUNDS: usize = 9;
/// The default of `backup.interval.ms`, so that each phase of the load has one cut.
const PHASE: Duration = Duration::from_secs(20);
const ORDERS_PER_SECOND: u32 = 2000;
const COMMITS_PER_PHASE: u32 = 500;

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
