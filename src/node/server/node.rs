//! A node: a controller, a broker or both in one process, started in order and stopped in reverse.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::authentication::NodeSasl;
use super::broker::Broker;
use super::cluster_levels;
use super::console::{self, BoundConsole};
use super::credentials::{self, UsersOnDisk};
use super::declared::Declarations;
use super::declared_changes;
use super::dirs::OpenedDirectories;
use super::event_log;
use super::fault::Fault;
use super::listeners::BoundListeners;
pub use super::parts::DevParts;
use super::parts::NodeParts;
use super::preflight::StartPlan;
use super::publish::Publisher;
use super::registry::BoundPorts;
use super::{
    authorization, controller, dirs, disks, preflight, registration, security_hints, settings,
    unusable_options,
};
use barnabas_api_common::stats::RequestStats;
use barnabas_authentication::tls::TlsListeners;
use barnabas_base::NodeId;
use barnabas_base::logging::{error, info, warn};
use barnabas_client::ControllerRoute;
use barnabas_config::BrokerConfig;
use barnabas_config::options::Options;
use barnabas_http::{HttpServer, NodeView};
use barnabas_log::dirs::LogDirs;
use barnabas_log::dirs::log_dir::LockedDir;
use barnabas_log::layout::LOCK;
use barnabas_metadata::bootstrap;
use barnabas_metadata::record::{ProducerIdsRecord, Record};
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::disk::Disk;
use barnabas_os::random;
use barnabas_os::tasks::Tasks;
use barnabas_os::workers::WorkerPool;
use barnabas_quorum::{PublishedImage, Quorum};
use barnabas_security::authorizer::Authorizer;
use barnabas_security::session::ListenerKind;
use barnabas_web_console::Console;

const LOGGER: &str = "barnabas::server::node";

/// A running node.
pub struct Node {
    parts: NodeParts,
    quorum: Quorum,
    broker: Option<Broker>,
    /// The tasks of the listeners for controllers.
    listener_tasks: Tasks,
    /// The tasks that log the changes of partitions, except those of this node's own start and stop.
    event_log_tasks: Tasks,
    /// The locks of the data directories that the broker does not hold.
    locks: (Option<LockedDir>, Option<LogDirs>),
    http: Option<HttpServer>,
    /// The ports of the schema registry and of the console.
    user_ports: Vec<HttpServer>,
    console: Option<Arc<Console>>,
}

impl Node {
    /// Starts a node. A broker has joined its cluster and serves clients when this returns.
    pub fn start(config: BrokerConfig) -> BoxFuture<'static, Result<Self, Fault>> {
        Box::pin(Self::start_with(config, None))
    }

    /// Starts a node of `barnabas dev`.
    pub fn start_for_dev(
        config: BrokerConfig,
        dev: DevParts,
    ) -> BoxFuture<'static, Result<Self, Fault>> {
        Box::pin(Self::start_with(config, Some(dev)))
    }

    /// Checks the options, opens the directories and joins the quorum. Then starts the controller,
    /// the broker, and the ports of the schema registry and the console.
    async fn start_with(config: BrokerConfig, dev: Option<DevParts>) -> Result<Self, Fault> {
        event_log::start::log_version(&config);
        let view = Arc::new(NodeView::new(&config));
        let http = start_http_server(&config, &view).await?;
        let (checked, mut inputs) = check(config, dev.as_ref()).await?;
        // Opening the directories is the first write. It comes after all checks of options and
        // feature levels, so that a refused start changes no file.
        let opened = dirs::open_directories(&checked.plan)?;
        let Joined {
            parts,
            quorum,
            mut route,
        } = join_quorum(checked, &inputs, &opened, view, dev).await?;
        let roles = parts.options.startup_config().roles;
        let listener_tasks = Tasks::new();
        let schemas = inputs
            .declared
            .as_ref()
            .and_then(Declarations::with_schemas);
        let declared_files = inputs.declared.as_mut().and_then(|it| {
            let versions = it.versions.take()?;
            Some((versions, it.file.clone()))
        });
        let mut registered = None;
        if roles.controller {
            let records = inputs.first_records;
            let listeners = inputs.controller_listeners;
            let endpoints = listeners.advertised.clone();
            let started =
                controller::start(&parts, route.clone(), records, listeners, &listener_tasks);
            let started = parts.tasks.until_stopped(started).await;
            route.local = Some(started.ok_or_else(|| failure(&quorum))??);
            registered = Some(registration::keep_controller_registered(
                &parts, &route, &endpoints,
            ));
        }
        let (broker, unused_dirs) = if roles.broker {
            let started = Box::pin(Broker::start(
                &parts,
                &route,
                opened.dirs,
                inputs.broker_listeners,
                registered,
                inputs.declared,
            ));
            let started = parts.tasks.until_stopped(started).await;
            (Some(started.ok_or_else(|| failure(&quorum))??), None)
        } else {
            let (publisher, updates) = Publisher::start(&parts, None).await;
            publisher.run(updates, &parts.tasks);
            (None, Some(opened.dirs))
        };
        let mut user_ports = Vec::new();
        if let Some((ports, services)) = inputs.registry_ports.zip(parts.view.broker.get()) {
            user_ports = Box::pin(ports.open(&parts, &services.registry, schemas)).await?;
        }
        if let Some((versions, resources)) = declared_files {
            declared_changes::start(&parts, &route, versions, resources);
        }
        let console = console::create(&parts, &route)?;
        if let Some((port, console)) = inputs.console_port.zip(console.clone()) {
            user_ports.push(port.open(console)?);
        }
        let event_log_tasks = announce_start(&parts, broker.as_ref());
        Ok(Self {
            parts,
            quorum,
            broker,
            listener_tasks,
            event_log_tasks,
            locks: (opened.metadata_dir_lock, unused_dirs),
            http,
            user_ports,
            console,
        })
    }

    pub fn view(&self) -> &Arc<NodeView> {
        &self.parts.view
    }

    pub fn console(&self) -> Option<&Arc<Console>> {
        self.console.as_ref()
    }

    /// The tasks that connections depend on.
    pub fn tasks(&self) -> Tasks {
        self.parts.tasks.clone()
    }

    /// The metadata that the handlers of the broker use, or else those of the controller.
    pub fn metadata(&self) -> watch::Receiver<PublishedImage> {
        match self.broker {
            Some(_) => self.parts.applied.subscribe(),
            None => self.quorum.image(),
        }
    }

    /// Waits until a part of the node has failed, so that the node must stop.
    pub async fn wait_for_failure(&self) {
        self.parts.tasks.stopped().await;
        match self.quorum.first_fault().borrow().as_deref() {
            Some(fault @ barnabas_quorum::Fault::Io { .. }) => error!(
                %fault,
                "the node stops because it cannot write the metadata log; restart it when the \
                 directory of the metadata log is writable again"
            ),
            Some(barnabas_quorum::Fault::SecondCluster { .. }) => {
                error!("the node stops because it has formed a second cluster");
            }
            Some(fault) => error!(%fault, "the node stops because its metadata log has failed"),
            None => error!("a task of the node has failed, the node stops"),
        }
    }

    /// Moves leaderships away, sends pending responses, stops listeners and closes the logs.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(self.stop_parts())
    }

    async fn stop_parts(mut self) {
        self.parts.view.stopping.set(());
        self.parts.quorum.expect_stop();
        info!("stopping the node");
        self.event_log_tasks.stop_and_wait().await;
        for port in self.user_ports.drain(..) {
            port.stop().await;
        }
        if let Some(broker) = &mut self.broker {
            broker.leave(&self.parts).await;
        }
        // The quorum stops first: requests may wait for a commit that no majority confirms, and the
        // other voters elect a leader while this node closes its logs.
        if let Err(fault) = self.quorum.stop().await {
            error!(%fault, "the metadata log could not be closed cleanly");
        }
        self.listener_tasks.stop_and_wait().await;
        self.parts.tasks.stop_and_wait().await;
        let role = if self.broker.is_some() {
            "Broker"
        } else {
            "Controller"
        };
        if let Some(broker) = self.broker {
            broker.close().await;
        }
        if let Some(http) = self.http {
            http.stop().await;
        }
        // The view owns the replicas, and so the locks of their directories.
        drop((self.parts.view, self.locks));
        info!("[{role}Server id={}] shut down completed", self.parts.id);
    }
}

/// The options of a node and what they name, after all checks.
struct Checked {
    options: Arc<Options>,
    plan: StartPlan,
    tls: TlsListeners,
    sasl: NodeSasl,
    authorizer: Option<Arc<Authorizer>>,
    users_on_disk: Option<Arc<UsersOnDisk>>,
}

/// What the controller and the broker of a node consume at their start.
struct RoleInputs {
    first_records: Vec<Record>,
    controller_listeners: BoundListeners,
    broker_listeners: BoundListeners,
    registry_ports: Option<BoundPorts>,
    console_port: Option<BoundConsole>,
    declared: Option<Declarations>,
}

/// Reads the files that the options name, and binds the ports. It writes nothing.
async fn check(
    mut config: BrokerConfig,
    dev: Option<&DevParts>,
) -> Result<(Checked, RoleInputs), Fault> {
    security_hints::warn_of_ineffective_options(&config);
    let mut authorizer = authorization::new_authorizer(&config)?;
    if let Some(warning) = config.replica_selector_warning() {
        warn!("{warning}");
    }
    // `barnabas dev` is for tests, which should not pass without their resources.
    let metadata_dir = config.metadata_dir().filter(|_| dev.is_none());
    let has_run = metadata_dir.is_some_and(|it| barnabas_quorum::has_run_on(it.as_ref()));
    let dev_topics = dev.map_or(&[][..], |it| &it.topics);
    let declared = Declarations::read(&config, authorizer.is_some(), dev_topics, has_run)?;
    for mistake in unusable_options::reset(&mut config) {
        error!("{mistake}");
    }
    let mut plan = preflight::check(&config)?;
    authorization::check_acls_on_disk(&config, &plan)?;
    let tls = TlsListeners::load(&config).and_then(|tls| {
        tls.check_between_nodes(&config, plan.membership)?;
        Ok(tls)
    });
    let tls = tls.map_err(|(listener, source)| Fault::Tls { listener, source })?;
    if let Some(authorizer) = &mut authorizer {
        authorizer.early_voters = authorization::early_voters(&config, &plan, &tls, authorizer)?;
    }
    let sasl = NodeSasl::load(&config, plan.membership.is_only_voter())?;
    let mut first_records = first_records(&config, &plan, dev.is_some())?;
    if let Some(dev) = dev {
        // `barnabas dev` normally starts on empty directories, so they get no warning.
        plan.empty_dirs.clear();
        first_records.push(Record::from(ProducerIdsRecord {
            broker_id: NodeId(-1),
            broker_epoch: -1,
            next_producer_id: dev.first_producer_id,
        }));
    }
    let users_on_disk = users_on_disk(&config, &plan, &sasl, &mut first_records)?;
    let broker_listeners = BoundListeners::bind(&config, ListenerKind::Broker).await?;
    let controller_listeners = BoundListeners::bind(&config, ListenerKind::Controller).await?;
    let registry_ports = BoundPorts::bind(&config).await?;
    let console_port = BoundConsole::bind(&config).await?;
    let options = Arc::new(Options::new(config));
    let config = options.startup_config();
    let listener = settings::controller_listener(config);
    let connector = settings::connector(&options, &tls, &sasl, listener);
    Box::pin(cluster_levels::check(config, &plan, connector)).await?;

    let checked = Checked {
        options,
        plan,
        tls,
        sasl,
        authorizer: authorizer.map(Arc::new),
        users_on_disk,
    };
    let inputs = RoleInputs {
        first_records,
        controller_listeners,
        broker_listeners,
        registry_ports,
        console_port,
        declared,
    };
    Ok((checked, inputs))
}

/// A node whose metadata log runs, and whose roles have not started yet.
struct Joined {
    parts: NodeParts,
    quorum: Quorum,
    route: ControllerRoute,
}

/// Starts the threads and the metadata log, which both roles need.
async fn join_quorum(
    checked: Checked,
    inputs: &RoleInputs,
    opened: &OpenedDirectories,
    view: Arc<NodeView>,
    dev: Option<DevParts>,
) -> Result<Joined, Fault> {
    let Checked {
        options,
        plan,
        tls,
        sasl,
        authorizer,
        users_on_disk,
    } = checked;
    let workers = WorkerPool::start("connections").map_err(Fault::Threads)?;
    event_log::start::log_workers(options.startup_config(), workers.count());
    let id = NodeId(options.startup_config().node_id);
    let tasks = Tasks::new();
    tls.watch_files(&tasks);
    sasl.start(&tasks);

    view.options.set(options.clone());
    let endpoints = &inputs.controller_listeners.advertised;
    let settings =
        settings::quorum_settings(&options, &tls, &sasl, opened, &plan).with_endpoints(endpoints);
    let connector = settings.connector.clone();
    let quorum = Quorum::start(settings, Disk, &tasks, None).await?;
    tls.set_node_hosts(&settings::node_hosts(&quorum));
    view.quorum.set(quorum.clone());
    view.workers.set(workers.clone());
    let request_stats = options
        .startup_config()
        .http
        .is_some()
        .then(RequestStats::new);
    let advertised = inputs.broker_listeners.advertised.iter().chain(endpoints);
    event_log::start::log_settings(options.startup_config(), &plan, advertised, &quorum);
    event_log::active_controller::start(id, &quorum, &tasks);
    let lock_id = Disk.lock_id(&plan.metadata_dir.join(LOCK));
    let random_id = random::random_uuid();
    let parts = NodeParts {
        id,
        cluster_id: plan.identity.cluster_id,
        membership: plan.membership,
        incarnation_id: lock_id.map_or(random_id, |lock| lock.mark(random_id)),
        lock_id,
        options,
        tls,
        sasl,
        users_on_disk,
        quorum: quorum.clone(),
        authorizer,
        applied: Default::default(),
        view,
        request_stats,
        workers,
        tasks,
        dev,
    };
    disks::watch_metadata_dir(&parts);
    let route = ControllerRoute {
        node_id: id,
        location: quorum.location(),
        connector,
        local: None,
    };
    parts.view.controller_route.set(route.clone());
    Ok(Joined {
        parts,
        quorum,
        route,
    })
}

/// Logs that the node has started. Returns the tasks that log its later events.
fn announce_start(parts: &NodeParts, broker: Option<&Broker>) -> Tasks {
    let id = parts.id;
    let tasks = Tasks::new();
    let replicas = broker.map(|broker| &broker.replicas);
    event_log::partitions::start(parts, replicas, &tasks);
    if let Some(replicas) = replicas {
        event_log::directories::start(replicas, &tasks);
    }
    info!("[KafkaRaftServer nodeId={id}] Kafka Server started");
    // Test suites for brokers with ZooKeeper wait for this line.
    info!("[KafkaServer id={id}] started");
    tasks
}

/// The first records of a new cluster: those of `format`, or the default features with the SCRAM
/// users from Bitnami's environment variables. A cluster of `barnabas dev` has all features, since
/// it never returns to Kafka 4.1.
fn first_records(
    config: &BrokerConfig,
    plan: &StartPlan,
    is_dev: bool,
) -> Result<Vec<Record>, Fault> {
    if let Some(formatted) = &plan.bootstrap_records {
        return Ok(formatted.clone());
    }
    let users = credentials::first_users(config).map_err(|why| Fault::Option(why.message))?;
    let features = if is_dev {
        bootstrap::feature_records(&MetadataVersion::NEWEST.default_levels())
    } else {
        bootstrap::default_feature_records()
    };
    Ok([features, users].concat())
}

/// Reads the stored users if other voters may log in at this one with SCRAM, and completes the
/// first records for them.
fn users_on_disk(
    config: &BrokerConfig,
    plan: &StartPlan,
    sasl: &NodeSasl,
    first_records: &mut Vec<Record>,
) -> Result<Option<Arc<UsersOnDisk>>, Fault> {
    let listeners = config.endpoints.controllers.iter();
    let mut listeners = listeners.filter_map(|it| sasl.listener(&it.listener));
    if plan.membership.is_only_voter() || !listeners.any(|it| it.uses_scram()) {
        return Ok(None);
    }
    let own = sasl.login(settings::controller_listener(config));
    credentials::add_own_user(first_records, own.as_deref());
    let users = UsersOnDisk::read(&plan.metadata_dir, first_records, own.as_deref())?;
    Ok(Some(Arc::new(users)))
}

/// Why the tasks of a starting node have stopped.
fn failure(quorum: &Quorum) -> Fault {
    let fault = quorum.first_fault().borrow().clone();
    fault.map_or(Fault::Stopped, Fault::RunningQuorum)
}

async fn start_http_server(
    config: &BrokerConfig,
    view: &Arc<NodeView>,
) -> Result<Option<HttpServer>, Fault> {
    let Some(address) = config.http.clone() else {
        return Ok(None);
    };
    let started = HttpServer::start(&address, view.clone()).await;
    started
        .map(Some)
        .map_err(|source| Fault::Http { address, source })
}
