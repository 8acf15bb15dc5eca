//! Creates the coordinators of a broker and the other services of its request handlers. `broker`
//! starts them.

use std::sync::Arc;

use super::parts::NodeParts;
use super::publish::BrokerParts;
use barnabas_api_common::auto_creation;
use barnabas_api_common::context::BrokerServices;
use barnabas_api_common::state::client_metrics::ClientMetrics;
use barnabas_api_common::state::fetch_session::FetchSessionCache;
use barnabas_client::{ControllerRoute, NodeConnector};
use barnabas_coordinator::dead_letters::DeadLetterWriter;
use barnabas_coordinator::group::MetadataView;
use barnabas_coordinator::group_coordinator::GroupCoordinator;
use barnabas_coordinator::lag::LagLookup;
use barnabas_coordinator::lost_tails::LostTails;
use barnabas_coordinator::misses::Misses;
use barnabas_coordinator::share_state::{Persister, ShareCoordinator};
use barnabas_coordinator::txn_coordinator::TxnCoordinator;
use barnabas_net::memory_limits::MemoryLimits;
use barnabas_os::tasks::Tasks;
use barnabas_replica::manager::ReplicaManager;
use barnabas_share::ShareManager;

/// Returns the services, and those of them that follow the metadata.
pub(super) fn create(
    node: &NodeParts,
    route: &ControllerRoute,
    epoch: i64,
    replicas: Arc<ReplicaManager>,
    brokers: &NodeConnector,
    listener_tasks: &Tasks,
) -> (BrokerServices, BrokerParts) {
    let config = node.options.startup_config();
    let images = node.quorum.image();
    let newest_image = Arc::new(move || images.borrow().image.clone());
    let lag = LagLookup::new(
        node.id,
        replicas.clone(),
        brokers.clone(),
        newest_image.clone(),
    );
    let lost_tails = LostTails::new(
        node.id,
        replicas.clone(),
        brokers.clone(),
        newest_image.clone(),
    );
    let misses = Arc::new(Misses::new(
        node.id,
        replicas.clone(),
        brokers.clone(),
        newest_image.clone(),
        node.tasks.on_workers(&node.workers),
    ));
    let common = node.services(node.applied.subscribe(), listener_tasks);
    let share_states = Arc::new(ShareCoordinator::new(
        config,
        replicas.clone(),
        newest_image.clone(),
        node.tasks.on_workers(&node.workers),
    ));
    let persister = Arc::new(Persister::new(
        config,
        share_states.clone(),
        brokers,
        auto_creation::share_state_creator(common.clone(), route.channel()),
    ));
    let dead_letters = Arc::new(DeadLetterWriter::new(
        node.options.clone(),
        replicas.clone(),
        (brokers, route.channel()),
        newest_image.clone(),
    ));
    let shares = ShareManager::new(
        node.options.clone(),
        newest_image.clone(),
        persister.clone(),
        dead_letters.clone(),
        node.tasks.on_workers(&node.workers),
    );
    let groups = new_group_coordinator(node, &replicas, persister.clone());
    let transactions = Arc::new(TxnCoordinator::new(
        config,
        replicas.clone(),
        groups.clone(),
        brokers,
        newest_image,
        node.tasks.on_workers(&node.workers),
    ));
    let registry = super::registry::create(node, (&common, route), (&replicas, &groups), brokers);
    let parts = BrokerParts {
        registry: registry.clone(),
        replicas: replicas.clone(),
        groups: groups.clone(),
        transactions: transactions.clone(),
        share_states,
        shares: shares.clone(),
    };
    let services = BrokerServices {
        node: common,
        broker_epoch: epoch,
        controller: route.channel(),
        replicas,
        groups,
        transactions,
        persister,
        dead_letters,
        shares,
        lag,
        lost_tails,
        misses,
        mirror_reports: Default::default(),
        backup: None,
        registry,
        producer_ids: Default::default(),
        reachability: Default::default(),
        creation_failures: Default::default(),
        streams_topics: Default::default(),
        streams_upgrade: Default::default(),
        declared_topics: Default::default(),
        client_metrics: ClientMetrics::new(
            node.applied.subscribe(),
            node.request_stats.is_some(),
            config.telemetry_max_bytes,
        ),
        fetch_sessions: FetchSessionCache::new(
            config.max_incremental_fetch_session_cache_slots,
            MemoryLimits::of(config).fetch_sessions,
        ),
    };
    (services, parts)
}

fn new_group_coordinator(
    node: &NodeParts,
    replicas: &Arc<ReplicaManager>,
    persister: Arc<Persister>,
) -> Arc<GroupCoordinator> {
    let applied = node.applied.subscribe();
    let metadata = Arc::new(move || {
        let known = applied.borrow();
        MetadataView {
            image: known.image.clone(),
            version: known.end_offset - 1,
        }
    });
    Arc::new(GroupCoordinator::new(
        node.id,
        node.options.clone(),
        replicas.clone(),
        metadata,
        persister,
        node.tasks.on_workers(&node.workers),
    ))
}
