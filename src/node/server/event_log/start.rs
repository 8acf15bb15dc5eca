//! The lines with which a node introduces itself.

use crate::preflight::StartPlan;
use barnabas_base::logging::{info, warn};
use barnabas_base::version::{RELEASE, commit};
use barnabas_config::BrokerConfig;
use barnabas_config::listeners::{Endpoint, print_endpoints};
use barnabas_metadata::record;
use barnabas_net::memory_limits::{MemoryLimits, asked_frame_bytes};
use barnabas_os::memory;
use barnabas_quorum::QuorumView;

const LOGGER: &str = "barnabas::server::event_log::start";

/// Logs what is known before any check, so that a failed start names its version too.
pub(crate) fn log_version(config: &BrokerConfig) {
    let roles = match (config.roles.broker, config.roles.controller) {
        (true, true) => "broker,controller",
        (true, false) => "broker",
        (false, _) => "controller",
    };
    let version = RELEASE;
    let commit = commit();
    let node_id = config.node_id;
    info!(version, commit, node_id, roles, "starting Barnabas");
}

/// Logs the place of the node in its cluster. `advertised` has the actual ports in place of port 0.
pub(crate) fn log_settings<'a>(
    config: &BrokerConfig,
    plan: &StartPlan,
    advertised: impl Iterator<Item = &'a record::Endpoint>,
    quorum: &QuorumView,
) {
    let advertised = advertised.map(|it| Endpoint {
        listener: it.name.clone(),
        host: it.host.clone(),
        port: it.port,
    });
    let listeners = [
        &config.endpoints.listeners[..],
        &config.endpoints.controllers,
    ]
    .concat();
    info!(
        listeners = print_endpoints(&listeners),
        advertised = print_endpoints(&advertised.collect::<Vec<_>>()),
        "the addresses of this node"
    );
    let voters = quorum.voters().into_iter();
    let voters = voters.map(|(id, address)| match address {
        Some(address) => format!("{id}@{address}"),
        None => id.to_string(),
    });
    let bootstrap_servers = quorum.bootstrap_servers().iter().map(ToString::to_string);
    info!(
        cluster_id = plan.identity.cluster_id,
        voters = comma_separated(voters),
        bootstrap_servers = comma_separated(bootstrap_servers),
        "the cluster of this node"
    );
    let log_dirs = plan.log_dirs.iter().map(|it| it.display().to_string());
    info!(
        log_dirs = comma_separated(log_dirs),
        metadata_dir = plan.metadata_dir.display().to_string(),
        "the directories of this node"
    );
    log_memory(config);
}

/// Logs the number of threads that serve connections.
pub(crate) fn log_workers(config: &BrokerConfig, workers: usize) {
    let source = if usize::try_from(config.node_worker_threads) == Ok(workers) {
        "node.worker.threads"
    } else {
        "the cores of this process"
    };
    info!(workers, source, "the worker threads of this node");
}

fn log_memory(config: &BrokerConfig) {
    let bytes = memory::of_node(config.node_memory_bytes);
    let source = match usize::try_from(config.node_memory_bytes) {
        Ok(given) if given < bytes => {
            warn!(
                given,
                bytes, "node.memory.bytes is too low, and is raised to the minimum"
            );
            "the minimum"
        }
        Ok(_) => "node.memory.bytes",
        Err(_) => "the control group or the machine",
    };
    info!(mib = bytes >> 20, source, "the memory of this node");
    let asked = asked_frame_bytes(config);
    let limit = MemoryLimits::of(config).one_frame;
    if limit < asked {
        warn!(
            asked,
            limit,
            "socket.request.max.bytes or message.max.bytes is above this node's request size \
             limit, a quarter of its memory; raise node.memory.bytes if clients send larger \
             requests"
        );
    }
}

fn comma_separated(items: impl Iterator<Item = String>) -> Option<String> {
    items.reduce(|list, item| format!("{list},{item}"))
}
