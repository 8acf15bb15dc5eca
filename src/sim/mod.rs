//! Whole clusters in one process, from a seed: real nodes on the hosts and the network of `os::sim`.
//!
//! A run starts a cluster and its clients, injects faults, repairs everything and checks the result.
//!
//! - `cluster`: the nodes and their options; `faults`: what happens to them
//! - `client`: requests; `producer`, `consumer`, `admin`: the workload
//! - `history`: what clients have seen, checked as it arrives; `checks`: the state at the end
//! - `transactional_producer`, `committed_reader`, `transaction_history`: the same for transactions
//! - `seeds`: the tests, which run each seed in a new process; `logging`: the log of a run

mod admin;
mod checks;
mod client;
mod cluster;
mod committed_reader;
mod consumer;
mod faults;
mod history;
mod logging;
mod producer;
mod seeds;
mod transaction_history;
mod transactional_producer;

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::sync::Notify;
use tokio::time::timeout;
use tracing::info;

use crate::metadata::names::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};
use crate::os::sim::{self, process::Process};
use client::Client;
use cluster::Cluster;
use history::History;

/// The topic that producers and consumers use.
const TOPIC: &str = "records";
/// The topic that transactions write to.
const TRANSACTIONAL_TOPIC: &str = "transactions";
/// The number of partitions of each of them.
const PARTITIONS: i32 = 2;

/// All partitions that get records.
const USED_PARTITIONS: &[(&str, i32)] = &[
    (TOPIC, 0),
    (TOPIC, 1),
    (TRANSACTIONAL_TOPIC, 0),
    (TRANSACTIONAL_TOPIC, 1),
    (GROUP_METADATA_TOPIC, 0),
    (TRANSACTION_STATE_TOPIC, 0),
];

/// The virtual time in which a cluster without faults must complete a step.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// What the faults, the clients and the checks of a run share.
struct World {
    cluster: Cluster,
    history: RefCell<History>,
    /// Wakes the clients, so that requests are under way when a fault begins.
    fault_is_near: Notify,
    is_repaired: Cell<bool>,
}

impl World {
    /// The pause of a client between two operations.
    async fn pause(&self, ms_max: usize) {
        let _ = timeout(sim::millis(0..=ms_max), self.fault_is_near.notified()).await;
    }
}

/// Runs a cluster with its disks in `dir`, and panics if a check fails. Returns a summary.
async fn run(dir: &Path, acks: i16) -> String {
    let world = Rc::new(World {
        cluster: Cluster::random(dir),
        history: RefCell::default(),
        fault_is_near: Notify::new(),
        is_repaired: Cell::new(false),
    });
    world.cluster.nodes.iter().for_each(|node| node.start());
    let hosts = world.cluster.client_hosts.iter();
    let processes = hosts.map(|host| Process::start(host, std::future::pending()));
    let processes: Vec<_> = processes.collect();
    let client = || Client::new(&world);

    let setup = processes[0].spawn(admin::create_workload_topics(client()));
    complete("the start of the cluster", setup).await;

    let mut clients = vec![processes[0].spawn(admin::run(client()))];
    for partition in 0..PARTITIONS {
        for process in &processes {
            clients.push(process.spawn(producer::run(client(), partition, acks)));
        }
        clients.push(sim::pick(&processes).spawn(consumer::run(client(), partition)));
    }
    for (process, id) in processes.iter().zip(["first", "second"]) {
        clients.push(process.spawn(transactional_producer::run(world.clone(), id)));
    }
    clients.push(sim::pick(&processes).spawn(committed_reader::run(world.clone())));
    let faults = complete("the faults", faults::inject_and_repair(&world)).await;
    world.is_repaired.set(true);
    complete("the last operations of the clients", try_join_all(clients)).await;
    complete(
        "the final checks",
        processes[0].spawn(checks::run(client())),
    )
    .await;

    format!(
        "{} nodes, {faults} faults, {} records, {}, {:?}, trace {:08x}",
        world.cluster.nodes.len(),
        world.history.borrow().record_count(),
        world.history.borrow().transactions,
        sim::elapsed(),
        sim::trace_hash()
    )
}

async fn complete<T>(
    step: &str,
    work: impl Future<Output = Result<T, tokio::task::JoinError>>,
) -> T {
    info!("waiting for {step}");
    let ended = timeout(PROGRESS_TIMEOUT, work).await;
    ended
        .unwrap_or_else(|_| panic!("no progress in {step}"))
        .unwrap()
}
