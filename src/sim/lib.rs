//! Whole clusters in one process, from a seed: real nodes on the hosts and the network of `os::sim`.
//!
//! A run starts a cluster and its clients, injects faults, repairs everything and checks the result.
//!
//! - `cluster`: the roles and options of the nodes
//! - `node`: one node through all its restarts
//! - `world`: what all parts of a run share
//! - `themes`: the families of faults, of which a seed has one
//! - `faults`: random faults of all kinds
//! - `client`: the connections and requests of a client
//! - `topics`: the topics of the workloads
//! - `placed_topic`: a topic whose replicas and options a theme chooses
//! - `producer`: the idempotent producers of the full workload
//! - `pipelined_producer`: producers that react as librdkafka and Java do
//! - `consumer`: its consumers
//! - `admin`: its administrator
//! - `transactional_producer`: its transactions
//! - `committed_reader`: its reader of committed records
//! - `history`: what these clients have seen, checked as it arrives
//! - `transaction_history`: the same for transactions
//! - `writer`: a light workload
//! - `write_history`: its records, and the losses that Kafka's design allows
//! - `groups`: group members
//! - `group_history`: their assignments
//! - `share_consumer`: members of a share group
//! - `share_session`: their fetches and acknowledgements
//! - `share_history`: their deliveries and locks, checked as they arrive
//! - `share_checks`: the options of that group, and its state at the end
//! - `share_worker`: the only member of a share group in a story
//! - `store`: the object store of tiered storage
//! - `tiered_topic`: the clients and the final checks of a tiered topic
//! - `tiered_history`: its records and log starts, checked as they arrive
//! - `tiered_stories`: fixed sequences of faults that random ones hardly meet
//! - `keyed_producer`: records and tombstones that follow from their offsets
//! - `restored`: the logs in a cut of the backup, and their checks
//! - `site`: one of two clusters, with its applications and its stored logs
//! - `site_reader`: what a consumer with read_committed gets there
//! - `mirrors`: the mirrors between them, and the commands of their operator
//! - `metadata_history`: checks of every metadata batch when a node applies it
//! - `availability`: checks of the fencings and elections in these batches
//! - `checks`: the state at the end
//! - `stored`: the logs on the disks
//! - `seeds`: the tests, which run each seed in a new process
//! - `logging`: the log of a run

#![cfg(test)]

mod admin;
mod availability;
mod checks;
mod client;
mod cluster;
mod committed_reader;
mod consumer;
mod faults;
mod group_history;
mod groups;
mod history;
mod keyed_producer;
mod logging;
mod metadata_history;
mod mirrors;
mod node;
mod pipelined_producer;
mod placed_topic;
mod producer;
mod restored;
mod seeds;
mod share_checks;
mod share_consumer;
mod share_history;
mod share_session;
mod share_worker;
mod site;
mod site_reader;
mod store;
mod stored;
mod themes;
mod tiered_history;
mod tiered_stories;
mod tiered_topic;
mod topics;
mod transaction_history;
mod transactional_producer;
mod world;
mod write_history;
mod writer;

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::task::{JoinError, JoinHandle};

use self::client::Client;
use self::cluster::Cluster;
use self::themes::{Theme, Workload};
use self::topics::{PARTITIONS, SHARE_PARTITIONS, USED_PARTITIONS};
use self::world::{PROGRESS_TIMEOUT, World, complete_within};
use barnabas_os::sim;
use barnabas_os::sim::process::Process;

/// The virtual time in which the faults of a theme, with their waits for progress, must end.
const FAULTS_TIMEOUT: Duration = Duration::from_secs(180);

/// Runs a cluster with its disks in `dir`, and panics if a check fails. Returns a summary.
async fn run(theme: &Theme, dir: &Path, acks: i16) -> String {
    let busy_partitions = match theme.workload {
        Workload::Shares => SHARE_PARTITIONS,
        Workload::Full | Workload::Groups | Workload::Light | Workload::Own => USED_PARTITIONS,
    };
    let cluster = Cluster::random(dir, theme.layouts, theme.timeouts, theme.options);
    (theme.prepare)(&cluster);
    let world = World::new(cluster, busy_partitions);
    world.cluster.nodes.iter().for_each(|node| node.start());
    let hosts = world.cluster.client_hosts.iter();
    let processes = hosts.map(|host| Process::start(host, std::future::pending()));
    let processes: Vec<_> = processes.collect();
    let main = &processes[0];
    let client = || Client::new(&world);

    let has_brokers = !world.cluster.brokers().is_empty();
    let clients = match theme.workload {
        Workload::Full => start_full_workload(&world, &processes, acks).await,
        Workload::Groups => {
            let mut clients = start_writers(&world, &processes).await;
            clients.extend(groups::start(&world, &processes));
            clients
        }
        Workload::Shares => start_share_workload(&world, &processes).await,
        Workload::Light if has_brokers => start_writers(&world, &processes).await,
        Workload::Light | Workload::Own => Vec::new(),
    };
    if matches!(
        theme.workload,
        Workload::Groups | Workload::Light | Workload::Own
    ) {
        world.settle().await;
    }
    world.tolerate(&[], 0);
    let faults = main.spawn((theme.faults)(client()));
    complete_within(FAULTS_TIMEOUT, "the end of the faults", faults)
        .await
        .unwrap();
    world.is_repaired.set(true);
    world.fault_is_near.notify_waiters();
    complete("the last operations of the clients", try_join_all(clients)).await;
    if theme.workload == Workload::Full {
        complete(
            "the final checks",
            main.spawn(checks::check_full_workload(client())),
        )
        .await;
    } else if theme.workload == Workload::Shares {
        let checks = main.spawn(share_checks::check_share_group(client()));
        complete("the final checks", checks).await;
    } else if has_brokers && theme.workload != Workload::Own {
        complete(
            "the final checks",
            main.spawn(checks::check_writes(client())),
        )
        .await;
    }
    complete(
        "a last change of the metadata",
        main.spawn(checks::check_metadata(client())),
    )
    .await;
    summary(&world, theme.workload)
}

async fn start_full_workload(
    world: &Rc<World>,
    processes: &[Rc<Process>],
    acks: i16,
) -> Vec<JoinHandle<()>> {
    let client = || Client::new(world);
    let setup = processes[0].spawn(admin::create_workload_topics(client()));
    complete("the start of the cluster", setup).await;

    let mut clients = vec![processes[0].spawn(admin::run(client()))];
    for partition in 0..PARTITIONS {
        for process in processes {
            clients.push(process.spawn(producer::run(client(), partition, acks)));
        }
        clients.push(sim::pick(processes).spawn(consumer::run(client(), partition)));
    }
    for (process, id) in processes.iter().zip(["first", "second"]) {
        clients.push(process.spawn(transactional_producer::run(world.clone(), id)));
    }
    clients.push(sim::pick(processes).spawn(committed_reader::run(world.clone())));
    clients
}

/// Returns the clients that end after the repair. The members of the share group go on.
async fn start_share_workload(world: &Rc<World>, processes: &[Rc<Process>]) -> Vec<JoinHandle<()>> {
    const MEMBERS: usize = 3;
    let client = || Client::new(world);
    let setup = processes[0].spawn(admin::create_workload_topics(client()));
    complete("the start of the cluster", setup).await;
    let setup = processes[0].spawn(share_checks::prepare(client()));
    complete("the options of the share group", setup).await;

    for _ in 0..MEMBERS {
        sim::pick(processes).spawn(share_consumer::run(world.clone()));
    }
    let mut clients = vec![
        processes[0].spawn(admin::run(client())),
        sim::pick(processes).spawn(transactional_producer::run(world.clone(), "first")),
    ];
    for partition in 0..PARTITIONS {
        for process in processes {
            clients.push(process.spawn(producer::run(client(), partition, -1)));
        }
    }
    clients
}

async fn start_writers(world: &Rc<World>, processes: &[Rc<Process>]) -> Vec<JoinHandle<()>> {
    world.settle().await;
    let setup = processes[0].spawn(writer::create_topic(Client::new(world)));
    complete("the first topic", setup).await;
    let start = |partition| sim::pick(processes).spawn(writer::run(world.clone(), partition));
    (0..write_history::PARTITIONS).map(start).collect()
}

async fn complete<T>(step: &str, work: impl Future<Output = Result<T, JoinError>>) -> T {
    complete_within(PROGRESS_TIMEOUT, step, work).await.unwrap()
}

fn summary(world: &World, workload: Workload) -> String {
    let history = world.history.borrow();
    let writes = world.writes.borrow();
    let mut parts = vec![
        format!("{} nodes", world.cluster.nodes.len()),
        format!(
            "{} elections",
            world.metadata.borrow().availability.elections
        ),
        format!("{} records", history.record_count() + writes.len()),
    ];
    match workload {
        Workload::Full => parts.push(history.transactions.to_string()),
        Workload::Groups => parts.push(history.groups.to_string()),
        Workload::Shares => parts.push(history.shares.to_string()),
        Workload::Light | Workload::Own => {}
    }
    let objects = world.store.content().written.len();
    if objects > 0 {
        parts.push(format!("{objects} objects"));
    }
    if history.checked_cuts > 0 {
        parts.push(format!(
            "{} cuts, {}",
            history.checked_cuts, history.transactions
        ));
    }
    parts.extend(history.promotions.iter().cloned());
    if history.follower_reads > 0 {
        parts.push(format!("{} reads from followers", history.follower_reads));
    }
    parts.extend(
        writes
            .losses
            .iter()
            .map(|condition| format!("inherent loss: {condition:?}")),
    );
    parts.push(format!(
        "{:?}, trace {:08x}",
        sim::elapsed(),
        sim::trace_hash()
    ));
    parts.join(", ")
}
