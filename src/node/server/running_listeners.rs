//! Serves the listeners of one role. Those of a broker open and close as its options change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::credentials::MetadataCredentials;
use super::fault::Fault;
use super::listeners::{OpenListener, OpenListeners};
use super::parts::NodeParts;
use barnabas_api_dispatch::ApiDispatcher;
use barnabas_authentication::added_listener::ListenerSecurity;
use barnabas_authentication::tls::TlsListeners;
use barnabas_base::logging::{error, info, warn};
use barnabas_config::listener_changes::{self, ListenerDefinition};
use barnabas_config::options::EffectiveOptions;
use barnabas_http::NodeView;
use barnabas_net::authenticate::Authentication;
use barnabas_net::budget::RequestBudget;
use barnabas_net::listener::{ListenerGroup, ServingListener};
use barnabas_net::memory_limits::MemoryLimits;
use barnabas_os::clock;
use barnabas_os::tasks::{self, Tasks};
use barnabas_security::session::ListenerKind;

const LOGGER: &str = "barnabas::server::listeners";

/// The number of responses that may wait on a connection before its next request is read.
const MAX_PENDING_RESPONSES: usize = 64;

/// The time limit for opening a new listener, which reads files and resolves a host name. Metadata
/// updates wait meanwhile.
const OPENING_TIMEOUT: Duration = Duration::from_secs(30);

/// The listeners of one role. Dropping this leaves open the listeners that the node started with.
pub(super) struct RunningListeners {
    running: BTreeMap<String, RunningListener>,
    group: ListenerGroup,
    dispatcher: Arc<ApiDispatcher>,
    stored: Arc<MetadataCredentials>,
    tls: TlsListeners,
    view: Arc<NodeView>,
    tasks: Tasks,
}

struct RunningListener {
    /// The options from which the listener was opened. If they change, it is closed and opened
    /// again.
    definition: ListenerDefinition,
    serving: ServingListener,
    /// Keeps the keys of tokens current, if the listener was added at run time.
    key_tasks: Tasks,
}

impl Drop for RunningListener {
    fn drop(&mut self) {
        self.key_tasks.stop();
    }
}

impl RunningListeners {
    /// Accepts connections until `tasks` stop. As in Kafka, each role has limits of its own.
    pub(super) fn start(
        listeners: OpenListeners,
        dispatcher: ApiDispatcher,
        node: &NodeParts,
        tasks: &Tasks,
    ) -> Self {
        let config = node.options.startup_config();
        let among_others = listeners.open.len() > 1 && listeners.kind == ListenerKind::Broker;
        let group = ListenerGroup {
            connections: listeners.connections,
            address_rates: Arc::default(),
            budget: RequestBudget::new(
                config.queued_max_request_bytes,
                config.queued_max_requests,
                MemoryLimits::of(config),
                dispatcher.memory(),
            ),
            workers: node.workers.clone(),
            options: node.options.clone(),
            protected_listener: among_others.then(|| config.endpoints.inter_broker.clone()),
            queued_responses_max: MAX_PENDING_RESPONSES,
        };
        // With a negative time, idle connections stay open.
        if let Ok(idle_ms) = u64::try_from(config.connections_max_idle_ms) {
            group
                .connections
                .spawn_idle_closer(Duration::from_millis(idle_ms), tasks);
        }
        let mut this = Self {
            running: BTreeMap::new(),
            group,
            dispatcher: Arc::new(dispatcher),
            stored: Arc::new(stored_credentials(node, listeners.kind)),
            tls: node.tls.clone(),
            view: node.view.clone(),
            tasks: tasks.clone(),
        };
        for open in listeners.open {
            let security = ListenerSecurity {
                tls: node.tls.get(&open.name),
                sasl: node.sasl.listener(&open.name).cloned(),
            };
            let definition = ListenerDefinition::of(config, &open.name);
            this.serve(open, definition, security, Tasks::new());
        }
        this
    }

    /// Closes and opens listeners of a broker, so that they agree with its current options.
    pub(super) async fn follow_options(&mut self) {
        if self.tasks.is_stopping() {
            return;
        }
        let options = self.group.options.clone();
        let file = options.startup_config();
        let current = options.current();
        let wanted = listener_changes::wanted(file, &current.config, &current.layers.node);
        let definition = |name: &str| {
            ListenerDefinition::of(listener_changes::source(file, &current.config, name), name)
        };
        for (name, listener) in std::mem::take(&mut self.running) {
            if wanted.contains(&name.as_str()) && listener.definition == definition(&name) {
                drop(self.running.insert(name, listener))
            } else {
                self.close(&name, &listener.serving).await
            }
        }
        for &listener in &wanted {
            if self.running.contains_key(listener) {
                continue;
            }
            let opening = self.open(current.clone(), definition(listener));
            let fault = match clock::timeout(OPENING_TIMEOUT, opening).await {
                Ok(Ok(())) => continue,
                Ok(Err(fault)) => fault.to_string(),
                Err(_) => "its files or its address could not be read in time".to_owned(),
            };
            error!(
                listener,
                fault, "a listener stays closed until the next change of options"
            );
        }
        for listener in listener_changes::registered(file) {
            if ListenerDefinition::of(&current.config, listener) == definition(listener) {
                continue;
            }
            warn!(
                listener,
                "dynamic listener options conflict with the configuration file, which takes \
                 precedence: change the file, or delete them with `barnabas configs`"
            );
        }
    }

    /// Loads the TLS and SASL settings of a listener that was added at run time, and serves it.
    async fn open(
        &mut self,
        current: Arc<EffectiveOptions>,
        definition: ListenerDefinition,
    ) -> Result<(), Fault> {
        let endpoint = definition
            .endpoint
            .as_ref()
            .expect("the broker has the listener");
        let options = self.group.options.clone();
        let name = endpoint.listener.clone();
        let load = move || ListenerSecurity::load(options.startup_config(), &current.config, &name);
        let security = tasks::spawn_blocking(load).await.or(Err(Fault::Stopped))?;
        let security = security.map_err(|why| Fault::Option(why.message))?;
        let open = OpenListener::open(self.group.options.startup_config(), endpoint).await?;
        let key_tasks = Tasks::new();
        if let Some(sasl) = &security.sasl {
            sasl.start(&key_tasks);
        }
        if let Some(tls) = &security.tls {
            self.tls.insert(tls.clone(), &self.tasks);
        }
        self.serve(open, definition, security, key_tasks);
        Ok(())
    }

    fn serve(
        &mut self,
        open: OpenListener,
        definition: ListenerDefinition,
        security: ListenerSecurity,
        key_tasks: Tasks,
    ) {
        info!("listening on {}", open.description());
        let stored = self.stored.clone();
        let serving = open.listener.serve(
            self.dispatcher.clone(),
            self.group.clone(),
            security.tls,
            security.sasl.map(|sasl| Authentication { sasl, stored }),
            &self.tasks,
        );
        self.view.listeners.lock().push(serving.stats.clone());
        let running = RunningListener {
            definition,
            serving,
            key_tasks,
        };
        self.running.insert(open.name, running);
    }

    async fn close(&self, listener: &str, serving: &ServingListener) {
        serving.close().await;
        self.tls.remove(listener);
        self.view
            .listeners
            .lock()
            .retain(|it| *it.name != *listener);
        info!(listener, "closed a listener and its connections");
    }
}

/// Each role checks logins with the metadata that its handlers use.
fn stored_credentials(node: &NodeParts, kind: ListenerKind) -> MetadataCredentials {
    let (metadata, before_election) = match kind {
        ListenerKind::Broker => (node.applied.subscribe(), None),
        ListenerKind::Controller => (node.quorum.image(), node.users_on_disk.clone()),
    };
    MetadataCredentials {
        metadata,
        options: node.options.clone(),
        cluster_id: node.cluster_id.clone(),
        before_election,
    }
}
