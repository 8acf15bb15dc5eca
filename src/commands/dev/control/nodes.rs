//! `/nodes` lists, stops and starts the brokers. `/advertised` sets the addresses that clients get.
//!
//! The path of a crash or freeze in a test:
//!
//! 1. `dev/control/nodes.rs` takes the request.
//! 2. `dev/cluster.rs` runs one change at a time.
//! 3. `os/node_threads.rs` blocks the thread of each runtime of the node, and for a crash drops
//!    these runtimes.
//! 4. The controller fences the broker.
//! 5. The response follows once all running brokers have applied that. A reset crashes all nodes,
//!    and `dev/data_dir.rs` replaces their directories.

use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::http::Method;
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::json::{Empty, Json};
use super::route::{Id, Route};
use crate::cluster::{Cluster, StopMode};
use crate::node::NodeState;
use barnabas_base::NodeId;
use barnabas_http::parse_host;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/nodes", list),
        Route::new(Method::POST, "/nodes/{id}/stop", stop),
        Route::new(Method::POST, "/nodes/{id}/start", start),
        Route::new(Method::POST, "/advertised", advertise),
    ]
}

/// The response of all these routes.
#[derive(Serialize)]
pub(super) struct Nodes {
    cluster_id: String,
    bootstrap_servers: String,
    nodes: Vec<Node>,
}

#[derive(Serialize)]
struct Node {
    id: i32,
    state: NodeState,
    /// The address that clients get.
    address: String,
    /// The port on which the node listens.
    port: u16,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Stop {
    #[serde(default)]
    mode: StopMode,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Advertised {
    host: Option<String>,
    ports: Option<Vec<NonZeroU16>>,
    registry_port: Option<NonZeroU16>,
}

pub(super) fn describe(cluster: &Cluster) -> Json<Nodes> {
    let ports = cluster.ports.of_clients();
    let node = |(id, address): (NodeId, String)| Node {
        id: id.0,
        state: cluster.node(id).map_or(NodeState::Stopped, |it| it.state()),
        address,
        port: ports[&id],
    };
    Json(Nodes {
        cluster_id: cluster.id(),
        bootstrap_servers: cluster.bootstrap_servers(),
        nodes: cluster.addresses().into_iter().map(node).collect(),
    })
}

/// Checks that a number is the id of a broker.
pub(super) fn broker_id(cluster: &Cluster, id: i32) -> Result<NodeId, ApiError> {
    let ids = cluster.leases.own.broker_ids();
    if ids.contains(&id) {
        Ok(NodeId(id))
    } else {
        Err(ApiError::not_found(format_args!(
            "there is no node {id}; the ids are from {} to {}",
            ids.start,
            ids.end - 1
        )))
    }
}

async fn list(State(cluster): State<Arc<Cluster>>) -> Json<Nodes> {
    describe(&cluster)
}

async fn stop(
    State(cluster): State<Arc<Cluster>>,
    Id(id): Id<i32>,
    Json(Stop { mode }): Json<Stop>,
) -> Result<Json<Nodes>, ApiError> {
    let id = broker_id(&cluster, id)?;
    let stopped = cluster.change(move |cluster| async move {
        cluster.stop_node(id, mode).await?;
        if !matches!(mode, StopMode::Freeze) {
            cluster.catch_up().await;
        }
        Ok(describe(&cluster))
    });
    stopped.await
}

async fn start(
    State(cluster): State<Arc<Cluster>>,
    Id(id): Id<i32>,
    _: Json<Empty>,
) -> Result<Json<Nodes>, ApiError> {
    let id = broker_id(&cluster, id)?;
    let started = cluster.change(move |cluster| async move {
        cluster.start_node(id).await?;
        cluster.catch_up().await;
        Ok(describe(&cluster))
    });
    started.await
}

async fn advertise(
    State(cluster): State<Arc<Cluster>>,
    Json(given): Json<Advertised>,
) -> Result<Json<Nodes>, ApiError> {
    let ports = given.ports;
    let host = given.host.as_deref().map(parse_host).transpose();
    let host = host.map_err(|why| ApiError::invalid(format_args!("host: {why}")))?;
    let brokers = cluster.ports.brokers.len();
    // Both the number of ports and the number of distinct ports must equal that of the brokers.
    let counts = |ports: &Vec<_>| [ports.len(), BTreeSet::from_iter(ports).len()];
    if ports.as_ref().is_some_and(|it| counts(it) != [brokers; 2]) {
        let message =
            format!("ports must have one port for each of the {brokers} nodes, all different");
        return Err(ApiError::invalid(message));
    }
    if let Some(port) = given.registry_port {
        let registry = cluster.registry.as_ref();
        let registry =
            registry.ok_or_else(|| ApiError::invalid("registry_port needs --registry"))?;
        registry.port.store(port.get(), Ordering::Relaxed);
    }
    cluster.advertised.update(|addresses| {
        addresses.host = host.or_else(|| addresses.host.take());
        for (port, given) in addresses.ports.values_mut().zip(ports.iter().flatten()) {
            *port = given.get();
        }
    });
    Ok(describe(&cluster))
}
