//! The broker of a node: it registers, opens its logs, is unfenced, and then serves clients.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tracing::error;

use super::declared::Declarations;
use super::fault::Fault;
use super::lifecycle::Lifecycle;
use super::listeners::BoundListeners;
use super::parts::NodeParts;
use super::publish::{BrokerParts, Publisher};
use super::{assignments, authorization, registration, security_hints, settings, unsupported};
use crate::api::context::BrokerServices;
use crate::api::state::client_metrics::ClientMetrics;
use crate::api::state::fetch_session::FetchSessionCache;
use crate::api::{ApiDispatcher, auto_creation};
use crate::client::ControllerRoute;
use crate::coordinator::dead_letters::DeadLetterWriter;
use crate::coordinator::group::MetadataView;
use crate::coordinator::group_coordinator::GroupCoordinator;
use crate::coordinator::lag::LagLookup;
use crate::coordinator::share_state::{Persister, ShareCoordinator};
use crate::coordinator::txn_coordinator::TxnCoordinator;
use crate::log::dirs::LogDirs;
use crate::os::clock;
use crate::os::tasks::{self, Tasks};
use crate::replica::manager::ReplicaManager;
use crate::share::ShareManager;

/// How long a broker keeps responding after its leaderships have moved. The responses name the new
/// leaders, which clients reach sooner than after a closed connection.
const REDIRECTION_TIME: Duration = Duration::from_millis(100);
/// The same for a coordinator of groups, whose members send a heartbeat every 3 s by default. A member
/// that meets a closed port while it looks for the next coordinator may give up its partitions and
/// report an error (franz-go does after two attempts).
const MEMBER_REDIRECTION_TIME: Duration = Duration::from_secs(4);
/// How long a stopping broker waits for the list of its groups, which waits for their last commits.
const GROUP_LIST_TIMEOUT: Duration = Duration::from_millis(100);

/// A broker that serves clients.
pub(super) struct Broker {
    pub(super) replicas: Arc<ReplicaManager>,
    groups: Arc<GroupCoordinator>,
    epoch: i64,
    lifecycle: Lifecycle,
    listener_tasks: Tasks,
}

impl Broker {
    pub(super) async fn start(
        node: &NodeParts,
        route: &ControllerRoute,
        dirs: LogDirs,
        listeners: BoundListeners,
        controller_registered: Option<oneshot::Receiver<()>>,
        declared: Option<Declarations>,
    ) -> Result<Self, Fault> {
        let config = node.options.startup_config();
        let channel = route.channel();
        let epoch = registration::register_broker(
            node,
            &channel,
            &listeners.advertised,
            &dirs,
            controller_registered,
        )
        .await?;
        let replicas = Arc::new(ReplicaManager::new(node.id, node.options.clone(), dirs));
        node.view.replicas.set(replicas.clone());
        let brokers = settings::connector(
            &node.options,
            &node.tls,
            &node.sasl,
            &config.endpoints.inter_broker,
        );
        node.view.broker_connector.set(brokers.clone());
        let images = node.quorum.image();
        let newest_image = Arc::new(move || images.borrow().image.clone());
        let lag = LagLookup::new(
            node.id,
            replicas.clone(),
            brokers.clone(),
            newest_image.clone(),
        );
        let listener_tasks = Tasks::new();
        let common = node.services(node.applied.subscribe(), &listener_tasks);
        let share_states = Arc::new(ShareCoordinator::new(
            config,
            replicas.clone(),
            newest_image.clone(),
            node.tasks.clone(),
        ));
        let persister = Arc::new(Persister::new(
            config,
            share_states.clone(),
            &brokers,
            auto_creation::share_state_creator(common.clone(), route.channel()),
        ));
        let dead_letters = Arc::new(DeadLetterWriter::new(
            node.options.clone(),
            replicas.clone(),
            (&brokers, route.channel()),
            newest_image.clone(),
        ));
        let shares = ShareManager::new(
            node.options.clone(),
            newest_image.clone(),
            persister.clone(),
            dead_letters.clone(),
            node.tasks.clone(),
        );
        let groups = new_group_coordinator(node, &replicas, persister.clone());
        let transactions = Arc::new(TxnCoordinator::new(
            config,
            replicas.clone(),
            groups.clone(),
            &brokers,
            newest_image,
            node.tasks.clone(),
        ));
        let parts = BrokerParts {
            replicas: replicas.clone(),
            groups: groups.clone(),
            transactions: transactions.clone(),
            share_states: share_states.clone(),
            shares: shares.clone(),
        };
        let (publisher, updates) = Publisher::start(node, Some(parts)).await;
        let mut lifecycle = Lifecycle::start(node, channel, epoch, replicas.clone());

        let image = node.applied.borrow().image.clone();
        unsupported::warn_of_unsupported_features(config, &image);
        authorization::warn_of_open_access(config, &image);
        if node.authorizer.is_some() && !node.quorum.is_only_voter() {
            let check = security_hints::warn_of_controller_without_authorizer(route.channel());
            node.tasks.spawn_until_stopped("authorizer-check", check);
        }
        unsupported::warn_of_overridden_min_isr(config, &image);
        unsupported::warn_of_cordoning_below_its_level(&node.options.current().config, &image);
        let (loading, known) = (replicas.clone(), image.clone());
        let loaded = tasks::spawn_blocking(move || loading.load_logs(&known)).await;
        loaded.map_err(|_| Fault::Option("opening the logs crashed, which is a bug".into()))?;
        if !replicas.has_required_dirs() {
            return Err(Fault::Option("a required log directory has failed".into()));
        }
        replicas.start_background_tasks(&node.tasks);
        replicas.start_replication(epoch, brokers, route.channel(), &node.tasks);
        share_states.start(&image);
        groups.start(&image);
        transactions.start(&image);
        publisher.run(updates, &node.tasks);
        assignments::report_directories(
            node,
            route.channel(),
            epoch,
            &replicas,
            lifecycle.failed_directories(),
        );
        replicas.wait_until_lost_logs_are_reported().await;

        let (mut declared_topics, mut pending_topics) = Default::default();
        if let Some(declared) = declared {
            node.view.applies_resources.set(());
            declared_topics = declared.topics();
            pending_topics = Some(declared.apply_while_fenced(&common, route).await?);
        }
        lifecycle.unfence().await;
        // Followers of the new partitions then wait for this broker, instead of backing off.
        let listeners = listeners.listen()?;
        if let Some(topics) = pending_topics {
            topics.create().await?;
        }

        let services = BrokerServices {
            node: common,
            broker_epoch: epoch,
            controller: route.channel(),
            replicas: replicas.clone(),
            groups: groups.clone(),
            transactions,
            persister,
            dead_letters,
            shares,
            lag,
            producer_ids: Default::default(),
            reachability: Default::default(),
            creation_failures: Default::default(),
            streams_topics: Default::default(),
            streams_upgrade: Default::default(),
            declared_topics,
            client_metrics: ClientMetrics::new(
                node.applied.subscribe(),
                node.request_stats.is_some(),
                config.telemetry_max_bytes,
            ),
            fetch_sessions: FetchSessionCache::new(
                config.max_incremental_fetch_session_cache_slots,
            ),
        };
        let services = Arc::new(services);
        let dispatcher = match &node.dev {
            Some(dev) => ApiDispatcher::for_controlled_broker(
                &services,
                dev.requests.clone(),
                listeners.connections.clone(),
            ),
            None => ApiDispatcher::for_broker(&services),
        };
        listeners.serve(dispatcher, node, &listener_tasks);
        node.view.broker.set(services);
        Ok(Self {
            replicas,
            groups,
            epoch,
            lifecycle,
            listener_tasks,
        })
    }

    /// Moves leaderships to other brokers, sends pending responses and closes the listeners.
    pub(super) async fn leave(&mut self, node: &NodeParts) {
        let is_alone = node
            .applied
            .borrow()
            .image
            .alive_brokers()
            .all(|it| it.id == node.id);
        if is_alone {
            // No other broker can take over, so pending requests finish while this one leads.
            self.listener_tasks.stop_and_wait().await;
        }
        if node.options.startup_config().controlled_shutdown_enable {
            match is_alone {
                true => node
                    .tasks
                    .until_stopped(self.lifecycle.shut_down())
                    .await
                    .map(drop),
                false => node.tasks.until_stopped(self.hand_over()).await,
            };
        }
        self.listener_tasks.stop_and_wait().await;
    }

    /// Performs a controlled shutdown, and gives clients the time to find the new leaders.
    async fn hand_over(&mut self) {
        let has_members = clock::timeout(GROUP_LIST_TIMEOUT, self.groups.may_have_members());
        let redirection_time = match has_members.await {
            Ok(false) => REDIRECTION_TIME,
            Ok(true) | Err(_) => MEMBER_REDIRECTION_TIME,
        };
        if self.lifecycle.shut_down().await {
            clock::sleep(redirection_time).await;
        }
    }

    /// Closes the logs. All tasks of the node must have ended.
    pub(super) async fn close(self) {
        let Self {
            replicas, epoch, ..
        } = self;
        if tasks::spawn_blocking(move || replicas.close_logs(epoch))
            .await
            .is_err()
        {
            error!("closing the logs crashed, which is a bug");
        }
    }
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
        node.tasks.clone(),
    ))
}
