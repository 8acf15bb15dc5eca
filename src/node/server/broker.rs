//! The broker of a node: it registers, opens its logs, is unfenced, and then serves clients.

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::cut_off::CutOff;
use super::declared::Declarations;
use super::fault::Fault;
use super::lifecycle::Lifecycle;
use super::listeners::{BoundListeners, OpenListeners};
use super::parts::NodeParts;
use super::peer_checks::PeerChecks;
use super::publish::Publisher;
use super::running_listeners::RunningListeners;
use super::{
    assignments, authorization, backup, broker_services, console, disks, registration,
    security_hints, settings, tiered, unsupported,
};
use barnabas_api_common::activity;
use barnabas_api_common::context::BrokerServices;
use barnabas_api_dispatch::ApiDispatcher;
use barnabas_api_dispatch::new_interceptor;
use barnabas_base::logging::error;
use barnabas_client::ControllerRoute;
use barnabas_coordinator::group_coordinator::GroupCoordinator;
use barnabas_log::dirs::LogDirs;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::clock;
use barnabas_os::tasks::{self, Tasks};
use barnabas_quorum::{PublishedImage, QuorumView};
use barnabas_replica::manager::ReplicaManager;

const LOGGER: &str = "barnabas::server::broker";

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
    /// Starts the broker, and returns once it serves clients. `controller_registered` signals the
    /// registration of this process's controller, if it has one. `declared` are the topics and
    /// other resources that the operator's configuration asks for.
    pub(super) async fn start(
        node: &NodeParts,
        route: &ControllerRoute,
        dirs: LogDirs,
        mut listeners: BoundListeners,
        controller_registered: Option<oneshot::Receiver<()>>,
        declared: Option<Declarations>,
    ) -> Result<Self, Fault> {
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
        let listener = &node.options.startup_config().endpoints.inter_broker;
        let brokers = settings::connector(&node.options, &node.tls, &node.sasl, listener);
        node.view.broker_connector.set(brokers.clone());
        let listener_tasks = Tasks::new();
        let (mut services, parts) = broker_services::create(
            node,
            route,
            epoch,
            replicas.clone(),
            &brokers,
            &listener_tasks,
        );
        let share_states = parts.share_states.clone();
        let groups = parts.groups.clone();
        let (publisher, updates) = Publisher::start(node, Some(parts)).await;
        let cut_off = CutOff {
            node: node.id,
            quorum: node.quorum.clone(),
            refuses_clients: Arc::default(),
            replicas: replicas.clone(),
        };
        let peer_checks = PeerChecks::new(node, brokers.clone(), replicas.clone());
        let mut lifecycle = Lifecycle::start(
            node,
            channel,
            epoch,
            replicas.clone(),
            cut_off.clone(),
            peer_checks,
        );

        let applied = node.applied.borrow().clone();
        let image = applied.image.clone();
        // A stored option can make a listener ask for certificates.
        node.options
            .current()
            .config
            .check_authorizer_class()
            .map_err(|why| Fault::Option(why.message))?;
        authorization::check_stored_acls(node.options.startup_config(), &image)?;
        warn_of_settings(node, route, &image);
        backup::check_disks(node, &image).await?;
        let tiered =
            tiered::create(node, route, &services, &brokers, &listeners.advertised).await?;
        backup::check_new_cluster(node, tiered.as_deref(), &image).await?;
        load_logs(&replicas, node.quorum.clone(), applied, tiered.is_some()).await?;
        let data_dirs = node.options.startup_config().data_dirs();
        replicas.prove_complete_logs(&format!("{} {} {data_dirs:?}", node.cluster_id, node.id));
        backup::load_restored_replicas(node, tiered.as_deref(), &replicas, &image).await?;
        disks::watch_log_dirs(node, &replicas);
        replicas.start_background_tasks(&node.tasks);
        if let Some(tiered) = &tiered {
            tiered.start(&node.tasks);
            services.backup = backup::start(node, tiered, &services);
        }
        replicas.start_replication(epoch, brokers, route.channel(), &node.tasks, &node.workers);
        share_states.start(&image);
        groups.start(&image);
        services.transactions.start(&image);
        let running_listeners = publisher.listeners.clone();
        publisher.run(updates, &node.tasks);
        let failed_dirs = lifecycle.failed_directories();
        assignments::report_directories(node, route.channel(), epoch, &replicas, failed_dirs);
        replicas.wait_until_lost_logs_are_reported().await;

        let mut pending_topics = None;
        if let Some(declared) = declared {
            node.view.applies_resources.set(());
            *services.declared_topics.write() = declared.topics();
            let applying = declared.apply_while_fenced(&services.node, route, &node.view);
            pending_topics = Some(applying.await?);
        }
        lifecycle.unfence().await;
        if tiered.is_some() {
            tiered::wait_for_own_list(&image, &replicas).await;
        }
        for outdated in listeners.remove_outdated(&node.options) {
            node.tls.remove(&outdated);
        }
        // Followers of the new partitions then wait for this broker, instead of backing off.
        let listeners = listeners.listen()?;
        if let Some(topics) = pending_topics {
            topics.create().await?;
        }
        let cut_off = cut_off.run(route.clone(), epoch, listeners.connections.clone());
        node.tasks.spawn_until_stopped("cut-off", cut_off);
        let mut running = running_listeners.lock().await;
        let listeners = serve_clients(node, Arc::new(services), listeners, &listener_tasks);
        running.insert(listeners).follow_options().await;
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
            if let Some(backup) = node.view.broker.get().and_then(|it| it.backup.clone()) {
                node.tasks.until_stopped(backup.save_last_cut()).await;
            }
        }
        if node.options.startup_config().controlled_shutdown_enable {
            if is_alone {
                node.tasks
                    .until_stopped(self.lifecycle.shut_down())
                    .await
                    .map(drop)
            } else {
                node.tasks.until_stopped(self.hand_over()).await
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

/// Warns of options and metadata that lack the effect which an operator expects.
fn warn_of_settings(node: &NodeParts, route: &ControllerRoute, image: &MetadataImage) {
    let config = node.options.startup_config();
    unsupported::warn_of_unsupported_features(config);
    tiered::warn_of_missing_store(config, image);
    authorization::warn_of_open_access(config, image);
    security_hints::warn_of_stored_client_auth(config, &node.options.current().config);
    // A controller in this process has the same authorizer, and would log the check as a denial.
    let is_active = node.quorum.leadership().borrow().leader == Some(node.id);
    if node.authorizer.is_some() && !is_active {
        let check = security_hints::warn_of_controller_without_authorizer(route.channel());
        node.tasks.spawn_until_stopped("authorizer-check", check);
    }
    unsupported::warn_of_overridden_min_isr(config, image);
    unsupported::warn_of_cordoning_below_its_level(&node.options.current().config, image);
}

/// Opens the logs of all replicas on a blocking thread. `has_store` is whether tiered storage is
/// configured. Fails if a required directory is offline afterwards.
async fn load_logs(
    replicas: &Arc<ReplicaManager>,
    quorum: QuorumView,
    PublishedImage { image, end_offset }: PublishedImage,
    has_store: bool,
) -> Result<(), Fault> {
    let loading = replicas.clone();
    let loaded = tasks::spawn_blocking(move || {
        tiered::check_remote_records(loading.dirs(), &image, has_store)?;
        // Only a log whose topic is not in the image causes this search.
        let removed = LazyCell::new(|| quorum.removed_topics(end_offset));
        loading.load_logs(&image, &|id| removed.contains(&id));
        Ok(())
    });
    let crashed = |_| Err("opening the logs crashed, which is a bug".to_owned());
    loaded
        .await
        .unwrap_or_else(crashed)
        .map_err(Fault::Option)?;
    if !replicas.has_required_dirs() {
        return Err(Fault::Option("a required log directory has failed".into()));
    }
    Ok(())
}

/// Starts accepting connections on the broker's listeners.
fn serve_clients(
    node: &NodeParts,
    services: Arc<BrokerServices>,
    listeners: OpenListeners,
    tasks: &Tasks,
) -> RunningListeners {
    if console::is_wanted(node.options.startup_config()) {
        activity::start(&services);
    }
    let controls = node.dev.as_ref().map(|dev| dev.requests.clone());
    let interceptor = controls.map(|it| new_interceptor(it, listeners.connections.clone()));
    let dispatcher = ApiDispatcher::for_broker(&services, interceptor);
    let running = RunningListeners::start(listeners, dispatcher, node, tasks);
    node.view.broker.set(services);
    running
}
