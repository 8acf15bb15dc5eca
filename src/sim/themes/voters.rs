//! Voters are added, removed and moved, and get new disks, while another fault strikes (KIP-853).

use std::rc::Rc;

use futures_util::future::join;
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, UpdateFeaturesRequest,
};

use super::steps::{sleep_ms, stir_clients};
use crate::admin;
use crate::client::{Client, succeeded, text};
use crate::node::{BROKER_PORT, CONTROLLER_PORT};
use crate::world::World;
use barnabas_base::Uuid;
use barnabas_base::logging::info;
use barnabas_os::sim;
use barnabas_os::sim::host::Crash;
use barnabas_os::sim::net::Link;
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::sim::themes::voters";

/// What the faults can cause. A change that was sent before may have taken effect.
const REFUSALS: &[ErrorCode] = &[
    ErrorCode::NotController,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::RequestTimedOut,
    ErrorCode::InvalidRequest,
    ErrorCode::DuplicateVoter,
    ErrorCode::VoterNotFound,
];

#[derive(Clone, Copy, Debug)]
enum Change {
    Add(i32, Uuid),
    Remove(i32, Uuid),
}

pub(super) async fn run(mut client: Client) {
    let world = client.world.clone();
    world.tolerate_everything();
    client.retry(upgrade_kraft_version).await;
    world.settle().await;
    for node in &world.cluster.nodes {
        node.set_option("controller.quorum.voters", "");
        node.set_option(
            "controller.quorum.bootstrap.servers",
            &world.cluster.servers(),
        );
    }
    for _ in 0..3 + sim::below(4) {
        let voters = voter_ids(&world);
        let observers = observer_ids(&world);
        match sim::below(8) {
            0 if voters.len() >= 3 => replace_disk(&world, sim::pick(&voters)).await,
            1 => move_and_return(&world, sim::pick(&voters)).await,
            2 if voters.len() >= 2 && !observers.is_empty() => {
                let addition = addition(&world, sim::pick(&observers));
                let removal = removal(&world, sim::pick(&voters));
                join(complete(&world, addition), complete(&world, removal)).await;
            }
            _ if observers.is_empty() || (voters.len() >= 2 && sim::one_in(2)) => {
                let voter = sim::pick(&[world.controller(), sim::pick(&voters)]);
                join(
                    complete(&world, removal(&world, voter)),
                    strike(&world, voter),
                )
                .await;
            }
            _ => {
                let voter = sim::pick(&observers);
                join(
                    complete(&world, addition(&world, voter)),
                    strike(&world, voter),
                )
                .await;
            }
        }
        // Snapshots get the voters too, and new nodes need one.
        admin::grow_metadata(&mut client, sim::pick(&[1, 1, 3000])).await;
        world.settle().await;
    }
}

async fn upgrade_kraft_version(client: &mut Client) -> Option<()> {
    let update = FeatureUpdateKey::default()
        .with_feature(text("kraft.version"))
        .with_max_version_level(1);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    let controller = (client.world.controller(), CONTROLLER_PORT);
    let response = client.call_port(controller, &request, i16::MAX).await?;
    succeeded(response.error_code, &[ErrorCode::InvalidUpdateVersion])
}

fn voter_ids(world: &World) -> Vec<i32> {
    world.metadata.borrow().voter_ids(&world.cluster)
}

fn observer_ids(world: &World) -> Vec<i32> {
    let mut ids = world.cluster.controllers();
    let voters = voter_ids(world);
    ids.retain(|id| !voters.contains(id));
    ids
}

fn recorded_directory(world: &World, id: i32) -> Option<Uuid> {
    Some(world.metadata.borrow().recorded_voter(id)?.directory)
}

fn addition(world: &World, id: i32) -> Change {
    Change::Add(id, world.cluster.node(id).metadata_directory_id())
}

fn removal(world: &World, id: i32) -> Change {
    Change::Remove(id, recorded_directory(world, id).unwrap())
}

/// Repeats a change until it is committed.
async fn complete(world: &Rc<World>, change: Change) {
    info!(?change, "the voters change");
    let is_committed = || match change {
        Change::Add(id, directory) => recorded_directory(world, id) == Some(directory),
        Change::Remove(id, _) => recorded_directory(world, id).is_none(),
    };
    let attempt = async |client: &mut Client| {
        let is_acknowledged = request(client, change).await.is_some();
        assert!(
            is_committed() || !is_acknowledged,
            "lost metadata: {change:?} is acknowledged, but not committed"
        );
        is_committed().then_some(())
    };
    Client::new(world).retry(attempt).await;
}

async fn request(client: &mut Client, change: Change) -> Option<()> {
    let world = client.world.clone();
    let target = if world.cluster.brokers().is_empty() || sim::one_in(2) {
        (sim::pick(&world.cluster.controllers()), CONTROLLER_PORT)
    } else {
        (client.any_broker(), BROKER_PORT)
    };
    let code = match change {
        Change::Add(id, directory) => {
            let listener = Listener::default()
                .with_name(text("CONTROLLER"))
                .with_host(text(&world.cluster.node(id).host.ip().to_string()))
                .with_port(CONTROLLER_PORT);
            let request = AddRaftVoterRequest::default()
                .with_cluster_id(None)
                .with_voter_id(id)
                .with_voter_directory_id(directory.into())
                .with_listeners(vec![listener]);
            client.call_port(target, &request, 0).await?.error_code
        }
        Change::Remove(id, directory) => {
            let request = RemoveRaftVoterRequest::default()
                .with_cluster_id(None)
                .with_voter_id(id)
                .with_voter_directory_id(directory.into());
            client.call_port(target, &request, 0).await?.error_code
        }
    };
    succeeded(code, REFUSALS)
}

/// Kills or cuts off the leader, the changing voter or another node, mostly during the change.
async fn strike(world: &World, changing: i32) {
    let cluster = &world.cluster;
    stir_clients(world).await;
    sleep_ms(sim::pick(&[0..=10, 0..=40, 0..=400])).await;
    let id = sim::pick(&[world.controller(), changing, sim::pick(&cluster.ids())]);
    let node = cluster.node(id);
    match sim::below(4) {
        0 => return,
        1 => cluster.set_links(&[id], &cluster.ids(), Link::CUT),
        2 if !node.config.roles.broker => node.process().crash(Crash::PowerLoss),
        _ => node.kill(),
    }
    sleep_ms(sim::pick(&[0..=100, 0..=6000])).await;
    cluster.repair_links();
    if !node.process().is_alive() {
        node.start();
    }
}

/// The new disk must not count for the former one, which the check of every commit would show.
async fn replace_disk(world: &Rc<World>, id: i32) {
    let node = world.cluster.node(id);
    node.kill_or_stop().await;
    world.erase_disk(id);
    node.start();
    sleep_ms(0..=3000).await;
    complete(world, removal(world, id)).await;
    world.settle().await;
    join(complete(world, addition(world, id)), strike(world, id)).await;
}

/// Restarts a voter with another port, and then with the usual one.
async fn move_and_return(world: &World, id: i32) {
    let node = world.cluster.node(id);
    // A single voter could only be found by a new list of servers.
    let ports = match voter_ids(world).len() {
        1 => &[CONTROLLER_PORT][..],
        _ => &[CONTROLLER_PORT + 1, CONTROLLER_PORT],
    };
    for port in ports {
        node.kill_or_stop().await;
        let usual = &node.properties["listeners"];
        let moved = usual.replace(&format!(":{CONTROLLER_PORT}"), &format!(":{port}"));
        node.set_option("listeners", &moved);
        sleep_ms(0..=1000).await;
        node.start();
        let is_recorded = || {
            let metadata = world.metadata.borrow();
            metadata.recorded_voter(id).unwrap().endpoints[0].port == *port
        };
        world.until("the new address of a voter", is_recorded).await;
        world.settle().await;
    }
}
